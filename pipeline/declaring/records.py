"""Reads a few committed records around an offset of each partition, in the driver."""

from collections.abc import Mapping, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np

from pipeline.applications.by_id.read.payloads.formats import Decode, load_decoder
from pipeline.applications.by_id.read.topics.events import choose_decoder
from pipeline.applications.by_id.read.topics.kafka_source import decode_batch
from pipeline.model.errors import AuditError
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.repair.reader import LogReader
from pipeline.repair.sources import AuditedLog, OpenedLog, open_readers
from pipeline.settings.config import Config
from pipeline.wire.errors import WireError

INPUT_OFFSETS = 1_000
"""So many offsets of an input are read on each side of a group's position, divided among its partitions."""
OUTPUT_OFFSETS = 4_000
"""An output is read further back, so that it has the outputs of that input."""
_MAX_SHARES = 20
"""With more partitions, the part of each does not shrink further."""
_MAX_BYTES = 32 << 20
_MARKER_OFFSETS = 10_000
"""How far behind the records their markers are looked for."""

Record = dict[str, Any]
"""The columns of Spark's Kafka source."""


class Stretch(NamedTuple):
    """The committed records of a partition around `middle`. A cut side has further records, or once had."""

    key: Partition
    middle: int
    records: Sequence[Record]
    is_cut_before: bool
    is_cut_after: bool


class TopicReader:
    """Reads the topics of a copy or a cluster. A log without a `log_end_offset` is searched for its end."""

    def __init__(self, config: Config, cluster_id: str, logs: Sequence[AuditedLog]) -> None:
        self._decoders = list(map(load_decoder, config.gate.records.formats))
        self._logs = group_rows(logs, attrgetter("topic"))
        # Each log gets its share of the rate, but only one is read at a time.
        rate = config.cluster.max_bytes_per_second
        cluster = config.cluster.model_copy(
            update={"max_bytes_per_second": rate and rate * len(logs)}
        )
        opened = open_readers(config.model_copy(update={"cluster": cluster}), cluster_id, logs)
        self._opened = dict(zip(logs, opened, strict=True))

    def choose_decoders(self, topic: str) -> dict[str, Decode]:
        return {place: choose_decoder(self._decoders, topic, place) for place in ("key", "value")}

    def read_input(self, topic: str, positions: Mapping[Partition, int]) -> list[Stretch]:
        """Leaves out the partitions without a position. Raises `AuditError`."""
        logs = [log for log in self._logs[topic] if (topic, log.partition) in positions]
        middles = {log: positions[Partition(topic, log.partition)] for log in logs}
        return self._read(middles, INPUT_OFFSETS)

    def read_output(self, topic: str, offset_count: int = OUTPUT_OFFSETS) -> list[Stretch]:
        """Reads around the ends. Raises `AuditError`."""
        middles = {
            log: log.log_end_offset or _find_end(self._opened[log]) for log in self._logs[topic]
        }
        return self._read(middles, offset_count)

    def _read(self, middles: Mapping[AuditedLog, int], offset_count: int) -> list[Stretch]:
        share_count = min(max(len(middles), 1), _MAX_SHARES)
        return [
            _read_stretch(
                Partition(log.topic, log.partition),
                self._opened[log],
                middle,
                reach=offset_count // share_count,
                max_bytes=_MAX_BYTES // len(middles),
            )
            for log, middle in middles.items()
        ]


def _find_end(log: OpenedLog) -> int:
    reader = LogReader(log, log.last_segment_offset)
    for _ in reader.read_pieces():
        pass
    return reader.end_offset


def _read_stretch(
    key: Partition, log: OpenedLog, middle: int, *, reach: int, max_bytes: int
) -> Stretch:
    offsets = range(max(middle - reach, 0), middle + reach)
    reader = LogReader(log, offsets.start)
    by_batch: dict[int, list[Record]] = {}
    first_offset = None
    size_bytes = 0
    is_cut_after = False
    for piece in reader.read_pieces():
        batches = piece.chunk.arrays
        is_wanted = np.zeros_like(piece.is_new)
        if first_offset is None and piece.is_new.any():
            first_offset = int(batches.base_offset[piece.is_new][0])
        for index in np.flatnonzero(piece.is_new & ~batches.is_control).tolist():
            base_offset = int(batches.base_offset[index])
            is_cut_after = base_offset >= offsets.stop or size_bytes > max_bytes
            if is_cut_after:
                break
            try:
                rows: list[Record] = decode_batch(piece.chunk, index, offsets, with_headers=True)
            except WireError:
                text = f"the batch at offset {base_offset} of {key.topic}-{key.partition} cannot be decoded"
                raise AuditError(text) from None
            by_batch[base_offset] = [key._asdict() | row for row in rows]
            size_bytes += sum(len(row["value"] or b"") for row in rows)
            is_wanted[index] = True
        reader.follow(piece, is_wanted)
        has_looked_enough = reader.end_offset > offsets.stop + _MARKER_OFFSETS
        if is_cut_after and (has_looked_enough or not reader.is_waiting):
            break
    uncommitted = reader.list_uncommitted()
    return Stretch(
        key=key,
        middle=middle,
        records=[
            record
            for base_offset, records in by_batch.items()
            if base_offset not in uncommitted
            for record in records
        ],
        is_cut_before=bool(offsets.start or first_offset),
        is_cut_after=is_cut_after,
    )
