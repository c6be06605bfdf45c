"""A task replays a transactional id with many records in slices, and its rows do not depend on them."""

from dataclasses import asdict

import pyarrow as pa
import pytest

from pipeline.coverage.log_coverage import CoordinatorLog
from pipeline.silver import coordinator_rows
from tests.unit.replay.histories import (
    BEGIN,
    COMPLETE_ABORT,
    EMPTY,
    INIT,
    ONGOING,
    PREPARE_ABORT,
    build_records,
    row,
)

FENCED_OFTEN = [
    step
    for epoch in range(0, 20, 2)
    for step in (
        row(EMPTY, epoch),
        row(ONGOING, epoch),
        row(PREPARE_ABORT, epoch + 1),
        row(COMPLETE_ABORT, epoch + 1),
    )
]


def start_replay(size):
    """Returns the Arrow batches that the task has not taken yet and its output, both as iterators."""
    histories = {"early": [INIT, BEGIN], "hot": FENCED_OFTEN, "warm": FENCED_OFTEN[:9]}
    records = [
        asdict(record) | {"transactional_id": name, "replica_id": 1}
        for name, rows in histories.items()
        for record in build_records(rows, version=2)
    ]
    arriving = iter(pa.Table.from_pylist(records).to_batches(size))
    logs = {1: CoordinatorLog(0, 0, None, 0, True)}
    return arriving, coordinator_rows.replay_records(logs, arriving)


def sort_rows(batches):
    return sorted(pa.Table.from_batches(batches).to_pylist(), key=repr)


@pytest.mark.parametrize("size", [1, 3, 7])
def test_slices_give_the_same_rows_without_holding_all_records(monkeypatch, size):
    expected = sort_rows(start_replay(None)[1])
    assert sum(output["cause"] == "fence" for output in expected) == 11
    assert sort_rows(start_replay(size)[1]) == expected
    arriving, batches = start_replay(size)
    next(batch for batch in batches if batch["kind"][0].as_py() == "transaction")
    assert len(list(arriving)) >= 3
    monkeypatch.setattr(coordinator_rows, "SLICE_ROWS", size)
    assert sort_rows(start_replay(None)[1]) == expected
