"""Removes old and unfinished runs from an output. It is the last step of an audit.

A run leaves `gold.run` first, so no completed run ever lacks rows. If this step is killed, what it left behind counts
as an unfinished run the next time. Only the audit's own tables and files are changed (`ownership`, `run_folders`).
"""

import warnings
from collections.abc import Callable, Collection

from pipeline.run.latest import withdraw_latest
from pipeline.run.run_folders import REPORTS, STEPS, RunFolders
from pipeline.settings.config import Config
from pipeline.storage import commits, store, threads
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import has_progress
from schemas import gold

_MAX_RUNS_AFTER_NIGHT = 100
"""The last night that read anything stays in addition to `keep_runs`, until so many other runs have followed it."""


def count_kept_runs(config: Config) -> int:
    """An incremental audit always keeps the previous night, whose state it needs again if it is repeated."""
    return max(config.keep_runs, 2 if config.incremental else 1)


def list_retained_runs(output: str, run_id: str, keep_runs: int) -> list[str]:
    """Returns the completed runs that stay once `run_id` is complete, oldest first."""
    others = [row for row in stored.read_completed_runs(output) if row["run_id"] != run_id]
    retained = [*(row["run_id"] for row in others), run_id][-keep_runs:]
    # Full audits and empty inputs must not push out the night from which the next one continues.
    night = next(filter(has_progress, reversed(others)), None)
    if night is None or night["run_id"] in retained:
        return retained
    is_abandoned = others[-1]["sequence"] - night["sequence"] >= _MAX_RUNS_AFTER_NIGHT
    return retained if is_abandoned else [night["run_id"], *retained]


def withdraw_expiring_runs(output: str, run_id: str, keep_runs: int) -> set[str]:
    """Removes from `gold.run` the runs that will expire when `run_id` is complete, and returns them.

    A night must not use their rows. Otherwise it would give other tables when it is repeated after their expiry.
    """
    completed = {row["run_id"] for row in stored.read_completed_runs(output)}
    if expiring := completed - set(list_retained_runs(output, run_id, keep_runs)):
        commits.remove_runs(stored.locate(gold.RUN, output), expiring)
    return expiring


def expire_runs(
    output: str, keep_runs: int, warn: Callable[[str], None] = warnings.warn
) -> set[str]:
    """Keeps the newest completed runs, and returns the runs that were removed. The caller holds the lock."""
    completed = [row["run_id"] for row in stored.read_completed_runs(output)]
    runs_by_table = stored.list_runs_by_table(output)
    unjudged = set().union(*runs_by_table.values()) - set(completed)
    if unjudged:
        # `ingest` and `replay` end with a summary, but without a row in `gold.run`.
        unjudged -= set(_sort_by_summary_time(output, {*unjudged, *completed})[-keep_runs:])
    retained = list_retained_runs(output, completed[-1], keep_runs) if completed else []
    expired = {*completed, *unjudged} - set(retained)
    kept = {*completed, *set().union(*runs_by_table.values())} - expired
    # A run of an empty input is in no table, so only its record shows that the folder is the audit's.
    old_steps = {
        run_id
        for run_id in STEPS.list_runs(output) - kept
        if run_id in expired or STEPS.has_record(output, run_id)
    }
    _remove_folders(STEPS, output, old_steps)
    if not expired:
        return expired
    commits.remove_runs(stored.locate(gold.RUN, output), expired)
    _remove_folders(REPORTS, output, expired & REPORTS.list_runs(output))

    def clean_table(folder: str) -> str | None:
        commits.remove_runs(folder, expired)
        return commits.vacuum(folder)

    for warning in filter(None, threads.map_requests(clean_table, runs_by_table, output)):
        warn(warning)
    return expired


def _remove_folders(folders: RunFolders, output: str, runs: Collection[str]) -> None:
    threads.map_requests(lambda run_id: folders.remove(output, run_id), sorted(runs), output)


def remove_results(output: str, run_id: str) -> None:
    """Removes the silver and gold rows of a run, and its reports if it was complete. The caller holds the lock."""
    if run_id in stored.list_runs(gold.RUN, output):
        commits.remove_runs(stored.locate(gold.RUN, output), [run_id])
        withdraw_latest(output, run_id)
        REPORTS.remove(output, run_id)
    proofs = stored.locate(gold.PROOF, output)  # They belong to the output.
    bronze = store.join(output, "bronze")
    folders = [
        folder
        for folder in stored.list_table_folders(output)
        if folder != proofs and store.parent(folder) != bronze
    ]
    threads.map_requests(lambda folder: commits.remove_runs(folder, [run_id]), folders, output)


def _sort_by_summary_time(output: str, runs: Collection[str]) -> list[str]:
    """Returns those of the runs that wrote their summary, oldest first."""
    folders = {run_id: store.join(output, "runs", run_id) for run_id in sorted(runs)}
    listings = threads.map_requests(store.list_folder, folders.values(), output)
    times_ns = {
        run_id: entry.modified_ns
        for run_id, entries in zip(folders, listings, strict=True)
        for entry in entries
        if entry.name == "summary.json"
    }
    return sorted(times_ns, key=times_ns.__getitem__)
