"""Partial results merge to what one pass over all rows gives."""

from collections import Counter

import numpy as np
import pyarrow as pa

from pipeline.storage import grouping
from schemas import silver


def test_groups_are_merged_across_pieces_and_shares(monkeypatch):
    monkeypatch.setattr(grouping, "_MERGE_ROWS", 3)
    offsets = np.random.default_rng(0).permutation(100).tolist()
    rows = pa.Table.from_pylist(
        [
            {"copy": offset % 2, "offset": offset, "state": None if offset == 99 else offset}
            for offset in offsets
        ]
    )

    def list_readers(*_, **__):
        shares = (range(0, 60, 5), (), range(60, 100, 5))
        return [[rows.slice(start, 5) for start in starts].copy for starts in shares]

    question = grouping.Grouping(
        ["copy"], sum=["offset"], min=["offset"], order=["-offset"], first=["state"]
    )
    (result,) = grouping.group_table(
        list_readers, silver.COORDINATOR_STEP, rows.column_names, question
    )
    assert result.to_pylist() == [
        {"copy": 0, "count": 50, "offset_sum": 2450, "offset_min": 0, "offset": 98, "state": 98},
        {"copy": 1, "count": 50, "offset_sum": 2500, "offset_min": 1, "offset": 99, "state": None},
    ]


def test_percentiles_of_a_histogram_are_exact():
    random, percents = np.random.default_rng(0), (0, 50, 95, 99, 100)
    for size in range(1, 200):
        values = random.integers(-5, 60, size)
        counts = Counter(values.tolist())
        histogram = pa.table({"ms": list(counts), "count": list(counts.values())})
        expected = np.percentile(values, percents).tolist()
        assert grouping.compute_percentiles(histogram, "ms", percents) == expected
