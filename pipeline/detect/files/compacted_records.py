"""Finds transactional records that a correct log cleaner cannot have left as they are.

The cleaner works only below the last stable offset. It removes aborted records the first time that it meets them, and
keeps a marker for as long as a record of its transaction remains. So each transactional record that it has kept is
followed by a COMMIT marker. Every replica has its own cleaner, so all replicas are checked.

Source: `Cleaner.cleanInto`, `CleanedTransactionMetadata`.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from pipeline.bronze.coverage.files.clean_stops import get_end_offset, group_into_logs
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.detect.common.unbroken_spans import UNBROKEN_SPANS, UnbrokenSpan
from pipeline.detect.files.broker_files import LogPlace, find_log_places
from pipeline.model.query import Query
from pipeline.model.row_limit import RowLimit
from pipeline.replay.next_marker import format_next_marker
from pipeline.silver.facts import Facts
from pipeline.silver.totals import PARTITION_TOTALS
from pipeline.wire.batch import CONTROL_ABORT


class KeptRecords(NamedTuple):
    """Compacted records of one producer. No marker follows them, or an ABORT whose index entry does not cover them."""

    replica_id: int
    producer_id: int
    first_offset: int
    last_offset: int
    record_count: int
    marker_offset: int | None


_MARKER = "if(is_control, struct(base_offset, control_type), NULL)"
_KEPT_RECORDS = Query(
    KeptRecords,
    """SELECT replica_id, producer_id, min(base_offset) AS first_offset, max(last_offset) AS last_offset,
        sum(records_count) AS record_count, marker_offset
    FROM {uncommitted} AS kept LEFT ANTI JOIN {aborted} AS aborted
        ON kept.replica_id = aborted.replica_id AND kept.producer_id = aborted.producer_id
            AND marker_offset = aborted.last_offset AND base_offset >= aborted.first_offset
    GROUP BY replica_id, producer_id, marker_offset""",
    views={
        # The question is what the replica serves, so emptied markers are left out.
        "transactional": """
            SELECT /*+ BROADCAST(log) */ replica_id, producer_id, base_offset, last_offset, records_count,
                is_control, control_type, compacted_until
            FROM {batch} JOIN {logs} AS log USING (replica_id)
            WHERE :logs AND (is_control OR is_transactional) AND records_count > 0 AND base_offset >= start_offset""",
        # Of the rest of a log, only each producer's first marker is shuffled.
        "compacted": """
            SELECT replica_id, producer_id, base_offset, last_offset, records_count, is_control, control_type
            FROM {transactional} WHERE base_offset < compacted_until
            UNION ALL
            SELECT replica_id, producer_id, min(base_offset), min(base_offset), 1, true,
                min_by(control_type, base_offset)
            FROM {transactional} WHERE base_offset >= compacted_until AND is_control
            GROUP BY replica_id, producer_id""",
        "uncommitted": f"""
            SELECT *, marker.base_offset AS marker_offset
            FROM (SELECT *, {format_next_marker("replica_id", _MARKER)} AS marker FROM {{compacted}})
            WHERE is_control IS NOT TRUE AND (marker IS NULL OR marker.control_type = {CONTROL_ABORT:d})""",
        "aborted": """
            SELECT replica_id, producer_id, first_offset, last_offset
            FROM {sidecar} WHERE :logs AND entry_kind = 'aborted_txn'""",
    },
    needs=("logs", "batch"),
    inputs={"logs": "replica_id bigint, start_offset bigint, compacted_until bigint"},
    limit=RowLimit(
        "compacted transactions without a COMMIT marker",
        kinds="if(marker_offset IS NULL, 'no_marker', 'abort')",
        order="first_offset",
    ),
)


class _OpenProducer(NamedTuple):
    replica_id: int
    producer_id: int
    current_txn_first_offset: int


_OPEN_PRODUCERS = Query(
    _OpenProducer,
    """SELECT * FROM {sidecar} JOIN {snapshots} USING (replica_id, end_offset)
    WHERE :snapshots AND entry_kind = 'producer_snapshot' AND current_txn_first_offset >= 0""",
    needs=("snapshots", "sidecar"),
    inputs={"snapshots": "replica_id bigint, end_offset bigint"},
)


class Remnant(NamedTuple):
    """Records that the cleaner has kept without a COMMIT marker.

    Attributes:
        is_aborted: The ABORT marker is their own, because no batch is missing before it.
        is_proven: Neither a file that the copy lacks nor a compaction during the copy can explain them.
    """

    place: LogPlace
    records: KeptRecords
    is_aborted: bool
    is_proven: bool


def find_remnants(facts: Facts, unusable: set[int]) -> Iterator[Remnant]:
    """Checks the compacted part of each replica, except for those with an unusable `.txnindex`."""
    places = find_log_places(facts)
    segments = group_into_logs(facts.segments)
    logs = [
        (replica_id, places[replica_id].deleted_below, end)
        for replica_id in sorted(_list_readable(facts) & places.keys() - unusable)
        if (end := _find_compacted_end(facts, segments[replica_id]))
    ]
    spans = {
        row: UnbrokenSpan(
            row.replica_id,
            row.first_offset,
            row.marker_offset or places[row.replica_id].log_end_offset - 1,
        )
        for row in facts.select(_KEPT_RECORDS, logs=logs)
    }
    unbroken = set(facts.select(UNBROKEN_SPANS, spans=sorted(spans.values())))
    ended = _select_ended(facts, [row for row in spans if row.marker_offset is None])
    indexed = {file.replica_id for file in facts.plan.files if file.kind in ("index", "txnindex")}
    for row, span in spans.items():
        place = places[row.replica_id]
        if row.marker_offset is None:
            if span in unbroken or row not in ended:
                continue
        elif row.replica_id not in indexed or row.marker_offset < place.indexed_offset:
            continue
        is_proven = _is_proven(place, segments[row.replica_id], span)
        yield Remnant(place, row, span in unbroken, is_proven)


def _list_readable(facts: Facts) -> set[int]:
    """Returns the replicas with transactions whose copy is not known to lack anything."""
    transactional = {
        (row.copy, row.topic, row.partition)
        for row in facts.select(PARTITION_TOTALS)
        if row.is_transactional
    }
    return {
        log.replica_id
        for log in facts.replicas
        if (log.copy, log.topic, log.partition) in transactional
        and not (log.is_damaged or log.lacks_segment or log.may_end_early)
    }


def _find_compacted_end(facts: Facts, segments: Sequence[Segment]) -> int | None:
    """Returns where the compacted part of a log ends, if this run has read any of it."""
    log = facts.replica_by_id[segments[0].replica_id]
    cleaner_offset = log.cleaner_offset or 0
    if not 0 < cleaner_offset <= log.log_end_offset:
        return None
    # The cleaner rewrites a whole segment, even if its checkpoint stops inside it.
    later = (segment.base_offset for segment in segments if segment.base_offset >= cleaner_offset)
    end = min(next(later, log.log_end_offset), log.history_start_offset)
    return end if end > facts.get_night_log(log.replica_id).start_offset else None


def _select_ended(facts: Facts, rows: Sequence[KeptRecords]) -> set[KeptRecords]:
    """Returns the records that a later producer snapshot of their own replica does not hold open."""
    replica_ids = {row.replica_id for row in rows}
    unreadable = {row.file for row in facts.unreadable}
    newest: dict[int, int] = {}
    for file in facts.plan.files:
        if file.kind != "snapshot" or file.replica_id not in replica_ids or file.name in unreadable:
            continue
        if file.base_offset <= facts.replica_by_id[file.replica_id].log_end_offset:
            newest[file.replica_id] = max(file.base_offset, newest.get(file.replica_id, 0))
    open_offsets = {
        (entry.replica_id, entry.producer_id): entry.current_txn_first_offset
        for entry in facts.select(_OPEN_PRODUCERS, snapshots=sorted(newest.items()))
    }
    ended = set()
    for row in rows:
        ended_below = open_offsets.get(
            (row.replica_id, row.producer_id), newest.get(row.replica_id, 0)
        )
        if row.last_offset < ended_below:
            ended.add(row)
    return ended


def _is_proven(place: LogPlace, segments: Sequence[Segment], span: UnbrokenSpan) -> bool:
    touched = [
        segment
        for segment in segments
        if segment.base_offset <= span.high and get_end_offset(segment) > span.low
    ]
    # Nothing shows whether a hole between two compacted segments is a segment that was not copied.
    if any(get_end_offset(before) != after.base_offset for before, after in pairwise(touched)):
        return False
    if place.is_stopped:
        return True
    first, *others = touched
    return _has_lost_records(first) and not any(map(_has_lost_records, others))


def _has_lost_records(segment: Segment) -> bool:
    return (
        segment.first_offset not in (None, segment.base_offset)
        or segment.hole_end_offset is not None
        or segment.shortened_end_offset is not None
    )
