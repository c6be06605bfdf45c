"""Finds the *newest* due record of each key of an upserted table, and whether the table shows its effect.

A delete ends a *life* of its key. The last life counts, and within it the highest *rank*. The rank is the declared
version, or else the offset at which a change was first sent:

    offset    0   1   2        3   4   5
    version   7   8   delete   0   1   0 again
    life      0   0   0        1   1   1           Offset 4 is the newest.

A snapshot begins a new life too, because its version is not that of the row's last change.
"""

from __future__ import annotations

from enum import StrEnum

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.records.changes import ChangeKind
from pipeline.settings.applications import DeclaredApplication

_LOG = ["topic", "partition"]
_IS_DELETE = f"kind = '{ChangeKind.DELETE}'"
_IS_SNAPSHOT = f"kind = '{ChangeKind.SNAPSHOT}'"
ENDS_ROW = f"kind IN ('{ChangeKind.DELETE}', '{ChangeKind.MARK}')"
HAS_OWN_VERSION = (
    "NOT newest.ends_row AND shown_offset IS NULL AND row_offset IS DISTINCT FROM newest.offset"
)
"""No record of the key has the version of its row, as if the column rounds it."""


class KeyState(StrEnum):
    """What the table shows of the newest due record of a key."""

    APPLIED = "applied"
    """Its effect, or that of a newer record."""
    EXPLAINED = "explained"
    """Something else, which a record that is not decided can have caused."""
    MISSING = "missing"
    OUTDATED = "outdated"
    KEPT = "kept"
    """A row from before a delete, unless the key was created again after the copy."""
    UNKNOWN = "unknown"


_Case = tuple[str, KeyState]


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
    newest = f"""struct(life, {ENDS_ROW} AS ends_row, if({ENDS_ROW}, offset, rank) AS position, offset, rank,
        {_IS_DELETE} AS is_delete, last_copy, content, has_source, may_be_deleted)"""
    is_event = f"{_IS_DELETE} AND has_source"
    figures = (
        *(f"max({name}) AS {name}" for name in ("log", "has_record", "row_offset", "row_rank")),
        "(min(log) != max(log)) IS TRUE AS is_spread",
        "count_if(has_record IS NULL) AS row_count",
        f"max(if(is_due, {newest}, NULL)) AS newest",
        "max(offset) AS last_offset",
        "max(if(is_due, offset, NULL)) AS last_due",
        f"max(if({ENDS_ROW}, offset, NULL)) AS last_delete",
        f"max(if(is_due AND {_IS_DELETE}, offset, NULL)) AS due_delete",
        f"max_by(if(origin < offset, origin, NULL), if({is_event}, offset, NULL)) AS resent_delete",
        f"max(if(NOT {_IS_DELETE} AND (is_selected OR NOT is_committed), offset, NULL)) AS last_write",
        f"max(if(NOT {_IS_DELETE} AND rank = row_rank, offset, NULL)) AS shown_offset",
        "max(if(is_of_row, content, NULL)) AS row_content",
        "max(if(is_of_row, version, NULL)) AS version_at_row_offset",
        "max(version) AS top_version",
        f"min(if(kind = '{ChangeKind.WRITE}', version, NULL)) AS first_version",
        f"count_if(is_due AND kind = '{ChangeKind.WRITE}' AND rank IS NULL) > 0 AS lacks_version",
    )
    keys = _rank(records_and_rows, entry).groupBy("key").agg(*map(F.expr, figures))
    return keys.select("*", "log.*").join(bounds, _LOG, "left")


def _select_records(records: DataFrame, bounds: DataFrame, entry: DeclaredApplication) -> DataFrame:
    is_due = "is_selected AND NOT is_dead_letter AND offset >= due_start AND offset < due_end"
    if entry.tombstones == "ignore":
        is_due += f" AND NOT {_IS_DELETE}"
    return (
        records.join(bounds, _LOG)
        # A transaction that is open in the copy may have committed since.
        .where("key IS NOT NULL AND (is_committed OR offset >= stable_end)")
        .selectExpr(
            *("key", "offset", "kind", "version", "content", "has_source"),
            *("is_selected", "is_committed", "may_be_deleted"),
            "struct(topic, partition) AS log",
            "true AS has_record",
            f"{is_due} AS is_due",
        )
    )


def _rank(records_and_rows: DataFrame, entry: DeclaredApplication) -> DataFrame:
    """`origin` is the offset of the first copy of a change. All windows share one shuffle."""
    of_key = "OVER (PARTITION BY key)"
    so_far = "OVER (PARTITION BY key ORDER BY offset)"
    with_lives = records_and_rows.selectExpr(
        "*",
        f"count_if({ENDS_ROW} OR {_IS_SNAPSHOT}) {so_far} - int({ENDS_ROW}) AS life",
        f"offset = max(row_offset) {of_key} AS is_of_row",
    )
    origin = "if(has_source, min(offset) OVER (PARTITION BY key, content), offset) AS origin"
    rank = "origin"
    row_rank = f"coalesce(max(if(is_of_row, origin, NULL)) {of_key}, max(row_offset) {of_key})"
    if entry.version:
        rank = "version"
        row_rank = f"max(row_version) {of_key}"
    return with_lives.selectExpr("*", origin).selectExpr(
        "*",
        f"{rank} AS rank",
        f"{row_rank} AS row_rank",
        f"max(offset) OVER (PARTITION BY key, {rank}) AS last_copy",
    )


def add_states(keys: DataFrame, entry: DeclaredApplication, *, are_counters: bool) -> DataFrame:
    """Adds the `state`, which is null without a due record. `are_counters`: each life has the same versions."""
    cases: list[_Case] = [
        ("row_count = 0 AND newest.ends_row", KeyState.APPLIED),
        (
            "row_count = 0 AND (last_delete > newest.offset OR newest.may_be_deleted)",
            KeyState.EXPLAINED,
        ),
        ("row_count = 0", KeyState.MISSING),
        ("row_offset >= due_end OR shown_offset >= due_end", KeyState.APPLIED),
        *((f"newest.is_delete AND ({test})", state) for test, state in _list_delete_cases(entry)),
        *_list_write_cases(entry, are_counters=are_counters),
    ]
    branches = " ".join(f"WHEN {test} THEN '{state}'" for test, state in cases)
    state = f"CASE WHEN is_spread THEN '{KeyState.UNKNOWN}' WHEN newest IS NULL THEN NULL {branches} END"
    return keys.withColumn("state", F.expr(state))


def _list_delete_cases(entry: DeclaredApplication) -> list[_Case]:
    """The key ends with a delete, and has a row."""
    follows_first_copy = ("shown_offset > resent_delete", KeyState.EXPLAINED)
    if entry.has_offset_columns:
        return [
            ("row_offset > newest.offset", KeyState.APPLIED),
            follows_first_copy,
            ("true", KeyState.OUTDATED),
        ]
    return [
        follows_first_copy,
        ("last_write > newest.offset", KeyState.EXPLAINED),
        ("may_hide_records AND row_rank > top_version", KeyState.UNKNOWN),
        ("true", KeyState.KEPT),
    ]


def _list_write_cases(entry: DeclaredApplication, *, are_counters: bool) -> list[_Case]:
    """The key ends with a value, and has a row."""
    if not entry.compares_updates:
        return [("true", KeyState.APPLIED)]
    if not entry.version:
        cases = [("row_offset >= last_due", KeyState.APPLIED)]
    else:
        cases = [("lacks_version OR row_rank IS NULL OR newest.rank IS NULL", KeyState.UNKNOWN)]
        cases.append(("row_offset = newest.offset", KeyState.APPLIED))
        cases.append(
            (
                f"{HAS_OWN_VERSION} AND row_rank < newest.rank AND complete_from = 0",
                KeyState.UNKNOWN,
            )
        )
        is_former = "row_rank > newest.rank AND shown_offset < due_delete"
        if not entry.has_offset_columns:
            cases.append((is_former, KeyState.KEPT))
            cases.append(("row_rank < newest.rank AND last_delete >= due_end", KeyState.EXPLAINED))
        elif are_counters:
            is_other = "row_rank != newest.rank OR row_content != newest.content"
            cases.append((f"row_offset < due_delete AND ({is_other})", KeyState.OUTDATED))
        else:
            cases.append((f"row_offset < due_delete AND {is_former}", KeyState.OUTDATED))
    return [
        *cases,
        ("row_rank >= newest.rank", KeyState.APPLIED),
        # A sink without a guard goes back while changes are sent again.
        ("newest.last_copy >= due_end", KeyState.EXPLAINED),
        ("true", KeyState.OUTDATED),
    ]
