"""Which of the commits that Spark writes count as removals."""

import pyarrow as pa
import pytest
from deltalake import write_deltalake

from pipeline.delivery.table_history import read_history
from pipeline.delivery.tables import open_table
from pipeline.settings.applications import TableOutput

MERGE = "MERGE INTO {table} t USING (SELECT 0 AS p, 20L AS o) s ON t.o = s.o "
STATEMENTS = [
    ("CREATE TABLE {table} USING delta AS SELECT 0 AS p, id AS o FROM range(9)", None),
    ("DELETE FROM {table} WHERE o = 1", True),
    ("DELETE FROM {table} WHERE o = 1", None),
    (MERGE + "WHEN NOT MATCHED THEN INSERT *", None),
    ("OPTIMIZE {table}", None),
    (MERGE + "WHEN MATCHED THEN DELETE", True),
    ("DELETE FROM {table}", False),
    ("RESTORE {table} VERSION AS OF 0", False),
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
    assert history.is_complete_after(None)


@pytest.mark.slow
def test_a_commit_without_its_operation_may_have_removed_rows(spark, tmp_path):
    for offset in range(2):
        write_deltalake(tmp_path, pa.table({"p": [0], "o": [offset]}), mode="overwrite")
    commit = max(tmp_path.glob("_delta_log/*.json"))
    actions = [line for line in commit.read_text().splitlines() if "commitInfo" not in line]
    commit.write_text("\n".join(actions))
    table = open_table(spark, TableOutput(table=tmp_path, partition="p", offset="o"))
    (removal,) = read_history([table], None).removals
    assert (removal.version, removal.is_selective) == (1, False)
