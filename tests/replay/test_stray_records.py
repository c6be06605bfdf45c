"""Records count as a zombie's, or as outside a transaction, only if no transaction can have written them."""

import pytest

from pipeline.replay.markers.outcome import Basis
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.txn_judgement import Judgement, judge_txn
from tests.replay.facts import NOW
from tests.replay.hang_facts import ABORT, COMMIT, COMMIT_V2, LATE_WRITE, SKEW_MS, make_marker
from tests.replay.variations import change, vary

NOTHING = Judgement()
ZOMBIE = Judgement(zombie="after_fence")
LATER_EPOCH = Judgement(reason_code=Reason.LATER_EPOCH)
NOT_ADDED = Judgement(outside="partition_not_added")
AFTER_COMPLETION = Judgement(outside="after_completion")
SWALLOWED = Judgement(outside="swallowed")

MARKED = COMMIT._replace(status="present", has_marker=True, is_surely_marked=True)
CLOSED = change(LATE_WRITE, {"marker": make_marker("aligned", MARKED, ms=MARKED.complete_ms)})
CLOSED_BY_NEXT_EPOCH = change(CLOSED, {"marker.transaction.producer_epoch": 6})
STRAY_COMMIT = change(LATE_WRITE, {"marker": make_marker("unexpected")})

CASES = [
    *vary(
        "a transaction of the next epoch ended the records",
        CLOSED_BY_NEXT_EPOCH,
        ZOMBIE,
        ("two transactions lost their markers", "transactions", [COMMIT, ABORT], LATER_EPOCH),
        ("of their own epoch", "marker.transaction.producer_epoch", 5, NOTHING),
        ("an earlier epoch fences nobody", "marker.transaction.producer_epoch", 4, NOTHING),
        ("a lost marker leaves the same picture", "transactions", [COMMIT], LATER_EPOCH),
    ),
    *vary(
        "the next epoch ended the records of a lost abort",
        change(CLOSED_BY_NEXT_EPOCH, {"transactions": [ABORT]}),
        LATER_EPOCH,
        ("the match is only a guess", "marker.transaction.is_surely_marked", False, NOTHING),
    ),
    *vary(
        "all batches have one high epoch",
        change(
            CLOSED,
            {
                "min_epoch": 500,
                "max_epoch": 500,
                "owner.producer_epoch": 500,
                "marker.transaction.producer_epoch": 500,
            },
        ),
        NOTHING,
        ("the first one is of the fenced epoch", "min_epoch", 499, ZOMBIE),
    ),
    *vary(
        "no transaction wrote the batches of two epochs",
        change(STRAY_COMMIT, {"min_epoch": 4, "batch_count": 2}),
        NOT_ADDED._replace(zombie="after_fence"),
        (
            "a commit wrote the second one",
            "transactions",
            [COMMIT_V2._replace(added_ms=None)],
            ZOMBIE,
        ),
    ),
    *vary(
        "no transaction was running at the marker",
        STRAY_COMMIT,
        NOT_ADDED,
        ("only an earlier epoch has ended here", "max_epoch_before", 4, NOT_ADDED),
        ("this epoch has ended a transaction here", "max_epoch_before", 5, AFTER_COMPLETION),
        ("version 2 ends it with the next epoch", "max_epoch_before", 6, AFTER_COMPLETION),
    ),
    *vary(
        "a transaction was decided at the earliest time of the marker",
        change(
            STRAY_COMMIT,
            {"transactions": [MARKED], "marker.coordinator_time": (MARKED.prepare_ms, NOW + 60)},
        ),
        NOTHING,
        ("just before that", "transactions.0.prepare_ms", MARKED.prepare_ms - 1, NOT_ADDED),
    ),
    *vary(
        "the batch was appended before its transaction added the partition (KIP-890)",
        change(CLOSED, {"first_append_ms": NOW - SKEW_MS - 1}),
        SWALLOWED,
        ("the leader's clock may be further behind", "marker.ms", MARKED.complete_ms - 1, NOTHING),
        ("the leader's clock is ahead", "marker.ms", MARKED.complete_ms + 1, SWALLOWED),
        ("the Ongoing record was cleaned", "marker.transaction.added_ms", None, NOTHING),
        ("no CompleteCommit checks the clock", "marker.transaction.complete_ms", None, NOTHING),
    ),
    *vary(
        "the batch is early only within the clock skew",
        change(CLOSED, {"first_append_ms": NOW - SKEW_MS}),
        NOTHING,
        ("a late marker makes it no earlier", "marker.ms", MARKED.complete_ms + 500, NOTHING),
    ),
]


@pytest.mark.parametrize(("txn", "expected"), CASES)
def test_what_ended_records_are_accused_of(txn, expected):
    assert judge_txn(txn)._replace(reason=None) == expected


def test_a_stale_coordinator_log_can_accuse_the_first_batch_without_knowing_the_later_ones():
    result = judge_txn(change(LATE_WRITE, {"batch_count": 2, "coordinator.is_current": False}))
    assert (result.outside, result.outcome_basis) == ("partition_not_added", Basis.HISTORY_CUT)
