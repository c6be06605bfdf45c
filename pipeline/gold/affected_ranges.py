"""Completes the ranges that detectors name, and reads and writes the rows of `gold.affected_range`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from pipeline.applications.by_id import delivery
from pipeline.applications.by_id.report.candidates import label_candidates
from pipeline.applications.by_position.consumers.classes import POSSIBLE_SKIP
from pipeline.gold.proofs.batches import ProducerRange
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.model.advice import Advice
from pipeline.model.affected_range import AffectedRange, join_ranges
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.manual import cite_page
from pipeline.model.query import Query, Span
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts
from schemas import gold
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import Effect, EndReason

if TYPE_CHECKING:  # `blocked` imports this module, and runs without the packages for Delta.
    from pipeline.storage.tables.run_tables import RunTables

MAX_LOOKED_UP = 10_000
"""A range with more records than this is not divided into the batches of its writer."""
NOT_EXACT = (
    "A range of this finding is not exact, so it can also hold records that are not affected. Sending all of it "
    f"again would create duplicates, and discarding all of it would lose records. See {cite_page('guides/repair.md')}."
)
_WITHDRAWN = (
    EndReason.RULE_CORRECTED,
    EndReason.REFUTED,
    EndReason.DECLARATION_CHANGED,
    EndReason.REPLACED,
)


class _Batch(NamedTuple):
    replica_id: int
    low: int
    high: int
    producer_id: int
    producer_epoch: int
    base_offset: int
    last_offset: int
    records_count: int | None


_BATCHES = Query(
    _Batch,
    """SELECT /*+ BROADCAST(span) */ *
    FROM (SELECT * FROM {batch} WHERE :spans AND is_control IS NOT TRUE)
        JOIN {spans} AS span USING (replica_id, producer_id)
    WHERE base_offset BETWEEN low AND high AND last_offset IS NOT NULL""",
    needs=("spans",),
    inputs={"spans": "replica_id bigint, low bigint, high bigint, producer_id bigint"},
    span=Span.NIGHTS,
)


def complete_ranges(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Adds the topic ids, and divides the ranges that have a `writer` into its batches."""
    lookups = {
        (finding.copy, span): lookup
        for finding in findings
        for span in finding.ranges
        if (lookup := _plan_lookup(facts, finding.copy, span))
    }
    rows = facts.select(_BATCHES, spans=sorted(set(lookups.values())))
    batches = group_rows(
        rows,
        lambda batch: ProducerRange(batch.replica_id, batch.low, batch.high, batch.producer_id),
    )

    def complete(finding: Finding) -> Iterator[AffectedRange]:
        for span in finding.ranges:
            lookup = lookups.get((finding.copy, span))
            log = facts.replayed_logs.get((finding.copy, span.topic, span.partition))
            for part in _divide(span, batches[lookup] if lookup else ()):
                yield part._replace(
                    topic=sanitise(span.topic), topic_id=log.topic_id if log else None, writer=None
                )

    return [
        replace(finding, ranges=join_ranges(complete(finding))) if finding.ranges else finding
        for finding in findings
    ]


def _plan_lookup(facts: Facts, copy: int, span: AffectedRange) -> ProducerRange | None:
    """Returns a row of `spans`, if the tables have every batch of the range."""
    log = facts.replayed_logs.get((copy, span.topic, span.partition))
    if (
        span.is_exact
        or not span.writer
        or not log
        or log.is_damaged
        or log.topic in INTERNAL_TOPICS
    ):
        return None
    start = max(log.history_start_offset, facts.get_night_log(log.replica_id).kept_offset)
    if span.first_offset < start or (span.record_count or span.offset_count) > MAX_LOOKED_UP:
        return None
    return ProducerRange(
        log.replica_id, span.first_offset, span.last_offset, span.writer.producer_id
    )


def _divide(span: AffectedRange, batches: Iterable[_Batch]) -> list[AffectedRange]:
    return [
        span._replace(
            first_offset=batch.base_offset,
            last_offset=batch.last_offset,
            record_count=batch.records_count,
            is_exact=True,
        )
        for batch in batches
        if span.writer and span.writer.producer_epoch in (None, batch.producer_epoch)
    ] or [span]


def label_ranges(finding: Finding, ranges: Iterable[AffectedRange]) -> Finding:
    """Returns the finding with these ranges, and with their `kind`."""
    finding = replace(finding, ranges=tuple(ranges))
    return label_candidates(finding) if finding.code == delivery.CODE else finding


def update_ranges(logs: PresentLogs, finding: Finding, proven_ms: int) -> Finding:
    """Says which of a finding's records the present logs still hold, and warns of ranges that are not exact."""
    if not finding.ranges:
        return finding
    finding = label_ranges(finding, finding.ranges)
    ranges = tuple(
        part
        for span in finding.ranges
        if finding.end_reason not in _WITHDRAWN
        and not (finding.end_reason and span.effect in (Effect.BLOCKED, Effect.AT_RISK))
        for part in _mark_readable(logs, finding, span, proven_ms)
    )
    advice = finding.advice
    warning = Advice(NOT_EXACT)
    is_vague = any(not span.is_exact and span.topic not in INTERNAL_TOPICS for span in ranges)
    # A proof that was rebuilt from `gold.finding` already has the warning.
    if is_vague and warning.paragraphs[0] not in advice.paragraphs:
        advice = Advice(advice, warning)
    return replace(finding, ranges=ranges, advice=advice)


def _mark_readable(
    logs: PresentLogs, finding: Finding, span: AffectedRange, proven_ms: int
) -> Iterator[AffectedRange]:
    log = logs.replayed.get((span.topic, span.partition))
    is_own = finding.group_id is None
    if span.is_readable is False or (is_own and finding.end_reason == EndReason.TRUNCATED):
        yield span._replace(is_readable=False)
    elif log is None:
        yield span._replace(is_readable=False if logs.is_deleted(span.topic, proven_ms) else None)
    elif span.topic_id and log.topic_id and span.topic_id != log.topic_id:
        yield span._replace(is_readable=False)
    else:
        copied = logs.get_copied(log)
        start = copied.deleted_below
        whole = copied.complete_from
        if log.is_damaged or log.skipped_count or (is_own and finding.status == "not_seen"):
            whole = max(whole, log.log_end_offset)
        end = max(whole, log.log_end_offset)
        bounds = pairwise((span.first_offset, start, whole, end, span.last_offset + 1))
        for (low, high), is_readable in zip(bounds, (False, None, True, None), strict=True):
            yield from span._replace(is_readable=is_readable).cut(low, high)


def to_range_rows(findings: Iterable[Finding], run_id: str) -> list[tuple[Any, ...]]:
    """Returns the rows of `gold.affected_range`, with their values in the order of its columns."""
    get_values = itemgetter(*gold.AFFECTED_RANGE.names)
    return [
        get_values(span.to_row() | {"run_id": run_id, "finding_id": finding.finding_id})
        for finding in findings
        for span in finding.ranges
    ]


def list_possible_losses(tables: RunTables, findings: Sequence[Finding]) -> list[Finding]:
    """Returns the current findings that are only info, but name records which a group may have lost."""
    notes = [
        finding
        for finding in findings
        if finding.severity == INFO
        and finding.group_id is not None
        and finding.status in gold.CURRENT
    ]
    if not notes:
        return []
    return [
        finding
        for finding in load_ranges(tables.allow_lost(), notes)
        if finding.is_of(POSSIBLE_SKIP)
        or any(span.effect is gold.Effect.LOST for span in finding.ranges)
    ]


def load_ranges(tables: RunTables, findings: Sequence[Finding]) -> list[Finding]:
    """Returns stored findings with their ranges."""
    only = {"finding_id": [finding.finding_id for finding in findings]}
    rows = tables.read(gold.AFFECTED_RANGE, only=only).to_pylist()
    rows.sort(key=itemgetter("topic", "partition", "first_offset", "effect"))
    by_id = group_rows(rows, itemgetter("finding_id"))
    return [
        label_ranges(finding, map(AffectedRange.from_row, by_id[finding.finding_id]))
        for finding in findings
    ]
