"""Reads the commits of a user's Delta table. See "Actions" in Delta's protocol.

Spark reads the files, because only it has the user's connectors and credentials. Both functions return these columns:

    version, time_ms
    info            The action `commitInfo` as JSON. A writer may put anything there, or leave it out.
    has_removes     It has a `remove` action that changes data. A new deletion vector needs one too.
    has_adds        The same for `add`.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.tables.tables import OpenedTable
from pipeline.storage.tables.spark_reader import escape_glob

_ACTIONS = "commitInfo string, add struct<dataChange boolean>, remove struct<dataChange boolean>, damaged string"
_VERSION_DIGITS = 20
_NEWER_COMMITS = 1_000
"""So many commits may follow the pinned version while the audit runs."""


def read_commit_files(table: OpenedTable, first_version: int) -> DataFrame:
    """Spark lists `_delta_log` once, and opens only the files from this version to the pinned one."""
    folder = escape_glob(_find_folder(table))
    actions = table.rows.sparkSession.read.json(
        f"{folder}/_delta_log",
        schema=_ACTIONS,
        pathGlobFilter="[0-9]" * _VERSION_DIGITS + ".json",
        columnNameOfCorruptRecord="damaged",
    )
    first, last = (
        f"{version:0{_VERSION_DIGITS}}.json" for version in (first_version, table.version)
    )
    time_ms = """coalesce(try_cast(get_json_object(max(commitInfo), '$.inCommitTimestamp') AS bigint),
        unix_millis(max(_metadata.file_modification_time)))"""
    is_remove = "damaged IS NOT NULL OR (remove IS NOT NULL AND remove.dataChange IS NOT FALSE)"
    return (
        actions.select("*", "_metadata")
        .where(f"_metadata.file_name >= '{first}' AND _metadata.file_name <= '{last}'")
        .groupBy(F.expr(f"bigint(left(_metadata.file_name, {_VERSION_DIGITS}))").alias("version"))
        .agg(
            F.expr(f"{time_ms} AS time_ms"),
            F.expr("max(commitInfo) AS info"),
            F.expr(f"bool_or({is_remove}) AS has_removes"),
            F.expr("bool_or(add IS NOT NULL AND add.dataChange IS NOT FALSE) AS has_adds"),
        )
    )


def describe_commits(table: OpenedTable, first_version: int) -> DataFrame:
    """This needs no access to the files, but `has_removes` and `has_adds` are null."""
    assert table.version is not None
    limit = table.version - first_version + _NEWER_COMMITS
    commits = table.rows.sparkSession.sql(f"DESCRIBE HISTORY {table.sql_name} LIMIT {limit:d}")
    return commits.where(F.col("version").between(first_version, table.version)).selectExpr(
        "version",
        "unix_millis(timestamp) AS time_ms",
        "to_json(struct(operation, operationParameters, operationMetrics, engineInfo)) AS info",
        "boolean(NULL) AS has_removes",
        "boolean(NULL) AS has_adds",
    )


def _find_folder(table: OpenedTable) -> str:
    target = str(table.output.location.target)
    if "/" in target:
        return target
    (detail,) = table.rows.sparkSession.sql(f"DESCRIBE DETAIL {table.sql_name}").collect()
    return str(detail["location"])
