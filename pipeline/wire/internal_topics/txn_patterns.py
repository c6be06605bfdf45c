"""Finds the few patterns among many values of `__transaction_state`, so that each is decoded only once.

Values that differ only in their fixed-width fields have the same pattern: the same version, topics and tags.
`txn_state` decodes one value of each pattern and says where the fixed-width fields lie. They are only gathered here.
"""

import struct
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.wire.arrays import Array, build_dtype, gather, scatter
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import txn_state
from pipeline.wire.internal_topics.txn_state import Layout, TxnEntry

_HEAD = build_dtype(txn_state.HEAD_FIELDS)
_TIMES = build_dtype(txn_state.TIME_FIELDS)
_FIXED_BYTES = _HEAD.itemsize + _TIMES.itemsize
_MAX_SAMPLES = 16
_MAX_LAYOUTS_PER_SIZE = 8


class Matches(NamedTuple):
    """The values that match a pattern.

    Attributes:
        patterns: One entry for each pattern and list of partitions. Its id and `fixed_fields` mean nothing.
        rows: The indices of the matching values.
        pattern_numbers: The pattern of each matching value.
        fixed_fields: The fixed-width fields of the matching values, by name.
    """

    patterns: list[TxnEntry]
    rows: Array
    pattern_numbers: Array
    fixed_fields: dict[str, Array]


def match_patterns(values: pa.LargeBinaryArray) -> Matches:
    """Decodes values by their patterns. Tombstones, errors and rare layouts are left to `txn_state.decode`."""
    rows = np.flatnonzero(pc.binary_length(values).fill_null(0).to_numpy() > _FIXED_BYTES)
    values = values.take(rows)
    _, offset_buffer, data_buffer = values.buffers()
    offsets = np.frombuffer(offset_buffer, np.int64, len(values) + 1)
    data = np.frombuffer(data_buffer, np.uint8).copy()
    starts = offsets[:-1]
    ends = offsets[1:]
    heads = gather(data, _HEAD, starts)
    tags_bytes = _guess_tags_bytes(data, starts, ends, heads["value_version"])
    times_at = ends - tags_bytes - _TIMES.itemsize
    times = gather(data, _TIMES, times_at)

    blank_heads = np.zeros_like(heads)
    blank_heads["value_version"] = heads["value_version"]
    scatter(data, starts, blank_heads)
    scatter(data, times_at, np.zeros_like(times))
    buffers = [None, offset_buffer, pa.py_buffer(data)]
    blanked = pa.Array.from_buffers(values.type, len(values), buffers).dictionary_encode()
    decoded = list(_decode_distinct(blanked.dictionary.to_pylist()))
    numbers = blanked.indices.to_numpy()

    # Where the decoder finds the times at the guessed position, nothing but fixed-width fields was blanked.
    is_match = np.array([size for _, size in decoded])[numbers] == tags_bytes
    is_match &= (heads["state"] >= 0) & (heads["state"] <= txn_state.HIGHEST_STATE)
    fixed_fields = {
        name: part[name].astype(np.int64)[is_match]
        for part in (heads, times)
        for name in part.dtype.names or ()
    }
    return Matches([entry for entry, _ in decoded], rows[is_match], numbers[is_match], fixed_fields)


def _decode_distinct(values: list[bytes]) -> Iterator[tuple[TxnEntry, int]]:
    """Yields each entry and the size of its tags. Values that differ only in partition numbers share a sample."""
    splitters_by_size: dict[int, dict[tuple[int, ...], struct.Struct]] = defaultdict(dict)
    samples: dict[tuple[bytes, ...], tuple[TxnEntry, Layout]] = {}
    for value in values:
        splitters = splitters_by_size[len(value)]
        for splitter in splitters.values():
            parts = splitter.unpack(value)
            if sample := samples.get(parts[::2]):
                entry, layout = sample
                partitions = sorted(zip(layout.topics.values(), parts[1::2]))
                entry = entry._replace(partitions=tuple(partitions))
                break
        else:
            entry, layout = _try_decode(value)
            positions = tuple(layout.topics)
            if positions not in splitters and len(splitters) < _MAX_LAYOUTS_PER_SIZE:
                splitters[positions] = _make_splitter(positions, len(value))
            if positions in splitters:
                samples[splitters[positions].unpack(value)[::2]] = entry, layout
        yield entry, layout.tags_bytes


def _make_splitter(positions: tuple[int, ...], size: int) -> struct.Struct:
    """Makes a structure whose odd fields are the int32 at the positions, and whose even fields are all other bytes."""
    gaps = zip([0, *(position + 4 for position in positions)], [*positions, size])
    return struct.Struct(">" + "i".join(f"{end - start}s" for start, end in gaps))


def _guess_tags_bytes(data: Array, starts: Array, ends: Array, versions: Array) -> Array:
    """Guesses the size of each value's tags from a decoded sample whose tags begin with the same bytes."""
    guesses = np.zeros(len(starts), np.int64)
    pending = np.arange(len(starts))
    for _ in range(_MAX_SAMPLES):
        if not len(pending):
            break
        sample = pending[0]
        _, (_, size) = _try_decode(data[starts[sample] : ends[sample]].tobytes())
        if size < 0:
            pending = pending[1:]
            continue
        alike = pending[versions[pending] == versions[sample]]
        alike = alike[ends[alike] - starts[alike] > _FIXED_BYTES + size]
        for distance in range(size, 0, -1)[:3]:
            alike = alike[data[ends[alike] - distance] == data[ends[sample] - distance]]
        guesses[alike] = size
        pending = np.setdiff1d(pending, alike, assume_unique=True)
    return guesses


def _try_decode(value: bytes) -> tuple[TxnEntry, Layout]:
    """Returns a layout that matches no value in place of an error."""
    try:
        return txn_state.decode_value(value)
    except WireError:
        return TxnEntry(""), Layout({}, -1)
