"""Reads the key, the version and the offset of each row of an upserted table."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.tables import tables
from pipeline.applications.by_id.read.tables.offsets import measure_partitions, reduce_kept_rows
from pipeline.applications.by_id.read.tables.tables import OpenedTable, TableOffsets
from pipeline.applications.by_id.read.topics.changes import (
    VERSION,
    ChangeKind,
    hash_ids,
    rank_versions,
)
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows

_PLACE_TYPES = {"topic": "string", "partition": "bigint", "offset": "bigint"}


def read_with_offsets(
    opened: Sequence[OpenedTable], topics: Mapping[str, str], hash_key: bytes
) -> TableOffsets:
    """Raises `WrongTable`."""
    converted = [table._replace(rows=_convert(table, hash_key)) for table in opened]
    return tables.read_offsets(converted, topics, hash_key)


def read_without_offsets(opened: Sequence[OpenedTable], hash_key: bytes) -> DataFrame:
    """Reads the tables now, and returns `TableOffsets.keyed_rows` with null for the places. Raises `WrongTable`."""
    with tables.explain_failure(tables.name_together(opened)):
        rows = unite([_convert(table, hash_key) for table in opened])
        rows = rows.withColumn("key", tables.hash_kafka_key(hash_key))
        rows = rows.selectExpr(
            "*", "string(NULL) AS topic", "int(NULL) AS partition", "bigint(NULL) AS offset"
        )
        return keep_rows(rows, is_repeatable=tables.are_pinned(opened))


def infer_offsets(rows: DataFrame, records: DataFrame) -> TableOffsets:
    """Takes for each row the last record that can have written it, or else the first record of its key.

    That shows where the pipeline began, and which records an older version of the table had.
    """
    may_be_source = f"kind != '{ChangeKind.DELETE}' AND (version <= row_version) IS NOT FALSE"
    # With Debezium, a record with a lower version can be newer than the row.
    is_source = f"{may_be_source} AND data IS NOT NULL AND version = row_version"
    offset = f"coalesce(max(if({is_source}, offset, NULL)), max(if({may_be_source}, offset, NULL)), min(offset))"
    places = (
        records.where("is_committed")
        .join(rows.selectExpr("key", "version AS row_version"), "key")
        .groupBy("key", "topic", "partition")
        .agg(F.expr(f"{offset} AS offset"))
    )
    blocks = reduce_kept_rows(places)
    extents = tables.list_extents(measure_partitions(blocks).collect())
    return TableOffsets(blocks, extents, 0, rows)


def _convert(table: OpenedTable, hash_key: bytes) -> DataFrame:
    """Gives `key` and `version` the form that `ChangeReader` gives those of a record."""
    rows = table.rows
    if not (table.by or table.row_version):
        return rows.withColumn("version", F.lit(None).cast("array<bigint>"))
    types = {name: kind for name, kind in _PLACE_TYPES.items() if name in rows.columns}
    rows = rows.withColumns({name: F.col(name).cast(kind) for name, kind in types.items()})
    if not table.by:
        rows = rows.withColumn("key", F.expr("binary(string(key))"))
    types |= {"key": "binary", "version": "array<bigint>"}
    return rows.mapInArrow(
        partial(_convert_batches, table.by.input if table.by else "", hash_key),
        ", ".join(f"{name} {kind}" for name, kind in types.items()),
    )


def _convert_batches(
    identity: str, hash_key: bytes, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        names = batch.schema.names
        columns = {name: batch[name] for name in (*_PLACE_TYPES, "key") if name in names}
        if identity:
            parts = [batch[name].to_pylist() for name in names if name.startswith("id")]
            columns["key"] = pa.array(hash_ids(parts, identity, hash_key).values, pa.binary())
        columns["version"] = pa.nulls(len(batch), VERSION)
        fields = [(name, batch[name].to_pylist()) for name in names if name.startswith("version")]
        if fields:
            columns["version"] = pa.array(rank_versions(fields).values, VERSION)
        yield pa.record_batch(columns)
