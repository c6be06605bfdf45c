"""Lists the questions that a copy cannot answer, because the file with the answer was not copied.

They are not findings, but a run that did not mention them would look clean.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any

from pipeline.coverage.missing_brokers import find_missing_brokers
from pipeline.detect import get_detector
from pipeline.detect.common.rows import UNUSUAL_MARKERS
from pipeline.gold.coverage_report import limit_doubts
from pipeline.model.finding import Finding
from pipeline.model.summary import parse_summary
from pipeline.model.text import format_count, plural
from pipeline.replay.coordinator.transaction_state import PREPARE
from pipeline.report.examples import format_reference
from pipeline.report.words import join_some
from pipeline.settings.patterns import fits
from pipeline.silver.run import Run
from pipeline.storage import stored
from schemas import silver
from schemas.codes import INTERNAL_TOPICS


def list_questions(run: Run, earlier: Sequence[dict[str, Any]], as_of_ms: int | None) -> list[str]:
    """Returns one sentence for each open question. `earlier` holds the completed runs, oldest first."""
    patience_ms = run.config.marker_grace_ms + run.config.clock_skew_ms
    incomplete = _describe_incomplete(run, None if as_of_ms is None else as_of_ms - patience_ms)
    lost = list(_describe_lost_brokers(run, earlier))
    return [
        *limit_doubts(incomplete, "absent partitions of incomplete transactions"),
        *(lost or find_missing_brokers(run.plan, run.config.selection.topics).gaps),
    ]


def _describe_incomplete(run: Run, before_ms: int | None) -> Iterator[str]:
    """Names the absent partitions of transactions that were decided before a time, but never completed."""
    counts = Counter(
        f"{marker.topic}-{marker.partition}"
        for marker in run.select(UNUSUAL_MARKERS)
        if marker.state in PREPARE
        and marker.status == "not_copied"
        and (before_ms is None or marker.prepare_ms is None or marker.prepare_ms < before_ms)
    )
    for name, count in sorted(counts.items()):
        yield (
            f"{name} is in no copy, and {format_count(count, 'transaction')} that "
            f"{plural(count, 'lists it was', 'list it were')} decided and never completed"
        )


def _describe_lost_brokers(run: Run, earlier: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Names the brokers of earlier runs that are absent now, if no other broker in the copy has their partitions.

    A run with `--topics` is ignored, because it does not show all partitions of its brokers.
    """
    brokers = {log_dir.broker_id for log_dir in run.plan.log_dirs if log_dir.broker_id is not None}
    copied = {(replica.topic, replica.partition) for replica in run.plan.replicas}
    if not brokers:
        return
    topics = run.config.selection.topics or "*"
    for before in reversed(earlier):
        summary = parse_summary(before["summary"])
        if summary["input"].get("only_some_topics"):
            continue
        earlier_brokers = set(summary["coverage"]["brokers"])
        for broker in sorted(earlier_brokers - brokers):
            brokers.add(broker)
            columns, only = ("topic", "partition"), {"broker_id": [broker]}
            replicas = stored.read_rows(silver.REPLICA, run.output, before["run_id"], columns, only)
            partitions = set(map(itemgetter(*columns), replicas.to_pylist()))
            missing = [
                f"{topic}-{partition}"
                for topic, partition in sorted(partitions - copied)
                if topic in INTERNAL_TOPICS or fits(topic, topics)
            ]
            if missing:
                yield (
                    f"broker {broker} is not in the copy, but it was in run {before['run_id']}, and no other broker "
                    f"has {join_some(missing)}"
                )


def find_lost_proofs(run: Run, findings: Iterable[Finding]) -> dict[str, str]:
    """Explains, by finding id, which earlier findings cannot be checked because their brokers are not in the copy.

    If the other brokers no longer have the offset, retention deleted it everywhere. If they lack the whole partition,
    `list_questions` reports that. A difference between two replicas can only be checked with both.
    """
    brokers = {log_dir.broker_id for log_dir in run.plan.log_dirs if log_dir.broker_id is not None}
    start_offsets: dict[tuple[str | None, int | None], int] = {}
    for replica in run.replicas:
        key, start = (replica.topic, replica.partition), replica.history_start_offset
        start_offsets[key] = min(start, start_offsets.get(key, start))
    reasons = {}
    for finding in findings if brokers else ():
        start_offset = start_offsets.get((finding.topic, finding.partition))
        evidence_brokers = {item.broker for item in finding.evidence if item.broker is not None}
        missing_brokers = sorted(evidence_brokers - brokers)
        is_proof_lost = bool(missing_brokers) and (
            get_detector(finding.code).compares_brokers or not evidence_brokers & brokers
        )
        is_retained = start_offset is not None and start_offset <= (finding.first_offset or 0)
        if finding.status == "not_seen" and is_proof_lost and is_retained:
            reasons[finding.finding_id] = (
                f"{format_reference(finding)} was found in an earlier run, "
                f"and broker {', '.join(map(str, missing_brokers))}, whose log "
                "proves it, is not in the copy"
            )
    return reasons
