"""Makes the row of one producer in `silver.delivery`: its counts, what it has decided, and its doubts."""

from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

from pyspark.sql import functions as F

from pipeline.applications.by_id.account.accounting import doubt_undecided
from pipeline.applications.by_id.account.field_proofs import judge_fields
from pipeline.applications.by_id.account.results.rows import describe_pipeline
from pipeline.applications.by_id.account.sends import nights, settled_sends
from pipeline.applications.by_id.account.sends.cases import Case
from pipeline.applications.by_id.account.sends.changed_sends import ChangedField, FieldCounts
from pipeline.applications.by_id.account.sends.follow_missing import MissingSummary
from pipeline.applications.by_id.account.sends.moments import SendMoments
from pipeline.applications.by_id.account.sends.states import DOUBTS, SendState
from pipeline.applications.by_id.account.sends.stopped_source import check_source
from pipeline.applications.by_id.fates import FieldFate, RecordFault
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, select_readers
from pipeline.applications.by_id.match.sends.matching import ID, SendMatch
from pipeline.applications.by_id.read.earlier import OutputState
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.model.delivery import Delivery
from pipeline.model.text import format_count, plural
from pipeline.replay.log_coverage import NEVER
from schemas.delivery import DeliveryObstacle, InputCount, OutputCount
from schemas.gold import Effect

_EXCUSED = (SendState.MAYBE_REMOVED, SendState.BEFORE_TOPIC)
_SETTLED = (
    *_EXCUSED,
    SendState.LOST,
    SendState.CONFIRMED,
    SendState.MAYBE_FORMER_TOPIC,
    SendState.MAYBE_SAME_ID,
    SendState.SHARED_OFFSET,
)
"""No later run learns more about these."""


class SendResult(NamedTuple):
    """The rows of one producer. The next night need not read the records of the sends of `settled_times`."""

    row: Delivery
    outputs: list[OutputState]
    settled_times: range


class SendCheck:
    """Takes the results of the steps that all producers share. Call `judge_fields`, and then `conclude`."""

    def __init__(self, logs: PipelineLogs, case: Case, missing: MissingSummary) -> None:
        self.reader, self._match, self._earlier, self._moments = case
        self.entry = case.match.entry
        self._logs = logs
        self._earlier_row = case.earlier_row
        self._states = missing.states
        self._excused_count = missing.counts.excused_count
        self._ambiguous_count = 0
        self._field_doubt: tuple[DeliveryObstacle, str] | None = None
        self._row = self._add_counts(self._match, self._describe_missing(missing))

    def _describe_missing(self, missing: MissingSummary) -> Delivery:
        counts = missing.counts
        row = describe_pipeline(self._logs, self.entry)._replace(
            table_version=self._match.source.version,
            has_shared_ids=self._match.has_shared_ids,
            follows_replaced_run=self._earlier.is_replaced,
            misdated_until_ms=self._moments.misdated_until_ms,
            lost_count=counts.lost_count,
            candidate_count=counts.candidate_count,
            awaited_count=counts.awaited_count,
        )
        if counts.waiting_since_ms:
            row = row._replace(waiting_since_ms=counts.waiting_since_ms, is_wait_proven=True)
        if counts.lost_count:
            row = row._replace(aborted_outputs=missing.aborted_outputs or None)
        return row

    def judge_fields(self, counts: FieldCounts) -> list[ChangedField]:
        """Returns the fields of `same` whose differences are proven."""
        if not self.entry.same:
            return []
        row = self._row
        proofs = judge_fields(
            self.entry,
            counts,
            self._earlier.all_inputs.values(),
            has_arrivals=bool(row.arrived_count),
            has_shared_ids=bool(row.has_shared_ids),
        )
        self._field_doubt = proofs.doubt
        self._ambiguous_count = max(
            (count for (state, _), count in counts.items() if state == FieldFate.AMBIGUOUS),
            default=0,
        )
        self._row = row._replace(
            changed_count=0,
            confirmed_fields=proofs.confirmed,
            unchecked_count=(row.unchecked_count or 0) + self._ambiguous_count,
        )
        return [
            ChangedField(self.reader, number, name)
            for number, name in enumerate(self.entry.field_names)
            if number in proofs.proven and (RecordFault.CHANGED, number) in counts
        ]

    def conclude(self, joined: JoinedRows, surplus: Counter[str]) -> SendResult | None:
        """Returns None if only the new records were read, and these show something that older ones may explain."""
        match, moments = self._match, self._moments
        row = self._row._replace(
            repeated_count=surplus[Effect.REPEATED],
            aborted_count=surplus[Effect.ABORTED],
            changed_count=surplus[Effect.CHANGED] or self._row.changed_count,
            **check_source(match, self._logs, self._earlier_row)._asdict(),
        )
        if doubt := next(self._list_doubts(joined, row), None):
            row = row._replace(obstacle=doubt[0], obstacle_text=doubt[1])
        decided = range(0)
        if not doubt:
            decided = self._find_decided_times(match, moments)
            row = row._replace(
                checked_since_ms=self._find_checked_since(row),
                undecided_output_count=self._count_undecided_records(match, moments),
            )
        decided = nights.extend_decided(nights.find_decided_times(self._earlier), decided)
        if decided:
            row = row._replace(decided_start_ms=decided.start, decided_end_ms=decided.stop)
        outputs = list(self._describe_outputs(match, is_complete=not doubt))
        can_settle = settled_sends.can_settle(self.entry, self._logs, match.records.logs)
        if can_settle and self._has_no_new_fault(row):
            return SendResult(row, outputs, settled_sends.choose_settled_times(match, row))
        return None if match.settled_times else SendResult(row, outputs, range(0))

    def _has_no_new_fault(self, row: Delivery) -> bool:
        """Whether each missing send is pending or excused. Earlier repeats do not count, because they stay stored."""
        if row.obstacle or row.has_losses or row.waiting_since_ms or row.after_source_count:
            return False
        if not self._states.keys() <= {SendState.PENDING, SendState.CONFIRMED, *_EXCUSED}:
            return False
        if not (settled_times := self._match.settled_times):
            return True
        # Any other send may have its record among those that were not read.
        return all(
            (own.first_ms or NEVER) > self._earlier.source_end_ms
            if state is SendState.PENDING
            else (own.last_ms or NEVER) < settled_times.start
            for state, own in self._states.items()
        )

    def _count(self, *states: SendState) -> int:
        return sum(self._states[state].send_count for state in states if state in self._states)

    def _find_last_excused_ms(self) -> int | None:
        times = (self._states[state].last_ms for state in _EXCUSED if state in self._states)
        return max(filter(None, times), default=None)

    def _find_decided_times(self, match: SendMatch, moments: SendMoments) -> range:
        unsettled = [total for state, total in self._states.items() if state not in _SETTLED]
        ends_ms = [
            moments.due_ms,
            max(match.list_times("last_ms"), default=NEVER) + 1,
            *(total.first_ms for total in unsettled if total.first_ms),
        ]
        return range(
            max((self._find_last_excused_ms() or NEVER) + 1, moments.begun_ms), min(ends_ms)
        )

    def _find_checked_since(self, row: Delivery) -> int | None:
        last_ms = self._find_last_excused_ms()
        is_only_excuse = row.input_unchecked_count == self._count(*_EXCUSED)
        is_only_excuse &= not self._ambiguous_count
        return last_ms + 1 if last_ms and is_only_excuse else None

    def _count_undecided_records(self, match: SendMatch, moments: SendMoments) -> int | None:
        """A later source may have rows for the records of no send, and for those that were removed at once."""
        last_arrived_ms = max(match.list_times("last_arrived_ms"), default=NEVER)
        if last_arrived_ms > self._logs.copied_ms + self.entry.max_delay:
            # The next run cannot tell by the time of a send whether this one has seen it.
            return None
        partly_read = (log for log in match.records.logs if not self._logs.is_whole(log))
        unread_count = self._earlier.undecided_output_count if match.settled_times else 0
        if unread_count is None:
            return None
        return (
            unread_count
            + sum(log.end - log.readable_start for log in partly_read)
            + match.count("other_records")
            + match.count("unacknowledged")
            + sum(log.end - log.stable_end for log in match.records.logs)
            + sum(own.offset_count for own in moments.removed if own.until_ms > moments.due_ms)
        )

    def _add_counts(self, match: SendMatch, row: Delivery) -> Delivery:
        rows = match.totals.rows
        counts = Counter(
            {
                InputCount.ARRIVED: match.count("arrived") + match.totals.earlier_acknowledged,
                InputCount.EARLIER: match.totals.earlier_unacknowledged,
                InputCount.UNACKNOWLEDGED: match.count("unacknowledged"),
                InputCount.DROPPED: match.count("dropped"),
                InputCount.UNCHECKED: rows.without_outcome + rows.without_id,
            }
        )
        if not all(log.is_intact for log in match.records.logs):
            # The record of such a send, or its marker, may be in the part that was not read.
            for name in (InputCount.UNACKNOWLEDGED, InputCount.DROPPED):
                counts[InputCount.UNCHECKED] += counts.pop(name)
        send_count = counts.total() + match.count("missing") + self._count(SendState.MAYBE_SAME_ID)
        for state, total in self._states.items():
            counts[state.counted_as] += total.send_count
        unproven_count = counts[InputCount.MISSING] - self._count(SendState.LOST)
        if lost := self._states.get(SendState.LOST):
            unchecked_count = min(self._excused_count + lost.unread_count, lost.send_count)
            counts[InputCount.MISSING] -= unchecked_count
            counts[InputCount.UNCHECKED] += unchecked_count
        matched_count = match.count("arrived") + match.count("unacknowledged")
        outputs = Counter(
            {
                OutputCount.MATCHED: matched_count,
                OutputCount.SURPLUS: match.count("own_records") - matched_count,
                OutputCount.UNMATCHED: match.count("other_records"),
            }
        )
        columns: dict[str, Any] = {name.column: counts[name] for name in InputCount}
        columns |= {name.column: outputs[name] for name in OutputCount}
        return row._replace(
            readable_count=send_count,
            arrived_count=counts[InputCount.ARRIVED],
            pending_count=counts[InputCount.PENDING],
            unchecked_count=counts[InputCount.UNCHECKED] + unproven_count,
            unexpected_count=0,
            removed_count=0,
            **columns,
        )

    def _list_doubts(
        self, joined: JoinedRows, row: Delivery
    ) -> Iterator[tuple[DeliveryObstacle, str]]:
        match, moments = self._match, self._moments
        output = self.entry.output_name
        wrong_times = ""
        undated = self._states.get(SendState.UNDATED)
        if moments.has_wrong_times:
            wrong_times = ", because sends that have arrived are dated after the copy"
        elif undated and (undated.last_ms or NEVER) > moments.latest_ms:
            wrong_times = ", because their times lie after it"
        for state, (obstacle, reason) in DOUBTS.items():
            if total := self._states.get(state):
                count = total.send_count
                reason = reason.format(undecoded=match.records.undecoded, wrong_times=wrong_times)
                sends = f"{format_count(count, 'send')} {plural(count, 'was', 'were')}"
                yield obstacle, f"{sends} not found in {output}, but {reason}"
        is_new = not nights.has_ever_matched(self._earlier)
        may_be_cut = _may_end_in_cut_id(joined, self.reader, match)
        yield from _list_source_doubts(match, is_new=is_new, may_be_cut=may_be_cut)
        if self._field_doubt:
            yield self._field_doubt
        # The finding about a source that has stopped says the same, and can be accepted.
        has_decided = not is_new or row.has_faults or row.after_source_count
        # A send that has arrived before it was due says nothing about the others of its time.
        first_arrived_ms = min(match.list_times("first_arrived_ms"), default=NEVER)
        has_due_arrival = row.arrived_count and first_arrived_ms <= moments.probably_due_ms
        if doubt := doubt_undecided(
            self.entry,
            has_decided=bool(has_decided or has_due_arrival),
            awaited_count=self._count(SendState.PENDING),
            excused_count=self._count(SendState.MAYBE_REMOVED),
        ):
            yield doubt

    def _describe_outputs(self, match: SendMatch, *, is_complete: bool) -> Iterator[OutputState]:
        last_offsets = {total.log: total.last_offset for total in match.totals.ids}
        for number, log in enumerate(match.records.logs):
            earlier = self._earlier.outputs.get(log.key)
            last_offset = last_offsets.get(number) if is_complete else None
            end = min(log.stable_end, self._logs.find_replicated_end(log))
            decided = nights.extend_decided(
                range(earlier.resume_offset, earlier.due_offset) if earlier else range(0),
                range(0) if last_offset is None else range(log.start, min(last_offset + 1, end)),
            )
            cut_ms = self._earlier.date_cut(log, self._logs.copied_ms, None) if log.start else None
            yield OutputState(
                group_id=self.entry.name,
                output=self.entry.output_name,
                topic=log.topic,
                partition=log.partition,
                topic_id=log.topic_id,
                start_offset=log.start,
                cut_ms=cut_ms,
                resume_offset=decided.start,
                due_offset=decided.stop,
                end_offset=log.end,
            )


def _list_source_doubts(
    match: SendMatch, *, is_new: bool, may_be_cut: bool
) -> Iterator[tuple[DeliveryObstacle, str]]:
    """Yields what is wrong with the rows of the source. With `is_new`, no earlier run has found one of its sends."""
    assert match.entry.sent
    output = match.entry.output_name
    source = match.entry.sent.location.name
    rows = match.totals.rows
    if match.has_wrong_offsets and match.count("missing"):
        yield (
            DeliveryObstacle.NO_MATCH,
            f"most sends that have arrived are not at the offsets that {source} gives. Correct these columns, or "
            "leave out partition and offset",
        )
    if may_be_cut:
        yield (
            DeliveryObstacle.NOT_DECODED,
            f"the last row of {source} has no line end, and has the id of another row, so it may be half written. "
            "If it is whole, add the line end",
        )
    if rows.without_outcome:
        yield (
            DeliveryObstacle.NOT_DECODED,
            f"the outcome of {format_count(rows.without_outcome, 'row')} of {source} is none of acknowledged, "
            "failed and unknown. Write a query that converts it",
        )
    if rows.without_id:
        text = f"the id of {format_count(rows.without_id, 'row')} of {source} is null or empty"
        if rows.first_line_without_id is not None:
            text += f", first in line {rows.first_line_without_id:,}"
        yield DeliveryObstacle.NOT_DECODED, text
    if rows.in_other_case:
        yield (
            DeliveryObstacle.NO_MATCH,
            f"the topic of {format_count(rows.in_other_case, 'row')} of {source} differs from {output} only in its "
            "letter case. Correct these rows, or leave them out with a query",
        )
    if is_new and not rows.all and match.count("other_records"):
        yield (
            DeliveryObstacle.NO_MATCH,
            f"{source} has no rows, although {output} has records. Check that it is the right source, and that "
            "it keeps each row until an audit has seen it",
        )
    if rows.all == rows.of_other_topics > 0:
        text = f"{source} has no row of {output}: its column for the topic names only other topics"
        yield DeliveryObstacle.NO_MATCH, text
    if match.has_shared_ids:
        yield (
            DeliveryObstacle.AMBIGUOUS,
            "many ids have several acknowledged rows, so a repeat proves nothing, and a loss can stay hidden. "
            "Set by to a unique event id",
        )


def _may_end_in_cut_id(joined: JoinedRows, reader: int, match: SendMatch) -> bool:
    """Whether the unfinished last row of a file has the id of another, as if 120 had been cut to 12."""
    line = match.source.unfinished_line
    if line is None or not (match.count("lacking_copies") or match.count("shared")):
        return False
    sends = select_readers(joined.sends, [reader])
    lines = sends.groupBy(ID).agg(F.min("line").alias("first"), F.max("line").alias("last"))
    return not lines.where(f"first < {line:d} AND last = {line:d}").isEmpty()
