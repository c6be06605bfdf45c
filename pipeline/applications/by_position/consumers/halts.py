"""Finds groups that have members, and stand still in all partitions while records wait.

Each group is measured by its own past. Here, records have been waiting for an hour:

    before it stopped, the group                       result
    committed new records within seconds               minor
    left records waiting for 30 minutes at times       info
    left records waiting for two hours at times        nothing
    only read a backlog, or its commits are compacted  info, and minor after two days
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.applications.by_position.consumers.classes import STUCK_GROUP
from pipeline.applications.by_position.consumers.incidents import GroupIncident
from pipeline.applications.by_position.consumers.waits import (
    FRESH_MS,
    MIN_ADVANCES,
    POLL_MS,
    USUAL_PAUSES,
    locate_advance,
    locate_record,
)
from pipeline.detect.common.declarations import assume_position
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MINOR, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_span, format_utc
from pipeline.replay.group_history import STANDSTILL_MS, Pause
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.readable_records import Offsets, count_readable
from schemas.codes import OFFSETS_TOPIC

_EARLIER_WAITS = 3
"""A stuck group has left records waiting for so many times as long as it did before."""
_UNKNOWN_HABIT_MS = 2 * 86_400_000
"""A member that works once a day has gone on by then."""


class _Wait(NamedTuple):
    row: GroupIncident
    length_ms: int


class Halts:
    """The incidents of the kind `HALT`, with the records at their offsets."""

    def __init__(
        self, facts: Facts, logs: Mapping[Key, LedgerLog], halts: Sequence[GroupIncident]
    ) -> None:
        self._facts = facts
        self._logs = logs
        self._halts = halts
        wanted = []
        for row in halts:
            wanted += [self._locate_waiting(row), self._locate_waiting(row, skipped=1)]
            wanted += [locate_record(logs[row.key], pause.offset) for pause in row.pauses or ()]
            wanted += self._locate_advances(row)
        self._readable = count_readable(facts, wanted)

    def find(self) -> Iterator[Finding]:
        for rows in group_rows(self._halts, lambda row: (row.copy, row.group_id)).values():
            earlier_waits = (
                self._measure_pause(row, pause) for row in rows for pause in row.pauses or ()
            )
            earlier_ms = max(earlier_waits, default=0)
            waits = [_Wait(row, self._measure_wait(row)) for row in rows]
            unusual = [wait for wait in waits if wait.length_ms > max(STANDSTILL_MS, earlier_ms)]
            is_stuck = any(self._is_stuck(wait, earlier_ms) for wait in unusual)
            for wait in unusual:
                yield self._describe(wait, is_stuck=is_stuck)

    def _locate_waiting(self, row: GroupIncident, skipped: int = 0) -> Offsets:
        log = self._logs[row.key]
        first = max((row.offset or 0) + skipped, log.start_offset)
        return Offsets(log.replica_id, first, log.end_offset, row.since_ms - FRESH_MS)

    def _locate_advances(self, row: GroupIncident) -> list[Offsets]:
        return [locate_advance(self._logs, row.copy, advance) for advance in row.advances]

    def _measure_wait(self, row: GroupIncident) -> int:
        """Returns how long records have waited for the present owner.

        A record that seems much older than the group's last commit may be a backfill that has only just arrived.
        """
        unread = self._readable[self._locate_waiting(row)]
        # A client that commits one offset too low always leaves one record.
        further = self._readable[self._locate_waiting(row, skipped=1)]
        further_ms = further.first_ms if further.is_broker_time else further.new_ms
        if not unread.record_count or further_ms is None:
            return 0
        arrival_ms = max(unread.first_ms, further_ms)
        commits = self._facts.coverage.partitions[row.copy, OFFSETS_TOPIC, row.offsets_partition]
        return commits.observed_until_ms - max(arrival_ms, row.since_ms, row.turns[-1].start_ms)

    def _measure_pause(self, row: GroupIncident, pause: Pause) -> int:
        """Returns how long records waited in an earlier pause. If they are gone, that may have been all the time."""
        log = self._logs[row.key]
        records = self._readable[locate_record(log, pause.offset)]
        is_dated = pause.offset >= log.start_offset and records.first_ms <= pause.end_ms
        return pause.end_ms - max(pause.start_ms, records.first_ms if is_dated else 0)

    def _has_kept_up(self, row: GroupIncident) -> bool:
        """Whether the group's last commits passed records that had just arrived."""
        delays = [
            advance.time_ms - self._readable[offsets].first_ms
            for advance, offsets in zip(row.advances, self._locate_advances(row))
        ]
        skew_ms = self._facts.config.clock_skew_ms
        return sum(-skew_ms <= delay_ms < FRESH_MS for delay_ms in delays) >= MIN_ADVANCES

    def _is_stuck(self, wait: _Wait, earlier_ms: int) -> bool:
        needed_ms = max(
            POLL_MS if self._has_kept_up(wait.row) else _UNKNOWN_HABIT_MS,
            USUAL_PAUSES * (wait.row.usual_pause_ms or 0),
            _EARLIER_WAITS * earlier_ms,
        )
        return wait.length_ms >= needed_ms

    def _describe(self, wait: _Wait, *, is_stuck: bool) -> Finding:
        row = wait.row
        sentences = [
            f"Member {row.turns[-1].member_id} owns {row.name}, where records have waited for at least "
            f"{format_span(wait.length_ms)}. The group has moved in none of its partitions meanwhile."
        ]
        if row.usual_pause_ms is not None:
            sentences.append(
                f"Before that, this offset moved every {format_span(row.usual_pause_ms)} on average."
            )
        if not is_stuck:
            sentences.append(
                "A consumer that is only slow, or that commits rarely, can look the same."
            )
        waiting = self._locate_waiting(row)
        is_broker_time = self._readable[waiting].is_broker_time
        return row.describe(
            row.since_ms,
            label=STUCK_GROUP.name,
            severity=MINOR if is_stuck else INFO,
            title=f"Group {row.group_id} has members, but has not moved since {format_utc(row.since_ms)}. Records "
            f"wait at offset {row.offset} of {row.name}",
            explanation=" ".join(sentences),
            advice=Advice(
                Step(
                    "Check whether the group still stands at the same offsets, and find its members' hosts:"
                ),
                row.tool.describe_offsets(),
                Case("It has moved, or the application pauses on purpose: stop."),
                Step(
                    "Look in those instances for a record that they retry again and again, a call that does not "
                    "return, or commits that fail. Repair that before retention deletes the waiting records."
                ),
            ),
            assumes=[
                Assumption.NO_PAUSE,
                *assume_position(self._facts.config, row.group_id, row.topic),
                *Assumption.TIMESTAMP_IS_ARRIVAL.unless(is_broker_time),
            ],
            places=row.cite("commit of this offset"),
            ranges=[row.cover_waiting(waiting)] if is_stuck else [],
        )
