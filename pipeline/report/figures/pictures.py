"""The cluster in pictures: outcomes, latency, what is open, epochs, LSO lag, ids, producers and partitions."""

from __future__ import annotations

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.model.text import format_count, format_span, plural
from pipeline.replay.coordinator.transaction_state import MAX_EPOCH
from pipeline.report import charts
from pipeline.report.charts import Alert
from pipeline.report.figures.facts import MAX_LINES, Picture, ReportTables
from pipeline.report.figures.lag import draw_lag
from pipeline.report.figures.transactions import draw_transactions
from pipeline.report.words import Row
from pipeline.settings.sections import Report
from pipeline.storage.grouping import Grouping, sort_rows
from schemas import silver
from schemas.codes import TXN_TOPIC

_MAP_SIZE = 24
_BUSIEST_IDS = 12
_FORECAST_EPOCHS = 10
"""A forecast needs this many epochs, so that a single fence does not cause one."""


def draw_pictures(
    tables: ReportTables, limits: Report, as_of_ms: int | None = None, clock_skew_ms: int = 1_000
) -> list[Picture]:
    """Draws all pictures, also those without data. Open transactions reach to `as_of_ms`, the logs' newest time."""
    return [
        draw_lag(tables, as_of_ms),
        *draw_transactions(tables, limits, clock_skew_ms),
        _draw_backlog(tables.replicas, limits),
        _draw_epochs(tables),
        _draw_top_ids(tables.ids),
        _draw_producer_map(tables),
    ]


def _draw_backlog(replicas: list[Row], limits: Report) -> Picture:
    title = "Coordinator backlog"
    rows = []
    for replica in replicas:
        if replica["topic"] == TXN_TOPIC and replica["high_watermark"] is not None:
            behind = max(replica["log_end_offset"] - replica["high_watermark"], 0)
            broker = "" if replica["broker_id"] is None else f" (broker {replica['broker_id']})"
            name = f"{TXN_TOPIC}-{replica['partition']}{broker}"
            rows.append((name, behind, format_count(behind, "record")))
    if not rows:
        return Picture(title, None, f"No partition of {TXN_TOPIC} with a checkpoint was read.")
    rows.sort(key=lambda row: (-row[1], row[0]))
    shown = [row for row in rows if row[1] > 0][:MAX_LINES] or rows[:1]
    alert = Alert(limits.coordinator_backlog, f"alert: {limits.coordinator_backlog:,} records")
    words = (
        f"Records of {TXN_TOPIC} above the checkpointed high watermark: highest {rows[0][2]} "
        f"(alert at {limits.coordinator_backlog:,}). A checkpoint is written every few seconds, so some are normal "
        "in a copy of a running broker."
    )
    return Picture(title, charts.ranking(title, shown, alert), words)


def _draw_epochs(tables: ReportTables) -> Picture:
    title = "Producer epochs used up"
    columns = ("transactional_id", "copy", "producer_epoch")
    with_epoch = Grouping(columns, field("producer_epoch").is_valid())
    (owners,) = tables.group(silver.OWNER, columns, with_epoch, is_current=[True])
    if not owners:
        return Picture(title, None, "No transactional id was read.")
    highest = sort_rows(owners, "-producer_epoch")[:MAX_LINES].to_pydict()
    epoch_ms = _measure_epoch_ms(tables, highest["transactional_id"])
    bars, forecasts = [], []
    for name, epoch in zip(highest["transactional_id"], highest["producer_epoch"], strict=True):
        words = f"{epoch:,}"
        if epoch_ms.get(name):
            left_ms = (MAX_EPOCH - epoch) * epoch_ms[name]
            forecasts.append((left_ms, name))
            words += f", {format_span(left_ms)} left"
        bars.append((name, epoch, words))
    caption = f"A producer id has {MAX_EPOCH:,} epochs. Then the coordinator gives out a new id. "
    if forecasts:
        left_ms, name = min(forecasts)
        caption += (
            f"At the observed rate, {name} is the first to need one, in {format_span(left_ms)}."
        )
    else:
        caption += (
            f"No id used {_FORECAST_EPOCHS} epochs while it was observed, so there is no forecast."
        )
    return Picture(title, charts.ranking(title, bars, whole=MAX_EPOCH), caption)


def _measure_epoch_ms(tables: ReportTables, ids: list[str]) -> dict[str, float]:
    """Returns how long an epoch of each id's newest producer id lasts, or 0 if it used too few."""
    key, values = ("transactional_id", "producer_id"), ("start_ms", "producer_epoch")
    extremes = Grouping(key, field("start_ms") >= 0, min=values, max=values)
    (producers,) = tables.group(silver.TRANSACTION, (*key, *values), extremes, transactional_id=ids)
    epoch_ms = {}
    for row in sort_rows(producers, "start_ms_max").to_pylist():
        span_ms, epochs = (row[f"{name}_max"] - row[f"{name}_min"] for name in values)
        epoch_ms[row["transactional_id"]] = span_ms / epochs if epochs >= _FORECAST_EPOCHS else 0
    return epoch_ms


def _draw_top_ids(ids: pa.Table) -> Picture:
    title = "Busiest transactional ids"
    if not ids:
        return Picture(title, None, "No transaction was read.")
    busiest = sort_rows(ids, "-count")[:_BUSIEST_IDS].to_pylist()
    bars = [(row["transactional_id"], row["count"], f"{row['count']:,}") for row in busiest]
    total = pc.sum(ids["count"]).as_py()
    words = f"{format_count(len(ids), 'id')}, {format_count(total, 'transaction')} in the history that is retained."
    return Picture(title, charts.ranking(title, bars), words)


def _draw_producer_map(tables: ReportTables) -> Picture:
    title = "Who writes where"
    read = ("topic", "partition", "transactional_id", "producer_id", "record_count")
    nameless = pc.binary_join_element_wise(
        pc.scalar("producer"), field("producer_id").cast(pa.string()), " "
    )
    names = {
        "producer": pc.coalesce(field("transactional_id"), nameless),
        "place": pc.binary_join_element_wise(
            field("topic"), field("partition").cast(pa.string()), "-"
        ),
    }
    has_records = field("record_count") > 0
    totals = [Grouping([name], has_records, names, sum=["record_count"]) for name in names]
    producers, places = tables.group(silver.PARTITION_TXN, read, *totals)
    if not producers:
        return Picture(title, None, "No producer was read.")
    rows = sort_rows(producers, "-record_count_sum")["producer"][:_MAP_SIZE].to_pylist()
    columns = sorted(sort_rows(places, "-record_count_sum")["place"][:_MAP_SIZE].to_pylist())
    is_shown = has_records & names["producer"].isin(rows) & names["place"].isin(columns)
    by_cell = Grouping(list(names), is_shown, names, sum=["record_count"])
    values = {
        (rows.index(cell["producer"]), columns.index(cell["place"])): cell["record_count_sum"]
        for cell in tables.group(silver.PARTITION_TXN, read, by_cell)[0].to_pylist()
    }
    words = (
        f"{format_count(len(producers), 'producer')} wrote to {format_count(len(places), 'partition')}; "
        f"the {plural(len(rows), 'one with most records is', f'{len(rows)} with most records are')} shown."
    )
    return Picture(title, charts.dots(title, rows, columns, values), words)
