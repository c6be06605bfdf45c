"""Refuses a run that has lost a table. Its rows would be read as none, which looks like nothing open or written."""

from __future__ import annotations

from pipeline.model.errors import UsageError
from pipeline.model.summary import parse_summary
from pipeline.model.text import sanitise
from pipeline.storage import commits, stored
from schemas import bronze, gold, silver

_ALWAYS = (bronze.ENTRY, bronze.SEGMENT, gold.FINDING, gold.METRIC)
"""`gold.figure` is not needed: it is computed again."""
_SILVER_OF_1_0 = (
    silver.REPLICA,
    silver.COORDINATOR,
    silver.PARTITION_HISTORY,
    silver.COMMITTED_OFFSET,
)


def check_tables(output: str, run_id: str | None) -> None:
    """Raises `UsageError` if a completed run wrote a table that no longer exists."""
    for run in stored.read_completed_runs(output):
        if run["run_id"] != run_id:
            continue
        is_old = parse_summary(run["summary"]).get("version") == "1.0.0"
        for table in (*_ALWAYS, *(_SILVER_OF_1_0 if is_old else silver.TABLES)):
            if not commits.is_table(stored.locate(table, output)):
                raise UsageError(
                    sanitise(
                        f"{output} has lost its table {table.layer}/{table.name}: restore it, or audit again"
                    )
                )
