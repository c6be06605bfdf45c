"""Ties damage to the change of leader at which it lies, for the column `leader_change_offset`.

`replica_divergence` knows that offset for its own findings. Other damage gets it if exactly one change fits:
* A missing marker was due between the last marker before the change and the first marker after it.
* A hang or a torn transaction has records before the change, and its producer lacks such a marker.
* A sequence gap lies between a batch before the change and a batch after it.

That decides only which findings share a problem. It does not prove that the change caused them.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from math import inf
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect import hanging_transaction
from pipeline.detect.marker_audit import lacks_marker
from pipeline.detect.markers.classes import MISSING, TORN, VANISHED
from pipeline.gold.registry.detectors import get_class
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts


class EpochBounds(NamedTuple):
    """What one leader epoch wrote. The times are those of markers, which come from a broker's clock."""

    replica_id: int
    leader_epoch: int
    first_offset: int
    last_offset: int
    first_ms: int | None
    last_ms: int | None


class LeaderChange(NamedTuple):
    """Where a new leader continued a log, and the times of the nearest markers on both sides."""

    offset: int
    earliest_ms: float
    latest_ms: float


_EPOCHS = Query(
    EpochBounds,
    """SELECT replica_id, partition_leader_epoch AS leader_epoch,
        min(base_offset) AS first_offset, max(last_offset) AS last_offset,
        min(if(is_control, max_timestamp_ms, NULL)) AS first_ms, max(if(is_control, max_timestamp_ms, NULL)) AS last_ms
    FROM {batch} LEFT SEMI JOIN {logs} USING (replica_id) WHERE :logs AND partition_leader_epoch >= 0 GROUP BY ALL""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint"},
    span=Span.NIGHTS,
)
_get_log = attrgetter("copy", "topic", "partition")
_get_writer = attrgetter("topic", "partition", "producer_id")


def add_leader_changes(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Fills the column. Spark is asked only about the logs that lack a marker or a sequence number."""
    replica_ids = {
        _get_log(finding): log.replica_id
        for finding in findings
        if _is_gap(finding) and (log := facts.replayed_logs.get(_get_log(finding)))
    }
    rows = facts.select(_EPOCHS, logs=zip(replica_ids.values()))
    epochs = group_rows(rows, attrgetter("replica_id"))
    known = group_rows([*facts.earlier_findings, *findings], _get_log)
    changes = {
        key: list(list_leader_changes(epochs[replica_id], _collect_offsets(known[key])))
        for key, replica_id in replica_ids.items()
    }
    return tie_findings(findings, facts.earlier_findings, changes, facts.config.clock_skew_ms)


def list_leader_changes(
    epochs: Iterable[EpochBounds], known_offsets: Collection[int]
) -> Iterator[LeaderChange]:
    """Yields the changes of one log.

    `known_offsets` are those that findings have already. They also show a leader that has written nothing, or whose
    first batches were removed.
    """
    ordered = sorted(epochs, key=attrgetter("first_offset"))
    offsets = set(known_offsets)
    end_offset = 0
    for epoch in ordered:
        is_change = end_offset > 0 or (epoch.first_offset == 0 and epoch.leader_epoch > 0)
        is_known = any(end_offset <= offset <= epoch.first_offset for offset in known_offsets)
        if is_change and not is_known:
            offsets.add(epoch.first_offset)
        end_offset = epoch.last_offset + 1
    for offset in sorted(offsets):
        before_ms = (row.last_ms for row in ordered if row.last_offset < offset)
        after_ms = (row.first_ms for row in ordered if row.last_offset >= offset)
        yield LeaderChange(
            offset,
            max(filter(None, before_ms), default=-inf),
            min(filter(None, after_ms), default=inf),
        )


def tie_findings(
    findings: Sequence[Finding],
    earlier: Sequence[Finding],
    changes: dict[tuple[int, str, int], list[LeaderChange]],
    skew_ms: int,
) -> list[Finding]:
    """A finding keeps the change that an earlier run gave it, because the markers around it can be removed."""
    by_id = group_rows(earlier, attrgetter("finding_id"))
    tied = []
    for finding in findings:
        finding = _tie(finding, _collect_offsets(by_id[finding.finding_id]))
        if _is_gap(finding):
            finding = _tie(
                finding, _locate_gap(finding, changes.get(_get_log(finding), ()), skew_ms)
            )
        tied.append(finding)
    missing = group_rows((row for row in (*earlier, *tied) if row.is_of(MISSING)), _get_writer)
    return [_tie(row, _locate_lost_marker(row, missing[_get_writer(row)])) for row in tied]


def _is_gap(finding: Finding) -> bool:
    return finding.severity != INFO and get_class(finding).can_follow_lost_tail


def _collect_offsets(findings: Iterable[Finding]) -> set[int]:
    return {row.leader_change_offset for row in findings if row.leader_change_offset is not None}


def _tie(finding: Finding, offsets: Collection[int]) -> Finding:
    if finding.leader_change_offset is not None or len(offsets) != 1:
        return finding
    (offset,) = offsets
    return replace(finding, leader_change_offset=offset)


def _locate_gap(finding: Finding, changes: Sequence[LeaderChange], skew_ms: int) -> set[int]:
    if finding.is_of(MISSING, VANISHED):
        return _match_time(finding, changes, 0) or _match_time(finding, changes, skew_ms)
    cited = [place.offset for place in finding.places if place.offset is not None]
    return {row.offset for row in changes if cited and min(cited) < row.offset <= max(cited)}


def _match_time(marker: Finding, changes: Sequence[LeaderChange], skew_ms: int) -> set[int]:
    prepare_ms, complete_ms = marker.first_timestamp_ms, marker.last_timestamp_ms
    if prepare_ms is None or complete_ms is None:
        return set()
    return {
        change.offset
        for change in changes
        if change.earliest_ms - skew_ms <= complete_ms and prepare_ms <= change.latest_ms + skew_ms
    }


def _locate_lost_marker(finding: Finding, missing: Sequence[Finding]) -> set[int]:
    """Returns the changes at which the records of a hang, or of a torn transaction, lack their marker."""
    if finding.first_offset is None:
        return set()
    if finding.code == hanging_transaction.CODE:
        offsets = _collect_offsets(row for row in missing if lacks_marker(finding, row))
        return {offset for offset in offsets if finding.first_offset < offset}
    if finding.is_of(TORN) and finding.ranges:
        start = min(span.first_offset for span in finding.ranges)
        return {
            offset for offset in _collect_offsets(missing) if start < offset <= finding.first_offset
        }
    return set()
