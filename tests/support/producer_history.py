"""Runs the product's producer history on the batches of one replica."""

from collections import namedtuple
from functools import cached_property
from operator import itemgetter

import pyarrow as pa

from pipeline.replay.markers.intervals import NONE
from pipeline.replay.producer.arrays import INPUT
from pipeline.silver.producers import partition_txns, sequence_events
from pipeline.silver.producers import sequence_windows as history
from pipeline.storage.arrow import build_arrow_schema, parse_ddl
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from schemas import bronze
from tests.support.builders import ABORT
from tests.support.shared_spark import Asker, get_spark

PartitionTransaction = namedtuple(
    "PartitionTransaction", partition_txns.build_partition_txns((), 0, False)
)
_SCHEMA = pa.schema([build_arrow_schema(bronze.BATCH).field(name) for name in INPUT])


_BATCHES = (
    "replica_id bigint, history_start_offset bigint, is_offsets boolean, "
    + bronze.BATCH._replace(
        columns=tuple(
            column for column in bronze.BATCH.columns if column.name in history.BATCH_COLUMNS
        )
    ).ddl()
)


def _find_steps(views, inputs):
    return sequence_events.find_steps(
        make_local_frame(get_spark(), inputs["batches"], _BATCHES)
    ).toArrow()


def to_record_batch(batches):
    """Returns batches as they arrive in a task."""
    columns = {name: [getattr(batch, name) for batch in batches] for name in INPUT}
    return pa.record_batch(columns, schema=_SCHEMA)


def find_history_start(batches):
    """Returns the offset after the last hole, and after the last batch that the cleaner changed."""
    start = end = 0
    for batch in batches:
        start = batch.base_offset if batch.base_offset != end else start
        end = batch.last_offset + 1
        if batch.records_count < end - batch.base_offset or batch.delete_horizon_ms is not None:
            start = end
    return start


def list_rows(columns):
    """Takes `Columns`, and returns a dictionary for each row, with None for null."""
    rows = pa.table(columns).to_pylist()
    return [{name: None if value == NONE else value for name, value in row.items()} for row in rows]


class History:
    """The product's partition transactions (`runs`) and irregular steps (`events`), also in Kafka's terms."""

    def __init__(self, batches, *, is_offsets=False, history_start_offset=0):
        self.batches = [batch for batch in batches if batch.producer_id >= 0]
        self.replica = {"is_offsets": is_offsets, "history_start_offset": history_start_offset}

    @cached_property
    def runs(self):
        rows = partition_txns.build_partition_txns([to_record_batch(self.batches)], **self.replica)
        return [PartitionTransaction(**row) for row in list_rows(rows)]

    @cached_property
    def events(self):
        get_row = itemgetter(*parse_ddl(_BATCHES).names)
        rows = [
            get_row(batch._asdict() | self.replica | {"replica_id": 0}) for batch in self.batches
        ]
        events = Asker().ask((_find_steps,), (), {"batches": (rows, _BATCHES)}, _find_steps)
        return events.sort_by("offset").to_pylist()

    @cached_property
    def open_offsets(self):
        return {txn.producer_id: txn.first_offset for txn in self.runs if txn.is_open}

    def list_steps(self):
        return [(event["kind"], event["offset"]) for event in self.events]

    def find_last_stable_offset(self, high_watermark):
        """Returns the first offset of the oldest transaction that has no marker below the high watermark."""
        unstable = (
            txn.first_offset
            for txn in self.runs
            if txn.is_open or (txn.is_transactional and txn.marker_offset >= high_watermark)
        )
        return min([high_watermark, *unstable])

    def list_aborted(self):
        """Returns the entries of a `.txnindex`: producer id, first offset, last offset and last stable offset."""
        aborted = {txn.marker_offset: txn for txn in self.runs if txn.marker_type == ABORT}
        return [
            (txn.producer_id, txn.first_offset, offset, self.find_last_stable_offset(offset + 1))
            for offset, txn in sorted(aborted.items())
            if txn.is_transactional
        ]

    def describe_producer(self, producer_id):
        """Returns the entry that brokers since 2.5 write to a `.snapshot`. They ignore emptied markers."""
        batches = [batch for batch in self.batches if batch.producer_id == producer_id]
        last = [batch for batch in batches if batch.records_count or not batch.is_control][-1]
        last_data = (-1, -1, 0)
        for batch in batches:
            if not batch.is_control and batch.producer_epoch == last.producer_epoch:
                last_data = (
                    batch.last_sequence,
                    batch.last_offset,
                    batch.last_offset - batch.base_offset,
                )
        txn = [txn for txn in self.runs if txn.producer_id == producer_id][-1]
        coordinator_epochs = (txn.marker_coordinator_epoch, txn.coordinator_epoch_before, -1)
        return SnapshotEntry(
            producer_id,
            last.producer_epoch,
            *last_data,
            last.max_timestamp_ms,
            next(epoch for epoch in coordinator_epochs if epoch is not None),
            self.open_offsets.get(producer_id, -1),
        )
