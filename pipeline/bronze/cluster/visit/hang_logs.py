"""Reads, within limits, the parts of the logs that show whether the records of a hang were committed."""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.fetch.batches import BatchReader, NotFetched, ask_leaders
from pipeline.bronze.cluster.messages import EARLIEST, LATEST, TopicPartition
from pipeline.replay.coordinator.transaction_state import (
    LIST_SEPARATOR,
    PARTITION_SEPARATOR,
    TxnRecord,
)
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.wire.arrays import Chunk, LogExtent
from pipeline.wire.batch import LOG_APPEND_TIME, Damage
from pipeline.wire.examine import read_from
from pipeline.wire.internal_topics import txn_state
from pipeline.wire.internal_topics.keyed import decode_each, find_data_batches
from pipeline.wire.limits import MIB
from pipeline.wire.log_dir import partition_for
from pipeline.wire.scan import scan
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import TXN_TOPIC

HISTORY_RECORDS = 100_000
"""The partitions of `__transaction_state` that are needed share this number of their newest records."""
MOST_BYTES, MOST_SECONDS = 128 * MIB, 10
"""The limits of all reads together."""
_LIMITS = f"this command stops reading after {MOST_BYTES // MIB} MiB or {MOST_SECONDS} seconds"
_PATIENCE_S = 1.0
_DATING_OFFSETS = 5_000
_PRODUCER_ID = slice(2, 10)
_VALUE_VERSIONS = (b"\0\0", b"\0\1")
"""A value of `__transaction_state` that begins with one of these versions has its producer id at that place."""


class LogPart(NamedTuple):
    """Consecutive batches of a log. No batch is missing or shortened from `unbroken_offset` to `end_offset`."""

    chunks: list[Chunk]
    unbroken_offset: int
    end_offset: int


class HangHistory(NamedTuple):
    """The records of some transactional ids in one partition of `__transaction_state`.

    Attributes:
        frontier_offset: The log was read without a gap from here to its end.
        frontier_ms: The time of that record, or `NEVER` if it has offset 0.
        begins_ms: The time of the first record that was read.
        frontier_epoch: The leader epoch of the record at `frontier_offset`.
    """

    records: Mapping[str, list[TxnRecord]]
    frontier_offset: int
    frontier_ms: int
    begins_ms: int
    frontier_epoch: int | None = None


class HangLogs:
    """The logs behind some hanging transactions.

    Attributes:
        failures: For each topic that could not be read, the cause.
    """

    def __init__(self, client: Client, hangs: Collection[OpenTransaction]) -> None:
        self._client = client
        self._hangs = hangs
        self._reader = BatchReader(client, patience_s=_PATIENCE_S, throttle_s=MOST_SECONDS)
        self._partitions = client.read_metadata(
            {TXN_TOPIC, *(txn.topic for txn in hangs)}
        ).partitions
        self._left_bytes = MOST_BYTES
        self._deadline = time.monotonic() + MOST_SECONDS
        self.failures: dict[str, str] = {}

    @property
    def has_one_clock(self) -> bool:
        """Whether a single broker holds all replicas of these logs."""
        return len({broker for log in self._partitions.values() for broker in log.replicas}) == 1

    def read_histories(self) -> dict[OpenTransaction, list[HangHistory]]:
        """Returns the partition of each owner. A producer id without an owner may have lived in any partition."""
        count = sum(key.topic == TXN_TOPIC for key in self._partitions)
        if not count:
            self.failures[TXN_TOPIC] = "the cluster does not show this topic"
            return {}
        needed = {
            txn: {partition_for(txn.owner.transactional_id, count)}
            if txn.owner
            else set(range(count))
            for txn in self._hangs
        }
        of_owners = {number for txn in needed if txn.owner for number in needed[txn]}
        histories = self._read_newest(of_owners)
        histories |= self._read_newest(set().union(*needed.values()) - of_owners)
        return {
            txn: [histories[number] for number in numbers]
            for txn, numbers in needed.items()
            if numbers <= histories.keys()
        }

    def read_around(self, txn: OpenTransaction, offset_count: int) -> LogPart | None:
        """Reads `offset_count` offsets before and after the beginning of a transaction."""
        middle = max(txn.first_offset, txn.log_start_offset)
        return self._read(
            TopicPartition(txn.topic, txn.partition),
            max(middle - offset_count, txn.log_start_offset),
            min(middle + offset_count, txn.high_watermark),
        )

    def find_open_time(self, txn: OpenTransaction) -> int | None:
        """Returns the first time that a broker wrote into the partition after a transaction began, if that is near."""
        start = max(txn.first_offset, txn.log_start_offset)
        end = min(start + _DATING_OFFSETS, txn.high_watermark)
        part = self._read(TopicPartition(txn.topic, txn.partition), start, end)
        for batches in (chunk.arrays for chunk in part.chunks) if part else ():
            is_stamped = batches.is_control | (batches.timestamp_type == LOG_APPEND_TIME)
            if is_stamped.any():
                return int(batches.max_timestamp_ms[is_stamped][0])
        return None

    def _read_newest(self, numbers: Iterable[int]) -> dict[int, HangHistory]:
        keys = [TopicPartition(TXN_TOPIC, number) for number in numbers]
        starts = self._list_offsets(keys, EARLIEST)
        ends = self._list_offsets(keys, LATEST)
        # What a short partition leaves of its share goes to the longer ones.
        by_length = sorted(starts.keys() & ends.keys(), key=lambda key: ends[key] - starts[key])
        histories = {}
        left_count = HISTORY_RECORDS
        for position, key in enumerate(by_length):
            start = max(starts[key], ends[key] - left_count // (len(by_length) - position))
            left_count -= ends[key] - start
            if (part := self._read(key, start, ends[key])) and (history := self._decode(part)):
                histories[key.partition] = history
        return histories

    def _list_offsets(
        self, keys: Iterable[TopicPartition], timestamp_ms: int
    ) -> dict[TopicPartition, int]:
        offsets = {}
        partitions = [self._partitions[key] for key in keys]
        for key, answer in ask_leaders(self._client, partitions, timestamp_ms).items():
            if isinstance(answer, NotFetched):
                self.failures[TXN_TOPIC] = answer.cause
            else:
                offsets[key] = answer
        return offsets

    def _read(self, key: TopicPartition, start_offset: int, end_offset: int) -> LogPart | None:
        chunks: list[Chunk] = []
        try:
            if key not in self._partitions:
                raise NotFetched("it was deleted")
            self._check_limits()
            for piece in self._reader.read(self._partitions[key], start_offset, end_offset):
                self._left_bytes -= len(piece.data)
                self._check_limits()
                chunks += _verify_batches(bytes(piece.data))
        except NotFetched as error:
            self.failures[key.topic] = error.cause
            return None
        extent = LogExtent(start_offset)
        for chunk in chunks:
            extent.add(chunk.arrays)
        extent.finish(end_offset)
        return LogPart(chunks, extent.whole_from, end_offset)

    def has_time(self) -> bool:
        """Whether the time limit allows more work on the coordinators' logs. If not, that is noted as a failure."""
        if time.monotonic() > self._deadline:
            self.failures.setdefault(TXN_TOPIC, _LIMITS)
        return time.monotonic() <= self._deadline

    def _check_limits(self) -> None:
        if self._left_bytes < 0 or time.monotonic() > self._deadline:
            raise NotFetched(_LIMITS)

    def _decode(self, part: LogPart) -> HangHistory | None:
        """Decodes only the ids that have, or once had, the producer id of a hang."""
        producer_ids = {txn.producer_id.to_bytes(8, signed=True) for txn in self._hangs}
        keys: set[bytes | None] = set()

        def decode(key: bytes | None, value: bytes | None) -> txn_state.TxnEntry | None:
            if value and (value[_PRODUCER_ID] in producer_ids or value[:2] not in _VALUE_VERSIONS):
                keys.add(key)
            return txn_state.decode(key, value) if key in keys else None

        records = defaultdict(list)
        frontier_ms = NEVER if part.unbroken_offset == 0 else ALWAYS
        frontier_epoch = None
        for chunk in part.chunks:
            batches = chunk.arrays
            decoded, damages = decode_each(chunk, find_data_batches(chunk), decode)
            if damages or (batches.magic != 2).any():
                self.failures[TXN_TOPIC] = "it holds a record that cannot be decoded"
                return None
            if frontier_ms == ALWAYS and batches.base_offset[-1] >= part.unbroken_offset:
                first = batches.base_offset.searchsorted(part.unbroken_offset)
                frontier_ms = int(batches.max_timestamp_ms[first])
                frontier_epoch = int(batches.partition_leader_epoch[first])
            for index, offset, entry in decoded:
                if entry is not None:
                    records[entry.transactional_id].append(_to_record(entry, offset, chunk, index))
        begins_ms = int(part.chunks[0].arrays.max_timestamp_ms[0]) if part.chunks else ALWAYS
        return HangHistory(records, part.unbroken_offset, frontier_ms, begins_ms, frontier_epoch)


def _verify_batches(data: bytes) -> list[Chunk]:
    chunks = []
    for item in scan(read_from(data), len(data)):
        if isinstance(item, Damage):
            raise NotFetched(f"it holds a batch that cannot be read ({item.reason})")
        chunks.append(item)
    return chunks


def _to_record(entry: txn_state.TxnEntry, offset: int, chunk: Chunk, index: int) -> TxnRecord:
    return TxnRecord(
        offset=offset,
        append_ms=int(chunk.arrays.max_timestamp_ms[index]),
        leader_epoch=int(chunk.arrays.partition_leader_epoch[index]),
        value_version=entry.value_version,
        state=entry.state,
        producer_id=entry.producer_id,
        producer_epoch=entry.producer_epoch,
        txn_timeout_ms=entry.txn_timeout_ms,
        partitions=LIST_SEPARATOR.join(
            f"{topic}{PARTITION_SEPARATOR}{number}" for topic, number in entry.partitions
        ),
        start_ms=entry.start_ms,
        next_producer_id=entry.next_producer_id,
        client_transaction_version=entry.client_transaction_version,
    )
