"""Transactions over time, in pictures: how they ended, how long their markers took, how many were open at once."""

from pipeline.gold.figures import Transactions
from pipeline.model.text import format_count, format_span, plural
from pipeline.report import charts
from pipeline.report.charts import Alert
from pipeline.report.figures.facts import Picture
from pipeline.settings.sections import Report
from pipeline.silver.times import QUANTILES

_OUTCOMES = {
    "client_commit": ("commit", "#2563a8"),
    "client_abort": ("client abort", "#8a6d00"),
    "timeout": ("timeout", "#b42318"),
    "fence": ("fence", "#7a4fa3"),
    "unknown_abort": ("abort, cause unknown", "#5b6472"),
    "waiting": ("not completed", "#d97706"),
}
"""The name and the colour of each outcome. It keeps its colour, whichever others occur."""
AT_LEAST = "at least"


def draw_transactions(figures: Transactions, limits: Report, clock_skew_ms: int) -> list[Picture]:
    """Draws the three pictures."""
    left_out = _describe_left_out(figures.two_clocks, figures.longest_two_clock_ms, clock_skew_ms)
    return [
        _draw_outcomes(figures, limits),
        _draw_latency(figures, limits, left_out),
        _draw_ongoing(figures, limits),
    ]


def _draw_outcomes(figures: Transactions, limits: Report) -> Picture:
    """Draws how transactions ended, at the time of the decision.

    The alert is about timeouts alone. It is not drawn, because commits would cross its line.
    """
    title = "Transaction outcomes"
    rows = figures.outcomes
    bucket_ms = figures.bar_ms
    if not rows:
        return Picture(title, None, "No transaction that ended was read.")
    counts = {(row.outcome, row.start_ms): row.transactions for row in rows}
    starts = range(rows[0].start_ms, rows[-1].start_ms + 1, bucket_ms)
    series = {}
    colours = []
    for outcome, (name, colour) in _OUTCOMES.items():
        heights = [counts.get((outcome, start), 0) for start in starts]
        if any(heights):
            series[name] = heights
            colours.append(colour)
    unit = f"transactions per {format_span(bucket_ms)}"
    svg = charts.stacked(title, unit, bucket_ms, starts, series, colours=colours)
    totals = ", ".join(f"{sum(heights):,} {name}" for name, heights in series.items())
    timed_out = max(series.get("timeout", [0])) / (bucket_ms / 1000)
    words = (
        f"The transactions ended as follows: {totals}. The highest rate of timeouts was {timed_out:.3g}/s, and the "
        f"alert level is {limits.timed_out_per_s:g}/s."
    )
    return Picture(title, svg, words)


def _draw_latency(figures: Transactions, limits: Report, left_out: str) -> Picture:
    title = "Commit latency"
    bins = figures.latency_bins
    waiting = figures.waiting
    limit_ms = limits.commit_latency_ms
    if not bins:
        return Picture(title, None, left_out or "No completed transaction was read.")
    series = {
        f"p{percent}": [(row.time_ms, row.latencies_ms[index]) for row in figures.latency_line]
        for index, percent in enumerate(QUANTILES)
    }
    values = [*figures.latencies_ms, bins[-1].longest_ms]
    overall = ", ".join(
        f"{name} {format_span(value)}"
        for name, value in zip([*series, "longest"], values, strict=True)
    )
    total = sum(row.transactions for row in bins)
    limit = format_span(limit_ms)
    above = sum(row.transactions for row in bins if row.shortest_ms > limit_ms)
    # Only a limit with more than three significant digits can lie inside a bin.
    is_inside = any(row.shortest_ms <= limit_ms < row.longest_ms for row in bins)
    slow = f"{AT_LEAST} {above + 1:,}" if is_inside else f"{above:,}"
    so_far = f"For {waiting:,} that did not complete, it counts until the end of the log. "
    words = (
        "The latency is the time from PrepareCommit or PrepareAbort to CompleteCommit or CompleteAbort. During "
        "this time, the transactional id cannot begin another transaction. "
        f"For {format_count(total, 'transaction')}, it was: {overall}. Of these, {slow} took longer than {limit}. "
        f"{so_far if waiting else ''}{left_out}"
    )
    alert = Alert(limits.commit_latency_ms, f"alert: {limit}")
    return Picture(title, charts.lines(title, "ms", series, alert), words)


def _describe_left_out(count: int, longest_ms: int, clock_skew_ms: int) -> str:
    """Describes the transactions whose latency was measured by two clocks, if there are any."""
    if not count:
        return ""
    longest = f". The longest of them took about {format_span(longest_ms)}"
    return (
        f"The chart leaves out {format_count(count, 'transaction')} whose coordinator changed before completion, "
        f"because the two times come from different clocks{longest if longest_ms > clock_skew_ms else ''}. "
    )


def _draw_ongoing(figures: Transactions, limits: Report) -> Picture:
    """Draws how many transactions were between Ongoing and Complete* at the same time."""
    title = "Transactions open at the same time"
    if not figures.open_line:
        return Picture(title, None, "No transaction with a start was read.")
    alert = Alert(limits.ongoing, f"alert: {limits.ongoing:,}")
    svg = charts.lines(title, "transactions", {"open": figures.open_line}, alert, is_level=True)
    most = max(point.value for point in figures.open_line)
    words = (
        f"At most {most:,} {plural(int(most), 'was', 'were')} open at the same time, and the alert level is "
        f"{limits.ongoing:,}. At the end of the logs, {figures.not_ended:,} had not ended. "
        "This counts only what the coordinators know, so a hanging transaction can be missing."
    )
    return Picture(title, svg, words)
