"""Reads each log once in a Spark task, and makes a row of every committed record for each rule that compares it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.ingest.shares import unpickle_share
from pipeline.ingest.tasks import Task
from pipeline.records.formats import Decode, Decoder, decode_json
from pipeline.records.identity import Identities
from pipeline.settings.patterns import fits
from pipeline.settings.record_rules import Comparison, Flow, Ordered, SameOrder, Unique
from pipeline.silver.record_reader import read_chunks
from pipeline.wire.arrays import Array, BatchArrays
from pipeline.wire.record_arrays import RecordArrays, locate_records

EVENT = pa.schema(
    {
        "reading": pa.int32(),
        "hash_high": pa.int64(),
        "hash_low": pa.int64(),
        "weight": pa.int64(),
        "is_tombstone": pa.bool_(),
        "partition": pa.int32(),
        "offset": pa.int64(),
        "producer_id": pa.int64(),
        "producer_epoch": pa.int32(),
        "is_transactional": pa.bool_(),
        "order_value": pa.int64(),
        "remark": pa.string(),
    }
)
"""`remark` says why a record has no id. In a reading without a rule, it names the count that `weight` holds.
`order_value` is the hash of `per` for `same_order`, and the number of `by` for `ordered`."""

BALANCED = 5
_SOURCE, _TARGET, _NEVER_BALANCED = 2, 3, 6
"""The weights of an id add up to `BALANCED` only if it was read once and written once, or is alone under `unique`."""


class Reading(NamedTuple):
    """A topic as one rule reads it. Without a rule, its records are only counted."""

    number: int
    topic: str
    rule: Comparison | None = None
    rule_number: int = -1
    by: str = ""
    is_target: bool = True

    @property
    def weight(self) -> int:
        if isinstance(self.rule, Unique):
            return BALANCED
        if not isinstance(self.rule, Flow) or isinstance(self.rule, SameOrder):
            return _NEVER_BALANCED
        if self.rule.bounds[0] > 1:
            return _NEVER_BALANCED
        return _TARGET if self.is_target else _SOURCE


class LogPart(NamedTuple):
    """A file or a part of one, with the offsets that count. The first reading is the one without a rule."""

    task: Task
    partition: int
    offsets: range
    readings: Sequence[Reading]


def read_events(
    decoders: Sequence[Decoder], hash_key: bytes, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """Maps packed shares of `LogPart`, and the uncommitted transactions in them, to rows of `EVENT`."""
    if not (received := list(batches)):
        return
    rows = pa.Table.from_batches(received)
    for packed in rows["packed"].drop_null().to_pylist():
        for part in unpickle_share(packed):
            uncommitted = rows.filter(pc.field("replica_id") == part.task.replica_id)
            chosen = {
                place: _choose_decoder(decoders, part.task.topic, place)
                for place in ("key", "value")
            }
            yield from _read_part(part, _Uncommitted(uncommitted), chosen, hash_key)


def _choose_decoder(decoders: Sequence[Decoder], topic: str, place: str) -> Decode:
    for decoder in decoders:
        if fits(topic, decoder.settings.topic) and decoder.settings.part in (None, place):
            return decoder.decode
    return decode_json


class _Uncommitted:
    """The transactions of one log that have no COMMIT marker."""

    def __init__(self, rows: pa.Table) -> None:
        rows = rows.sort_by([("producer_id", "ascending"), ("first_offset", "ascending")])
        self.starts = self._pair(rows["producer_id"].to_numpy(), rows["first_offset"].to_numpy())
        self.last_offsets = rows["last_offset"].to_numpy()

    @staticmethod
    def _pair(producer_ids: Array, offsets: Array) -> Array:
        return np.rec.fromarrays(
            [producer_ids, offsets], dtype=[("producer_id", "i8"), ("offset", "i8")]
        )

    def contains(self, batches: BatchArrays) -> Array:
        if not len(self.starts):
            return np.zeros_like(batches.is_transactional)
        places = self._pair(batches.producer_id, batches.base_offset)
        before = np.searchsorted(self.starts, places, side="right") - 1
        is_inside: Array = (before >= 0) & batches.is_transactional
        is_inside &= self.starts["producer_id"][before] == batches.producer_id
        is_inside &= batches.base_offset <= self.last_offsets[before]
        return is_inside


def _read_part(
    part: LogPart, uncommitted: _Uncommitted, decoders: Mapping[str, Decode], hash_key: bytes
) -> Iterator[pa.RecordBatch]:
    """Yields the events, and then the counts. `offsets` includes markers, so that every offset is accounted for."""
    counting, *readings = part.readings
    counts = Counter(offsets=0)
    for chunk in read_chunks(part.task):
        batches = chunk.arrays
        is_visible = batches.base_offset >= part.offsets.start
        is_visible &= batches.last_offset < part.offsets.stop
        is_skipped = batches.is_control | uncommitted.contains(batches)
        counts["offsets"] += int(batches.records_count[is_visible & is_skipped].sum())
        committed = np.flatnonzero(is_visible & ~is_skipped).tolist()
        for records in locate_records((index, chunk.batch_bytes(index)) for index in committed):
            is_tombstone = records.value_size < 0
            counts.update(
                offsets=len(is_tombstone),
                records=len(is_tombstone),
                tombstones=int(is_tombstone.sum()),
                without_key=int((records.key_size[~is_tombstone] < 0).sum()),
            )
            for rows in (~is_tombstone, is_tombstone):
                if rows.any():
                    ids = Identities(records.select(rows), decoders, hash_key)
                    places = _locate(ids.records, batches, part.partition)
                    for reading in readings:
                        yield from _build_events(reading, ids, places)
    yield pa.RecordBatch.from_pylist(
        [
            {"reading": counting.number, "remark": name, "weight": count}
            for name, count in counts.items()
        ],
        EVENT,
    )


def _locate(records: RecordArrays, batches: BatchArrays, partition: int) -> dict[str, Array]:
    return {
        "is_tombstone": records.value_size < 0,
        "partition": np.full(len(records.batch), partition),
        "offset": batches.base_offset[records.batch] + records.offset_delta,
        "producer_id": batches.producer_id[records.batch],
        "producer_epoch": batches.producer_epoch[records.batch],
        "is_transactional": batches.is_transactional[records.batch],
    }


def _build_events(
    reading: Reading, ids: Identities, places: Mapping[str, Array]
) -> Iterator[pa.RecordBatch]:
    """Yields the rows of one reading. The records are all tombstones, or none is."""
    rule, count, are_tombstones = reading.rule, len(places["offset"]), places["is_tombstone"][0]
    identity = rule.per if isinstance(rule, Ordered) else reading.by
    if are_tombstones:
        if not _compares_tombstones(rule):
            return
        if not all(
            map(_is_in_tombstone, rule.identities if isinstance(rule, Flow) else [identity])
        ):
            identity = "key"
    hashes, reasons = ids.hash(identity)
    if are_tombstones and identity == "key":
        reasons = {}  # Records with neither key nor value are compared by their number.
    order_values = pa.nulls(count, pa.int64())
    if isinstance(rule, Ordered) and not are_tombstones:
        order_values, more_reasons = ids.read_ranks(rule.by)
        reasons = more_reasons | reasons
    elif isinstance(rule, SameOrder) and not reading.is_target:
        groups, more_reasons = ids.hash(rule.per)
        order_values, reasons = groups[:, 0], more_reasons | reasons
    hash_high, remarks = hashes[:, 0] ^ reading.rule_number, pa.nulls(count, pa.string())
    if reasons:
        rows = list(reasons)
        hash_high[rows] = places["offset"][rows]  # spreads them over the tasks
        remarks = pa.array(map(reasons.get, range(count)), pa.string())
    columns = {
        **places,
        "reading": np.full(count, reading.number),
        "hash_high": hash_high,
        "hash_low": hashes[:, 1],
        "weight": np.full(count, _NEVER_BALANCED if are_tombstones else reading.weight),
        "order_value": order_values,
        "remark": remarks,
    }
    yield pa.record_batch([columns[name] for name in EVENT.names], schema=EVENT)


def _is_in_tombstone(identity: str) -> bool:
    return all(part.startswith(("key", "record")) for part in identity.split(","))


def _compares_tombstones(rule: Comparison | None) -> bool:
    if isinstance(rule, Ordered | SameOrder) and not _is_in_tombstone(rule.per):
        return False
    return not isinstance(rule, Flow) or rule.tombstones == "compare"
