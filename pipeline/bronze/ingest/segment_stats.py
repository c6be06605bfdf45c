"""Collects statistics of a part of a segment chunk by chunk, and merges the parts of a file."""

from collections.abc import Callable, Collection, Iterable
from itertools import pairwise
from operator import attrgetter, itemgetter
from typing import Any

import numpy as np

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.ingest.formats import Formats
from pipeline.bronze.inputs.log_ends import select_broker_times
from pipeline.replay.index_check import IndexCheck, IndexProblem, find_epoch_changes
from pipeline.replay.version_times import Level
from pipeline.wire.arrays import Array, BatchArrays, Chunk
from pipeline.wire.batch import PASSED_OVER, Damage
from pipeline.wire.sidecars.indexes import IndexEntries

Row = dict[str, Any]
NOTHING = 2**63 - 1
"""The first offset that counts in a segment that is left out completely."""
_COUNTS = ("batch_count", "record_count", "marker_count")
_SUMS = (
    *_COUNTS,
    *(f"earlier_{name}" for name in _COUNTS),
    "readable_bytes",
    "kept_bytes",
    "digest",
)
_MULTIPLIER = np.uint64(0x9E3779B97F4A7C15)
_LISTS = ("epoch_starts", "index_problems", "formats", "feature_levels")
_CHOICES: dict[str, Callable[[list[int]], int]] = {
    "first_offset": itemgetter(0),
    "first_crc": itemgetter(0),
    "last_offset": itemgetter(-1),
    "last_crc": itemgetter(-1),
    "last_position": itemgetter(-1),
    "last_timestamp_ms": itemgetter(-1),
    "max_leader_epoch": max,
    "hole_end_offset": max,
    "shortened_end_offset": max,
    "first_broker_ms": min,
    "last_broker_ms": itemgetter(-1),  # Not the greatest, because a clock may have been set back.
}
"""For these columns, which value counts when consecutive chunks or parts are merged."""


def _merge(total: Row, **later: Any) -> None:
    """Adds the figures of a later chunk or part to a total."""
    for name, value in later.items():
        if name in _SUMS or name in _LISTS:
            total[name] = total[name] + value
        elif name in _CHOICES and value is not None:
            total[name] = value if total[name] is None else _CHOICES[name]([total[name], value])


def _get_last(values: Array) -> int | None:
    return int(values[-1]) if len(values) else None


def _sum_hashes(headers: BatchArrays) -> int:
    """Each hash has 40 bits. So the sum is exact, and does not depend on how the log is divided."""
    hashes = np.zeros(len(headers.crc), np.uint64)
    for column in (headers.base_offset, headers.partition_leader_epoch, headers.crc):
        hashes += column.astype(np.uint64)
        hashes *= _MULTIPLIER
        hashes ^= hashes >> np.uint64(32)
    return int((hashes * _MULTIPLIER >> np.uint64(24)).sum())


class SegmentStats:
    """The running figures of the part of a segment that begins at byte `start`. They become a row of kind scan.

    `offset_before` is the last offset before `start`, if an earlier run has read it.
    """

    def __init__(
        self,
        topic: str,
        start: int,
        indexes: Iterable[IndexEntries] = (),
        offset_before: int | None = None,
    ) -> None:
        self._topic = topic
        self._start = self.stop = start
        self._figures: Row = dict.fromkeys(_CHOICES) | dict.fromkeys(_SUMS, 0)
        self._positions: Array = np.empty(0, np.int64)
        self._last_offsets: Array = self._positions
        self._before_chunk = offset_before
        self._index_checks = [IndexCheck(index) for index in indexes]
        self._epochs: list[tuple[int, int]] = []
        self.size = 0
        self.formats = Formats()
        self.feature_levels: list[Level] = []

    def add(self, headers: BatchArrays) -> None:
        """Adds the headers of the next chunk."""
        firsts = headers.base_offset
        lasts = headers.last_offset
        is_v2 = headers.magic == 2
        if len(self._last_offsets):
            self._before_chunk = int(self._last_offsets[-1])
        self._positions = headers.position
        self._last_offsets = lasts
        before = int(firsts[0]) - 1 if self._before_chunk is None else self._before_chunk
        follows_hole = firsts != np.concatenate(([before], lasts[:-1])) + 1
        # The cleaner removes records, or sets the time until which it keeps a marker (KIP-534).
        is_cleaned = (headers.records_count <= lasts - firsts) | (headers.delete_horizon_ms >= 0)
        broker_times = select_broker_times(self._topic, headers)
        leader_epoch = int(headers.partition_leader_epoch.max())
        _merge(
            self._figures,
            readable_bytes=int(headers.size_bytes.sum()),
            batch_count=len(firsts),
            record_count=int(headers.records_count.sum()),
            marker_count=int((headers.is_control & (headers.producer_id >= 0)).sum()),
            digest=_sum_hashes(headers),
            first_offset=int(firsts[0]),
            first_crc=int(headers.crc[0]),
            last_offset=int(lasts[-1]),
            last_crc=int(headers.crc[-1]),
            last_position=int(headers.position[-1]),
            last_timestamp_ms=int(headers.max_timestamp_ms[-1]),
            max_leader_epoch=leader_epoch if leader_epoch >= 0 else None,
            hole_end_offset=_get_last(firsts[follows_hole & is_v2]),
            shortened_end_offset=_get_last(lasts[is_cleaned & is_v2]),
            first_broker_ms=int(broker_times.min()) if len(broker_times) else None,
            last_broker_ms=_get_last(broker_times),
        )
        self.stop = max(self.stop, int(headers.position[-1]) + int(headers.size_bytes[-1]))
        previous_epoch = self._epochs[-1][0] if self._epochs else None
        self._epochs += find_epoch_changes(headers, previous_epoch)
        for check in self._index_checks:
            check.add(headers)

    def count_as_earlier(self, headers: BatchArrays, offset: int) -> None:
        """Notes that the batches of a chunk below an offset are not stored, because earlier runs have stored them."""
        count = int(headers.base_offset.searchsorted(offset))
        _merge(
            self._figures,
            earlier_batch_count=count,
            earlier_record_count=int(headers.records_count[:count].sum()),
            earlier_marker_count=int(
                (headers.is_control & (headers.producer_id >= 0))[:count].sum()
            ),
        )

    def add_without_bytes(self, headers: BatchArrays) -> Chunk:
        """Adds headers of a dump text or an export, and returns them as a chunk."""
        self.add(headers)
        self.size += int(headers.size_bytes.sum())
        return Chunk(headers, b"", 0)

    def add_damage(self, damage: Damage) -> None:
        """Adds unreadable bytes. If batches follow, the complete history begins with them."""
        self.stop = max(self.stop, damage.position + damage.size_bytes)
        _merge(self._figures, hole_end_offset=damage.next_offset_hint)

    def add_undecoded_record(self, damage: Damage) -> None:
        """Notes a record of the newest chunk. Unless brokers skip it too, the complete history begins after it."""
        if damage.reason != PASSED_OVER:
            last_offset = self._last_offsets[np.searchsorted(self._positions, damage.position)]
            _merge(self._figures, hole_end_offset=int(last_offset) + 1)

    def find_offset_before(self, position: int) -> int | None:
        """Returns the last offset that was read before a position in or after the newest chunk."""
        index = int(np.searchsorted(self._positions, position)) - 1
        return self._before_chunk if index < 0 else int(self._last_offsets[index])

    def row(self, file: str, base_offset: int) -> Row:
        """Returns the columns of `bronze.segment`, and further facts that only the driver needs.

        The part covers the bytes from `position` to `stop`. `kept_bytes` counts those that were not read.
        """
        problems = (check.find_problem() for check in self._index_checks)
        return {
            "file": file,
            "base_offset": base_offset,
            "size_bytes": self.size,
            **self._figures,
            "position": self._start,
            "stop": self.stop,
            "epoch_starts": self._epochs,
            "index_problems": [problem for problem in problems if problem is not None],
            "formats": self.formats.list_first_records(),
            "feature_levels": self.feature_levels,
        }


def repeat_scan(scan: Row, *, file: str, size_bytes: int) -> Row:
    """Returns the scan row for the bytes of a segment that an earlier run has read."""
    counts = {f"earlier_{name}": scan[name] for name in _COUNTS}
    return scan | counts | {"file": file, "size_bytes": size_bytes, "kept_bytes": scan["stop"]}


def merge_scans(scans: Iterable[Row]) -> list[Row]:
    """Merges the scan rows of each file into one."""
    segments: dict[int, Row] = {}
    for part in sorted(scans, key=itemgetter("position")):
        segment = segments.get(part["segment_id"])
        if segment is None:
            segments[part["segment_id"]] = dict(part)
            continue
        if (
            segment["last_offset"] is not None
            and part["first_offset"] != segment["last_offset"] + 1
        ):
            _merge(segment, hole_end_offset=part["first_offset"])
        _merge(segment, **part)
        # A part of a dump text knows only the size of its own batches.
        segment["size_bytes"] = max(segment["size_bytes"], segment["readable_bytes"])
    return list(segments.values())


def merge_parts(scans: Iterable[Row]) -> list[Segment]:
    """Makes one segment of the scan rows of each file. The result is sorted by replica and base offset."""
    get_order = attrgetter("replica_id", "base_offset", "file")
    return sorted(map(_build_segment, merge_scans(scans)), key=get_order)


def _build_segment(scan: Row) -> Segment:
    """Restores the named tuples that JSON has turned into lists."""
    return Segment(
        **{name: scan[name] for name in Segment._fields if name != "is_superseded"}
    )._replace(
        index_problems=list(map(IndexProblem._make, scan["index_problems"])),
        feature_levels=list(map(Level._make, scan["feature_levels"])),
    )


def find_disjointed(scans: Iterable[Row]) -> set[int]:
    """Returns the segments whose parts do not meet, because they were not split at a batch boundary."""
    return {
        after["segment_id"]
        for before, after in pairwise(sorted(scans, key=itemgetter("segment_id", "position")))
        if before["segment_id"] == after["segment_id"] and before["stop"] != after["position"]
    }


def resolve_overlaps(
    segments: list[Segment], leftovers: Collection[int] = ()
) -> tuple[list[Segment], dict[int, int]]:
    """Makes each offset count once, by skipping whatever an earlier segment of the replica already holds.

    Args:
        segments: The result of `merge_parts`.
        leftovers: The ids of segments that are not part of their log.

    Returns:
        The segments, and the first offset that counts for each segment that is not used from its beginning.
    """
    keep_from: dict[int, int] = {}
    reached: dict[int, int] = {}
    superseded = set(leftovers)
    for segment in segments:
        if segment.segment_id in leftovers:
            keep_from[segment.segment_id] = NOTHING
        elif segment.first_offset is not None and segment.last_offset is not None:
            last_offset = reached.get(segment.replica_id, -1)
            if segment.first_offset <= last_offset:
                keep_from[segment.segment_id] = last_offset + 1
            if segment.last_offset <= last_offset:
                superseded.add(segment.segment_id)
            reached[segment.replica_id] = max(last_offset, segment.last_offset)
    return [row._replace(is_superseded=row.segment_id in superseded) for row in segments], keep_from
