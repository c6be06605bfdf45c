"""Says how far a finding has grown since it was accepted, so that nobody repairs the same records twice."""

from collections.abc import Iterator, Sequence

from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.affected_range import AffectedRange, subtract_ranges
from pipeline.model.finding import Finding
from pipeline.model.summary import GrownFinding, Summary
from pipeline.report.range_text import MAX_RANGES, format_place
from pipeline.report.words import Line, mention_rest
from pipeline.settings.suppressions import SHORT_ID_LENGTH
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.stored import read_completed_runs
from schemas import gold

UNKNOWN_RECORDS = (
    "The kept runs do not prove which records are new. The affected records can include those that you have "
    "already dealt with, so check that before a repair."
)
_MAX_IN_SUMMARY = 3


def list_grown(summary: Summary) -> Iterator[Line]:
    grown = list(_collect_grown(summary).values())
    yield from map(_describe_sizes, grown[:_MAX_IN_SUMMARY])
    for text in mention_rest(len(grown) - _MAX_IN_SUMMARY, "summary.json"):
        yield Line("", text)


def describe_growth(summary: Summary | None, tables: RunTables, finding: Finding) -> Iterator[Line]:
    """Takes a finding with its ranges."""
    growth = _collect_grown(summary).get(finding.finding_id[:SHORT_ID_LENGTH]) if summary else None
    if growth is None:
        return
    yield _describe_sizes(growth)
    run_id, accepted = _read_accepted(tables, finding, growth)
    if new := find_new_ranges(accepted, finding.ranges, growth):
        yield Line("", f"These records are new since run {run_id}:")
        rest = mention_rest(len(new) - MAX_RANGES, "the table gold.affected_range")
        yield from (Line("", text) for text in (*map(format_place, new[:MAX_RANGES]), *rest))
    elif finding.ranges:
        yield Line("", UNKNOWN_RECORDS)


def find_new_ranges(
    accepted: Sequence[AffectedRange], present: Sequence[AffectedRange], growth: GrownFinding
) -> list[AffectedRange]:
    """Returns the new records if both runs have located every record, and the further offsets explain the growth."""
    for ranges, size in ((accepted, growth["accepted_extent"]), (present, growth["extent"])):
        is_complete = sum(span.record_count or 0 for span in ranges) == size
        if not is_complete or not all(span.is_exact and span.record_count for span in ranges):
            return []
    new = subtract_ranges(present, accepted)
    is_explained = sum(span.offset_count for span in new) == _measure(growth)
    return new if is_explained else []


def _read_accepted(
    tables: RunTables, finding: Finding, growth: GrownFinding
) -> tuple[str, Sequence[AffectedRange]]:
    """Returns the last earlier run that suppressed the finding at the accepted size, and its ranges there."""
    run_ids = [row["run_id"] for row in read_completed_runs(tables.output)]
    earlier_ids = run_ids[: run_ids.index(tables.run_id)] if tables.run_id in run_ids else []
    for run_id in reversed(earlier_ids):
        earlier = tables.open_other(run_id).allow_lost()
        only = {"finding_id": [finding.finding_id]}
        for row in earlier.read(gold.FINDING, ["status", "extent"], only=only).to_pylist():
            if row["status"] == "suppressed" and row["extent"] == growth["accepted_extent"]:
                return run_id, load_ranges(earlier, [finding])[0].ranges
    return "", ()


def _collect_grown(summary: Summary) -> dict[str, GrownFinding]:
    """If several entries list a finding, the largest size counts."""
    grown = [row for entry in summary.get("suppressions", ()) for row in entry.get("grown", ())]
    return {row["finding_id"]: row for row in sorted(grown, key=lambda row: row["accepted_extent"])}


def _measure(growth: GrownFinding) -> int:
    return growth["extent"] - growth["accepted_extent"]


def _describe_sizes(growth: GrownFinding) -> Line:
    """An extent is not always a number of records, so the text has no unit."""
    parts = f"{growth['accepted_extent']:,} accepted, {_measure(growth):,} new"
    return Line(
        "Grown", f"Finding {growth['finding_id']} now has the size {growth['extent']:,}: {parts}."
    )
