"""Collects facts about each copied replica and chooses the one to replay. Runs on the driver.

A missing record is evidence only within a replica's complete history. Where that begins is decided only here.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from pipeline.bronze.coverage.files.clean_stops import (
    Broker,
    get_end_offset,
    group_into_logs,
    identify_broker,
)
from pipeline.bronze.coverage.files.lost_parts import find_cleaned_below, list_gaps
from pipeline.bronze.coverage.files.missing_pieces import AHEAD, END, MIXED, find_missing_pieces
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.inputs.inventory import LogDir, Plan, Replica
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.replay.log_coverage import Coverage
from pipeline.replay.next_marker import Hole
from pipeline.wire.altered import ALTERED
from pipeline.wire.batch import MISSING_LINES, NOT_JUDGED, is_damage, is_read_failure
from schemas.codes import METADATA_TOPIC, TXN_TOPIC

STOPPED_TOGETHER_MS = 10_000
"""Brokers whose newest times are further apart were stopped one after the other, perhaps to run again meanwhile."""


class ReplicaFacts(NamedTuple):
    """A row of `silver.replica` without the columns from `CopiedLog`, and the facts that only the driver needs.

    Attributes:
        listed_start_offset: The column `log_start_offset`. Kafka lists no start after retention, so only this package
            may read it. `CopiedLog` says where a log starts.
        is_end_missing: Other files of the log show that the copy lacks its end.
        may_end_early: The copy may lack the end of the log, or the log may be older than the others.
        last_timestamp_ms: The time of the last batch, whether a broker or a client set it.
        lacks_segment: A segment before the newest one is damaged, or missing although the cleaner did not remove it.
        unbroken_offset: The files hold every batch from here on, also below the log start.
        skipped_count: How many offsets the service used for transactions and does not serve.
        has_unread_records: Some of its batches are intact, but hold records that could not be decoded.
        log_dir_name: Its log directory or dump, as reports name it.
        gaps: See `PartitionCoverage`.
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
    listed_start_offset: int | None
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
    is_current: bool | None = None
    is_end_missing: bool = False
    may_end_early: bool = False
    last_timestamp_ms: int | None = None
    lacks_segment: bool = False
    unbroken_offset: int = 0
    skipped_count: int = 0
    has_unread_records: bool = False
    log_dir_name: str = ""
    gaps: tuple[Hole, ...] = ()

    @classmethod
    def from_row(cls, row: Mapping[str, Any]) -> ReplicaFacts:
        fields = {name: row[name] for name in cls._fields if name in row}
        return cls(**fields, listed_start_offset=row["log_start_offset"])

    def to_row(self) -> dict[str, Any]:
        row = self._asdict()
        row["log_start_offset"] = row.pop("listed_start_offset")
        return row

    @property
    def has_records(self) -> bool:
        """Whether retention has left a batch, and DeleteRecords has not moved the start beyond it."""
        has_batch = self.max_leader_epoch is not None
        return has_batch and self.log_end_offset > (self.listed_start_offset or 0)

    @property
    def broker_name(self) -> str:
        """The id of its broker. Bare `.log` files and dump texts have none, so their folder stands for it."""
        return f'"{self.log_dir_name}"' if self.broker_id is None else str(self.broker_id)

    @property
    def key(self) -> PartitionKey:
        return PartitionKey(self.copy, self.topic, self.partition)


def describe_replicas(
    plan: Plan, segments: Sequence[Segment], unreadable: Sequence[Unreadable]
) -> list[ReplicaFacts]:
    """Does what `collect_replica_facts` does, and notes what the ingest could not read."""
    damaged = {
        row.replica_id
        for row in unreadable
        if not row.is_tail
        and not row.reason.startswith("sidecar")
        and (is_damage(row.reason) or is_read_failure(row.reason))
    }
    # What the audit itself lost of a log must not look like something that the broker lacks.
    unusable = {row.replica_id for row in unreadable if row.reason in (ALTERED, "io")}
    whole = [segment for segment in segments if segment.replica_id not in unusable]
    unread = {row.replica_id for row in unreadable if row.reason in (*NOT_JUDGED, "bad_record")}
    # No rule may take the lines that a text lacks for the work of the cleaner.
    with_holes = {row.replica_id for row in unreadable if row.reason == MISSING_LINES}
    logs = group_into_logs(whole)
    places = group_rows(unreadable, lambda row: row.replica_id)
    cleaned_below = {
        folder.replica_id: find_cleaned_below(plan.log_dir_by_path[folder.log_dir_path], folder)
        for folder in plan.replicas
    }
    return [
        replica._replace(
            has_unread_records=replica.replica_id in unread,
            lacks_segment=replica.lacks_segment or replica.replica_id in with_holes,
            gaps=list_gaps(
                logs[replica.replica_id],
                places.get(replica.replica_id, ()),
                cleaned_below[replica.replica_id],
            ),
        )
        for replica in collect_replica_facts(plan, whole, damaged | with_holes)
    ]


def collect_replica_facts(
    plan: Plan, segments: Sequence[Segment], damaged: set[int]
) -> list[ReplicaFacts]:
    """Returns the facts of every current replica, and marks one replica of each partition as replayed.

    Args:
        plan: The plan from `verify_clean_stops`.
        damaged: The ids of replicas with unreadable bytes other than normal tails.
    """
    logs = group_into_logs(segments)
    local_starts = _find_local_log_starts(plan, logs)
    missing = defaultdict(set)
    for piece in find_missing_pieces(plan, segments):
        missing[piece.log_dir_path, piece.topic, piece.partition].add(piece.kind)
    facts = []
    for replica in plan.replicas:
        log = logs[replica.replica_id]
        log_dir = plan.log_dir_by_path[replica.log_dir_path]
        kinds = missing[log_dir.path, replica.topic, replica.partition]
        if log and not replica.suffix and MIXED not in kinds:
            row = _build_facts(replica, log_dir, log, kinds, local_starts.get(replica.replica_id))
            facts.append(row._replace(is_damaged=True) if replica.replica_id in damaged else row)
    return _mark_one_instant(plan, _elect(facts))


def _list_values(segments: list[Segment], name: str) -> list[int]:
    """Returns one attribute of the segments in which it is not None."""
    return [value for segment in segments if (value := getattr(segment, name)) is not None]


def _build_facts(
    replica: Replica,
    log_dir: LogDir,
    log: list[Segment],
    missing: set[str],
    local_start: int | None,
) -> ReplicaFacts:
    key = (replica.topic, replica.partition)
    filled = [segment for segment in log if segment.first_offset is not None]

    log_start = log_dir.log_starts.get(key, 0)
    cleaner = log_dir.cleaner_offsets.get(key, 0)
    # A log whose records were all removed is one empty segment, named after the offset at which it continues.
    start = _find_history_start(filled) if filled else log[-1].base_offset
    log_end = max(_list_values(filled, "last_offset")) + 1 if filled else start
    skipped_count = None
    if fetched := log_dir.fetch and log_dir.fetch.get_log(*key):
        if fetched.may_skip_offsets:
            skipped_count = _count_skipped(log_dir, key, log, log_end)
        if skipped_count is not None:
            start = log[0].base_offset
        elif fetched.end_offset and log_dir.high_watermarks.get(key, log_end) < fetched.end_offset:
            start = fetched.end_offset  # The cleaner removed the last batches.
    history_start = start if replica.topic == TXN_TOPIC else max(start, log_start, cleaner)
    return ReplicaFacts(
        replica_id=replica.replica_id,
        copy=replica.copy,
        topic=replica.topic,
        partition=replica.partition,
        topic_id=replica.topic_id,
        broker_id=replica.broker_id,
        log_dir=log_dir.path,
        is_replayed=False,
        is_one_instant=False,
        history_start_offset=history_start,
        listed_start_offset=log_dir.log_starts.get(key),
        local_log_start_offset=local_start,
        cleaner_offset=log_dir.cleaner_offsets.get(key),
        high_watermark=log_dir.high_watermarks.get(key),
        log_end_offset=log_end if filled else start,
        max_leader_epoch=max(_list_values(filled, "max_leader_epoch"), default=None),
        first_broker_ms=min(_list_values(filled, "first_broker_ms"), default=None),
        read_until_ms=next(reversed(_list_values(filled, "last_broker_ms")), None),
        frontier_ms=None,
        is_complete=start == 0 and not log_start,
        is_damaged=False,
        is_end_missing=END in missing,
        may_end_early=END in missing or AHEAD in missing or is_unlisted(log_dir, *key),
        last_timestamp_ms=filled[-1].last_timestamp_ms if filled else None,
        lacks_segment=bool(replica.lost_segments) or _lacks_segment(log, log_start, cleaner),
        unbroken_offset=start,
        skipped_count=skipped_count or 0,
        log_dir_name=log_dir.name,
    )


def _count_skipped(
    log_dir: LogDir, key: tuple[str, int], log: list[Segment], log_end: int
) -> int | None:
    """Returns how many offsets of a log hold no record, or None unless its transactions explain them all.

    Redpanda begins each transaction with a fence batch, which takes an offset and is never served.
    """
    if any(
        row.shortened_end_offset is not None or row.readable_bytes < row.size_bytes for row in log
    ):
        return None
    open_txns = log_dir.visit.open_transactions if log_dir.visit else ()
    txn_count = sum(segment.marker_count for segment in log)
    txn_count += sum((txn.topic, txn.partition) == key for txn in open_txns)
    count = log_end - log[0].base_offset - sum(segment.record_count for segment in log)
    return count if 0 <= count <= txn_count else None


def _find_local_log_starts(plan: Plan, logs: dict[int, list[Segment]]) -> dict[int, int]:
    """Returns the first local offset of each replica whose older segments are only in tiered storage (KIP-405).

    Tiered storage removes local segments and leaves the log start unchanged, so a log start before the first segment
    proves it (Kafka: `UnifiedLog.localLogStartOffset`, `LogManager.checkpointLogStartOffsetsInDir`). But retention or
    DeleteRecords may remove segments while a running broker is copied. Then `leader-epoch-checkpoint` begins after the
    checkpointed log start, and only another partition can prove that the topic is tiered.
    """
    candidates = {}
    tiered = set()
    for replica in plan.replicas:
        log = logs[replica.replica_id]
        log_dir = plan.log_dir_by_path[replica.log_dir_path]
        log_start = log_dir.log_starts.get((replica.topic, replica.partition))
        if log_start is None or not log:
            continue
        fetched = log_dir.fetch and log_dir.fetch.get_log(replica.topic, replica.partition)
        if fetched and fetched.cut != "tiered":
            continue
        epoch_start = replica.leader_epochs[0][1] if replica.leader_epochs else log_start
        if max(log_start, epoch_start) < log[0].base_offset:
            candidates[replica.replica_id] = (replica.copy, replica.topic)
            if epoch_start <= log_start:
                tiered.add((replica.copy, replica.topic))
    return {key: logs[key][0].base_offset for key in candidates if candidates[key] in tiered}


def _lacks_segment(log: list[Segment], log_start: int, cleaner_offset: int) -> bool:
    """The cleaner keeps the name of the first segment, and leaves holes only below its checkpoint."""
    return log[0].base_offset > log_start or has_gap(log, max(log_start, cleaner_offset))


def has_gap(log: list[Segment], unbroken_offset: int) -> bool:
    """Whether batches are missing between the segments of a log, which has no holes of its own from an offset on."""
    return any(
        after.base_offset > max(get_end_offset(before), unbroken_offset)
        or before.readable_bytes < before.size_bytes
        for before, after in pairwise(log)
    )


def is_unlisted(log_dir: LogDir, topic: str, partition: int) -> bool:
    """Returns whether the checkpoint omits a partition, which the broker no longer holds or received later.

    A copy in several passes that removes nothing keeps what was deleted, or moved to other brokers, between them.
    """
    is_listed = (topic, partition) in log_dir.high_watermarks or topic == METADATA_TOPIC
    return log_dir.has_checkpoints and not is_listed


def _find_history_start(segments: list[Segment]) -> int:
    """Returns the offset after the last hole and after the last batch that the cleaner changed."""
    start = expected = 0
    for segment in segments:
        if segment.first_offset is None or segment.last_offset is None:
            continue
        if segment.first_offset != expected:
            start = max(start, segment.first_offset)
        if segment.hole_end_offset is not None:
            start = max(start, segment.hole_end_offset)
        if segment.shortened_end_offset is not None:
            start = max(start, segment.shortened_end_offset + 1)
        expected = segment.last_offset + 1
    return start


def _elect(facts: list[ReplicaFacts]) -> list[ReplicaFacts]:
    """Marks the most complete replica of each partition as replayed.

    A broker that was down while a topic was deleted and created again keeps the old directory. The leader epochs of the
    new topic begin at 0 (Kafka: `ReplicationControlManager.createTopic`), so time decides between two topic ids.
    """
    newest_ms: dict[tuple[int, str | None], int] = {}
    for replica in facts:
        if replica.read_until_ms is not None and replica.topic_id is not None:
            topic = (replica.copy, replica.topic_id)
            newest_ms[topic] = max(newest_ms.get(topic, 0), replica.read_until_ms)
    elected = set()
    for candidates in group_rows(facts, lambda replica: replica.key).values():
        if len(candidates) == 1:
            elected.update(candidates)
            continue
        topics = {(replica.copy, replica.topic_id) for replica in candidates}
        if topics <= newest_ms.keys():
            _, topic_id = max(topics, key=lambda topic: (newest_ms[topic], topic))
            candidates = [replica for replica in candidates if replica.topic_id == topic_id]
        best = max(candidates, key=_rank_completeness)
        # A log that retention has emptied shows no leader epoch, but it is ahead of one that ends before it begins.
        emptied = [
            log
            for log in candidates
            if log.max_leader_epoch is None and log.unbroken_offset > best.log_end_offset
        ]
        elected.add(max(emptied, key=_rank_completeness, default=best))
    return [replica._replace(is_replayed=replica in elected) for replica in facts]


def _rank_completeness(replica: ReplicaFacts) -> tuple[int, ...]:
    epoch = -1 if replica.max_leader_epoch is None else replica.max_leader_epoch
    return epoch, replica.log_end_offset, -replica.history_start_offset, -(replica.broker_id or 0)


def _find_stopped_together(plan: Plan, facts: list[ReplicaFacts]) -> set[ReplicaFacts]:
    """Returns the whole logs of the brokers that stopped last, in the copies in which every broker stopped cleanly."""
    running = {log_dir.copy for log_dir in plan.log_dirs if not log_dir.is_clean_shutdown}
    brokers = {log_dir.path: identify_broker(log_dir) for log_dir in plan.log_dirs}
    newest_ms: dict[Broker | int, int] = defaultdict(lambda: -1)
    for replica in facts:
        if replica.read_until_ms is not None:
            for key in (brokers[replica.log_dir], replica.copy):
                newest_ms[key] = max(newest_ms[key], replica.read_until_ms)
    # Each broker of a rolling restart leaves `.kafka_cleanshutdown`. What others wrote later proves nothing about the
    # files of a broker that stopped clearly earlier, or whose logs hold no broker time at all.
    return {
        replica
        for replica in facts
        if replica.copy not in running
        and not replica.may_end_early
        and newest_ms[brokers[replica.log_dir]] + STOPPED_TOGETHER_MS >= newest_ms[replica.copy]
    }


def _mark_one_instant(plan: Plan, facts: list[ReplicaFacts]) -> list[ReplicaFacts]:
    """Marks the logs that show the moment at which their whole cluster stopped."""
    stopped = _find_stopped_together(plan, facts)
    # A leader without followers raises its high watermark to its log end (Kafka: `Partition.maybeIncrementLeaderHW`).
    # A lower one shows that a broker outside the copy kept running. Followers fetch each partition at its own pace, so
    # one partition may then lack the marker, or the Ongoing record, of a transaction that another holds.
    outlived = {
        replica.copy
        for replica in stopped
        if replica.is_replayed
        and replica.high_watermark is not None
        and replica.high_watermark < replica.log_end_offset
    }
    # A cluster whose coordinators wrote nothing during a fetch is as consistent as one that was stopped.
    changing = {
        disk.copy for disk in plan.log_dirs if not (disk.fetch and disk.fetch.are_coordinators_idle)
    }
    return [
        replica._replace(
            is_one_instant=(replica in stopped and replica.copy not in outlived)
            or (replica.copy not in changing and has_stood_still(plan, replica))
        )
        for replica in facts
    ]


def has_stood_still(plan: Plan, replica: ReplicaFacts) -> bool:
    """Returns whether a log was fetched up to its end, and did not grow until the whole fetch was done."""
    notes = plan.log_dir_by_path[replica.log_dir].fetch
    fetched = notes and notes.get_log(replica.topic, replica.partition)
    return bool(fetched and not fetched.has_grown and not replica.may_end_early)


def set_frontiers(facts: list[ReplicaFacts], first_ms: dict[int, int | None]) -> list[ReplicaFacts]:
    """Sets `frontier_ms` of the coordinators' replicas to the time of the first record of their complete history."""
    return [
        replica._replace(frontier_ms=first_ms.get(replica.replica_id))
        if replica.topic == TXN_TOPIC and not replica.is_complete and replica.frontier_ms is None
        else replica
        for replica in facts
    ]


def set_current(facts: list[ReplicaFacts], coverage: Coverage) -> list[ReplicaFacts]:
    """Sets `is_current` of the replayed replicas."""
    return [
        log._replace(is_current=coverage.partitions[log.key].is_current) if log.is_replayed else log
        for log in facts
    ]


def find_log_start(replica: ReplicaFacts, log: Sequence[Segment]) -> int:
    """Returns the first offset that the copy can hold."""
    return max(replica.listed_start_offset or 0, log[0].base_offset)
