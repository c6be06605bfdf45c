"""Finds how far earlier runs have read each partition, whether or not their state can still be used.

A night lists in its summary the partitions that it lacked. So their offsets outlive the run that read them last.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.summary import UnreadTopic, get_audit_time_ms, parse_summary
from pipeline.silver.facts import EarlierEnd, EarlierEnds
from pipeline.storage import data_files
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import TopicPartition, has_progress, read_progress
from pipeline.storage.tables.run_tables import RunTables
from schemas import nights, silver
from schemas.table import Table

_REMEMBERED_MS = 365 * 86_400_000
"""A copy often does not show whether a topic was deleted or only left out. After this time it counts as deleted."""
Runs = Sequence[Mapping[str, Any]]


class LastRead(NamedTuple):
    """The last night that had a partition, and the offset that it reached."""

    run_id: str
    as_of_ms: int
    topic_id: str | None
    end_offset: int


class ReplacedRead(NamedTuple):
    """The offsets of a partition that were read by the nights which a run of the same name has replaced."""

    topic_id: str | None
    start_offset: int
    end_offset: int


def _is_readable(table: Table, output: str, run_id: str) -> bool:
    """A file may be gone or damaged although the log of its Delta table lists it."""
    return data_files.are_readable(stored.list_files(table, output, run_id))


def read_replayed_rows(output: str, run_id: str, **only: Collection[Any]) -> list[dict[str, Any]]:
    """Returns a run's replayed rows of `silver.replica`. There are none if a file is gone or damaged."""
    if not _is_readable(silver.REPLICA, output, run_id):
        return []
    tables = RunTables(output, run_id).allow_lost()
    return list(tables.read(silver.REPLICA, only={**only, "is_replayed": [True]}).to_pylist())


def find_last_reads(output: str, earlier_runs: Runs) -> dict[TopicPartition, LastRead]:
    """Usually the newest night knows them all. One of release 1.2.0, or one that has lost its progress, does not."""
    reads: dict[TopicPartition, LastRead] = {}
    for run in filter(has_progress, reversed(earlier_runs)):
        run_id = run["run_id"]
        facts = parse_summary(run["summary"])["night"]
        is_sound = _is_readable(nights.PROGRESS, output, run_id)
        progress = read_progress(output, run_id) if is_sound else {}
        for key, row in progress.items():
            reads.setdefault(key, LastRead(run_id, facts["as_of_ms"], row.topic_id, row.end_offset))
        for unread in facts.get("unread", ()):
            for partition, offset in unread["end_offsets"].items():
                read = LastRead(unread["run_id"], unread["as_of_ms"], unread["topic_id"], offset)
                reads.setdefault((unread["topic"], int(partition)), read)
        if "unread" in facts and len(progress) == facts["rows"][nights.PROGRESS.full_name]:
            break
    return reads


def read_earlier_ends(output: str, earlier_runs: Runs) -> EarlierEnds:
    """Returns the ends of the logs in the newest of some runs, whether or not that was a night."""
    if not earlier_runs:
        return {}
    run = earlier_runs[-1]
    summary = parse_summary(run["summary"])
    started_ms = get_audit_time_ms(summary)
    if started_ms is None or not (rows := read_replayed_rows(output, run["run_id"])):
        return {}
    elapsed_ms = round(summary["timing"]["elapsed_s"] * 1000)
    seen_by_ms = max(started_ms, run["as_of_ms"] or 0) + elapsed_ms
    return {
        (row["topic"], row["topic_id"], row["partition"]): EarlierEnd(
            row["log_end_offset"], seen_by_ms
        )
        for row in rows
    }


def summarise_unread(
    reads: Mapping[TopicPartition, LastRead], present: Collection[TopicPartition], as_of_ms: int
) -> Iterator[UnreadTopic]:
    """Yields the last reads of the partitions that a night lacks."""
    offsets: dict[tuple[str, LastRead], dict[str, int]] = defaultdict(dict)
    for topic, partition in sorted(reads.keys() - present):
        read = reads[topic, partition]
        if (read.as_of_ms or as_of_ms) >= as_of_ms - _REMEMBERED_MS:
            offsets[topic, read._replace(end_offset=0)][str(partition)] = read.end_offset
    for (topic, read), end_offsets in offsets.items():
        yield UnreadTopic(
            topic=topic,
            topic_id=read.topic_id,
            run_id=read.run_id,
            as_of_ms=read.as_of_ms,
            end_offsets=end_offsets,
        )


def find_gaps(
    output: str,
    earlier_runs: Runs,
    reads: Mapping[TopicPartition, LastRead],
    log_starts: Mapping[ReplicaFacts, int],
    replaced: Mapping[TopicPartition, ReplacedRead] = MappingProxyType({}),
) -> dict[int, tuple[int, int]]:
    """Returns by replica id the offsets that left the log before any run had read them. The end is exclusive."""
    gaps = {}
    replicas = {}
    for replica, log_start in log_starts.items():
        key = replica.topic, replica.partition
        if read := reads.get(key) or replaced.get(key):
            start = read.end_offset if is_same_topic(read.topic_id, replica.topic_id) else 0
            if start < log_start:
                gaps[key] = (start, log_start)
                replicas[key] = replica
    order = {run["run_id"]: number for number, run in enumerate(earlier_runs)}
    ranges = defaultdict(list)
    for key in gaps.keys() & replaced.keys():
        if is_same_topic(replaced[key].topic_id, replicas[key].topic_id):
            ranges[key].append((replaced[key].start_offset, replaced[key].end_offset))
    topics = {topic for topic, _ in gaps}
    for run_id in order if gaps else ():
        for row in read_replayed_rows(output, run_id, topic=topics):
            key = row["topic"], row["partition"]
            if key in gaps and is_same_topic(row["topic_id"], replicas[key].topic_id):
                # An older run got further if the last night had a stale copy. A truncation needs a new leader epoch.
                is_later = order[run_id] > order.get(reads[key].run_id if key in reads else "", -1)
                if is_later or row["max_leader_epoch"] == replicas[key].max_leader_epoch:
                    ranges[key].append((row["history_start_offset"], row["log_end_offset"]))
    narrowed = {replicas[key].replica_id: _narrow(*gaps[key], ranges[key]) for key in gaps}
    return {key: (start, end) for key, (start, end) in narrowed.items() if start < end}


def is_same_topic(topic_id: str | None, other_id: str | None) -> bool:
    return not topic_id or not other_id or topic_id == other_id


def _narrow(start: int, end: int, read_ranges: list[tuple[int, int]]) -> tuple[int, int]:
    for low, high in sorted(read_ranges):
        start = high if low <= start < high else start
    for low, high in sorted(read_ranges, reverse=True):
        end = low if low < end <= high else end
    return start, end
