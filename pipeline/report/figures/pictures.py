"""The cluster in pictures: outcomes, latency, what is open, epochs, LSO lag, ids, producers and partitions."""

from pipeline.gold.figures import FORECAST_EPOCHS, MAX_LINES, Epoch, Ids, Lag, Point, Writes
from pipeline.model.text import format_count, format_span, plural
from pipeline.replay.coordinator.transaction_state import MAX_EPOCH
from pipeline.report import charts
from pipeline.report.charts import Alert
from pipeline.report.figures.facts import NO_FIGURES, Picture, Replica, ReportTables
from pipeline.report.figures.svg import abbreviate
from pipeline.report.figures.transactions import draw_transactions
from pipeline.settings.sections import Report
from schemas.codes import TXN_TOPIC

BUSIEST_IDS = "Busiest transactional ids"


def draw_pictures(
    tables: ReportTables, limits: Report, as_of_ms: int | None = None, clock_skew_ms: int = 1_000
) -> list[Picture]:
    """Draws all pictures, also those without data. Open transactions reach to `as_of_ms`, the logs' newest time."""
    figures = tables.figures
    backlog = _draw_backlog(tables.replicas, limits)
    if figures is None:
        return [Picture("Transactions, ids and partitions", None, NO_FIGURES), backlog]
    return [
        _draw_lag(figures.lag, as_of_ms),
        *draw_transactions(figures.transactions, limits, clock_skew_ms),
        backlog,
        _draw_epochs(figures.epochs),
        _draw_top_ids(figures.ids),
        _draw_producer_map(figures.writes),
    ]


def _draw_lag(lag: Lag, as_of_ms: int | None) -> Picture:
    title = "Lag of the last stable offset (LSO)"
    if lag.highest is None:
        return Picture(title, None, "No transactional data was read.")
    series = {}
    for name, final_lag, points in lag.lines:
        series[name] = list(points)
        if final_lag is not None and as_of_ms is not None:
            end_ms = max([as_of_ms, *(point.time_ms for point in points)])
            series[name].append(Point(end_ms, final_lag))
    words = (
        "The lag is the number of offsets that a read_committed consumer could not read yet. It is measured just "
        "before and after each marker, and straight lines join these points. It is 0 when no transaction is "
        f"open. The highest lag was {abbreviate(lag.highest.value)}, in {lag.highest.name}. "
    )
    if behind := lag.partitions_behind:
        words += (
            f"At the end of the copy, {format_count(behind, 'partition has', 'partitions have')} a lag. "
            f"The largest is {abbreviate(lag.lines[0].final_lag or 0)}, in {lag.lines[0].name}."
        )
    else:
        words += "At the end of the copy, no partition has a lag."
    return Picture(title, charts.lines(title, "offsets behind the log end", series), words)


def _draw_backlog(replicas: list[Replica], limits: Report) -> Picture:
    title = "Coordinator backlog"
    rows = []
    for replica in replicas:
        if replica.topic == TXN_TOPIC and replica.high_watermark is not None:
            behind = max(replica.log_end_offset - replica.high_watermark, 0)
            broker = "" if replica.broker_id is None else f" (broker {replica.broker_id})"
            name = f"{TXN_TOPIC}-{replica.partition}{broker}"
            rows.append((name, behind, format_count(behind, "record")))
    if not rows:
        return Picture(title, None, f"No partition of {TXN_TOPIC} with a checkpoint was read.")
    rows.sort(key=lambda row: (-row[1], row[0]))
    shown = [row for row in rows if row[1] > 0][:MAX_LINES] or rows[:1]
    alert = Alert(limits.coordinator_backlog, f"alert: {limits.coordinator_backlog:,} records")
    words = (
        f"The backlog is the number of records in {TXN_TOPIC} above the checkpointed high watermark. The largest "
        f"backlog is {rows[0][2]}, and the alert level is {limits.coordinator_backlog:,}. A broker writes its "
        "checkpoint every few seconds, so a small backlog is normal in a copy of a running broker."
    )
    return Picture(title, charts.ranking(title, shown, alert), words)


def _draw_epochs(highest: list[Epoch]) -> Picture:
    title = "Producer epochs in use"
    if not highest:
        return Picture(title, None, "No transactional id was read.")
    bars = []
    forecasts = []
    for name, epoch, epoch_ms in highest:
        words = f"{epoch:,}"
        if epoch_ms:
            left_ms = (MAX_EPOCH - epoch) * epoch_ms
            forecasts.append((left_ms, name))
            words += f", {format_span(left_ms)} left"
        bars.append((name, epoch, words))
    caption = f"A producer id has {MAX_EPOCH:,} epochs. After the last one, the coordinator assigns a new id. "
    if forecasts:
        left_ms, name = min(forecasts)
        caption += f"At the observed rate, {name} will be the first to need one, in {format_span(left_ms)}."
    else:
        caption += (
            f"No id used {FORECAST_EPOCHS} epochs while it was observed, so there is no forecast."
        )
    return Picture(title, charts.ranking(title, bars, whole=MAX_EPOCH), caption)


def _draw_top_ids(ids: Ids) -> Picture:
    title = BUSIEST_IDS
    if not ids.ids:
        return Picture(title, None, "No transaction was read.")
    bars = [(name, count, f"{count:,}") for name, count in ids.busiest]
    total = format_count(ids.transactions, "transaction")
    words = f"This run has {total} of {format_count(ids.ids, 'transactional id')}."
    return Picture(title, charts.ranking(title, bars), words)


def _draw_producer_map(writes: Writes) -> Picture:
    title = "Which producer writes to which partition"
    if not writes.producers:
        return Picture(title, None, "No producer was read.")
    rows = [row.name for row in writes.busiest_producers]
    columns = writes.busiest_partitions
    values = {
        (rows.index(producer.name), columns.index(place)): count
        for producer in sorted(writes.busiest_producers)
        for place, count in producer.records
    }
    words = (
        f"{format_count(writes.producers, 'producer')} wrote to {format_count(writes.partitions, 'partition')}. "
        f"The chart shows the {plural(len(rows), 'producer', f'{len(rows)} producers')} with the most records."
    )
    return Picture(title, charts.dots(title, rows, columns, values), words)
