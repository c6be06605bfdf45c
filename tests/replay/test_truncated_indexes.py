"""A truncated index keeps its old entries after the new end until others are written over them."""

from typing import Any

import pytest

from pipeline.bronze.ingest.segment_stats import SegmentStats
from pipeline.wire.arrays import Chunk
from pipeline.wire.scan import scan
from pipeline.wire.sidecars.indexes import read_index
from tests.support import builders, log_layout
from tests.support.builders import NOW_MS

TRUNCATED_AT, END = 20, 60
KINDS = ("index", "timeindex")
TAIL = 48


def _log(epoch: int = 1) -> tuple[bytes, list[int]]:
    """Returns a log whose leader changed at offset 20, and where each batch begins."""
    batches = [
        builders.batch(
            offset,
            [builders.Rec(value=b"v" * (300 if offset < TRUNCATED_AT else 20))],
            timestamp_ms=NOW_MS + offset,
            partition_leader_epoch=epoch if offset >= TRUNCATED_AT else 0,
        )
        for offset in range(END)
    ]
    return b"".join(batches), [sum(map(len, batches[:at])) for at in range(END)]


def _problems(
    offsets: list[int],
    old: list[tuple[int, int]],
    *,
    zero_bytes: int = TAIL,
    epoch: int = 1,
    wrong: int = -1,
) -> list[Any]:
    """Returns what the log contradicts, for `.index` and `.timeindex` alike.

    Args:
        offsets: Entries that are as the broker would write them.
        old: Offsets of entries behind them, and how much later their batch began and was written.
        zero_bytes: What follows them.
        epoch: Leader epoch from offset 20 on.
        wrong: This one of `offsets` is off by a few bytes or ms.
    """
    log, starts = _log(epoch)
    entries = [
        (offset, starts[offset] + 7 * (at == wrong), 7 * (at == wrong))
        for at, offset in enumerate(offsets)
    ]
    entries += [(offset, starts[offset] + later, later) for offset, later in old]
    index = log_layout.offset_index([entry[:2] for entry in entries], zero_bytes=zero_bytes)
    times = log_layout.time_index(
        [(NOW_MS + offset + later, offset) for offset, _, later in entries], zero_bytes=zero_bytes
    )
    extent = SegmentStats(
        "t",
        0,
        [read_index(*index_file, 0) for index_file in zip(KINDS, (index, times), strict=True)],
    )
    for chunk in scan(lambda position, length: log[position : position + length], len(log)):
        assert isinstance(chunk, Chunk)
        extent.add(chunk.arrays)
    return [
        (problem.kind, problem.entry_count, problem.offset)
        for problem in extent.row("0.log", 0)["index_problems"]
    ]


@pytest.mark.parametrize(
    "old",
    [[(30, 11), (45, 11)], [(51, 11), (55, 13)]],
    ids=["offsets fall", "offsets go on rising"],
)
def test_old_entries_after_the_new_end_are_normal(old: list[tuple[int, int]]) -> None:
    assert _problems([5, 10, 25, 50], old) == []


def test_a_wrong_entry_before_right_ones_is_reported() -> None:
    assert _problems([5, 10, 25, 50], [(30, 11)], wrong=1) == [(kind, 1, 10) for kind in KINDS]


def test_an_index_that_was_trimmed_has_no_old_entries() -> None:
    assert _problems([5, 10, 50], [(55, 11)], zero_bytes=0) == [(kind, 1, 55) for kind in KINDS]


def test_a_log_of_the_first_leader_was_never_truncated() -> None:
    assert _problems([5, 10, 50], [(55, 11)], epoch=0) == [(kind, 1, 55) for kind in KINDS]
