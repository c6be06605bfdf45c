"""One table of cases for both forms of the rule that a batch has the outcome of its producer's next marker."""

import numpy as np
import pytest

from pipeline.replay.columns import HIGH
from pipeline.replay.next_marker import (
    OPEN,
    UNKNOWN,
    BatchHeaders,
    OutcomeTracker,
    find_unknown_below,
    format_next_marker,
)
from tests.support.builders import ABORT, COMMIT

CASES = {
    "d1 d1 C1": [COMMIT, COMMIT],
    "d1 A1 d1 C1 d1": [ABORT, COMMIT, OPEN],
    "d1 d2 A2 C1": [COMMIT, ABORT],
    "d1 C2": [OPEN],
    "C1 d1": [OPEN],
    "d1 A1 C1": [ABORT],
    "d1 E1": [UNKNOWN],
    "d1 E1 d1 C1": [UNKNOWN, COMMIT],
    "d1 E1 d1 A1": [UNKNOWN, ABORT],
    "d1 E2 A1": [ABORT],
}
"""Data, COMMIT, ABORT or an emptied marker, each with its producer. The values are the outcomes of the data."""


def list_rows(history, null):
    types = {"C": int(COMMIT), "A": int(ABORT)}
    return [
        (offset, offset, int(kind != "E"), int(producer), True, kind != "d", types.get(kind, null))
        for offset, (kind, producer) in enumerate(history.split())
    ]


@pytest.mark.parametrize("step", [1, 2, 10])
@pytest.mark.parametrize("history", CASES)
def test_arrays_in_steps_of_any_size(history, step):
    rows, tracker, outcomes = np.array(list_rows(history, -1)), OutcomeTracker(), {}
    for start in range(0, len(rows), step):
        result = tracker.add(BatchHeaders(*rows[start : start + step].T))
        outcomes.update(zip(result.batches.base_offset, result.outcome))
    assert list(outcomes.values()) == CASES[history]
    assert len(tracker.open_batches.base_offset) == CASES[history].count(OPEN)


@pytest.mark.parametrize(
    ("gaps", "unknown_below"),
    [
        ([], [0, 0, 0]),
        ([(1, 2)], [2, 0, 0]),
        ([(1, 2), (3, 4)], [4, 0, 0]),
        ([(6, 10)], [0, 0, 0]),
        ([(16, 17), (12, 13)], [0, 13, 17]),
        ([(0, 13)], [5, 13, 0]),
    ],
)
def test_a_gap_affects_only_the_transactions_that_were_open_there(gaps, unknown_below):
    first_offsets, ended_at = np.array([(0, 5), (10, 15), (14, HIGH)]).T
    assert find_unknown_below(first_offsets, ended_at, gaps).tolist() == unknown_below


def test_spark(spark):
    rows = [(history, 0, *row) for history in CASES for row in list_rows(history, None)]
    batches = spark.createDataFrame(rows, ["history", "max_timestamp_ms", *BatchHeaders._fields])
    ended = batches.selectExpr("*", f"{format_next_marker('history')} AS marker")
    outcomes = {history: [] for history in CASES}
    for row in ended.where("NOT is_control").orderBy("base_offset").collect():
        outcome = row.marker.type if row.marker else OPEN
        outcomes[row.history].append(UNKNOWN if outcome is None else outcome)
    assert outcomes == CASES
