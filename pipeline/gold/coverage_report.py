"""Describes what a run read, and what it could not judge."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

from pipeline.coverage import fetched_copies
from pipeline.coverage.certainty_limits import describe_unread, find_altered_dirs
from pipeline.coverage.doubts import list_messages
from pipeline.coverage.missing_brokers import find_missing_brokers
from pipeline.coverage.missing_pieces import ABSENT, MIXED, MissingPiece
from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.detect import BY_CODE, DETECTORS
from pipeline.detect.common.detector import Need
from pipeline.inputs.input_check import describe_missing_logs
from pipeline.inputs.inventory import EXPORT, Skipped
from pipeline.model.detector_state import DetectorState, Extent
from pipeline.model.finding import Finding
from pipeline.model.query import Query
from pipeline.model.summary import Counts, Coverage, RemoteHistory
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts
from pipeline.wire.batch import is_damage
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import CURRENT

NAMED = 20
"""How many skipped files or incomplete partitions are named as examples."""
MAX_DOUBTS = 200
"""How many doubts of one kind are listed. A large cluster can have one for each replica."""
_get_partition = attrgetter("copy", "topic", "partition")


class _Listed(NamedTuple):
    copy: int
    partition: int


_LISTED_OFFSETS_PARTITIONS = Query(
    _Listed,
    f"SELECT DISTINCT copy, partition FROM {{transaction_partition}} WHERE topic = '{OFFSETS_TOPIC}'",
    needs=("transaction_partition",),
)


def find_unmet_needs(facts: Facts) -> dict[str, str | None]:
    """Returns for each detector code why it cannot run, or None if it can."""
    topics = {replica.topic for replica in facts.replicas}
    exported = {replica.replica_id for replica in facts.plan.replicas if replica.source == EXPORT}
    headers = {replica.topic for replica in facts.replicas if replica.replica_id not in exported}
    data_logs = "a data partition's .log files"
    is_stripped = any(file.is_stripped for file in facts.plan.files)
    needs = {
        Need.BATCHES: (bool(headers - {TXN_TOPIC}), data_logs),
        Need.RECORDS: (
            any(replica.has_payloads for replica in facts.plan.replicas),
            data_logs + " with their payloads" * is_stripped,
        ),
        Need.SEGMENTS: (bool(headers), "any .log file"),
        Need.TRANSACTION_STATE: (TXN_TOPIC in topics, f"a partition of {TXN_TOPIC}"),
        Need.CONSUMER_OFFSETS: (OFFSETS_TOPIC in topics, f"a partition of {OFFSETS_TOPIC}"),
        Need.DEEP: (facts.config.deep, "deep: true"),
    }
    unmet = {need: words for need, (is_met, words) in needs.items() if not is_met}
    result = {}
    for detector in DETECTORS:
        missing = [unmet[need] for need in detector.needs if need in unmet]
        reason = f"needs {' and '.join(missing)}" if missing else detector.explain_skip(facts)
        result[detector.code] = reason and f"not attempted: {reason}"
    return result


def list_doubts(facts: Facts) -> list[str]:
    """Returns the reasons why the verdict cannot be `passed`, even if nothing is found."""
    notes, topics = fetched_copies.list_notes(facts.plan), facts.config.selection.topics
    reasons = limit_doubts(fetched_copies.describe_failures(notes, topics), "failures of the fetch")
    not_read = describe_unread(facts.plan, facts.unreadable)
    missing = _select_missing_pieces(facts)
    if not facts.replicas:
        if not not_read and not missing:
            reasons.append(describe_missing_logs(facts.plan))
    elif _sum_segments(facts, "size_bytes") and not _sum_segments(facts, "batch_count"):
        reasons.append("no batch could be read from any file")
    reasons += limit_doubts(_describe_missing(facts, missing), "missing parts of logs")
    for _, detector in sorted(BY_CODE.items()):
        reasons += list_messages(list(detector.list_doubts(facts)))
    return reasons + limit_doubts(not_read, "problems with input files")


def limit_doubts(doubts: Iterable[str], kind: str) -> list[str]:
    """Returns the first doubts of one kind, and a line that counts the others."""
    lines = list(doubts)
    if len(lines) > MAX_DOUBTS + 1:
        lines[MAX_DOUBTS:] = [f"{len(lines) - MAX_DOUBTS:,} more {kind} are not listed"]
    return lines


def _sum_segments(facts: Facts, column: str) -> int:
    return sum(getattr(segment, column) for segment in facts.segments)


def _describe_missing(facts: Facts, pieces: list[MissingPiece]) -> list[str]:
    """Names what is certainly missing. An absent offsets partition matters only if a transaction lists it."""
    optional = {piece for piece in pieces if (piece.kind, piece.topic) == (ABSENT, OFFSETS_TOPIC)}
    listed = {row.partition for row in facts.select(_LISTED_OFFSETS_PARTITIONS)} if optional else ()
    return [
        piece.what
        for piece in pieces
        if piece.is_certain and (piece not in optional or piece.partition in listed)
    ]


def _select_missing_pieces(facts: Facts) -> list[MissingPiece]:
    """Returns the missing pieces of replayed replicas, and the partitions of which no replica was copied.

    An input without logs and a directory with altered files are each reported once, not piece by piece.
    """
    if not facts.segments:
        return []
    altered = find_altered_dirs(facts.plan, facts.unreadable)
    copied = {_get_partition(replica) for replica in facts.plan.replicas if replica.has_log}
    replayed = {
        (replica.log_dir, replica.topic, replica.partition)
        for replica in facts.replicas
        if replica.is_replayed
    }
    return [
        piece
        for piece in facts.missing_pieces
        if (
            piece.log_dir_path not in altered
            and (piece.log_dir_path, piece.topic, piece.partition) in replayed
        )
        or (piece.kind == ABSENT and (piece.copy, piece.topic, piece.partition) not in copied)
        or piece.kind == MIXED
    ]


def count_findings(findings: list[Finding]) -> Counts:
    """Counts findings by severity, class, certainty and status."""
    current = [finding for finding in findings if finding.status in CURRENT]
    return {
        "by_severity": dict(Counter(finding.severity for finding in current)),
        "by_certainty": dict(Counter(finding.certainty for finding in current)),
        "by_class": dict(Counter(f"{finding.code}/{finding.label}" for finding in current)),
        "by_status": dict(Counter(finding.status for finding in findings)),
    }


def describe_detectors(facts: Facts, attempts: dict[str, str | None]) -> dict[str, DetectorState]:
    """Returns for each detector code how much it judged."""
    return {code: _describe_detector(facts, code, reason) for code, reason in attempts.items()}


def _describe_detector(facts: Facts, code: str, unmet_need: str | None) -> DetectorState:
    if unmet_need:
        return DetectorState(Extent.NOT_ATTEMPTED, unmet_need)
    if unjudged := BY_CODE[code].explain_unjudged(facts):
        return DetectorState(Extent.PART, unjudged)
    if exceptions := "; and except for ".join(BY_CODE[code].list_exceptions(facts)):
        return DetectorState(Extent.WITH_EXCEPTIONS, f"judged except for {exceptions}")
    return DetectorState(Extent.WHOLE, "judged")


def find_as_of_ms(facts: Facts) -> int | None:
    """Returns the time that the user set, or else the newest time that a broker wrote."""
    if facts.config.as_of_ms is not None:
        return facts.config.as_of_ms
    return max(
        (replica.read_until_ms for replica in facts.replicas if replica.read_until_ms is not None),
        default=None,
    )


def summarise_coverage(facts: Facts) -> Coverage:
    """Counts what was read and what was skipped, for `coverage` in the summary."""
    short_logs = [piece.what for piece in _select_missing_pieces(facts) if not piece.is_certain]
    missing = find_missing_brokers(facts.plan, facts.config.selection.topics)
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
        "is_one_instant": {replica.is_one_instant for replica in facts.replicas} == {True},
        "coordinator_partitions": {
            str(copy): ("all read" if everything.is_read else "not all read")
            for copy, everything in sorted(facts.coverage.everything.items())
        },
        "skipped_files": len(facts.plan.skipped),
        "skipped": describe_skipped(facts.plan.skipped),
        "damaged_places": sum(is_damage(damage.reason) for damage in facts.unreadable),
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
    names: dict[str, list[str]] = defaultdict(list)
    for file in skipped:
        names[f"{file.reason}: {file.detail}"].append(file.name)
    lines = []
    for reason, file_names in sorted(names.items()):
        more = f", ... and {len(file_names) - NAMED:,} more" if len(file_names) > NAMED else ""
        lines.append(
            f"{reason} ({format_count(len(file_names), 'file')}): {', '.join(sorted(file_names)[:NAMED])}{more}"
        )
    return lines
