"""Users may run OPTIMIZE, DELETE and VACUUM, with `deltalake` or with Spark, and both read what the audit reads."""

import json
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake
from pyspark.sql import SparkSession

from jobs import cli
from pipeline.bronze.ingest import read_export
from pipeline.bronze.inputs import exports
from pipeline.gate.profile import build_profile
from pipeline.model.errors import OutputConflict
from pipeline.storage import commits
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import count_rows, is_intact
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_frame
from schemas import bronze, gold, silver
from schemas.codes import TXN_TOPIC
from schemas.table import Table
from tests.bronze.inputs.test_exports import SCHEMA, exported
from tests.storage.released import SERIES, refuse_spark, unpack
from tests.support import stored_output
from tests.support.recordings import recording
from tests.support.stored_output import COORDINATOR, PARTITION_HISTORY

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("scanned_by_spark")]

RUN = "tuesday"
TABLES = (bronze.ENTRY, COORDINATOR, PARTITION_HISTORY, gold.FINDING, gold.RUN)
NO_RETENTION = "'delta.deletedFileRetentionDuration' = 'interval 0 hours'"


def sort_rows(rows: Any) -> list[str]:
    return sorted(map(str, rows.to_pylist()))


def read_rows(table: Table, output: str) -> list[str]:
    return sort_rows(RunTables(output, RUN).read(table, table.names))


def read_with_delta_spark(spark: SparkSession, table: Table, output: str) -> list[str]:
    rows = spark.read.format("delta").load(stored.locate(table, output))
    return sort_rows(rows.filter(rows.run_id == RUN).select(*table.names).toArrow())


def render(output: str) -> list[str]:
    assert cli.run(["report", "--output", output, "--run-id", RUN]) == 0
    return Path(output, "runs", RUN, "report.html").read_text().splitlines()


def test_optimize_and_vacuum_change_nothing(tmp_path: Path, monkeypatch) -> None:
    refuse_spark(monkeypatch)
    output = unpack(tmp_path)
    rows = [read_rows(table, output) for table in TABLES]
    counts, page = build_profile(RunTables(output, RUN)), render(output)
    for table in TABLES:
        delta = DeltaTable(stored.locate(table, output))
        delta.optimize.z_order(["sequence" if table is gold.RUN else "producer_id"])
        assert delta.vacuum(0, dry_run=False, enforce_retention_duration=False)
        delta.create_checkpoint()
        Path(stored.locate(table, output), "_delta_log", f"{0:020}.json").unlink()
    assert [read_rows(table, output) for table in TABLES] == rows
    assert build_profile(RunTables(output, RUN)) == counts
    assert render(output) == page


def test_files_without_statistics_keep_their_rows(tmp_path: Path) -> None:
    output = unpack(tmp_path, SERIES)
    counts = count_rows(output)
    for table in Path(output).glob("*/*/_delta_log"):
        assert not list(table.glob("*.parquet"))
        for log in table.glob("*.json"):
            actions = list(map(json.loads, log.read_text().splitlines()))
            for action in actions:
                action.get("add", {}).pop("stats", None)
            log.write_text("\n".join(map(json.dumps, actions)))
    assert count_rows(output) == counts
    assert all(is_intact(run, count_rows(output)) for run in stored.read_completed_runs(output))


def test_delete_takes_only_the_rows_that_it_names(tmp_path: Path) -> None:
    output = unpack(tmp_path)
    others = read_rows(silver.TRANSACTION_PARTITION, output)
    delta = DeltaTable(stored.locate(PARTITION_HISTORY, output))
    delta.delete("""kind = 'partition_txn' AND "partition" = 1""")
    partitions = RunTables(output, RUN).read(silver.PARTITION_TXN)["partition"].to_pylist()
    assert set(partitions) == {0, 2, 3, 4, 5}
    assert read_rows(silver.TRANSACTION_PARTITION, output) == others != []


def test_a_table_with_another_layout_is_refused(tmp_path: Path) -> None:
    write_deltalake(tmp_path / "gold" / "run", pa.table({"run_id": ["monday"]}))
    with pytest.raises(OutputConflict, match=r"gold/run .*run_id"):
        stored.read_completed_runs(str(tmp_path))


@pytest.mark.spark
def test_delta_spark_reads_the_same_rows(spark: SparkSession, tmp_path: Path) -> None:
    """Twelve commits, so that Spark starts from a checkpoint of `deltalake`."""
    for night in range(12):
        findings = [stored_output.finding(first_offset=night)]
        stored_output.write_table(tmp_path, gold.FINDING, findings, RUN)
    (row,) = read_rows(gold.FINDING, str(tmp_path))
    assert read_with_delta_spark(spark, gold.FINDING, str(tmp_path)) == [row]


@pytest.mark.spark
@pytest.mark.full
def test_deletion_vectors_of_spark(
    spark: SparkSession, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pipeline.storage.tables.search.PIECE_ROWS", 7)
    output, table = unpack(tmp_path), bronze.ENTRY
    name = f"delta.`{stored.locate(table, output)}`"
    stored.replace_rows([], table, output, "monday")
    before = read_rows(table, output)
    spark.sql(
        f"ALTER TABLE {name} SET TBLPROPERTIES ('delta.enableDeletionVectors' = true, {NO_RETENTION})"
    )
    spark.sql(f"OPTIMIZE {name}")
    assert read_rows(table, output) == before
    spark.sql(f"DELETE FROM {name} WHERE kind = 'batch' AND base_offset = 1")
    spark.sql(f"VACUUM {name}")
    commits.vacuum(stored.locate(table, output))
    expected = read_with_delta_spark(spark, table, output)
    assert 0 < len(expected) < len(before)
    assert read_rows(table, output) == expected
    assert sort_rows(to_frame(spark, RunTables(output, RUN).scan(table)).toArrow()) == expected
    assert build_profile(RunTables(output, RUN)).tables[bronze.BATCH].rows == len(
        read_rows(bronze.BATCH, output)
    )
    stored.replace_rows([], table, output, RUN)
    assert read_rows(table, output) == read_with_delta_spark(spark, table, output) == []


@pytest.mark.spark
@pytest.mark.full
def test_an_input_with_a_deletion_vector(spark: SparkSession, tmp_path: Path) -> None:
    rows = exported(recording("06") / "logs" / "broker-1", TXN_TOPIC)
    writer = spark.createDataFrame(pa.Table.from_pylist(rows, SCHEMA)).write.format("delta")
    writer.option("delta.enableDeletionVectors", "true").save(str(tmp_path))
    spark.sql(f"DELETE FROM delta.`{tmp_path}` WHERE `offset` = 1")
    assert list(tmp_path.rglob("deletion_vector_*.bin"))
    offsets = {
        (number, offset)
        for topic, number, _, _ in exports.list_partitions(str(tmp_path))
        for offset in read_export._read_partition(str(tmp_path), topic, number)[
            "offset"
        ].to_pylist()
    }
    assert offsets == {(row["partition"], row["offset"]) for row in rows if row["offset"] != 1}
