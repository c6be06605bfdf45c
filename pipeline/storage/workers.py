"""Runs plain functions as Spark tasks during an audit, and in this process at any other time.

Code that plans the input or filters stored rows is thereby written once. It scales with the cluster in an audit, and
it needs no JVM in `doctor`, `gate`, `report` and tests.
"""

import heapq
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from operator import itemgetter
from typing import Any, Protocol


class Engine(Protocol):
    """Runs tasks elsewhere; `pipeline.spark.tasks` has Spark's."""

    def map[Share, Result](
        self, function: Callable[[Share], Result], shares: Sequence[Share]
    ) -> Iterator[Result]:
        """Runs one job with a task for each share, and yields the results in the order of the shares."""


_TASKS_PER_WAVE = 32
"""A cluster with many cores gets larger waves."""

_engine: Engine | None = None
_count_cores: Callable[[], int] | None = None
_has_speculation = False


@contextmanager
def use_engine(
    engine: Engine, *, count_cores: Callable[[], int] | None = None, with_speculation: bool = False
) -> Iterator[None]:
    """Inside the block, `run_tasks` of every thread sends its work to this engine."""
    global _engine, _count_cores, _has_speculation
    _engine = engine
    _count_cores = count_cores
    _has_speculation = with_speculation
    try:
        yield
    finally:
        _engine = None
        _count_cores = None
        _has_speculation = False


def has_speculation() -> bool:
    """Whether two attempts of a task can run at once. Work that writes files of fixed names must then stay here."""
    return _has_speculation


def is_distributed(shares: Sequence[Any]) -> bool:
    """Whether these shares would go to Spark. A single one is done here sooner than a job starts."""
    return _engine is not None and len(shares) > 1


def run_tasks[Share, Result](
    function: Callable[[Share], Result], shares: Sequence[Share]
) -> Iterator[Result]:
    """Calls a function for each share of some work, and yields the results in the order of the shares.

    Every task receives the function with all that it refers to, but only its own share. Whatever grows with the input
    therefore belongs in the shares. A share should be worth a second or more, and its result should be small.
    A share may run more than once. The tasks run in waves, so that the driver holds only the results of one wave.
    """
    if _engine is not None and is_distributed(shares):
        return _run_in_waves(_engine, function, shares)
    return map(function, shares)


def _run_in_waves[Share, Result](
    engine: Engine, function: Callable[[Share], Result], shares: Sequence[Share]
) -> Iterator[Result]:
    size = _TASKS_PER_WAVE
    if _count_cores and len(shares) > size:
        size = max(size, 2 * _count_cores())
    for start in range(0, len(shares), size):
        yield from engine.map(function, shares[start : start + size])


def collect_tasks[Share, Result](
    function: Callable[[Share], Result], shares: Sequence[Share]
) -> list[Result]:
    """Does what `run_tasks` does, without waves. So a long share holds up no other, and all results come at once."""
    if _engine is not None and is_distributed(shares):
        return list(_engine.map(function, shares))
    return list(map(function, shares))


def balance[Item](
    items: Sequence[Item], costs: Sequence[int], share_count: int
) -> list[list[Item]]:
    """Divides items into at most so many shares of similar cost. A huge item is alone in one of the first shares."""
    loads = [(0, number) for number in range(min(share_count, len(items)))]
    shares: list[list[Item]] = [[] for _ in loads]
    for cost, item in sorted(zip(costs, items, strict=True), key=itemgetter(0), reverse=True):
        load, number = loads[0]
        heapq.heapreplace(loads, (load + max(cost, 1), number))
        shares[number].append(item)
    return shares
