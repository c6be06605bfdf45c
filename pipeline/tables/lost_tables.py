"""Finds the tables that a completed run wrote and that the output no longer holds.

Their rows would be read as none, which looks like nothing open or written. So `RunTables` refuses to read them.
"""

from __future__ import annotations

import json

import schemas
from pipeline.model.earlier_formats import MADE_TOGETHER, UNSTORED_TABLES
from pipeline.model.summary import Summary, parse_summary
from pipeline.storage import commits, store
from pipeline.storage.parquet import RUN
from pipeline.storage.unfinished import STEPS
from pipeline.tables import stored
from schemas import bronze, get_physical_table, gold, nights, silver
from schemas.table import OneRun, Table


def find_lost_tables(output: str, run_id: str) -> dict[Table, str]:
    """Returns each table that a completed run has lost, with its folder, such as `bronze/entry`."""
    for run in stored.read_completed_runs(output):
        if run["run_id"] == run_id:
            return _compare_with_summary(output, run["run_id"], parse_summary(run["summary"]))
    return {}


def read_written_counts(output: str, run_id: str) -> dict[str, int]:
    """Returns how many rows the steps of a run wrote, by `Table.full_name`. Without their record, nothing is known."""
    try:
        content = store.read_bytes(store.join(output, STEPS, run_id, "replay.json"))
        return dict(json.loads(content)["rows"])
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return {}


def _compare_with_summary(output: str, run_id: str, summary: Summary) -> dict[Table, str]:
    release = tuple(map(int, summary["version"].split(".")[:2]))
    unions = MADE_TOGETHER | UNSTORED_TABLES if release == (1, 0) else {}
    places = {
        table: unions.get(table) or get_physical_table(table)
        for table in schemas.TABLES
        if table.since <= release and table is not gold.FIGURE  # Figures are computed again.
        if table.history is not OneRun.ONLY_NIGHTS or "night" in summary
    }
    # A later audit creates a removed table again, without the rows of earlier runs.
    coverage = summary["coverage"]
    has_rows = {
        bronze.ENTRY: coverage["records"] > 0,
        bronze.SEGMENT: coverage["segments"] > 0,
        silver.REPLICA: coverage["replicas"] > 0,
        nights.PROGRESS: "night" in summary and bool(summary["night"]["continued_from"]),
    }

    def is_lost(place: Table) -> bool:
        folder = store.join(output, place.layer, place.name)
        if has_rows.get(place):
            return all(file.partition[RUN] != run_id for file in commits.list_files(folder) or ())
        return not commits.is_table(folder)

    lost = set(filter(is_lost, set(places.values())))
    if nights.PROGRESS in lost and has_rows[nights.PROGRESS]:
        # Without it, the rows of one night would pass for the whole history.
        spread = [table for table in places if not isinstance(table.history, OneRun)]
        places |= {table: nights.PROGRESS for table in spread if places.get(table) not in lost}
    return {
        table: f"{place.layer}/{place.name}" for table, place in places.items() if place in lost
    }
