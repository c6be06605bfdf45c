"""A surplus and the next night's shortfall are no fault if the cleaner ran during the copy between them."""

from types import SimpleNamespace

import pytest

from pipeline.applications.by_count.declared.stretch_sums import Move
from pipeline.applications.by_count.declared.stretches import find_stale_positions

SETTLED_MS = 100


@pytest.mark.parametrize(
    ("differences", "compacted_ms", "uncounted"),
    [
        ([2], 101, [0]),
        ([2, -2], 101, [0, 1]),
        ([2, -3], 101, [0]),
        ([2, 0], 101, []),
        ([0, -2], 101, []),
        ([2, -2], SETTLED_MS, []),
    ],
)
def test_which_stretches_are_not_counted(differences, compacted_ms, uncounted):
    stretches = [
        SimpleNamespace(
            sums=SimpleNamespace(night=night, compacted_ms=compacted_ms, moves=[]),
            difference=difference,
            is_new=night == len(differences) - 1,
        )
        for night, difference in enumerate(differences)
    ]
    assert find_stale_positions(stretches, lambda night: SETTLED_MS) == uncounted


@pytest.mark.parametrize(
    ("moved", "age_ms", "uncounted"), [([1], 1700, [1]), ([0, 1, 2], 1700, []), ([1], 600_000, [])]
)
def test_the_cleaner_may_have_left_only_an_older_commit_of_another_partition(
    moved, age_ms, uncounted
):
    def make_stretch(night, partitions, difference):
        moves = [Move("ledger", partition, 0, 9, None) for partition in partitions]
        sums = SimpleNamespace(night=night, compacted_ms=1, moves=moves)
        return SimpleNamespace(sums=sums, difference=difference, is_new=night == 1)

    stretches = [make_stretch(0, [0, 1, 2], 0), make_stretch(1, moved, 11)]
    assert find_stale_positions(stretches, lambda night: age_ms) == uncounted
