"""A task replays a transactional id with many records in rounds, and its rows do not depend on them."""

from dataclasses import asdict

import pyarrow as pa
import pytest

from pipeline.replay.coverage import CoordinatorLog
from pipeline.silver import arrow_shuffle, coordinator_rows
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


def start_replay():
    """Returns the packs that the task has not taken yet and its output, both as iterators."""
    histories = {"early": [INIT, BEGIN], "hot": FENCED_OFTEN, "warm": FENCED_OFTEN[:9]}
    records = [
        asdict(record) | {"transactional_id": name, "replica_id": 1}
        for name, rows in histories.items()
        for record in reversed(build_records(rows, version=2))
    ]
    table = pa.Table.from_pylist(records).rename_columns(coordinator_rows.BRONZE_NAMES)
    job = coordinator_rows.make_job({1: CoordinatorLog(0, 0, None, 0, True)}, {}, 1)
    packs = [pack for _, pack in arrow_shuffle.split_into_packs(job.sources[0].route(table))]
    arriving = iter(sorted(packs, key=lambda pack: pack.place))
    return arriving, job.function(job.shares[0], arriving)


def sort_rows(batches):
    return sorted(pa.Table.from_batches(batches).to_pylist(), key=repr)


@pytest.mark.parametrize("size", [1, 3, 7])
def test_rounds_and_slices_give_the_same_rows_without_holding_all_records(monkeypatch, size):
    expected = sort_rows(start_replay()[1])
    assert sum(output["cause"] == "fence" for output in expected) == 11
    for name in ("WINDOW_OFFSETS", "ROUND_ROWS", "SLICE_ROWS"):
        monkeypatch.setattr(coordinator_rows, name, size)
    assert sort_rows(start_replay()[1]) == expected
    arriving, batches = start_replay()
    next(batch for batch in batches if batch["kind"][0].as_py() == "transaction")
    assert len(list(arriving)) >= 3
