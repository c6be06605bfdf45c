"""Finds the damaged records of a recording, by holding what producers were told against what the consumer got.

Nothing here uses a result of the audit.
"""

import json
import math
from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from pipeline.bronze.inputs.stripped import scan_file
from pipeline.storage.files import open_input
from pipeline.wire.arrays import Chunk
from pipeline.wire.batch import Batch, Record
from pipeline.wire.internal_topics import txn_state
from pipeline.wire.record import decode_records
from schemas.codes import TXN_TOPIC
from schemas.gold import Effect


class Sent(NamedTuple):
    """An acknowledged record. After a truncation, two of them can have the same offset.

    Attributes:
        outcome: `committed` or `aborted` if its producer was told so, `committing` if the commit got no answer, and
            `abandoned` if none was asked for. A record without a transaction is `committed`.
        ended_ms: When the producer last heard of it or of its transaction.
    """

    topic: str
    partition: int
    offset: int
    value: str
    acknowledged_ms: int
    outcome: str
    ended_ms: int


class Received(NamedTuple):
    """What the consumer got from the start of a partition to its last stable offset."""

    start: int
    stable_end: int
    values: dict[int, str]


class Night(NamedTuple):
    """If `is_complete`, the fetch could read every partition."""

    copy: Path
    started_ms: int
    ended_ms: int
    is_complete: bool
    partitions: dict[tuple[str, int], Received]


class Recording:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nights = [
            Night(path.with_suffix(""), **_read_notes(path))
            for path in sorted(folder.glob("night-*.json"))
        ]
        self.end: dict[tuple[str, int], Received] = _read_notes(folder / "end.json")["partitions"]

    @cached_property
    def sent(self) -> list[Sent]:
        lines = [line.split() for line in (self.folder / "told.log").read_text().splitlines()]
        ends = {name: (event, int(ms)) for ms, event, name, *record in lines if not record}
        sent = []
        for ms, _, name, *record in lines:
            if record:
                topic, partition, offset, value = record
                end = ends.get(name, ("committed" if name == "-" else "abandoned", int(ms)))
                sent.append(Sent(topic, int(partition), int(offset), value, int(ms), *end))
        return sent

    def find_damage(self, night: Night) -> dict[Sent, Effect]:
        """Returns the records that had ended before a night, and that the consumer did not get as promised."""
        damage = {}
        for record in self.sent:
            if record.ended_ms < night.started_ms and (effect := self._compare(record, night)):
                damage[record] = effect
        return damage

    def _compare(self, record: Sent, night: Night) -> Effect | None:
        key = record.topic, record.partition
        log = night.partitions[key]
        if record.offset < log.start or record.outcome == "committing":
            return None
        count = list(log.values.values()).count(record.value)
        if record.outcome != "committed":
            return Effect.ABORTED if log.values.get(record.offset) == record.value else None
        if count:
            return Effect.REPEATED if count > 1 else None
        if record.offset < log.stable_end or not holds_record(night, record):
            return Effect.LOST
        # Waiting for an ordinary transaction is no damage.
        return Effect.BLOCKED if self.end[key].stable_end == log.stable_end else None

    def count_received(self, topic: str) -> Counter[str]:
        """Counts the values of a topic over the whole trial, without the totals that `counter` adds to them."""
        values: dict[int, dict[int, str]] = defaultdict(dict)
        for partitions in [*(night.partitions for night in self.nights), self.end]:
            for (name, partition), log in partitions.items():
                if name == topic:
                    values[partition] |= log.values
        return Counter(value.partition("=")[0] for log in values.values() for value in log.values())

    def was_copied(self, record: Sent, until: Night) -> bool:
        """Whether any copy so far holds the record itself."""
        return any(holds_record(night, record) for night in self._list_nights(until))

    def has_trace(self, record: Sent, until: Night) -> bool:
        """Whether any copy so far holds the record, or a coordinator's entry of its time that lists its partition."""
        return self.was_copied(record, until) or any(
            _lists_partition(night, record) for night in self._list_nights(until)
        )

    def _list_nights(self, until: Night) -> list[Night]:
        return self.nights[: self.nights.index(until) + 1]


def _read_notes(path: Path) -> dict:
    notes = json.loads(path.read_text())
    notes["partitions"] = {
        (log["topic"], log["partition"]): Received(
            log["start"], log["stable_end"], dict(log["records"])
        )
        for log in notes["partitions"]
    }
    return notes


def holds_record(night: Night, record: Sent) -> bool:
    copied = _read_records(night.copy, f"{record.topic}-{record.partition}")
    return any(row.value == record.value.encode() for row in copied)


def _lists_partition(night: Night, record: Sent) -> bool:
    for row in _read_records(night.copy, f"{TXN_TOPIC}-*"):
        entry = txn_state.decode(row.key, row.value)
        is_of_its_time = entry.start_ms <= record.acknowledged_ms <= row.timestamp_ms
        if is_of_its_time and (record.topic, record.partition) in entry.partitions:
            return True
    return False


def list_waiting_batches(night: Night, topic: str, partition: int) -> list[Batch]:
    """Returns the data that a copy holds from its first open transaction on."""
    batches = {}
    for chunk in _read_chunks(night.copy, f"{topic}-{partition}"):
        for batch in map(Batch, *(column.tolist() for column in chunk.arrays)):
            batches[batch.base_offset] = batch
    open_offsets: dict[int, int] = {}
    for offset, batch in sorted(batches.items()):
        if batch.is_control:
            open_offsets.pop(batch.producer_id, None)
        elif batch.is_transactional:
            open_offsets.setdefault(batch.producer_id, offset)
    stable_end = min(open_offsets.values(), default=math.inf)
    return [row for row in batches.values() if row.base_offset >= stable_end and not row.is_control]


def _read_records(copy: Path, partitions: str) -> Iterator[Record]:
    for chunk in _read_chunks(copy, partitions):
        for index in range(len(chunk.arrays.position)):
            yield from decode_records(chunk.batch_bytes(index))


def _read_chunks(copy: Path, partitions: str) -> Iterator[Chunk]:
    """Reads all replicas whose folders match a pattern."""
    for path in sorted(copy.glob(f"*/{partitions}/*.log*")):
        with open_input(str(path)) as file:
            for chunk in scan_file(file):
                assert isinstance(chunk, Chunk), (path, chunk)
                yield chunk
