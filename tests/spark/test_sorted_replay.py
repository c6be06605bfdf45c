"""Spark brings together the rows that a stateful function needs, however many tasks there are."""

import pyarrow as pa
import pytest
from pyspark.sql import DataFrame

from pipeline.settings.config import Config
from pipeline.silver import content_repeats
from pipeline.silver.sorted_replay import drop_overlaps, group_sorted
from pipeline.storage.arrow_batches import limit_batch_bytes
from pipeline.storage.tables import make_local_frame
from pipeline.storage.workers import balance
from schemas import silver
from tests import harness
from tests.harness_tables import PLANNERS
from tests.recordings import recording

pytestmark = pytest.mark.spark


def sort_in_tasks(spark, tables, plan, task_count):
    """Returns the rows of each task."""
    frames = {table.name: spark.createDataFrame(tables[table.name]) for table in plan.sources}
    frames |= {name: make_local_frame(spark, *small) for name, small in plan.inputs.items()}
    rows = plan.sort(**frames, task_count=task_count)
    rows = rows.selectExpr("*", "spark_partition_id() AS task").toArrow()
    return [list(slices) for _, slices in group_sorted(iter(rows.to_batches()), "task")]


def list_texts(batches):
    return sorted(repr(row) for batch in batches for row in batch.to_pylist())


@pytest.fixture(scope="module")
def tables():
    return harness.read(recording("06") / "logs", Config(deep=True)).tables


@pytest.mark.parametrize("table", [silver.COORDINATOR, silver.PARTITION_HISTORY])
def test_many_tasks_give_the_rows_of_one(spark, tables, table):
    plan = PLANNERS[table](tables.run)
    tasks = sort_in_tasks(spark, tables, plan, 5)
    assert len(tasks) > 1
    rows = (batch for task in tasks for batch in plan.replay(iter(task)))
    assert list_texts(rows) == list_texts(tables.replay(plan)) != []
    # Spark would take quadratic time to hand null lists to Python.
    columns = (column for task in tasks for batch in task for column in batch.columns)
    assert not any(column.null_count for column in columns if pa.types.is_list(column.type))


@pytest.mark.parametrize("has_repartition_by_id", [True, False], ids=["installed", "spark 4.0"])
def test_each_record_is_hashed_once(spark, tables, monkeypatch, has_repartition_by_id):
    if not has_repartition_by_id:
        for frame_class in (DataFrame, type(spark.range(0))):
            monkeypatch.delattr(frame_class, "repartitionById", raising=False)
    plan = content_repeats.plan_hashing(tables.run)
    tasks = sort_in_tasks(spark, tables, plan, 2)
    hashes = list_texts(batch for task in tasks for batch in plan.replay(iter(task)))
    assert hashes == sorted(set(list_texts(tables.replay(plan)))) != []


def test_rows_that_an_earlier_segment_holds_are_dropped(spark):
    entries = [(1, 0), (1, 9), (2, 5), (2, 10), (3, 2)]
    kept = drop_overlaps(
        make_local_frame(spark, entries, "segment_id bigint, base_offset bigint"),
        make_local_frame(spark, [(2, 10), (3, 3)], "segment_id bigint, keep_from bigint"),
    )
    assert sorted(row.base_offset for row in kept.collect()) == [0, 9, 10]


def test_wide_rows_arrive_in_small_batches(spark):
    def count_rows(batches):
        yield pa.record_batch({"size": list(map(len, batches))})

    rows = spark.range(0, 100, 1, 1).selectExpr("repeat(string(id % 10), 1 << 20)")
    with limit_batch_bytes(spark):
        assert len(rows.mapInArrow(count_rows, "size long").collect()) > 1
    assert len(rows.mapInArrow(count_rows, "size long").collect()) == 1


def test_a_group_goes_on_in_the_next_batch():
    batches = (pa.record_batch({"key": keys}) for keys in ([-(2**63), 1], [], [1], [1, 2**63 - 1]))
    sizes = [(key, list(map(len, slices))) for key, slices in group_sorted(batches, "key")]
    assert sizes == [(-(2**63), [1]), (1, [1, 1, 1]), (2**63 - 1, [1])]


def test_a_huge_item_is_alone_in_the_first_share():
    assert balance("abcde", [1, 2, 99, 1, 2], 3) == [["c"], ["b", "a"], ["e", "d"]]
    assert balance("ab", [0, 0], 3) == [["a"], ["b"]]
