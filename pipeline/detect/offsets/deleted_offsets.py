"""Finds committed offsets that were deleted while their group was getting members again."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from pipeline.detect.common.rows import COMMIT_ORDER, CommittedOffset
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.query import Query, Span
from pipeline.model.row_limit import RowLimit
from pipeline.silver.facts import Facts
from pipeline.silver.readable_records import NO_OFFSETS, Offsets, count_readable
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect

RETENTION_MS = 86_400_000
"""The shortest default that `offsets.retention.minutes` ever had."""
_REBALANCE_MS = 300_000
"""The default of `max.poll.interval.ms`, which limits a rebalance."""
_SHORTEST_RETENTION_MS = 60_000
_USUAL_JOIN_MS = 10_000
"""The first rebalance takes a few times `group.initial.rebalance.delay.ms`. No tool can delete an offset meanwhile."""


class _Deletion(NamedTuple):
    """A tombstone.

    Attributes:
        age_ms: The age of the commit that it deleted.
        join_ms: The time from the tombstone to the generation with members.
        next_offset: What the group committed next for the partition.
    """

    copy: int
    offsets_partition: int
    record_offset: int
    group_id: str
    topic: str
    partition: int
    append_ms: int
    previous_committed_offset: int
    previous_record_offset: int
    age_ms: int
    join_ms: int
    next_offset: int | None

    def cite(self, offset: int, what: str) -> Place:
        return Place(OFFSETS_TOPIC, self.offsets_partition, offset, what)


_DELETED_AT_JOIN = Query(
    _Deletion,
    f"""
    WITH generation AS (
        SELECT /*+ BROADCAST(log) */ copy, partition AS offsets_partition, group_id, base_offset, member_count,
            generation_or_epoch, max_timestamp_ms,
            lead(struct(base_offset, member_count, generation_or_epoch, max_timestamp_ms))
                OVER (PARTITION BY replica_id, group_id ORDER BY base_offset) AS next
        FROM {{group_metadata}} JOIN {{replica}} AS log USING (replica_id)
        WHERE is_replayed AND protocol_type = 'consumer'
            AND member_count IS NOT NULL AND generation_or_epoch IS NOT NULL AND max_timestamp_ms IS NOT NULL
    ), at_join AS (
        SELECT tombstone.*, try_subtract(next.max_timestamp_ms, append_ms) AS join_ms
        FROM {{committed_offset}} AS tombstone JOIN generation USING (copy, offsets_partition, group_id)
        WHERE outcome = 'deleted' AND record_offset BETWEEN base_offset AND next.base_offset
            AND member_count = 0 AND next.member_count > 0
            -- A group that was deleted as a whole counts its generations from 1 again.
            AND next.generation_or_epoch > generation_or_epoch
            AND try_subtract(append_ms, max_timestamp_ms) < {RETENTION_MS}
            AND try_subtract(next.max_timestamp_ms, append_ms) <= {_REBALANCE_MS}
    ), neighbours AS (
        SELECT /*+ BROADCAST(at_join) */ copy, offsets_partition, at_join.record_offset,
            max(try_subtract(at_join.append_ms, other.commit_timestamp_ms))
                FILTER (WHERE other.record_offset = at_join.previous_record_offset) AS age_ms,
            min_by(other.committed_offset, other.record_offset) FILTER (
                WHERE other.record_offset > at_join.record_offset AND other.outcome = 'materialised'
            ) AS next_offset
        FROM at_join JOIN {{committed_offset}} AS other USING (copy, offsets_partition, group_id, topic, partition)
        GROUP BY copy, offsets_partition, at_join.record_offset
    )
    SELECT * FROM at_join JOIN neighbours USING (copy, offsets_partition, record_offset)
    WHERE age_ms >= {_SHORTEST_RETENTION_MS}""",
    needs=("committed_offset", "group_metadata"),
    limit=RowLimit("offsets that were deleted while a member joined", "outcome", COMMIT_ORDER),
    span=Span.NIGHTS,
)
"""The tombstones of old offsets between an empty generation of a classic group and its next one.

While the first member joined, `GroupMetadata.removeExpiredOffsets` took all topics for unsubscribed.
"""


def find_deleted_at_join(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each such tombstone."""
    spans = {row: _locate_records(facts, row) for row in facts.select(_DELETED_AT_JOIN)}
    readable = count_readable(facts, spans.values())
    for row, span in spans.items():
        # Deleting a topic deletes its offsets too, but then no older record is left.
        has_older_records = 0 < readable[span].first_ms < row.append_ms
        if has_older_records:
            yield _describe_restart(row, span.first_offset)
        elif row.age_ms >= RETENTION_MS:
            yield _describe_deleted_at_join(row)


def _locate_records(facts: Facts, row: _Deletion) -> Offsets:
    """Returns the offsets before the next commit, if members went on directly after the deletion."""
    log = facts.replayed_logs.get((row.copy, row.topic, row.partition))
    if log is None or row.next_offset is None or row.join_ms > _USUAL_JOIN_MS:
        return NO_OFFSETS
    return Offsets(log.replica_id, facts.copied_logs[log.replica_id].deleted_below, row.next_offset)


def enclose(
    commit: CommittedOffset | _Deletion, first: int, end: int, effect: Effect
) -> list[AffectedRange]:
    """Returns some offsets of a commit's partition. It is not known where a consumer without an offset began."""
    if first >= end:
        return []
    return [AffectedRange.from_bounds(commit, first, end - 1, effect)]


def advise_on_restart(offset: int) -> Advice:
    """Returns the steps for a group that started without its former offset."""
    return Advice(
        "If somebody deleted the offset or the topic on purpose, there is nothing to do.",
        Step("Find out from the consumer's log at which offset it started."),
        Case(f"Above offset {offset}: have the application process the records in between."),
        Case(f"Below offset {offset}: check its output for duplicates of the records in between."),
    )


def _describe_restart(row: _Deletion, log_start: int) -> Finding:
    offset = row.previous_committed_offset
    return replace(
        _describe_deleted_at_join(row),
        severity=MAJOR,
        explanation=f"Group {row.group_id} had committed offset {offset}. That offset was deleted "
        f"{row.join_ms} ms before the group had members again, and the next commit is offset {row.next_offset}. "
        "A consumer without a committed offset starts where auto.offset.reset says. So it has either skipped "
        "the records that were waiting, or read earlier records again. The commits do not show where it started.",
        advice=advise_on_restart(offset),
        ranges=[
            *enclose(row, offset, row.next_offset or 0, Effect.LOST),
            *enclose(row, log_start, offset, Effect.REPEATED),
        ],
    )


def _describe_deleted_at_join(row: _Deletion) -> Finding:
    offset = row.previous_committed_offset
    return Finding(
        copy=row.copy,
        group_id=row.group_id,
        topic=row.topic,
        partition=row.partition,
        first_offset=row.record_offset,
        last_offset=row.record_offset,
        last_timestamp_ms=row.append_ms,
        label="deleted_at_join",
        severity=INFO,
        title=f"The offset of group {row.group_id} for {row.topic}-{row.partition} was deleted just before a "
        "member joined",
        explanation=f"Group {row.group_id} had committed offset {offset} more than a day earlier. That offset "
        "was deleted although the group had been empty for less than a day. The group had members again within "
        "five minutes. A consumer without a committed offset starts where auto.offset.reset says.",
        advice=Advice(
            "If somebody deleted the offset or the topic, or if the group no longer reads the topic, there is "
            "nothing to do.",
            Step(
                f"Otherwise, check whether the group skipped records from offset {offset} on, or processed earlier "
                "records twice."
            ),
        ),
        assumes=[Assumption.NO_INTENDED_RESET],
        places=[
            row.cite(row.previous_record_offset, "commit"),
            row.cite(row.record_offset, "its tombstone"),
        ],
    )
