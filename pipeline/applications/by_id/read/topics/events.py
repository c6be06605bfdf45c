"""Reads each log once in a Spark task, and makes a row of every record for each rule that compares it."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import ClassVar, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_id.fates import ComparisonSign, InputFate, OutputFate, Recount
from pipeline.applications.by_id.read.payloads.field_hashes import FIELD_HASHES, hash_fields
from pipeline.applications.by_id.read.payloads.formats import Decode, Decoder, decode_json
from pipeline.applications.by_id.read.payloads.identity import Identities
from pipeline.applications.by_id.read.topics.holes import HoleFinder
from pipeline.applications.by_id.request import LogWindow
from pipeline.bronze.ingest.shares import unpickle_share
from pipeline.bronze.ingest.tasks import Task
from pipeline.settings.patterns import fits
from pipeline.settings.record_rules import Comparison, Flow, Ordered, SameOrder, Unique
from pipeline.silver.record_reader import read_chunks
from pipeline.storage.arrow_arrays import build_batch
from pipeline.wire.arrays import Array, BatchArrays
from pipeline.wire.record_arrays import RecordArrays, locate_records

EVENT = pa.schema(
    {
        "reading": pa.int32(),
        "hash_high": pa.int64(),
        "hash_low": pa.int64(),
        "hash_written": pa.int64(),
        "weight": pa.int64(),
        "is_tombstone": pa.bool_(),
        "is_aborted": pa.bool_(),
        "zone": pa.int8(),
        "offset": pa.int64(),
        "producer_id": pa.int64(),
        "producer_epoch": pa.int32(),
        "is_transactional": pa.bool_(),
        "order_value": pa.int64(),
        "remark": pa.string(),
        "field_hashes": FIELD_HASHES,
    }
)
"""`remark` says why a record has no id. In a row without a hash, it names the count that `weight` holds.
`order_value` is the hash of `per` for `same_order`, and the number of `by` for `ordered`.
`is_aborted` is also true in a transaction that is still open. If the outcome of a record is unknown, only the input
of a pipeline gives an event. That is like the event of an open transaction, because it may have an output or not."""

BALANCED = 5
SOURCE, TARGET, _NEVER_BALANCED = 2, 3, 6
"""The weights of an id add up to `BALANCED` only if it was read once and written once, or is alone under `unique`."""


OFFSETS = "offsets"
"""Counts all that was read, with markers and aborted records, so that every offset is accounted for.

Records with an unknown outcome are left out, like those that cannot be read."""
UNKNOWN_OUTCOME = "unknown_outcome"
"""Counts such records in the outputs of a producer."""


class Zone(IntEnum):
    """Where a record lies, seen from `LogWindow.due`."""

    EARLIER = 0
    DUE = 1
    PENDING = 2


@dataclass(frozen=True)
class DeliveryRule:
    """The rule of a declared pipeline. Its attributes mean the same as those of `Flow`.

    With `selects_input`, Spark drops some input events. So all of them pass the sieve, and Spark counts the rest.
    With `has_sends`, the logs are the outputs of a producer, although they are read as inputs are.
    """

    kind: ClassVar[str] = "delivery"
    bounds: tuple[int, int | None]
    identities: set[str]
    tombstones: str
    has_table: bool
    deduplicates: bool = False
    selects_input: bool = False
    has_sends: bool = False


class Reading(NamedTuple):
    """A partition as one rule reads it. Without a rule, its records are only counted."""

    number: int
    window: LogWindow
    rule: Comparison | DeliveryRule | None = None
    rule_number: int = -1
    is_target: bool = True

    @property
    def weight(self) -> int:
        if isinstance(self.rule, Unique):
            return BALANCED
        if not isinstance(self.rule, Flow | DeliveryRule) or isinstance(self.rule, SameOrder):
            return _NEVER_BALANCED
        if self.rule.bounds[0] > 1 or self.rule.bounds[1] == 0 or self.is_selective:
            return _NEVER_BALANCED
        if isinstance(self.rule, Flow) and self.rule.where and not self.is_target:
            return _NEVER_BALANCED  # Spark may drop it, and its output is then one too many.
        return TARGET if self.is_target else SOURCE

    @property
    def is_pipeline_input(self) -> bool:
        return isinstance(self.rule, DeliveryRule) and not self.is_target

    @property
    def is_selective(self) -> bool:
        return (
            isinstance(self.rule, DeliveryRule) and self.rule.selects_input and not self.is_target
        )


class LogPart(NamedTuple):
    """A file or a part of one, with the offsets that count for all its readings.

    `copied` has the offsets that the whole file had when its headers were read.
    """

    task: Task
    offsets: range
    readings: Sequence[Reading]
    copied: range = range(0)


def read_events(
    decoders: Sequence[Decoder], hash_key: bytes, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """Maps packed shares of `LogPart`, and the uncommitted transactions in them, to rows of `EVENT`."""
    for part, uncommitted, unknown in unpack_parts(batches):
        chosen = {
            place: choose_decoder(decoders, part.task.topic, place) for place in ("key", "value")
        }
        yield from _read_part(part, uncommitted, unknown, chosen, hash_key)


def unpack_parts(
    batches: Iterator[pa.RecordBatch],
) -> Iterator[tuple[LogPart, Uncommitted, Uncommitted]]:
    """Yields each part from `share_logs` with all that is not known to be committed, and with what is unknown."""
    if not (received := list(batches)):
        return
    rows = pa.Table.from_batches(received)
    for packed in rows["packed"].drop_null().to_pylist():
        for part in unpickle_share(packed):
            uncommitted = rows.filter(pc.field("replica_id") == part.task.replica_id)
            yield (
                part,
                Uncommitted(uncommitted),
                Uncommitted(uncommitted.filter(pc.field("is_unknown"))),
            )


def choose_decoder(decoders: Sequence[Decoder], topic: str, place: str) -> Decode:
    for decoder in decoders:
        if fits(topic, decoder.settings.topic) and decoder.settings.part in (None, place):
            return decoder.decode
    return decode_json


class Uncommitted:
    """Some transactions of one log that are not known to be committed."""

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
    part: LogPart,
    uncommitted: Uncommitted,
    unknown: Uncommitted,
    decoders: Mapping[str, Decode],
    hash_key: bytes,
) -> Iterator[pa.RecordBatch]:
    """Yields the events, and then the counts."""
    start = part.offsets.start
    stop = part.offsets.stop
    inputs = [reading for reading in part.readings if reading.is_pipeline_input]
    expected = _list_identities(part.readings)
    totals = Counter({OFFSETS: 0})
    counts: dict[int, Counter[str]] = {reading.number: Counter() for reading in part.readings}
    holes = HoleFinder(range(max(start, part.copied.start), min(stop, part.copied.stop)))
    for chunk in read_chunks(part.task, start):
        batches = chunk.arrays
        holes.add(batches)
        inside = np.minimum(batches.last_offset + 1, stop) - np.maximum(batches.base_offset, start)
        inside = inside.clip(0, batches.records_count.clip(0))
        is_aborted = uncommitted.contains(batches)
        is_unknown = unknown.contains(batches) & ~batches.is_control
        is_skipped = batches.is_control if inputs else batches.is_control | is_aborted
        totals[OFFSETS] += int(inside[is_skipped].sum()) - int(inside[is_unknown].sum())
        wanted = np.flatnonzero((inside > 0) & ~is_skipped).tolist()
        for located in locate_records((index, chunk.batch_bytes(index)) for index in wanted):
            for records, places in _sort_out(
                located, batches, is_aborted, is_unknown, part.offsets
            ):
                totals.update(_count_records(records))
                ids = Identities(records, decoders, hash_key, expected)
                for reading in inputs if places["is_aborted"][0] else part.readings:
                    if reading.rule:
                        yield from _build_events(reading, ids, places, counts[reading.number])
    yield _build_counts(part.readings, counts, totals)
    if part.task.fetch_payloads and (last_gone := holes.find_last_offset()) is not None:
        yield from _build_gone(part.readings, last_gone)


def _build_gone(readings: Sequence[Reading], offset: int) -> Iterator[pa.RecordBatch]:
    for reading in readings:
        rule = reading.rule
        if isinstance(rule, DeliveryRule) and (reading.is_target or rule.has_sends):
            row = {
                "reading": reading.number,
                "remark": ComparisonSign.GONE,
                "weight": 1,
                "offset": offset,
            }
            yield pa.RecordBatch.from_pylist([row], EVENT)


def _list_identities(readings: Sequence[Reading]) -> list[str]:
    """Returns what will be hashed of each record: its ids and fields, and the groups that have an order."""
    identities = [reading.window.by for reading in readings]
    for reading in readings:
        identities += reading.window.fields
        rule = reading.rule
        if isinstance(rule, Ordered) or (isinstance(rule, SameOrder) and not reading.is_target):
            identities.append(rule.per)
    return identities


def _build_counts(
    readings: Sequence[Reading], counts: dict[int, Counter[str]], totals: Counter[str]
) -> pa.RecordBatch:
    """Adds the totals of a part to the counts of the readings that need them, and returns all as rows of `EVENT`."""
    for reading in readings:
        if reading.rule is None:
            counts[reading.number] = totals
        elif isinstance(reading.rule, DeliveryRule):
            counts[reading.number][OFFSETS] = totals[OFFSETS]
    return pa.RecordBatch.from_pylist(
        [
            {"reading": number, "remark": name, "weight": count}
            for number, of_reading in counts.items()
            for name, count in of_reading.items()
        ],
        EVENT,
    )


def _sort_out(
    records: RecordArrays, batches: BatchArrays, is_aborted: Array, is_unknown: Array, wanted: range
) -> Iterator[tuple[RecordArrays, dict[str, Array]]]:
    """Yields records with their places, in groups that agree in `is_tombstone`, `is_aborted` and `is_unknown`."""
    places = {
        "is_tombstone": records.value_size < 0,
        "is_aborted": is_aborted[records.batch],
        "is_unknown": is_unknown[records.batch],
        "offset": batches.base_offset[records.batch] + records.offset_delta,
        "producer_id": batches.producer_id[records.batch],
        "producer_epoch": batches.producer_epoch[records.batch],
        "is_transactional": batches.is_transactional[records.batch],
    }
    is_wanted = (places["offset"] >= wanted.start) & (places["offset"] < wanted.stop)
    groups = places["is_tombstone"] + 2 * places["is_aborted"] + 4 * places["is_unknown"]
    for group in np.flatnonzero(np.bincount(groups)):
        if (rows := is_wanted & (groups == group)).any():
            yield records.select(rows), {name: column[rows] for name, column in places.items()}


def _count_records(records: RecordArrays) -> dict[str, int]:
    is_tombstone = records.value_size < 0
    return {
        OFFSETS: len(is_tombstone),
        "records": len(is_tombstone),
        "tombstones": int(is_tombstone.sum()),
        "without_key": int((records.key_size[~is_tombstone] < 0).sum()),
    }


def _read_order(
    reading: Reading, ids: Identities, count: int, *, are_tombstones: bool
) -> tuple[pa.Array | Array, dict[int, str]]:
    """Returns the column `order_value`, and for each row in which it could not be read, the reason."""
    rule = reading.rule
    if isinstance(rule, Ordered) and not are_tombstones:
        return ids.read_ranks(rule.by)
    if isinstance(rule, SameOrder) and not reading.is_target:
        groups, reasons = ids.hash(rule.per)
        return groups[:, 1], reasons
    return pa.nulls(count, pa.int64()), {}


def _read_fields(
    reading: Reading, ids: Identities, count: int, *, are_tombstones: bool
) -> pa.Array:
    if are_tombstones or not reading.window.fields:
        return pa.nulls(count, FIELD_HASHES)
    return hash_fields(list(map(ids.read_values, reading.window.fields)), ids.hash_key)


def _build_events(
    reading: Reading, ids: Identities, places: Mapping[str, Array], counts: Counter[str]
) -> Iterator[pa.RecordBatch]:
    """Yields the rows of one reading for a group of `_sort_out`. Adds the input of a pipeline to `counts`."""
    rule = reading.rule
    count = len(places["offset"])
    due = reading.window.due
    are_tombstones = places["is_tombstone"][0]
    are_aborted = places["is_aborted"][0]
    identity = _choose_identity(reading, are_tombstones)
    zones = (places["offset"] >= due.start).astype(np.int8)
    zones += places["offset"] >= max(due.start, due.stop)
    if places["is_unknown"][0]:
        if isinstance(rule, DeliveryRule) and rule.has_sends:
            counts[UNKNOWN_OUTCOME] += count
            return
        zones[:] = Zone.PENDING
    is_counted = reading.is_pipeline_input and not are_aborted
    if identity and reading.is_selective:
        is_counted = False
    if is_counted:
        counts[InputFate.DUE if identity else InputFate.UNCHECKED] += int((zones == Zone.DUE).sum())
        counts[InputFate.PENDING] += int((zones == Zone.PENDING).sum())
    if isinstance(rule, DeliveryRule) and reading.is_target:
        counts[OutputFate.ALL] += count
        counts[OutputFate.UNCHECKED] += 0 if identity else count
    if identity is None:
        return
    hashes, reasons = ids.hash(identity)
    if are_tombstones and identity == "key":
        reasons = {}  # Records with neither key nor value are compared by their number.
    order_values, order_reasons = _read_order(reading, ids, count, are_tombstones=are_tombstones)
    reasons = order_reasons | reasons
    hash_high = hashes[:, 0] ^ reading.rule_number
    remarks = pa.nulls(count, pa.string())
    if is_counted and reading.window.counted_below:
        is_recounted = (zones == Zone.DUE) & (places["offset"] < reading.window.counted_below)
        is_recounted[list(reasons)] = False
        counts[Recount.DUE] += int(is_recounted.sum())
    if reasons:
        rows = list(reasons)
        hash_high[rows] = places["offset"][rows]  # spreads them over the tasks
        remarks = pa.array(map(reasons.get, range(count)), pa.string())
        if is_counted:
            counts[InputFate.DUE] -= int((zones[rows] == Zone.DUE).sum())
    watched = reading.window.watched
    is_watched = (places["offset"] >= watched.start) & (places["offset"] < watched.stop)
    columns = {
        **places,
        "reading": np.full(count, reading.number, np.int32),
        "zone": zones,
        "hash_high": hash_high,
        "hash_low": hashes[:, 1],
        "hash_written": hashes[:, 2],
        "weight": np.where(
            is_watched | are_tombstones | are_aborted, _NEVER_BALANCED, reading.weight
        ),
        "order_value": order_values,
        "remark": remarks,
        "field_hashes": _read_fields(reading, ids, count, are_tombstones=are_tombstones),
    }
    if isinstance(rule, DeliveryRule) and rule.has_table:
        # In a table it is a row like any other.
        columns["is_tombstone"] = np.zeros(count, np.bool_)
    yield pa.record_batch([columns[name] for name in EVENT.names], schema=EVENT)


def is_in_tombstone(identity: str) -> bool:
    return all(part.startswith(("key", "record")) for part in identity.split(","))


def _choose_identity(reading: Reading, is_tombstone: bool) -> str | None:
    """Returns what identifies a record, or None if the rule leaves it out."""
    rule = reading.rule
    identity = rule.per if isinstance(rule, Ordered) else reading.window.by
    if not is_tombstone:
        return identity
    if isinstance(rule, Ordered | SameOrder) and not is_in_tombstone(rule.per):
        return None
    if not isinstance(rule, Flow | DeliveryRule):
        return identity if is_in_tombstone(identity) else "key"
    if rule.tombstones == "ignore":
        return None
    if all(map(is_in_tombstone, rule.identities)):
        return identity
    return None if isinstance(rule, DeliveryRule) and rule.has_table else "key"


def read_table_events(
    reading: Reading, batches: Iterator[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    """Maps `Request.row_hashes` to rows of `EVENT`."""
    constants = {
        "reading": reading.number,
        "weight": reading.weight,
        "is_tombstone": False,
        "is_aborted": False,
        "zone": Zone.DUE.value,
    }
    for rows in batches:
        columns = {name: pa.repeat(value, len(rows)) for name, value in constants.items()}
        hash_high = pc.bit_wise_xor(rows["hash_high"], reading.rule_number)
        columns |= {
            "hash_high": pc.if_else(rows["remark"].is_null(), hash_high, np.arange(len(rows))),
            "hash_low": rows["hash_low"],
            "hash_written": rows["hash_written"],
            "remark": rows["remark"],
            "field_hashes": rows["field_hashes"],
        }
        yield build_batch(EVENT, columns, len(rows))
        total = {"reading": reading.number, "remark": OutputFate.ALL, "weight": len(rows)}
        yield pa.RecordBatch.from_pylist([total], EVENT)
