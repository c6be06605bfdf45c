"""`gold.metric`: figures of transactions over time, by application, for operators to draw and compare.

`schemas.gold.METRIC` says what each figure means. Hours and days are in UTC.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.replay.application import identify_application
from pipeline.silver import transaction_times
from pipeline.silver.run import Run
from pipeline.silver.transaction_times import DAY_MS, HOUR_MS, IS_WAITING, QUANTILES, round_down
from pipeline.storage import stored
from pipeline.storage.grouping import (
    Grouping,
    Prepare,
    compute_percentiles,
    make_grouper,
    sort_rows,
    split_rows,
)
from schemas import gold, silver

MAX_APPLICATIONS = 200
"""The busiest applications have figures of their own. All others are counted as `OTHER`."""
OTHER = "(other)"
_KEYS = ("copy", "application", "bucket_start_ms")


class Metric(NamedTuple):
    """A row of `gold.metric` without its run."""

    copy: int
    name: str
    application: str
    quantile: int | None
    bucket_start_ms: int
    bucket_ms: int
    value: float
    unit: str


def _count_by_hour(where: pc.Expression, time: str = "prepare_ms") -> Grouping:
    hour = round_down(field(time), HOUR_MS)
    return Grouping(_KEYS, where & hour.is_valid(), {"bucket_start_ms": hour})


def _count_by_latency(latency_ms: pc.Expression) -> Grouping:
    hour = round_down(field("prepare_ms"), HOUR_MS)
    computed = {"bucket_start_ms": hour, "latency_ms": latency_ms}
    return Grouping((*_KEYS, "latency_ms"), latency_ms.is_valid(), computed)


_COUNTS = {
    "transactions_begun": _count_by_hour(pc.scalar(True), "ongoing_ms"),
    "transactions_prepared": _count_by_hour(IS_WAITING),
    "transactions_committed": _count_by_hour(~IS_WAITING & (field("outcome") == 1)),
    "transactions_aborted": _count_by_hour(~IS_WAITING & (field("outcome") == 0)),
    "transactions_timed_out": _count_by_hour(~IS_WAITING & (field("cause") == "timeout")),
    "transactions_fenced": _count_by_hour(~IS_WAITING & (field("cause") == "fence")),
}
_BURNT = field("prepare_epoch") - field("producer_epoch")
_EPOCHS = Grouping(
    _KEYS,
    field("prepare_ms").is_valid() & (_BURNT > 0),
    {"bucket_start_ms": round_down(field("prepare_ms"), DAY_MS), "burnt": _BURNT},
    sum=["burnt"],
)
_COLUMNS = ("transactional_id", "cause", "outcome", "producer_epoch", "prepare_epoch")


@contextmanager
def write_in_background(run: Run) -> Iterator[None]:
    """Replaces the run's rows of `gold.metric` while the block runs. An error is raised when the block is done."""

    def write() -> None:
        metrics = compute_metrics(run.output, run.run_id, run.config.health.application_pattern)
        rows = [(run.run_id, *metric) for metric in metrics]
        stored.replace_rows(rows, gold.METRIC, run.output, run.run_id)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        yield
        writing.result()


def compute_metrics(output: str, run_id: str, pattern: str | None) -> Iterator[Metric]:
    """Yields all figures of a run. The pattern is the setting `health.application_pattern`."""
    group = make_grouper(output, run_id)
    (applications,) = group(
        silver.TRANSACTION,
        ["transactional_id"],
        Grouping(["application"]),
        prepare=partial(_add_application, pattern, None),
    )
    busiest = sort_rows(applications, "-count")["application"][:MAX_APPLICATIONS]
    add_application = partial(_add_application, pattern, set(busiest.to_pylist()))
    add_log_ends = transaction_times.load_log_ends(output, run_id)
    *counts, epochs, commit_latencies = group(
        silver.TRANSACTION,
        (*transaction_times.TIME_COLUMNS, *_COLUMNS),
        *_COUNTS.values(),
        _EPOCHS,
        _count_by_latency(transaction_times.LATENCY_MS),
        prepare=lambda rows: add_application(add_log_ends(rows)),
    )
    for name, rows in zip(_COUNTS, counts, strict=True):
        yield from _list_totals(name, rows, "count", HOUR_MS, "transactions")
    yield from _list_totals("epochs_burnt", epochs, "burnt_sum", DAY_MS, "epochs")
    yield from _list_quantiles("commit_latency", commit_latencies)

    (marker_latencies,) = group(
        silver.TRANSACTION_PARTITION,
        ("copy", "transactional_id", "prepare_ms", "marker_ms"),
        _count_by_latency(pc.subtract(field("marker_ms"), field("prepare_ms"))),
        prepare=add_application,
    )
    yield from _list_quantiles("marker_latency", marker_latencies)

    peaks: Counter[tuple[int, str, int]] = Counter()
    for window_peaks in transaction_times.sweep_windows(
        partial(_find_peaks, add_application), output, run_id, ("copy", "transactional_id")
    ):
        for key, peak in window_peaks.items():
            peaks[key] = max(peaks[key], peak)
    for (copy, application, hour), peak in peaks.items():
        name = "transactions_ongoing"
        yield Metric(copy, name, application, None, hour, HOUR_MS, float(peak), "transactions")


def _add_application(
    pattern: str | None, busiest: Container[str] | None, rows: pa.Table
) -> pa.Table:
    """Replaces the column `transactional_id` by `application`."""
    ids = rows["transactional_id"].combine_chunks().dictionary_encode()
    names = [identify_application(name, pattern).name for name in ids.dictionary.to_pylist()]
    if busiest is not None:
        names = [name if name in busiest else OTHER for name in names]
    applications = pa.array(names, pa.string()).take(ids.indices)
    return rows.drop_columns("transactional_id").append_column("application", applications)


def _list_totals(
    name: str, rows: pa.Table, column: str, bucket_ms: int, unit: str
) -> Iterator[Metric]:
    for row in rows.to_pylist():
        copy, application, start_ms = (row[key] for key in _KEYS)
        yield Metric(copy, name, application, None, start_ms, bucket_ms, float(row[column]), unit)


def _list_quantiles(name: str, histograms: pa.Table) -> Iterator[Metric]:
    for (copy, application, hour), histogram in split_rows(histograms, *_KEYS):
        values = compute_percentiles(histogram, "latency_ms", QUANTILES)
        for quantile, value in zip(QUANTILES, values, strict=True):
            yield Metric(copy, name, application, quantile, hour, HOUR_MS, value, "ms")


def _find_peaks(
    add_application: Prepare, transactions: pa.Table, window: range
) -> dict[tuple[int, str, int], int]:
    """Returns the most transactions that were open at once, by copy, application and hour."""
    transactions = sort_rows(add_application(transactions), "copy", "application")
    peaks = {}
    for (copy, application), rows in split_rows(transactions, "copy", "application"):
        times, before, after = transaction_times.count_open(rows, window)
        hours, starts = np.unique(times // HOUR_MS * HOUR_MS, return_index=True)
        highest = np.maximum.reduceat(np.maximum(before, after), starts)
        for hour, peak in zip(hours.tolist(), highest.tolist(), strict=True):
            peaks[copy, application, hour] = peak
    return peaks
