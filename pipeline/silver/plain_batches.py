"""Says which batches were written without idempotence: those without a producer id (`RecordBatch.hasProducerId`).

The rule has two forms. An audit counts with Spark what it has read of all topics. `show` has no JVM, and counts with
Arrow what all kept nights have read of one topic.
"""

from collections.abc import Iterable
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.query import Query, Select


class _PlainBatches(NamedTuple):
    batch_count: int


_PLAIN_BATCHES = Query(
    _PlainBatches,
    """SELECT /*+ BROADCAST(logs) */ count(*) AS batch_count
    FROM {batch} LEFT SEMI JOIN {logs} AS logs USING (replica_id)
    WHERE :logs AND (producer_id < 0 OR producer_id IS NULL)""",
    needs=("batch", "logs"),
    inputs={"logs": "replica_id bigint"},
)


def count_plain_batches(select: Select, logs: Iterable[ReplicaFacts]) -> int:
    """Counts the batches without a producer id that this run has read of some logs."""
    replica_ids = [(log.replica_id,) for log in logs]
    return sum(row.batch_count for row in select(_PLAIN_BATCHES, logs=replica_ids))


def build_plain_filter() -> pc.Expression:
    """Returns the same condition for a scan of `bronze.batch` with Arrow."""
    producer_id = pc.field("producer_id")
    return (producer_id < 0) | producer_id.is_null()
