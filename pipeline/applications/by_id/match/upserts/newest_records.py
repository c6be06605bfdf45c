"""Finds the *newest* due record of each key of an upserted table, and the records that its row can stem from.

A delete ends a *life* of its key, and a snapshot record begins one. The last life counts, and within it the highest
*rank*. The rank is the declared version, or else the *origin*: the offset at which a change was first sent.

    offset    0   1   2        3   4   5
    version   7   8   delete   0   1   0 again
    life      0   0   0        1   1   1           Offset 4 is the newest.

Debezium sends the changes of a key in their order, but its log positions can fall. So there the origin always decides,
and the version only shows which record a row stems from:

    offset    0   1          2   3
    version   5   snapshot 9 7   5 again           Offset 2 is the newest. It was open during the snapshot.

These are the main columns of a key. A column is null if there is no such record or row.

    newest                     The newest due record. Its `last_copy` is the offset of the last record with its rank.
    last_due, due_delete       The offsets of the last due record, and of the last due delete.
    last_write, last_delete    The offsets of the last value and of the last end of a life, whether due or not.
    resent_delete              The origin of the last delete event, if that event was sent again.
    top_version, top_write     The highest version of all records, and the highest life and version of a due write.
    last_version               The version of the due record that has the last origin, of those with a version.
    row_count                  The number of its rows in the table.
    row_offset, row_rank       The offset that the row stores, and the row's rank.
    row_content, row_data      The hashes of the record at `row_offset`.
    shown_offset               The offset of the last record that has the row's rank, and so can have written the row.

A key also has the *bounds* of its partition:

    due_start, due_end         The offsets that are due. The end is exclusive.
    complete_from              The copy has all records from this offset on.
    may_hide_records           The pipeline may have applied records that the copy lacks.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.topics.changes import ChangeKind
from pipeline.settings.applications import DeclaredApplication

_LOG = ["topic", "partition"]
IS_TRUNCATE = f"kind = '{ChangeKind.TRUNCATE}'"
_IS_DELETE = f"kind IN ('{ChangeKind.DELETE}', '{ChangeKind.TRUNCATE}')"
_IS_SNAPSHOT = f"kind = '{ChangeKind.SNAPSHOT}'"
_IS_WRITE = f"kind = '{ChangeKind.WRITE}'"
ENDS_ROW = f"({_IS_DELETE} OR kind = '{ChangeKind.MARK}')"
_IS_SHOWN = f"NOT {_IS_DELETE} AND (rank = row_rank OR {_IS_SNAPSHOT} AND rank <=> row_rank)"
"""The row has the rank of this record. An incremental snapshot may have no version."""
_NEWEST = f"""struct(
    life,
    {ENDS_ROW} AS ends_row,
    CASE WHEN {ENDS_ROW} THEN array(offset) WHEN is_key_of_debezium THEN array(origin) ELSE rank END AS position,
    offset, origin, rank, last_copy, content, data, has_source, may_be_deleted,
    {_IS_DELETE} AS is_delete, {_IS_SNAPSHOT} AS is_snapshot, {IS_TRUNCATE} AS is_truncate)"""
"""The first four fields order the records of a key."""
_OF_RECORDS = (
    "max(has_record) AS has_record",
    "bool_or(is_debezium) IS TRUE AS is_debezium",
    "max(source_table) AS source_table",
    f"max(if(is_due, {_NEWEST}, NULL)) AS newest",
    "max(offset) AS last_offset",
    "max(if(is_due, offset, NULL)) AS last_due",
    f"max(if({ENDS_ROW}, offset, NULL)) AS last_delete",
    f"max(if(is_due AND {_IS_DELETE}, offset, NULL)) AS due_delete",
    f"max_by(if(origin < offset, origin, NULL), if({_IS_DELETE} AND has_source, offset, NULL)) AS resent_delete",
    f"max(if(NOT {_IS_DELETE} AND (is_selected OR is_committed IS NOT TRUE), offset, NULL)) AS last_write",
)
_OF_VERSIONS = (
    "max(version) AS top_version",
    "max(if(is_due, version, NULL)) AS top_due_version",
    f"max(if(is_due AND {_IS_WRITE}, struct(life, version), NULL)) AS top_write",
    f"min(if({_IS_WRITE}, version, NULL)) AS first_version",
    "max_by(version, if(is_due AND version IS NOT NULL, origin, NULL)) AS last_version",
    f"count_if(is_due AND {_IS_WRITE} AND rank IS NULL) > 0 AS lacks_version",
)
_OF_ROWS = (
    "count_if(has_record IS NULL) AS row_count",
    *(f"max({name}) AS {name}" for name in ("row_offset", "row_rank")),
    "max(if(is_of_row, content, NULL)) AS row_content",
    "max(if(is_of_row, data, NULL)) AS row_data",
    "max(if(is_of_row, version, NULL)) AS version_at_row_offset",
    *(f"max(if(is_shown, {name}, NULL)) AS shown_{name}" for name in ("offset", "origin", "data")),
    "(min(if(is_shown, data, NULL)) != max(if(is_shown, data, NULL))) IS TRUE AS is_tied",
)
"""`is_tied` says that records with different data have the row's rank."""


def join_keys(
    records: DataFrame, rows: DataFrame, bounds: DataFrame, entry: DeclaredApplication
) -> DataFrame:
    """Returns each key with its `newest` due record and its rows. `is_spread` says that it has several partitions."""
    of_rows = rows.selectExpr(
        "key",
        "if(offset IS NOT NULL OR topic = '', struct(topic, partition), NULL) AS log",
        "offset AS row_offset",
        "version AS row_version",
    ).where("key IS NOT NULL OR log.topic IS DISTINCT FROM ''")
    records_and_rows = _select_records(records, bounds, entry).unionByName(
        of_rows, allowMissingColumns=True
    )
    figures = (
        "max(log) AS log",
        "(min(log) != max(log)) IS TRUE AS is_spread",
        *_OF_RECORDS,
        *_OF_VERSIONS,
        *_OF_ROWS,
    )
    ranked = _rank(records_and_rows, entry).withColumn("is_shown", F.expr(_IS_SHOWN))
    keys = ranked.groupBy("key").agg(*map(F.expr, figures))
    return keys.select("*", "log.*").join(bounds, _LOG, "left")


def mark_passed(records: DataFrame, bounds: DataFrame, entry: DeclaredApplication) -> DataFrame:
    """Returns the records that can have had an effect. With `is_passed`, the pipeline had to apply them by now."""
    is_passed = "is_selected AND NOT is_dead_letter AND offset < due_end"
    if entry.tombstones == "ignore":
        is_passed += f" AND NOT {_IS_DELETE}"
    return (
        records.join(bounds, _LOG)
        # A transaction that is open in the copy may have committed since.
        .where("is_committed IS NOT FALSE OR offset >= stable_end")
        .withColumn("is_passed", F.expr(is_passed))
    )


def _select_records(records: DataFrame, bounds: DataFrame, entry: DeclaredApplication) -> DataFrame:
    return (
        mark_passed(records, bounds, entry)
        .where("key IS NOT NULL")
        .selectExpr(
            *("key", "offset", "kind", "version", "content", "data", "has_source", "source_table"),
            *("is_selected", "is_committed", "may_be_deleted"),
            "data IS NOT NULL AS is_debezium",
            "struct(topic, partition) AS log",
            "true AS has_record",
            "is_passed AND offset >= due_start AS is_due",
        )
    )


def _rank(records_and_rows: DataFrame, entry: DeclaredApplication) -> DataFrame:
    """All windows share one shuffle."""
    of_key = "OVER (PARTITION BY key)"
    so_far = "OVER (PARTITION BY key ORDER BY offset)"
    with_lives = records_and_rows.selectExpr(
        "*",
        f"count_if({ENDS_ROW} OR {_IS_SNAPSHOT}) {so_far} - int({ENDS_ROW}) AS life",
        f"count_if({ENDS_ROW}) {so_far} AS delete_count",
        f"offset = max(row_offset) {of_key} AS is_of_row",
        f"bool_or(is_debezium) {of_key} AS is_key_of_debezium",
    )
    # A flattened change without a place in the database's log is recognised by its data and its version.
    change = "version, if(has_source, content, data), if(has_source, 0, delete_count)"
    is_recognised = "has_source OR is_debezium AND version IS NOT NULL"
    origin = f"if({is_recognised}, min(offset) OVER (PARTITION BY key, {change}), offset) AS origin"
    rank = "array(origin)"
    row_origin = f"coalesce(max(if(is_of_row, origin, NULL)) {of_key}, max(row_offset) {of_key})"
    row_rank = f"if({row_origin} IS NULL, NULL, array({row_origin}))"
    if entry.version:
        rank = "version"
        row_rank = f"max(row_version) {of_key}"
    return with_lives.selectExpr("*", origin).selectExpr(
        "*",
        f"{rank} AS rank",
        f"{row_rank} AS row_rank",
        f"max(offset) OVER (PARTITION BY key, {rank}) AS last_copy",
    )
