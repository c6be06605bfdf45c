"""Finds the records among some offsets that a `read_committed` consumer can fetch, and since when.

    offset  batch                  timestamp  readable since
    0       producer 1, in a txn   10         never, because it is aborted
    1       plain                  11         30, because it lies behind that transaction
    2       ABORT of producer 1    30
    3       plain                  40         40, but only by the client's clock
    4       producer 2, in a txn   50         not yet
    5       plain                  51         not yet

So offsets 0 to 5 hold two readable records. The first is at offset 1, and has been readable since time 30.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pipeline.model.query import Query, Select, Span
from pipeline.replay.log_coverage import ALWAYS
from pipeline.replay.next_marker import format_next_marker
from pipeline.silver.facts import Facts
from pipeline.wire.batch import LOG_APPEND_TIME
from schemas.codes import ControlType


class Offsets(NamedTuple):
    """Some offsets of a log, without `end_offset`. Records count as new if they became readable after `after_ms`."""

    replica_id: int
    first_offset: int
    end_offset: int
    after_ms: int = 0


NO_OFFSETS = Offsets(replica_id=0, first_offset=0, end_offset=0)


class Readable(NamedTuple):
    """The readable records among some `Offsets`.

    Attributes:
        first_ms: When the first became readable: its timestamp, or that of the last marker for which it had to wait.
        is_broker_time: A broker's clock shows that the first was readable by then.
        new_offset, new_ms: The first new one.
    """

    record_count: int = 0
    first_offset: int = 0
    first_ms: int = ALWAYS
    is_broker_time: bool = False
    new_offset: int | None = None
    new_ms: int | None = None


class _Counted(NamedTuple):
    replica_id: int
    first_offset: int
    end_offset: int
    after_ms: int
    readable: Readable

    @property
    def offsets(self) -> Offsets:
        return Offsets(self.replica_id, self.first_offset, self.end_offset, self.after_ms)


_WITH_MARKER = f"""
    SELECT /*+ BROADCAST(wanted) */ *, {format_next_marker("replica_id")} AS marker
    FROM (SELECT * FROM {{batch}} WHERE :offsets) AS batch LEFT SEMI JOIN {{offsets}} AS wanted
        ON batch.replica_id = wanted.replica_id AND last_offset >= first_offset
            AND (is_control OR base_offset < end_offset)"""
"""The wanted batches and all later markers, each with the next marker of its producer."""

_WITH_WAIT = f"""
    SELECT /*+ BROADCAST(wanted) */ *,
        max(if(is_transactional, coalesce(marker.ms, {ALWAYS}), NULL)) OVER so_far AS awaited_ms,
        max(if(is_transactional, marker.offset, NULL)) OVER so_far AS awaited_offset
    FROM {{with_marker}} JOIN {{offsets}} AS wanted USING (replica_id)
    WHERE is_control IS NOT TRUE AND records_count > 0 AND last_offset >= first_offset AND base_offset < end_offset
    WINDOW so_far AS (PARTITION BY replica_id, first_offset, end_offset, after_ms ORDER BY base_offset)"""
"""The data batches of each `Offsets`, with the last marker of the transactions that have begun up to there."""

_BEFORE_GAP = """
    SELECT replica_id, producer_id, first_offset AS txn_offset, unknown_below_offset FROM {partition_txn}
    WHERE unknown_below_offset > 0"""
"""The records whose marker may be in a gap."""

_READABLE_BATCH = f"""
    SELECT /*+ BROADCAST(txn) */ *, greatest(base_offset, first_offset) AS offset,
        greatest(if(is_transactional, NULL, max_timestamp_ms), awaited_ms, 0) AS ms,
        (awaited_offset > base_offset OR timestamp_type = {LOG_APPEND_TIME}) IS TRUE AS is_broker_time
    FROM {{with_wait}} AS batch LEFT ANTI JOIN ({_BEFORE_GAP}) AS txn
        ON batch.replica_id = txn.replica_id AND batch.producer_id = txn.producer_id AND is_transactional
            AND base_offset >= txn_offset AND base_offset < unknown_below_offset
    WHERE coalesce(awaited_ms, 0) < {ALWAYS}
        AND (is_transactional IS NOT TRUE OR marker.type = {ControlType.COMMIT:d})"""
"""Those that are committed, and not behind an open transaction. In a transaction, only the markers' times count."""

READABLE = Query(
    _Counted,
    """
    SELECT replica_id, first_offset, end_offset, after_ms, struct(
        sum(least(records_count, least(last_offset, end_offset - 1) - offset + 1)) AS record_count,
        min(offset) AS first_offset,
        min_by(ms, offset) AS first_ms,
        min_by(is_broker_time, offset) AS is_broker_time,
        min(if(ms > after_ms, offset, NULL)) AS new_offset,
        min(if(ms > after_ms, ms, NULL)) AS new_ms
    ) AS readable
    FROM {readable_batch} GROUP BY replica_id, first_offset, end_offset, after_ms""",
    views={"with_marker": _WITH_MARKER, "with_wait": _WITH_WAIT, "readable_batch": _READABLE_BATCH},
    needs=("offsets", "batch"),
    inputs={
        "offsets": "replica_id bigint, first_offset bigint, end_offset bigint, after_ms bigint"
    },
    span=Span.NIGHTS,
)


def count_readable(facts: Facts, wanted: Iterable[Offsets]) -> Mapping[Offsets, Readable]:
    """Counts all in one query. Offsets without a readable record have the defaults of `Readable`."""
    return select_readable(facts.select, wanted)


def select_readable(select: Select, wanted: Iterable[Offsets]) -> Mapping[Offsets, Readable]:
    filled = sorted({offsets for offsets in wanted if offsets.first_offset < offsets.end_offset})
    rows = select(READABLE, offsets=filled)
    return defaultdict(Readable, {row.offsets: row.readable for row in rows})
