"""Reads the finalized feature levels in `__cluster_metadata` and its snapshots.

The log of a busy controller holds millions of other records, so only batches that may hold a level are decoded.

Source: `FeatureLevelRecord` (KIP-584, KIP-778), `MetadataRecordSerde`, `SnapshotHeaderRecord` (KIP-630).
"""

from __future__ import annotations

import re
import struct
from typing import NamedTuple

import numpy as np

from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.cursor import Cursor
from pipeline.wire.examine import ReadAt
from pipeline.wire.internal_topics.keyed import Decoded, decode_each, find_data_batches
from pipeline.wire.scan import scan

_FRAME = b"\x01\x0c\x00"
"""Frame version 1, api key 12, record version 0: each an unsigned varint of one byte."""
_FRAMES = re.compile(re.escape(_FRAME))
_SNAPSHOT_HEADER = 3
_CONTAINED = struct.Struct(">hq")  # version, lastContainedLogTimestamp


class FeatureLevel(NamedTuple):
    """A feature's level that holds for the whole cluster from its record on; 0 turns the feature off."""

    name: str
    level: int


class SnapshotLevels(NamedTuple):
    """The levels of a snapshot, and the append time of the last record that it contains, if any."""

    timestamp_ms: int | None
    levels: list[FeatureLevel]


def decode(_: bytes | None, value: bytes | None) -> FeatureLevel | None:
    """Decodes a metadata record. Returns None unless it is a feature level."""
    if value is None or not value.startswith(_FRAME):
        return None
    cursor = Cursor(value, len(_FRAME), is_flexible=True)
    name, level = cursor.read_string(), cursor.read_int16()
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
    positions = [match.start() + chunk.data_position for match in _FRAMES.finditer(chunk.data)]
    matching = np.searchsorted(headers.position, np.array(positions, np.int64), "right") - 1
    candidates = np.union1d(matching, np.flatnonzero(headers.codec > 0))
    return np.intersect1d(candidates, find_data_batches(chunk), assume_unique=True)


def read_snapshot_levels(read_at: ReadAt, size: int) -> SnapshotLevels:
    """Reads the beginning of a `.checkpoint`, because `MetadataImage` writes the features first."""
    timestamp_ms = None
    for piece in scan(read_at, size):
        if not isinstance(piece, Chunk):
            break
        headers = np.flatnonzero(piece.arrays.control_type == _SNAPSHOT_HEADER)
        records, _ = decode_each(piece, headers, lambda _, value: value or b"")
        for _, _, value in records:
            if len(value) >= _CONTAINED.size:
                timestamp_ms = _CONTAINED.unpack_from(value)[1]
        if not piece.arrays.is_control.all():
            levels = [level for _, _, level in decode_feature_levels(piece)]
            return SnapshotLevels(timestamp_ms or None, levels)
    return SnapshotLevels(timestamp_ms or None, [])
