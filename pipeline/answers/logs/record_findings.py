"""Names the findings whose ranges hold one record."""

from collections.abc import Iterator
from operator import itemgetter

import pyarrow.compute as pc

from pipeline.answers.answer import Fact
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.record_replicas import find_batch
from pipeline.answers.logs.records import find_partition_txn
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.gold.affected_ranges import label_ranges
from pipeline.model.affected_range import AffectedRange
from pipeline.model.errors import LostTable
from pipeline.model.finding import PROVEN, Finding, format_certainty
from pipeline.model.grouping import group_rows
from pipeline.report.examples import format_group, format_state, sort_findings
from pipeline.report.range_text import format_range
from pipeline.report.words import Row, spell_out
from schemas import gold
from schemas.codes import ControlType


def name_findings(
    copy: CopyTables, replica: Row, offset: int, *, is_present_record: bool = False
) -> Iterator[Fact]:
    """Yields a fact for each finding that affects or may affect the record. Its kind is the effect, or `resolved`.

    With `is_present_record`, it leaves out the findings about records that this offset held before.
    """
    topic = replica["topic"]
    partition = replica["partition"]
    includes = (pc.field("first_offset") <= offset) & (pc.field("last_offset") >= offset)
    try:
        rows = list(copy.read(gold.AFFECTED_RANGE, includes, topic=[topic], partition=[partition]))
    except LostTable:
        text = "It is not known which findings affect this record: the output has lost gold/affected_range."
        yield Fact("Affected", text, "lost_table")
        return
    batch = find_batch(copy, replica, offset) if rows else None
    txn = find_partition_txn(copy, batch) if batch and batch["is_transactional"] else None
    is_aborted = txn is not None and txn["marker_type"] == ControlType.ABORT
    by_id = group_rows(rows, itemgetter("finding_id"))
    for finding in sort_findings([row for row in copy.all_findings if row.finding_id in by_id]):
        stored = map(AffectedRange.from_row, by_id[finding.finding_id])
        for span in label_ranges(finding, stored).ranges:
            if is_present_record and span.is_readable is False:
                continue
            if relation := _relate(finding, span, batch, is_aborted=is_aborted):
                yield _describe_range(finding, span, relation)
                if finding.status == "resolved":  # Its fact is the same for each range.
                    break


def _relate(
    finding: Finding, span: AffectedRange, batch: Row | None, *, is_aborted: bool
) -> str | None:
    """Says what a range means for a record within its offsets. None if it is about other records."""
    if finding.is_of(TRUNCATED_LOG):
        return "is about what this offset held before the log was truncated"
    if batch is None or span.is_readable is False:
        return "covers this offset"
    if batch["is_control"] or not finding.affects(span, batch["producer_id"], is_aborted):
        return None
    return "affects this record" if span.is_exact else "may affect this record"


def _describe_range(finding: Finding, span: AffectedRange, relation: str) -> Fact:
    group = f" of {format_group(finding)}" if finding.group_id else ""
    name = f"Finding {finding.finding_id[:12]}{group}"
    kind = f"{finding.code}/{finding.label}"
    if finding.status == "resolved":
        text = f"{name} ({kind}) covered this offset. That fault has been repaired."
        return Fact("Resolved", text, finding.status, finding.finding_id)
    is_current = finding.status in gold.CURRENT
    state = format_certainty(finding.certainty) if is_current else format_state(finding)
    records = format_range(span, is_proven=finding.certainty == PROVEN)
    text = f"{name} ({kind}, {spell_out(state)}) {relation}. {records}."
    return Fact("Affected", text, span.effect, finding.finding_id)
