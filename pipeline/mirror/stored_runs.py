"""Reads a completed run of `mirror`. It needs neither Spark nor Kafka's client."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from functools import cached_property
from operator import itemgetter
from typing import TYPE_CHECKING, cast

from pipeline.gold.finding_lists import sort_by_severity
from pipeline.model.affected_range import AffectedRange
from pipeline.model.errors import LostTable, UsageError
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.report.words import Row
from pipeline.storage import store
from pipeline.storage.tables import stored
from schemas import gold
from schemas.mirror import Placement
from schemas.table import Table

if TYPE_CHECKING:
    from pipeline.mirror.results.summary import MirrorSummary


@dataclass(frozen=True)
class StoredMirrorRun:
    output: str
    summary: MirrorSummary

    @property
    def run_id(self) -> str:
        return self.summary["run_id"]

    @property
    def folder(self) -> str:
        return store.join(self.output, "runs", self.run_id)

    def require(self, table: Table) -> None:
        """Raises `LostTable`, because missing rows would look like a clean result."""
        files = stored.list_files(table, self.output, self.run_id)
        if self.summary["rows"].get(table.full_name) and not files:
            raise LostTable(stored.name_folder(table))

    def read(self, table: Table) -> list[Row]:
        self.require(table)
        rows = stored.read_small_table(table, self.output, self.run_id)
        return sorted(rows, key=itemgetter(*table.key))

    @cached_property
    def findings(self) -> list[Finding]:
        """With their ranges, the most severe first."""
        ranges = group_rows(self.read(gold.AFFECTED_RANGE), itemgetter("finding_id"))
        return [
            replace(finding, ranges=list(map(AffectedRange.from_row, ranges[finding.finding_id])))
            for finding in sort_by_severity(list(map(Finding.from_row, self.read(gold.FINDING))))
        ]


def list_stored_runs(output: str) -> list[StoredMirrorRun]:
    """Returns the completed runs, the oldest first."""
    rows = stored.read_completed_runs(output)
    return [StoredMirrorRun(output, _read_summary(row["summary"])) for row in rows]


def _read_summary(text: str) -> MirrorSummary:
    """Adds the fields that 1.5.0 did not store. Its files get no bound for their repeats, so they are not safe."""
    summary = {"share_groups": [], "seen_group_count": None, "since_ms": None} | json.loads(text)
    if summary["failover"]:
        summary["failover"].setdefault("missing_start", 0)
    for group in summary["groups"]:
        if "remedy" not in group:
            counts = group["counts"]
            counts.update(
                max_repeated_count=counts["repeated_count"], resume_max_repeated_count=None
            )
            group.update(
                are_skips_known=not group["unplaced_count"]
                and Placement.UNKNOWN not in group["placements"],
                rewound_partitions=[],
                has_state=False,
                differing_changelogs=[],
                remedy=None,
            )
    return cast("MirrorSummary", summary)


def open_stored_run(output: str, run_id: str | None) -> StoredMirrorRun:
    """Returns the named or the newest run."""
    runs = list_stored_runs(output)
    if chosen := [run for run in runs if run_id in (None, run.run_id)]:
        return chosen[-1]
    newest = ", ".join(run.run_id for run in runs[-5:]) or "none"
    run_name = f"run {run_id}" if run_id else "run"
    raise UsageError(
        sanitise(f"{output} has no completed {run_name}. Its newest ones are: {newest}")
    )
