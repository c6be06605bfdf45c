"""`gold.metric`: figures of transactions over time, by application, for operators to draw and compare.

`schemas.gold.METRIC` says what each figure means. Hours and days are in UTC.

A night reads only a part of the hour in which it begins, and checks some transactions again. So it takes the rest of
each hour or day that it touches from its earlier nights. Then no count is too high, and the last run has the whole.
"""

from collections.abc import Iterator
from functools import reduce

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from pipeline.gold.group_metrics import COMMIT_COLUMNS, GROUP_RECORD_COLUMNS, compute_group_metrics
from pipeline.gold.transaction_figures import measure_ids
from pipeline.model.query import Span
from pipeline.replay.application import identify_application
from pipeline.silver.run import ActiveRun
from pipeline.silver.times import DAY_MS, FRACTIONS, HOUR_MS, QUANTILES, STEPS, WITH_LATENCY
from pipeline.storage.tables.queries import add_labels, chain_views
from pipeline.storage.tables.scan import Scan
from pipeline.storage.tables.spark_reader import to_frame
from schemas import bronze, gold, silver
from schemas.delivery import DELIVERY

MAX_APPLICATIONS = 200
"""The busiest applications have figures of their own. All others are counted as `OTHER`."""
OTHER = "(other)"
_MAX_BROADCAST_IDS = 200_000
_STRETCH_MS = 4_000
"""Divides an hour. Spark sorts short stretches side by side, and keeps their windows in memory."""
_REPLICA_COLUMNS = (
    "replica_id",
    "copy",
    "topic",
    "partition",
    "is_replayed",
    "log_end_offset",
    "read_until_ms",
)
_TRANSACTION_COLUMNS = (
    "copy",
    "coordinator_partition",
    "transactional_id",
    "producer_epoch",
    "prepare_epoch",
    "outcome",
    "cause",
    "start_ms",
    "ongoing_ms",
    "prepare_ms",
    "prepare_leader_epoch",
    "complete_ms",
    "complete_leader_epoch",
    "is_ended",
)
_MARKER_COLUMNS = ("copy", "transactional_id", "prepare_ms", "marker_ms")
_APPLICATION = f"coalesce(label, '{OTHER}') AS application"

_METRICS = {
    "alike": f"""
        -- Transactions that count alike are combined before each of them becomes five events.
        SELECT copy, {_APPLICATION}, ongoing_ms - ongoing_ms % {HOUR_MS} AS begun_ms,
            prepare_ms - prepare_ms % {HOUR_MS} AS decided_ms, is_ended, outcome,
            cause = 'timeout' AS is_timed_out, cause = 'fence' AS is_fenced, latency_ms, count(*) AS count,
            sum(if(prepare_epoch > producer_epoch, prepare_epoch - producer_epoch, NULL)) AS epochs
        FROM {WITH_LATENCY} LEFT JOIN {{applications}} USING (transactional_id) GROUP BY ALL""",
    "histogram": f"""
        SELECT copy, application, stack(5,
            'transactions_begun', begun_ms, 1L, count,
            CASE WHEN NOT is_ended THEN 'transactions_prepared' WHEN outcome = 1 THEN 'transactions_committed'
                WHEN outcome = 0 THEN 'transactions_aborted' END, decided_ms, 1L, count,
            CASE WHEN is_ended AND is_timed_out THEN 'transactions_timed_out'
                WHEN is_ended AND is_fenced THEN 'transactions_fenced' END, decided_ms, 1L, count,
            'epochs_burnt', decided_ms - decided_ms % {DAY_MS}, epochs, 1L,
            'commit_latency', decided_ms, latency_ms, count
        ) AS (name, bucket_start_ms, amount, count) FROM {{alike}}
        UNION ALL
        SELECT copy, application, 'marker_latency', decided_ms, latency_ms, count FROM (
            SELECT copy, {_APPLICATION}, prepare_ms - prepare_ms % {HOUR_MS} AS decided_ms,
                try_subtract(marker_ms, prepare_ms) AS latency_ms, count(*) AS count
            FROM {{markers}} LEFT JOIN {{applications}} USING (transactional_id) GROUP BY ALL
        )""",
    "step": f"""
        SELECT *, time_ms - time_ms % {_STRETCH_MS} AS stretch_ms FROM (
            SELECT copy, {_APPLICATION}, {STEPS}
            FROM {{transaction}} LEFT JOIN {{applications}} USING (transactional_id)
        ) WHERE time_ms IS NOT NULL""",
    "stretch": """
        -- Each stretch counts from 0. Within one millisecond the ends come first.
        -- The level of an end is the one before it.
        SELECT copy, application, stretch_ms, max(level) AS peak, sum(change) AS change FROM (
            SELECT *, sum(change) OVER (
                PARTITION BY stretch_ms, application, copy ORDER BY time_ms, change ROWS UNBOUNDED PRECEDING
            ) - least(change, 0) AS level FROM {step}
        ) GROUP BY ALL""",
    "bucket": f"""
        SELECT copy, application, name, bucket_start_ms, sum(double(amount) * count) AS total,
            percentile(amount, {FRACTIONS}, count) AS percentiles
        FROM {{histogram}} WHERE name IS NOT NULL AND bucket_start_ms IS NOT NULL AND amount IS NOT NULL GROUP BY ALL
        UNION ALL
        SELECT copy, application, 'transactions_ongoing', stretch_ms - stretch_ms % {HOUR_MS}, max(level), NULL FROM (
            SELECT *, peak - change + sum(change) OVER (PARTITION BY copy, application ORDER BY stretch_ms) AS level
            FROM {{stretch}}
        ) GROUP BY 1, 2, 4""",
    "metric": f"""
        SELECT copy, name, application, quantile, bucket_start_ms,
            bigint(if(name = 'epochs_burnt', {DAY_MS}, {HOUR_MS})) AS bucket_ms,
            if(quantile IS NULL, total, percentiles[position]) AS value,
            CASE WHEN quantile IS NOT NULL THEN 'ms' WHEN name = 'epochs_burnt' THEN 'epochs'
                ELSE 'transactions' END AS unit
        FROM {{bucket}}
            LATERAL VIEW OUTER posexplode(if(endswith(name, 'latency'), array{QUANTILES}, NULL))
                AS position, quantile""",
}


def write_metrics(run: ActiveRun) -> None:
    """Replaces the run's rows of `gold.metric`."""
    if parts := list(_list_parts(run)):
        run.write(reduce(lambda rows, more: rows.unionByName(more), parts), gold.METRIC)
    else:
        run.write_empty(gold.METRIC)


def _list_parts(run: ActiveRun) -> Iterator[DataFrame]:
    """Yields the metrics of transactions, groups and pipelines, as far as the run has any of these."""
    replicas = run.read(silver.REPLICA, _REPLICA_COLUMNS)
    if run.has_rows(silver.TRANSACTION, silver.TRANSACTION_PARTITION):
        yield _measure_transactions(run, replicas)
    if run.has_rows(silver.OFFSET_SUMMARY, bronze.GROUP_METADATA):
        yield _measure_groups(run, replicas)
    if run.config.pipelines:
        copy = min((log.copy for log in run.replicas), default=0)
        yield compute_pipeline_metrics(run.read(DELIVERY), copy)


def _measure_transactions(run: ActiveRun, replicas: DataFrame) -> DataFrame:
    transactions = run.tables.scan(silver.TRANSACTION, columns=_TRANSACTION_COLUMNS)
    markers = run.tables.scan(silver.TRANSACTION_PARTITION, columns=_MARKER_COLUMNS)
    id_count = measure_ids(run.select).ids
    first_ms = None
    if run.tables.list_earlier_nights(silver.TRANSACTION):
        first_ms = _find_first_ms(
            to_frame(run.spark, transactions), "least(ongoing_ms, prepare_ms)"
        )
    if first_ms is not None:
        own_count = sum(file.row_count for file in transactions.files)
        transactions = _add_earlier_nights(run, transactions, first_ms - first_ms % DAY_MS)
        markers = _add_earlier_nights(run, markers, first_ms - first_ms % HOUR_MS)
        # Each earlier transaction may have an id of its own.
        id_count += sum(file.row_count for file in transactions.files) - own_count
    metrics = compute_metrics(
        to_frame(run.spark, transactions),
        to_frame(run.spark, markers),
        replicas,
        run.config.health.application_pattern,
        id_count,
    )
    return metrics if first_ms is None else metrics.where(_is_not_over(first_ms))


def _measure_groups(run: ActiveRun, replicas: DataFrame) -> DataFrame:
    """Whether a record is a rebalance depends on the group's record before it, which can be of any earlier night."""
    metrics = compute_group_metrics(
        replicas,
        run.read(silver.OFFSET_SUMMARY, COMMIT_COLUMNS),
        run.read(bronze.GROUP_METADATA, GROUP_RECORD_COLUMNS, Span.HISTORY),
    )
    if not run.tables.list_earlier_nights(bronze.GROUP_METADATA):
        return metrics
    own_records = run.read(bronze.GROUP_METADATA, ["max_timestamp_ms"])
    first_ms = _find_first_ms(own_records, "max_timestamp_ms")
    is_touched = F.lit(False) if first_ms is None else _is_not_over(first_ms)
    return metrics.where((F.col("name") != "group_rebalances") | is_touched)


def _find_first_ms(rows: DataFrame, time_sql: str) -> int | None:
    (row,) = rows.agg(F.min(F.expr(time_sql)).alias("first_ms")).collect()
    return None if row.first_ms is None else int(row.first_ms)


def _add_earlier_nights(run: ActiveRun, own: Scan, since_ms: int) -> Scan:
    """Returns the history of a table without the nights that ended before a time. So its cost is bounded."""
    scan = run.tables.scan(own.search.table, Span.HISTORY, own.search.columns)
    parts = [
        part
        for part in scan.parts
        if part.run_id == run.run_id or run.tables.history.get_end_ms(part.run_id) >= since_ms
    ]
    return scan._replace(parts=parts)


def _is_not_over(time_ms: int) -> Column:
    """Whether the hour or day of a metric ends after a time."""
    return F.try_add("bucket_start_ms", "bucket_ms") > time_ms


def compute_pipeline_metrics(deliveries: DataFrame, copy: int) -> DataFrame:
    """A pipeline that was not fully checked gets no counts, because 0 lost would look like a clean result."""
    outcomes = ("arrived", "pending", "lost", "removed", "repeated", "changed")
    totals = deliveries.groupBy("group_id", "copied_ms").agg(
        F.count("obstacle").alias("obstacle_count"),
        *(F.sum(f"{name}_count").cast("double").alias(name) for name in outcomes),
    )
    pairs = ", ".join(f"'pipeline_{name}', {name}" for name in outcomes)
    metrics = totals.where("obstacle_count = 0").selectExpr(
        f"{copy:d} AS copy",
        "group_id AS application",
        f"stack({len(outcomes)}, {pairs}) AS (name, value)",
        "'records' AS unit",
        "int(NULL) AS quantile",
        f"copied_ms - copied_ms % {HOUR_MS} AS bucket_start_ms",
        f"{HOUR_MS}L AS bucket_ms",
    )
    return metrics.where("name != 'pipeline_changed' OR value IS NOT NULL")


def compute_metrics(
    transactions: DataFrame,
    markers: DataFrame,
    replicas: DataFrame,
    pattern: str | None,
    id_count: int = _MAX_BROADCAST_IDS,
) -> DataFrame:
    """Returns the figures of transactions, in the columns of `gold.metric` without `run_id`.

    The frames are one run of `silver.transaction`, `silver.transaction_partition` and `silver.replica`. The pattern is
    the setting `health.application_pattern`. With few transactional ids, their applications are sent to every task.
    """
    counts = transactions.groupBy("transactional_id").count()
    applications = add_labels(
        counts, "transactional_id", lambda name: identify_application(name, pattern).name
    )
    if id_count > MAX_APPLICATIONS:
        totals = applications.groupBy("label").agg(F.sum("count").alias("total"))
        busiest = totals.orderBy(F.desc("total"), "label").limit(MAX_APPLICATIONS)
        applications = applications.join(F.broadcast(busiest), "label", "left_semi")
    return chain_views(
        _METRICS,
        applications=F.broadcast(applications) if id_count <= _MAX_BROADCAST_IDS else applications,
        transaction=transactions,
        markers=markers,
        replica=replicas,
    )
