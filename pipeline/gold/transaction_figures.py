"""The figures of `silver.transaction` and `silver.owner`: outcomes, latency and open transactions; ids and epochs."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.gold import figures
from pipeline.gold.figures import Epoch, Ids, LatencyBin, Outcome, Percentiles, Point
from pipeline.model.query import Query, Select
from pipeline.silver import times
from pipeline.silver.totals import TRANSACTION_TOTALS

_BUCKETS_MS = (
    1_000, 10_000, 60_000, 600_000, 3_600_000, 21_600_000, 86_400_000, 604_800_000, 2_592_000_000,
)  # fmt: skip
_MAX_BUCKETS = 60
_STRETCH_COUNT = 4096
"""Open transactions are counted in so many stretches of time side by side."""
_BUSIEST_IDS = 12
_MEASURED_MS = "if(latency_ms IS NULL, NULL, prepare_ms)"


class _Group(NamedTuple):
    """Transactions of one `bar` and outcome, of one `point`, of one `bin`, or `all`. `start_ms` is of the first two."""

    kind: str
    start_ms: int | None
    outcome: str | None
    transactions: int
    shortest_ms: int
    longest_ms: int
    latencies_ms: list[float]


_GROUPS = Query(
    _Group,
    f"""
    WITH histogram AS (
        SELECT ({times.DECIDED_MS}) div :bar_ms * :bar_ms AS bar, {times.OUTCOME} AS outcome,
            {_MEASURED_MS} div :point_ms * :point_ms AS point, latency_ms, count(*) AS transactions
        FROM {times.WITH_LATENCY} GROUP BY 1, 2, 3, 4
    ), keyed AS (
        SELECT stack(4, 'bar', bar, outcome, NULL, 'point', point, NULL, NULL, 'all', NULL, NULL, NULL,
                'bin', NULL, NULL, rpad(left(digits, 3), length(digits), '0')
            ) AS (kind, start_ms, outcome, bin), latency_ms, transactions
        FROM (SELECT *, string(greatest(latency_ms, 1) - 1) AS digits FROM histogram)
    )
    SELECT kind, start_ms, outcome, sum(transactions) AS transactions, min(latency_ms) AS shortest_ms,
        max(latency_ms) AS longest_ms,
        -- The last bits of a percentile differ between the releases of Spark.
        transform(percentile(latency_ms, {times.FRACTIONS}, transactions), ms -> round(ms, 6)) AS latencies_ms
    FROM keyed WHERE if(kind = 'bar', start_ms, latency_ms) IS NOT NULL GROUP BY kind, start_ms, outcome, bin
    """,
    needs=("transaction",),
)


class _Stretch(NamedTuple):
    """`peak` and `change` count from the transactions that were open before the stretch."""

    peak_ms: int
    peak: int
    last_ms: int
    change: int


_STRETCHES = Query(
    _Stretch,
    f"""
    WITH event AS (
        SELECT time_ms div :stretch_ms AS stretch, time_ms, change
        FROM (SELECT {times.STEPS} FROM {{transaction}})
        WHERE time_ms IS NOT NULL
    ), with_level AS (
        -- Within one millisecond the ends come first.
        SELECT *, sum(change) OVER (PARTITION BY stretch ORDER BY time_ms, change ROWS UNBOUNDED PRECEDING) AS level
        FROM event
    )
    SELECT max_by(time_ms, level) AS peak_ms, max(level) AS peak, max(time_ms) AS last_ms, sum(change) AS change
    FROM with_level GROUP BY stretch
    """,
    needs=("transaction",),
)


def measure_transactions(select: Select) -> figures.Transactions:
    """A first pass finds the spans of time, from which the buckets are chosen."""
    totals = sorted(select(TRANSACTION_TOTALS), key=lambda row: row.transaction_version or 0)
    versions: Counter[int] = Counter()
    for row in totals:
        versions[row.transaction_version] += row.transaction_count
    bar_ms = choose_bucket_ms(_measure_span(row.decided_ms for row in totals))
    point_ms = choose_bucket_ms(_measure_span(row.measured_ms for row in totals))
    stretch_ms = _measure_span(row.open_ms for row in totals) // _STRETCH_COUNT + 1
    groups = list(select(_GROUPS, bar_ms=bar_ms, point_ms=point_ms))
    stretches = select(_STRETCHES, stretch_ms=stretch_ms)
    return figures.Transactions(
        versions=[figures.Version(*counted) for counted in versions.items()],
        longest_timeout_ms=max(
            filter(None, (row.longest_timeout_ms for row in totals)), default=None
        ),
        timed_out=sum(row.timed_out for row in totals),
        waiting=sum(row.waiting for row in totals),
        not_ended=sum(row.not_ended for row in totals),
        two_clocks=sum(row.two_clocks for row in totals),
        longest_two_clock_ms=max((row.longest_two_clock_ms or 0 for row in totals), default=0),
        bar_ms=bar_ms,
        outcomes=sorted(
            Outcome(row.start_ms, row.outcome, row.transactions)
            for row in groups
            if row.outcome and row.start_ms is not None
        ),
        latencies_ms=next((row.latencies_ms for row in groups if row.kind == "all"), []),
        latency_line=sorted(
            Percentiles(row.start_ms + point_ms / 2, row.latencies_ms)
            for row in groups
            if row.kind == "point" and row.start_ms is not None
        ),
        latency_bins=sorted(
            LatencyBin(row.shortest_ms, row.longest_ms, row.transactions)
            for row in groups
            if row.kind == "bin"
        ),
        open_line=figures.thin_points(list(_trace_open(stretches))),
    )


def choose_bucket_ms(span_ms: int) -> int:
    """Returns the shortest round width that divides a span of time into at most `_MAX_BUCKETS` bars."""
    longest = _BUCKETS_MS[-1] * math.ceil(span_ms / _MAX_BUCKETS / _BUCKETS_MS[-1])
    return next((width for width in _BUCKETS_MS if span_ms / width <= _MAX_BUCKETS), longest)


def _measure_span(extremes: Iterable[list[int | None]]) -> int:
    known = [time_ms for times_ms in extremes for time_ms in times_ms if time_ms is not None]
    return max(known) - min(known) if known else 0


def _trace_open(stretches: Iterable[_Stretch]) -> Iterator[Point]:
    level = 0
    for stretch in sorted(stretches, key=attrgetter("last_ms")):
        yield Point(stretch.peak_ms, level + stretch.peak)
        level += stretch.change
        if stretch.change != stretch.peak:
            yield Point(stretch.last_ms, level)


_IDS = Query(
    Ids,
    f"""
    WITH id AS (
        SELECT transactional_id AS name, count(*) AS value, count_if(cause = 'fence') AS fence_count
        FROM {{transaction}} GROUP BY transactional_id
    ), ranked AS (
        SELECT *, row_number() OVER (PARTITION BY pmod(hash(name), 64) ORDER BY value DESC, name) AS rank FROM id
    )
    SELECT count(*) AS ids, count_if(value = 1) AS single_use_ids, sum(value) AS transactions,
        sum(fence_count) AS fences, max(fence_count) AS most_fences,
        max(if(fence_count >= {figures.MANY_FENCES}, struct(fence_count, name), NULL)).name AS most_fenced,
        collect_list(if(rank <= {_BUSIEST_IDS}, struct(name, value), NULL)) AS busiest
    FROM ranked HAVING count(*) > 0""",
    needs=("transaction",),
)
"""The ids are ranked in 64 parts, so that no task has to sort them all, and the table is read once."""


def measure_ids(select: Select) -> Ids:
    """Counts the ids of all copies together, and names the busiest."""
    ids = next(select(_IDS), Ids())
    return ids._replace(
        busiest=sorted(ids.busiest, key=lambda row: (-row.value, row.name))[:_BUSIEST_IDS]
    )


_EPOCHS = Query(
    Epoch,
    f"""
    WITH highest AS (
        SELECT transactional_id, producer_epoch FROM {{owner}} WHERE is_current AND producer_epoch IS NOT NULL
        ORDER BY producer_epoch DESC, transactional_id LIMIT {figures.MAX_LINES}
    ), producer AS (
        SELECT /*+ BROADCAST(highest) */ transactional_id, max(start_ms) AS last_ms,
            max(start_ms) - min(start_ms) AS span_ms, bigint(max(producer_epoch)) - min(producer_epoch) AS epochs
        FROM {{transaction}} LEFT SEMI JOIN highest USING (transactional_id)
        WHERE start_ms >= 0 GROUP BY transactional_id, producer_id
    ), newest AS (
        SELECT transactional_id,
            max_by(if(epochs >= {figures.FORECAST_EPOCHS}, try_divide(span_ms, epochs), NULL), last_ms) AS epoch_ms
        FROM (SELECT /*+ COALESCE(1) */ * FROM producer) GROUP BY transactional_id
    )
    SELECT /*+ SHUFFLE_HASH(newest) */ * FROM highest LEFT JOIN newest USING (transactional_id)
    """,
    needs=("owner",),
)


def measure_epochs(select: Select) -> list[Epoch]:
    """Returns the highest epochs, each with the rate of the id's newest producer id."""
    return sorted(select(_EPOCHS), key=lambda row: (-row.producer_epoch, row.transactional_id))
