"""Holds the batches of one piece of a segment as arrays."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, NamedTuple, get_args, get_type_hints

import numpy as np
from numpy.typing import NDArray

from pipeline.wire.batch import Batch

Array = NDArray[Any]


class BatchArrays(NamedTuple):
    """One array for each field of `Batch`, with the type of its elements. -1 stands for None."""

    position: Annotated[Array, np.int64]
    size_bytes: Annotated[Array, np.int32]
    base_offset: Annotated[Array, np.int64]
    last_offset: Annotated[Array, np.int64]
    partition_leader_epoch: Annotated[Array, np.int32]
    magic: Annotated[Array, np.int8]
    crc: Annotated[Array, np.int64]
    attributes: Annotated[Array, np.int16]
    codec: Annotated[Array, np.int8]
    timestamp_type: Annotated[Array, np.int8]
    is_transactional: Annotated[Array, np.bool_]
    is_control: Annotated[Array, np.bool_]
    delete_horizon_ms: Annotated[Array, np.int64]
    base_timestamp_ms: Annotated[Array, np.int64]
    max_timestamp_ms: Annotated[Array, np.int64]
    producer_id: Annotated[Array, np.int64]
    producer_epoch: Annotated[Array, np.int16]
    base_sequence: Annotated[Array, np.int32]
    last_sequence: Annotated[Array, np.int32]
    records_count: Annotated[Array, np.int32]
    control_type: Annotated[Array, np.int16]
    coordinator_epoch: Annotated[Array, np.int32]


DTYPES = {
    name: get_args(hint)[1]
    for name, hint in get_type_hints(BatchArrays, include_extras=True).items()
}
assert tuple(DTYPES) == Batch._fields


class Chunk(NamedTuple):
    """Batches in file order, and the bytes of the file that hold them. `data` begins at `data_position`.

    From a copy without payloads, `data` holds only what was kept, and `kept` is the result of `locate`.
    """

    arrays: BatchArrays
    data: bytes
    data_position: int
    kept: tuple[Array, Array] | None = None

    def locate(self, indices: Array | slice | int = slice(None)) -> tuple[Any, Any]:
        """Returns where batches begin in `data`, and their sizes there."""
        if self.kept is not None:
            return self.kept[0][indices], self.kept[1][indices]
        return self.arrays.position[indices] - self.data_position, self.arrays.size_bytes[indices]

    def batch_bytes(self, index: int) -> bytes:
        start, size = map(int, self.locate(index))
        return self.data[start : start + size]


class LogExtent:
    """Follows one pass over a log. From `whole_from` on, no batch was missing or shortened by the cleaner."""

    def __init__(self, start_offset: int) -> None:
        self.first_offset: int | None = None
        self.whole_from = self.end_offset = start_offset

    def add(self, batches: BatchArrays) -> None:
        if self.first_offset is None:
            self.first_offset = int(batches.base_offset[0])
        ends = batches.last_offset + 1
        follows_hole = batches.base_offset > np.append(self.end_offset, ends[:-1])
        is_thinned = batches.records_count < ends - batches.base_offset
        hole_ends = np.append(batches.base_offset[follows_hole], ends[is_thinned])
        self.whole_from = int(hole_ends.max(initial=self.whole_from))
        self.end_offset = max(self.end_offset, int(ends[-1]))

    def finish(self, end_offset: int) -> None:
        if end_offset > self.end_offset:
            self.whole_from = self.end_offset = end_offset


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
