"""A large file declares its columns without nulls as required. Readers must not notice that."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import DeltaTable

from pipeline.storage import parquet
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_frame
from schemas.silver import LSO

COLUMN = "pinned_to_offset"
GROUPS = [[1, 2], [3, 4], [5, None], [6, 7]]
VALUES = {value for group in GROUPS for value in group}


@pytest.fixture
def output(tmp_path, monkeypatch):
    monkeypatch.setattr(parquet, "GROUP_ROWS", 2)
    row, schema = dict.fromkeys(LSO.names, 0) | {"topic": "t"}, build_arrow_schema(LSO)
    batches = [
        (LSO, pa.RecordBatch.from_pylist([row | {COLUMN: value} for value in group], schema))
        for group in GROUPS
    ]
    files = parquet.write(batches, {LSO.name: stored.locate(LSO, str(tmp_path))}, "run_id=r")
    stored.commit_files(files, LSO, str(tmp_path), "r")
    return str(tmp_path)


def test_the_first_null_begins_a_new_file_and_optimize_joins_both(output):
    files = stored.list_files(LSO, output)
    nullable = [pq.read_schema(file.address).field(COLUMN).nullable for file in files]
    assert sorted(nullable) == [False, True]
    table = DeltaTable(stored.locate(LSO, output))
    assert set(table.to_pyarrow_dataset().to_table()[COLUMN].to_pylist()) == VALUES
    assert set(RunTables(output, "r").read(LSO)[COLUMN].to_pylist()) == VALUES
    assert table.optimize.compact()["numFilesRemoved"] == 2
    assert set(RunTables(output, "r").read(LSO)[COLUMN].to_pylist()) == VALUES


def test_spark_reads_both_files(spark, output, scanned_by_spark):
    rows = to_frame(spark, RunTables(output, "r").scan(LSO)).collect()
    assert {row[COLUMN] for row in rows} == VALUES
