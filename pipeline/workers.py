"""Runs plain functions as Spark tasks during an audit, and in this process at any other time.

Code that plans the input or counts rows is thereby written once. It scales with the cluster in an audit, and it needs
no JVM in `doctor`, `gate`, `report` and tests.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from operator import itemgetter
from typing import Any, TypeVar

from pipeline.errors import AuditError

Item = TypeVar("Item")
Share = TypeVar("Share")
Result = TypeVar("Result")

_TASKS_PER_JOB = 32
"""The driver holds the results of one job at a time. A cluster with many cores gets larger jobs."""

_spark_context: Any = None


@contextmanager
def use_spark(spark_context: Any) -> Iterator[None]:
    """Inside the block, `run_tasks` of every thread sends its work to this `SparkContext`."""
    global _spark_context
    _spark_context = spark_context
    try:
        yield
    finally:
        _spark_context = None


def is_distributed(shares: Sequence[Any]) -> bool:
    """Whether these shares would go to Spark. A single one is done here sooner than a job starts."""
    return _spark_context is not None and len(shares) > 1


def run_tasks(function: Callable[[Share], Result], shares: Sequence[Share]) -> Iterator[Result]:
    """Calls a function for each share of some work, and yields the results in the order of the shares.

    Every task receives the function with all that it refers to, but only its own share. Whatever grows with the input
    therefore belongs in the shares. A share should be worth a second or more, and its result should be small.
    """
    if not is_distributed(shares):
        yield from map(function, shares)
        return

    def run_task(share: Share) -> Result | AuditError:
        try:
            return function(share)
        except AuditError as error:
            return error  # raised again below; Spark would turn it into a Java stack trace

    context = _spark_context
    while shares:
        count = min(len(shares), max(_TASKS_PER_JOB, 2 * context.defaultParallelism))
        for result in context.parallelize(shares[:count], count).map(run_task).collect():
            if isinstance(result, AuditError):
                raise result
            yield result
        shares = shares[count:]


def run_shuffle(
    divide: Callable[[Share], Iterable[tuple[int, Any]]],
    shares: Sequence[Share],
    combine: Callable[[list[Any]], Iterable[Result]],
    *,
    in_spark: bool,
) -> list[Result]:
    """Divides each share into numbered parts, and combines all parts that have the same number."""
    if in_spark:
        grouped = _spark_context.parallelize(shares, len(shares)).flatMap(divide)
        grouped = grouped.groupByKey(len(shares), partitionFunc=int)
        return list(grouped.flatMap(lambda group: combine(list(group[1]))).collect())
    parts: dict[int, list[Any]] = {}
    for share in shares:
        for number, part in divide(share):
            parts.setdefault(number, []).append(part)
    return [result for number in sorted(parts) for result in combine(parts[number])]


def balance(items: Sequence[Item], costs: Sequence[int], share_count: int) -> list[list[Item]]:
    """Divides items into at most so many shares of similar cost. A huge item is alone in one of the first shares."""
    loads = [(0, number) for number in range(min(share_count, len(items)))]
    shares: list[list[Item]] = [[] for _ in loads]
    for cost, item in sorted(zip(costs, items, strict=True), key=itemgetter(0), reverse=True):
        load, number = loads[0]
        heapq.heapreplace(loads, (load + max(cost, 1), number))
        shares[number].append(item)
    return shares
