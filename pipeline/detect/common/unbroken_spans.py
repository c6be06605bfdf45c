"""Finds out whether a part of a log is whole, although it lies below the complete history."""

from typing import NamedTuple

from pipeline.model.query import Query


class UnbrokenSpan(NamedTuple):
    replica_id: int
    low: int
    high: int


UNBROKEN_SPANS = Query(
    UnbrokenSpan,
    """SELECT /*+ BROADCAST(span) */ replica_id, low, high
    FROM {batch} JOIN {spans} AS span USING (replica_id)
    WHERE :spans AND base_offset BETWEEN low AND high AND (is_control IS NOT TRUE OR records_count > 0)
    GROUP BY replica_id, low, high HAVING sum(last_offset - base_offset + 1) = high - low + 1""",
    needs=("spans",),
    inputs={"spans": "replica_id bigint, low bigint, high bigint"},
)
"""The spans from which no batch was removed, so that they cannot have lost a marker."""
