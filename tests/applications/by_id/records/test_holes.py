"""Where the last hole of the offsets 10 to 19 ends."""

from types import SimpleNamespace

import numpy as np
import pytest

from pipeline.applications.by_id.read.topics.holes import HoleFinder


@pytest.mark.parametrize(
    ("batches", "last_offset"),
    [
        ([(10, 14, 5), (15, 19, 5)], None),
        ([(0, 1, 1), (8, 22, 15), (30, 30, 1)], None),
        ([(15, 19, 5)], 14),
        ([(10, 10, 1), (12, 12, 1), (15, 19, 5)], 14),
        ([(10, 14, 4), (15, 19, 5)], 14),
        ([(10, 14, 5), (25, 25, 1)], 19),
        ([], 19),
    ],
)
@pytest.mark.parametrize("chunk_count", [1, 3])
def test_the_last_hole(batches, last_offset, chunk_count):
    finder = HoleFinder(range(10, 20))
    for chunk in np.array_split(np.array(batches, np.int64).reshape(-1, 3), chunk_count):
        bases, lasts, counts = chunk.T
        finder.add(SimpleNamespace(base_offset=bases, last_offset=lasts, records_count=counts))
    assert finder.find_last_offset() == last_offset
