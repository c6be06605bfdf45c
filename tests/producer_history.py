"""Runs the product's producer history on the batches of one replica, without a JVM."""

import sqlite3
from collections import namedtuple
from functools import cache, cached_property

import pyarrow as pa

from pipeline.replay.producer.arrays import INPUT
from pipeline.silver import history, partitions
from pipeline.silver.arrow_shuffle import Pack
from pipeline.storage.arrow import build_arrow_schema
from schemas import bronze
from tests.broker_entry import BrokerEntry, append

PartitionTransaction = namedtuple("PartitionTransaction", partitions.NO_PARTITION_TXNS)
_SCHEMA = pa.schema([build_arrow_schema(bronze.BATCH).field(name) for name in INPUT])
_COLUMNS = (*history.REPLICA_COLUMNS, *history.BATCH_COLUMNS)


@cache
def _connect():
    database = sqlite3.connect(":memory:")
    database.row_factory = sqlite3.Row
    database.execute(f"CREATE TABLE batch ({', '.join(_COLUMNS)})")
    return database


def find_events(batches, *, is_offsets=False, history_start_offset=0):
    """Rows of `silver.sequence_event` without their replica, by offset, from rows of `bronze.batch`."""
    database = _connect()
    database.execute("DELETE FROM batch")
    database.executemany(
        f"INSERT INTO batch VALUES ({', '.join('?' * len(_COLUMNS))})",
        (
            (0, history_start_offset, is_offsets, *(batch[name] for name in history.BATCH_COLUMNS))
            for batch in batches
            if batch["producer_id"] is not None and batch["producer_id"] >= 0
        ),
    )
    # SQLite before 3.39 knows this comparison only by its short name.
    query = history.SEQUENCE_EVENTS.format(batches="batch").replace("IS NOT DISTINCT FROM", "IS")
    order = ", ".join(("`offset`", *history.REPEATED.values()))
    events = {}
    for row in map(dict, database.execute(f"{query} ORDER BY {order}")):
        del row["replica_id"]
        repeat = {field: row.pop(column) for field, column in history.REPEATED.items()}
        row |= {"is_transactional": bool(row["is_transactional"]), "repeated": []}
        event = events.setdefault(row["offset"], row)
        if row["other_offset"] is not None:
            event["repeated"].append(repeat)
    return list(events.values())


def pack(batches):
    """Batches as they arrive in a task."""
    columns = {name: [getattr(batch, name) for batch in batches] for name in INPUT}
    return Pack(0, min(columns["base_offset"], default=0), pa.table(columns, schema=_SCHEMA))


class History:
    """One replica: `runs` and `events` are the product's, `producers` and `completed` what a broker holds."""

    def __init__(self, batches, *, is_offsets=False, history_start_offset=0):
        self.batches = [batch for batch in batches if batch.producer_id >= 0]
        self.replica = {"is_offsets": is_offsets, "history_start_offset": history_start_offset}
        self.producers, self.completed = {}, []
        for batch in self.batches:
            entry = self.producers.get(batch.producer_id, BrokerEntry())
            self.producers[batch.producer_id], ended, _ = append(
                entry, batch, is_offsets=is_offsets
            )
            if ended is not None:
                self.completed.append(ended)

    @cached_property
    def runs(self):
        rows = partitions.build_partition_txns([pack(self.batches)], **self.replica)
        return [PartitionTransaction(**row) for row in pa.table(rows).to_pylist()]

    @cached_property
    def events(self):
        return find_events((batch._asdict() for batch in self.batches), **self.replica)
