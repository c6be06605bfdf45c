"""The replays give the same tables with any number of tasks, and when they continue from a stored state."""

import pytest

from pipeline.settings.config import Config
from pipeline.silver import stateful
from pipeline.silver.producers import content_repeats
from pipeline.stages import coordinators, offsets, producers
from pipeline.stages.ingest import ingest_logs
from pipeline.storage.workers import balance
from pipeline.tables import stored
from pipeline.tables.run_tables import RunTables
from pipeline.tables.spark_reader import make_local_frame
from schemas import silver
from tests.support import harness
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]

STAGES = {
    coordinators: (
        coordinators.replay_coordinators,
        (silver.COORDINATOR_STEP, silver.TRANSACTION, silver.OWNER),
    ),
    offsets: (offsets.replay_offsets, (silver.COMMITTED_OFFSET,)),
    producers: (
        producers.replay_partitions,
        (silver.PARTITION_TXN, silver.TRANSACTION_PARTITION),
    ),
}


@pytest.fixture(scope="module")
def in_memory():
    return harness.read(recording("41a") / "logs", Config(deep=True)).tables


@pytest.fixture(scope="module")
def run(spark, in_memory, tmp_path_factory):
    output = str(tmp_path_factory.mktemp("output"))
    ingest_logs(spark, in_memory.run.plan, output, "a")
    run = in_memory.run._replace(tables=RunTables(output, "a"))
    coordinators.replay_coordinators(run)
    return run


def list_texts(*tables, columns=None):
    rows = (
        row for table in tables for row in table.select(columns or table.column_names).to_pylist()
    )
    return sorted(map(repr, rows))


def read(run, table):
    return RunTables(run.output, run.run_id).read(table)


def test_many_tasks_give_the_rows_of_one(run, in_memory, monkeypatch):
    monkeypatch.setattr(stateful, "count_tasks", lambda run, batch_count: 3)
    for replay, tables in STAGES.values():
        replay(run)
        for table in tables:
            assert list_texts(read(run, table)) == list_texts(in_memory[table.name]) != []
    assert len(stored.list_files(silver.PARTITION_TXN, run.output, run.run_id)) > 1


def test_each_record_is_hashed_once(spark, run, in_memory):
    files = content_repeats.divide_files(run)

    def list_hashes(task_count):
        rows = content_repeats.sort_commits(
            partition_txn=spark.createDataFrame(in_memory["partition_txn"]),
            files=make_local_frame(spark, files, content_repeats.FILES),
            task_count=task_count,
        )
        batches = iter(rows.toArrow().to_batches())
        return list_texts(*content_repeats.hash_files(b"key", batches))

    assert list_hashes(2) == sorted(set(list_hashes(1))) != []


def test_a_huge_item_is_alone_in_the_first_share():
    assert balance("abcde", [1, 2, 99, 1, 2], 3) == [["c"], ["b", "a"], ["e", "d"]]
    assert balance("ab", [0, 0], 3) == [["a"], ["b"]]
