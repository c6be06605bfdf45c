"""Takes the keys and values of an internal topic from the batches of a chunk."""

from collections.abc import Callable, Sequence

import numpy as np
import pyarrow as pa

from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.errors import WireError
from pipeline.wire.header import HEADER
from pipeline.wire.record import decode_records

type Decoded[Entry] = list[tuple[int, int, Entry]]
"""The batch index, the offset and the content of each record, in file order."""


def decode_each[Entry](
    chunk: Chunk,
    indices: Sequence[int] | Array,
    decode: Callable[[bytes | None, bytes | None], Entry],
) -> tuple[Decoded[Entry], list[Damage]]:
    """Decodes every record of some batches, whose indices ascend. Each error is returned as damage of its batch."""
    decoded = []
    damages = []
    indices = np.asarray(indices, np.int64)
    sole, keys, values = slice_sole_records(chunk, indices)
    offsets = chunk.arrays.base_offset[sole]
    times = chunk.arrays.max_timestamp_ms[sole]
    sole_records = zip(offsets.tolist(), times.tolist(), keys.to_pylist(), values.to_pylist())
    sole_indices = set(sole.tolist())
    for index in indices.tolist():
        try:
            is_sole = index in sole_indices
            records = [next(sole_records)] if is_sole else decode_records(chunk.batch_bytes(index))
        except WireError as error:
            damages.append(_describe_failure(chunk, index, error))
            continue
        for offset, _, key, value in records:
            try:
                decoded.append((index, offset, decode(key, value)))
            except WireError as error:
                damages.append(_describe_failure(chunk, index, error))
    return decoded, damages


def _describe_failure(chunk: Chunk, index: int, error: WireError) -> Damage:
    position = chunk.arrays.position[index]
    size = chunk.arrays.size_bytes[index]
    return Damage(int(position), int(size), error.reason, str(error))


def find_data_batches(chunk: Chunk) -> Array:
    """Returns the indices of the batches that hold records of a coordinator or controller."""
    headers = chunk.arrays
    return np.flatnonzero(~headers.is_control & (headers.magic == 2) & (headers.records_count > 0))


def slice_sole_records(chunk: Chunk, indices: Array) -> tuple[Array, pa.Array, pa.Array]:
    """Finds the batches that hold one uncompressed record without headers, as most batches of a coordinator do.

    Returns:
        The indices of these batches, their keys and their values. `decode_records` reads all other batches.
    """
    arrays = chunk.arrays
    data = np.frombuffer(chunk.data, np.uint8)
    is_single = (arrays.magic == 2) & (arrays.codec == 0) & (arrays.records_count == 1)
    indices = indices[is_single[indices]]
    start, size = chunk.locate(indices)
    end = start + size
    record_size, at = _read_sizes(data, start + HEADER.size)
    key_size, key_at = _read_sizes(data, at + 3)
    value_size, value_at = _read_sizes(data, key_at + key_size)
    value_end = value_at + np.maximum(value_size, 0)
    is_sole = (at + record_size == end) & (value_end == end - 1) & (end <= len(data))
    is_sole &= (key_size >= 0) & (value_size >= -1)
    for zero_at in (at + 1, at + 2, value_end):  # timestamp delta, offset delta, header count
        is_sole &= data.take(zero_at, mode="clip") == 0
    bounds = np.column_stack((key_at, key_at + key_size, value_at, value_end))[is_sole]
    buffers = [None, pa.py_buffer(np.append(bounds, len(data))), pa.py_buffer(chunk.data)]
    spans = pa.Array.from_buffers(pa.large_binary(), bounds.size, buffers)
    key_spans = np.arange(0, bounds.size, 4)
    value_spans = pa.array(key_spans + 2, mask=value_size[is_sole] < 0)
    return indices[is_sole], spans.take(key_spans), spans.take(value_spans)


def _read_sizes(data: Array, at: Array) -> tuple[Array, Array]:
    """Returns the zig-zag varint at each position, or -2 if it has more than two bytes, and the position after it."""
    first, second = (data.take(at + shift, mode="clip").astype(np.int32) for shift in (0, 1))
    is_long = first > 0x7F
    zigzag = first & 0x7F | (second << 7) * is_long
    return np.where(zigzag >> 14, -2, (zigzag >> 1) ^ -(zigzag & 1)), at + 1 + is_long
