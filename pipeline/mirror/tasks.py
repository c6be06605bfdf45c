"""Spreads the partitions over Spark's tasks. One task reads and aligns both logs, so no records are shuffled."""

from collections.abc import Callable, Sequence

from pipeline.bronze.ingest.tasks import BIN_BYTES, SHARES_PER_CORE
from pipeline.storage import workers


def run_balanced[Item, Result](
    function: Callable[[Item], Result],
    items: Sequence[Item],
    sizes: Sequence[int],
    core_count: int,
    max_tasks: int | None,
) -> list[Result]:
    """`sizes` are bytes. They count too, because executors may be added after the cores were counted."""
    count = max(core_count * SHARES_PER_CORE, sum(sizes) // BIN_BYTES)
    shares = workers.balance(items, sizes, max_tasks or count)
    if len(shares) == 1:
        shares.append([])  # A single share would stay in the driver.
    by_share = workers.collect_tasks(lambda share: list(map(function, share)), shares)
    return [result for results in by_share for result in results]
