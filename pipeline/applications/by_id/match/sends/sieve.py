"""Counts and drops the ids about which there is nothing to decide, before Spark's join sees them.

These are the sends that arrived once, at the offset that they were told if any, and the single records of no send.
An incremental audit also drops the settled sends whose records it has not read.
It keeps all ids that are alike but not equal, because one of them may explain why another is missing.
A record takes the id of a send with its characters. A send keeps its id, by which later steps look it up.
Dropping ids changes no result. Tests: `tests/applications/by_id/sends/test_send_sieve.py`.
"""

from collections.abc import Mapping
from functools import partial
from itertools import chain

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.match.fields import select_telling_ids
from pipeline.applications.by_id.match.sieve import MAX_HELD_EVENTS
from pipeline.applications.by_id.read.parcels import (
    Batches,
    add_reader,
    take_batches,
    unpack_by_reader,
)
from pipeline.applications.by_id.read.payloads.spellings import adopt_ids, find_mixed
from pipeline.applications.by_id.read.sends.file_values import ACKNOWLEDGED
from pipeline.applications.by_id.read.sends.hashing import SEND
from pipeline.applications.by_id.read.topics.events import EVENT, Zone
from pipeline.bronze.ingest.shares import send_to_shares
from pipeline.storage.arrow_arrays import build_batch
from pipeline.wire.arrays import Array

RECORD = pa.schema(field for field in EVENT if field.name not in ("producer_epoch", "order_value"))
_DROPPED = pa.schema(
    dict.fromkeys(
        ("dropped_sends", "dropped_earlier", "dropped_others", "dropped_new_others"), pa.int64()
    )
)
_SIFTED = pa.unify_schemas([SEND, RECORD, _DROPPED, pa.schema({"reader": pa.int32()})])
IS_SEND = "is_of_output IS NOT NULL"
IS_RECORD = "reading IS NOT NULL"
_HIGHEST = np.iinfo(np.int64).max


def sift_sends(parcels: DataFrame, settled: Mapping[int, range], task_count: int) -> DataFrame:
    """Takes parcels of `SEND` and of `RECORD`, and the `TopicReadings.settled_times` of each `reader`.

    Returns what is left of them, and rows with the counts of `_DROPPED`.
    """
    shares = send_to_shares(parcels, task_count).sortWithinPartitions("reader")
    return shares.mapInArrow(partial(_sift, settled), from_arrow_schema(_SIFTED))


def _sift(settled: Mapping[int, range], batches: Batches) -> Batches:
    for reader, events in unpack_by_reader(batches):
        for rows in drop_plain_ids(events, settled[reader]):
            rows = add_reader(rows, reader)
            yield build_batch(_SIFTED, dict(zip(rows.column_names, rows.columns)), len(rows))


def are_sent_within(sends: pa.Table | pa.RecordBatch, times: range) -> Array:
    sent_ms = sends["sent_ms"]
    is_within = pc.and_(pc.greater_equal(sent_ms, times.start), pc.less(sent_ms, times.stop))
    return np.asarray(is_within.fill_null(False))


def drop_plain_ids(events: Batches, settled_times: range = range(0)) -> Batches:
    """Keeps the first and the last arrivals of each reading, by time and by offset, because these date the others."""
    held = take_batches(events, MAX_HELD_EVENTS)
    if sum(map(len, held)) >= MAX_HELD_EVENTS:
        yield from chain(held, events)
        return
    sends, records = (
        pa.Table.from_batches([rows for rows in held if rows.schema == schema], schema)
        for schema in (SEND, RECORD)
    )
    records = adopt_ids(records, sends)
    hash_high, hash_low = (
        np.concatenate([side[name].fill_null(0) for side in (sends, records)])
        for name in ("hash_high", "hash_low")
    )
    distinct, ids = np.unique(hash_high, return_inverse=True)
    send_ids, record_ids = np.split(ids, [len(sends)])
    send_counts, send_rows = _index_rows(send_ids, len(distinct))
    record_counts, record_rows = _index_rows(record_ids, len(distinct))
    has_one_copy = (record_counts == 1) & ~find_mixed(ids, hash_low)
    has_one_copy[record_ids[~_are_readable(records)]] = False
    is_other = has_one_copy & (send_counts == 0)

    is_new = records["zone"].fill_null(Zone.EARLIER).to_numpy() != Zone.EARLIER
    is_settled = are_sent_within(sends, settled_times)
    is_expected = _are_expected(sends)
    is_earlier = np.zeros_like(is_other)
    is_earlier[send_ids[is_settled & is_expected]] = True
    is_earlier &= (send_counts == 1) & (record_counts == 0)

    paired = np.flatnonzero(has_one_copy & (send_counts == 1))
    told = sends.select(["sent_ms", "offset"]).take(send_rows[paired])
    found = records.select(["reading", "offset"]).take(record_rows[paired])
    is_in_place = pc.equal(told["offset"], found["offset"]).fill_null(True)
    is_reopened = is_settled[send_rows[paired]] & is_new[record_rows[paired]]
    has_arrived = is_expected[send_rows[paired]] & is_in_place.to_numpy() & ~is_reopened
    arrived = paired[has_arrived]
    is_arrived = np.zeros_like(is_other)
    is_arrived[arrived] = True
    readings = found["reading"].to_numpy()[has_arrived]
    for values in (told["sent_ms"], found["offset"]):
        for order in (values, pc.negate(values)):
            ranks = order.fill_null(_HIGHEST).to_numpy()[has_arrived]
            is_arrived[arrived[_find_lowest(readings, ranks)]] = False

    field_hashes = pa.chunked_array(
        [*sends["field_hashes"].chunks, *records["field_hashes"].chunks],
        SEND.field("field_hashes").type,
    )
    is_arrived[select_telling_ids(ids, is_arrived, np.zeros_like(ids), field_hashes)] = False

    is_kept = ~(is_arrived | is_earlier | is_other)
    yield from sends.filter(is_kept[send_ids]).to_batches()
    yield from records.filter(is_kept[record_ids]).to_batches()
    dropped = is_arrived, is_earlier, is_other, is_other[record_ids[is_new]]
    yield pa.record_batch([[own.sum()] for own in dropped], schema=_DROPPED)


def _index_rows(ids: Array, id_count: int) -> tuple[Array, Array]:
    """Returns for each id the number of its rows, and one of them."""
    rows = np.zeros(id_count, np.int64)
    rows[ids] = np.arange(len(ids))
    return np.bincount(ids, minlength=id_count), rows


def _are_expected(sends: pa.Table) -> Array:
    """Such a row has an id, and says that the topics must have its record."""
    is_acknowledged = pc.equal(sends["outcome"], ACKNOWLEDGED).fill_null(False)
    is_comparable = pc.and_(sends["is_of_output"], sends["hash_high"].is_valid())
    return np.asarray(pc.and_(is_comparable, is_acknowledged))


def _are_readable(records: pa.Table) -> Array:
    """A tombstone or a record with a remark may lack its id."""
    is_unusual = pc.or_kleene(records["is_aborted"], records["is_tombstone"]).fill_null(True)
    return np.asarray(pc.and_not(records["remark"].is_null(), is_unusual))


def _find_lowest(readings: Array, ranks: Array) -> Array:
    """Returns one position for each reading.

    The positions are in the order of the hashes. So a task that Spark repeats chooses the same ids.
    """
    lowest = np.full(readings.max(initial=0) + 1, _HIGHEST)
    np.minimum.at(lowest, readings, ranks)
    positions = np.flatnonzero(ranks == lowest[readings])
    _, firsts = np.unique(readings[positions], return_index=True)
    return positions.take(firsts)
