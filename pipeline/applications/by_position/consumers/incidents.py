"""The rows of `silver.group_incident`."""

from typing import NamedTuple, Unpack

from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding, Place, Statement
from pipeline.model.group_tool import GroupTool
from pipeline.model.keys import PartitionKey, TopicKey
from pipeline.model.query import Query
from pipeline.replay.group_history import Advance, Pause, Turn
from pipeline.silver.readable_records import Offsets
from schemas.codes import OFFSETS_TOPIC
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
    pauses: list[Pause] | None = None
    removed_ms: int | None = None

    @property
    def key(self) -> PartitionKey:
        return PartitionKey(self.copy, self.topic, self.partition)

    @property
    def topic_key(self) -> TopicKey:
        return TopicKey(self.copy, self.topic)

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
        if end <= first:
            return []
        return [AffectedRange.from_bounds(self, first, end - 1, effect)]

    def cover_waiting(self, offsets: Offsets) -> AffectedRange:
        """Each readable record among these offsets waits, so the range is exact."""
        last = offsets.end_offset - 1
        bounds = AffectedRange.from_bounds(self, offsets.first_offset, last, Effect.BLOCKED)
        return bounds._replace(is_exact=True)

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
