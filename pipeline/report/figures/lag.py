"""How far read_committed consumers were behind, partition by partition."""

from __future__ import annotations

from operator import itemgetter

import numpy as np
import pyarrow as pa
from pyarrow.compute import field

from pipeline.model.text import format_count
from pipeline.report import charts
from pipeline.report.figures.facts import MAX_LINES, Array, Picture, ReportTables, thin_points
from pipeline.report.figures.svg import abbreviate
from pipeline.report.words import Row
from pipeline.silver.transaction_times import keep_if
from pipeline.storage.arrow_arrays import to_longs
from pipeline.storage.grouping import Grouping
from schemas import silver

_KEY = ("copy", "topic", "partition")
_SPAN = ("first_offset", "marker_offset", "marker_ms")
_COLUMNS = (*_KEY, *_SPAN, "is_transactional", "is_open")
_HAS_DATA = field("is_transactional") & (field("first_offset") >= 0)
_LENGTH = keep_if(field("marker_ms") >= 0, field("marker_offset") - field("first_offset"))
"""The lag that a transaction causes just before its marker. The longest one makes the peak of its partition."""
_MAX_TRANSACTIONS = 10_000
"""A line is computed from at most this many transactions."""
_NO_MARKER = 2**62


def draw_lag(tables: ReportTables, as_of_ms: int | None) -> Picture:
    """Draws the log end minus the last stable offset, before and after each marker and at the end of the copy."""
    title = "LSO lag by partition"
    partitions = _measure_partitions(tables)
    if not partitions:
        return Picture(title, None, "No transactional data was read.")
    # Partitions that are behind at the end matter most, then those that were furthest behind.
    partitions.sort(key=lambda row: (-(row["final_lag"] or 0), -row["peak"], row["name"]))
    shown = partitions[:MAX_LINES]
    numbers = {row["partition"] for row in shown}
    samples = tables.group(
        silver.PARTITION_TXN, _COLUMNS, *map(_sample_transactions, shown), partition=numbers
    )
    series = {}
    for row, transactions in zip(shown, samples, strict=True):
        times, lag = _compute_sawtooth(transactions)
        if row["final_lag"] is not None and as_of_ms is not None:
            times = np.append(times, max([as_of_ms, *times[-1:]]))
            lag = np.append(lag, row["final_lag"])
        series[row["name"]] = thin_points(times, lag)
    worst = max(partitions, key=itemgetter("peak", "name"))
    words = (
        "The lag is the number of offsets that a read_committed consumer could not read yet. It is measured just "
        "before and after each marker, and straight lines join these points. It is 0 when nothing is open. "
        f"Highest: {abbreviate(worst['peak'])} in {worst['name']}. "
    )
    if behind := sum(row["final_lag"] is not None for row in partitions):
        words += (
            f"At the end of the copy {format_count(behind, 'partition is', 'partitions are')} behind, "
            f"most of all {shown[0]['name']} with {abbreviate(shown[0]['final_lag'] or 0)}."
        )
    else:
        words += "At the end of the copy no partition is behind."
    return Picture(title, charts.lines(title, "offsets behind the log end", series), words)


def _measure_partitions(tables: ReportTables) -> list[Row]:
    """Returns each partition with its `name`, its `peak`, and its `final_lag` if a transaction is still open."""
    computed = {"length": _LENGTH, "lso": keep_if(field("is_open"), field("first_offset"))}
    extremes = Grouping(
        _KEY, _HAS_DATA, computed, min=("lso", "marker_offset"), max=("length", "marker_offset")
    )
    get_key = itemgetter(*_KEY)
    log_ends = {
        get_key(row): row["log_end_offset"] for row in tables.replicas if row["is_replayed"]
    }
    partitions = tables.group(silver.PARTITION_TXN, _COLUMNS, extremes)[0].to_pylist()
    for row in partitions:
        log_end, lso = log_ends.get(get_key(row)), row["lso_min"]
        row["name"] = f"{row['topic']}-{row['partition']}" + (
            f" (copy {row['copy']})" if row["copy"] else ""
        )
        row["final_lag"] = None if log_end is None or lso is None else log_end - lso
        row["peak"] = max(row["length_max"] or 0, row["final_lag"] or 0)
    return [row for row in partitions if row["peak"]]


def _sample_transactions(partition: Row) -> Grouping:
    """Selects the oldest open transaction of a partition, and the longest one in each stretch of its offsets."""
    width = 1
    if partition["count"] > _MAX_TRANSACTIONS and partition["marker_offset_max"] is not None:
        width += (
            partition["marker_offset_max"] - partition["marker_offset_min"]
        ) // _MAX_TRANSACTIONS
    where = _HAS_DATA
    for name in _KEY:
        where &= field(name) == partition[name]
    computed = {"stretch": field("marker_offset") / width, "length": _LENGTH}
    return Grouping(["stretch"], where, computed, order=("-length", *_SPAN))


def _compute_sawtooth(transactions: pa.Table) -> tuple[Array, Array]:
    """Returns the time of each marker twice, with the lag before and after it.

    The transactions are those of one partition in the order of their markers, followed by the open ones.
    """
    first, marker = (
        transactions["first_offset"].to_numpy(),
        to_longs(transactions["marker_offset"], _NO_MARKER),
    )
    times = to_longs(transactions["marker_ms"], -1)
    lso_before = np.minimum.accumulate(first[::-1])[::-1]
    lso_after = np.append(lso_before[1:], _NO_MARKER)
    lag = np.stack([marker - lso_before, marker + 1 - lso_after], axis=1).clip(min=0)
    is_drawn = (marker != _NO_MARKER) & (times >= 0)
    return np.repeat(times[is_drawn], 2), lag[is_drawn].ravel()
