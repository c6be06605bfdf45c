"""The rows of `gold.metric` about consumer groups: rebalances by hour, and lag at the end of each copy."""

from pyspark.sql import DataFrame

from pipeline.model.query import format_list
from pipeline.silver.times import HOUR_MS
from pipeline.storage.tables.queries import chain_views
from schemas.codes import GROUP_RECORDS

COMMIT_COLUMNS = (
    "copy",
    "topic",
    "partition",
    "group_id",
    "outcome",
    "committed_offset",
    "record_offset",
)
GROUP_RECORD_COLUMNS = (
    "replica_id",
    "base_offset",
    "max_timestamp_ms",
    "record_type",
    "group_id",
    "generation_or_epoch",
)
_METRICS = {
    "generation": f"""
        SELECT replica_id, group_id, max_timestamp_ms, generation_or_epoch AS number,
            lag(generation_or_epoch) OVER (PARTITION BY replica_id, group_id ORDER BY base_offset) AS previous
        FROM {{group_records}} WHERE record_type IN {format_list(GROUP_RECORDS)}""",
    "position": """
        SELECT copy, topic, partition, group_id,
            max_by(if(outcome = 'materialised', committed_offset, NULL), record_offset) AS committed_offset
        FROM {commits} WHERE outcome IN ('materialised', 'deleted', 'no_group') GROUP BY ALL""",
    "amounts": """
        -- A rebalance changes the generation or group epoch. A static member that returns repeats it.
        SELECT copy, group_id, 'group_rebalances' AS name, 'rebalances' AS unit,
            max_timestamp_ms AS time_ms, 1L AS amount
        FROM {generation} JOIN {replayed} USING (replica_id) WHERE number > 0 AND NOT number <=> previous
        UNION ALL
        -- The lag in a partition that was not copied is null, so that its group gets no total.
        SELECT copy, group_id, 'group_lag', 'offsets', time_ms, try_subtract(log_end_offset, committed_offset)
        FROM {position} LEFT JOIN {replayed} USING (copy, topic, partition)
            JOIN (SELECT copy, max(read_until_ms) AS time_ms FROM {replayed} GROUP BY copy) USING (copy)
        WHERE committed_offset >= 0""",
    "metric": f"""
        SELECT copy, name, unit, group_id AS application, time_ms - time_ms % {HOUR_MS} AS bucket_start_ms,
            sum(double(greatest(amount, 0))) AS value, int(NULL) AS quantile, {HOUR_MS}L AS bucket_ms
        FROM {{amounts}} WHERE time_ms IS NOT NULL GROUP BY 1, 2, 3, 4, 5 HAVING count(amount) = count(*)""",
}


def compute_group_metrics(
    replicas: DataFrame, commits: DataFrame, group_records: DataFrame
) -> DataFrame:
    """Returns the columns of `gold.metric` without `run_id`.

    The arguments are one run's rows of `silver.replica`, `silver.offset_summary` and `bronze.group_metadata`.
    """
    return chain_views(
        _METRICS,
        replayed=replicas.where("is_replayed"),
        commits=commits,
        group_records=group_records,
    )
