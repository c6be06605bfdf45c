"""`gold.metric`: figures of transactions over time, by application, for operators to draw and compare.

`schemas.gold.METRIC` says what each figure means. Hours and days are in UTC.
"""

from __future__ import annotations

from collections.abc import Iterator

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.gold.group_metrics import compute_group_metrics
from pipeline.replay.application import identify_application
from pipeline.silver.run import Run
from pipeline.silver.times import (
    DAY_MS,
    FRACTIONS,
    HOUR_MS,
    QUANTILES,
    STEPS,
    WITH_LATENCY,
)
from pipeline.storage import stored, tables
from schemas import bronze, gold, silver

MAX_APPLICATIONS = 200
"""The busiest applications have figures of their own. All others are counted as `OTHER`."""
OTHER = "(other)"

_METRICS = f"""
WITH application AS (
    SELECT /*+ BROADCAST(busiest) */ transactional_id, application
    FROM {{ids}} LEFT SEMI JOIN (
        SELECT application FROM {{ids}} GROUP BY application ORDER BY sum(count) DESC, application LIMIT {{limit}}
    ) AS busiest USING (application)
), event AS (
    SELECT copy, transactional_id, stack(5,
        'transactions_begun', ongoing_ms, 1L,
        CASE WHEN NOT is_ended THEN 'transactions_prepared' WHEN outcome = 1 THEN 'transactions_committed'
            WHEN outcome = 0 THEN 'transactions_aborted' END, prepare_ms, 1L,
        CASE WHEN is_ended AND cause = 'timeout' THEN 'transactions_timed_out'
            WHEN is_ended AND cause = 'fence' THEN 'transactions_fenced' END, prepare_ms, 1L,
        if(prepare_epoch > producer_epoch, 'epochs_burnt', NULL), prepare_ms, bigint(prepare_epoch - producer_epoch),
        'commit_latency', prepare_ms, latency_ms
    ) AS (name, time_ms, amount) FROM {WITH_LATENCY}
    UNION ALL
    SELECT copy, transactional_id, 'marker_latency', prepare_ms, try_subtract(marker_ms, prepare_ms) FROM {{markers}}
), histogram AS (
    SELECT copy, coalesce(application, '{OTHER}') AS application, name, amount, count(*) AS count,
        time_ms - time_ms % if(name = 'epochs_burnt', {DAY_MS}, {HOUR_MS}) AS bucket_start_ms
    FROM event LEFT JOIN application USING (transactional_id)
    WHERE name IS NOT NULL AND time_ms IS NOT NULL AND amount IS NOT NULL GROUP BY ALL
), step AS (
    SELECT copy, coalesce(application, '{OTHER}') AS application, time_ms, change,
        time_ms - time_ms % {HOUR_MS} AS bucket_start_ms
    FROM (SELECT copy, transactional_id, {STEPS} FROM {{transaction}}) LEFT JOIN application USING (transactional_id)
    WHERE time_ms IS NOT NULL
), hour AS (
    -- Each hour counts from 0. Within one millisecond the ends come first. The level of an end is the one before it.
    SELECT copy, application, bucket_start_ms, max(level) AS peak, sum(change) AS change FROM (
        SELECT *, sum(change) OVER (
            PARTITION BY copy, application, bucket_start_ms ORDER BY time_ms, change ROWS UNBOUNDED PRECEDING
        ) - least(change, 0) AS level FROM step
    ) GROUP BY ALL
), bucket AS (
    SELECT copy, application, name, bucket_start_ms, sum(double(amount) * count) AS total,
        percentile(amount, {FRACTIONS}, count) AS percentiles
    FROM histogram GROUP BY ALL
    UNION ALL
    SELECT copy, application, 'transactions_ongoing', bucket_start_ms,
        peak - change + sum(change) OVER (PARTITION BY copy, application ORDER BY bucket_start_ms), NULL
    FROM hour
)
SELECT copy, name, application, quantile, bucket_start_ms,
    bigint(if(name = 'epochs_burnt', {DAY_MS}, {HOUR_MS})) AS bucket_ms,
    coalesce(percentiles[position], total) AS value,
    CASE WHEN quantile IS NOT NULL THEN 'ms' WHEN name = 'epochs_burnt' THEN 'epochs' ELSE 'transactions' END AS unit
FROM bucket LATERAL VIEW OUTER posexplode(if(endswith(name, 'latency'), array{QUANTILES}, NULL)) AS position, quantile
"""


def write_metrics(run: Run) -> None:
    """Replaces the run's rows of `gold.metric`."""
    replicas = run.read(silver.REPLICA)
    rows = compute_metrics(
        run.read(silver.TRANSACTION),
        run.read(silver.TRANSACTION_PARTITION),
        replicas,
        run.config.health.application_pattern,
    )
    sources = silver.COMMITTED_OFFSET, bronze.GROUP_METADATA
    if any(stored.list_files(table, run.output, run.run_id) for table in sources):
        commits, group_records = run.read(sources[0]), run.read(sources[1])
        rows = rows.unionByName(compute_group_metrics(replicas, commits, group_records))
    tables.replace(rows, gold.METRIC, run.output, run.run_id)


def compute_metrics(
    transactions: DataFrame, markers: DataFrame, replicas: DataFrame, pattern: str | None
) -> DataFrame:
    """Returns the figures of transactions, in the columns of `gold.metric` without `run_id`.

    The frames are one run of `silver.transaction`, `silver.transaction_partition` and `silver.replica`. The pattern is
    the setting `health.application_pattern`.
    """

    def add_application(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            names = [identify_application(name, pattern).name for name in batch[0].to_pylist()]
            yield batch.append_column("application", pa.array(names, pa.string()))

    counts = transactions.groupBy("transactional_id").count()
    ids = counts.mapInArrow(
        add_application, "transactional_id string, count bigint, application string"
    )
    return transactions.sparkSession.sql(
        _METRICS,
        ids=ids,
        transaction=transactions,
        markers=markers,
        replica=replicas,
        limit=MAX_APPLICATIONS,
    )
