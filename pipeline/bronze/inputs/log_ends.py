"""Reads the newest time and the last offset of a segment from its last bytes, without an ingest."""

from collections.abc import Iterable

from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.stripped import is_stripped, scan_stripped
from pipeline.storage.files import open_input, read_bounded
from pipeline.storage.places import TEXT_KINDS, PlaceKind, get_kind, is_forward_only
from pipeline.wire.arrays import Array, BatchArrays
from pipeline.wire.batch import LOG_APPEND_TIME, Damage
from pipeline.wire.errors import WireError
from pipeline.wire.examine import read_from
from pipeline.wire.limits import DEFAULT_LIMITS
from pipeline.wire.scan import scan
from pipeline.wire.sidecars.indexes import read_index
from schemas.codes import INTERNAL_TOPICS

_TAIL_BYTES = 64 << 10
_TAIL_LIMITS = DEFAULT_LIMITS._replace(chunk_bytes=_TAIL_BYTES)
"""A tail begins inside a batch. With small chunks, the scanner soon returns from recovery to its fast path."""
_MAX_FILES = 500
"""The number of segments that are searched for the newest time. Those of internal topics come first."""


def select_broker_times(topic: str, headers: BatchArrays) -> Array:
    """Returns the times that a broker stamped: all in internal topics, elsewhere those of markers and LogAppendTime."""
    is_stamped = headers.max_timestamp_ms >= 0
    if topic not in INTERNAL_TOPICS:
        is_marker = headers.is_control & (headers.producer_id >= 0)
        is_stamped &= is_marker | (headers.timestamp_type == LOG_APPEND_TIME)
    times: Array = headers.max_timestamp_ms[is_stamped]
    return times


def read_newest_ms(segments: Iterable[tuple[str, str]]) -> int | None:
    """Returns the newest broker time near the ends of some segments, each named by its topic and path."""
    chosen = sorted(segments, key=lambda log: (log[0] not in INTERNAL_TOPICS, log[1]))[:_MAX_FILES]
    times = map_files(
        _read_tail_time, chosen, lambda log: estimate_cost(log[1], 10), lambda log: log[1]
    )
    return max((ms for ms in times if ms is not None), default=None)


def _read_tail_time(segment: tuple[str, str]) -> int | None:
    topic, path = segment
    if get_kind(path) in (*TEXT_KINDS, PlaceKind.EXPORT) or is_forward_only(path):
        return None  # These have no binary batches, or would have to be unpacked completely.
    times: list[int] = []
    try:
        with open_input(path) as file:
            tail = file.read_at(max(file.size - _TAIL_BYTES, 0), _TAIL_BYTES)
            pieces = scan(read_from(tail), len(tail), limits=_TAIL_LIMITS)
            for piece in scan_stripped(file) if is_stripped(file) else pieces:
                if not isinstance(piece, Damage):
                    times += select_broker_times(topic, piece.arrays).tolist()
    except OSError:
        return None  # The ingest reports that the file is unreadable.
    return max(times, default=None)


def read_last_offset(path: str, base_offset: int, index_path: str | None = None) -> int | None:
    """Returns the last readable offset of a segment. With an `.index`, reading starts at its last entry."""
    last_offset = None
    try:
        with open_input(path) as file:
            start = 0
            if index_path is not None and not is_forward_only(path):
                start = _find_last_position(index_path, base_offset, file.size)
            pieces = scan(file.read_at, file.size, start=start, first_offset=base_offset)
            for piece in scan_stripped(file, base_offset) if is_stripped(file) else pieces:
                if isinstance(piece, Damage):
                    if last_offset is None and start:
                        return read_last_offset(path, base_offset)
                else:
                    last_offset = int(piece.arrays.last_offset[-1])
    except OSError:
        return None  # The ingest reports that the file is unreadable.
    return last_offset


def _find_last_position(index_path: str, base_offset: int, size: int) -> int:
    """Returns the last byte position in an index that lies inside the segment, or 0."""
    try:
        index = read_index("index", read_bounded(index_path), base_offset)
    except OSError, WireError:
        return 0
    return int(index.value[(index.value >= 0) & (index.value < size)].max(initial=0))
