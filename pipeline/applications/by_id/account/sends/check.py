"""Judges the sends of one declared producer, and returns its rows of the tables of `delivery`.

    ../../read/sends                                reads the sends, and hashes their ids
    ../../match/sends                               joins them with the records of the topics
    producers.py                                    runs these two steps for all producers together
    moments.py, judgement.py, missing_sends.py      lost and stalled sends
    excused_sends.py                                those that retention or the cleaner may have removed
    stopped_source.py                               a source that has stopped
    surplus.py                                      repeated sends, and failed ones that are readable
    changed_sends.py                                records that differ from their rows in a field of `same`
    nights.py, awaited_sends.py                     what earlier runs have decided, and left open
    settled_sends.py                                what an incremental audit need not read again

Tests: `tests/applications/by_id/sends`.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.accounting import doubt_undecided
from pipeline.applications.by_id.account.field_proofs import judge_fields
from pipeline.applications.by_id.account.pipelines.aborted_outputs import MAX_TRANSACTIONS
from pipeline.applications.by_id.account.pipelines.judgement import are_ids_shared
from pipeline.applications.by_id.account.results.rows import describe_pipeline
from pipeline.applications.by_id.account.sends import (
    changed_sends,
    missing_sends,
    nights,
    settled_sends,
    surplus,
)
from pipeline.applications.by_id.account.sends.awaited_sends import follow_awaited
from pipeline.applications.by_id.account.sends.excused_sends import excuse_removed
from pipeline.applications.by_id.account.sends.judgement import judge_missing
from pipeline.applications.by_id.account.sends.moments import SendMoments, find_moments
from pipeline.applications.by_id.account.sends.states import DOUBTS, SendState
from pipeline.applications.by_id.account.sends.stopped_source import check_source
from pipeline.applications.by_id.fates import FieldFate
from pipeline.applications.by_id.match.sends.matching import SendMatch
from pipeline.applications.by_id.read.earlier import EarlierRun, OutputState
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.model.delivery import AbortedOutput, Delivery
from pipeline.model.text import format_count, plural
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.delivery import DELIVERY_RANGE, DeliveryObstacle, InputCount, OutputCount
from schemas.gold import Effect
from schemas.sends import MISSING_SEND, SendCause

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
    """The rows of one producer. `ranges` has `ranges.COLUMNS`, and `missing` those of `silver.missing_send`.

    The next night need not read the records of the sends of `settled_times`.
    """

    row: Delivery
    outputs: list[OutputState]
    ranges: DataFrame | None
    missing: DataFrame | None
    settled_times: range = range(0)


class _StateTotal(NamedTuple):
    send_count: int
    first_ms: int | None
    last_ms: int | None
    aborted_count: int
    unread_count: int


class SendCheck:
    """Judges the join of one producer."""

    def __init__(
        self, run: ActiveRun, logs: PipelineLogs, earlier: EarlierRun, match: SendMatch
    ) -> None:
        self.entry = match.entry
        self._run = run
        self._logs = logs
        self._match = match
        self._earlier = earlier
        self._earlier_row = next(iter(earlier.all_inputs.values()), None)
        self._states: dict[SendState, _StateTotal] = {}
        self._excused_count = 0
        self._ambiguous_count = 0
        self._field_doubt: tuple[DeliveryObstacle, str] | None = None

    def compare(self) -> SendResult | None:
        """Returns None if only the new records were read, and these show something that older ones may explain."""
        match = self._match
        is_partial = bool(match.records.settled_times)
        if is_partial and settled_sends.is_unusual(match):
            return None
        result = self._judge(match)
        can_settle = settled_sends.can_settle(self.entry, self._logs, match.records.logs)
        if not (can_settle and self._is_in_order(match, result.row)):
            return None if is_partial else result
        return result._replace(settled_times=settled_sends.choose_settled_times(match, result.row))

    def _is_in_order(self, match: SendMatch, row: Delivery) -> bool:
        """Whether each missing send is pending or excused. Earlier repeats do not count, because they stay stored."""
        if row.obstacle or row.has_losses or row.waiting_since_ms or row.after_source_count:
            return False
        settled_times = match.records.settled_times
        first_new_ms = settled_times.start if settled_times else ALWAYS
        return all(
            state is SendState.PENDING
            or (state in (*_EXCUSED, SendState.CONFIRMED) and (own.last_ms or 0) < first_new_ms)
            for state, own in self._states.items()
        )

    def _judge(self, match: SendMatch) -> SendResult:
        moments = find_moments(match, self._logs, self._earlier)
        row = describe_pipeline(self._logs, self.entry)._replace(
            table_version=match.source.version,
            has_shared_ids=_has_shared_ids(match),
            follows_replaced_run=self._earlier.is_replaced,
            misdated_until_ms=moments.misdated_until_ms,
            lost_count=0,
            candidate_count=0,
            awaited_count=0,
        )
        missing = None
        earlier = self._earlier_row
        has_earlier_rows = self._earlier.may_have_losses or (earlier and earlier.has_awaited)
        if match.count("missing") or match.may_lack_copies or has_earlier_rows:
            row, missing = self._follow_missing(match, row, moments)
        row = self._add_counts(match, row)
        row, changed = self._find_changed(match, row) if self.entry.same else (row, [])
        row, surplus_ranges = self._find_surplus(match, row, changed)
        row = row._replace(**check_source(match, self._logs, earlier)._asdict())
        if doubt := next(self._list_doubts(match, row, moments), None):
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
        return SendResult(row, outputs, surplus_ranges, missing)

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
        unread_count = self._earlier.undecided_output_count if match.records.settled_times else 0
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

    def _follow_missing(
        self, match: SendMatch, row: Delivery, moments: SendMoments
    ) -> tuple[Delivery, DataFrame | None]:
        """Adds the losses of earlier runs. Returns the row with the losses, and the rows of `silver.missing_send`."""
        earlier = self._earlier_row
        stored = self._earlier.read(self._run, self.entry, MISSING_SEND)
        undecided = stored.where(f"NOT {nights.IS_PROVEN}").select("sent_ms")
        judged = judge_missing(match, moments, self._logs, self._earlier, undecided)
        judged = judged.withColumn("is_unread", F.lit(False))
        carried_parts = []
        if self._earlier.may_have_losses:
            losses = keep_rows(nights.carry_losses(match, stored))
            judged = nights.keep_lost(judged, losses)
            carried_parts.append(losses)
        if earlier and earlier.has_awaited:
            unkept = follow_awaited(match, stored, moments, self._logs, self._earlier)
            carried_parts += [] if unkept is None else [unkept]
        carried = unite(carried_parts) if carried_parts else None
        judged = keep_rows(judged.withColumn("excused_count", F.expr("0L")))
        if moments.clear_ms != NEVER:
            judged = keep_rows(excuse_removed(judged, moments, self.entry.output_topics))
        totals = judged.groupBy("state").agg(
            F.count("*"),
            F.min("locator.sent_ms"),
            F.max("locator.sent_ms"),
            F.count_if(F.col("cause") == SendCause.ABORTED.value),
            F.count_if("is_unread"),
        )
        self._states = {SendState(state): _StateTotal(*rest) for state, *rest in totals.collect()}
        if carried is None and self._states.keys().isdisjoint(missing_sends.LISTED_STATES):
            return row, None
        copies = missing_sends.find_aborted_copies(match, judged)
        missing = keep_rows(missing_sends.tabulate_missing(match, judged, copies, carried))
        counts = missing_sends.count_missing(missing)
        self._excused_count = counts.excused_count
        row = row._replace(
            lost_count=counts.lost_count,
            candidate_count=counts.candidate_count,
            awaited_count=counts.awaited_count,
        )
        if counts.waiting_since_ms:
            row = row._replace(waiting_since_ms=counts.waiting_since_ms, is_wait_proven=True)
        if counts.lost_count:
            row = row._replace(aborted_outputs=self._list_aborts(match, copies) or None)
        return row, missing

    def _list_aborts(self, match: SendMatch, copies: DataFrame) -> list[AbortedOutput]:
        """Keeps those of the earlier run, because retention or the cleaner may have removed them since."""
        lost = self._states.get(SendState.LOST)
        found = []
        if lost and lost.aborted_count:
            found = missing_sends.list_aborted_outputs(self._run, match, copies)
        earlier = self._earlier_row.aborted_outputs if self._earlier_row else None
        markers = {(row.topic, row.partition, row.marker_offset) for row in found}
        found += [
            row
            for row in earlier or ()
            if (row.topic, row.partition, row.marker_offset) not in markers
        ]
        return found[:MAX_TRANSACTIONS]

    def _find_changed(self, match: SendMatch, row: Delivery) -> tuple[Delivery, list[DataFrame]]:
        states = changed_sends.compare_fields(match)
        proofs = judge_fields(
            self.entry,
            states.counts,
            self._earlier.all_inputs.values(),
            has_arrivals=bool(row.arrived_count),
            has_shared_ids=bool(row.has_shared_ids),
        )
        self._field_doubt = proofs.doubt
        self._ambiguous_count = max(
            (count for (state, _), count in states.counts.items() if state == FieldFate.AMBIGUOUS),
            default=0,
        )
        row = row._replace(
            changed_count=0,
            confirmed_fields=proofs.confirmed,
            unchecked_count=(row.unchecked_count or 0) + self._ambiguous_count,
        )
        return row, changed_sends.select_changed(match, states, proofs.proven)

    def _find_surplus(
        self, match: SendMatch, row: Delivery, changed: list[DataFrame]
    ) -> tuple[Delivery, DataFrame | None]:
        """Nothing takes a record out of a topic again, so earlier ranges stay even if the source lacks their rows."""
        parts = list(changed)
        further_copies = 0
        if match.count("repeated") and not row.has_shared_ids:
            repeats, further_copies = surplus.find_repeats(match)
            parts.append(repeats)
        if match.count("failed_but_readable"):
            parts.append(surplus.select_failed(match))
        earlier = self._earlier_row
        if earlier and (earlier.repeated_count or earlier.aborted_count or earlier.changed_count):
            allowed = [Effect.REPEATED] if self.entry.delivery == "at_least_once" else []
            carried = [
                ranges.CarriedPart(
                    *self.entry.key,
                    *log.key,
                    effect.value,
                    log_start=log.start if effect in allowed else 0,
                    stop=ALWAYS,
                    field_names=self.entry.field_names,
                )
                for log in match.records.logs
                if log.key in self._earlier.outputs
                for effect in (Effect.REPEATED, Effect.ABORTED, Effect.CHANGED)
            ]
            stored = self._earlier.read(self._run, self.entry, DELIVERY_RANGE)
            parts.append(ranges.select_carried(stored, carried))
        if not parts:
            return row._replace(repeated_count=0, aborted_count=0), None
        merged = keep_rows(ranges.merge_ranges(unite(parts)))
        counts: Counter[str] = Counter()
        for key, count in ranges.count_faults(merged).items():
            counts[key.effect] += count
        # A send with three records counts once. Each copy of a send that has left the source counts as one.
        row = row._replace(
            repeated_count=counts[Effect.REPEATED] - further_copies,
            aborted_count=counts[Effect.ABORTED],
        )
        if counts[Effect.CHANGED]:
            row = row._replace(changed_count=sum(ranges.count_changed(merged).values()))
        return row, merged.select(ranges.COLUMNS)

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
        self, match: SendMatch, row: Delivery, moments: SendMoments
    ) -> Iterator[tuple[DeliveryObstacle, str]]:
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
        yield from _list_source_doubts(match, is_new=is_new)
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
    match: SendMatch, *, is_new: bool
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
    if match.may_end_in_cut_id():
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
    if _has_shared_ids(match):
        yield (
            DeliveryObstacle.AMBIGUOUS,
            "many ids have several acknowledged rows, so a repeat proves nothing, and a loss can stay hidden. "
            "Set by to a unique event id",
        )


def _has_shared_ids(match: SendMatch) -> bool:
    """With `deduplicates`, the source may have several rows for one event."""
    is_shared = are_ids_shared(
        match.count("shared"), match.count("arrived") + match.count("missing")
    )
    return is_shared and not match.entry.deduplicates
