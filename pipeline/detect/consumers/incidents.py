"""The rows of `silver.group_incident`, and the records that lie at their offsets."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple, Unpack

from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding, Place, Statement
from pipeline.model.group_tool import GroupTool
from pipeline.model.query import Query, Span
from pipeline.replay.group_history import Advance, Turn
from pipeline.replay.log_coverage import ALWAYS
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, ControlType
from schemas.gold import Effect


class GroupIncident(NamedTuple):
    """A row of `silver.group_incident`."""

    copy: int
    offsets_partition: int
    group_id: str
    topic: str
    partition: int
    kind: str
    record_offset: int
    since_ms: int
    offset: int | None
    next_offset: int | None
    next_ms: int | None
    reset_offset: int | None
    is_by_member: bool | None
    is_transactional: bool
    group_protocol: str | None
    usual_pause_ms: int | None
    turns: list[Turn]
    advances: list[Advance]

    @property
    def key(self) -> Key:
        return self.copy, self.topic, self.partition

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def tool(self) -> GroupTool:
        return GroupTool(self.group_id, self.group_protocol)

    def cite(self, what: str) -> list[Place]:
        return [Place(OFFSETS_TOPIC, self.offsets_partition, self.record_offset, what)]

    def enclose(self, first: int, end: int, effect: Effect) -> list[AffectedRange]:
        """Commits do not show what a consumer received, so the range is not exact."""
        return [AffectedRange(*self.key[1:], first, end - 1, effect, None, False)] * (first < end)

    def describe(self, first_ms: int, **statement: Unpack[Statement]) -> Finding:
        return Finding(
            copy=self.copy,
            group_id=self.group_id,
            topic=self.topic,
            partition=self.partition,
            first_offset=self.offset,
            first_timestamp_ms=first_ms,
            last_timestamp_ms=self.next_ms,
            **statement,
        )


INCIDENTS = Query(GroupIncident, "SELECT * FROM {group_incident}", needs=("group_incident",))


class Offsets(NamedTuple):
    """Some offsets of a log, without `end_offset`. Records count as new if they became readable after `after_ms`."""

    replica_id: int
    first_offset: int
    end_offset: int
    after_ms: int = 0


class Readable(NamedTuple):
    """The records among some `Offsets` that a `read_committed` consumer can fetch.

    Attributes:
        first_ms: When the first became readable: its timestamp, or that of the last marker for which it had to wait.
        new_offset, new_ms: The first new one.
    """

    record_count: int = 0
    first_ms: int = ALWAYS
    new_offset: int | None = None
    new_ms: int | None = None


class _Counted(NamedTuple):
    replica_id: int
    first_offset: int
    end_offset: int
    after_ms: int
    readable: Readable


_READABLE = Query(
    _Counted,
    f"""
    WITH decided AS (
        SELECT /*+ BROADCAST(wanted) */ *,
            last(if(is_control, struct(control_type, max_timestamp_ms AS ms), NULL), true) OVER (
                PARTITION BY replica_id, producer_id ORDER BY base_offset DESC ROWS UNBOUNDED PRECEDING
            ) AS marker
        FROM (SELECT * FROM {{batch}} WHERE :offsets) AS batch LEFT SEMI JOIN {{offsets}} AS wanted
            ON batch.replica_id = wanted.replica_id AND last_offset >= first_offset
                AND (is_control OR base_offset < end_offset)
    ), timed AS (
        SELECT /*+ BROADCAST(wanted) */ *, greatest(base_offset, first_offset) AS offset,
            greatest(max_timestamp_ms, 0, max(if(is_transactional, coalesce(marker.ms, {ALWAYS}), NULL)) OVER (
                PARTITION BY replica_id, first_offset, end_offset, after_ms ORDER BY base_offset
            )) AS ms
        FROM decided JOIN {{offsets}} AS wanted USING (replica_id)
        WHERE is_control IS NOT TRUE AND records_count > 0 AND last_offset >= first_offset AND base_offset < end_offset
    )
    SELECT replica_id, first_offset, end_offset, after_ms, struct(
        sum(least(records_count, least(last_offset, end_offset - 1) - offset + 1)) AS record_count,
        min_by(ms, offset) AS first_ms, min(if(ms > after_ms, offset, NULL)) AS new_offset,
        min(if(ms > after_ms, ms, NULL)) AS new_ms
    ) AS readable
    FROM timed WHERE ms < {ALWAYS} AND (is_transactional IS NOT TRUE OR marker.control_type = {ControlType.COMMIT:d})
    GROUP BY replica_id, first_offset, end_offset, after_ms""",
    needs=("offsets", "batch"),
    inputs={"offsets": ", ".join(f"{name} bigint" for name in Offsets._fields)},
    span=Span.NIGHTS,
)


def count_readable(facts: Facts, wanted: Iterable[Offsets]) -> Mapping[Offsets, Readable]:
    """Counts all in one query."""
    filled = sorted({offsets for offsets in wanted if offsets.first_offset < offsets.end_offset})
    rows = facts.select(_READABLE, offsets=filled)
    return defaultdict(Readable, {Offsets(*row[:4]): row.readable for row in rows})
