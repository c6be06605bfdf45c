"""Finds segments that end aborted transactions, although their `.txnindex` is missing or empty.

Either the file was not copied, or the broker shows these records to read_committed consumers. A copy cannot tell which.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.files.clean_stops import group_into_logs
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.inputs.inventory import LOG
from pipeline.detect.files.broker_files import find_log_places
from pipeline.model.query import Query
from pipeline.silver.facts import Facts
from pipeline.silver.totals import PARTITION_TOTALS
from pipeline.wire.batch import CONTROL_ABORT

_get_partition = attrgetter("copy", "topic", "topic_id", "partition")


class IndexGap(NamedTuple):
    """A segment without entries, and one of its ABORT markers.

    `is_due` says that the copy should have the entry: it has the segment's indexes, and the marker was flushed.
    """

    file: str
    marker_offset: int
    is_due: bool
    topic: str
    partition: int


class _LastAbort(NamedTuple):
    replica_id: int
    base_offset: int
    last_offset: int
    marker_offset: int


_LAST_ABORTS = Query(
    _LastAbort,
    f"""SELECT /*+ BROADCAST(part) */ replica_id, part.base_offset, part.last_offset,
        max(marker_offset) AS marker_offset
    FROM {{partition_txn}} JOIN {{ranges}} AS part USING (replica_id)
    WHERE :ranges AND marker_type = {CONTROL_ABORT:d} AND is_transactional AND first_offset IS NOT NULL
        AND marker_offset BETWEEN part.base_offset AND part.last_offset
    GROUP BY ALL""",
    needs=("ranges", "partition_txn"),
    inputs={"ranges": "replica_id bigint, base_offset bigint, last_offset bigint"},
)


def find_index_gaps(facts: Facts) -> list[IndexGap]:
    """Compares the files of every replica with the transactions of the replayed one."""
    places = find_log_places(facts)
    sizes = {(file.replica_id, file.kind, file.base_offset): file.size for file in facts.plan.files}
    segments = defaultdict(list)
    for replayed_id, log in _list_logs_with_aborts(facts, places):
        for segment in log:
            has_entries = sizes.get((segment.replica_id, "txnindex", segment.base_offset))
            is_rebuilt = segment.file.endswith(".swap")
            if segment.marker_count and not has_entries and not is_rebuilt:
                segments[replayed_id, segment.base_offset, segment.last_offset].append(segment)
    gaps = {}
    for abort in facts.select(_LAST_ABORTS, ranges=segments):
        for segment in segments[abort.replica_id, abort.base_offset, abort.last_offset]:
            replica_id = segment.replica_id
            base = segment.base_offset
            place = places[replica_id]
            if abort.marker_offset > place.history_start_offset:
                has_indexes = any(
                    (replica_id, kind, base) in sizes for kind in ("index", "txnindex")
                )
                is_due = has_indexes and place.is_settled(abort.marker_offset)
                gaps[segment.file] = IndexGap(
                    segment.file, abort.marker_offset, is_due, place.topic, place.partition
                )
    return sorted(gaps.values())


def _list_logs_with_aborts(
    facts: Facts, replica_ids: Collection[int]
) -> Iterator[tuple[int, list[Segment]]]:
    """Yields the replayed replica's id and the own segments, for those replicas whose partition has aborts."""
    logs = {
        replica.replica_id
        for replica in facts.plan.replicas
        if replica.source == LOG and not facts.plan.log_dir_by_path[replica.log_dir_path].fetch
    }
    replayed = {_get_partition(row): row.replica_id for row in facts.replicas if row.is_replayed}
    with_aborts = {
        row.replica_id for row in facts.select(PARTITION_TOTALS) if row.aborted_records is not None
    }
    for replica_id, log in group_into_logs(facts.segments).items():
        if replica_id in replica_ids and replica_id in logs:
            replayed_id = replayed.get(_get_partition(facts.replica_by_id[replica_id]))
            if replayed_id in with_aborts:
                yield replayed_id, log
