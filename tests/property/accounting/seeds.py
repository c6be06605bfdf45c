"""The seeds that CI plays, and how a set of seeds is divided into clusters."""

from collections.abc import Iterable

from pipeline.model.grouping import group_rows
from tests.property.accounting.plans import SEEDS_PER_CLUSTER, draw_plan

CI_NIGHT_COUNT = 2
CI_SEEDS = (
    *(1407, 5012, 5602, 6008, 8618, 13615, 14413, 19212, 22209, 25217, 27013, 27206, 29216, 32014),
    *(4436, 5021, 12624, 32835, 35833),
    *(1295, 29095, 34097),
    *(7017, 7030, 7036, 31201, 40017, 541406),
)
"""Three clusters. Each hardship meets a fault that it can hide, or a healthy system. The last row has rare mixes."""
_ASKED_INTERVAL = 25

Seeds = tuple[int, ...]


def divide(seeds: Iterable[int]) -> list[Seeds]:
    """Returns as few clusters as the modes allow."""
    by_mode = group_rows(seeds, lambda seed: draw_plan(seed).mode)
    return [
        tuple(own[start : start + SEEDS_PER_CLUSTER])
        for own in by_mode.values()
        for start in range(0, len(own), SEEDS_PER_CLUSTER)
    ]


def divide_fresh(first_seed: int, count: int) -> list[Seeds]:
    """Some seeds get a cluster of their own, so that the run is asked about their records."""
    seeds = range(first_seed, first_seed + count)
    alone = seeds[_ASKED_INTERVAL - 1 :: _ASKED_INTERVAL]
    return divide(seed for seed in seeds if seed not in alone) + [(seed,) for seed in alone]
