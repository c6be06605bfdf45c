"""Which of the commits that Spark and other engines write count as removals."""

import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake

from pipeline.applications.by_id.read.tables.table_history import read_history
from pipeline.applications.by_id.read.tables.tables import open_table
from pipeline.settings.applications import TableOutput
from schemas.delivery import MissingCause
from tests.applications.by_id.pipelines.simulated_tables import (
    NO_PREDICATE,
    ZERO_COUNT,
    replace_commit_info,
)

MERGE = "MERGE INTO {table} t USING (SELECT 0 AS p, 20L AS o) s ON t.o = s.o "
STATEMENTS = [
    ("CREATE TABLE {table} USING delta AS SELECT 0 AS p, id AS o FROM range(9)", None),
    ("DELETE FROM {table} WHERE o = 1", True),
    ("DELETE FROM {table} WHERE o = 1", None),
    (MERGE + "WHEN NOT MATCHED THEN INSERT *", None),
    ("OPTIMIZE {table}", None),
    (MERGE + "WHEN MATCHED THEN DELETE", True),
    ("DELETE FROM {table}", False),
    ("RESTORE {table} VERSION AS OF 0", None),  # The table was empty.
    ("RESTORE {table} VERSION AS OF 1", False),
    ("INSERT OVERWRITE {table} VALUES (0, 1)", False),
    ("CREATE OR REPLACE TABLE {table} USING delta AS SELECT 0 AS p, 2L AS o", False),
]


@pytest.mark.full
def test_each_statement_is_selective_or_not_or_removes_nothing(spark, tmp_path):
    output = TableOutput(table=tmp_path, partition="p", offset="o")
    expected = {}
    for statement, is_selective in STATEMENTS:
        spark.sql(statement.format(table=f"delta.`{tmp_path}`"))
        if is_selective is not None:
            expected[open_table(spark, output).version] = is_selective
    history = read_history([open_table(spark, output)], None)
    assert {removal.version: removal.is_selective for removal in history.removals} == expected
    assert [gap.version for gap in history.gaps] == [max(expected)]


def read(spark, table, after=None):
    return read_history(
        [open_table(spark, TableOutput(table=table, partition="p", offset="o"))], after
    )


def index_causes(history):
    assert not history.is_log_unread
    return {removal.version: removal.cause for removal in history.removals}


@pytest.mark.slow
def test_the_actions_decide_and_the_operation_gives_the_kind(spark, tmp_path):
    commits = [
        (ZERO_COUNT, MissingCause.DELETED),
        (NO_PREDICATE, MissingCause.DELETED),
        (
            {"operation": "MERGE", "operationMetrics": {"numTargetRowsDeleted": "0"}},
            MissingCause.DELETED,
        ),
        ({"operation": "FSCK"}, MissingCause.REPLACED),
        (
            {"operation": "WRITE", "operationParameters": {"mode": "Append"}},
            MissingCause.DELETED_OR_REPLACED,
        ),
        ({"operation": "erase name = 'secret'"}, MissingCause.DELETED_OR_REPLACED),
        ({}, MissingCause.DELETED_OR_REPLACED),
        (NO_PREDICATE, MissingCause.DELETED_OR_REPLACED),  # It leaves no row.
    ]
    folder = tmp_path / "table"
    rows = pa.table({"p": [0] * len(commits), "o": range(len(commits))})
    write_deltalake(folder, rows, partition_by="o")
    expected = {}
    for offset, (info, cause) in enumerate(commits):
        DeltaTable(folder).delete(f"o = {offset}")
        replace_commit_info(folder, **info)
        expected[offset + 1] = cause
    write_deltalake(folder, rows, mode="append")
    replace_commit_info(folder)
    write_deltalake(folder, rows, mode="append")
    DeltaTable(folder).optimize.compact()
    DeltaTable(folder).delete()
    last = {DeltaTable(folder).version(): MissingCause.REPLACED}
    DeltaTable(folder).vacuum(0, dry_run=False, enforce_retention_duration=False)
    folder = folder.rename(tmp_path / "it's a {table} [1]")
    history = read(spark, folder)
    assert index_causes(history) == expected | last
    assert history.is_complete_after(None)
    assert "secret" not in str(history)
    assert index_causes(read(spark, folder, [len(commits)])) == last


@pytest.mark.slow
def test_a_commit_that_has_lost_its_actions_is_a_gap(spark, tmp_path):
    rows = pa.table({"p": [0, 0], "o": [0, 1]})
    write_deltalake(tmp_path, rows)
    DeltaTable(tmp_path).delete("o = 1")
    commit = max(tmp_path.glob("_delta_log/*.json"))
    write_deltalake(tmp_path, rows, mode="append")
    DeltaTable(tmp_path).create_checkpoint()
    (info,) = (line for line in commit.read_text().splitlines() if "commitInfo" in line)
    commit.write_text(info)
    assert [gap.version for gap in read(spark, tmp_path).gaps] == [1]
