"""Rebalances count once for each generation, and lag only where all partitions of a group were copied."""

import pytest

from pipeline.gold.group_metrics import compute_group_metrics

pytestmark = pytest.mark.spark


@pytest.mark.parametrize(("time_ms", "hour_ms"), [(5, 0), (-(2**63), -9_223_372_036_854_000_000)])
def test_rebalances_and_lag(spark, time_ms, hour_ms):
    replicas = spark.sql(
        """select 0 as copy, 'a' as topic, 3600005L as read_until_ms, * from values
        (1, 0, 10, true), (2, 0, 99, false), (3, 1, 20, true)
        as t(replica_id, partition, log_end_offset, is_replayed)"""
    )
    commits = spark.sql(
        """select 0 as copy, 'a' as topic, * from values
        ('g', 0, 1, 8, 'materialised'), ('g', 0, 2, 4, 'materialised'), ('g', 0, 3, 9, 'pending'),
        ('g', 1, 4, 25, 'materialised'), ('removed', 0, 5, 1, 'materialised'), ('removed', 0, 6, null, 'deleted'),
        ('partly', 0, 7, 1, 'materialised'), ('partly', 7, 8, 1, 'materialised')
        as t(group_id, partition, record_offset, committed_offset, outcome)"""
    )
    records = spark.sql(
        f"""select 'g' as group_id, {time_ms}L as max_timestamp_ms, * from values
        (1, 0, 2, 0), (1, 1, 2, 1), (1, 2, 2, 1), (1, 3, 2, null), (1, 4, 3, 1), (1, 5, 8, 7), (2, 1, 2, 1)
        as t(replica_id, base_offset, record_type, generation_or_epoch)"""
    )
    rows = compute_group_metrics(replicas, commits, records).collect()
    assert sorted((row.name, row.application, row.bucket_start_ms, row.value) for row in rows) == [
        ("group_lag", "g", 3_600_000, 6),
        ("group_rebalances", "g", hour_ms, 2),
    ]
