"""Ingest into Delta: complete, once, and the same whenever it was killed."""

from collections import Counter

import pytest

from pipeline import catalog
from pipeline.run.stages.ingest import ingest_logs
from pipeline.storage import parquet
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_frame
from schemas import bronze
from tests.bronze.inputs.reading import plan_inputs, read_input
from tests.spark.audits import kill_at
from tests.support import builders
from tests.support.log_layout import LogDir
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def ingest(spark, root, output, run_id):
    return ingest_logs(spark, plan_inputs(root), str(output), run_id)


def read_rows(spark, table, output, run_id):
    return sorted(to_frame(spark, RunTables(str(output), run_id).scan(table)).collect(), key=repr)


def read_tables(spark, output, run_id):
    return {table.name: read_rows(spark, table, output, run_id) for table in bronze.TABLES}


def count_registered_rows(spark, output):
    catalog.open_tables(spark, str(output))
    counts_by_table = {}
    for table in (table for table in bronze.TABLES if table.is_documented):
        assert spark.table(table.view_name).columns == [parquet.RUN, *table.add_code_names().names]
        counts = spark.table(table.view_name).groupBy(parquet.RUN).count().collect()
        counts_by_table[table.name] = {row[parquet.RUN]: row["count"] for row in counts}
    return counts_by_table


def test_tables_hold_what_the_readers_yield(spark, tmp_path):
    root = recording("06") / "logs"
    expected = Counter({kind: len(rows) for kind, rows in read_input(root).items()})
    ingested = ingest(spark, root, tmp_path, "run")
    rows_by_table = read_tables(spark, tmp_path, "run")
    for name in ("batch", "txn_state", "offset_commit", "group_metadata"):
        assert len(rows_by_table[name]) == expected[name], name
    assert len(rows_by_table["segment"]) == len(ingested.segments) == expected["scan"]
    kinds = Counter(row["entry_kind"] for row in rows_by_table["sidecar"])
    assert kinds["producer_snapshot"] + kinds["aborted_txn"] == expected["sidecar"]
    assert {"leader_epoch", "replication-offset-checkpoint"} <= set(kinds)
    assert all(
        row["batch_count"] > 0 and not row["is_superseded"] for row in rows_by_table["segment"]
    )


def test_a_killed_ingest_is_invisible(spark, tmp_path):
    root = recording("06") / "logs"
    output = tmp_path / "output"
    ingest(spark, root, output, "first")
    before = count_registered_rows(spark, output)
    for point in ("before bronze.entry", "after bronze.entry", "before bronze.segment"):
        with kill_at(point):
            ingest(spark, root, output, "second")
        assert count_registered_rows(spark, output) == before
    ingest(spark, root, output, "second")
    with kill_at("before bronze.segment"):
        ingest(spark, root, output, "third")
    ingest(spark, root, output, "fourth")
    whole = read_tables(spark, output, "first")
    assert read_tables(spark, output, "second") == read_tables(spark, output, "fourth") == whole


def test_damage_and_overlaps_reach_the_driver(spark, tmp_path):
    log_dir = LogDir(tmp_path / "input")
    log_dir.segment("orders", 0, [builders.batch(n, 1) for n in range(10)])
    torn = builders.batch(14, 1)[:30]
    log_dir.segment("orders", 0, [*(builders.batch(n, 1) for n in range(6, 14))])
    with (log_dir.partition("orders", 0) / "00000000000000000006.log").open("ab") as stream:
        stream.write(torn)
    top = log_dir.finish()
    (top / "cleaner-offset-checkpoint").write_text("0\n9\n")
    output = tmp_path / "output"
    ingested = ingest(spark, tmp_path / "input", output, "run")
    assert list(ingested.keep_from.values()) == [10]
    assert [row.reason for row in ingested.unreadable] == ["torn_tail"]
    reasons = [row["reason"] for row in read_rows(spark, bronze.UNREADABLE, output, "run")]
    assert sorted(reasons) == ["bad_record", "torn_tail"]


def test_an_empty_input_is_an_ingest_without_rows(spark, tmp_path):
    (tmp_path / "input").mkdir()
    ingested = ingest(spark, tmp_path / "input", tmp_path / "output", "run")
    assert (ingested.segments, ingested.unreadable) == ([], [])
    assert not any(read_tables(spark, tmp_path / "output", "run").values())
