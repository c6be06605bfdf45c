"""Copies a recording so that single batches can be edited."""

import shutil
import struct
from dataclasses import dataclass
from pathlib import Path

from tests.planting.expected import expect
from tests.property.model_output import producer_state
from tests.property.model_types import Entry
from tests.support import builders, log_layout

FIELDS = {
    "base_offset": (0, ">q"), "leader_epoch": (12, ">i"), "attributes": (21, ">h"),
    "delta": (23, ">i"), "base_ms": (27, ">q"), "time_ms": (35, ">q"), "producer_id": (43, ">q"),
    "epoch": (51, ">h"), "sequence": (53, ">i"), "records": (57, ">i"),
}  # fmt: skip


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        value |= (data[at] & 0x7F) << shift
        shift += 7
        at += 1
        if data[at - 1] < 0x80:
            return value >> 1 ^ -(value & 1), at


@dataclass(frozen=True)
class Row:
    """One batch. Its header fields are attributes, see `FIELDS`."""

    data: bytes

    def __getattr__(self, name: str) -> int:
        if name not in FIELDS:
            raise AttributeError(name)
        at, form = FIELDS[name]
        return int(struct.unpack_from(form, self.data, at)[0])

    @property
    def end_offset(self) -> int:
        return self.base_offset + self.delta + 1

    @property
    def next_sequence(self) -> int:
        return self.sequence + self.delta + 1

    @property
    def is_marker(self) -> bool:
        """Whether it is a control batch with its record still there."""
        return bool(self.attributes & 0x20) and self.records > 0

    @property
    def is_data(self) -> bool:
        """Whether it is a transactional batch of an application."""
        return self.attributes & 0x30 == 0x10

    @property
    def outcome(self) -> int:
        """0 ABORT, 1 COMMIT."""
        return struct.unpack(">h", self.record()[0][2:4])[0] if self.is_marker else -1

    @property
    def coordinator_epoch(self) -> int:
        """The marker's coordinator epoch."""
        return struct.unpack(">i", self.record()[1][2:6])[0] if self.is_marker else -1

    def record(self) -> tuple[bytes, bytes]:
        """Returns key and value of the only record of an uncompressed batch (b"" when null)."""
        at = _read_varint(self.data, 61)[1] + 1
        at = _read_varint(self.data, _read_varint(self.data, at)[1])[1]
        size, at = _read_varint(self.data, at)
        key = self.data[at : at + max(size, 0)]
        size, at = _read_varint(self.data, at + max(size, 0))
        return key, self.data[at : at + max(size, 0)]

    def set(self, **fields: int) -> Row:
        """Returns the batch with header fields changed, CRC right."""
        out = bytearray(self.data)
        for name, value in fields.items():
            struct.pack_into(FIELDS[name][1], out, FIELDS[name][0], value)
        return Row(builders.with_crc(out))

    def at(self, time_ms: int) -> Row:
        """Returns the batch moved in time."""
        return self.set(base_ms=self.base_ms + time_ms - self.time_ms, time_ms=time_ms)

    def with_record(self, key, value):
        """Returns the batch with another record in place of its only one."""
        header = ("base_offset", "producer_id", "epoch", "sequence", "attributes")
        batch = self.make_next([builders.Rec(key, value)])
        return batch.set(**{name: getattr(self, name) for name in header})

    def with_outcome(self, outcome, coordinator_epoch=None):
        """Returns the marker with another outcome, and optionally from another coordinator."""
        value = struct.pack(">hi", 0, coordinator_epoch or self.coordinator_epoch)
        return self.with_record(struct.pack(">hh", 0, outcome), value)

    def make_next(self, records=1, after_ms=0, **fields):
        """Returns a new batch that the same leader appended later. By default it has no producer id."""
        data = builders.batch(0, records, timestamp_ms=self.time_ms + after_ms)
        return Row(data).set(**{"leader_epoch": self.leader_epoch} | fields)

    def to_entry(self) -> Entry:
        kind = "marker" if self.is_marker else "data" if self.producer_id >= 0 else "txn"
        return Entry(
            0, self.time_ms, self.leader_epoch, kind, self.producer_id, self.epoch, self.sequence,
            self.delta + 1, self.outcome, self.coordinator_epoch,
            transactional=bool(self.attributes & 0x10),
        )  # fmt: skip


def split(data):
    """Returns the whole batches of a segment."""
    rows, position = [], 0
    while position + builders.HEADER_BYTES <= len(data):
        size = struct.unpack_from(">i", data, position + 8)[0] + 12
        if size < builders.HEADER_BYTES or position + size > len(data):
            break
        rows.append(Row(data[position : position + size]))
        position += size
    return rows


def read_snapshot(file):
    return [list(entry) for entry in log_layout.SNAPSHOT_ENTRY.iter_unpack(file.read_bytes()[10:])]


def read_checkpoint(file):
    lines = map(str.split, file.read_text().splitlines()[2:])
    return {(topic, int(partition)): int(offset) for topic, partition, offset in lines}


class Log(list):
    """The batches of one replica. Edit the list, then call `save`."""

    def __init__(self, folder, topic, partition):
        self.folder, self.name = folder, (topic, partition)
        self.segments = sorted(folder.glob("*.log"))
        super().__init__(row for file in self.segments for row in split(file.read_bytes()))

    def expect(self, *names, **fields):
        return expect(*names, topic=self.name[0], partition=self.name[1], **fields)

    def write_file(self, base_offset, suffix, data):
        (self.folder / log_layout.segment_name(base_offset, suffix)).write_bytes(data)

    def write_leader_epochs(self, starts):
        data = log_layout.leader_epoch_checkpoint(starts)
        (self.folder / "leader-epoch-checkpoint").write_bytes(data)

    def remove_segment(self, number):
        for file in self.folder.glob(f"{self.segments[number].stem}.*"):
            file.unlink()

    def set_checkpoint(self, kind, offset):
        file = self.folder.parent / f"{kind}-offset-checkpoint"
        file.write_bytes(log_layout.offset_checkpoint(read_checkpoint(file) | {self.name: offset}))

    def save(self):
        """Writes one segment with consecutive offsets, and sidecars and checkpoints that agree with it."""
        first = end = int(self.segments[0].stem)
        epoch_starts = {}
        for index, row in enumerate(self):
            self[index] = row.set(base_offset=end)
            epoch_starts.setdefault(row.leader_epoch, end)
            end = self[index].end_offset
        had_snapshot = any(self.folder.glob("*.snapshot"))
        for file in self.folder.glob("0*.*"):
            file.unlink()
        self.write_file(first, "log", b"".join(row.data for row in self))
        producers, aborted = producer_state([(row.base_offset, row.to_entry()) for row in self])
        if had_snapshot:
            self.write_file(end, "snapshot", log_layout.snapshot(producers))
        if aborted:
            self.write_file(first, "txnindex", log_layout.txn_index(aborted))
        self.write_leader_epochs(epoch_starts.items())
        self.set_checkpoint("recovery-point", end)
        self.set_checkpoint("replication", end)
        return self


class CopiedLogs:
    """A copy of a recording's `logs` folder. `broker` is an index into its sorted broker directories."""

    def __init__(self, source, target):
        self.path = Path(shutil.copytree(source, target))
        self.brokers = sorted(self.path.glob("broker-*"))

    def folder(self, topic, partition, broker=0):
        return self.brokers[broker] / f"{topic}-{partition}"

    def names(self, broker=0):
        """Returns the partitions that hold a batch, except for `__cluster_metadata`."""
        files = self.brokers[broker].glob("*-*[0-9]/*.log")
        folders = sorted({file.parent.name for file in files if file.stat().st_size})
        names = [folder.rsplit("-", 1) for folder in folders]
        return [(topic, int(number)) for topic, number in names if topic != "__cluster_metadata"]

    def rows(self, topic, partition, broker=0):
        return Log(self.folder(topic, partition, broker), topic, partition)

    def read_user_logs(self):
        """Returns the logs of the user topics that no consumer group reads."""
        return [self.rows(*name) for name in self.names() if not name[0].startswith(("__", "ctp"))]
