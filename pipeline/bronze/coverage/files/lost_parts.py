"""Lists the gaps of a copied log by the rule of `pipeline/replay/next_marker.py`.

Tests: `tests/silver/test_unknown_outcomes.py`.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from pipeline.bronze.coverage.files.clean_stops import get_end_offset
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.inputs.inventory import LogDir, Replica
from pipeline.replay.columns import HIGH
from pipeline.replay.next_marker import Hole, is_gap
from pipeline.wire.batch import PASSED_OVER


def find_cleaned_below(log_dir: LogDir, folder: Replica) -> int:
    """Returns the offset below which the broker's own log may have holes between its segments.

    A fetched copy has no checkpoint of the cleaner, but it lists its files.
    """
    if folder.lost_segments:
        return 0
    if log_dir.fetch:
        return HIGH
    return log_dir.cleaner_offsets.get((folder.topic, folder.partition), 0)


def list_gaps(
    log: Sequence[Segment], unreadable: Sequence[Unreadable], cleaned_below: int
) -> tuple[Hole, ...]:
    """Takes the segments of a replica in order, and its unreadable places. Returns the offsets of each gap."""
    places = [
        row
        for row in unreadable
        if row.reason != PASSED_OVER and not row.reason.startswith("sidecar")
    ]
    gaps = list(_find_gaps_in_segments(log, places))
    with_tails = {row.segment_id for row in places if row.next_offset is None}
    for before, after in pairwise(row for row in log if row.first_offset is not None):
        hole = Hole(get_end_offset(before), after.first_offset or 0)
        has_unread_bytes = before.segment_id in with_tails
        if is_gap(hole, after.base_offset, cleaned_below, has_unread_bytes=has_unread_bytes):
            gaps.append(hole)
    return tuple(gaps)


def _find_gaps_in_segments(log: Sequence[Segment], places: Sequence[Unreadable]) -> Iterator[Hole]:
    """A row that stands for several places does not say where the first of them is."""
    segments = {segment.segment_id: segment for segment in log}
    for place in places:
        if (segment := segments.get(place.segment_id)) and place.next_offset is not None:
            start = segment.base_offset
            if place.after_offset is not None and place.place_count == 1:
                start = place.after_offset + 1
            if start < place.next_offset:
                yield Hole(start, place.next_offset)
