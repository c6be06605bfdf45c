"""The producer history is the same in steps of any size, and arrays and window functions agree."""

import random
from operator import attrgetter

import pyarrow as pa
import pytest

from pipeline.replay.producer.arrays import INPUT
from pipeline.silver.array_rows import to_columns
from pipeline.silver.producers import partition_txns
from pipeline.silver.producers.producer_state import derive_lso
from pipeline.storage.arrow import build_arrow_schema
from pipeline.wire.batch import MAX_SEQUENCE
from schemas import bronze, silver
from tests.replay.rows import ABORT, COMMIT, data, marker
from tests.support import builders, harness
from tests.support.log_layout import LogDir
from tests.support.producer_history import History, list_rows, to_record_batch
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

KINDS = {"first", "exact", "overlap", "reset", "gap", "bump_not_zero", "epoch_regressed"}


def generate_log(seed):
    """Few producers write epochs that go up and down, repeats, gaps, wraps, emptied batches and markers."""
    rng, batches, offset = random.Random(seed), [], 0
    sequences = (*range(-1, 7), *(MAX_SEQUENCE - 1, MAX_SEQUENCE) * (seed % 2))
    for _ in range(rng.randint(1, 60)):
        fields = {"producer_id": rng.randint(0, 2), "epoch": rng.choice((0, 0, 0, 1, 1, 2))}
        if rng.random() < 0.25:
            outcome = rng.choice((ABORT, COMMIT, COMMIT, None))
            fields |= {"coordinator_epoch": rng.randint(0, 3), "leader_epoch": rng.randint(0, 1)}
            batches.append(marker(offset, outcome, **fields))
        else:
            fields |= {"records": rng.randint(1, 4), "sequence": rng.choice(sequences)}
            fields |= {"transactional": rng.random() < 0.8, "kept": rng.choice((None, None, 0))}
            fields |= {"log_append_time": rng.random() < 0.3, "time_ms": rng.randint(1, 99)}
            batches.append(data(offset, **fields)._replace(crc=rng.choice((0, 0, 0, 1))))
        offset = batches[-1].last_offset + 1 + (rng.random() < 0.1)
    return History(
        batches, is_offsets=rng.random() < 0.2, history_start_offset=rng.choice((0, 0, offset // 3))
    )


def generate(count):
    return list(map(generate_log, range(count)))


@pytest.mark.parametrize("size", [1, 7])
def test_the_size_of_steps_changes_nothing(size):
    for log in generate(40):
        steps = (log.batches[at : at + size] for at in range(0, len(log.batches), size))
        rows = partition_txns.build_partition_txns(map(to_record_batch, steps), **log.replica)
        assert list_rows(rows) == [run._asdict() for run in log.runs]


@pytest.fixture(scope="module")
def logs_with_events():
    logs = generate(300)
    map_together(attrgetter("events"), logs)
    return logs


def test_every_irregular_step_is_counted(logs_with_events):
    """In a later life of an epoch, the count may be higher than the number of steps."""
    logs = logs_with_events
    for log in logs:
        for producer in {batch.producer_id for batch in log.batches}:
            count = sum(run.irregular_count for run in log.runs if run.producer_id == producer)
            kinds = [row["kind"] for row in log.events if row["producer_id"] == producer]
            assert count >= len(kinds) if "reset" in kinds else count == len(kinds)
    events = [row for log in logs for row in log.events]
    assert {row["kind"] for row in events} == KINDS
    assert {row["unknown_below"] is None for row in events} == {True, False}


def test_batches_after_the_last_irregular_one_change_no_step(logs_with_events):
    def find_in_needed(log):
        last_offsets = {
            txn.producer_id: txn.last_irregular_offset for txn in log.runs if txn.irregular_count
        }
        needed = [
            batch
            for batch in log.batches
            if batch.base_offset <= last_offsets.get(batch.producer_id, -1)
        ]
        return History(needed, **log.replica).events

    logs = logs_with_events[:100]
    assert map_together(find_in_needed, logs) == [log.events for log in logs]


def test_after_retention_the_first_batch_of_each_producer_is_a_step(tmp_path):
    batches = [
        builders.batch(offset, producer_id=offset % 3, producer_epoch=0, base_sequence=offset // 3)
        for offset in range(30, 90)
    ]
    log = LogDir(tmp_path)
    log.segment("orders", 0, batches)
    log.finish()
    audit = harness.read(tmp_path)
    assert sorted(row["last_irregular_offset"] for row in audit.runs) == [30, 31, 32]
    steps = [(row["kind"], row["offset"]) for row in audit.read_rows(silver.SEQUENCE_EVENT)]
    assert sorted(steps) == [("first", 30), ("first", 31), ("first", 32)]


def test_the_lso_table_gives_the_last_stable_offset_at_every_offset():
    logs, schema = generate(20), build_arrow_schema(silver.PARTITION_TXN)
    pinned = [
        (number, offset, pin["last_stable_offset"])
        for number, log in enumerate(logs)
        for pin in list_rows(
            derive_lso(
                to_columns(pa.Table.from_pylist([txn._asdict() for txn in log.runs], schema))
            )
        )
        for offset in range(pin["pinned_from_offset"], pin["pinned_to_offset"] or 300)
    ]
    assert sorted(pinned) == [
        (number, offset, stable_offset)
        for number, log in enumerate(logs)
        for offset in range(300)
        if (stable_offset := log.find_last_stable_offset(offset + 1)) <= offset
    ]


def test_fields_that_a_dump_text_lacks_are_null() -> None:
    schema = pa.schema([build_arrow_schema(bronze.BATCH).field(name) for name in INPUT])
    batch = dict.fromkeys(INPUT) | {
        "base_offset": 5, "producer_id": 1, "producer_epoch": 0, "is_control": False,
        "base_sequence": 3, "is_transactional": True, "records_count": 2,
    }  # fmt: skip
    marker = batch | {"base_offset": 9, "is_control": True, "records_count": 1}
    rows = pa.Table.from_pylist([batch, batch | {"base_offset": 7}, marker], schema=schema)
    (run,) = list_rows(partition_txns.build_partition_txns(rows.to_batches(), 0, False))
    assert run == {
        "producer_id": 1, "run_number": 0, "is_transactional": True, "is_open": False,
        "first_offset": 5, "last_offset": None, "batch_count": 2, "record_count": 4,
        "size_bytes": 0, "min_epoch": 0, "max_epoch": 0, "max_epoch_before": None,
        "first_sequence": 3, "first_append_ms": None, "irregular_count": 1,
        "marker_offset": 9, "marker_type": None, "marker_epoch": 0,
        "marker_coordinator_epoch": None, "marker_leader_epoch": None, "marker_ms": None,
        "coordinator_epoch_before": None, "last_irregular_offset": 5,
        "first_timestamp_ms": None, "first_leader_epoch": None,
    }  # fmt: skip
