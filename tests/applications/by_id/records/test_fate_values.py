"""The fates of the comparison share one column."""

from typing import get_args

from pipeline.applications.by_id.fates import Fate


def test_no_two_fates_have_the_same_value():
    values = [fate.value for kind in get_args(Fate) for fate in kind.__members__.values()]
    assert len(values) == len(set(values)) > 0
