"""The ranges of compared input, against plain sets of offsets."""

import random

from pipeline.applications.by_id.account.results.compared_ranges import (
    MAX_RANGES,
    add_range,
    list_outside,
    select_inside,
)


def list_offsets(ranges):
    return [offset for start, end in ranges for offset in range(start, end)]


def test_the_ranges_hold_exactly_what_was_added():
    rng = random.Random(0)
    for _ in range(200):
        *added, asked = (range(rng.randrange(30), rng.randrange(30)) for _ in range(5))
        ranges = []
        for offsets in added:
            ranges = add_range(ranges, offsets)
        compared = set().union(*added)
        assert list_offsets(ranges) == sorted(compared)
        assert list_offsets(select_inside(ranges, asked)) == sorted(compared & set(asked))
        outside = [offset for part in list_outside(ranges, asked) for offset in part]
        assert outside == sorted(set(asked) - compared)


def test_only_gaps_use_up_the_ranges_and_the_oldest_are_forgotten():
    gapless, with_gaps = [], []
    for night in range(MAX_RANGES + 1):
        gapless = add_range(gapless, range(night, night + 1))
        with_gaps = add_range(with_gaps, range(2 * night, 2 * night + 1))
    assert gapless == [(0, MAX_RANGES + 1)]
    assert list_offsets(with_gaps) == list(range(2, 2 * MAX_RANGES + 1, 2))
