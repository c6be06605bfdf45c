"""Spreads the partitions over Spark's tasks."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pipeline.storage import workers
from pipeline.storage.workers import Item, Result

_SHARES_PER_CORE = 3


def run_balanced(
    function: Callable[[Item], Result], items: Sequence[Item], costs: Sequence[int], core_count: int
) -> list[Result]:
    shares = workers.balance(items, costs, core_count * _SHARES_PER_CORE)
    if len(shares) == 1:
        shares.append([])  # A single share would stay in the driver.
    by_share = workers.collect_tasks(lambda share: list(map(function, share)), shares)
    return [result for results in by_share for result in results]
