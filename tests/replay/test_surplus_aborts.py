"""An operator's abort among transactions that are too close together for the clocks."""

import random
from functools import partial

import pyarrow as pa
import pytest

from pipeline.replay.log_coverage import (
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.array_rows import to_columns
from pipeline.silver.producers.partition_rows import judge
from tests.replay.facts import NOW
from tests.replay.test_linear_time import EXPECTED, KEY, TXN
from tests.support.builders import ABORT, COMMIT, COMPLETE_ABORT, COMPLETE_COMMIT
from tests.support.counts import choose_count


def write(story, pause=lambda: 50, ahead_ms=0, version=0):
    """C and A are a commit and an abort, and c and a have no records. r repeats a marker, and ! is an operator's."""
    ms, epoch, txns, expected = NOW, 0, [], []
    for number, letter in enumerate(story):
        if story[number - 1 : number] != "!":
            added_ms = ms + 10
        ms += 1 if letter == "r" else pause()
        outcome = COMMIT if letter in "Cc" else txns[-1]["marker_type"] if letter == "r" else ABORT
        old_epoch = epoch
        if letter not in "r!":
            epoch += version == 2
            expected.append(EXPECTED | {
                "transaction_offset": 3 * number, "prepare_offset": 3 * number + 1, "complete_offset": 3 * number + 2,
                "added_ms": added_ms, "prepare_ms": ms - 3, "complete_ms": ms + 3, "outcome": outcome,
                "state": COMPLETE_COMMIT if outcome == COMMIT else COMPLETE_ABORT,
                "producer_epoch": old_epoch, "prepare_epoch": epoch, "transaction_version": version,
            })  # fmt: skip
        txns.append(TXN | {
            "first_offset": None if letter.islower() else 2 * number, "first_sequence": number,
            "owner_is_current": True,
            "first_append_ms": None, "min_epoch": old_epoch, "max_epoch": old_epoch, "marker_epoch": epoch,
            "marker_offset": 2 * number + 1, "marker_type": outcome, "marker_ms": ms + ahead_ms,
        })  # fmt: skip
    return txns, expected


def read_rows(rows):
    return to_columns(pa.Table.from_pylist(rows))


def find_accused(txns, expected, *, is_read=True, is_recreated=False):
    """Returns the places in the story of the markers that are said to have torn a commit."""
    frontier_ms = expected[0]["added_ms"] if expected[0]["transaction_offset"] > 3 else NEVER
    until_ms = expected[-1]["complete_ms"]
    log = CoordinatorCoverage(until_ms, frontier_ms, {}, is_read, until_ms)
    start = 0 if is_recreated else txns[0]["marker_offset"] - 1
    partition = PartitionCoverage(start, txns[-1]["marker_ms"], False)
    coverage = Coverage({KEY: partition}, {(0, 0): log}, {0: log}, Tolerances())
    columns = judge(KEY, *map(read_rows, (txns, expected)), coverage).txn_columns
    reasons = pa.array(columns.get("reason_code", [None] * len(txns))).to_pylist()
    return [
        txn["marker_offset"] // 2
        for txn, alignment, reason in zip(txns, columns["alignment"], reasons, strict=True)
        if reason == Reason.SURPLUS_ABORT or alignment in ("torn", "wrong_outcome", "unexpected")
    ]


@pytest.mark.parametrize("is_read", [True, False])
@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("pause_ms", [50, 5_000])
@pytest.mark.parametrize("story", ["C!CC", "C!c", "!C", "CA!CC", "C!CAC", "CAC!cAC"])
def test_an_abort_within_a_commit_is_found(story, pause_ms, version, is_read):
    logs = write(story, lambda: pause_ms, version=version)
    assert find_accused(*logs, is_read=is_read) == [story.index("!")]


@pytest.mark.parametrize("story", ["C!aC", "C!", "CArAC", "CaAC"])
def test_an_abort_that_tears_nothing_is_not_accused(story):
    assert not find_accused(*write(story))


def test_no_cut_of_a_healthy_history_is_accused():
    for seed in range(choose_count(usual=150, large=20_000, variable="AUDIT_CUTS")):
        rng = random.Random(seed)
        story = "CCC" + "".join(rng.choices("CAcar", [8, 3, 1, 1, 1], k=rng.randint(3, 40)))
        pauses = rng.choice([[20, 50], [20, 400, 3_000], [50, 20_000]])
        ahead_ms = rng.choice([0, rng.randint(-990, 990)])
        logs = write(story, partial(rng.choice, pauses), ahead_ms, rng.choice([0, 0, 2]))
        for rows in logs:
            del rows[: rng.choice([0, rng.randrange(2, len(rows))])]
            del rows[rng.choice([len(rows), rng.randint(1, len(rows))]) :]
        accused = find_accused(*logs, is_read=rng.random() < 0.5, is_recreated=rng.random() < 0.2)
        assert not accused, (seed, story)


def test_a_commit_whose_marker_may_be_cut_away_is_not_torn_by_later_markers():
    txns, expected = write("CCCAcC")
    assert not find_accused(txns[3:5], expected[:1])


def test_a_marker_before_the_history_of_a_stale_coordinator_tears_nothing():
    txns, expected = write("CCCCaCC")
    assert not find_accused(txns[:4], expected[3:], is_read=False)
