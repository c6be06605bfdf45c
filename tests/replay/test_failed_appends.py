"""What remains of a transaction after the coordinator has failed to append one of its records.

The record stays in the log, but the coordinator goes on from the state before it
(Kafka: `TransactionStateManager.appendTransactionToLog`).
"""

import pytest

from pipeline.replay.coordinator.transaction_state import PARTITION_SEPARATOR
from tests.replay.histories import (
    BEGIN,
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    EMPTY,
    INIT,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    TOMBSTONE,
    build_records,
    list_violations,
    replay,
    row,
)

COMMITTED = [INIT, BEGIN, row(PREPARE_COMMIT), row(COMPLETE_COMMIT)]


def after_failure(state, epoch=0, **fields):
    return row(state, epoch, wait_ms=30_000, **fields)


def list_transactions(rows):
    history = replay(rows)
    assert list_violations(history) == []
    return history.transactions


@pytest.mark.parametrize(
    "failed", [row(ONGOING, partitions="a+b"), row(PREPARE_COMMIT)], ids=["ongoing", "prepare"]
)
def test_a_transaction_keeps_its_first_record_if_the_second_fails(failed):
    rows = [INIT, BEGIN, failed, after_failure(ONGOING, partitions="a+c")]
    _, first, _, last = build_records(rows)
    (transaction,) = list_transactions(rows)
    assert (transaction.first_step_offset, transaction.ongoing_ms) == (1, first.append_ms)
    assert transaction.partitions[f"a{PARTITION_SEPARATOR}0"] == first.append_ms
    assert transaction.partitions[f"c{PARTITION_SEPARATOR}0"] == last.append_ms


@pytest.mark.parametrize(
    ("attempts", "listed"), [(["b"], "c"), (["a", "a+b"], "a+c")], ids=["first", "second"]
)
def test_a_partition_that_is_added_instead_of_a_failed_one_gets_the_marker(attempts, listed):
    rows = [
        INIT,
        *(row(ONGOING, partitions=names) for names in attempts),
        after_failure(ONGOING, partitions=listed),
        row(PREPARE_ABORT, partitions=listed),
    ]
    (transaction,) = list_transactions(rows)
    topics = [name.split(PARTITION_SEPARATOR)[0] for name in transaction.partitions]
    assert topics == listed.split("+")


def test_a_failed_decision_is_forgotten():
    rows = [INIT, BEGIN, row(PREPARE_COMMIT), after_failure(ONGOING, partitions="a+c")]
    (transaction,) = list_transactions(rows)
    assert transaction.state == ONGOING
    assert (transaction.outcome, transaction.prepare_offset) == (None, None)


def test_a_decision_keeps_the_first_record_after_a_failed_partition():
    rows = [INIT, BEGIN, row(ONGOING, partitions="a+b"), after_failure(PREPARE_ABORT)]
    (transaction,) = list_transactions(rows)
    assert transaction.first_step_offset == 1
    assert transaction.partitions == {f"a{PARTITION_SEPARATOR}0": build_records(rows)[1].append_ms}


def test_a_failed_first_record_does_not_reopen_the_transaction_before_it():
    (transaction,) = list_transactions([*COMMITTED, BEGIN, after_failure(EMPTY, 1)])
    assert (transaction.state, transaction.complete_offset) == (COMPLETE_COMMIT, 3)


def test_an_id_goes_on_after_a_failed_tombstone():
    transactions = list_transactions([*COMMITTED, row(TOMBSTONE), after_failure(ONGOING)])
    states = [(txn.first_step_offset, txn.state) for txn in transactions]
    assert states == [(1, COMPLETE_COMMIT), (5, ONGOING)]


def test_the_completion_that_fits_the_decision_replaces_one_that_does_not():
    rows = [INIT, BEGIN, row(PREPARE_ABORT), row(COMPLETE_COMMIT), after_failure(COMPLETE_ABORT)]
    history = replay(rows)
    (transaction,) = history.transactions
    assert (transaction.state, transaction.complete_offset) == (COMPLETE_ABORT, 4)
    assert list_violations(history) == [(3, "illegal_transition")]


def test_a_completion_without_a_transaction_reopens_nothing():
    history = replay([INIT, row(COMPLETE_COMMIT, 1), after_failure(ONGOING)])
    assert [txn.first_step_offset for txn in history.transactions] == [2]
    assert list_violations(history) == [(1, "illegal_transition")]
