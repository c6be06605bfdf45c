"""Finds the commits that can have removed rows from a Delta table.

The actions of a commit decide that. Its operation only says whether somebody chose the rows (see Delta's
`DeltaOperations`). No predicate leaves Spark, because it may name the very person whose rows were erased.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple

from pyspark.sql import DataFrame, Row, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.tables.delta_log import describe_commits, read_commit_files
from pipeline.applications.by_id.read.tables.tables import OpenedTable, WrongTable, explain_failure
from pipeline.settings.applications import TableOutput
from pipeline.settings.values import quote_name, quote_parts
from schemas.delivery import MissingCause

Versions = Sequence[int | None]
"""A version for each table of a pipeline. It is None for a table that is not a Delta table."""

MAX_VERSIONS = 20
"""So many removals are looked up in older versions for one pipeline. Each version is read in full."""
_MAX_LISTED_VERSIONS = 100
"""For so many DELETEs without a predicate, Delta's log is asked whether files have stayed."""
_MAX_NAMED = 3
_UNNAMED = "an unnamed operation"
_WRITES = ("WRITE", "STREAMING UPDATE")


def _get_info(*paths: str) -> str:
    """Returns SQL for the first of some fields that a commit has. Spark and delta-rs spell them differently."""
    values = ", ".join(f"get_json_object(info, '$.{path}')" for path in paths)
    return f"coalesce({values}, '')"


def _get_metric(*names: str) -> str:
    return _get_info(*(f"operationMetrics.{name}" for name in names))


_DELETED_ROWS = _get_metric(
    "numDeletedRows", "num_deleted_rows", "numTargetRowsDeleted", "num_target_rows_deleted"
)
_IS_CUT = f"(has_removes IS FALSE AND {_DELETED_ROWS} RLIKE '^[1-9]')"
"""It reports deleted rows, but its file lacks their actions. So it counts as missing from the history."""
_FIELDS = (
    f"coalesce(regexp_substr({_get_info('operation')}, '^[A-Za-z_ ]{{1,40}}$'), '{_UNNAMED}') AS operation",
    f"lower({_get_info('operationParameters.mode', 'operationParameters.outputMode')}) AS mode",
    f"lower({_get_info('operationParameters.predicate')}) AS predicate",
    f"{_get_info('engineInfo', 'clientVersion')} LIKE 'delta-rs%' AS is_of_delta_rs",
    f"{_DELETED_ROWS} != '0' AS reports_deletes",
    f"{_get_metric('numTargetRowsUpdated', 'num_target_rows_updated')} != '0' AS reports_updates",
)
_REPLACES_ROWS = f"""((operation IN {_WRITES} AND mode IN ('overwrite', 'complete'))
    OR operation RLIKE '^(RESTORE|TRUNCATE|CLONE|(CREATE OR )?REPLACE TABLE( AS SELECT)?)$')"""
# Trino records no predicate. delta-rs leaves it out only if there was none.
_CAUSE = rf"""CASE WHEN operation IN ('MERGE', 'UPDATE') THEN '{MissingCause.DELETED}'
    WHEN {_REPLACES_ROWS} OR operation = 'FSCK' THEN '{MissingCause.REPLACED}'
    WHEN operation != 'DELETE' THEN '{MissingCause.DELETED_OR_REPLACED}'
    WHEN has_adds OR regexp_replace(predicate, r'[\[\]"() ]', '') NOT IN ('', 'true', '1=1')
        THEN '{MissingCause.DELETED}'
    WHEN predicate != '' OR is_of_delta_rs THEN '{MissingCause.REPLACED}'
    ELSE '{MissingCause.DELETED_OR_REPLACED}' END"""
_KEEPS_ROWS = f"""((operation IN {_WRITES} AND mode = 'append') OR operation IN (
    'OPTIMIZE', 'REORG', 'VACUUM START', 'VACUUM END', 'SET TBLPROPERTIES', 'UNSET TBLPROPERTIES', 'ADD COLUMNS',
    'CHANGE COLUMN', 'ADD CONSTRAINT', 'DROP CONSTRAINT', 'UPGRADE PROTOCOL', 'CLUSTER BY', 'COMPUTE STATS'))"""
"""This counts only if the actions cannot be read."""
_CAN_REMOVE = f"(version > 0 AND coalesce(has_removes, NOT {_KEEPS_ROWS}))"
_COPIES_ROWS = f"""(operation = 'CLONE' OR operation LIKE '% AS SELECT'
    OR (version = 0 AND operation NOT IN {_WRITES} AND coalesce(has_adds, operation != 'CREATE TABLE')))"""


class Removal(NamedTuple):
    """A commit that can have removed rows.

    Attributes:
        table_number: The position of its table among those of the pipeline.
        cause: What the rows get that it has removed.
        is_reported: Its operation and its counts suggest a removal too. False proves nothing.
    """

    table_number: int
    version: int
    time_ms: int
    operation: str
    cause: MissingCause = MissingCause.DELETED_OR_REPLACED
    is_reported: bool = False

    @property
    def is_selective(self) -> bool:
        """Whether a condition has chosen the rows, so that somebody probably meant to remove them."""
        return self.cause is MissingCause.DELETED

    @property
    def is_replacement(self) -> bool:
        return self.cause is MissingCause.REPLACED

    def follows(self, versions: Versions | None) -> bool:
        return versions is None or self.version > (versions[self.table_number] or 0)

    def describe(self, tables: Sequence[OpenedTable]) -> str:
        name = self.operation
        if name in _WRITES and self.is_replacement:
            name += " with overwrite"
        elif name == "DELETE" and self.is_replacement:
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
        gaps: Each stands for all that can have happened to the rows up to its version and time. Either those
            commits have expired, or the rows were then copied from another table.
        has_all_tables: Each table is a Delta table. Others have no history.
        has_merged_updates: A MERGE has replaced rows with newer ones.
        is_log_unread: The files of a log could not be read, so the operations had to stand in for the actions.
    """

    removals: list[Removal]
    gaps: list[Removal]
    has_all_tables: bool
    has_merged_updates: bool
    is_log_unread: bool

    def is_complete_after(self, versions: Versions | None) -> bool:
        """Whether it shows all that has happened after these versions, or else since the rows were written."""
        return self.has_all_tables and not any(gap.follows(versions) for gap in self.gaps)


def read_table_id(spark: SparkSession, output: TableOutput) -> str | None:
    """Returns the id that a Delta table got when it was created, and keeps when its folder is moved or copied.

    It is None for any other table. If a table cannot be read, `open_table` says why.
    """
    if output.table is None or (target := output.table.target) is None:
        return None
    with suppress(WrongTable, ValueError), explain_failure(output.table):
        name = f"delta.{quote_name(target)}" if "/" in target else quote_parts(target)
        table_id: str | None = spark.sql(f"DESCRIBE DETAIL {name}").collect()[0]["id"]
        return table_id
    return None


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
            commit = describe_commits(table, version or 0).where(F.col("version") == F.lit(version))
            if commit.where(F.col("time_ms") <= written_ms).isEmpty():
                return False
    return True


def read_history(
    tables: Sequence[OpenedTable], after: Versions | None, *, is_upserted: bool = False
) -> TableHistory:
    """Reads the commits after some versions, or all that Delta has kept. Raises `WrongTable`."""
    removals: list[Removal] = []
    gaps: list[Removal] = []
    summaries = []
    for number, table in enumerate(tables):
        first_version = (after[number] or 0) + 1 if after else 0
        if table.version is None or table.version < first_version:
            continue
        summary = _read_summary(table, first_version, is_upserted=is_upserted)
        removals += _list_removals(table, number, summary)
        gaps += _list_gaps(number, summary, first_version)
        summaries.append(summary)
    order = attrgetter("time_ms", "version") if len(tables) > 1 else attrgetter("version")
    return TableHistory(
        removals=sorted(removals, key=order, reverse=True),
        gaps=gaps,
        has_all_tables=all(table.version is not None for table in tables),
        has_merged_updates=any(summary.has_merged_updates for summary in summaries),
        is_log_unread=any(summary.is_log_unread for summary in summaries),
    )


def _read_summary(table: OpenedTable, first_version: int, *, is_upserted: bool) -> Row:
    """A catalog may forbid access to the files of the log, or keep the newest commits elsewhere."""
    location = table.output.location
    has_ids = table.by is not None
    with suppress(WrongTable), explain_failure(location):
        commits = read_commit_files(table, first_version)
        summary = _summarise(commits, is_upserted=is_upserted, has_ids=has_ids)
        if summary.newest_version == table.version:
            return summary
    with explain_failure(location):
        commits = describe_commits(table, first_version)
        summary = _summarise(commits, is_upserted=is_upserted, has_ids=has_ids)
    if summary.start is None:
        raise WrongTable(
            location, "has a history that lacks the version that was read. Audit it again"
        )
    return summary


def _summarise(commits: DataFrame, *, is_upserted: bool, has_ids: bool) -> Row:
    """From the commit `start` on, no version is missing."""
    # An UPDATE that makes rows anonymous changes their ids, but not their offsets.
    is_reported = f"""CASE operation
        WHEN 'DELETE' THEN reports_deletes
        WHEN 'MERGE' THEN reports_deletes OR (reports_updates AND NOT {is_upserted})
        WHEN 'UPDATE' THEN {has_ids}
        ELSE {_REPLACES_ROWS} END"""
    removal = (
        f"struct(version, time_ms, operation, {_CAUSE} AS cause, {is_reported} AS is_reported)"
    )
    previous = "lag(version) OVER (ORDER BY version) AS previous_version"
    whole_commits = commits.where(f"NOT {_IS_CUT}")
    summary = whole_commits.selectExpr("*", *_FIELDS, previous).selectExpr(
        f"collect_list(if({_CAN_REMOVE}, {removal}, NULL)) AS removals",
        "max(if(previous_version = version - 1, NULL, struct(version, time_ms))) AS start",
        f"max(if({_COPIES_ROWS}, struct(version, time_ms, operation), NULL)) AS last_copy",
        "max(version) AS newest_version",
        f"bool_or(operation = 'MERGE' AND {_CAN_REMOVE} AND reports_updates) AS has_merged_updates",
        "bool_or(has_removes IS NULL) AS is_log_unread",
    )
    return summary.collect()[0]


def _list_removals(table: OpenedTable, number: int, summary: Row) -> Iterator[Removal]:
    listed_count = 0
    for row in sorted(summary.removals, reverse=True):
        cause = MissingCause(row.cause)
        if row.operation == "DELETE" and cause is not MissingCause.DELETED:
            listed_count += 1
            if listed_count <= _MAX_LISTED_VERSIONS and _has_files(table, row.version):
                cause = MissingCause.DELETED  # A delete that leaves rows had a condition.
        yield Removal(
            number,
            row.version,
            row.time_ms,
            row.operation,
            cause=cause,
            is_reported=row.is_reported,
        )


def _has_files(table: OpenedTable, version: int) -> bool:
    """Asks only the log, so it works after VACUUM. It is False if Delta can no longer open that version."""
    with suppress(WrongTable), explain_failure(table.output.location):
        rows = table.rows.sparkSession.sql(
            f"SELECT * FROM {table.sql_name} VERSION AS OF {version:d}"
        )
        return bool(rows.inputFiles())
    return False


def _list_gaps(number: int, summary: Row, first_version: int) -> Iterator[Removal]:
    start = summary.start
    if start.version > first_version:
        yield Removal(number, start.version - 1, start.time_ms, "the expired history that ends")
    if copy := summary.last_copy:
        yield Removal(
            number, copy.version, copy.time_ms, f"any change to the source of {copy.operation}"
        )
