"""Replacing runs in Delta tables."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.model.errors import OutputConflict
from pipeline.storage import commits, parquet
from pipeline.storage.tables import stored, writer
from pipeline.storage.tables.run_tables import RunTables, scan_all_runs
from pipeline.storage.tables.spark_reader import make_local_frame, to_frame
from schemas.table import Column, OneRun, Table
from tests.spark.audits import kill_at

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("scanned_by_spark")]
THING = Table(
    "gold",
    "thing",
    "A thing.",
    (Column("name", "string", "Name."),),
    ("name",),
    (1, 0),
    OneRun.INDEPENDENT,
)


def write(spark: SparkSession, output: Path, run_id: str, *names: str) -> None:
    rows = make_local_frame(spark, [(name,) for name in names], THING.ddl())
    writer.replace(rows, THING, str(output), run_id)


def read_rows(spark: SparkSession, output: Path) -> list[tuple[str, str]]:
    rows = to_frame(spark, scan_all_runs(THING, str(output), ("run_id", *THING.names))).collect()
    return sorted((row[parquet.RUN], row["name"]) for row in rows)


def test_a_run_replaces_its_own_rows_only(spark: SparkSession, tmp_path: Path) -> None:
    assert not stored.exists(THING, str(tmp_path))
    write(spark, tmp_path, "one", "a", "b")
    write(spark, tmp_path, "two", "c")
    write(spark, tmp_path, "one", "d")
    assert read_rows(spark, tmp_path) == [("one", "d"), ("two", "c")]
    read = to_frame(spark, RunTables(str(tmp_path), "two").scan(THING))
    assert (read.columns, read.count()) == (["name"], 1)
    write(spark, tmp_path, "three", "e")
    commits.remove_runs(stored.locate(THING, str(tmp_path)), ["one"])
    assert read_rows(spark, tmp_path) == [("three", "e"), ("two", "c")]
    assert stored.list_runs(THING, str(tmp_path)) == {"two", "three"}


def test_a_log_folder_without_a_commit_is_no_table(spark: SparkSession, tmp_path: Path) -> None:
    Path(stored.locate(THING, str(tmp_path)), "_delta_log").mkdir(parents=True)
    assert not stored.exists(THING, str(tmp_path))
    write(spark, tmp_path, "one", "a")
    assert read_rows(spark, tmp_path) == [("one", "a")]


def test_a_table_grows_columns_and_keeps_their_types(spark: SparkSession, tmp_path: Path) -> None:
    output = str(tmp_path)
    write(spark, tmp_path, "one", "a")
    newer = THING._replace(columns=(Column("size", "long", "Size.", True), *THING.columns))
    assert to_frame(spark, scan_all_runs(newer, output)).collect() == [(None, "a")]
    assert RunTables(output, "one").read(newer, ["size"]).to_pylist() == [{"size": None}]
    stored.replace_rows([(1, "b")], newer, output, "two")
    stored.replace_rows([("c",)], THING, output, "three")
    with commits.open_table(stored.locate(THING, output)) as delta:
        assert [field.name for field in delta.schema().fields] == ["name", "run_id", "size"]
    assert set(to_frame(spark, scan_all_runs(newer, output)).collect()) == {
        (None, "a"),
        (1, "b"),
        (None, "c"),
    }
    retyped = THING._replace(columns=(Column("name", "long", "Name."),))
    with pytest.raises(OutputConflict, match=r"column name\b"):
        stored.replace_rows([(1,)], retyped, output, "four")


def test_the_hook_is_called_before_and_after_a_commit(spark: SparkSession, tmp_path: Path) -> None:
    for point, survives in (("before gold.thing", False), ("after gold.thing", True)):
        with kill_at(point):
            write(spark, tmp_path, "one", "a")
        assert stored.exists(THING, str(tmp_path)) is survives


@pytest.mark.parametrize("name", ["odd [1] {a,b} *?", "feature%2Fx #ü"])
def test_an_output_may_have_any_name(spark: SparkSession, tmp_path: Path, name: str) -> None:
    output = tmp_path / name
    with commits.remember_listings():
        for night in range(12):
            stored.replace_rows([(str(night),)], THING, str(output), f"0{night % 2}")
            assert RunTables(str(output), f"0{night % 2}").read(THING)["name"][0].as_py() == str(
                night
            )
    assert list(output.glob("gold/thing/_delta_log/*.checkpoint.parquet"))
    with commits.open_table(stored.locate(THING, str(output))) as delta:
        delta.alter.set_table_properties({"delta.deletedFileRetentionDuration": "interval 0 hours"})
    commits.vacuum(stored.locate(THING, str(output)))
    assert len(list(output.glob("gold/thing/run_id=*/*.parquet"))) == 2
    assert read_rows(spark, output) == [("00", "10"), ("01", "11")]
