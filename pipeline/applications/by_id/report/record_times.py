"""Gives the findings of `delivery` the timestamps of their records.

These are the times of the batches that hold the first and the last record of a finding in each partition. A producer
can set them to anything, so they decide nothing (`FindingClass.has_record_times`).
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts


class _Edge(NamedTuple):
    replica_id: int
    offset: int


class _EdgeTimes(NamedTuple):
    replica_id: int
    offset: int
    first_ms: int
    last_ms: int


# With LogAppendTime, the first timestamp is still the producer's. The cleaner may have put a later time in its place.
_EDGE_TIMES = Query(
    _EdgeTimes,
    """SELECT /*+ BROADCAST(edge) */ replica_id, offset, max_timestamp_ms AS last_ms,
        if(timestamp_type = 0 AND base_timestamp_ms BETWEEN 1 AND max_timestamp_ms, base_timestamp_ms, max_timestamp_ms)
            AS first_ms
    FROM (SELECT * FROM {batch} WHERE :edges) JOIN {edges} AS edge USING (replica_id)
    WHERE offset BETWEEN base_offset AND last_offset AND max_timestamp_ms > 0""",
    needs=("edges", "batch"),
    inputs={"edges": "replica_id bigint, offset bigint"},
    span=Span.NIGHTS,
)


def add_record_times(
    facts: Facts, findings: Sequence[Finding], earlier: Sequence[Finding | None]
) -> Iterator[Finding]:
    """Takes for each finding the one of the earlier run, whose times stand in for records that have left the log."""
    edges = [list(_list_edges(facts, finding)) for finding in findings]
    wanted = sorted({edge for own in edges for edge in own if edge})
    batches = {
        _Edge(row.replica_id, row.offset): row for row in facts.select(_EDGE_TIMES, edges=wanted)
    }
    for finding, own, before in zip(findings, edges, earlier, strict=True):
        dated = [batches[edge] for edge in own if edge and edge in batches]
        times = [time_ms for row in dated for time_ms in (row.first_ms, row.last_ms)]
        if before and len(dated) < len(own):
            times += filter(None, (before.first_timestamp_ms, before.last_timestamp_ms))
        if times:
            yield replace(finding, first_timestamp_ms=min(times), last_timestamp_ms=max(times))
        else:
            yield finding


def _list_edges(facts: Facts, finding: Finding) -> Iterator[_Edge | None]:
    """Yields None for a partition whose log no longer has these offsets."""
    for (topic, partition), spans in group_rows(
        finding.ranges, attrgetter("topic", "partition")
    ).items():
        log = facts.replayed_logs.get((finding.copy, topic, partition))
        if log is None or any(span.is_readable is False for span in spans):
            yield None
        else:
            yield _Edge(log.replica_id, min(span.first_offset for span in spans))
            yield _Edge(log.replica_id, max(span.last_offset for span in spans))
