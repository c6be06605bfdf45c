"""The tables at the top of the modules that replay producers and inputs."""

from types import SimpleNamespace

import numpy as np
import pyarrow as pa

from pipeline.applications.by_count.ledger.inputs import InputLog, count_inputs
from pipeline.bronze.coverage.nights.night import Night, NightLog
from pipeline.replay.columns import LOW
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.producer.look_back import LookBack, ProducerStates
from pipeline.silver.array_rows import build_batches
from pipeline.silver.ledger_logs import LedgerLog, TopicLifetime
from pipeline.silver.producers.listed_transactions import COMBINED, combine_by_partition
from pipeline.silver.producers.nightly import NightlyPartitionReplay
from pipeline.storage.arrow import build_arrow_schema, parse_ddl
from schemas import silver
from schemas.applications import TRANSACTION_INPUT
from schemas.codes import OFFSETS_TOPIC, TransactionState
from tests.replay.rows import ABORT, COMMIT, data, marker
from tests.support.producer_history import History, to_record_batch

KEY = (0, "orders", 0)
HOUR_MS = 3_600_000
OWNER = (
    "producer_id bigint, owner_is_current boolean, owner_append_ms bigint, transactional_id string, "
    "coordinator_partition int, owner_state int, owner_producer_epoch int, owner_transaction_version int"
)


def list_values(rows, *names):
    return [tuple(row.values()) for row in rows.select(names).to_pylist()]


def test_a_step_looks_back_into_the_earlier_ones():
    states = ProducerStates()
    rows = []
    for producer_ids, values in map(np.array, [([7, 7, 8], [5, 2, 4]), ([7], [6])]):
        look_back = LookBack(producer_ids, np.ones(len(values), np.bool_), states)
        rows += zip(
            look_back.add_up(values, "sum"),
            look_back.find_highest_before(values, "highest"),
            look_back.find_in_previous_data(values, "previous"),
        )
    assert rows == [(5, LOW, LOW), (7, 5, 5), (4, LOW, LOW), (13, 5, 2)]


def test_a_repeat_a_gap_and_a_late_start_are_irregular():
    written = [(0, 0, 5), (0, 5, 2), (0, 5, 2), (0, 9, 1), (1, 0, 3), (2, 3, 1)]
    batches = [
        data(10 * number, epoch=epoch, sequence=sequence, records=count)
        for number, (epoch, sequence, count) in enumerate(written)
    ]
    counts = [History(batches[:end]).runs[0].irregular_count for end in range(1, 7)]
    assert counts == [0, 0, 1, 2, 2, 3]


def test_the_markers_of_a_producer_divide_its_batches():
    batches = [
        data(0, producer_id=7, sequence=0, records=2, transactional=True),
        data(2, producer_id=8, sequence=0, records=1, transactional=True),
        data(3, producer_id=7, sequence=0, records=2, transactional=True),
        marker(5, COMMIT, producer_id=7),
        data(6, producer_id=7, sequence=2, records=1, transactional=True),
    ]
    assert [
        (txn.run_number, txn.first_offset, txn.record_count, txn.irregular_count, txn.marker_offset)
        for txn in History(batches).runs
    ] == [(0, 0, 4, 1, 5), (1, 6, 1, 0, None), (0, 2, 1, 0, None)]


def make_batches(number, outcome=COMMIT):
    """Returns the record and the marker of the transaction in the hour `number`."""
    own = {"producer_id": 7, "time_ms": number * HOUR_MS + 20, "leader_epoch": 0}
    return [
        data(2 * number, epoch=number, sequence=0, records=1, transactional=True, **own),
        marker(2 * number + 1, outcome, epoch=number + 1, coordinator_epoch=0, **own),
    ]


def make_transaction(number, *, is_provisional=False, is_open=False):
    """Returns what the replay of the coordinator says of the same transaction."""
    start_ms = number * HOUR_MS
    ongoing = {
        "copy": 0, "transactional_id": "billing", "coordinator_partition": 0, "producer_id": 7,
        "producer_epoch": number, "first_step_offset": 3 * number, "ongoing_leader_epoch": 0,
        "partitions": [{"topic": "orders", "partition": 0, "added_ms": start_ms}], "partition_count": 1,
        "state": TransactionState.ONGOING, "transaction_version": 2, "txn_timeout_ms": 60_000,
        "start_ms": start_ms, "is_provisional": is_provisional,
    }  # fmt: skip
    ended = {
        "state": TransactionState.COMPLETE_COMMIT, "outcome": COMMIT, "prepare_epoch": number + 1,
        "prepare_offset": 3 * number + 1, "prepare_ms": start_ms + 10, "prepare_leader_epoch": 0,
        "complete_offset": 3 * number + 2, "complete_ms": start_ms + 30, "complete_leader_epoch": 0,
    }  # fmt: skip
    return ongoing if is_open else ongoing | ended


def start_night(transactions, *, start_offset, horizon_ms):
    coordinator = CoordinatorCoverage(ALWAYS, NEVER, {}, is_read=True, settled_until_ms=ALWAYS)
    partition = PartitionCoverage(0, ALWAYS, is_one_instant=True)
    coverage = Coverage({KEY: partition}, {(0, 0): coordinator}, {0: coordinator}, Tolerances())
    log = NightLog(None, start_offset=start_offset, counted_offset=start_offset, flushed_offset=99)
    night = Night(None, {1: log}, "", horizon_ms + 2 * HOUR_MS, horizon_ms, kept_since_ms=0)
    rows = pa.Table.from_pylist(transactions, build_arrow_schema(silver.TRANSACTION))
    expected = [row for part in combine_by_partition([rows]) for row in part.to_pylist()]
    owner = {"producer_id": 7, "transactional_id": "billing", "coordinator_partition": 0}
    attached = pa.Table.from_pylist([*expected, owner], parse_ddl(f"{COMBINED}, {OWNER}"))
    return NightlyPartitionReplay(
        SimpleNamespace(keys={1: KEY}, coverage=coverage), night, 1, attached
    )


def list_due_rows(night, batches):
    night.apply(pa.table(to_record_batch(batches)))
    (rows,) = (
        rows for table, rows in build_batches(night.finish()) if table is silver.PARTITION_TXN
    )
    return list_values(rows, "run_number", "is_provisional", "is_counted_again", "is_carried")


def test_two_nights_count_each_transaction_once():
    a, b, c, d = range(4)
    batches = [*make_batches(a), *make_batches(b, ABORT), *make_batches(c), *make_batches(d)]
    transactions = [
        make_transaction(a),
        make_transaction(b),
        make_transaction(c, is_provisional=True),
        make_transaction(d, is_provisional=True, is_open=True),
    ]
    monday = start_night(transactions, start_offset=0, horizon_ms=c * HOUR_MS)
    assert list_due_rows(monday, batches[:7]) == [
        (a, False, False, False),
        (b, True, False, False),
        (c, True, True, False),
        (d, True, True, False),
    ]

    transactions = [make_transaction(c), make_transaction(d)]
    tuesday = start_night(transactions, start_offset=7, horizon_ms=24 * HOUR_MS)
    tuesday.restore(monday.save())
    assert list_due_rows(tuesday, batches[7:]) == [
        (b, True, False, True),
        (c, False, False, False),
        (d, False, False, False),
    ]


def test_each_commit_gets_the_count_of_its_range_or_a_reason():
    offsets = [None, 8, 12, 21, 19, 22]
    commits = [
        {
            "copy": 0, "topic": "orders", "partition": 0, "offsets_partition": 0, "group_id": "billing",
            "outcome": "committed", "record_offset": number, "previous_record_offset": number - 1,
            "first_offset": offsets[number], "committed_offset": offsets[number + 1],
        }
        for number in range(5)
    ]  # fmt: skip
    schema = build_arrow_schema(TRANSACTION_INPUT).append(
        pa.field("previous_record_offset", "int64")
    )
    log = LedgerLog(
        replica_id=1,
        start_offset=10,
        unbroken_offset=10,
        end_offset=25,
        cleaner_offset=0,
        lacks_records=False,
        has_unread_records=False,
        has_true_end=True,
        lifetime=TopicLifetime(),
    )
    logs = {KEY: log, (0, OFFSETS_TOPIC, 0): log}
    batches = [
        data(10, records=5, transactional=False),
        data(15, records=3, transactional=True),
        marker(18, ABORT),
        data(19, records=6, transactional=False),
    ]
    inputs = [InputLog(1, len(commits), lambda: [pa.table(to_record_batch(batches))])]
    ((_, rows),) = count_inputs(logs, inputs, pa.RecordBatch.from_pylist(commits, schema))
    others = ("deleted_offset_count", "aborted_count", "rewound_count", "lag_count")
    assert list_values(rows, "record_count", "count_reason", "retained_count", *others) == [
        (None, "first_commit", 0, None, 0, None, None),
        (None, "below_log_start", 2, 2, 0, None, None),
        (5, None, 5, 0, 3, None, None),
        (None, "rewind", None, None, None, 2, None),
        (3, None, 3, 0, 0, None, 3),
    ]
