"""Proves that a record was in its log by some time, although its producer may have given it any timestamp.

It was if a broker wrote a later offset by then, or if an audit that had ended by then found the log longer.
"""

from collections.abc import Collection
from typing import NamedTuple

from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts


class Arrival(NamedTuple):
    """The claim that an offset was written before a time on another broker's clock."""

    replica_id: int
    offset: int
    before_ms: int


_BEFORE_BROKER_TIME = Query(
    Arrival,
    """
    SELECT /*+ BROADCAST(arrival) */ DISTINCT replica_id, offset, before_ms
    FROM (SELECT * FROM {batch} WHERE :arrivals) JOIN {arrivals} AS arrival USING (replica_id)
    -- Only markers and batches with LogAppendTime have a broker's time.
    WHERE (is_control OR timestamp_type = 1) AND last_offset >= offset
        AND max_timestamp_ms > 0 AND max_timestamp_ms < before_ms - :skew_ms""",
    needs=("arrivals", "batch"),
    inputs={"arrivals": "replica_id bigint, offset bigint, before_ms bigint"},
    span=Span.NIGHTS,
)


def select_proven_arrivals(facts: Facts, arrivals: Collection[Arrival]) -> set[Arrival]:
    if not arrivals:
        return set()
    skew_ms = facts.config.clock_skew_ms
    proven = set(facts.select(_BEFORE_BROKER_TIME, arrivals=sorted(arrivals), skew_ms=skew_ms))
    earlier_ends = facts.read_earlier_ends()
    for arrival in arrivals:
        log = facts.replica_by_id[arrival.replica_id]
        end = earlier_ends.get((log.topic, log.topic_id, log.partition))
        if end and arrival.offset < end.offset and end.seen_by_ms + skew_ms < arrival.before_ms:
            proven.add(arrival)
    return proven
