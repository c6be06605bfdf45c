"""Reads the ids of records from the logs again. A task reads each of its partitions whole, and in order."""

from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession

from pipeline.applications.by_id.read.payloads.formats import Decoder
from pipeline.applications.by_id.read.payloads.identity import Identities
from pipeline.applications.by_id.read.topics.events import choose_decoder
from pipeline.applications.by_id.read.topics.kafka_source import decode_batch
from pipeline.bronze.ingest.shares import count_cores, pack_shares, unpack_shares
from pipeline.bronze.ingest.tasks import SHARES_PER_CORE
from pipeline.model.affected_range import AffectedRange
from pipeline.model.text import sanitise
from pipeline.repair.reader import LogReader
from pipeline.repair.sources import OpenedLog
from pipeline.replay.columns import Mask
from pipeline.replay.next_marker import OPEN, UNKNOWN
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import workers
from pipeline.wire.arrays import Chunk
from pipeline.wire.record_arrays import RecordArrays, locate_records
from schemas.codes import ControlType

EventKey = tuple[bytes, ...]
"""The id of an event, with one value for each part of `by`."""
MAX_COPIES = 1_000
"""A value that more records of a partition have is not the id of one event."""
_OFFSETS_PER_TASK = 2_000_000
"""The size counts too, because executors may be added after the cores were counted."""
_NOT_DECODED = "its batch cannot be decoded"
_ID_COLUMNS = "topic string, partition int, offset bigint, id array<binary>"
_ID_SCHEMA = pa.schema(
    {
        "topic": pa.string(),
        "partition": pa.int32(),
        "offset": pa.int64(),
        "id": pa.list_(pa.binary()),
    }
)


class IdLog(NamedTuple):
    """A partition, with each way in which a declaration identifies its records, such as `value.id`.

    With `has_condition`, a pipeline reads it with `where`. A search also looks in `fields`, which a record may lack.
    """

    topic: str
    partition: int
    source: OpenedLog
    identities: Sequence[str]
    decoders: Sequence[Decoder]
    has_condition: bool
    fields: Sequence[str] = ()


class FoundRecord(NamedTuple):
    """A record that has the wanted id in at least one way.

    Attributes:
        outcome: As in `BatchOutcomes`. A record outside a transaction counts as committed.
        ids: Its id by each identity under which it has one.
        source_row: Its columns in Spark's Kafka source. It is empty unless the log `has_condition`.
    """

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    is_transactional: bool
    outcome: int
    ids: dict[str, EventKey]
    is_tombstone: bool
    source_row: dict[str, object]

    @property
    def place(self) -> tuple[str, int, int]:
        return self.topic, self.partition, self.offset

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}@{self.offset}"

    def is_in(self, span: AffectedRange) -> bool:
        is_here = (span.topic, span.partition) == (self.topic, self.partition)
        return is_here and span.first_offset <= self.offset <= span.last_offset


def select_committed(records: Sequence[FoundRecord]) -> list[FoundRecord]:
    return [record for record in records if record.outcome == ControlType.COMMIT]


def select_unknown(records: Sequence[FoundRecord]) -> list[FoundRecord]:
    return [record for record in records if record.outcome == UNKNOWN]


def format_id(event_key: EventKey) -> str:
    """Puts a tab between the parts. A byte that is no text, or a control character, becomes an escape."""
    return "\t".join(sanitise(part.decode(errors="surrogateescape")) for part in event_key)


def format_exact_id(event_key: EventKey) -> str:
    r"""Also escapes a backslash that an `x` follows, so that a program can replace each `\xNN` by its byte."""
    return format_id(tuple(part.replace(b"\\x", b"\\x5cx") for part in event_key))


class SearchedLog(NamedTuple):
    """What a partition holds of an id.

    Attributes:
        present_count: How many of the offsets below `end_offset` the log still has.
        unreadable_count: The records, except tombstones, that lack an id. `unreadable_reason` is that of the first.
        fields: Those of `IdLog.fields` that some record has.
    """

    topic: str
    partition: int
    records: Sequence[FoundRecord]
    end_offset: int
    present_count: int
    unreadable_count: int
    unreadable_reason: str
    fields: Collection[str] = ()


def search_logs(
    spark: SparkSession, logs: Sequence[IdLog], offset_counts: Sequence[int], wanted: EventKey
) -> list[SearchedLog]:
    """The counts only balance the tasks. The search of a log ends early once it has more than `MAX_COPIES` records."""
    if not logs:
        return []
    share_count = max(count_cores(spark) * SHARES_PER_CORE, sum(offset_counts) // _OFFSETS_PER_TASK)
    balanced = workers.balance(logs, offset_counts, share_count)
    results = SparkTasks(spark).map(lambda own: [search_log(log, wanted) for log in own], balanced)
    return sorted(chain.from_iterable(results), key=lambda log: log[:2])


def search_log(log: IdLog, wanted: EventKey) -> SearchedLog:
    found: list[tuple[int, FoundRecord]] = []
    reader = LogReader(log.source, 0)
    present_count = unreadable_count = 0
    unreadable_reason = ""
    present_fields = set()
    for piece in reader.read_pieces():
        chunk, is_new = piece
        batches = chunk.arrays
        has_id = np.zeros_like(is_new)
        undecoded_count = int(batches.records_count[is_new & ~batches.is_control].clip(0).sum())
        for records, ids in _read_ids(log, chunk, is_new):
            undecoded_count -= len(records.batch)
            columns = {identity: ids.read(identity, wanted) for identity in log.identities}
            reasons = {
                row: reason
                for column in columns.values()
                for row, reason in column.reasons.items()
                if records.value_size[row] >= 0
            }
            unreadable_count += len(reasons)
            unreadable_reason = unreadable_reason or next(iter(reasons.values()), "")
            for field in log.fields:
                columns[field] = ids.read(field, wanted)
                if len(columns[field].reasons) < len(records.batch):
                    present_fields.add(field)
            rows = {
                row
                for column in columns.values()
                for row, event_key in enumerate(column.values)
                if event_key == wanted
            }
            for row in sorted(rows)[: MAX_COPIES + 1]:
                own = {
                    by: column.values[row]
                    for by, column in columns.items()
                    if row not in column.reasons
                }
                has_id[records.batch[row]] = True
                found.append(_describe_record(log, chunk, records, row, own))
        if undecoded_count:
            unreadable_count += undecoded_count
            unreadable_reason = unreadable_reason or _NOT_DECODED
        reader.follow(piece, has_id)
        present_count += int(batches.records_count[is_new].clip(0).sum())
        if len(found) > MAX_COPIES:
            break
    uncommitted = reader.list_uncommitted()
    return SearchedLog(
        topic=log.topic,
        partition=log.partition,
        records=[
            record._replace(outcome=uncommitted.get(base_offset, ControlType.COMMIT))
            for base_offset, record in found
        ],
        end_offset=reader.end_offset,
        present_count=present_count,
        unreadable_count=unreadable_count,
        unreadable_reason=unreadable_reason,
        fields=present_fields,
    )


def _describe_record(
    log: IdLog, chunk: Chunk, records: RecordArrays, row: int, ids: dict[str, EventKey]
) -> tuple[int, FoundRecord]:
    """Returns the base offset of its batch too, by which its outcome is found later."""
    index = int(records.batch[row])
    base_offset = int(chunk.arrays.base_offset[index])
    offset = base_offset + int(records.offset_delta[row])
    (columns,) = decode_batch(chunk, index, range(offset, offset + 1), log.has_condition)
    source_row: dict[str, Any] = {"topic": log.topic, "partition": log.partition, **columns}
    return base_offset, FoundRecord(
        topic=log.topic,
        partition=log.partition,
        offset=offset,
        timestamp_ms=source_row["timestamp"],
        is_transactional=bool(chunk.arrays.is_transactional[index]),
        outcome=OPEN,
        ids=ids,
        is_tombstone=source_row["value"] is None,
        source_row=source_row if log.has_condition else {},
    )


def _read_ids(
    log: IdLog, chunk: Chunk, is_wanted: Mask
) -> Iterator[tuple[RecordArrays, Identities]]:
    decoders = {place: choose_decoder(log.decoders, log.topic, place) for place in ("key", "value")}
    indexes = np.flatnonzero(is_wanted & ~chunk.arrays.is_control).tolist()
    for records in locate_records((index, chunk.batch_bytes(index)) for index in indexes):
        yield records, Identities(records, decoders, b"", [*log.identities, *log.fields])


def to_id_frame(spark: SparkSession, windows: Sequence[tuple[IdLog, range]]) -> DataFrame:
    """Returns the `id` of each record within some offsets, by the log's first identity. It is null if it has none."""
    return pack_shares(spark, windows).mapInArrow(_read_windows, _ID_COLUMNS)


def _read_windows(packed: Any) -> Iterator[pa.RecordBatch]:
    for log, offsets in unpack_shares(packed):
        for chunk, is_new in LogReader(log.source, offsets.start).read_pieces():
            is_inside = chunk.arrays.base_offset < offsets.stop
            for records, ids in _read_ids(log, chunk, is_new & is_inside):
                values, reasons = ids.read(log.identities[0])
                columns = {
                    "topic": [log.topic] * len(values),
                    "partition": [log.partition] * len(values),
                    "offset": chunk.arrays.base_offset[records.batch] + records.offset_delta,
                    "id": [None if row in reasons else parts for row, parts in enumerate(values)],
                }
                yield pa.RecordBatch.from_pydict(columns, _ID_SCHEMA)
            if not is_inside.all():
                break
