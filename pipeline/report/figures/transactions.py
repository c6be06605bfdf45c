"""Transactions over time, in pictures: how they ended, how long their markers took, how many were open at once."""

from __future__ import annotations

import math
from functools import partial

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.model.text import format_count, format_span
from pipeline.report import charts
from pipeline.report.charts import Alert
from pipeline.report.figures.facts import Picture, ReportTables, thin_points
from pipeline.settings.sections import Report
from pipeline.silver import transaction_times
from pipeline.silver.transaction_times import (
    BEGIN_MS,
    IS_WAITING,
    LATENCY_MS,
    QUANTILES,
    keep_if,
    round_down,
)
from pipeline.storage.grouping import Grouping, compute_percentiles, split_rows
from schemas import silver

BUCKETS_MS = (
    1_000, 10_000, 60_000, 600_000, 3_600_000, 21_600_000, 86_400_000, 604_800_000, 2_592_000_000,
)  # fmt: skip
MAX_BUCKETS = 60
_OUTCOMES = {
    "client_commit": ("commit", "#2563a8"),
    "client_abort": ("client abort", "#8a6d00"),
    "timeout": ("timeout", "#b42318"),
    "fence": ("fence", "#7a4fa3"),
    "unknown_abort": ("abort, cause unknown", "#5b6472"),
    "waiting": ("without Complete*", "#d97706"),
}
"""The name and the colour of each outcome. It keeps its colour, whichever others occur."""
_OUTCOME = pc.if_else(IS_WAITING, "waiting", field("cause"))
_DECIDED_MS = pc.coalesce(field("prepare_ms"), field("complete_ms"))
_HAS_OUTCOME = (_DECIDED_MS >= 0) & _OUTCOME.isin(list(_OUTCOMES))
_TOTALS = Grouping(
    ["all"],
    computed={
        "all": pc.scalar(True),
        "decided": keep_if(_HAS_OUTCOME, _DECIDED_MS),
        "measured": keep_if(LATENCY_MS.is_valid(), field("prepare_ms")),
        "waiting": IS_WAITING,
        "not_ended": BEGIN_MS.is_valid() & ~field("is_ended"),
        "two_clocks": transaction_times.TWO_CLOCK_LATENCY_MS.is_valid(),
        "two_clock_ms": transaction_times.TWO_CLOCK_LATENCY_MS,
    },
    sum=("waiting", "not_ended", "two_clocks"),
    min=("decided", "measured"),
    max=("decided", "measured", "two_clock_ms"),
)


def draw_transactions(tables: ReportTables, limits: Report, clock_skew_ms: int) -> list[Picture]:
    """Draws the three pictures. A first pass finds the span of time, from which the buckets are chosen."""
    group = partial(
        tables.group,
        silver.TRANSACTION,
        (*transaction_times.TIME_COLUMNS, "cause"),
        prepare=transaction_times.load_log_ends(tables.output, tables.run_id),
    )
    totals = {
        name: sum(filter(None, values)) for name, values in group(_TOTALS)[0].to_pydict().items()
    }
    bar_ms = choose_bucket_ms(totals["decided_min"], totals["decided_max"])
    point_ms = choose_bucket_ms(totals["measured_min"], totals["measured_max"])
    bars = {"bucket": round_down(_DECIDED_MS, bar_ms), "outcome": _OUTCOME}
    points = {"bucket": round_down(field("prepare_ms"), point_ms), "latency_ms": LATENCY_MS}
    outcomes, latencies = group(
        Grouping(list(bars), _HAS_OUTCOME, bars),
        Grouping(list(points), LATENCY_MS.is_valid(), points),
    )
    left_out = _describe_left_out(
        totals["two_clocks_sum"], totals["two_clock_ms_max"], clock_skew_ms
    )
    return [
        _draw_outcomes(outcomes, bar_ms, limits),
        _draw_latency(latencies, point_ms, limits, totals["waiting_sum"], left_out),
        _draw_ongoing(tables, limits, totals["not_ended_sum"]),
    ]


def choose_bucket_ms(first_ms: float, last_ms: float) -> int:
    """Returns the shortest round width that divides a span of time into at most `MAX_BUCKETS` bars."""
    span = last_ms - first_ms
    longest = BUCKETS_MS[-1] * math.ceil(span / MAX_BUCKETS / BUCKETS_MS[-1])
    return next((bucket_ms for bucket_ms in BUCKETS_MS if span / bucket_ms <= MAX_BUCKETS), longest)


def _draw_outcomes(outcomes: pa.Table, bucket_ms: int, limits: Report) -> Picture:
    """Draws how transactions ended, at the time of the decision.

    The alert is about timeouts alone. It is not drawn, because commits would cross its line.
    """
    title = "Transaction outcomes"
    if not outcomes:
        return Picture(title, None, "No transaction that ended was read.")
    rows = outcomes.to_pylist()
    counts = {(row["outcome"], row["bucket"]): row["count"] for row in rows}
    starts = range(rows[0]["bucket"], rows[-1]["bucket"] + 1, bucket_ms)
    series, colours = {}, []
    for outcome, (name, colour) in _OUTCOMES.items():
        heights = [counts.get((outcome, start), 0) for start in starts]
        if any(heights):
            series[name] = heights
            colours.append(colour)
    unit = f"transactions per {format_span(bucket_ms)}"
    svg = charts.stacked(title, unit, bucket_ms, starts, series, colours=colours)
    totals = ", ".join(f"{sum(heights):,} {name}" for name, heights in series.items())
    timed_out = max(series.get("timeout", [0])) / (bucket_ms / 1000)
    words = f"{totals}. Most timeouts: {timed_out:.3g}/s (alert at {limits.timed_out_per_s:g}/s)."
    return Picture(title, svg, words)


def _draw_latency(
    histogram: pa.Table, bucket_ms: int, limits: Report, waiting: int, left_out: str
) -> Picture:
    title = "Commit latency (Prepare* to Complete*)"
    if not histogram:
        return Picture(title, None, left_out or "No completed transaction was read.")
    series: dict[str, list[tuple[float, float]]] = {f"p{percent}": [] for percent in QUANTILES}
    for (start,), rows in split_rows(histogram, "bucket"):
        for name, value in zip(
            series, compute_percentiles(rows, "latency_ms", QUANTILES), strict=True
        ):
            series[name].append((start + bucket_ms / 2, value))
    values = compute_percentiles(histogram, "latency_ms", (*QUANTILES, 100))
    overall = ", ".join(
        f"{name} {format_span(value)}"
        for name, value in zip([*series, "longest"], values, strict=True)
    )
    counts, limit = histogram["count"].to_numpy(), format_span(limits.commit_latency_ms)
    slow = counts[histogram["latency_ms"].to_numpy() > limits.commit_latency_ms].sum()
    so_far = f"; {waiting:,} without Complete*, counted as far as the log goes" if waiting else ""
    words = (
        f"{format_count(int(counts.sum()), 'transaction')}: {overall}; {slow:,} above {limit}{so_far}. {left_out}"
        "Until Complete* the id cannot begin another transaction."
    )
    alert = Alert(limits.commit_latency_ms, f"alert: {limit}")
    return Picture(title, charts.lines(title, "ms", series, alert), words)


def _describe_left_out(count: int, longest_ms: int, clock_skew_ms: int) -> str:
    """Describes the transactions whose latency was measured by two clocks, if there are any."""
    if not count:
        return ""
    longest = f"; the longest took about {format_span(longest_ms)}"
    return (
        f"Left out: {format_count(count, 'transaction')} whose coordinator changed between Prepare* and Complete*, "
        f"so that the times come from two clocks{longest if longest_ms > clock_skew_ms else ''}. "
    )


def _draw_ongoing(tables: ReportTables, limits: Report, not_ended: int) -> Picture:
    """Draws how many transactions were between Ongoing and Complete* at the same time."""
    title = "Transactions open at once"
    windows = transaction_times.sweep_windows(_trace_open, tables.output, tables.run_id)
    points = [point for window in windows for point in window]
    if not points:
        return Picture(title, None, "No transaction with a start was read.")
    times, levels = np.array(points).T
    alert = Alert(limits.ongoing, f"alert: {limits.ongoing:,}")
    svg = charts.lines(
        title, "transactions", {"open": thin_points(times, levels)}, alert, is_level=True
    )
    words = f"Most at once: {int(levels.max()):,} (alert at {limits.ongoing:,}); {not_ended:,} not ended."
    return Picture(title, svg, words)


def _trace_open(transactions: pa.Table, window: range) -> list[tuple[float, float]]:
    times, _, levels = transaction_times.count_open(transactions, window)
    return thin_points(times, levels)
