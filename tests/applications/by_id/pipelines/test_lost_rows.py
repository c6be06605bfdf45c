"""Kept rows that Spark cannot restore. A local session keeps them as Spark Connect does, so it can stand for that."""

from contextlib import closing, suppress
from random import Random
from typing import NamedTuple

import pytest
from pyspark.errors import PythonException

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.match import matching
from pipeline.model.errors import AuditError
from pipeline.model.query import Query
from pipeline.silver.record_reader import list_record_tasks
from pipeline.storage.tables import kept_rows, queries
from pipeline.storage.tables.run_tables import RunTables
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker

pytestmark = pytest.mark.slow


class Number(NamedTuple):
    id: int


def lose_rows(monkeypatch, module, name, loss_count):
    """Removes the blocks of the first results of a function. Returns the list of all its results."""
    keep = getattr(module, name)
    results = []

    def keep_and_lose(rows):
        kept = keep(rows)
        results.append(kept)
        if len(results) <= loss_count:
            kept._jdf.queryExecution().logical().rdd().unpersist(True)
        return kept

    monkeypatch.setattr(module, name, keep_and_lose)
    return results


def make_pipeline(**settings):
    pipeline = Pipeline(Broker(Random(0)), "archive", "offsets", **settings).run()
    pipeline.broker.now_ms += 2 * MAX_DELAY_MS
    return pipeline


def test_a_query_computes_its_lost_source_again(spark, tmp_path, monkeypatch):
    source = Query(Number, "SELECT id FROM range(1)", needs=())
    query = Query(Number, "SELECT id FROM {source}", needs=(), sources={"source": source})
    results = lose_rows(monkeypatch, queries, "keep_rows", 1)
    with closing(queries.RunQueries(spark, RunTables(str(tmp_path), "night"))) as run_queries:
        assert list(run_queries.select(query)) == [Number(0)]
    assert len(results) == 2


@pytest.mark.parametrize(
    ("is_repeatable", "has_member"), [(True, True), (False, True), (True, False)]
)
def test_a_cluster_keeps_the_lineage_where_it_may_and_can(
    spark, monkeypatch, is_repeatable, has_member
):
    monkeypatch.setattr(kept_rows, "_is_classic_cluster", lambda _: True)
    if not has_member:
        monkeypatch.setattr(kept_rows, "_SET_CHECKPOINT", "missing")
    with suppress(AuditError), kept_rows.release_rows():
        kept = kept_rows.keep_rows(spark.range(3), is_repeatable=is_repeatable)
        rdd = kept._jdf.queryExecution().logical().rdd()
        with kept_rows.release_rows():  # Another audit ends.
            pass
        assert rdd.getStorageLevel().isValid()
        assert rdd.isCheckpointed() != (is_repeatable and has_member)
        raise AuditError
    assert not rdd.getStorageLevel().isValid()


@pytest.mark.full
def test_a_second_loss_gives_a_doubt(spark, tmp_path, monkeypatch):
    results = lose_rows(monkeypatch, ranges, "keep_result", 2)
    night = Night(spark, tmp_path, [make_pipeline()])
    assert len(results) == 2
    assert night.list_obstacles("archive") == {"executors_lost"}
    assert night.result.exit_code == 3


@pytest.mark.full
def test_a_failed_read_is_not_blamed_on_the_condition(spark, tmp_path, monkeypatch):
    def fail(*_):
        raise AuditError("the broker is down")

    def add_failing_reader(*arguments, **options):
        tasks, starts = list_record_tasks(*arguments, **options)
        return [task._replace(fetch_payloads=fail) for task in tasks], starts

    monkeypatch.setattr(matching, "list_record_tasks", add_failing_reader)
    with pytest.raises(PythonException, match="the broker is down"):
        Night(spark, tmp_path, [make_pipeline(where="offset > 0")])
