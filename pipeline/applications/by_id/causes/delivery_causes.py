"""Finds what happened to a pipeline at the offsets that it has lost or repeated."""

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import Delivery
from pipeline.model.query import Query, Span
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_MAX_PLACES = 100
_MAX_MARKERS = 1
"""A commit may lie behind the marker that follows the last record."""


class PipelineEvent(Enum):
    """The values say only what the logs show."""

    NEW_CHECKPOINT = "The job began with a new checkpoint at {place}."
    ADDED_PARTITION = "The loss begins at {place}. That partition is newer than the pipeline."
    REWIND = "The group's offset went back to {place}."
    MOVED = "The group's offset was raised to {place} while the group had no members."
    NEW_OWNER = "After a restart or a rebalance, another member continued from {place}."


class EventAtRange(NamedTuple):
    """`event` is the name of a `PipelineEvent`."""

    event: str
    topic: str
    partition: int
    offset: int

    @property
    def place(self) -> str:
        return f"offset {self.offset} of {self.topic}-{self.partition}"

    def describe(self) -> str:
        return PipelineEvent[self.event].value.format(place=self.place)


_EVENTS = Query(
    EventAtRange,
    f"""SELECT event, topic, partition, min(offset) AS offset FROM (
        SELECT /*+ BROADCAST(span) */ topic, partition, 'REWIND' AS event, committed_offset AS offset
        FROM {{transaction_input}} JOIN {{spans}} AS span USING (group_id, topic, partition)
        WHERE outcome = 'committed' AND NOT is_lost AND committed_offset BETWEEN 0 AND low AND low < first_offset
        UNION ALL
        SELECT /*+ BROADCAST(span) */ topic, partition, 'NEW_OWNER', first_offset
        FROM {{transaction_input}} JOIN {{spans}} AS span USING (group_id, topic, partition)
        WHERE outcome = 'committed' AND is_new_owner
            AND if(is_lost, first_offset - high - 1, low - first_offset) BETWEEN 0 AND {_MAX_MARKERS}
        UNION ALL
        SELECT topic, partition, 'MOVED', next_offset
        FROM {{group_incident}} JOIN {{spans}} USING (group_id, topic, partition)
        WHERE kind = 'moved' AND is_lost AND offset <= low AND high < next_offset)
    GROUP BY ALL""",
    needs=("spans", "transaction_input"),
    inputs={
        "spans": "group_id string, topic string, partition int, low bigint, high bigint, is_lost boolean"
    },
    span=Span.NIGHTS,
)


def find_events(
    facts: Facts,
    declaration: DeclaredApplication,
    rows: Sequence[Delivery],
    spans: Sequence[AffectedRange],
) -> list[EventAtRange]:
    """Returns one example of each kind of event at the ranges of a finding."""
    spans = [
        span for span in spans if span.is_exact and span.effect in (Effect.LOST, Effect.REPEATED)
    ]
    is_lost = any(span.effect is Effect.LOST for span in spans)
    places = [
        (
            declaration.group,
            span.topic,
            span.partition,
            span.first_offset,
            span.last_offset,
            is_lost,
        )
        for span in spans[:_MAX_PLACES]
        if declaration.group
    ]
    events = list(facts.select(_EVENTS, spans=places))
    restarts = {(row.topic, row.partition): row.restart_offset for row in rows}
    added_starts = {
        (row.topic, row.partition, 0)
        for row in rows
        if row.first_partition_count and (row.partition or 0) >= row.first_partition_count
    }
    for span in spans:
        start = span.topic, span.partition, span.first_offset
        if is_lost and start in added_starts:
            events.append(EventAtRange(PipelineEvent.ADDED_PARTITION.name, *start))
        if (offset := restarts.get((span.topic, span.partition))) is not None:
            distance = offset - span.last_offset - 1 if is_lost else span.first_offset - offset
            # A new checkpoint with the old txnAppId loses its first batches.
            if 0 <= distance <= _MAX_MARKERS or span.first_offset == offset:
                events.append(
                    EventAtRange(
                        PipelineEvent.NEW_CHECKPOINT.name, span.topic, span.partition, offset
                    )
                )
    return sorted({row.event: row for row in sorted(events, reverse=True)}.values())
