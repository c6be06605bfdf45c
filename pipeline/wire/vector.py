"""Decodes many batch headers at once from one piece of a segment."""

from struct import Struct
from typing import Any

import google_crc32c
import numpy as np
import pyarrow as pa

from pipeline.wire.arrays import DTYPES, Array, BatchArrays, gather
from pipeline.wire.batch import (
    CODEC_MASK,
    CODEC_ZSTD,
    CONTROL_MASK,
    DELETE_HORIZON_MASK,
    MAX_SEQUENCE,
    NO_SEQUENCE,
    TIMESTAMP_TYPE_MASK,
    TRANSACTIONAL_MASK,
)
from pipeline.wire.errors import WireError
from pipeline.wire.examine import VIEW_FROM_BYTES
from pipeline.wire.header import (
    CRC_COVERS_FROM,
    HEADER,
    HEADER_DTYPE,
    LENGTH_AT,
    LOG_OVERHEAD,
    MIN_LENGTH,
    Header,
    is_consistent,
)
from pipeline.wire.limits import DecodeLimits
from pipeline.wire.record import read_control_marker

Headers = Any
"""A `Header` whose fields are arrays of int64."""
_UNSIGNED_LENGTH = Struct(f">{LENGTH_AT}xI")
"""A negative length then points beyond the data."""
_MARKER_RECORD = np.dtype("S17")
"""The size of the record in a marker as brokers write it."""


def walk(data: bytes, limit: int) -> tuple[Array, int]:
    """Returns the position of every whole batch that begins before `limit`, and the end of the last one."""
    limit = min(limit, len(data) - HEADER.size + 1)
    read_length = _UNSIGNED_LENGTH.unpack_from
    bounds = [0]
    at = 0
    # Only this loop runs in Python for each batch, so it checks as little as it can.
    while at < limit:
        (length,) = read_length(data, at)
        if length < MIN_LENGTH:
            break
        at += length + LOG_OVERHEAD
        bounds.append(at)
    if at > len(data):
        bounds.pop()
    return np.fromiter(bounds, np.int64, len(bounds) - 1), bounds[-1]


def compute_checksums(data: bytes, positions: list[int], stop: int) -> Array:
    """Returns the CRC-32C of the batch at each position. The last batch ends at `stop`."""
    starts = [at + CRC_COVERS_FROM for at in positions]
    ends = [*positions[1:], stop]
    bytes_like: bytes | Array = data
    if stop > VIEW_FROM_BYTES * len(positions):
        bytes_like = np.frombuffer(data, np.uint8)  # slices of an array are not copied
    pieces = map(bytes_like.__getitem__, map(slice, starts, ends))
    return np.fromiter(map(google_crc32c.value, pieces), np.uint32, len(positions))


def gather_headers(data: bytes, positions: Array) -> Headers:
    """Returns the headers at some positions of the data, as one array for each field."""
    stored = gather(data, HEADER_DTYPE, positions)
    return Header._make(stored[name].astype(np.int64) for name in Header._fields)


def is_readable(headers: Headers, limits: DecodeLimits) -> Array:
    """Whether each header is a consistent one of magic 2, with a known codec and a size within the limit."""
    result: Array = (headers.magic == 2) & (headers.attributes & CODEC_MASK <= CODEC_ZSTD)
    result &= headers.batch_length >= MIN_LENGTH
    result &= headers.batch_length <= limits.max_batch_bytes - LOG_OVERHEAD
    result &= is_consistent(headers)
    return result


def build_arrays(positions: Array, headers: Headers, markers: Array) -> BatchArrays:
    """Derives the fields of `Batch` from stored headers and the result of `read_markers`."""
    attributes = headers.attributes.astype(np.int16)
    last_sequence = headers.base_sequence + headers.last_offset_delta
    last_sequence[last_sequence > MAX_SEQUENCE] -= MAX_SEQUENCE + 1
    last_sequence[headers.base_sequence == NO_SEQUENCE] = NO_SEQUENCE
    has_horizon = attributes & DELETE_HORIZON_MASK
    fields = headers._asdict() | {
        "position": positions,
        "size_bytes": headers.batch_length + LOG_OVERHEAD,
        "last_offset": headers.base_offset + headers.last_offset_delta,
        "codec": attributes & CODEC_MASK,
        "timestamp_type": attributes & TIMESTAMP_TYPE_MASK != 0,
        "is_transactional": attributes & TRANSACTIONAL_MASK,
        "is_control": attributes & CONTROL_MASK,
        "delete_horizon_ms": np.where(has_horizon, headers.base_timestamp_ms, -1),
        "last_sequence": last_sequence,
        "control_type": markers[0],
        "coordinator_epoch": markers[1],
    }
    return BatchArrays._make(
        fields[name].astype(dtype, copy=False) for name, dtype in DTYPES.items()
    )


def read_markers(
    data: bytes, positions: Array, headers: Headers, is_valid: Array, limits: DecodeLimits
) -> Array:
    """Returns the control types and the coordinator epochs of the valid batches as two rows, with -1 for none.

    Clears `is_valid` for a marker that cannot be decoded. Usual markers with equal records are decoded only once.
    """
    markers = np.full((2, len(positions)), -1, np.int32)
    control = np.flatnonzero((headers.attributes & CONTROL_MASK != 0) & is_valid)
    if not len(control):
        return markers
    is_usual = headers.batch_length[control] == MIN_LENGTH + _MARKER_RECORD.itemsize
    is_usual &= (headers.records_count[control] == 1) & (headers.last_offset_delta[control] == 0)
    is_usual &= headers.attributes[control] & CODEC_MASK == 0
    usual = control[is_usual]
    records = gather(data, _MARKER_RECORD, positions[usual] + HEADER.size)
    distinct = pa.array(records, pa.binary(records.itemsize)).dictionary_encode()
    numbers = distinct.indices.to_numpy()
    samples = np.empty(len(distinct.dictionary), np.int64)
    samples[numbers] = usual
    for index in [*samples.tolist(), *control[~is_usual].tolist()]:
        end = positions[index] + LOG_OVERHEAD + headers.batch_length[index]
        try:
            markers[:, index] = read_control_marker(data[positions[index] : end], limits)
        except WireError:
            is_valid[index] = False
    for column in (*markers, is_valid):
        column[usual] = column[samples][numbers]
    return markers
