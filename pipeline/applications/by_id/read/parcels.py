"""Packs many rows into one value, because Spark takes longer to keep or shuffle a row than Python takes to make it."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import groupby

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.storage.nodes import watch_task
from pipeline.wire.arrays import Array

Batches = Iterator[pa.RecordBatch]

PACKED_EVENTS = 200_000
READERS_PARCELS = "share int, parcel binary, reader int"
"""The parcels of several comparisons. `reader` says whose they are."""
_MAX_WANTED_ROWS = 100_000


def pack_events(rows: DataFrame, read: Callable[[Batches], Batches], task_count: int) -> DataFrame:
    """Returns the events that `read` makes, in parcels. All with one `hash_high` are in the same `share`."""
    return rows.mapInArrow(watch_task(partial(_pack, read, task_count)), "share int, parcel binary")


def _pack(read: Callable[[Batches], Batches], task_count: int, batches: Batches) -> Batches:
    return pack_batches(read(batches), task_count)


def pack_batches(events: Batches, task_count: int) -> Batches:
    while taken := take_batches(events, PACKED_EVENTS):
        yield pack_rows(pa.concat_batches(taken), task_count)


def pack_rows(rows: pa.RecordBatch, task_count: int) -> pa.RecordBatch:
    shares = rows["hash_high"].fill_null(0).to_numpy() % task_count
    parcels = {share: make_parcel(own) for share, own in split_rows(rows, shares)}
    numbers = pa.array(list(parcels), pa.int32())
    return pa.record_batch({"share": numbers, "parcel": pa.array(parcels.values(), pa.binary())})


def split_rows(rows: pa.RecordBatch, groups: Array) -> Iterator[tuple[int, pa.RecordBatch]]:
    """Takes the number of each row's group, and yields the groups that have rows."""
    sizes = np.bincount(groups)
    if np.count_nonzero(sizes) > 1:
        rows = rows.take(np.argsort(groups.astype(np.min_scalar_type(len(sizes))), kind="stable"))
    for group in np.flatnonzero(sizes).tolist():
        yield group, rows[: sizes[group]]
        rows = rows[sizes[group] :]


def add_reader(parcels: pa.RecordBatch, reader: int) -> pa.RecordBatch:
    return parcels.append_column("reader", pa.repeat(pa.scalar(reader, pa.int32()), len(parcels)))


def make_parcel(rows: pa.RecordBatch) -> bytes:
    parcel = pa.BufferOutputStream()
    options = pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)
    with pa.ipc.new_stream(parcel, rows.schema, options=options) as writer:
        writer.write_batch(rows)
    return bytes(parcel.getvalue())


def unpack_rows(parcels: DataFrame, schema: pa.Schema) -> DataFrame:
    """Gives Spark the single rows."""
    return parcels.mapInArrow(unpack_parcels, from_arrow_schema(schema))


def unpack_candidates(parcels: DataFrame, schema: pa.Schema, wanted: DataFrame) -> DataFrame:
    """Gives Spark at least the rows that equal a wanted one in its `reader` and its other columns. Null equals null."""
    values = wanted.distinct().limit(_MAX_WANTED_ROWS).toArrow()
    if len(values) == _MAX_WANTED_ROWS:
        values = wanted.select("reader").distinct().toArrow()
    own_parcels = parcels.where(F.col("reader").isin(pc.unique(values["reader"]).to_pylist()))
    ddl = from_arrow_schema(schema).add("reader", "integer")
    return own_parcels.mapInArrow(partial(_unpack_candidates, values), ddl)


def _unpack_candidates(values: pa.Table, batches: Batches) -> Batches:
    for reader, unpacked in unpack_by_reader(batches):
        own = values.filter(pc.field("reader") == reader).drop_columns("reader")
        while taken := take_batches(unpacked, PACKED_EVENTS):
            rows = pa.Table.from_batches(taken)
            for name in own.column_names:
                rows = rows.filter(pc.is_in(rows[name], own[name].combine_chunks()))
            for batch in rows.combine_chunks().to_batches():
                yield add_reader(batch, reader)


def unpack_parcels(batches: Batches) -> Batches:
    """Yields the rows in the column `parcel`."""
    options = pa.ipc.IpcReadOptions(use_threads=False)
    for batch in batches:
        for parcel in batch["parcel"]:
            yield from pa.ipc.open_stream(parcel.as_py(), options=options)


def unpack_by_reader(batches: Batches) -> Iterator[tuple[int, Batches]]:
    """Yields the rows of each stretch of parcels that have the same `reader`."""
    rows = (batch.slice(row, 1) for batch in batches for row in range(len(batch)))
    for reader, parcels in groupby(rows, lambda row: row["reader"][0].as_py()):
        yield reader, unpack_parcels(parcels)


def take_batches(batches: Batches, row_count: int) -> list[pa.RecordBatch]:
    """Returns the next batches, until they have `row_count` rows."""
    taken = []
    for batch in batches:
        taken.append(batch)
        row_count -= len(batch)
        if row_count <= 0:
            break
    return taken
