"""Finds the tables that a completed run wrote and that the output no longer holds.

Their rows would be read as none, which looks like nothing open or written. So `RunTables` refuses to read them.
"""

import json
from collections.abc import Callable, Iterator
from functools import cache

from pipeline.earlier_releases.layouts import SHARED_FOLDERS
from pipeline.model.summary import parse_summary
from pipeline.storage import commits, store
from pipeline.storage.parquet import RUN
from pipeline.storage.tables import stored
from pipeline.storage.unfinished import STEPS
from schemas import gold
from schemas.table import DerivedFrom, OneRun, Table


def make_loss_finder(output: str, run_id: str) -> Callable[[Table], str | None]:
    """Returns a function that names the folder, such as `bronze/entry`, if a completed run has lost a table."""
    runs = {run["run_id"]: run["summary"] for run in stored.read_completed_runs(output)}
    if run_id not in runs:
        return lambda _: None
    summary = parse_summary(runs[run_id])
    release = tuple(map(int, summary["version"].split(".")[:2]))
    coverage = summary["coverage"]
    is_continued = "night" in summary and summary["night"]["continued_from"]
    # A later audit creates a removed table again, without the rows of earlier runs.
    has_rows = {
        "bronze/entry": coverage["records"],
        "bronze/segment": coverage["segments"],
        "silver/replica": coverage["replicas"],
        "silver/progress": is_continued,
    }

    @cache
    def is_lost(folder: str) -> bool:
        address = store.join(output, folder)
        if has_rows.get(folder):
            return all(file.partition[RUN] != run_id for file in commits.list_files(address) or ())
        return not commits.is_table(address)

    def list_needed(table: Table) -> Iterator[str]:
        source = table.history.source if isinstance(table.history, DerivedFrom) else table
        is_shared = release == (1, 0) and source.name in SHARED_FOLDERS
        yield SHARED_FOLDERS[source.name] if is_shared else stored.name_folder(table)
        if is_continued and not isinstance(table.history, OneRun):
            # Without the progress, the rows of one night would pass for the whole history.
            yield from (stored.name_folder(source), "silver/progress")

    def find_lost_folder(table: Table) -> str | None:
        if table.since > release or table is gold.FIGURE:  # Figures are computed again.
            return None
        if table.history is OneRun.ONLY_NIGHTS and "night" not in summary:
            return None
        return next(filter(is_lost, list_needed(table)), None)

    return find_lost_folder


def read_written_counts(output: str, run_id: str) -> dict[str, int]:
    """Returns how many rows the steps of a run wrote, by `Table.full_name`. Without their record, nothing is known."""
    try:
        content = store.read_bytes(store.join(output, STEPS, run_id, "replay.json"))
        return dict(json.loads(content)["rows"])
    except FileNotFoundError, ValueError, KeyError, TypeError:
        return {}
