"""Holds the batches of one piece of a segment as arrays."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from pipeline.wire.batch import Batch

Array = NDArray[Any]

DTYPES = {
    "position": np.int64,
    "size_bytes": np.int32,
    "base_offset": np.int64,
    "last_offset": np.int64,
    "partition_leader_epoch": np.int32,
    "magic": np.int8,
    "crc": np.int64,
    "attributes": np.int16,
    "codec": np.int8,
    "timestamp_type": np.int8,
    "is_transactional": np.bool_,
    "is_control": np.bool_,
    "delete_horizon_ms": np.int64,
    "base_timestamp_ms": np.int64,
    "max_timestamp_ms": np.int64,
    "producer_id": np.int64,
    "producer_epoch": np.int16,
    "base_sequence": np.int32,
    "last_sequence": np.int32,
    "records_count": np.int32,
    "control_type": np.int16,
    "coordinator_epoch": np.int32,
}
assert tuple(DTYPES) == Batch._fields


class BatchArrays(NamedTuple):
    """One array per field of `Batch`, all of one length.

    Null is -1 in the three nullable fields (delete_horizon_ms, control_type, coordinator_epoch).
    """

    position: Array
    size_bytes: Array
    base_offset: Array
    last_offset: Array
    partition_leader_epoch: Array
    magic: Array
    crc: Array
    attributes: Array
    codec: Array
    timestamp_type: Array
    is_transactional: Array
    is_control: Array
    delete_horizon_ms: Array
    base_timestamp_ms: Array
    max_timestamp_ms: Array
    producer_id: Array
    producer_epoch: Array
    base_sequence: Array
    last_sequence: Array
    records_count: Array
    control_type: Array
    coordinator_epoch: Array


class Chunk(NamedTuple):
    """Batches in file order, and the bytes of the file that hold them. `data` begins at `data_position`."""

    arrays: BatchArrays
    data: bytes
    data_position: int

    def batch_bytes(self, index: int) -> bytes:
        start = int(self.arrays.position[index]) - self.data_position
        return self.data[start : start + int(self.arrays.size_bytes[index])]


def build_dtype(fields: Mapping[str, str]) -> np.dtype[Any]:
    """Returns the big-endian structure of fields that are declared with the letters of `struct`."""
    return np.dtype([(name, f">{code}") for name, code in fields.items()])


def gather(data: bytes | Array, dtype: np.dtype[Any], positions: Array) -> Array:
    """Copies a structure from each of many byte positions."""
    return _view_at_every_byte(data, dtype.itemsize)[positions].view(dtype)


def scatter(data: Array, positions: Array, structures: Array) -> None:
    """Writes a structure to each of many byte positions."""
    view = _view_at_every_byte(data, structures.itemsize)
    view[positions] = structures.view(view.dtype)


def _view_at_every_byte(data: bytes | Array, size: int) -> Array:
    # NumPy copies opaque elements ten times as fast as structured ones.
    return np.ndarray((max(len(data) - size + 1, 0),), f"V{size}", data, strides=(1,))


def from_batches(batches: Sequence[Batch]) -> BatchArrays:
    columns = zip(*batches, strict=True) if batches else ((),) * len(DTYPES)
    return BatchArrays._make(
        np.array([-1 if value is None else value for value in column], dtype=dtype)
        for column, dtype in zip(columns, DTYPES.values(), strict=True)
    )
