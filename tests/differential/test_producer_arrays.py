"""The producer history is the same in steps of any size, and on Spark as in the tests without a JVM."""

import pyarrow as pa
import pytest

from pipeline.replay.producer.arrays import INPUT
from pipeline.silver import arrow_shuffle, history, partitions, sequence_events
from pipeline.silver.arrow_shuffle import Pack
from pipeline.storage.arrow import build_arrow_schema
from pipeline.wire.batch import MAX_SEQUENCE
from schemas import bronze
from tests.differential.logs import generated
from tests.producer_history import History, pack

KINDS = {"first", "exact", "overlap", "reset", "gap", "bump_not_zero", "epoch_regressed"}


def generate(count):
    near_wrap = (MAX_SEQUENCE - 1, MAX_SEQUENCE)
    return [History(**generated(seed, near_wrap * (seed % 2))._asdict()) for seed in range(count)]


@pytest.mark.parametrize("size", [1, 7])
def test_steps_and_overlapping_packs_change_nothing(size, monkeypatch):
    monkeypatch.setattr(arrow_shuffle, "STEP_ROWS", size)
    for log in generate(40):
        batches = log.batches if size == 1 else log.batches[::2] + log.batches[1::2][::-1]
        packs = [pack(batches[at : at + size]) for at in range(0, len(batches), size)]
        rows = partitions.build_partition_txns(
            sorted(packs, key=lambda packed: packed.first_offset), **log.replica
        )
        assert pa.table(rows).to_pylist() == [run._asdict() for run in log.runs]


def test_every_irregular_step_is_counted():
    """The windows look only at producers with a count. In a later life the count may be higher."""
    for log in generate(300):
        for producer in log.producers:
            count = sum(run.irregular_count for run in log.runs if run.producer_id == producer)
            kinds = [row["kind"] for row in log.events if row["producer_id"] == producer]
            assert count >= len(kinds) if "reset" in kinds else count == len(kinds)


@pytest.mark.spark
def test_spark_finds_the_same_steps(spark):
    logs = generate(300)
    fields = [build_arrow_schema(bronze.BATCH).field(name) for name in history.BATCH_COLUMNS]
    fields += zip(history.REPLICA_COLUMNS, (pa.int64(), pa.int64(), pa.bool_()))
    rows = [
        {"replica_id": number, **log.replica, **batch._asdict()}
        for number, log in enumerate(logs)
        for batch in log.batches
    ]
    batches = spark.createDataFrame(pa.Table.from_pylist(rows, pa.schema(fields)))
    events = (
        sequence_events.find_events(batches).orderBy("replica_id", "offset").toArrow().to_pylist()
    )
    assert events == [
        {"replica_id": number, **row} for number, log in enumerate(logs) for row in log.events
    ]
    assert {row["kind"] for row in events} == KINDS
    assert {row["unknown_below"] is None for row in events} == {True, False}


def test_what_a_text_does_not_say_is_null() -> None:
    schema = pa.schema([build_arrow_schema(bronze.BATCH).field(name) for name in INPUT])
    batch = dict.fromkeys(INPUT) | {
        "base_offset": 5, "producer_id": 1, "producer_epoch": 0, "is_control": False,
        "base_sequence": 3, "is_transactional": True, "records_count": 2,
    }  # fmt: skip
    marker = batch | {"base_offset": 9, "is_control": True, "records_count": 1}
    rows = pa.Table.from_pylist([batch, batch | {"base_offset": 7}, marker], schema=schema)
    (run,) = pa.table(partitions.build_partition_txns([Pack(0, 5, rows)], 0, False)).to_pylist()
    assert run == {
        "producer_id": 1, "run_number": 0, "is_transactional": True, "is_open": False,
        "first_offset": 5, "last_offset": None, "batch_count": 2, "record_count": 4,
        "size_bytes": 0, "min_epoch": 0, "max_epoch": 0, "max_epoch_before": None,
        "first_sequence": 3, "first_append_ms": None, "irregular_count": 1,
        "marker_offset": 9, "marker_type": None, "marker_epoch": 0,
        "marker_coordinator_epoch": None, "marker_leader_epoch": None, "marker_ms": None,
        "coordinator_epoch_before": None,
    }  # fmt: skip
