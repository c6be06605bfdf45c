"""Reads the feature levels and the records of the cluster's history from `__cluster_metadata` and its snapshots.

A controller writes two no-op records a second, so arrays first select the few batches that are worth decoding.

Source: `FeatureLevelRecord` (KIP-584, KIP-778), `MetadataRecordSerde`, `SnapshotHeaderRecord` (KIP-630).
"""

import re
import struct
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise
from typing import NamedTuple

import numpy as np

from pipeline.wire.arrays import Array, BatchArrays, Chunk, gather
from pipeline.wire.batch import Damage
from pipeline.wire.cursor import Cursor
from pipeline.wire.header import HEADER
from pipeline.wire.internal_topics import metadata_records
from pipeline.wire.internal_topics.keyed import Decoded, decode_each, find_data_batches
from pipeline.wire.internal_topics.metadata_records import MetadataRecord

_FRAME = b"\x01\x0c\x00"
"""Frame version 1, api key 12, record version 0: each an unsigned varint of one byte."""
_FRAMES = re.compile(re.escape(_FRAME))
_SNAPSHOT_HEADER = 3
_SNAPSHOT_FOOTER = 4
_NO_OP = np.void(b"\x14\x00\x00\x00\x01\x08\x01\x14\x00\x00\x00")
"""A `NoOpRecord` with its length, attributes, deltas, null key and empty headers."""
_CONTAINED = struct.Struct(">hq")  # version, lastContainedLogTimestamp


class FeatureLevel(NamedTuple):
    """A feature's level that holds for the whole cluster from its record on; 0 turns the feature off."""

    name: str
    level: int


class SnapshotLevels(NamedTuple):
    """The levels of a snapshot, and the append time of the last record that it contains, if any."""

    timestamp_ms: int | None
    levels: list[FeatureLevel]


class MetadataEntry(NamedTuple):
    """A record with its offset and append time. Those of a snapshot have the last offset and time that it contains."""

    offset: int
    timestamp_ms: int
    record: MetadataRecord


class MetadataPart(NamedTuple):
    """What a segment or snapshot holds before its first damage. `end_offset` is exclusive."""

    entries: list[MetadataEntry]
    end_offset: int
    last_timestamp_ms: int
    damage: Damage | None = None


def decode(_: bytes | None, value: bytes | None) -> FeatureLevel | None:
    """Decodes a metadata record. Returns None unless it is a feature level."""
    if value is None or not value.startswith(_FRAME):
        return None
    cursor = Cursor(value, len(_FRAME), is_flexible=True)
    name = cursor.read_string()
    level = cursor.read_int16()
    cursor.read_tagged_fields()
    cursor.expect_end()
    return FeatureLevel(name, level)


def decode_feature_levels(chunk: Chunk) -> Decoded[FeatureLevel]:
    """Returns the feature levels in a chunk. Undecodable records prove nothing and are left out."""
    records, _ = decode_each(chunk, _find_candidates(chunk), decode)
    return [(index, offset, level) for index, offset, level in records if level is not None]


def _find_candidates(chunk: Chunk) -> Array:
    """Returns the batches that are compressed or contain the frame of a feature level."""
    headers = chunk.arrays
    positions = [match.start() for match in _FRAMES.finditer(chunk.data)]
    matching = np.searchsorted(chunk.locate()[0], np.array(positions, np.int64), "right") - 1
    candidates = np.union1d(matching, np.flatnonzero(headers.codec > 0))
    return np.intersect1d(candidates, find_data_batches(chunk), assume_unique=True)


def read_snapshot_levels(pieces: Iterable[Chunk | Damage]) -> SnapshotLevels:
    """Reads the beginning of a `.checkpoint`, because `MetadataImage` writes the features first."""
    timestamp_ms = None
    for piece in pieces:
        if not isinstance(piece, Chunk):
            break
        timestamp_ms = timestamp_ms or _read_contained_ms(piece)
        if not piece.arrays.is_control.all():
            levels = [level for _, _, level in decode_feature_levels(piece)]
            return SnapshotLevels(timestamp_ms or None, levels)
    return SnapshotLevels(timestamp_ms or None, [])


def _read_contained_ms(chunk: Chunk) -> int:
    """Returns the append time of a snapshot's last record, or 0 if the chunk has no header of a snapshot."""
    headers = np.flatnonzero(chunk.arrays.control_type == _SNAPSHOT_HEADER)
    records, _ = decode_each(chunk, headers, lambda _, value: value or b"")
    values = (value for _, _, value in records if len(value) >= _CONTAINED.size)
    return max((_CONTAINED.unpack_from(value)[1] for value in values), default=0)


def read_segment(pieces: Iterable[Chunk | Damage], base_offset: int) -> MetadataPart:
    """Reads a segment only up to its first damage, because each record builds on the records before it."""
    stretch = MetadataPart([], base_offset, 0)
    for piece, entries in _decode_until_damage(pieces):
        if isinstance(piece, Damage):
            return stretch._replace(damage=piece)
        stretch.entries.extend(entries)
        last_offset = piece.arrays.last_offset[-1]
        last_ms = piece.arrays.max_timestamp_ms[-1]
        stretch = MetadataPart(stretch.entries, int(last_offset) + 1, int(last_ms))
    return stretch


def read_snapshot(pieces: Iterable[Chunk | Damage], end_offset: int) -> MetadataPart:
    """Reads a `.checkpoint`. One that is damaged or lacks its footer has no entries."""
    records: list[MetadataRecord] = []
    last_ms = position = 0
    for piece, entries in _decode_until_damage(pieces):
        if isinstance(piece, Damage):
            return MetadataPart([], 0, 0, piece)
        records += (entry.record for entry in entries)
        last_ms = last_ms or _read_contained_ms(piece)
        position = int(piece.arrays.position[-1] + piece.arrays.size_bytes[-1])
        if piece.arrays.control_type[-1] == _SNAPSHOT_FOOTER:
            entries = [MetadataEntry(end_offset - 1, last_ms, record) for record in records]
            return MetadataPart(entries, end_offset, last_ms)
    return MetadataPart([], 0, 0, Damage(position, 0, "torn_tail", "the snapshot has no footer"))


def _decode_until_damage(
    pieces: Iterable[Chunk | Damage],
) -> Iterator[tuple[Chunk | Damage, list[MetadataEntry]]]:
    """Yields the batches before the first damage with their entries, and then that damage."""
    for piece, following in pairwise(chain(pieces, [None])):
        # A scan yields the damage inside a chunk only after that chunk.
        damages = [item for item in (piece, following) if isinstance(item, Damage)]
        if isinstance(piece, Chunk):
            records, failures = decode_each(piece, _skip_no_ops(piece), metadata_records.decode)
            damages = sorted(damages + failures, key=lambda damage: damage.position)
            arrays = piece.arrays
            if damages:
                arrays = BatchArrays._make(
                    row[piece.arrays.position < damages[0].position] for row in arrays
                )
            entries = [
                MetadataEntry(offset, int(arrays.max_timestamp_ms[index]), record)
                for index, offset, record in records
                if record is not None and index < len(arrays.position)
            ]
            if len(arrays.position):
                yield piece._replace(arrays=arrays), entries
        if damages:
            yield damages[0], []
            return


def _skip_no_ops(chunk: Chunk) -> Array:
    """Returns the data batches that hold anything but one no-op record."""
    indices = find_data_batches(chunk)
    starts, sizes = chunk.locate(indices)
    is_no_op = sizes == HEADER.size + _NO_OP.itemsize
    starts = starts[is_no_op] + HEADER.size
    is_no_op[is_no_op] = gather(chunk.data, _NO_OP.dtype, starts) == _NO_OP
    return np.asarray(indices[~is_no_op])
