"""The replays give the same tables with any number of tasks, and when they continue from a stored state."""

from functools import partial

import pytest

from pipeline.settings.config import Config
from pipeline.silver import content_repeats, stateful
from pipeline.stages import coordinators, offsets, producers
from pipeline.stages.ingest import ingest_logs
from pipeline.storage import stored
from pipeline.storage.tables import make_local_frame
from pipeline.storage.workers import balance
from schemas import silver
from schemas.table import Column, Table
from tests import harness
from tests.recordings import recording

pytestmark = pytest.mark.spark

STATE = Table(
    "silver",
    "state",
    "",
    (Column("replica_id", "long", ""), Column("state", "string", "")),
    ("replica_id",),
)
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
    run = in_memory.run._replace(output=output, run_id="a")
    coordinators.replay_coordinators(run)
    return run


def list_texts(*tables, columns=None):
    rows = (
        row for table in tables for row in table.select(columns or table.column_names).to_pylist()
    )
    return sorted(map(repr, rows))


def read(run, table):
    return stored.read_rows(table, run.output, run.run_id)


def test_many_tasks_give_the_rows_of_one(run, in_memory, monkeypatch):
    monkeypatch.setattr(stateful, "count_tasks", lambda run, batch_count: 3)
    for replay, tables in STAGES.values():
        replay(run)
        for table in tables:
            assert list_texts(read(run, table)) == list_texts(in_memory[table.name]) != []
    assert len(stored.list_files(silver.PARTITION_TXN, run.output, run.run_id)) > 1


def replay_in_two_nights(run, stage, monkeypatch):
    """Returns the tables after the first half of each log, and after the second."""
    middles = {replica.replica_id: replica.log_end_offset // 2 for replica in run.replicas}

    holds_all = stage is producers

    def start_half(start, is_first, replica_id, attached):
        replay = start(replica_id, attached)
        apply = replay.apply

        def apply_half(rows):
            rows = rows.filter((rows["base_offset"].to_numpy() < middles[replica_id]) == is_first)
            return apply(rows) if len(rows) else ()

        replay.apply = apply_half
        if is_first and not holds_all:
            replay.finish = tuple  # What is still open belongs to the second night.
        return replay

    def continue_with(is_first, **state):
        def map_half(logs, start, **arguments):
            half = partial(start_half, start, is_first)
            return stateful.map_groups_with_state(logs, half, **state, **arguments)

        monkeypatch.setattr(stage, "map_groups_with_state", map_half)
        replay(run)
        return [read(run, table) for table in tables]

    replay, tables = STAGES[stage]
    write_all = type(run).write_all
    monkeypatch.setattr(type(run), "write_all", lambda *given: write_all(*given, STATE))
    first = continue_with(True, state_table=STATE)
    return zip(tables, first, continue_with(False, initial_state=run.read(STATE)))


@pytest.mark.parametrize("stage", [coordinators, offsets], ids=["coordinators", "offsets"])
def test_a_replay_continues_from_its_stored_state(run, in_memory, monkeypatch, stage):
    for table, first, second in replay_in_two_nights(run, stage, monkeypatch):
        assert list_texts(first, second) == list_texts(in_memory[table.name])
        assert len(second)
    monkeypatch.undo()
    coordinators.replay_coordinators(run)


def test_producers_continue_from_their_stored_state(run, in_memory, monkeypatch):
    (_, first, second), _ = replay_in_two_nights(run, producers, monkeypatch)
    names = silver.PARTITION_TXN.names
    columns = names[: names.index("transactional_id")]  # The others need the whole log.
    assert first["marker_offset"].null_count
    ended = first.filter(first["marker_offset"].is_valid())
    whole = list_texts(in_memory["partition_txn"], columns=columns)
    assert list_texts(ended, second, columns=columns) == whole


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
