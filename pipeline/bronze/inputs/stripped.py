"""Reads the `.headers` files of a collected or fetched copy as the segments that they stand for.

`pipeline/collect.py` writes them; docs/reference/copy-format.md describes them.
"""

from collections.abc import Iterator

import numpy as np
from pydantic import TypeAdapter

from pipeline.collect import BATCHES, MAGIC, Block, Unreadable, inflate, read_blocks
from pipeline.storage.files import Opened
from pipeline.wire.altered import ALTERED
from pipeline.wire.arrays import Array, BatchArrays, Chunk, scatter
from pipeline.wire.batch import CODEC_MASK, Damage, is_not_judged
from pipeline.wire.examine import Verified
from pipeline.wire.header import (
    CRC_COVERS_FROM,
    HEADER,
    LENGTH_AT,
    LOG_OVERHEAD,
    Header,
    is_consistent,
)
from pipeline.wire.limits import DEFAULT_LIMITS
from pipeline.wire.order import describe_regression, split_regressions
from pipeline.wire.recovery import merge_damage
from pipeline.wire.scan import scan
from pipeline.wire.vector import Headers, build_arrays, gather_headers, read_markers

_DAMAGE: TypeAdapter[tuple[str, str, int | None]] = TypeAdapter(tuple[str, str, int | None])
DAMAGED_COPY = (
    "a .headers file that was cut off or damaged after it was written. "
    "Delete it from the copy, and copy it again"
)


def is_stripped(file: Opened) -> bool:
    return file.read_at(0, len(MAGIC)) == MAGIC


def scan_file(file: Opened) -> Iterator[Chunk | Damage]:
    """Scans a whole segment or a `.headers` file, whichever it is."""
    return scan_stripped(file) if is_stripped(file) else scan(file.read_at, file.size)


def scan_stripped(file: Opened, first_offset: int = 0, start: int = 0) -> Iterator[Chunk | Damage]:
    """Yields what `wire.scan` yields for the segment, from the batch at byte `start` of the broker's file on.

    Damage to the copy itself is not blamed on the broker.
    """
    end = start
    last_offset = first_offset - 1
    try:
        for block in read_blocks(file.read_at, file.size, start):
            if max(block.position, start) != end or block.end <= end:
                raise ValueError("blocks do not meet")
            if block.kind == BATCHES:
                chunk, damages = _decode_batches(block, last_offset, start)
                if len(chunk.arrays.position):
                    last_offset = int(chunk.arrays.last_offset[-1])
                    yield chunk
                yield from merge_damage(damages)
            else:
                yield Damage(end, block.end - end, *_DAMAGE.validate_json(inflate(block.body)))
            end = block.end
    except (Unreadable, ValueError) as error:
        if isinstance(error, Unreadable) and is_not_judged(error.reason):
            yield Damage(end, 1, error.reason, error.detail)
        else:
            yield Damage(end, 1, ALTERED, DAMAGED_COPY)


def _decode_batches(block: Block, last_offset: int, start: int) -> tuple[Chunk, list[Damage]]:
    body = inflate(block.body)
    kept_sizes = np.frombuffer(body, ">u4", block.batch_count).astype(np.int64)
    starts = 4 * block.batch_count + np.cumsum(kept_sizes) - kept_sizes
    if kept_sizes.min() < HEADER.size or starts[-1] + kept_sizes[-1] != len(body):
        raise ValueError("the batches do not fill their block")
    headers = gather_headers(body, starts)
    sizes = headers.batch_length + LOG_OVERHEAD
    is_valid = is_consistent(headers) & (sizes > 0)
    if not is_valid.all() or block.position + sizes.sum() != block.end:
        raise ValueError("impossible headers")
    positions = block.position + np.cumsum(sizes) - sizes

    # The decoders of records expect headers that describe the bytes behind them.
    octets = np.frombuffer(body, np.uint8).copy()
    scatter(octets, starts + LENGTH_AT, (kept_sizes - LOG_OVERHEAD).astype(">i4"))
    octets[starts + CRC_COVERS_FROM + 1] &= 0xFF ^ CODEC_MASK
    data = octets.tobytes()
    kept_headers = headers._replace(batch_length=kept_sizes - LOG_OVERHEAD)
    markers = read_markers(data, starts, kept_headers, is_valid, DEFAULT_LIMITS)

    damages = [
        Damage(
            int(position),
            int(size),
            "bad_record",
            "a control batch contains no valid transaction marker",
        )
        for position, size in zip(positions[~is_valid], sizes[~is_valid])
    ]
    for batch in _find_regressions(positions, headers, last_offset):
        is_valid[np.searchsorted(positions, batch.position)] = False
        damages.append(describe_regression(batch))
    is_valid &= positions >= start
    columns = build_arrays(positions, headers, markers)
    arrays = BatchArrays._make(column[is_valid] for column in columns)
    return Chunk(arrays, data, block.position, (starts[is_valid], kept_sizes[is_valid])), damages


def _find_regressions(positions: Array, headers: Headers, last_offset: int) -> list[Verified]:
    last_offsets = headers.base_offset + headers.last_offset_delta
    if (headers.base_offset > np.append(last_offset, last_offsets[:-1])).all():
        return []
    rows = np.column_stack((positions, *headers)).tolist()
    batches = [Verified(position, Header._make(fields)) for position, *fields in rows]
    return split_regressions(batches, last_offset, ())[1]
