"""The key `problems` of `summary.json`, from which a program can write a short message."""

from collections.abc import Sequence

from pipeline.model.summary import ProblemEntry, Summary
from pipeline.report.problems import Change, Problem, build_rows
from pipeline.storage.tables.run_tables import RunTables

MAX_ENTRIES = 10


def list_problem_entries(
    tables: RunTables, summary: Summary, problems: Sequence[Problem]
) -> list[ProblemEntry]:
    """Describes the first problems. Those that are new or have changed come first, and minor remarks last."""
    ordered = sorted(problems, key=lambda row: (row.is_remark, row.change is Change.UNCHANGED))
    return [
        ProblemEntry(
            finding_id=row.problem.first.finding_id,
            change=row.problem.change.name.lower(),
            severity=row.problem.severity,
            certainty=row.problem.first.certainty,
            is_failing=row.problem.is_failing,
            title=row.problem.first.title,
            where=row.where,
            records=row.records,
        )
        for row in build_rows(tables, summary, ordered[:MAX_ENTRIES])
    ]
