"""Reads the batch headers of a segment as arrays. Every reader of a log file begins here.

Python follows the lengths, and NumPy does the rest for a whole chunk at once. At the first batch that fails a check,
`recovery.Walker` takes over for a while: it names the damage and finds the next valid batch.

`header.py` has the layout of a header. In an audit, `pipeline/bronze/ingest/chunk_rows.py` makes rows of the chunks.
"""

from collections.abc import Iterator

import numpy as np

from pipeline.wire.arrays import Array, BatchArrays, Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.crc_chain import Verifier
from pipeline.wire.examine import ReadAt, Verified, examine
from pipeline.wire.header import HEADER, LENGTH, LENGTH_AT, LOG_OVERHEAD, MIN_LENGTH, Header
from pipeline.wire.limits import DEFAULT_LIMITS, DecodeLimits, describe_excess
from pipeline.wire.order import describe_regression, split_regressions
from pipeline.wire.recovery import Walker, merge_damage
from pipeline.wire.vector import (
    build_arrays,
    compute_checksums,
    gather_headers,
    is_readable,
    read_markers,
    walk,
)

# Below this mean size one checksum over the whole chunk is cheaper than one per batch.
_CHAIN_BELOW_BYTES = 2048
# A walk covers a sixteenth of a chunk, and twice as much each time that it is needed again. It covers at most a
# quarter, because it holds a tuple for each batch.
_FIRST_WALK_DIVISOR = 16
_LONGEST_WALK_DIVISOR = 4
_HELD_BACK = 2


def scan(
    read_at: ReadAt,
    size: int,
    *,
    start: int = 0,
    end: int | None = None,
    limits: DecodeLimits = DEFAULT_LIMITS,
    first_offset: int = 0,
) -> Iterator[Chunk | Damage]:
    """Verifies and decodes the batch headers of a segment, or of a part of it.

    Bad bytes and failed reads are returned as damage, never raised.

    Args:
        read_at: Takes a position and a length. It returns fewer bytes only at the end of the file.
        size: The size of the file.
        start: The position of a batch: 0, or a verified position from the index.
        end: Batches that begin at or after this position belong to the next part.
        first_offset: The base offset of the segment. A lower offset is an `offset_regression`.

    Yields:
        Chunks in file order, each followed by the damage that lies within or after it.
    """
    scanner = _Scanner(read_at, size, size if end is None else min(end, size), limits)
    scanner.position = start
    scanner.last_offset = first_offset - 1
    try:
        while scanner.position < scanner.end:
            yield from scanner.step()
    except OSError as error:
        rest = scanner.end - scanner.position
        yield Damage(scanner.position, rest, "io", error.strerror or type(error).__name__)
        return
    if size > limits.max_segment_bytes and scanner.end == limits.max_segment_bytes:
        rest = size - limits.max_segment_bytes
        message = describe_excess(f"the segment has {size:,} bytes", limits.max_segment_bytes)
        yield Damage(limits.max_segment_bytes, rest, "too_large", message)


class _Scanner:
    def __init__(self, read_at: ReadAt, size: int, end: int, limits: DecodeLimits) -> None:
        self._limits = limits
        self._read_at = read_at
        self._walker = Walker(read_at, size, limits)
        self._verifier = Verifier()
        self._walk_bytes = limits.chunk_bytes // _FIRST_WALK_DIVISOR
        self.position = 0
        self.end = min(end, limits.max_segment_bytes)
        self.last_offset = -1

    def step(self) -> Iterator[Chunk | Damage]:
        """Reads the next chunk as far as it is valid, and walks on from there."""
        data, positions, stop = self._load()
        if len(positions):
            chunk, valid_count = self._decode(data, positions, stop)
            if chunk is not None:
                self.position += (
                    stop if valid_count == len(positions) else int(positions[valid_count])
                )
                self.last_offset = int(chunk.arrays.last_offset[-1])
                yield chunk
            if valid_count == len(positions):
                self._walk_bytes = self._limits.chunk_bytes // _FIRST_WALK_DIVISOR
                return
        yield from self._walk_batches()

    def _load(self) -> tuple[bytes, Array, int]:
        """Reads a chunk and finds its batches. A batch that is larger than a chunk is read whole."""
        size = self._walker.window.size
        wanted = min(self._limits.chunk_bytes, size - self.position)
        data = self._read_at(self.position, wanted)
        positions, stop = walk(data, self.end - self.position)
        if not len(positions) and len(data) >= HEADER.size:
            first = LOG_OVERHEAD + LENGTH.unpack_from(data, LENGTH_AT)[0]
            if len(data) < first <= min(self._limits.max_batch_bytes, size - self.position):
                data = self._read_at(self.position, first)
                positions, stop = walk(data, self.end - self.position)
        return data, positions, stop

    def _decode(self, data: bytes, starts: Array, stop: int) -> tuple[Chunk | None, int]:
        """Returns the batches before the first invalid one, and their number."""
        headers = gather_headers(data, starts)
        last_offsets = headers.base_offset + headers.last_offset_delta
        is_valid = is_readable(headers, self._limits)
        is_valid &= self._verify_checksums(data, starts, stop, headers.crc)
        is_valid &= headers.base_offset > np.append(self.last_offset, last_offsets[:-1])
        markers = read_markers(data, starts, headers, is_valid, self._limits)
        upcoming = self._peek_offsets(self.position + stop)
        if upcoming and upcoming[0] <= last_offsets[-1]:
            is_valid[-1] = False
        valid_count = len(starts)
        if not is_valid.all():
            # The batches just before may be to blame, and are judged with those that follow.
            valid_count = max(int(is_valid.argmin()) - _HELD_BACK, 0)
            if valid_count == 0:
                return None, 0
        arrays = build_arrays(starts + self.position, headers, markers)
        arrays = BatchArrays._make(field[:valid_count] for field in arrays)
        return Chunk(arrays, data, self.position), valid_count

    def _verify_checksums(
        self, data: bytes, starts: Array, stop: int, stored: Array
    ) -> Array | bool:
        is_small = stop < _CHAIN_BELOW_BYTES * len(starts)
        if is_small and self._verifier.are_all_valid(data, starts, stop, stored):
            return True
        return np.asarray(stored == compute_checksums(data, starts.tolist(), stop))

    def _peek_offsets(self, position: int) -> list[int]:
        """Returns the base offsets of up to two following batches whose headers are plausible."""
        base_offsets: list[int] = []
        for _ in range(2):
            if position + HEADER.size > self._walker.window.size:
                break
            head = self._read_at(position, HEADER.size)
            if len(head) < HEADER.size:
                break
            base_offset, length, _, magic, *_ = HEADER.unpack(head)
            if length < MIN_LENGTH or magic != 2 or base_offset < 0:
                break
            base_offsets.append(base_offset)
            position += LOG_OVERHEAD + length
        return base_offsets

    def _peek_verified_offsets(self, position: int) -> list[int]:
        """Returns the base offsets of up to two following batches that are valid."""
        base_offsets: list[int] = []
        while len(base_offsets) < 2 and position < self._walker.window.size:
            batch = examine(self._walker.window, position, self._limits)
            if not isinstance(batch, Verified):
                break
            base_offsets.append(batch.header.base_offset)
            position += batch.size_bytes
        return base_offsets

    def _walk_batches(self) -> Iterator[Chunk | Damage]:
        """Goes on batch by batch for a part of a chunk."""
        origin = self.position
        stop = min(origin + self._walk_bytes, self.end)
        longest = self._limits.chunk_bytes // _LONGEST_WALK_DIVISOR
        self._walk_bytes = min(2 * self._walk_bytes, longest)
        batches: list[Verified] = []
        damages: list[Damage] = []
        for item in self._walker.walk(origin, max(stop, origin + 1), self.last_offset):
            if isinstance(item, Verified):
                batches.append(item)
            else:
                damages.append(self._clip(item))
                if item.size_bytes > self._limits.chunk_bytes:
                    break
        self.position = max(self._walker.position, origin + 1)
        self.end = min(self.end, self._walker.window.size)
        kept, regressed = split_regressions(
            batches, self.last_offset, self._peek_verified_offsets(self.position)
        )
        if kept:
            self.last_offset = kept[-1].last_offset
            yield self._build_chunk(kept)
        damages += map(describe_regression, regressed)
        yield from merge_damage(damages)

    def _build_chunk(self, batches: list[Verified]) -> Chunk:
        start = batches[0].position
        end = batches[-1].position + batches[-1].size_bytes
        positions = np.array([batch.position for batch in batches])
        headers = Header._make(np.array([batch.header for batch in batches], np.int64).T.copy())
        markers = np.array([batch.marker for batch in batches]).T.copy()
        data = self._read_at(start, end - start)
        return Chunk(build_arrays(positions, headers, markers), data, start)

    def _clip(self, damage: Damage) -> Damage:
        """Cuts damage at the end of this part, because the next part begins at a batch of its own."""
        return damage._replace(size_bytes=min(damage.size_bytes, self.end - damage.position))
