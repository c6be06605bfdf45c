"""Describes what a run read, and what it could not judge."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Any, NamedTuple, Protocol

from pipeline.bronze.coverage.certainty_limits import (
    explain_missing_logs,
    find_altered_dirs,
    list_unread,
)
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.fetches import fetched_copies
from pipeline.bronze.coverage.fetches.topic_scope import find_positions, list_unknown_positions
from pipeline.bronze.coverage.files.missing_pieces import ABSENT, AHEAD, END, MIXED, MissingPiece
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.coverage.replicas.missing_brokers import find_missing_brokers
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import Plan, Skipped
from pipeline.model.grouping import group_values
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query, Select
from pipeline.model.summary import CoverageSummary, RemoteHistory, parse_summary
from pipeline.model.text import format_count
from pipeline.replay import log_coverage
from pipeline.settings.config import Config
from pipeline.wire.batch import is_damage
from schemas.codes import OFFSETS_TOPIC

NAMED = 20
"""How many skipped files or incomplete partitions are named as examples."""
_get_partition = attrgetter("copy", "topic", "partition")
_EMPTY_LOGS = Doubt(
    DoubtKind.NO_LOG,
    "all logs of the input are empty, so nothing was checked. "
    "Make sure that the copy has the contents of the brokers' .log files",
)


class ReadFiles(Protocol):
    """The part of `pipeline.silver.facts.Facts` that says what the files hold. `read_logs` has it too."""

    @property
    def plan(self) -> Plan: ...
    @property
    def config(self) -> Config: ...
    @property
    def replicas(self) -> list[ReplicaFacts]: ...
    @property
    def segments(self) -> list[Segment]: ...
    @property
    def unreadable(self) -> list[Unreadable]: ...
    @property
    def missing_pieces(self) -> list[MissingPiece]: ...
    @property
    def keep_from(self) -> dict[int, int]: ...
    @property
    def select(self) -> Select: ...


class ReadLogs(ReadFiles, Protocol):
    """The part of `pipeline.silver.facts.Facts` that says what was read, and how far."""

    @property
    def coverage(self) -> log_coverage.Coverage: ...


class _Listed(NamedTuple):
    copy: int
    partition: int


_LISTED_OFFSETS_PARTITIONS = Query(
    _Listed,
    f"SELECT DISTINCT copy, partition FROM {{transaction_partition}} WHERE topic = '{OFFSETS_TOPIC}'",
    needs=("transaction_partition",),
)


def list_doubts(facts: ReadFiles, of_detectors: Sequence[Doubt]) -> list[Doubt]:
    """Returns what the input lacks, then the doubts of the detectors, and then the files that were not read."""
    notes = fetched_copies.list_notes(facts.plan)
    topics = facts.config.selection.topics
    doubts = list(fetched_copies.list_failures(notes, topics))
    not_read = list_unread(facts.plan, facts.unreadable)
    missing = _select_missing_pieces(facts)
    if not facts.replicas:
        # The visit of such a fetch says why it has selected nothing.
        is_explained = any(note.is_topic_scope for note in notes) and of_detectors
        if not (not_read or missing or is_explained):
            doubts.append(explain_missing_logs(facts.plan))
    elif _sum_segments(facts, "size_bytes") and not _sum_segments(facts, "batch_count"):
        doubts.append(Doubt(DoubtKind.NO_LOG, "no record batch could be read from any file"))
    doubts += [*_describe_missing(facts, missing), *of_detectors, *not_read]
    doubts += _list_unnamed_dumps(facts)
    declared = facts.config.declared_groups  # Their detectors report them.
    positions = find_positions(facts.plan)
    doubts += list_unknown_positions(
        {group: positions[group] for group in positions if group not in declared}
    )
    # A fetch has the cluster's word that its logs are empty, and has asked it for open transactions.
    is_checked = _sum_segments(facts, "batch_count") > 0 or fetched_copies.is_fetched(facts.plan)
    return doubts if doubts or is_checked else [_EMPTY_LOGS]


def _list_unnamed_dumps(facts: ReadFiles) -> Iterator[Doubt]:
    """Dumps that do not name their partition may be taken for replicas of each other, and only one is replayed."""
    unnamed = {_get_partition(log) for log in facts.plan.replicas if log.is_name_guessed}
    counts = Counter(log.key for log in facts.replicas if log.key in unnamed and log.log_end_offset)
    for (_, topic, partition), count in sorted(counts.items()):
        if count > 1:
            message = (
                f"{count:,} dumps were taken for {topic}-{partition}, because not all of them name their "
                "partition. Only one was checked. Give kafka-dump-log.sh each file with its folder"
            )
            yield make_doubt(DoubtKind.NEEDS_DUMP, message, topic, partition)


def _sum_segments(facts: ReadFiles, column: str) -> int:
    return sum(getattr(segment, column) for segment in facts.segments)


def _describe_missing(facts: ReadFiles, pieces: list[MissingPiece]) -> list[Doubt]:
    """Names what is certainly missing. An absent offsets partition matters only if a transaction lists it."""
    optional = {piece for piece in pieces if (piece.kind, piece.topic) == (ABSENT, OFFSETS_TOPIC)}
    listed = {row.partition for row in facts.select(_LISTED_OFFSETS_PARTITIONS)} if optional else ()
    return [
        make_doubt(DoubtKind.MISSING_PIECE, piece.what, piece.topic, piece.partition)
        for piece in pieces
        if piece.is_certain and (piece not in optional or piece.partition in listed)
    ]


def _select_missing_pieces(facts: ReadFiles) -> list[MissingPiece]:
    """Returns the missing pieces that no other replica makes up for, and the partitions of which no replica was copied.

    An input without logs and a directory with altered files are each reported once, not piece by piece.
    """
    if not facts.segments:
        return []
    altered = find_altered_dirs(facts.plan, facts.unreadable)
    copied = {_get_partition(replica) for replica in facts.plan.replicas if replica.has_log}
    replayed = {log.key: log for log in facts.replicas if log.is_replayed}

    def is_needed(piece: MissingPiece) -> bool:
        """Another replica stands in for a cut one only if it reaches that one's high watermark."""
        log = replayed.get(PartitionKey(piece.copy, piece.topic, piece.partition))
        if log is None or log.log_dir == piece.log_dir_path:
            return log is not None
        high_watermarks = facts.plan.log_dir_by_path[piece.log_dir_path].high_watermarks
        is_cut = piece.is_certain and piece.kind in (END, AHEAD)
        return (
            is_cut and high_watermarks.get((piece.topic, piece.partition), 0) > log.log_end_offset
        )

    return [
        piece
        for piece in facts.missing_pieces
        if facts.config.reads_topic(piece.topic)
        if (piece.log_dir_path not in altered and is_needed(piece))
        or (piece.kind == ABSENT and (piece.copy, piece.topic, piece.partition) not in copied)
        or piece.kind == MIXED
    ]


def find_as_of_ms(facts: ReadLogs) -> int | None:
    """Returns the time that the user set, or else the newest time that a broker wrote."""
    if facts.config.as_of_ms is not None:
        return facts.config.as_of_ms
    return max(
        (replica.read_until_ms for replica in facts.replicas if replica.read_until_ms is not None),
        default=None,
    )


def summarise_coverage(facts: ReadLogs) -> CoverageSummary:
    """Counts what was read and what was skipped, for `coverage` in the summary."""
    short_logs = [piece.what for piece in _select_missing_pieces(facts) if not piece.is_certain]
    missing = find_missing_brokers(facts.plan, facts.config.selection.topics)
    assumed = {f"{log.topic}-{log.partition}" for log in facts.plan.replicas if log.is_name_guessed}
    return {
        "brokers": sorted(
            {replica.broker_id for replica in facts.replicas if replica.broker_id is not None}
        ),
        "copies": len({replica.copy for replica in facts.replicas}),
        "partitions": len(set(map(_get_partition, facts.replicas))),
        "replicas": len(facts.replicas),
        "sources": dict(sorted(Counter(replica.source for replica in facts.plan.replicas).items())),
        "segments": len(facts.segments),
        "bytes": _sum_segments(facts, "size_bytes"),
        "readable_bytes": _sum_segments(facts, "readable_bytes"),
        "batches": _sum_segments(facts, "batch_count"),
        "records": _sum_segments(facts, "record_count"),
        "markers": _sum_segments(facts, "marker_count"),
        "first_broker_ms": min(
            (replica.first_broker_ms for replica in facts.replicas if replica.first_broker_ms),
            default=None,
        ),
        "last_broker_ms": find_as_of_ms(facts),
        **summarise_remote_history(facts.replicas),
        "missing_brokers": missing.brokers,
        "missing_since_run": None,
        "missing_partitions": len(missing.partitions),
        "missing_partitions_named": missing.partitions[:NAMED],
        **fetched_copies.summarise_fetch(facts.plan),
        "short_logs": len(short_logs),
        "short_logs_named": short_logs[:NAMED],
        "assumed_partitions": len(assumed),
        "assumed_partitions_named": sorted(assumed)[:NAMED],
        "is_one_instant": {replica.is_one_instant for replica in facts.replicas} == {True},
        "coordinator_partitions": {
            str(copy): ("all read" if everything.is_read else "not all read")
            for copy, everything in sorted(facts.coverage.everything.items())
        },
        "skipped_files": len(facts.plan.skipped),
        "skipped": describe_skipped(facts.plan.skipped),
        "damaged_places": sum(row.place_count for row in facts.unreadable if is_damage(row.reason)),
    }


def summarise_remote_history(replicas: Iterable[ReplicaFacts]) -> RemoteHistory:
    """Counts the partitions whose older history is only in remote storage, and names the first ones."""
    named = [
        f"{replica.topic}-{replica.partition} before offset {replica.local_log_start_offset}"
        for replica in sorted(replicas, key=_get_partition)
        if replica.is_replayed and replica.local_log_start_offset is not None
    ]
    return {"remote_partitions": len(named), "remote_history": named[:NAMED]}


def describe_skipped(skipped: Iterable[Skipped]) -> list[str]:
    """Returns one line for each reason to skip files, with their number and the first names."""
    names = group_values((f"{file.reason}: {file.detail}", file.name) for file in skipped)
    lines = []
    for reason, file_names in sorted(names.items()):
        more = f", ... and {len(file_names) - NAMED:,} more" if len(file_names) > NAMED else ""
        lines.append(
            f"{reason} ({format_count(len(file_names), 'file')}): {', '.join(sorted(file_names)[:NAMED])}{more}"
        )
    return lines


def add_lost_brokers(
    read: CoverageSummary, plan: Plan, earlier_runs: Sequence[dict[str, Any]]
) -> CoverageSummary:
    """Adds the brokers that the last run with logs had to those that the metadata log shows to be missing."""
    brokers = {log_dir.broker_id for log_dir in plan.log_dirs}
    for row in reversed(earlier_runs):
        earlier_coverage = parse_summary(row["summary"])["coverage"]
        if earlier_coverage["replicas"]:
            lost = set(earlier_coverage["brokers"]) - brokers
            missing = lost.union(read["missing_brokers"])
            return {
                **read,
                "missing_brokers": sorted(missing),
                "missing_since_run": row["run_id"] if lost and lost == missing else None,
            }
    return read
