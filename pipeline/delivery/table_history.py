"""Finds the operations that can have removed rows from a Delta table. See Delta's `DeltaOperations`.

No predicate leaves Spark, because it may name the very person whose rows were erased.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.delivery.tables import OpenedTable, explain_failure

Versions = Sequence[int | None]
"""A version for each table of a pipeline. It is None for a table that is not a Delta table."""

MAX_VERSIONS = 20
"""So many removals are looked up in older versions for one pipeline. Each version is read in full."""
_MAX_NAMED = 3
_NEWER_COMMITS = 1_000
"""So many commits may follow the pinned version while the audit runs."""
_UNNAMED = "an unnamed operation"
"""Delta's protocol does not require a writer to say what a commit did."""
_REPLACES_ROWS = rf"""CASE operation
    WHEN '{_UNNAMED}' THEN true
    WHEN 'WRITE' THEN lower(operationParameters.mode) = 'overwrite'
    WHEN 'STREAMING UPDATE' THEN lower(operationParameters.outputMode) = 'complete'
    WHEN 'DELETE' THEN regexp_replace(lower(coalesce(operationParameters.predicate, '')), r'[\[\]"() ]', '')
        IN ('', 'true', '1=1')
    ELSE operation RLIKE '^(RESTORE|TRUNCATE|CLONE|(CREATE OR )?REPLACE TABLE( AS SELECT)?)$' END IS TRUE"""


class Removal(NamedTuple):
    """A commit that can have removed rows.

    Attributes:
        table_number: The position of its table among those of the pipeline.
        is_selective: A condition has chosen the rows, so somebody probably meant to remove them.
    """

    table_number: int
    version: int
    time_ms: int
    operation: str
    is_selective: bool

    def follows(self, versions: Versions | None) -> bool:
        return versions is None or self.version > (versions[self.table_number] or 0)

    def describe(self, tables: Sequence[OpenedTable]) -> str:
        name = self.operation
        if name in ("WRITE", "STREAMING UPDATE"):
            name += " with overwrite"
        elif name == "DELETE" and not self.is_selective:
            name += " without a condition"
        text = f"{name} in version {self.version}"
        if len(tables) > 1:
            text += f" of {tables[self.table_number].output.location.name}"
        return text


def describe_removals(removals: Sequence[Removal], tables: Sequence[OpenedTable]) -> str | None:
    """Names the first few, and prefers those without a condition."""
    ordered = sorted(removals, key=attrgetter("is_selective"))
    names = [removal.describe(tables) for removal in ordered[:_MAX_NAMED]]
    if len(removals) > _MAX_NAMED:
        names.append(f"{len(removals) - _MAX_NAMED:,} more")
    return ", ".join(names) or None


class TableHistory(NamedTuple):
    """What has happened to the tables of a pipeline.

    Attributes:
        removals: The newest comes first.
        oldest_versions: The oldest commit that was read of each table.
        has_merged_updates: A MERGE has replaced rows with newer ones.
    """

    removals: list[Removal]
    oldest_versions: Versions
    has_merged_updates: bool

    def is_complete_after(self, versions: Versions | None) -> bool:
        """Whether it has every commit after these versions, or else after the creation of the tables."""
        starts = versions or [0] * len(self.oldest_versions)
        return all(
            oldest is not None and oldest <= (start or 0) + 1
            for oldest, start in zip(self.oldest_versions, starts, strict=True)
        )


def has_gone_back(tables: Sequence[OpenedTable], versions: Versions) -> bool:
    """Whether a table has a lower version than it had, so that another one must have taken its place."""
    pairs = zip(tables, versions, strict=True)
    return any((table.version or 0) < (version or 0) for table, version in pairs)


def is_only_appended(tables: Sequence[OpenedTable], versions: Versions, written_ms: int) -> bool:
    """Whether the tables are those that had these versions by that time, and have lost no row since."""
    if None in versions or has_gone_back(tables, versions):
        return False
    history = read_history(tables, versions)
    if history.removals or not history.is_complete_after(versions):
        return False
    for table, version in zip(tables, versions, strict=True):
        with explain_failure(table.output.location):
            commit = _read_commits(table, version or 0).where(F.col("version") == F.lit(version))
            if commit.where(F.unix_millis("timestamp") <= written_ms).isEmpty():
                return False
    return True


def read_history(
    tables: Sequence[OpenedTable], after: Versions | None, *, is_upserted: bool = False
) -> TableHistory:
    """Reads the commits after some versions, or all that Delta has kept. Raises `WrongTable`."""
    removals = []
    oldest_versions: list[int | None] = []
    has_merged_updates = False
    for number, table in enumerate(tables):
        start = (after[number] or 0) if after else 0
        if table.version is None or table.version <= start:
            oldest_versions.append(table.version)
            continue
        with explain_failure(table.output.location):
            commits = _read_commits(table, start + 1)
            summary = _summarise(commits, is_upserted=is_upserted, has_ids=table.by is not None)
            (row,) = summary.collect()
        removals += [Removal(number, *removal) for removal in row.removals]
        oldest_versions.append(row.oldest_version)
        has_merged_updates |= bool(row.has_merged_updates)
    order = attrgetter("time_ms", "version") if len(tables) > 1 else attrgetter("version")
    removals.sort(key=order, reverse=True)
    return TableHistory(removals, oldest_versions, has_merged_updates)


def _read_commits(table: OpenedTable, first_version: int) -> DataFrame:
    assert table.version is not None
    limit = table.version - first_version + _NEWER_COMMITS
    commits = table.rows.sparkSession.sql(f"DESCRIBE HISTORY {table.sql_name} LIMIT {limit:d}")
    return commits.where(F.col("version").between(first_version, table.version))


def _summarise(commits: DataFrame, *, is_upserted: bool, has_ids: bool) -> DataFrame:
    """A commit without metrics may have removed rows. Spark and delta-rs spell the metrics differently."""

    def may_have(*metrics: str) -> str:
        values = ", ".join(f"operationMetrics.{name}" for name in metrics)
        return f"coalesce({values}, '') != '0'"

    deletes = may_have("numDeletedRows", "num_deleted_rows")
    merge_deletes = may_have("numTargetRowsDeleted", "num_target_rows_deleted")
    merge_updates = may_have("numTargetRowsUpdated", "num_target_rows_updated")
    # An UPDATE that makes rows anonymous changes their ids, but not their offsets.
    can_remove = f"""CASE operation
        WHEN 'DELETE' THEN {deletes}
        WHEN 'MERGE' THEN {merge_deletes} OR ({merge_updates} AND NOT {is_upserted})
        WHEN 'UPDATE' THEN {has_ids}
        ELSE replaces_rows END"""
    removal = "struct(version, unix_millis(timestamp), operation, NOT replaces_rows)"
    named = commits.fillna({"operation": _UNNAMED})
    return named.withColumn("replaces_rows", F.expr(_REPLACES_ROWS)).selectExpr(
        f"collect_list(if({can_remove}, {removal}, NULL)) AS removals",
        "min(version) AS oldest_version",
        f"bool_or(operation = 'MERGE' AND {merge_updates}) AS has_merged_updates",
    )
