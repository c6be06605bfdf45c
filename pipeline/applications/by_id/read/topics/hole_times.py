"""Says when the records were written that the cleaner has removed from a log.

    offset   0       1      2       3      4      5
    holds    record  hole   record  hole   hole   COMMIT
    time     10:00          10:05                 10:09

The next marker dates a hole by the broker's clock, so all three were written by 10:09. Without a later marker, only the
client's timestamp of the next batch dates it. Holes of nearly the same age are counted together.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span


class DatedHoles(NamedTuple):
    """So many holes of a log between `start` and `stop` were written by `until_ms`.

    Attributes:
        newest_ms: The highest timestamp of a client in the log.
        disorder_ms: One of those is so much older than an earlier one.
    """

    replica_id: int
    hole_count: int
    until_ms: int
    is_broker_time: bool
    newest_ms: int | None
    disorder_ms: int | None
    start: int
    stop: int


_STAMPED = """
    SELECT /*+ BROADCAST(mark) */ *, if(NOT is_control AND max_timestamp_ms > 0, max_timestamp_ms, NULL) AS client_ms
    FROM (SELECT * FROM {batch} WHERE :marks) JOIN {marks} AS mark USING (replica_id) WHERE last_offset >= start"""
_COUNTED = """
    SELECT *, max(client_ms) OVER in_order AS reached_ms,
        greatest(least(base_offset, stop) - coalesce(lag(last_offset) OVER in_order + 1, start), 0)
            + if(NOT is_control AND base_offset >= start AND last_offset < stop,
                last_offset - base_offset + 1 - records_count, 0) AS hole_count
    FROM {stamped} WINDOW in_order AS (PARTITION BY replica_id, start, stop ORDER BY base_offset)"""
"""Each batch with the holes before it and in it."""
_DATED = """
    SELECT replica_id, start, stop, hole_count,
        min(if(is_control AND max_timestamp_ms > 0, max_timestamp_ms, NULL)) OVER from_end AS marker_ms,
        min(if(client_ms IS NULL, NULL, reached_ms)) OVER from_end AS next_ms,
        max(client_ms) OVER whole AS newest_ms, max(reached_ms - client_ms) OVER whole AS disorder_ms
    FROM {counted}
    WINDOW from_end AS (PARTITION BY replica_id, start, stop ORDER BY base_offset DESC),
        whole AS (PARTITION BY replica_id, start, stop)"""
_AGE = "floor(log(1.05, greatest(:copied_ms - coalesce(marker_ms, next_ms), 60000)))"
"""Ages that differ by less than 5 % share a row, so a log has at most a few hundred."""
_HOLES = Query(
    DatedHoles,
    f"""SELECT replica_id, sum(hole_count) AS hole_count, max(until_ms) AS until_ms, is_broker_time, newest_ms,
        disorder_ms, start, stop
    FROM (SELECT *, coalesce(marker_ms, next_ms) AS until_ms, marker_ms IS NOT NULL AS is_broker_time, {_AGE} AS age
        FROM {{dated}})
    WHERE hole_count > 0 AND until_ms IS NOT NULL
    GROUP BY replica_id, start, stop, is_broker_time, newest_ms, disorder_ms, age""",
    views={"stamped": _STAMPED, "counted": _COUNTED, "dated": _DATED},
    needs=("marks",),
    inputs={"marks": "replica_id bigint, start bigint, stop bigint"},
    span=Span.NIGHTS,
)


def date_holes(
    all_logs: PipelineLogs, logs: Sequence[Log], *, written_ms: int | None, delay_ms: int
) -> Mapping[int, list[DatedHoles]]:
    """Returns by replica id the holes from `Log.readable_start` to `Log.start` that can be dated.

    Args:
        written_ms: When the application is known to have last written. The timestamps of a log count only if they
            are in order, and reach this time. With None, they never do.
    """

    def is_reliable(holes: DatedHoles) -> bool:
        if holes.is_broker_time or written_ms is None:
            return holes.is_broker_time
        is_recent = (holes.newest_ms or 0) + delay_ms >= written_ms
        return is_recent and (holes.disorder_ms or 0) <= delay_ms

    marks = [(log.replica_id, log.readable_start, log.start) for log in logs]
    rows = all_logs.queries.select(_HOLES, marks=marks, copied_ms=all_logs.copied_ms)
    return group_rows(filter(is_reliable, rows), lambda holes: holes.replica_id)


class Holes(NamedTuple):
    """The offsets that the cleaner has removed from a log: before, between and after its `EarlierRun.get_borders`."""

    decided_count: int = 0
    seen_count: int = 0
    unseen_count: int = 0
