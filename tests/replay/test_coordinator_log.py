"""An id's records as transactions and as ownership of producer ids."""

from typing import Any

import pytest

from pipeline.replay.coordinator.state_machine import IdOwner
from pipeline.replay.coordinator.transaction import Transaction
from tests.replay.histories import (
    BEGIN,
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    DEAD,
    EMPTY,
    INIT,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    START_MS,
    TIMEOUT_MS,
    TOMBSTONE,
    Row,
    list_violations,
    replay,
    row,
)

COMMIT = [row(PREPARE_COMMIT), row(COMPLETE_COMMIT)]


def pick(transaction: Transaction, *names: str) -> tuple[Any, ...]:
    return tuple(getattr(transaction, name) for name in names)


def test_a_transaction_from_its_first_record_to_its_last() -> None:
    grown = row(ONGOING, partitions="a+b", wait_ms=40)
    prepare = row(PREPARE_COMMIT, partitions="a+b")
    (transaction,) = replay([INIT, BEGIN, grown, prepare, row(COMPLETE_COMMIT)]).transactions
    offsets = pick(transaction, "first_step_offset", "prepare_offset", "complete_offset")
    assert offsets == (1, 3, 4)
    at = [START_MS + wait for wait in (20, 60, 70, 80)]
    assert pick(transaction, "ongoing_ms", "prepare_ms", "complete_ms") == (at[0], at[2], at[3])
    assert transaction.partitions == {"a\x000": at[0], "b\x000": at[1]}
    assert pick(transaction, "outcome", "cause", "state") == (1, "client_commit", COMPLETE_COMMIT)
    assert transaction.has_start


PARTIAL: dict[str, tuple[list[Row], tuple[Any, ...]]] = {
    # state, outcome, has_start, is_ended, cause
    "still running": ([INIT, BEGIN], (ONGOING, None, True, False, None)),
    "prepared": (
        [INIT, BEGIN, row(PREPARE_ABORT)],
        (PREPARE_ABORT, 0, True, False, "client_abort"),
    ),
    "its start was cut": ([BEGIN, *COMMIT], (COMPLETE_COMMIT, 1, False, True, "client_commit")),
    "all but its end was cut": (COMMIT, (COMPLETE_COMMIT, 1, False, True, None)),
    "initialised since, without an end": (
        [INIT, BEGIN, row(EMPTY, 1)],
        (ONGOING, None, True, True, None),
    ),
}


@pytest.mark.parametrize("name", PARTIAL)
def test_a_transaction_with_missing_records(name: str) -> None:
    rows, expected = PARTIAL[name]
    (transaction,) = replay(rows, is_complete=False).transactions
    assert pick(transaction, "state", "outcome", "has_start", "is_ended", "cause") == expected


def test_a_decision_has_ended_only_where_the_id_went_on() -> None:
    decided, later = replay(
        [INIT, BEGIN, row(PREPARE_COMMIT), row(ONGOING, partitions="b"), row(PREPARE_COMMIT)],
        is_complete=False,
    ).transactions
    assert pick(decided, "state", "is_ended") == (PREPARE_COMMIT, True)
    assert pick(later, "state", "is_ended") == (PREPARE_COMMIT, False)


def test_the_last_record_alone_is_no_transaction() -> None:
    assert replay([row(COMPLETE_COMMIT)], is_complete=False).transactions == []


@pytest.mark.parametrize(("version", "epoch"), [(0, 0), (1, 0), (2, 1)])
def test_markers_carry_the_epoch_of_the_decision(version: int, epoch: int) -> None:
    rows = [
        INIT,
        BEGIN,
        row(PREPARE_COMMIT, epoch),
        row(COMPLETE_COMMIT, epoch),
        row(ONGOING, epoch),
    ]
    first, second = replay(rows, version).transactions
    assert pick(first, "producer_epoch", "prepare_epoch") == (0, epoch)
    assert first.transaction_version == version
    assert pick(second, "producer_epoch", "prepare_epoch") == (epoch, None)


def test_an_older_client_on_a_version_2_cluster() -> None:
    """Each transaction has its own version: librdkafka keeps its epoch."""
    rows = [INIT, row(ONGOING, client_transaction_version=None),
            row(PREPARE_COMMIT, 0, client_transaction_version=None),
            row(COMPLETE_COMMIT, 0, client_transaction_version=None)]  # fmt: skip
    history = replay(rows, 2)
    assert list_violations(history) == []
    assert history.transactions[0].transaction_version == 1


@pytest.mark.parametrize(("wait_ms", "cause"), [(100, "fence"), (40_000, "client_abort")])
def test_a_version_2_abort_before_a_new_instance_was_its_fence(wait_ms: int, cause: str) -> None:
    rows = [
        INIT,
        BEGIN,
        row(PREPARE_ABORT, 1),
        row(COMPLETE_ABORT, 1),
        row(EMPTY, 2, wait_ms=wait_ms),
    ]
    assert replay(rows, 2).transactions[0].cause == cause


def test_one_transaction_however_often_its_end_was_written() -> None:
    history = replay([INIT, BEGIN, *COMMIT, row(COMPLETE_COMMIT, wait_ms=2_000), row(ONGOING)])
    first, second = history.transactions
    assert list_violations(history) == []
    assert pick(first, "outcome", "complete_offset") == (1, 3)
    assert second.first_step_offset == 5


def test_a_complete_whose_append_failed_is_replaced_by_the_next() -> None:
    ends = [row(COMPLETE_ABORT), row(COMPLETE_COMMIT, wait_ms=2_000)]
    (transaction,) = replay([INIT, BEGIN, row(PREPARE_COMMIT), *ends]).transactions
    assert pick(transaction, "state", "complete_offset") == (COMPLETE_COMMIT, 4)


def find_owners(rows: list[Row], version: int = 0) -> dict[int, IdOwner]:
    return {owner.producer_id: owner for owner in replay(rows, version).owners}


def test_an_id_holds_its_producer_id() -> None:
    (owner,) = find_owners([INIT, row(ONGOING, partitions="a+b")]).values()
    assert owner.is_current
    assert (owner.state, owner.producer_epoch, owner.txn_timeout_ms) == (ONGOING, 0, TIMEOUT_MS)
    assert owner.listed_partitions == ["a-0", "b-0"]
    assert owner.append_ms == START_MS + 20


def test_earlier_producer_ids_are_kept() -> None:
    by_producer = find_owners(
        [row(EMPTY, 32766), row(EMPTY, 0, producer_id=2), row(EMPTY, 1, producer_id=2)]
    )
    assert [by_producer[pid].is_current for pid in (1, 2)] == [False, True]
    assert by_producer[2].producer_epoch == 1


def test_an_id_that_expired_holds_nothing() -> None:
    (owner,) = find_owners([INIT, row(TOMBSTONE)]).values()
    assert (owner.is_current, owner.state, owner.producer_epoch) == (False, None, None)


@pytest.mark.parametrize("rows", [[row(DEAD)], [row(TOMBSTONE)]], ids=["dead", "tombstone"])
def test_records_that_make_nobody_an_owner(rows: list[Row]) -> None:
    history = replay(rows, is_complete=False)
    assert (history.owners, history.transactions) == ([], [])
    assert len(history.steps) == 1


def test_a_producer_id_of_an_impossible_record_is_nobodys() -> None:
    assert list(find_owners([INIT, row(DEAD, producer_id=9)])) == [1]


# "id" hashes to partition 5 of 10 (105 * 31 + 100 = 3355).
@pytest.mark.parametrize(
    ("count", "expected"),
    [(None, None), (10, None), (7, "wrong_partition"), (1, "wrong_partition")],
)
def test_an_id_belongs_where_its_hash_says(count: int | None, expected: str | None) -> None:
    history = replay([INIT, BEGIN], partition_count=count)
    assert [step.violation for step in history.steps] == [expected, None]


OLD = row(ONGOING, 214, start_ms=START_MS)
GAPS = {
    "Complete*, its Prepare* is gone": [OLD, row(COMPLETE_ABORT, 254, start_ms=START_MS + 15_605)],
    "Prepare* of a later transaction": [OLD, row(PREPARE_COMMIT, 214, start_ms=START_MS + 15_605)],
    "a later transaction's first partitions": [OLD, row(ONGOING, 214, start_ms=START_MS + 9)],
    "Complete* behind an older Prepare*": [
        row(PREPARE_ABORT, 4, start_ms=START_MS), row(COMPLETE_ABORT, 4, start_ms=START_MS + 9),
    ],
}  # fmt: skip


@pytest.mark.parametrize("rows", GAPS.values(), ids=GAPS)
def test_a_gap_in_the_copy_does_not_join_two_transactions(rows: list[Row]) -> None:
    """One segment was copied before the cleaner merged the next ones into it, and those were gone."""
    cut = replay(rows, frontier=1, is_complete=False)
    assert cut.steps[0].cause == "first_retained"
    assert all(transaction.first_step_offset == 1 for transaction in cut.transactions)
    assert list_violations(cut) == []
    whole = replay(rows, frontier=0, is_complete=False)
    assert whole.transactions[0].first_step_offset == 0


def test_a_transaction_across_the_frontier_that_keeps_its_start_is_one() -> None:
    rows = [row(ONGOING, 0, start_ms=START_MS), row(PREPARE_COMMIT, 0, start_ms=START_MS)]
    (transaction,) = replay(rows, frontier=1, is_complete=False).transactions
    assert (transaction.first_step_offset, transaction.outcome) == (0, 1)


def test_the_first_record_that_is_left_may_be_a_failed_attempt() -> None:
    """A crash made the first append fail, and compaction removed the records before it."""
    rows = [row(ONGOING, 25), row(EMPTY, 26, wait_ms=6_113)]
    cut = replay(rows, is_complete=False)
    assert (list_violations(cut), cut.transactions) == ([], [])
    at_once = [row(ONGOING, 25), row(EMPTY, 26)]
    assert list_violations(replay(at_once, is_complete=False)) == [(1, "illegal_transition")]
    first_rows = [row(EMPTY, 24), row(ONGOING, 24), row(COMPLETE_COMMIT, 24, wait_ms=6_113)]
    assert list_violations(replay(first_rows, is_complete=False)) == [(2, "illegal_transition")]
