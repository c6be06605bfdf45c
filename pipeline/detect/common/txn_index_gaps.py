"""Finds segments that end aborted transactions, although their `.txnindex` is missing or empty.

Either the file was not copied, or the broker shows these records to read_committed consumers. A copy cannot tell which.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import partial
from operator import attrgetter
from typing import NamedTuple

import pyarrow as pa
from pyarrow.compute import field

from pipeline.coverage.clean_stops import group_into_logs
from pipeline.detect.common.broker_files import find_log_places
from pipeline.detect.common.snapshot_check import count_boundaries
from pipeline.inputs.inventory import LOG
from pipeline.silver.facts import Facts, Row, group_rows, to_arrays
from pipeline.silver.joins import Query
from pipeline.wire.batch import CONTROL_ABORT
from schemas import silver

_get_partition = attrgetter("copy", "topic", "topic_id", "partition")


class IndexGap(NamedTuple):
    """A segment without entries, and one of its ABORT markers.

    `is_due` says that the copy should have the entry: it has the segment's indexes, and the marker was flushed.
    """

    file: str
    marker_offset: int
    is_due: bool


def find_index_gaps(facts: Facts) -> list[IndexGap]:
    """Compares the files of every replica with the transactions of the replayed one."""
    places = find_log_places(facts)
    sizes = {(file.replica_id, file.kind, file.base_offset): file.size for file in facts.plan.files}
    logs = {replica.replica_id for replica in facts.plan.replicas if replica.source == LOG}
    replayed = {_get_partition(row): row.replica_id for row in facts.replicas if row.is_replayed}
    segments = defaultdict(list)
    for replica_id, log in group_into_logs(facts.segments).items():
        if replica_id in places and replica_id in logs:
            replayed_id = replayed.get(_get_partition(facts.replica_by_id[replica_id]))
            for segment in log:
                has_entries = sizes.get((replica_id, "txnindex", segment["base_offset"]))
                is_rebuilt = segment["file"].endswith(".swap")
                if replayed_id and segment["marker_count"] and not has_entries and not is_rebuilt:
                    segments[replayed_id].append(segment)
    gaps = {}
    for segment, marker_offset in _find_aborts(facts, segments):
        replica_id, base = segment["replica_id"], segment["base_offset"]
        place = places[replica_id]
        if marker_offset > place.history_start_offset:
            has_indexes = any((replica_id, kind, base) in sizes for kind in ("index", "txnindex"))
            is_due = has_indexes and place.is_settled(marker_offset)
            gaps[segment["file"]] = IndexGap(segment["file"], marker_offset, is_due)
    return sorted(gaps.values())


def _find_aborts(facts: Facts, segments: Mapping[int, list[Row]]) -> Iterator[tuple[Row, int]]:
    """Yields each segment in whose offsets the replayed replica aborts data, with the last such marker."""
    ends = {key: sorted({row["last_offset"] + 1 for row in rows}) for key, rows in segments.items()}
    has_data = field("is_transactional") & field("first_offset").is_valid()
    query = Query(
        silver.PARTITION_TXN,
        ("replica_id", "marker_offset", "marker_type", "first_offset", "is_transactional"),
        has_data & (field("marker_type") == CONTROL_ABORT),
        {"replica_id": ends},
        partial(_number_ranges, ends),
    )
    aborts = facts.summarise(query, ["replica_id", "range"], max=["marker_offset"]) if ends else []
    for rows in group_rows(aborts, "replica_id").values():
        markers = sorted(row["marker_offset_max"] for row in rows)
        for segment in segments[rows[0]["replica_id"]]:
            count = bisect_right(markers, segment["last_offset"])
            if count and markers[count - 1] >= segment["base_offset"]:
                yield segment, markers[count - 1]


def _number_ranges(ends: Mapping[int, list[int]], piece: pa.Table) -> pa.Table:
    columns = to_arrays(piece.select(["replica_id", "marker_offset"]))
    return pa.table(columns | {"range": count_boundaries(ends, *columns.values())})
