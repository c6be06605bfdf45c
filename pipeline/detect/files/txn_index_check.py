"""Compares the entries of `.txnindex` files with the markers in the log, for the detector `visibility`."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from operator import attrgetter, itemgetter
from typing import NamedTuple

from pipeline.bronze.coverage.files.missing_pieces import find_cut_txn_indexes
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.common.visibility_classes import (
    ABORTED_EXPOSED,
    COMMITTED_HIDDEN,
    EXPOSED_TITLE,
    HIDDEN_TITLE,
    INDEX_WRONG,
)
from pipeline.detect.files.broker_files import LogPlace, find_log_places
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange, Writer
from pipeline.model.finding import INFO, MINOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Select, Span
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import plural
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from schemas.gold import Effect

Segments = list[tuple[int, bool]]
"""The base offset of each segment of a replica, in order, and whether its `.txnindex` has entries."""
_identify = attrgetter("copy", "topic", "partition", "label", "explanation")


class IndexedLog(NamedTuple):
    """A replica whose `.txnindex` files are checked.

    Only one replica of each partition is replayed. So a follower is compared with the markers of that one, and its
    `place` has only the offsets that both of them hold.
    """

    place: LogPlace
    segments: Segments
    replayed_id: int
    has_peers: bool = False


class Abort(NamedTuple):
    """An ABORT marker of the log, or an entry of `.txnindex` that names one, or both.

    Attributes:
        marker_epoch: None if the log has no such marker.
        data_offset: Where the transactional data that the marker ends begins.
        listed_offset: The entry's first offset; None without an entry.
        segment_offset: The base offset of the segment whose file holds the entry.
    """

    replica_id: int
    producer_id: int
    marker_offset: int
    marker_epoch: int | None
    data_offset: int | None
    listed_offset: int | None
    segment_offset: int | None


_UNEQUAL_ABORTS = Query(
    Abort,
    f"""
    WITH marker AS (
        SELECT /*+ BROADCAST(log) */ log.replica_id, producer_id, marker_offset,
            coalesce(marker_epoch, -1) AS marker_epoch,
            if(is_transactional AND first_offset >= start_offset, first_offset, NULL) AS data_offset
        FROM {{partition_txn}} AS txn JOIN {{logs}} AS log ON txn.replica_id = log.replayed_id
        WHERE marker_type = {CONTROL_ABORT:d} AND marker_offset >= indexed_offset
    ), entry AS (
        SELECT /*+ BROADCAST(log) */ replica_id, producer_id, last_offset AS marker_offset, start_offset,
            first_offset AS listed_offset, end_offset AS segment_offset
        FROM {{sidecar}} JOIN {{logs}} AS log USING (replica_id) WHERE :logs AND entry_kind = 'aborted_txn'
    )
    SELECT * FROM marker FULL JOIN entry USING (replica_id, producer_id, marker_offset)
    WHERE if(
        listed_offset IS NULL,
        data_offset IS NOT NULL,
        listed_offset >= start_offset
            AND (marker_epoch IS NULL OR listed_offset <> data_offset OR marker_offset < segment_offset)
    )""",
    needs=("logs",),
    inputs={
        "logs": "replica_id bigint, replayed_id bigint, start_offset bigint, indexed_offset bigint"
    },
    limit=RowLimit(
        "aborts that differ from their index",
        kinds="if(listed_offset IS NULL, 'not_listed', 'listed')",
        order="marker_offset, producer_id, listed_offset, segment_offset",
    ),
)
"""The aborts that begin in the complete part of their log, and on which log and index do not plainly agree."""


class _Covered(NamedTuple):
    """The first committed transaction among the offsets of an entry without a marker, if there is one."""

    replica_id: int
    producer_id: int
    marker_offset: int
    listed_offset: int
    hidden_offset: int | None
    commit_offset: int | None


_COVERED = Query(
    _Covered,
    f"""SELECT replica_id, producer_id, marker_offset, listed_offset, min(hidden_offset) AS hidden_offset,
        min_by(commit_offset, hidden_offset) AS commit_offset
    FROM (
        SELECT /*+ BROADCAST(entry) */ entry.*, txn.marker_offset AS commit_offset,
            CASE WHEN is_transactional AND marker_type = {CONTROL_COMMIT:d} AND listed_offset <= txn.marker_offset
                AND first_offset <= entry.marker_offset THEN first_offset END AS hidden_offset
        FROM {{partition_txn}} AS txn JOIN {{entries}} AS entry USING (replica_id, producer_id) WHERE :entries
    ) GROUP BY ALL""",
    needs=("entries",),
    inputs={
        "entries": "replica_id bigint, producer_id bigint, marker_offset bigint, listed_offset bigint"
    },
    span=Span.NIGHTS,
)
"""It has no row for an entry whose producer is not in the log."""


class _Replica(NamedTuple):
    replica_id: int


_DIVERGED = Query(
    _Replica,
    "SELECT DISTINCT replica_id FROM {replica_comparison} WHERE result = 'different'",
    needs=("replica_comparison",),
)


def judge(select: Select, replicas: Mapping[int, IndexedLog]) -> Iterator[Finding]:
    """Compares the `.txnindex` entries of some replicas with their markers. Each fault gives one finding."""
    found = sorted(_compare(select, replicas), key=lambda pair: pair[0].place.broker_id or 0)
    for same in group_rows(found, lambda pair: _identify(pair[1])).values():
        log, finding = same[0]
        brokers = sorted({other.place.broker_id for other, _ in same} - {None}, key=str)
        if log.has_peers and brokers:
            names = f"{plural(len(brokers), 'broker')} {', '.join(map(str, brokers))}"
            finding = replace(finding, explanation=f"{finding.explanation} This is so on {names}.")
        yield finding


def _compare(
    select: Select, replicas: Mapping[int, IndexedLog]
) -> Iterator[tuple[IndexedLog, Finding]]:
    logs = (
        (replica_id, log.replayed_id, log.place.history_start_offset, log.place.indexed_offset)
        for replica_id, log in replicas.items()
    )
    unmatched = []
    for abort in select(_UNEQUAL_ABORTS, logs=logs):
        log = replicas[abort.replica_id]
        place = log.place
        if abort.marker_offset >= place.log_end_offset or not place.is_settled(abort.marker_offset):
            continue
        if abort.marker_epoch is not None:
            yield from ((log, finding) for finding in _judge_marker(place, log.segments, abort))
        else:
            key = log.replayed_id, abort.producer_id, abort.marker_offset, abort.listed_offset
            unmatched.append((key, log, abort))
    covered: dict[tuple[int | None, ...], _Covered] = {
        (row.replica_id, row.producer_id, row.marker_offset, row.listed_offset): row
        for row in select(_COVERED, entries=dict.fromkeys(key for key, _, _ in unmatched))
    }
    for key, log, abort in unmatched:
        yield log, _describe_unmatched(log.place, abort, covered.get(key))


def list_unusable_indexes(facts: Facts) -> set[int]:
    """Returns the replicas whose `.txnindex` files do not show what the broker uses."""
    files = facts.plan.files
    broken = {row.replica_id for row in facts.unreadable if ".txnindex" in row.file}
    # If the swap of a segment was interrupted, the broker rebuilds its index when it starts.
    broken |= {file.replica_id for file in files if file.name.endswith(".log.swap")}
    broken |= {replica.replica_id for replica, _ in find_cut_txn_indexes(facts.plan)}
    return broken


def list_judged_replicas(facts: Facts) -> dict[int, IndexedLog]:
    """Leaves out the replicas with an unreadable `.txnindex` or without any, and followers with other batches."""
    broken = list_unusable_indexes(facts)
    base_offsets = defaultdict(set)
    for file in facts.plan.files:
        if file.size and file.kind in ("log", "txnindex"):
            base_offsets[file.replica_id, file.kind].add(file.base_offset)
    places = {
        replica_id: place
        for replica_id, place in find_log_places(facts).items()
        if base_offsets[replica_id, "txnindex"] and replica_id not in broken
    }
    diverged = {row.replica_id for row in facts.select(_DIVERGED)}
    replicas = {}
    for replica_id, place in places.items():
        replica = facts.replica_by_id[replica_id]
        replayed = facts.replayed_logs[replica.key]
        if replayed.replica_id not in places or replica_id in diverged:
            continue
        if not replica.is_replayed and not _can_compare(facts, replica, replayed):
            continue
        indexes = base_offsets[replica_id, "txnindex"]
        replicas[replica_id] = IndexedLog(
            place._replace(
                history_start_offset=max(place.history_start_offset, replayed.history_start_offset),
                log_end_offset=min(place.log_end_offset, replayed.log_end_offset),
            ),
            [(base, base in indexes) for base in sorted(base_offsets[replica_id, "log"])],
            replayed.replica_id,
            has_peers=len(facts.replicas_by_partition[replica.key]) > 1,
        )
    return replicas


def _can_compare(facts: Facts, follower: ReplicaFacts, replayed: ReplicaFacts) -> bool:
    """Whether this run has compared all batches of the two. A night that continues a log compares only new ones."""
    return (
        follower.topic_id == replayed.topic_id
        and not follower.may_end_early
        and all(facts.copied_logs[log.replica_id].is_intact for log in (follower, replayed))
        and not facts.get_night_log(follower.replica_id).start_offset
    )


def _judge_marker(place: LogPlace, segments: Segments, abort: Abort) -> Iterator[Finding]:
    if abort.listed_offset is None:
        # A .txnindex without any entry may not have been copied.
        begun = bisect_right(segments, abort.marker_offset, key=itemgetter(0))
        if begun and segments[begun - 1][1]:
            yield _describe_exposed(place, abort)
        return
    if abort.data_offset is not None and abort.data_offset != abort.listed_offset:
        wrong = _describe_wrong(
            place, abort, f"the transaction begins at offset {abort.data_offset}"
        )
        start, end = sorted((abort.data_offset, abort.listed_offset))
        effect = Effect.ABORTED if start == abort.data_offset else Effect.LOST
        yield replace(wrong, ranges=[AffectedRange.from_bounds(place, start, end - 1, effect)])
    if abort.marker_offset < (abort.segment_offset or 0):
        misplaced = _describe_entry(
            place,
            abort,
            f"An entry in the .txnindex of {place.name} is in the file of another segment",
            f"the file belongs to the segment that begins at {abort.segment_offset}. Until the broker restarts, its "
            "fetch responses may lack this entry.",
        )
        yield replace(misplaced, severity=MINOR)


def _describe_exposed(place: LogPlace, abort: Abort) -> Finding:
    first = abort.data_offset
    span = AffectedRange.from_bounds(place, first or 0, abort.marker_offset - 1, Effect.ABORTED)
    title = EXPOSED_TITLE.format(name=place.name, offset=first)
    return replace(
        _describe_entry(place, abort._replace(listed_offset=first), title, ""),
        label=ABORTED_EXPOSED.name,
        explanation=f"The ABORT marker at offset {abort.marker_offset} ends a transaction of producer "
        f"{abort.producer_id} that began at {first}, and no .txnindex lists it.",
        producer_epoch=abort.marker_epoch,
        ranges=[span._replace(writer=Writer(abort.producer_id))],
    )


def _describe_unmatched(place: LogPlace, abort: Abort, covered: _Covered | None) -> Finding:
    if covered is None:
        title = f"An entry in the .txnindex of {place.name} names a producer that is not in the log"
        return replace(
            _describe_entry(
                place,
                abort,
                title,
                "that producer has no transaction in the log, so nothing is hidden.",
            ),
            severity=INFO,
            advice=Advice(
                "The file may be left over from an earlier copy of a topic that was deleted since.",
                Step("Copy the broker again into an empty folder."),
            ),
        )
    if covered.hidden_offset is None:
        return _describe_wrong(
            place, abort, f"there is no ABORT marker at offset {abort.marker_offset}"
        )
    title = HIDDEN_TITLE.format(name=place.name, offset=covered.hidden_offset)
    hiding = _describe_entry(
        place, abort, title, f"the marker at {covered.commit_offset} is a COMMIT."
    )
    # A consumer skips the producer's batches until it meets an ABORT marker, or its fetch response ends.
    span = AffectedRange.from_bounds(
        place, covered.hidden_offset, place.log_end_offset - 1, Effect.LOST
    )
    return replace(hiding, label=COMMITTED_HIDDEN.name, ranges=[span])


def _describe_wrong(place: LogPlace, abort: Abort, contradiction: str) -> Finding:
    title = f"An entry in the .txnindex of {place.name} does not match the log"
    return _describe_entry(
        place,
        abort,
        title,
        f"{contradiction}. So read_committed consumers may skip committed records or get aborted ones.",
    )


def _describe_entry(place: LogPlace, abort: Abort, title: str, contradiction: str) -> Finding:
    return Finding(
        copy=place.copy,
        label=INDEX_WRONG.name,
        title=title,
        explanation=f"The .txnindex lists offsets {abort.listed_offset} to {abort.marker_offset} of producer "
        f"{abort.producer_id} as aborted, but {contradiction}",
        places=[
            Place(place.topic, place.partition, abort.listed_offset, "first batch"),
            Place(place.topic, place.partition, abort.marker_offset, "marker"),
        ],
        topic=place.topic,
        partition=place.partition,
        producer_id=abort.producer_id,
        first_offset=abort.listed_offset,
        last_offset=abort.marker_offset,
    )
