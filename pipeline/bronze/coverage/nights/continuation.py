"""Decides whether the state of the previous run still fits a partition, and joins what the two runs know of its log."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np
from pydantic import TypeAdapter

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts, find_log_start
from pipeline.model.grouping import group_rows
from pipeline.replay.coordinator_activity import CoordinatorActivity, measure_activity
from pipeline.storage.tables.history import Progress, TopicPartition
from schemas.codes import METADATA_TOPIC, TXN_TOPIC

Activities = dict[int, CoordinatorActivity]
_WITHOUT_MARKERS = (TXN_TOPIC, METADATA_TOPIC)
_KEPT_EPOCHS = 20
"""The times of so many coordinators of a partition are kept."""


class CoordinatorPast(NamedTuple):
    """The column `coordinator` of `silver.progress`. The fields are those of `ReplicaFacts` and of `Run.newest`."""

    history_start_offset: int
    is_complete: bool
    frontier_ms: int | None
    first_broker_ms: int | None
    activities: Activities


_PAST = TypeAdapter(CoordinatorPast)


class Past(NamedTuple):
    """What the previous run knew.

    Attributes:
        progress: Its progress in the partitions that this run continues.
        longest_timeout_ms: The longest transaction timeout that a coordinator has granted.
        lacks_coordinator: A marker has shown that a partition of `__transaction_state` is not in the copy.
    """

    progress: Mapping[TopicPartition, Progress] = {}
    as_of_ms: int | None = None
    longest_timeout_ms: int = 0
    lacks_coordinator: bool = False


def find_misfits(
    replicas: Sequence[ReplicaFacts],
    logs: Mapping[int, list[Segment]],
    progress: Mapping[TopicPartition, Progress],
    changed_segment_ids: Collection[int],
) -> Iterator[tuple[TopicPartition, FullRead]]:
    """Yields the partitions that do not go on where the previous run ended.

    Args:
        logs: The segments of each replica.
        changed_segment_ids: These files no longer have the last batch that the previous run read in them.
    """
    peers = group_rows(replicas, lambda peer: (peer.topic, peer.partition, peer.topic_id))
    for replica in replicas:
        key = replica.topic, replica.partition
        if replica.is_replayed and (earlier := progress.get(key)):
            reason = _check_log(replica, logs[replica.replica_id], earlier, changed_segment_ids)
            if not reason and _do_replicas_differ(peers[*key, replica.topic_id], logs, earlier):
                reason = FullRead.REPLICAS_DIFFER
            if reason:
                yield key, reason


def find_unread_holes(
    replicas: Sequence[ReplicaFacts],
    logs: Mapping[int, list[Segment]],
    read_ends: Mapping[int, int],
) -> set[TopicPartition]:
    """Returns the partitions in which one of several replicas has a hole among its new batches.

    That replica may have fetched them after the leader's cleaner had removed a marker. `__transaction_state` has no
    markers, and its full read would make all others full too.

    Args:
        read_ends: For the replicas of the continued partitions, how far the previous run has read each.
    """
    counts = Counter((replica.topic, replica.partition) for replica in replicas)
    partitions = set()
    for replica in replicas:
        key = replica.topic, replica.partition
        if (
            replica.replica_id in read_ends
            and counts[key] > 1
            and replica.topic not in _WITHOUT_MARKERS
        ):
            log_start = find_log_start(replica, logs[replica.replica_id])
            if replica.unbroken_offset > max(read_ends[replica.replica_id], log_start):
                partitions.add(key)
    return partitions


def _check_log(
    replica: ReplicaFacts, log: list[Segment], earlier: Progress, changed_ids: Collection[int]
) -> FullRead | None:
    if replica.topic_id and earlier.topic_id and replica.topic_id != earlier.topic_id:
        return FullRead.RECREATED
    if replica.log_end_offset < earlier.end_offset:
        return FullRead.SHORTER
    # Below the start of its history, the cleaner may have rewritten a file.
    whole = (segment for segment in log if segment.base_offset >= replica.history_start_offset)
    if _has_other_epoch(log, earlier) or any(
        segment.segment_id in changed_ids for segment in whole
    ):
        return FullRead.CHANGED
    if find_log_start(replica, log) > earlier.end_offset:
        return FullRead.RETENTION_GAP
    # The replay of a coordinator can go on after a hole, as it does in any compacted log.
    if replica.history_start_offset > earlier.end_offset and replica.topic != TXN_TOPIC:
        return FullRead.HOLE
    return None


def _has_other_epoch(log: Sequence[Segment], earlier: Progress) -> bool:
    """Whether another leader has written the last checked offset. A follower detects a truncation in the same way."""
    if earlier.leader_epoch is None:
        return False
    return any(
        epoch > earlier.leader_epoch
        if offset < earlier.end_offset
        else epoch < earlier.leader_epoch
        for segment in log
        if not segment.is_superseded
        for epoch, offset in segment.epoch_starts
    )


def _do_replicas_differ(
    replicas: Sequence[ReplicaFacts], logs: Mapping[int, list[Segment]], earlier: Progress
) -> bool:
    """Checks the offsets that a follower has fetched late. Their rows are not stored, so they are not compared."""
    digests = defaultdict(set)
    for replica in replicas:
        for segment in logs[replica.replica_id]:
            if replica.history_start_offset <= segment.base_offset < earlier.end_offset:
                digests[segment.base_offset, segment.last_offset].add(segment.digest)
    return any(len(same) > 1 for same in digests.values()) or any(
        _has_other_epoch(logs[replica.replica_id], earlier) for replica in replicas
    )


def extend_history(replica: ReplicaFacts, past: Past) -> ReplicaFacts:
    """Returns the facts of a replica with the history that earlier runs have read, even if the files have lost it."""
    earlier = past.progress.get((replica.topic, replica.partition))
    if earlier is None or not replica.is_replayed or replica.unbroken_offset > earlier.end_offset:
        return replica
    replica = replica._replace(unbroken_offset=earlier.unbroken_offset)
    if earlier.coordinator is None:
        return replica
    coordinator = _PAST.validate_json(earlier.coordinator)
    return replica._replace(
        history_start_offset=coordinator.history_start_offset,
        is_complete=coordinator.is_complete,
        frontier_ms=coordinator.frontier_ms,
        first_broker_ms=coordinator.first_broker_ms or replica.first_broker_ms,
    )


def extend_activities(
    newest: Mapping[int, Activities], replicas: Sequence[ReplicaFacts], past: Past
) -> dict[int, Activities]:
    """Adds the times at which the coordinators wrote before this night."""
    extended = dict(newest)
    for replica in replicas:
        earlier = past.progress.get((replica.topic, replica.partition))
        if replica.is_replayed and earlier and earlier.coordinator:
            activities = _PAST.validate_json(earlier.coordinator).activities
            for epoch, later in newest.get(replica.replica_id, {}).items():
                activities[epoch] = (
                    _join(activities[epoch], later) if epoch in activities else later
                )
            if activities:
                extended[replica.replica_id] = activities
    return extended


def _join(earlier: CoordinatorActivity, later: CoordinatorActivity) -> CoordinatorActivity:
    both = measure_activity(np.array([*earlier.pulse, *later.pulse], np.int64))
    return both._replace(is_put_back=both.is_put_back or earlier.is_put_back or later.is_put_back)


def encode_coordinator(replica: ReplicaFacts, activities: Activities) -> str:
    """Returns the column `coordinator` of `silver.progress`."""
    newest = {epoch: activities[epoch] for epoch in sorted(activities)[-_KEPT_EPOCHS:]}
    past = CoordinatorPast(
        history_start_offset=replica.history_start_offset,
        is_complete=replica.is_complete,
        frontier_ms=replica.frontier_ms,
        first_broker_ms=replica.first_broker_ms,
        activities=newest,
    )
    return _PAST.dump_json(past).decode()
