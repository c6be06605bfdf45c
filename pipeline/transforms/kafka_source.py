"""Decodes the internal topics from the rows of Spark's own Kafka source."""

from functools import partial

import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.bronze.ingest.entry import get_row_kind, to_logical_schema
from pipeline.bronze.ingest.read_export import decode_records
from pipeline.model.errors import UsageError
from pipeline.transforms.columns import OFFSET_COMMITS, TRANSACTION_STATE
from pipeline.transforms.groups import Pieces
from pipeline.transforms.layout import Field, Layout
from pipeline.wire.batch import PASSED_OVER
from schemas import bronze
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.table import Table

KAFKA_ROWS = Layout(
    "rows of the Kafka source",
    "What `spark.read.format('kafka')` returns.",
    (
        Field("key", "binary", "The key."),
        Field("value", "binary", "The value."),
        Field("topic", "string", "The topic.", default="NULL"),
        Field("partition", "int", "The partition."),
        Field("offset", "bigint", "The offset."),
        Field("timestamp", "timestamp", "The timestamp."),
    ),
    allows_stream=True,
)


def decode_transaction_state(records: DataFrame) -> DataFrame:
    """Returns the columns of `Logs.transaction_state`. The Kafka source has no `leader_epoch`, so that is null.

    A record that cannot be decoded fails the job, unless brokers skip it too.

    Spark's Kafka source silently leaves out the internal topics, unless the session has
    `spark.sql.streaming.kafka.useDeprecatedOffsetFetching` set to true.

    Args:
        records: Rows with `key`, `value`, `partition`, `offset` and `timestamp`. If they have a `topic`, those of
            other topics are left out. They can be a stream.
    """
    rows = _decode(records, TXN_TOPIC, bronze.TXN_STATE)
    return TRANSACTION_STATE.show(
        rows.selectExpr("*", "log_partition AS coordinator_partition", "0 AS history_start_offset")
    )


def decode_consumer_offsets(records: DataFrame) -> DataFrame:
    """Returns the columns of `Logs.offset_commits`, and leaves out the records about groups and members.

    The Kafka source has no batch headers and no markers. So `leader_epoch`, `is_transactional` and the producer are
    null. Read with `kafka.isolation.level` set to read_committed, or aborted commits look like any other.

    The session needs `spark.sql.streaming.kafka.useDeprecatedOffsetFetching` set to true, or the source returns no row.

    Args:
        records: As for `decode_transaction_state`.
    """
    rows = _decode(records, OFFSETS_TOPIC, bronze.OFFSET_COMMIT)
    return OFFSET_COMMITS.show(
        rows.withColumns(
            {"offsets_partition": F.col("log_partition"), "is_transactional": F.lit(None)}
        )
    )


def _decode(records: DataFrame, topic: str, table: Table) -> DataFrame:
    rows = KAFKA_ROWS.store(records).where(f"coalesce(topic = '{topic}', true)")
    decoded = rows.mapInArrow(
        partial(_decode_batches, topic, table), f"{table.ddl()}, log_partition int"
    )
    return decoded.withColumns({"copy": F.lit(0), "partition_leader_epoch": F.lit(None)})


def _decode_batches(topic: str, table: Table, batches: Pieces) -> Pieces:
    for records in filter(len, batches):
        entries, damages = decode_records(topic, pa.table(records))
        for damage in damages:
            if damage.reason != PASSED_OVER:
                partition = records["partition"][damage.position]
                raise UsageError(f"{topic}-{partition} cannot be decoded: {damage.detail}")
        for rows in entries:
            if get_row_kind(rows) == table.name:
                partitions = records["partition"].take(rows["position"])
                yield to_logical_schema(rows, table).append_column("log_partition", partitions)
