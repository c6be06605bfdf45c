"""The coordinator's state machine: violations, the causes of records, and failed appends."""

from typing import NamedTuple

import pytest

from schemas.codes import STEP_CAUSES
from tests.replay.histories import (
    BEGIN,
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    DEAD,
    EMPTY,
    FENCE,
    HIGH,
    INIT,
    LAST,
    NEW_ID,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    TIMEOUT_MS,
    TOMBSTONE,
    Row,
    list_causes,
    list_violations,
    replay,
    row,
)

COMMIT = [row(PREPARE_COMMIT), row(COMPLETE_COMMIT)]
ABORT = [row(PREPARE_ABORT), row(COMPLETE_ABORT)]


class Pair(NamedTuple):
    """The last record of `illegal` breaks the rule. `twin` is a legal history that differs by one row."""

    name: str
    version: int
    illegal: list[Row]
    rule: str
    twin: list[Row]


PAIRS = [
    Pair(
        "complete without prepare", 0,
        [INIT, BEGIN, row(COMPLETE_COMMIT)], "illegal_transition", [INIT, BEGIN, *COMMIT],
    ),
    Pair(
        "prepare commit of nothing", 0,
        [INIT, row(PREPARE_COMMIT)], "illegal_transition", [INIT, BEGIN, row(PREPARE_COMMIT)],
    ),
    Pair(
        "prepare commit after complete", 0,
        [INIT, BEGIN, *COMMIT, row(PREPARE_COMMIT)], "illegal_transition",
        [INIT, BEGIN, *COMMIT, BEGIN, row(PREPARE_COMMIT)],
    ),
    Pair(
        "commit decided, abort completed", 0,
        [INIT, BEGIN, row(PREPARE_COMMIT), row(COMPLETE_ABORT)], "illegal_transition",
        [INIT, BEGIN, row(PREPARE_ABORT), row(COMPLETE_ABORT)],
    ),
    Pair(
        "begun again while prepared", 0,
        [INIT, BEGIN, row(PREPARE_COMMIT), BEGIN], "illegal_transition",
        [INIT, BEGIN, *COMMIT, BEGIN],
    ),
    Pair(
        "initialised while ongoing", 0,
        [INIT, BEGIN, row(EMPTY, 1)], "illegal_transition", [INIT, BEGIN, *ABORT, row(EMPTY, 1)],
    ),
    Pair(
        "empty abort before version 2", 1,
        [INIT, row(PREPARE_ABORT, 0, partitions="")], "illegal_transition",
        [INIT, BEGIN, row(PREPARE_ABORT)],
    ),
    Pair(
        "first record ever is no Empty", 0, [BEGIN], "illegal_transition", [INIT],
    ),
    Pair(
        "tombstone of a running transaction", 0,
        [INIT, BEGIN, row(TOMBSTONE)], "illegal_transition",
        [INIT, BEGIN, *COMMIT, row(TOMBSTONE)],
    ),
    Pair(
        "tombstone of a prepared transaction", 0,
        [INIT, BEGIN, row(PREPARE_ABORT), row(TOMBSTONE)], "illegal_transition",
        [INIT, BEGIN, *ABORT, row(TOMBSTONE)],
    ),
    Pair(
        "no Empty after a tombstone", 0,
        [INIT, row(TOMBSTONE), BEGIN], "illegal_transition",
        [INIT, row(TOMBSTONE), row(EMPTY, 0, **NEW_ID)],
    ),
    Pair(
        "another epoch while ongoing", 0,
        [INIT, row(ONGOING, 1)], "epoch_rule", [INIT, row(EMPTY, 1), row(ONGOING, 1)],
    ),
    Pair(
        "another producer id while ongoing", 0,
        [INIT, row(ONGOING, 0, **NEW_ID)], "epoch_rule",
        [INIT, row(EMPTY, 0, **NEW_ID), row(ONGOING, 0, **NEW_ID)],
    ),
    Pair(
        "Empty goes back", 0,
        [INIT, row(EMPTY, 3), row(EMPTY, 2)], "epoch_rule", [INIT, row(EMPTY, 3), row(EMPTY, 4)],
    ),
    Pair(
        "new producer id does not begin at 0", 0,
        [INIT, row(EMPTY, 1, **NEW_ID)], "epoch_rule", [INIT, row(EMPTY, 0, **NEW_ID)],
    ),
    Pair(
        "commit with a bumped epoch before version 2", 0,
        [INIT, BEGIN, row(PREPARE_COMMIT, 1)], "epoch_rule", [INIT, BEGIN, row(PREPARE_ABORT, 1)],
    ),
    Pair(
        "commit without a bumped epoch under version 2", 2,
        [INIT, BEGIN, row(PREPARE_COMMIT, 0)], "epoch_rule", [INIT, BEGIN, row(PREPARE_COMMIT, 1)],
    ),
    Pair(
        "complete with another epoch", 0,
        [INIT, BEGIN, row(PREPARE_COMMIT), row(COMPLETE_COMMIT, 1)], "epoch_rule",
        [INIT, BEGIN, *COMMIT],
    ),
    Pair(
        "complete with another epoch, version 2", 2,
        [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 2)], "epoch_rule",
        [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 1)],
    ),
    Pair(
        "complete with a producer id that nobody announced", 2,
        [row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_COMMIT, HIGH + 1, next_producer_id=3),
         row(COMPLETE_COMMIT, 0, **NEW_ID)], "epoch_rule",
        [row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_COMMIT, HIGH + 1, next_producer_id=2),
         row(COMPLETE_COMMIT, 0, **NEW_ID)],
    ),
    Pair(
        "complete with a new producer id below the last epoch", 2,
        [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 0, **NEW_ID)], "epoch_rule",
        [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 1)],
    ),
    Pair(
        "two epochs at once (KAFKA-19367)", 2,
        [INIT, BEGIN, row(PREPARE_ABORT, 2)], "double_epoch_bump",
        [INIT, BEGIN, row(PREPARE_ABORT, 1)],
    ),
    Pair(
        "the last epoch is given away", 0,
        [row(EMPTY, HIGH), row(EMPTY, LAST)], "epoch_rule",
        [row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID)],
    ),
    Pair(
        "a second commit with another epoch", 2,
        [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(PREPARE_COMMIT, 2)], "illegal_transition",
        [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(PREPARE_COMMIT, 1)],
    ),
    Pair(
        "prepare lists less", 0,
        [INIT, row(ONGOING, 0, partitions="a+b"), row(PREPARE_COMMIT, 0, partitions="a")],
        "partition_set_shrank",
        [INIT, row(ONGOING, 0, partitions="a+b"), row(PREPARE_COMMIT, 0, partitions="a+b")],
    ),
    Pair(
        "timeout changes while prepared", 0,
        [INIT, BEGIN, row(PREPARE_COMMIT, 0, txn_timeout_ms=1)], "timeout_changed",
        [INIT, row(EMPTY, 1, txn_timeout_ms=1), row(ONGOING, 1, txn_timeout_ms=1)],
    ),
    Pair(
        "Dead is on disk", 0,
        [INIT, row(DEAD)], "impossible_state_on_disk", [INIT, row(TOMBSTONE)],
    ),
    Pair(
        "PrepareEpochFence is on disk", 0,
        [INIT, BEGIN, row(FENCE, 1)], "impossible_state_on_disk",
        [INIT, BEGIN, row(PREPARE_ABORT, 1)],
    ),
    Pair(
        "Empty lists partitions", 0,
        [INIT, BEGIN, *ABORT, row(EMPTY, 1, partitions="a")], "impossible_state_on_disk",
        [INIT, BEGIN, *ABORT, row(EMPTY, 1)],
    ),
]  # fmt: skip


@pytest.mark.parametrize("pair", PAIRS, ids=lambda pair: pair.name)
def test_a_violation_is_found_at_its_record_and_not_in_its_twin(pair: Pair) -> None:
    last = len(pair.illegal) - 1
    is_first = pair.illegal[0].epoch == HIGH
    history = replay(pair.illegal, pair.version, is_complete=not is_first)
    assert list_violations(history) == [(last, pair.rule)]
    assert history.steps[last].explanation
    assert list_violations(replay(pair.twin, pair.version)) == []


LATER_NEW_ID = row(EMPTY, wait_ms=2_000, **NEW_ID)
AT_LAST_EPOCH = [row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_COMMIT, LAST)]


@pytest.mark.parametrize(
    ("version", "rows", "rule"),
    [
        (0, [INIT, BEGIN, row(PREPARE_COMMIT, partitions="a+b")], "partition_set_shrank"),
        (0, [INIT, BEGIN, row(PREPARE_ABORT, 2)], None),
        (2, [INIT, BEGIN, row(PREPARE_ABORT, 2, **NEW_ID)], "epoch_rule"),
        (0, [INIT, BEGIN, row(ONGOING, **NEW_ID)], "epoch_rule"),
        (0, [INIT, BEGIN, row(PREPARE_COMMIT), row(COMPLETE_COMMIT, **NEW_ID)], "epoch_rule"),
        (0, AT_LAST_EPOCH, None),
        (0, [INIT, row(ONGOING, partitions="a+b"), row(ONGOING, wait_ms=2_000)], None),
        (2, [*AT_LAST_EPOCH, row(COMPLETE_COMMIT, 0)], "epoch_rule"),
        (2, [*AT_LAST_EPOCH, row(COMPLETE_COMMIT, 1, **NEW_ID)], "epoch_rule"),
        (0, [INIT, row(PREPARE_COMMIT, wait_ms=2_000)], "illegal_transition"),
        (2, [*AT_LAST_EPOCH, row(COMPLETE_COMMIT, LAST, wait_ms=2_000)], "forgotten_producer_id"),
        (2, [*AT_LAST_EPOCH, row(COMPLETE_COMMIT, 0, **NEW_ID)], None),
        (2, [*AT_LAST_EPOCH[:2], row(PREPARE_ABORT, LAST), row(COMPLETE_ABORT, LAST)], None),
        (0, [INIT, BEGIN, LATER_NEW_ID], "forgotten_producer_id"),
        (0, [INIT, BEGIN, row(PREPARE_COMMIT), LATER_NEW_ID], "forgotten_producer_id"),
        (0, [*AT_LAST_EPOCH[:2], LATER_NEW_ID], None),
        (0, [INIT, BEGIN, row(EMPTY, 1, wait_ms=2_000)], None),
    ],
)
def test_the_limits_of_the_rules(version: int, rows: list[Row], rule: str | None) -> None:
    assert list_violations(replay(rows, version)) == ([(len(rows) - 1, rule)] if rule else [])


def test_compaction_explains_a_new_producer_id_during_a_transaction() -> None:
    history = replay([INIT, BEGIN, LATER_NEW_ID], frontier=2, is_complete=False)
    assert list_violations(history) == []


SHRUNK = [INIT, row(ONGOING, 0, partitions="a+b"), row(ONGOING, 0, partitions="a")]


@pytest.mark.parametrize("pair", PAIRS, ids=lambda pair: pair.name)
def test_a_step_across_the_frontier_is_not_judged(pair: Pair) -> None:
    actual = list_violations(replay(pair.illegal, pair.version, frontier=99, is_complete=False))
    always = [(len(pair.illegal) - 1, pair.rule)]
    assert actual == (always if pair.rule == "impossible_state_on_disk" else [])


def test_a_partition_set_may_only_grow() -> None:
    assert list_violations(replay(SHRUNK)) == [(2, "partition_set_shrank")]
    grown = [INIT, row(ONGOING, 0, partitions="a"), row(ONGOING, 0, partitions="a+b")]
    assert list_violations(replay(grown)) == []


def test_a_tombstone_below_the_frontier_is_no_evidence() -> None:
    rows = [row(TOMBSTONE), BEGIN]
    assert list_violations(replay(rows, frontier=1, is_complete=False)) == []
    assert list_violations(replay(rows, frontier=0, is_complete=False)) == [
        (1, "illegal_transition")
    ]


@pytest.mark.parametrize("state", [-1, 8, 100])
def test_an_unknown_state_is_a_violation(state: int) -> None:
    assert (1, "impossible_state_on_disk") in list_violations(replay([INIT, row(state), BEGIN]))
    assert list_violations(replay([row(state), BEGIN]))


def test_an_epoch_that_jumps_under_version_0_is_kafka_9666() -> None:
    rows = [INIT, BEGIN, row(PREPARE_ABORT, 4), row(COMPLETE_ABORT, 4)]
    assert list_violations(replay(rows)) == []


LEGAL = {
    "commit": (0, [INIT, BEGIN, *COMMIT], ["init", "add_partitions", "client_commit", "complete"]),
    "abort": (0, [INIT, BEGIN, *ABORT], ["init", "add_partitions", "client_abort", "complete"]),
    "partitions are added one by one": (
        0, [INIT, BEGIN, row(ONGOING, 0, partitions="a+b"), row(PREPARE_ABORT, 0, partitions="a+b")],
        ["init", "add_partitions", "add_partitions", "client_abort"],
    ),
    "an instance comes back": (
        0, [INIT, BEGIN, *COMMIT, row(EMPTY, 1), row(EMPTY, 1)],
        ["init", "add_partitions", "client_commit", "complete", "init_again", "init_retry"],
    ),
    "fence": (
        0, [INIT, BEGIN, row(PREPARE_ABORT, 1), row(COMPLETE_ABORT, 1), row(EMPTY, 2)],
        ["init", "add_partitions", "fence", "complete", "init_again"],
    ),
    "timeout": (
        0, [INIT, BEGIN, row(PREPARE_ABORT, 1, wait_ms=TIMEOUT_MS + 3), row(COMPLETE_ABORT, 1)],
        ["init", "add_partitions", "timeout", "complete"],
    ),
    "version 1 as version 0": (
        1, [INIT, BEGIN, *COMMIT, BEGIN, row(PREPARE_ABORT, 1), row(COMPLETE_ABORT, 1)],
        ["init", "add_partitions", "client_commit", "complete", "add_partitions", "fence",
         "complete"],
    ),
    "version 2": (
        2, [INIT, BEGIN, row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 1), row(ONGOING, 1)],
        ["init", "add_partitions", "client_commit", "complete", "add_partitions"],
    ),
    "timeout under version 2": (
        2, [INIT, BEGIN, row(PREPARE_ABORT, 1, wait_ms=TIMEOUT_MS), row(COMPLETE_ABORT, 1)],
        ["init", "add_partitions", "timeout", "complete"],
    ),
    "abort of a transaction that wrote nothing": (
        2, [INIT, row(PREPARE_ABORT, 1, partitions=""), row(COMPLETE_ABORT, 1),
            row(PREPARE_ABORT, 2, partitions=""), row(COMPLETE_ABORT, 2)],
        ["init", "empty_abort", "complete", "empty_abort", "complete"],
    ),
    "expiry and a new life": (
        0, [INIT, row(TOMBSTONE), row(EMPTY, 0, **NEW_ID)], ["init", "expiry", "init"],
    ),
    "epochs are used up": (
        0, [INIT, row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID)],
        ["init", "init_again", "epoch_exhausted"],
    ),
    "fence with the last epoch": (
        0, [INIT, row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_ABORT, HIGH + 1),
            row(COMPLETE_ABORT, HIGH + 1), row(EMPTY, 0, **NEW_ID)],
        ["init", "init_again", "add_partitions", "fence", "complete", "epoch_exhausted"],
    ),
    "version 2 rotates the producer id with Complete*": (
        2, [INIT, row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_COMMIT, HIGH + 1),
            row(COMPLETE_COMMIT, 0, **NEW_ID), row(ONGOING, 0, **NEW_ID)],
        ["init", "init_again", "add_partitions", "client_commit", "complete", "add_partitions"],
    ),
    "timeout is changed by InitProducerId": (
        0, [INIT, row(EMPTY, 1, txn_timeout_ms=5), row(ONGOING, 1, txn_timeout_ms=5)],
        ["init", "init_again", "add_partitions"],
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", LEGAL)
def test_the_cause_of_each_record(name: str) -> None:
    version, rows, expected = LEGAL[name]
    history = replay(rows, version)
    assert list_violations(history) == []
    assert list_causes(history) == expected
    assert set(expected) <= set(STEP_CAUSES)


LATE = {"wait_ms": 2_000}
FAILED = {
    "Prepare* written twice": [INIT, BEGIN, row(PREPARE_COMMIT), *COMMIT],
    "Complete* written twice": [INIT, BEGIN, *COMMIT, row(COMPLETE_COMMIT)],
    "PrepareCommit replaced by PrepareAbort": [
        INIT, BEGIN, row(PREPARE_COMMIT), row(PREPARE_ABORT, 1), row(COMPLETE_ABORT, 1)
    ],
    "PrepareAbort twice, the second with epoch + 1": [
        INIT, BEGIN, row(PREPARE_ABORT), row(PREPARE_ABORT, 1), row(COMPLETE_ABORT, 1)
    ],
    "Ongoing written twice": [INIT, BEGIN, BEGIN, *COMMIT],
}  # fmt: skip
TAKEN_BACK = {
    "a partition whose append failed": [
        INIT, BEGIN, row(ONGOING, 0, partitions="a+b"), row(PREPARE_ABORT, 0, **LATE),
        row(COMPLETE_ABORT),
    ],
    "another partition instead": [
        INIT, BEGIN, row(ONGOING, 0, partitions="a+b"),
        row(ONGOING, 0, partitions="a+c", **LATE),
    ],
    "a decision, and the transaction goes on": [
        INIT, BEGIN, row(PREPARE_COMMIT), row(ONGOING, 0, partitions="a+b", **LATE)
    ],
}  # fmt: skip


@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.parametrize("name", FAILED)
def test_a_failed_append_is_no_violation(name: str, version: int) -> None:
    history = replay(FAILED[name], version)
    assert list_violations(history) == []
    assert list_causes(history).count("repeated_append") == 1
    assert len(history.transactions) == 1


LIVES_ON = {
    "a tombstone, and the id lives on": [INIT, BEGIN, *COMMIT, row(TOMBSTONE), row(ONGOING, 0, **LATE)],
    "two tombstones": [INIT, row(TOMBSTONE), row(TOMBSTONE, 0, **LATE), row(ONGOING, 0, **LATE)],
    "a tombstone before another instance": [INIT, row(TOMBSTONE), row(EMPTY, 1, **LATE)],
}  # fmt: skip


@pytest.mark.parametrize("name", LIVES_ON)
def test_an_id_outlives_a_tombstone_whose_append_failed(name: str) -> None:
    assert list_violations(replay(LIVES_ON[name])) == []


@pytest.mark.parametrize("later", [row(ONGOING, 0, **NEW_ID, **LATE), row(ONGOING)])
def test_after_a_tombstone_an_id_begins_anew(later: Row) -> None:
    """The tombstone cannot have failed if another producer id follows, or if the same one follows at once."""
    assert list_violations(replay([INIT, row(TOMBSTONE), later])) == [(2, "illegal_transition")]


@pytest.mark.parametrize("name", TAKEN_BACK)
def test_an_append_can_have_failed_only_after_a_wait(name: str) -> None:
    assert list_violations(replay(TAKEN_BACK[name])) == []
    rows = [step._replace(wait_ms=10) for step in TAKEN_BACK[name]]
    actual = list_violations(replay(rows))
    assert [at for at, _ in actual] == [3]


def test_the_last_prepare_is_the_outcome() -> None:
    replaced = replay(FAILED["PrepareCommit replaced by PrepareAbort"]).transactions[0]
    assert (replaced.outcome, replaced.prepare_epoch, replaced.state) == (0, 1, COMPLETE_ABORT)
    assert replaced.prepare_offset == 3
    twice = replay(FAILED["Prepare* written twice"]).transactions[0]
    assert (twice.outcome, twice.prepare_offset) == (1, 3)
    assert (
        twice.prepare_ms == replay(FAILED["Prepare* written twice"][:3]).transactions[0].prepare_ms
    )


def test_a_decision_whose_append_failed_is_taken_back() -> None:
    (transaction,) = replay(TAKEN_BACK["a decision, and the transaction goes on"]).transactions
    assert (transaction.state, transaction.outcome, transaction.prepare_ms) == (ONGOING, None, None)


def test_a_new_instance_makes_a_fence_only_of_the_version_2_abort_just_before_it() -> None:
    aborted = [INIT, BEGIN, row(PREPARE_ABORT, 1), row(COMPLETE_ABORT, 1)]
    for version, rows in (
        (0, [INIT, BEGIN, *ABORT, row(EMPTY, 1)]),
        (2, [*aborted, row(ONGOING, 1)]),
        (2, [*aborted, row(TOMBSTONE), row(EMPTY, **NEW_ID)]),
    ):
        assert replay(rows, version).transactions[0].cause == "client_abort"


def test_a_bumped_commit_raises_the_version_of_its_transaction() -> None:
    history = replay([INIT, BEGIN, row(PREPARE_COMMIT, 1)], version=1)
    assert list_violations(history) == []
    assert history.transactions[0].transaction_version == 2


def test_a_partition_whose_append_failed_is_not_in_the_transaction() -> None:
    (transaction,) = replay(TAKEN_BACK["a partition whose append failed"]).transactions
    assert list(transaction.partitions) == ["a\x000"]


@pytest.mark.parametrize("attempts", [1, 2, 3])
def test_a_failed_first_append_begins_no_transaction(attempts: int) -> None:
    again = [row(ONGOING, 0, **LATE)] * (attempts - 1)
    history = replay([INIT, BEGIN, *again, row(EMPTY, 1, **LATE)])
    assert list_violations(history) == []
    assert history.transactions == []


def test_the_wait_for_followers_is_a_second() -> None:
    for wait_ms, expected in ((1_000, []), (999, [(2, "illegal_transition")])):
        assert list_violations(replay([INIT, BEGIN, row(EMPTY, 1, wait_ms=wait_ms)])) == expected
