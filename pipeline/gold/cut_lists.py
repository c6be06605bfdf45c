"""Reports the lists of faults that were too long to become findings (`pipeline.model.row_limit`)."""

from collections.abc import Iterator, Mapping

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.model import row_limit
from pipeline.model.grouping import group_rows
from pipeline.model.row_limit import RowCount
from pipeline.model.summary import CutNote
from pipeline.settings.patterns import fits
from pipeline.settings.sections import Gate
from pipeline.silver.facts import Facts
from schemas.gold import SEVERITIES


def count_cut_lists(facts: Facts) -> dict[str, list[RowCount]]:
    """Returns the counts of each list that was cut, by its subject. Call it after the detectors."""
    lists = {query.limit.subject: counts for query, counts in facts.cuts.items() if query.limit}
    if any(row.place_count > 1 for row in facts.unreadable):
        logs = {log.replica_id: (log.copy, log.topic, log.partition) for log in facts.plan.replicas}
        places = group_rows(facts.unreadable, lambda row: (logs[row.replica_id], row.reason))
        lists["unreadable places"] = [
            RowCount(*log, [reason], total=total, omitted=total - len(rows))
            for (log, reason), rows in sorted(places.items())
            for total in [sum(row.place_count for row in rows)]
        ]
    return dict(sorted(lists.items()))


def list_cut_doubts(facts: Facts, lists: dict[str, list[RowCount]]) -> Iterator[Doubt]:
    """Yields a doubt for each list without a note. A row that was left out may be the one that would fail the run."""
    notes = list_cut_notes(facts)
    for subject, counts in lists.items():
        if subject not in notes:
            cut = frozenset((count.topic, count.partition) for count in counts if count.omitted)
            yield Doubt(DoubtKind.FINDING_LIMIT, _describe(subject, counts), cut)


def list_cut_notes(facts: Facts) -> dict[str, CutNote]:
    """Describes the cut lists that have `RowLimit.only_findings`, by their subject."""
    notes = {}
    for query, counts in facts.cuts.items():
        if (limit := query.limit) and limit.only_findings:
            code, severity = limit.only_findings
            message = _describe(limit.subject, counts)
            notes[limit.subject] = CutNote(code=code, severity=severity, message=message)
    return dict(sorted(notes.items()))


def list_note_doubts(notes: Mapping[str, CutNote], gate: Gate) -> Iterator[Doubt]:
    """Yields a doubt for each note about findings that could fail this gate. `gate` decides these again."""
    for note in notes.values():
        rules = (rule.severity for rule in gate.rules if fits(note["code"], rule.code))
        if {gate.severity, *rules}.intersection(SEVERITIES[SEVERITIES.index(note["severity"]) :]):
            yield Doubt(DoubtKind.UNMET_REQUIREMENT, note["message"])


def _describe(subject: str, counts: list[RowCount]) -> str:
    by_kind = group_rows(counts, lambda count: " and ".join(count.kinds))
    totals = {kind: sum(count.total for count in same) for kind, same in by_kind.items()}
    details = ", ".join(f"{kind}: {total:,}" for kind, total in sorted(totals.items()))
    return (
        f"the findings are incomplete, because the limit of {row_limit.MAX_ROWS:,} {subject} was reached. The "
        f"logs have {sum(totals.values()):,} ({details}). The findings and their numbers leave out "
        f"{sum(count.omitted for count in counts):,} of them"
    )
