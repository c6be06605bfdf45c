"""Finds offsets that a group has passed without reading them.

A commit over deleted offsets is no evidence, because the group may have read them before they were deleted. It takes a
negative commit, or an earlier run that saw them deleted while the group still stood before them.

A member stands at offset 10 of a log that now holds offsets 30 to 49. It commits a negative offset, and then goes on.
In its `GroupIncident`, these three commits are `offset`, `reset_offset` and `next_offset`:

    negative commit   next commit   offset 30 was written   result
    -1 (the end)      50            before the reset        offsets 10 to 49 at most were skipped
    -1                50            after the reset         the same, unless retention came later
    -2 (the start)    50            at any time             offsets 10 to 29 seem to have been skipped
    -1                5             at any time             only a reset, because the group went back

`judge_reset` decides these cases. `find_resumptions` needs no negative commit: if an earlier run saw the group at
offset 10 of that log, and a new owner now commits 45, the group has skipped offsets 10 to 29, and at most 10 to 44.

Either way, only a declaration says that the group has missed what it did not commit.

Three classes are only notes: `reset` is a negative commit in which `judge_reset` finds no skip, `moved` is an offset
that was raised without members, and `possible_skip` is a new owner's step over offsets that are deleted by now.
But `moved` is a problem if it passes records, and the group is declared without outputs.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from pipeline.applications.by_count.classes import OVERTAKEN
from pipeline.applications.by_count.inferred.deleted_input import classify_topics
from pipeline.applications.by_count.inferred.overtaken_input import may_lack_commits
from pipeline.applications.by_count.inferred.takeovers import Takeover, list_doubtful_takeovers
from pipeline.applications.by_position.consumers.arrivals import Arrival, select_proven_arrivals
from pipeline.applications.by_position.consumers.classes import MOVED, POSSIBLE_SKIP, RESET, SKIPPED
from pipeline.applications.by_position.consumers.incidents import GroupIncident
from pipeline.bronze.inputs.inventory import TEXT
from pipeline.detect.common.declarations import assume_position, must_read
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, MINOR, PROVEN, Finding, Place
from pipeline.model.query import Query, Span
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.readable_records import NO_OFFSETS, Offsets, Readable, count_readable
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from schemas.groups import IncidentKind

_LATEST, _EARLIEST = -1, -2
"""What ListOffsets takes for the ends of a log. KafkaJS commits these values when it resets an offset."""
_REPAIR = Advice(
    Step("Find out from the consumer's log or its output at which offset it continued."),
    Case("It has processed these records, or does not need them: stop."),
    Step(
        "Have the application process the skipped records that can still be read, before retention deletes them. "
        "Those that are gone must come from their source again."
    ),
    Step(
        "Keep the topic's retention longer than the longest outage, and alert on the group's lag."
    ),
)


def divide_offsets(first: int, end: int, log_start: int | None) -> str:
    """Says which of some offsets, without `end`, the log still holds."""
    if log_start is None:
        return "The start of the partition was not read, so it is not known which of them are still there."
    deleted = range(first, min(end, log_start))
    retained = range(max(first, log_start), end)
    sentences = []
    if deleted:
        verb = "is" if deleted[0] == deleted[-1] else "are"
        sentences.append(f"{_name_offsets(deleted)} {verb} gone.")
    if retained:
        sentences.append(f"{_name_offsets(retained)} can still be read.")
    return " ".join(sentences)


def _name_offsets(offsets: range) -> str:
    if offsets[0] == offsets[-1]:
        return f"Offset {offsets[0]}"
    return f"Offsets {offsets[0]} to {offsets[-1]}"


def find_resets(
    facts: Facts, logs: Mapping[Key, LedgerLog], incidents: Sequence[GroupIncident]
) -> Iterator[Finding]:
    """Yields a finding for each negative commit, and for each offset that may have jumped forward."""
    resets = [row for row in incidents if row.kind == IncidentKind.RESET]
    yield from _check_resets(facts, logs, resets)
    moves = [row for row in incidents if row.kind == IncidentKind.MOVED]
    yield from _check_moves(facts, logs, moves)
    for row in incidents:
        if row.kind == IncidentKind.PASSED_START:
            log = logs.get(row.key)
            passed = range(row.offset or 0, row.next_offset or 0)
            yield _describe_pass(row, passed, row.next_ms, log.start_offset if log else None)


def _locate_passed(row: GroupIncident, log: LedgerLog | None) -> Offsets:
    """Returns what the log still holds of the offsets between the group's positions before and after a reset."""
    if log is None or row.next_offset is None or row.reset_offset == _EARLIEST:
        return NO_OFFSETS
    return Offsets(log.replica_id, max(row.offset or 0, log.start_offset), row.next_offset)


def _check_moves(
    facts: Facts, logs: Mapping[Key, LedgerLog], moves: Sequence[GroupIncident]
) -> Iterator[Finding]:
    """A declaration with outputs has its own rules for resets."""
    declared = {entry.group for entry in facts.config.applications if entry.is_group_only}
    spans = [
        _locate_passed(row, logs.get(row.key))
        if row.group_id in declared and must_read(facts.config, row.group_id, row.topic)
        else NO_OFFSETS
        for row in moves
    ]
    readable = count_readable(facts, spans)
    for row, span in zip(moves, spans, strict=True):
        finding = _describe_move(row, logs.get(row.key))
        if readable[span].record_count:
            yield replace(
                finding,
                severity=MAJOR,
                advice=Advice(
                    finding.advice,
                    Case(
                        "It was intended, or the group has read these records: suppress this finding."
                    ),
                    Case(
                        "Otherwise: have the application process them before retention deletes them."
                    ),
                ),
                assumes=[Assumption.NO_INTENDED_RESET],
            )
        else:
            yield finding


class Skip(NamedTuple):
    """What a reset has passed, from the group's position before it.

    Attributes:
        end_offset: It skipped nothing from here on.
        is_lost: A member was out of range at the time of the reset, and not only later.
    """

    end_offset: int
    is_lost: bool


def judge_reset(
    row: GroupIncident, log: LedgerLog, *, has_gap: bool, has_waited: bool
) -> Skip | None:
    """Returns None if nothing shows that a negative commit skipped records.

    Args:
        has_gap: Records between the group's position and the log start are deleted.
        has_waited: A record that the group passed seems older than the reset. The log start may have moved only
            afterwards, so a gap alone proves nothing about a group that has gone on.
    """
    has_gone_on = row.next_offset is not None
    reached = log.end_offset if row.next_offset is None else row.next_offset
    is_to_start = row.reset_offset == _EARLIEST
    if reached <= (row.offset or 0):
        return None
    if not has_gap and (is_to_start or not has_gone_on):
        return None
    is_out_of_range = has_gap and log.start_offset <= reached
    has_member_passed_records = row.is_by_member and (has_gap or has_waited)
    if not (is_out_of_range or has_member_passed_records):
        return None
    return Skip(
        end_offset=min(reached, log.start_offset) if is_to_start else reached,
        is_lost=is_out_of_range and bool(row.is_by_member) and (has_waited or not has_gone_on),
    )


class _ResetKey(NamedTuple):
    group_id: str | None
    topic: str | None
    partition: int | None
    time_ms: int | None


def _list_harmless_resets(facts: Facts) -> set[_ResetKey]:
    """Returns the resets after which an earlier run saw the group go on. Any gap there is newer than the reset."""
    return {
        _ResetKey(finding.group_id, finding.topic, finding.partition, finding.first_timestamp_ms)
        for finding in facts.earlier_findings
        if finding.is_of(RESET) and finding.last_timestamp_ms is not None
    }


def _claim_arrival(
    row: GroupIncident, passed: Offsets, readable: Readable, *, are_records: bool
) -> Arrival | None:
    """Returns the first passed record, unless it is known to have become readable only after the reset."""
    is_later = readable.is_broker_time and readable.first_ms >= row.since_ms
    if is_later or not readable.record_count:
        return None
    offset = (row.offset or 0) if are_records else readable.first_offset
    return Arrival(passed.replica_id, offset, row.since_ms)


def _check_resets(
    facts: Facts, logs: Mapping[Key, LedgerLog], resets: Sequence[GroupIncident]
) -> Iterator[Finding]:
    topics = classify_topics(facts, [row.topic_key for row in resets])
    readable = count_readable(facts, (_locate_passed(row, logs.get(row.key)) for row in resets))
    arrivals = []
    for row in resets:
        passed = _locate_passed(row, logs.get(row.key))
        are_records = topics[row.topic_key].are_records
        arrivals.append(_claim_arrival(row, passed, readable[passed], are_records=are_records))
    proven_arrivals = select_proven_arrivals(facts, set(filter(None, arrivals)))
    harmless = _list_harmless_resets(facts)
    dumped_ids = {log.replica_id for log in facts.plan.replicas if log.source == TEXT}
    for row, arrival in zip(resets, arrivals, strict=True):
        log = logs.get(row.key)
        was_harmless = _ResetKey(row.group_id, row.topic, row.partition, row.since_ms) in harmless
        if log is None:
            yield _describe_reset(row, is_checked=was_harmless)
            continue
        topic = topics[row.topic_key]
        deleted_count = log.start_offset - (row.offset or 0)
        is_arrival_proven = arrival in proven_arrivals
        first_ms = readable[_locate_passed(row, log)].first_ms
        has_waited = is_arrival_proven or 0 < first_ms < row.since_ms
        skip = judge_reset(
            row,
            log,
            has_gap=deleted_count > topic.unreadable_run and not was_harmless,
            has_waited=has_waited,
        )
        if skip is None:
            # A dump does not show the log start.
            yield _describe_reset(row, is_checked=was_harmless or log.replica_id not in dumped_ids)
            continue
        # Other negative offsets do not say where the consumer went on.
        is_unread = skip.is_lost and row.reset_offset in (_LATEST, _EARLIEST)
        is_end_known = not may_lack_commits(facts, row.copy, row.offsets_partition)
        assumes = [
            *assume_position(facts.config, row.group_id, row.topic),
            *Assumption.COPY_HAS_LATEST_COMMIT.unless(row.next_offset is not None or is_end_known),
            *Assumption.TIMESTAMP_IS_ARRIVAL.unless(is_arrival_proven or not has_waited),
            *Assumption.DELETED_BEFORE_READ.unless(is_unread),
            # A record that waited and was passed over is still there to be seen.
            *Assumption.OFFSETS_WERE_RECORDS.unless(topic.are_records or has_waited),
        ]
        yield replace(
            _describe_skip(row, skip.end_offset, log, assumes),
            severity=MAJOR if skip.is_lost else MINOR,
            last_offset=skip.end_offset - 1,
        )


def find_transactional_passes(facts: Facts) -> Iterator[Finding]:
    """Yields the possible skips of groups that commit in transactions."""
    for row in list_doubtful_takeovers(facts):
        yield _describe_pass(
            row, range(row.first_offset, row.committed_offset), row.append_ms, row.log_start_offset
        )


def _describe_pass(
    row: GroupIncident | Takeover, passed: range, time_ms: int | None, log_start: int | None
) -> Finding:
    first = passed.start
    end = passed.stop
    name = f"{row.topic}-{row.partition}"
    return Finding(
        copy=row.copy,
        label=POSSIBLE_SKIP.name,
        title=f"The commits do not show whether group {row.group_id} read or skipped offsets {first} to "
        f"{end - 1} of {name}",
        explanation=f"A new owner of {name} went from offset {first} to {end}. If offset {first} was already "
        f"deleted then, it skipped records. {divide_offsets(first, end, log_start)}",
        advice=Advice(
            "If the group read these records before they were deleted, there is nothing to do.",
            Step(
                "Look in the consumer's log for an offset that was out of range, and give those lines to show --from."
            ),
        ),
        assumes=[Assumption.DELETED_BEFORE_READ],
        places=[
            Place(
                OFFSETS_TOPIC,
                row.offsets_partition,
                row.record_offset,
                "first commit of the new owner",
            )
        ],
        group_id=row.group_id,
        topic=row.topic,
        partition=row.partition,
        first_offset=first,
        first_timestamp_ms=time_ms,
        last_timestamp_ms=time_ms,
    )


def _explain_reset(row: GroupIncident) -> str:
    following = (
        "has not committed since"
        if row.next_offset is None
        else f"next committed {row.next_offset}"
    )
    return (
        f"The group was at offset {row.offset} of {row.name}, committed {row.reset_offset}, and {following}. "
        "A negative offset is no position. In KafkaJS, -1 means the end of the log and -2 its start. Other clients "
        "continue where auto.offset.reset says."
    )


def _describe_skip(
    row: GroupIncident, end: int, log: LedgerLog, assumes: Sequence[Assumption]
) -> Finding:
    first = row.offset or 0
    division = divide_offsets(first, end, log.start_offset)
    return row.describe(
        row.since_ms,
        label=SKIPPED.name,
        title=f"Group {row.group_id} {'seems to have skipped' if assumes else 'skipped'} records of {row.name}, "
        f"from offset {first} to {end - 1} at most",
        explanation=f"{_explain_reset(row)} The commits do not show exactly where it continued. {division}",
        advice=_REPAIR,
        assumes=assumes,
        places=row.cite("negative commit"),
        ranges=row.enclose(first, end, Effect.LOST),
    )


def _describe_reset(row: GroupIncident, *, is_checked: bool) -> Finding:
    """Only a reset that was checked for a gap gets the time of the next commit. See `_list_harmless_resets`."""
    first = row.offset or 0
    ranges = []
    if row.next_offset is not None:
        if row.next_offset < first or row.reset_offset == _EARLIEST:
            ranges = row.enclose(0, first, Effect.REPEATED)
        else:
            ranges = row.enclose(first, row.next_offset, Effect.LOST)
    finding = row.describe(
        row.since_ms,
        label=RESET.name,
        title=f"Group {row.group_id} gave up offset {first} of {row.name} by committing {row.reset_offset}",
        explanation=_explain_reset(row),
        advice=Advice(
            "A consumer that starts from this commit skips records or reads them again.",
            Step("Ask the application's team whether the reset was intended."),
        ),
        refuted_by="a consumer that kept its position in spite of the negative commit",
        places=row.cite("negative commit"),
        ranges=ranges,
    )
    return finding if is_checked else replace(finding, last_timestamp_ms=None)


def _describe_move(row: GroupIncident, log: LedgerLog | None) -> Finding:
    first = row.offset or 0
    end = row.next_offset or 0
    division = divide_offsets(first, end, log.start_offset if log else None)
    return row.describe(
        row.next_ms or row.since_ms,
        label=MOVED.name,
        title=f"The offset of group {row.group_id} for {row.name} was moved from {first} to {end} while the group "
        "had no members",
        explanation=f"The offset of {row.name} went from {first} to {end} after the last member had left. If a tool "
        f"did this, the group skips the offsets in between. {division}",
        advice=Advice(
            f"If a tool did this, the group skips the offsets in between. {division}",
            Step("Ask the application's team whether that was intended."),
        ),
        refuted_by="a consumer that has read these records without joining the group",
        places=row.cite("commit without members"),
        ranges=row.enclose(first, end, Effect.LOST),
    )


class _Gap(NamedTuple):
    """Offsets that were deleted while a group stood at the first of them. They end before `gap_end`."""

    copy: int
    group_id: str | None
    topic: str
    partition: int
    gap_start: int
    gap_end: int


class _Resumption(NamedTuple):
    """The first commit that is left of those beyond a `_Gap`."""

    copy: int
    group_id: str
    topic: str
    partition: int
    gap_start: int
    gap_end: int
    offsets_partition: int
    record_offset: int
    committed_offset: int
    append_ms: int | None
    is_new_owner: bool | None
    group_member_count: int | None

    @property
    def gap(self) -> _Gap:
        return _Gap._make(getattr(self, name) for name in _Gap._fields)


_BEYOND_GAP = """
    SELECT *, row_number() OVER (
        PARTITION BY copy, group_id, topic, partition, gap_start ORDER BY record_offset, is_carried
    ) AS number
    FROM {transaction_input} JOIN {gaps} USING (copy, group_id, topic, partition)
    WHERE outcome = 'committed' AND committed_offset >= gap_end"""
"""The commits beyond each gap, numbered from the oldest."""

_RESUMPTIONS = Query(
    _Resumption,
    # A commit that went on from another offset shows that the group had moved after all.
    """SELECT * FROM {beyond_gap}
    WHERE number = 1 AND NOT is_transactional AND coalesce(first_offset, gap_start) = gap_start""",
    views={"beyond_gap": _BEYOND_GAP},
    needs=("gaps", "transaction_input"),
    inputs={
        "gaps": "copy int, group_id string, topic string, partition int, gap_start bigint, gap_end bigint"
    },
    span=Span.LEDGER,
)


def _list_open_evidence(earlier: Finding) -> list[Assumption]:
    """Returns the assumptions of an earlier finding that no declaration settles."""
    if earlier.certainty != PROVEN and not earlier.assumes:
        # It is from a text, or from a release that did not store its assumptions.
        return [Assumption.DELETED_BEFORE_READ]
    return [item for item in earlier.assumes if item is not Assumption.COMMITS_ARE_POSITION]


def _list_gaps(facts: Facts) -> dict[_Gap, list[Assumption]]:
    """Returns the gaps that earlier runs have found, each with its open assumptions."""
    # Compaction removes the first commit after a skip, so the run that proved it knew its end best.
    settled = {
        (finding.group_id, finding.topic, finding.partition, finding.first_offset)
        for finding in facts.earlier_findings
        if finding.is_of(SKIPPED) and not _list_open_evidence(finding)
    }
    copies = {log.copy for log in facts.replicas}
    gaps = {}
    for finding in facts.earlier_findings:
        if not finding.is_of(OVERTAKEN):
            continue
        assumes = _list_open_evidence(finding)
        if finding.severity == INFO and any(item.value.is_temporary for item in assumes):
            continue
        for span in finding.ranges:
            if (finding.group_id, span.topic, span.partition, span.first_offset) in settled:
                continue
            for copy in copies:
                gap = _Gap(
                    copy=copy,
                    group_id=finding.group_id,
                    topic=span.topic,
                    partition=span.partition,
                    gap_start=span.first_offset,
                    gap_end=span.last_offset + 1,
                )
                gaps[gap] = assumes
    return gaps


def find_resumptions(facts: Facts) -> Iterator[Finding]:
    """Yields the skips of groups that an earlier run has found behind the log start, and that have gone on."""
    gaps = _list_gaps(facts)
    for row in facts.select(_RESUMPTIONS, gaps=sorted(gaps)):
        assumes = [
            *assume_position(facts.config, row.group_id, row.topic),
            *gaps[row.gap],
            # A member that kept the partition may have fetched the records before they were deleted.
            *Assumption.DELETED_BEFORE_READ.unless(row.is_new_owner is not False),
        ]
        if row.group_member_count != 0:
            yield _describe_resumption(row, assumes)


def _describe_resumption(row: _Resumption, assumes: Sequence[Assumption]) -> Finding:
    first = row.gap_start
    end = row.committed_offset
    extent = f"{_name_offsets(range(first, row.gap_end))} had already been deleted at the time of an earlier run."
    if row.gap_end < end:
        extent += (
            f" The group may also have skipped records from offset {row.gap_end} on, if it has "
            "auto.offset.reset=latest, or if the log start had moved further before it returned. The commits do "
            "not show whether it did."
        )
    return Finding(
        copy=row.copy,
        label=SKIPPED.name,
        title=f"Group {row.group_id} {'seems to have skipped' if assumes else 'skipped'} records of "
        f"{row.topic}-{row.partition}, from offset {first} to {end - 1} at most",
        explanation=f"An earlier run found the group at offset {first} of {row.topic}-{row.partition} when the log "
        f"already started at {row.gap_end}. The group has since committed offset {end}. {extent}",
        advice=Advice(extent, _REPAIR),
        assumes=assumes,
        places=[Place(OFFSETS_TOPIC, row.offsets_partition, row.record_offset, "later commit")],
        ranges=[AffectedRange.from_bounds(row, first, end - 1, Effect.LOST)],
        group_id=row.group_id,
        topic=row.topic,
        partition=row.partition,
        first_offset=first,
        last_offset=end - 1,
        last_timestamp_ms=row.append_ms,
    )
