"""Collects facts about each copied replica and chooses the one to replay. Runs on the driver.

A missing record is evidence only within a replica's complete history. Where that begins is decided only here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from pipeline.coverage.clean_stops import get_end_offset
from pipeline.coverage.missing_pieces import AHEAD, END, MIXED, find_missing_pieces
from pipeline.coverage.tiered import find_local_log_starts
from pipeline.inputs.inventory import LogDir, Plan, Replica
from schemas.codes import METADATA_TOPIC, TXN_TOPIC

STOPPED_TOGETHER_MS = 10_000
"""Brokers whose newest times are further apart were stopped one after the other, perhaps to run again meanwhile."""


class ReplicaFacts(NamedTuple):
    """A row of `silver.replica` (same names), plus what only the driver needs.

    Attributes:
        is_end_missing: The copy lacks the end of the log, as other files of it show.
        may_end_early: It may lack it, or be older than the rest.
        last_timestamp_ms: Of the last batch, whoever's clock it is; None without any.
        lacks_segment: The copy lacks a segment before the newest one, and the cleaner does not explain that.
    """

    replica_id: int
    copy: int
    topic: str
    partition: int
    topic_id: str | None
    broker_id: int | None
    log_dir: str
    is_replayed: bool
    is_one_instant: bool
    history_start_offset: int
    log_start_offset: int | None
    local_log_start_offset: int | None
    cleaner_offset: int | None
    high_watermark: int | None
    log_end_offset: int
    max_leader_epoch: int | None
    first_broker_ms: int | None
    read_until_ms: int | None
    frontier_ms: int | None
    is_complete: bool
    is_damaged: bool
    is_end_missing: bool = False
    may_end_early: bool = False
    last_timestamp_ms: int | None = None
    lacks_segment: bool = False


def collect_replica_facts(
    plan: Plan, segments: Sequence[dict[str, Any]], damaged: set[int]
) -> list[ReplicaFacts]:
    """Facts of every current replica, one of each partition marked as the one that is replayed.

    Args:
        plan: The inventory of the input, with verified stops (`clean_stops`).
        segments: Rows of `bronze.segment`.
        damaged: Replica ids with unreadable bytes other than normal tails.
    """
    by_replica: dict[int, list[dict[str, Any]]] = defaultdict(list)
    for segment in segments:
        by_replica[segment["replica_id"]].append(segment)
    dirs = {log_dir.path: log_dir for log_dir in plan.log_dirs}
    instant = find_stopped_copies(plan.log_dirs)
    starts = find_local_log_starts(
        plan,
        {
            key: min(segment["base_offset"] for segment in replica_segments)
            for key, replica_segments in by_replica.items()
        },
    )
    pieces = find_missing_pieces(plan, segments)
    mixed = {
        (piece.log_dir_path, piece.topic, piece.partition)
        for piece in pieces
        if piece.kind == MIXED
    }
    ends = {
        (piece.log_dir_path, piece.topic, piece.partition): piece.kind == END
        for piece in pieces
        if piece.kind in (END, AHEAD)
    }
    facts = [
        _build_facts(
            replica,
            dirs[replica.log_dir_path],
            by_replica[replica.replica_id],
            instant,
            damaged,
            starts.get(replica.replica_id),
            ends.get((replica.log_dir_path, replica.topic, replica.partition)),
        )
        for replica in plan.replicas
        if replica.suffix == ""
        and by_replica.get(replica.replica_id)
        and (replica.log_dir_path, replica.topic, replica.partition) not in mixed
    ]
    return _mark_outlived(_elect(_mark_stopped_apart(facts)))


def _mark_stopped_apart(facts: list[ReplicaFacts]) -> list[ReplicaFacts]:
    """Clear `is_one_instant` for brokers that were stopped or copied clearly before the others.

    What the others wrote later proves nothing of a file that had ended by then: each broker of a rolling restart leaves
    `.kafka_cleanshutdown`. A broker whose logs hold no broker's time at all may be any of them.
    """
    newest: dict[tuple[int, int | str], int] = {}
    for replica in facts:
        key = _identify_broker(replica)
        newest[key] = max(
            newest.get(key, -1), -1 if replica.read_until_ms is None else replica.read_until_ms
        )
    last: dict[int, int] = {}
    for (copy, _), ms in newest.items():
        last[copy] = max(last.get(copy, -1), ms)
    return [
        replica._replace(is_one_instant=False)
        if replica.is_one_instant
        and newest[_identify_broker(replica)] + STOPPED_TOGETHER_MS < last[replica.copy]
        else replica
        for replica in facts
    ]


def _identify_broker(replica: ReplicaFacts) -> tuple[int, int | str]:
    return replica.copy, replica.log_dir if replica.broker_id is None else replica.broker_id


def find_stopped_copies(log_dirs: Iterable[LogDir]) -> dict[int, bool]:
    """Copy -> every broker of it was stopped cleanly."""
    clean: dict[int, bool] = {}
    for log_dir in log_dirs:
        clean[log_dir.copy] = clean.get(log_dir.copy, True) and log_dir.is_clean_shutdown
    return clean


def _build_facts(
    replica: Replica,
    log_dir: LogDir,
    segments: list[dict[str, Any]],
    instant: dict[int, bool],
    damaged: set[int],
    local_log_start: int | None,
    is_end_missing: bool | None,
) -> ReplicaFacts:
    key = (replica.topic, replica.partition)
    used = [
        segment
        for segment in segments
        if not segment["is_superseded"] and segment["first_offset"] is not None
    ]
    used.sort(key=lambda segment: (segment["base_offset"], segment["first_offset"]))
    log_start = log_dir.log_starts.get(key)
    cleaner = log_dir.cleaner_offsets.get(key)
    # A log whose records are all gone is an empty segment, named by the offset at which it goes on.
    newest = max(segment["base_offset"] for segment in segments if not segment["is_superseded"])
    start = _find_history_start(used) if used else newest
    is_complete = start == 0 and not log_start
    if replica.topic != TXN_TOPIC:
        start = max(start, log_start or 0, cleaner or 0)
    end = max((segment["last_offset"] + 1 for segment in used), default=newest)
    may_end_early = is_end_missing is not None or is_left(log_dir, *key)
    epochs = [
        segment["max_leader_epoch"] for segment in used if segment["max_leader_epoch"] is not None
    ]
    first = [
        segment["first_broker_ms"] for segment in used if segment["first_broker_ms"] is not None
    ]
    last = [segment["last_broker_ms"] for segment in used if segment["last_broker_ms"] is not None]
    return ReplicaFacts(
        replica.replica_id,
        replica.copy,
        replica.topic,
        replica.partition,
        replica.topic_id,
        replica.broker_id,
        replica.log_dir_path,
        False,
        instant.get(replica.copy, False) and not may_end_early,
        start,
        log_start,
        local_log_start,
        cleaner,
        log_dir.high_watermarks.get(key),
        end,
        max(epochs, default=None),
        min(first, default=None),
        last[-1] if last else None,
        None,
        is_complete,
        replica.replica_id in damaged,
        bool(is_end_missing),
        may_end_early,
        used[-1].get("last_timestamp_ms") if used else None,
        bool(replica.lost_segments) or _lacks_segment(segments, log_start or 0, cleaner or 0),
    )


def _lacks_segment(segments: list[dict[str, Any]], log_start: int, cleaner_offset: int) -> bool:
    """The cleaner keeps the name of the first segment, and leaves holes only below its checkpoint."""
    log = sorted(
        (segment["base_offset"], get_end_offset(segment))
        for segment in segments
        if not segment["is_superseded"]
    )
    return log[0][0] > log_start or any(
        base_offset > max(previous_end, cleaner_offset, log_start)
        for (_, previous_end), (base_offset, _) in pairwise(log)
    )


def is_left(log_dir: LogDir, topic: str, partition: int) -> bool:
    """Whether the checkpoint omits a partition: the broker no longer holds it, or got it afterwards.

    A copy in several passes that removes nothing keeps what was deleted, or moved to other brokers, between them.
    """
    is_known = (topic, partition) in log_dir.high_watermarks or topic == METADATA_TOPIC
    return log_dir.has_checkpoints and not is_known


def _find_history_start(segments: list[dict[str, Any]]) -> int:
    """First offset from which nothing is missing: behind the last hole and the last batch that a cleaner changed."""
    start = 0
    expected: int | None = 0
    for segment in segments:
        if segment["first_offset"] != expected:
            start = max(start, segment["first_offset"])
        if segment["hole_end_offset"] is not None:
            start = max(start, segment["hole_end_offset"])
        if segment["shortened_end_offset"] is not None:
            start = max(start, segment["shortened_end_offset"] + 1)
        expected = segment["last_offset"] + 1
    return start


def _elect(facts: list[ReplicaFacts]) -> list[ReplicaFacts]:
    """Marks the most complete replica of each partition: newest topic incarnation, leader epoch, then end."""
    groups: dict[tuple[int, str, int], list[int]] = defaultdict(list)
    for index, replica in enumerate(facts):
        groups[replica.copy, replica.topic, replica.partition].append(index)
    topic_ms = _find_newest_topic_times(facts)
    elected = list(facts)
    for members in groups.values():
        current = _find_newest_topic([facts[index] for index in members], topic_ms)
        best = max(
            members,
            key=lambda index: (
                current is None or facts[index].topic_id == current,
                facts[index].max_leader_epoch if facts[index].max_leader_epoch is not None else -1,
                facts[index].log_end_offset,
                -facts[index].history_start_offset,
                -(facts[index].broker_id or 0),
            ),
        )
        elected[best] = facts[best]._replace(is_replayed=True)
    return elected


def _find_newest_topic_times(facts: list[ReplicaFacts]) -> dict[tuple[int, str | None], int]:
    """(copy, topic id) -> newest time that a broker stamped in any partition of it."""
    newest: dict[tuple[int, str | None], int] = {}
    for replica in facts:
        if replica.read_until_ms is not None:
            key = (replica.copy, replica.topic_id)
            newest[key] = max(newest.get(key, replica.read_until_ms), replica.read_until_ms)
    return newest


def _find_newest_topic(
    replicas: list[ReplicaFacts], topic_ms: dict[tuple[int, str | None], int]
) -> str | None:
    """Topic id of the partition's newest incarnation; None where there is one only, or nothing tells.

    A broker that was down while a topic was deleted and made anew keeps its directory. Leader epochs of the new one
    begin at 0 (Kafka: `ReplicationControlManager.createTopic`), so between two ids they tell nothing, and times do.
    """
    ids = {replica.topic_id for replica in replicas}
    times = {
        topic_id: topic_ms.get((replicas[0].copy, topic_id))
        for topic_id in ids
        if topic_id is not None
    }
    dated_topics = {topic_id: ms for topic_id, ms in times.items() if ms is not None}
    if len(ids) < 2 or len(dated_topics) < len(ids):
        return None
    return max(dated_topics, key=lambda topic_id: (dated_topics[topic_id], topic_id))


def _mark_outlived(facts: list[ReplicaFacts]) -> list[ReplicaFacts]:
    """Clear `is_one_instant` for copies that lack a broker which kept running after theirs stopped.

    A follower fetches each partition at its own pace: one may lack the marker, or the Ongoing, of what another holds.
    A leader that is alone raises its high watermark to its log's end (Kafka: `Partition.maybeIncrementLeaderHW`); below
    it, somebody else had yet to acknowledge, or to tell that all had.
    """
    outlived = {
        replica.copy
        for replica in facts
        if replica.is_replayed
        and replica.is_one_instant
        and replica.high_watermark is not None
        and replica.high_watermark < replica.log_end_offset
    }
    return [
        replica._replace(is_one_instant=False) if replica.copy in outlived else replica
        for replica in facts
    ]


def set_frontiers(facts: list[ReplicaFacts], first_ms: dict[int, int | None]) -> list[ReplicaFacts]:
    """Sets `frontier_ms` of the coordinator's partitions.

    Args:
        facts: All replicas.
        first_ms: Replica id -> append time of the first record at or above the start of its complete history.
    """
    return [
        replica._replace(frontier_ms=first_ms.get(replica.replica_id))
        if replica.topic == TXN_TOPIC and not replica.is_complete
        else replica
        for replica in facts
    ]
