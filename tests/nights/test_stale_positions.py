"""A surplus and the next night's shortfall are no fault if the cleaner ran during the copy between them."""

from types import SimpleNamespace

import pytest

from pipeline.detect.applications.declared.stretches import find_stale_positions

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
            sums=SimpleNamespace(night=night, compacted_ms=compacted_ms),
            difference=difference,
            is_new=night == len(differences) - 1,
        )
        for night, difference in enumerate(differences)
    ]
    assert find_stale_positions(stretches, lambda night: SETTLED_MS) == uncounted
