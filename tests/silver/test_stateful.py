"""The replays give the same tables with any number of tasks, and when they continue from a stored state."""

import pytest

from pipeline.bronze.ingest.shares import pickle_as_rows
from pipeline.run.stages import coordinators, offsets, producers
from pipeline.run.stages.ingest import ingest_logs
from pipeline.settings.config import Config
from pipeline.silver import stateful
from pipeline.silver.producers import content_repeats
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.workers import balance
from pipeline.wire.batch import CONTROL_COMMIT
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


def test_each_committed_record_is_hashed_once(spark, run, in_memory):
    producers.replay_partitions(run)
    partition_txn = run.tables.scan(silver.PARTITION_TXN, columns=content_repeats.TXN_COLUMNS)
    shares = pickle_as_rows(spark, content_repeats.divide_files(run)).toArrow().to_batches()
    batches = content_repeats.hash_files(b"key", partition_txn, iter(shares))
    hashes = [row for batch in batches for row in batch.to_pylist()]
    assert len(hashes) == len(set(map(repr, hashes)))

    hashed = {(row["replica_id"], row["offset"]) for row in hashes}
    replica_ids = {replica_id for replica_id, _ in hashed}
    outcomes = {
        (row["marker_type"] == CONTROL_COMMIT, (row["replica_id"], row["first_offset"]) in hashed)
        for row in in_memory["partition_txn"].to_pylist()
        if row["replica_id"] in replica_ids and row["is_transactional"] and row["record_count"]
    }
    assert outcomes == {(True, True), (False, False)}


def test_a_huge_item_is_alone_in_the_first_share():
    assert balance("abcde", [1, 2, 99, 1, 2], 3) == [["c"], ["b", "a"], ["e", "d"]]
    assert balance("ab", [0, 0], 3) == [["a"], ["b"]]
