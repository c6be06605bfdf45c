"""Finds new owners that seem to have started at the end of the log instead of at the committed offset.

A group has passed 10 records a second. A new member gets the partition, and commits 3 seconds later:

    before that, the group      the commit passes   and leaves waiting   result
    was behind                  260 records         none                 a possible skip
    was behind                  260 records         some                 nothing, because it is not the end
    was behind                  60 records          none                 nothing, because it may be that fast
    kept up with its producer   260 records         none                 nothing, because its speed is unknown

A faster member leaves the same commits, so this is only a note.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.applications.by_position.consumers.classes import POSSIBLE_SKIP
from pipeline.applications.by_position.consumers.incidents import GroupIncident
from pipeline.applications.by_position.consumers.waits import locate_advance, locate_record
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.text import format_count, format_figure, format_span
from pipeline.replay.group_history import is_jump, measure_pace
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.readable_records import Offsets, count_readable

_ADVICE = Advice(
    Step("Find out from the member's log or its output at which offset it began."),
    Case("It has processed these records: stop."),
    Step(
        "Have the application process them before retention deletes them. Then look in the member's log for the "
        "reason why it did not use the committed offset, such as a failed OffsetFetch or a seek."
    ),
)


class _Jump(NamedTuple):
    """An incident of the kind `JUMP`, with the places that decide about it.

    Attributes:
        backlog: The records from which the last commits before it went on.
        following: The record after those that it has `passed`.
    """

    row: GroupIncident
    backlog: list[Offsets]
    passed: Offsets
    following: Offsets

    @property
    def span_ms(self) -> int:
        """The time from the assignment to the commit."""
        return (self.row.next_ms or 0) - self.row.turns[0].start_ms


def find_jumps(
    facts: Facts, logs: Mapping[Key, LedgerLog], incidents: Sequence[GroupIncident]
) -> Iterator[Finding]:
    """Most of these incidents are a consumer that catches up after a restart, so their records are counted last."""
    jumps = [_locate(row, logs) for row in incidents]
    records = count_readable(
        facts, (offsets for jump in jumps for offsets in (*jump.backlog, jump.following))
    )
    to_end = []
    for jump in jumps:
        # Each commit left a record that had already been there at the commit before it.
        waits = zip(jump.row.advances, jump.backlog[1:], strict=False)
        was_behind = all(records[left].first_ms < advance.time_ms for advance, left in waits)
        is_at_end = records[jump.following].first_ms > jump.row.turns[0].start_ms
        if was_behind and is_at_end:
            to_end.append(jump)
    passed = count_readable(facts, (jump.passed for jump in to_end))
    for jump in to_end:
        record_count = passed[jump.passed].record_count
        if is_jump(record_count, jump.span_ms, jump.row.advances):
            yield _describe(jump, record_count)


def _locate(row: GroupIncident, logs: Mapping[Key, LedgerLog]) -> _Jump:
    log = logs[row.key]
    first = row.offset or 0
    end = row.next_offset or 0
    return _Jump(
        row=row,
        backlog=[locate_advance(logs, row.copy, advance) for advance in row.advances],
        passed=Offsets(log.replica_id, first, end),
        following=locate_record(log, end),
    )


def _describe(jump: _Jump, record_count: int) -> Finding:
    row = jump.row
    pace = format_figure(1000 * measure_pace(row.advances))
    return row.describe(
        row.turns[0].start_ms,
        label=POSSIBLE_SKIP.name,
        title=f"Group {row.group_id} jumped from offset {row.offset} to {row.next_offset} of {row.name}, and may "
        "have skipped the records in between",
        explanation=f"Member {row.turns[0].member_id} got {row.name}. Its first commit came "
        f"{format_span(jump.span_ms)} later, and passed {format_count(record_count, 'record')}, among them all that "
        f"had been waiting. Before that, the group was behind, and passed at most {pace} offsets of a partition in a "
        "second. A member that starts at the end of the log leaves such a commit, and so does a much faster one.",
        advice=_ADVICE,
        assumes=[Assumption.DELETED_BEFORE_READ, Assumption.TIMESTAMP_IS_ARRIVAL],
        places=row.cite("first commit of the new owner"),
    )
