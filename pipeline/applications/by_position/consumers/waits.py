"""Finds partitions in which records waited although a member owned them.

Outside transactions, only its timestamp says when a record arrived, and a producer may set any. So none of these
findings is proven. A slow consumer differs from a stuck one in that it is behind in its other partitions too.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache

from pipeline.applications.by_count.inferred.assigned_topics import GroupInput
from pipeline.applications.by_position.consumers.classes import (
    NO_COMMIT,
    REBALANCE_LOOP,
    STUCK_PARTITION,
)
from pipeline.applications.by_position.consumers.incidents import GroupIncident
from pipeline.detect.common.declarations import assume_position
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MINOR, Finding
from pipeline.model.query import Query
from pipeline.model.text import format_count, format_span, format_utc
from pipeline.replay.group_history import MIN_LOST_OWNERS, STANDSTILL_MS, Advance, Turn
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.readable_records import NO_OFFSETS, Offsets, count_readable
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from schemas.groups import IncidentKind

POLL_MS = 300_000
"""The default of `max.poll.interval.ms`. A healthy member may work so long without a commit."""
FRESH_MS = 90_000
"""A consumer that keeps up commits a record within this time. Kafka Connect commits once a minute."""
_EVENT_TIME_MS = 7 * 86_400_000
"""The default retention. A record that seems this much older than the commit before it has an event time."""
USUAL_PAUSES = 5
MIN_ADVANCES = 3
_LOOP_OWNERS = 5
_LOOK_AHEAD = 100
"""So many offsets are searched for the record from which a commit went on."""
WAIT_KINDS = (IncidentKind.NO_COMMIT, IncidentKind.STANDSTILL, IncidentKind.LOST_OWNERS)


_OWN_TOPICS = Query(
    GroupInput,
    "SELECT copy, group_id, topic FROM {group_topic} GROUP BY ALL HAVING every(role = 'output')",
    needs=("transaction_ledger",),
)
"""The topics that a group writes and never commits. Some frameworks subscribe to their changelogs."""


def locate_record(log: LedgerLog | None, offset: int) -> Offsets:
    """Returns where to look for the next readable record of a group that stands at this offset."""
    if log is None:
        return NO_OFFSETS
    return Offsets(log.replica_id, offset, min(offset + _LOOK_AHEAD, log.end_offset))


def locate_advance(logs: Mapping[Key, LedgerLog], copy: int, advance: Advance) -> Offsets:
    """Returns where to look for the record from which a commit went on."""
    return locate_record(logs.get((copy, advance.topic, advance.partition)), advance.offset)


class Waits:
    """The incidents of the `WAIT_KINDS`, with the records at their offsets."""

    def __init__(
        self, facts: Facts, logs: Mapping[Key, LedgerLog], incidents: Sequence[GroupIncident]
    ) -> None:
        self._facts = facts
        self._logs = logs
        self._incidents = incidents
        wanted = [self._locate(row) for row in incidents]
        wanted += [self._locate(row, 1) for row in incidents if row.kind == IncidentKind.STANDSTILL]
        wanted += [
            locate_advance(logs, row.copy, step) for row in incidents for step in row.advances
        ]
        self._readable = count_readable(facts, wanted)
        self._read_own_topics = cache(lambda: set(facts.select(_OWN_TOPICS)))

    def find(self) -> Iterator[Finding]:
        loops = []
        for row in self._incidents:
            if not self._readable[self._locate(row)].record_count:
                continue
            if row.kind == IncidentKind.NO_COMMIT:
                yield from self._check_no_commit(row)
            elif row.kind == IncidentKind.STANDSTILL:
                yield from self._check_standstill(row)
            elif len(turns := self._list_failed_turns(row)) >= MIN_LOST_OWNERS:
                rest = self._locate(row._replace(next_offset=None, since_ms=turns[-1].end_ms or 0))
                loops.append((row, turns, rest))
        later = count_readable(self._facts, (rest for row, _, rest in loops if row.next_offset))
        for row, turns, rest in loops:
            yield _describe_loop(row, turns, later[rest].new_offset or rest.end_offset)

    def _locate(self, row: GroupIncident, skipped: int = 0) -> Offsets:
        log = self._logs[row.key]
        first = max((row.offset or 0) + skipped, log.start_offset)
        end = log.end_offset if row.next_offset is None else row.next_offset
        return Offsets(log.replica_id, first, end, row.since_ms)

    def _is_fresh(self, row: GroupIncident, advance: Advance, after_ms: int) -> bool:
        """Whether a commit passed a record that had just arrived, and later than some time."""
        written_ms = self._readable[locate_advance(self._logs, row.copy, advance)].first_ms
        latest_ms = advance.time_ms + self._facts.config.clock_skew_ms
        return max(after_ms, advance.time_ms - FRESH_MS) < written_ms <= latest_ms

    def _count(self, row: GroupIncident) -> str:
        offsets = self._locate(row)
        night = self._logs[row.key].night
        is_cut = bool(night and offsets.first_offset < night.kept_offset)
        count = format_count(self._readable[offsets].record_count, "record")
        return f"at least {count}" if is_cut else count

    def _find_end(self, row: GroupIncident, turn: Turn) -> int:
        """Returns until when a member certainly owned the partition without a commit."""
        log = self._facts.coverage.partitions[row.copy, OFFSETS_TOPIC, row.offsets_partition]
        return turn.end_ms or log.observed_until_ms

    def _has_passed_over(self, row: GroupIncident, turn: Turn, arrival_ms: int) -> bool:
        """Whether a member found records waiting when it got the partition, and had time to commit them."""
        length_ms = self._find_end(row, turn) - turn.start_ms
        of_topic = [advance for advance in row.advances if advance.topic == row.topic]
        if arrival_ms >= turn.start_ms or not of_topic:
            return False
        if turn.advance_ms is None:
            return length_ms >= POLL_MS
        is_over = turn.end_ms is not None and row.next_offset is None
        return (is_over or length_ms >= STANDSTILL_MS) and any(
            advance.time_ms == turn.advance_ms and self._is_fresh(row, advance, turn.start_ms)
            for advance in of_topic
        )

    def _check_no_commit(self, row: GroupIncident) -> Iterator[Finding]:
        offsets = self._locate(row)
        new_offset = self._readable[offsets].new_offset
        new_ms = self._readable[offsets].new_ms
        has_waited = new_ms is not None and new_ms < row.turns[-1].start_ms
        if row.next_offset is not None and not has_waited:
            return
        if GroupInput(row.copy, row.group_id, row.topic) in self._read_own_topics():
            return
        is_passed = new_ms is not None and (
            any(self._has_passed_over(row, turn, new_ms) for turn in row.turns)
        )
        title = f"Group {row.group_id} was assigned {row.name}, but "
        if row.next_offset is None:
            title += f"has no commit for its {self._count(row)}"
        else:
            title += f"made no commit there while up to {self._count(row)} waited"
        arrival = (
            "By their timestamps, all records are older. A group that starts at the end never reads such records."
            if new_ms is None
            else f"The records from offset {new_offset} on arrived later, beginning at {format_utc(new_ms)}."
        )
        yield row.describe(
            row.since_ms,
            label=NO_COMMIT.name,
            severity=MINOR if is_passed else INFO,
            title=title,
            explanation=f"The group has had {row.name} since {format_utc(row.since_ms)} or earlier. {arrival} Member "
            f"{row.turns[-1].member_id} was the last to own the partition without a commit. This concerns offsets "
            f"{offsets.first_offset} to {offsets.end_offset - 1}, which can still be read.",
            advice=Advice(
                "Without a commit, each new owner starts where auto.offset.reset says. With latest, it skips the "
                "records that arrived before it.",
                Step(f"Check whether the application has processed the records of {row.name}."),
                Case("It has, it is still catching up, or it does not need them: stop."),
                Step("Have the application process the records that it lacks."),
                Step(
                    "Set auto.offset.reset=earliest, or commit the start position of each assigned partition."
                ),
            ),
            assumes=[
                *assume_position(self._facts.config, row.group_id, row.topic),
                Assumption.NO_PAUSE,
                Assumption.TIMESTAMP_IS_ARRIVAL,
            ],
            refuted_by="a commit that is not in the copy",
            places=row.cite("first assignment"),
            ranges=row.enclose(offsets.first_offset, offsets.end_offset, Effect.LOST)
            if is_passed
            else [],
        )

    def _is_left_out(self, row: GroupIncident, arrival_ms: int) -> bool:
        """Whether the last owner kept up with other partitions for unusually long, but not with this one."""
        turn = row.turns[-1]
        start_ms = max(arrival_ms, turn.start_ms, row.since_ms)
        advances = [advance for advance in row.advances if advance.time_ms > start_ms]
        if len(advances) < MIN_ADVANCES or all(step.topic != row.topic for step in advances):
            return False
        is_familiar = turn.advance_ms == advances[-1].time_ms and row.usual_pause_ms is not None
        needed_ms = max(
            STANDSTILL_MS if is_familiar else POLL_MS, USUAL_PAUSES * (row.usual_pause_ms or 0)
        )
        middle_ms = (start_ms + advances[-1].time_ms) // 2
        return advances[-1].time_ms - start_ms >= needed_ms and all(
            self._is_fresh(row, advance, middle_ms) for advance in advances[-MIN_ADVANCES:]
        )

    def _check_standstill(self, row: GroupIncident) -> Iterator[Finding]:
        # A client that commits one offset too low always leaves one record.
        readable = self._readable[self._locate(row, 1)]
        arrival_ms = readable.first_ms
        turn = row.turns[-1]
        last_ms = row.advances[-1].time_ms
        waited_ms = last_ms - max(arrival_ms, turn.start_ms, row.since_ms)
        if waited_ms < STANDSTILL_MS:
            return
        is_current = row.next_offset is None
        is_stuck = is_current and arrival_ms > 0 and self._is_left_out(row, arrival_ms)
        ending = f"Left to read: {self._count(row)}." if is_current else _describe_end(row)
        if not is_stuck:
            ending += " A consumer that is only slow, or that commits rarely, can look the same."
        finding = row.describe(
            row.since_ms,
            label=STUCK_PARTITION.name,
            severity=MINOR if is_stuck else INFO,
            title=f"Group {row.group_id} stayed at offset {row.offset} of {row.name} from "
            f"{format_utc(row.since_ms)} on, while its other partitions moved. Member {turn.member_id} owned it",
            explanation=f"Records waited in {row.name} for at least {format_span(waited_ms)}, during which the "
            f"partition kept its owner and the group committed progress in other partitions. {ending}",
            advice=Advice(
                Step(
                    f"Check whether {row.name} is still at offset {row.offset}, and find its owner's host:"
                ),
                row.tool.describe_offsets(),
                Case("It has moved, or the application pauses it on purpose: stop."),
                Step(
                    "Look in that instance for a paused partition, a dead worker thread, or a record that it retries "
                    "again and again. Then restart the instance."
                ),
            ),
            assumes=[
                Assumption.NO_PAUSE,
                *Assumption.TIMESTAMP_IS_ARRIVAL.unless(readable.is_broker_time),
            ],
            places=row.cite("commit of this offset"),
            ranges=[row.cover_waiting(self._locate(row))] if is_stuck else [],
        )
        yield replace(finding, last_timestamp_ms=row.next_ms or last_ms)

    def _list_failed_turns(self, row: GroupIncident) -> list[Turn]:
        """Returns the owners that found records waiting, and were not busy with a backlog elsewhere."""
        arrival_ms = self._readable[self._locate(row)].first_ms
        history = self._facts.plan.histories.get(row.copy)
        topic = history and history.live_topics.get(row.topic)
        created_ms = topic.timestamp_ms if topic and not topic.is_snapshot else 0
        skew_ms = self._facts.config.clock_skew_ms
        if arrival_ms + skew_ms < max(created_ms, row.since_ms - _EVENT_TIME_MS):
            return []
        keeps_up = any(self._is_fresh(row, step, row.turns[1].start_ms) for step in row.advances)
        return [
            turn
            for turn in row.turns
            if arrival_ms <= turn.start_ms and (turn.advance_ms is None or keeps_up)
        ]


def _describe_end(row: GroupIncident) -> str:
    if row.next_ms is None:
        return "The group has not moved since."
    return f"At {format_utc(row.next_ms)}, the group went on to offset {row.next_offset}."


def _describe_loop(row: GroupIncident, turns: Sequence[Turn], end_offset: int) -> Finding:
    first_ms = turns[0].start_ms
    last_ms = turns[-1].end_ms or 0
    is_harmless = row.is_transactional and row.next_offset is not None
    effect = (
        "The group commits in transactions, so only effects outside Kafka can have been repeated."
        if row.is_transactional
        else f"The records from offset {row.offset} on may have been processed many times."
    )
    is_loop = len(turns) >= _LOOP_OWNERS and not is_harmless
    finding = row.describe(
        first_ms,
        label=REBALANCE_LOOP.name,
        severity=MINOR if is_loop else INFO,
        title=f"Group {row.group_id} stayed at offset {row.offset} of {row.name} through at least {len(turns)} "
        "rebalances, although records waited",
        explanation=f"Within {format_span(last_ms - first_ms)}, a member joined {len(turns)} times, got "
        f"{row.name}, and left without moving its offset. {_describe_end(row)} {effect}",
        advice=Advice(
            f"{_describe_end(row)} {effect}",
            Step(
                "Look in the consumers' logs for the reason of the rebalances, such as a crash at one record or an "
                "exceeded max.poll.interval.ms."
            ),
            Step("Check what the application does with these records for duplicates."),
        ),
        assumes=[Assumption.NO_PAUSE, Assumption.TIMESTAMP_IS_ARRIVAL],
        places=row.cite("commit of this offset"),
        ranges=row.enclose(row.offset or 0, end_offset, Effect.REPEATED)
        if is_loop and not row.is_transactional
        else [],
    )
    return replace(finding, last_timestamp_ms=last_ms)
