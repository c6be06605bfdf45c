"""Decides which differences between the input and the output of a pipeline are proven.

Tests: `tests/applications/by_id/pipelines`.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property

from pipeline.applications.by_id.account.field_proofs import FieldProofs, judge_fields
from pipeline.applications.by_id.account.ranges import CarriedPart, ProvenPart, Total
from pipeline.applications.by_id.fates import (
    CANDIDATES,
    HOLE_SIGNS,
    ComparisonSign,
    Fate,
    FaultCandidate,
    FieldFate,
    InputFate,
    RecordFault,
    Recount,
)
from pipeline.applications.by_id.match.comparison import NOT_READ
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.match.matching import are_ids_shared
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.earlier import OutputState
from pipeline.applications.by_id.read.tables.table_history import has_gone_back, read_history
from pipeline.applications.by_id.read.tables.tables import find_written_ms
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.applications.by_id.request import Request
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.model.text import format_count
from schemas.delivery import DeliveryObstacle, MissingCause
from schemas.gold import Effect

_ALL = range(2**62)
LACKS_OUTPUT: tuple[Fate, ...] = RecordFault.LOST, InputFate.MAYBE_REMOVED, InputFate.BEFORE_START
_NOT_ARRIVED = *LACKS_OUTPUT, InputFate.AMBIGUOUS, InputFate.DROPPED
_KEEP_OUTPUT = (
    "If compaction or retention removed them, set the topic's min.compaction.lag.ms or retention.ms to more than the "
    "time between two audits"
)
_OUTDATED_COPY = (
    "its table has the ids of aborted records, but the job has read on long after the copy, so they may have been sent "
    "again since. Audit a new copy, or the cluster itself"
)
_SHARED_IDS = (
    "several input records have the same id, so a difference at the edge of the copy proves nothing. "
    "Set by to a unique event id"
)
_RESPELLED_SURPLUS = (
    "several input records share an id, and the output has that id too often, in more than one spelling. "
    "Nothing shows which output is the extra one. Set by to a unique event id"
)


class PipelineJudgement:
    """The comparison of one pipeline.

    Attributes:
        is_whole: The logs were read from their start, and not only from where the earlier run ended.
        proven: What `decide` has accepted.
        doubt: The first reason why it could not decide something.
        unexcused_counts: How many of `InputFate.MAYBE_REMOVED` count as lost, because too few offsets are gone.
        has_only_records: By input topic, see `silver.delivery`.
    """

    def __init__(
        self, windows: PipelineWindows, request: Request, totals: Sequence[Total], *, is_whole: bool
    ) -> None:
        self.windows = windows
        self.request = request
        self.is_whole = is_whole
        self._entry = windows.entry
        self._earlier = windows.earlier
        self._totals = group_rows(totals, lambda total: total.fate)
        self._of_inputs = group_rows(
            (total for total in totals if not total.is_output),
            lambda total: (total.fate, total.key),
        )
        self._of_outputs = group_rows(
            (total for total in totals if total.is_output), lambda total: (total.fate, total.key)
        )
        self._logs = {log.key: log for log in (*windows.inputs, *windows.outputs)}
        self.proven: list[ProvenPart] = []
        self.doubt: tuple[DeliveryObstacle, str] | None = None
        self.unexcused_counts: Mapping[Partition, int] = {}
        self._unproven: set[RecordFault] = set()
        self._inputs = {window.key: window for window in request.inputs}
        self._due = {window.key: window.due for window in request.inputs}
        by_topic = group_rows(windows.inputs, lambda log: log.topic)
        self.has_only_records = {
            topic: self._has_only_records(logs) for topic, logs in by_topic.items()
        }

    def get_due(self, key: Partition) -> range:
        return self._due[key]

    def leaves_out_counted(self, key: Partition) -> bool:
        """Whether the earlier run has counted records that lie before those of this comparison."""
        earlier = self._earlier.inputs.get(key)
        return earlier is not None and self._due[key].start > (earlier.start_offset or 0)

    def list_recounted(self) -> Iterator[CarriedPart]:
        """Yields where the total of the arrived records depends on the ranges that the earlier run has missed."""
        for key, row in self._earlier.inputs.items():
            is_recounted = self._entry.compares_ids and self.count(Recount.DUE, key)
            if is_recounted and row.has_faults and self.leaves_out_counted(key):
                for effect in (Effect.LOST, Effect.REMOVED):
                    start = self._due[key].start
                    yield CarriedPart(*self._entry.key, *key, effect.value, log_start=0, stop=start)

    def find_first_row(self, key: Partition) -> int | None:
        """Returns the lowest offset that has a row in the table."""
        if offsets := self.windows.offsets:
            return offsets.extents[key].first_offset if key in offsets.extents else None
        return min(
            (row.first_offset for row in self._of_inputs[ComparisonSign.DELIVERED, key]),
            default=None,
        )

    def _has_only_records(self, logs: Sequence[Log]) -> bool | None:
        """Is None until a run has seen an offset of the topic."""
        if not self.windows.offsets or self._entry.selects_records:
            return None
        signs = []
        for log in logs:
            earlier = self._earlier.inputs.get(log.key)
            if earlier and earlier.has_only_records is not None:
                signs.append(earlier.has_only_records)
            offset_count = log.end - self._due[log.key].start
            if offset_count > 0 and log.is_intact:
                fates = InputFate.DUE, InputFate.PENDING, InputFate.DEAD_LETTER
                record_count = sum(self.count(fate, log.key) for fate in fates)
                signs.append(record_count == offset_count and not log.may_be_compacted)
        return all(signs) if signs else None

    def count(self, fate: Fate, key: Partition | None = None) -> int:
        """Counts the records of an input partition, or of the whole pipeline."""
        return sum(total.record_count for total in self.list_totals(fate, key))

    def list_totals(self, fate: Fate, key: Partition | None = None) -> Sequence[Total]:
        """Returns those of an input partition, or of the whole pipeline."""
        return self._of_inputs[fate, key] if key else self._totals[fate]

    def count_arrived(self, key: Partition | None = None) -> int:
        return self.count(InputFate.DUE, key) - sum(self.count(fate, key) for fate in _NOT_ARRIVED)

    def count_excused(self, key: Partition) -> int:
        """Counts the records whose output retention or the cleaner may have removed."""
        return self.count(InputFate.MAYBE_REMOVED, key) - self.unexcused_counts.get(key, 0)

    def count_excused_earlier(self, key: Partition) -> int:
        """Does the same for the records that only earlier runs have compared, while the input has any of them."""
        row = self._earlier.inputs.get(key)
        if row is None or not row.excused_end_offset:
            return 0
        is_left = self._logs[key].readable_start < row.excused_end_offset <= self._due[key].start
        return (row.excused_count or 0) if is_left else 0

    def count_removed_inputs(self) -> int:
        """Counts the offsets that retention and the cleaner have taken from the inputs."""
        return sum(
            log.first_readable + sum(self.count(sign, log.key) for sign in HOLE_SIGNS)
            for log in self.windows.inputs
        )

    def _count_removed_outputs(self) -> int:
        return sum(
            log.first_readable + sum(self.count_in_output(sign, log.key) for sign in HOLE_SIGNS)
            for log in self.windows.outputs
        )

    def count_in_output(self, fate: Fate, key: Partition) -> int:
        return sum(total.record_count for total in self._of_outputs[fate, key])

    def find_extent(self, fate: Fate, key: Partition) -> range:
        """Returns the offsets from the first to the last input record with a fate."""
        totals = self._of_inputs[fate, key]
        return range(
            min((total.first_offset for total in totals), default=0),
            max((total.last_offset + 1 for total in totals), default=0),
        )

    def find_first_ahead(self, key: Partition) -> int | None:
        """Returns the first offset of an output partition that belongs to a pending record."""
        totals = self._of_outputs[ComparisonSign.AHEAD, key]
        return min((total.first_offset for total in totals), default=None)

    def has_stand_ins(self, fate: Fate) -> bool:
        return any(not total.is_exact for total in self._totals[fate])

    @property
    def can_prove_loss(self) -> bool:
        """Whether `decide` has found nothing unread that may be a missing output."""
        return RecordFault.LOST not in self._unproven

    def find_firm_start(self, key: Partition) -> int:
        """Returns the offset from which each due record that this run does not find lost has its output."""
        window = self._inputs.get(key)
        if window is None or self.doubt:
            return _ALL.stop
        first_checked = max(window.due.start, self.find_first_delivered(key))
        maybe_removed = self.find_extent(InputFate.MAYBE_REMOVED, key)
        return max(first_checked, window.whole_from, window.uncut_from, maybe_removed.stop)

    def find_first_delivered(self, key: Partition) -> int:
        return max(
            (row.last_offset + 1 for row in self._of_inputs[InputFate.BEFORE_START, key]), default=0
        )

    def find_output_starts(self) -> dict[Partition, int]:
        """Returns from where the outputs are still complete, if removed records may explain missing ones."""
        if not any(map(self.count, LACKS_OUTPUT)):
            return {}
        return {
            total.key: total.last_offset + 1
            for total in self._totals[ComparisonSign.GONE]
            if not self._logs[total.key].skips_offsets
            and total.last_offset >= self._logs[total.key].start
        }

    def needs_whole_logs(self) -> bool:
        """Whether the new records alone show something that older ones may explain."""
        if self.is_whole:
            return False
        letters, selection = self.windows.dead_letters, self.windows.selection
        if self.has_shared_ids or (letters and letters.unmatched_count):
            return True
        if selection and selection.doubt:
            return True
        if any(self._totals[fate] for fate in RecordFault if fate is not RecordFault.UNEXPECTED):
            return True
        if self.windows.tables:
            arrived = sum(row.arrived_count or 0 for row in self._earlier.inputs.values())
            if self._may_lack_older_rows(arrived):
                return True
            return (self.count_unexpected_rows() or 0) > arrived * (
                self._entry.outputs_per_input.max or 1
            )
        return self.is_only_writer and any(
            total.first_offset
            < self.windows.timeline.find_explained_outputs(self._logs[total.key], margin_ms=0).stop
            for total in self._totals[RecordFault.UNEXPECTED]
        )

    def _may_lack_older_rows(self, arrived_count: int) -> bool:
        """The rows of older records are unexpected if only the new records were read. Raises `WrongTable`."""
        tables = self.windows.tables
        versions = self._earlier.decided_versions
        surplus = (
            self.count(RecordFault.UNEXPECTED) - arrived_count * self._entry.outputs_per_input.min
        )
        if surplus == 0 or not self._entry.outputs_per_input.min:
            return False
        if surplus < 0 or versions is None or has_gone_back(tables, versions):
            return True
        # Rows that the copy cannot explain may hide that others are gone.
        history = read_history(tables, versions)
        return bool(history.removals or history.gaps)

    def may_hide_lost_updates(self) -> bool:
        """Whether records count as dropped although a MERGE updates the table's rows. Raises `WrongTable`."""
        if not self.count(InputFate.DROPPED):
            return False
        return read_history(self.windows.tables, self._earlier.decided_versions).has_merged_updates

    def count_unexpected_rows(self) -> int | None:
        """For a table by id. Its rows have no order, so the copy must hold the input of all of them."""
        windows = self.windows
        count = self.count(RecordFault.UNEXPECTED)
        if not (count and windows.tables and self.is_only_writer):
            return 0
        has_lost_input = windows.formers or any(log.start for log in windows.inputs)
        if self.doubt or windows.absent or has_lost_input:
            return None
        reached_ms = min(windows.logs.copied_ms, *(log.reached_ms for log in windows.inputs))
        written_ms = find_written_ms(windows.tables)
        return count if written_ms and written_ms <= reached_ms else None

    def decide(self) -> None:
        """Raises `NotComparable` if the table has rows that this input cannot have given."""
        self._unproven = set(self._list_unproven())
        if self.count(InputFate.AMBIGUOUS) and self.has_shared_ids:
            self._note(DeliveryObstacle.AMBIGUOUS, _SHARED_IDS)
        if self._entry.compares_ids and self.has_stand_ins(RecordFault.UNEXPECTED):
            self._note(DeliveryObstacle.AMBIGUOUS, _RESPELLED_SURPLUS)
        self._note_early_stand_ins()
        self._note_older_repeats()
        self.doubt = self.doubt or self.fields.doubt
        for fate in RecordFault:
            if fate not in self._unproven:
                self.proven += [part for part in self._list_parts(fate) if not part.is_empty]
        with_stand_ins = {part.total.fate for part in self.proven if not part.is_exact}
        for fate, candidates in CANDIDATES.items():
            if fate in with_stand_ins:
                totals = self._totals[candidates]
                self.proven += [ProvenPart(total, _ALL, is_exact=False) for total in totals]

    def _note_early_stand_ins(self) -> None:
        """A stand-in before the start may stand for a later record with its id, which is then lost."""
        early = self._totals[InputFate.BEFORE_START]
        stand_ins = [total for total in early if not total.is_exact]
        if not stand_ins or self._count_removed_outputs():
            return
        if self.has_shared_ids:
            self._note(DeliveryObstacle.AMBIGUOUS, _SHARED_IDS)
        elif len(stand_ins) == len(early):
            # No other record shows that the pipeline has begun after the start of its input.
            first = min(stand_ins)
            self._note(
                DeliveryObstacle.AMBIGUOUS,
                f"offset {first.first_offset} of {first.topic}-{first.partition} has the id of another input record, "
                "and one of them has no output. That is a loss, unless the application began after this offset. If "
                "it began at the start of its input, declare starts: earliest",
            )

    def _note_older_repeats(self) -> None:
        totals = self._totals[ComparisonSign.OLDER_REPEAT]
        if not totals or self._entry.delivery == "at_least_once":
            return
        first = min(totals)
        records = format_count(self.count(ComparisonSign.OLDER_REPEAT), "record")
        self._note(
            DeliveryObstacle.AMBIGUOUS,
            f"the id of an earlier output is also in {records} of its output, such as offset {first.first_offset} of "
            f"{first.topic}-{first.partition}. That is a repeat, unless retention has deleted an input record with "
            "the same id. Check with the producer of the input whether it has sent that id twice",
        )

    @cached_property
    def fields(self) -> FieldProofs:
        counts: Counter[tuple[str, int]] = Counter()
        for fate in (RecordFault.CHANGED, *FieldFate):
            for total in self._totals[fate]:
                counts[fate, total.field] += total.record_count
        return judge_fields(
            self._entry,
            counts,
            self._earlier.all_inputs.values(),
            has_arrivals=self.count_arrived() > 0,
            has_shared_ids=self.has_shared_ids,
        )

    def count_ambiguous_fields(self, key: Partition) -> int:
        """Counts the ids of which a field of `same` could not be compared."""
        totals = self.list_totals(FieldFate.AMBIGUOUS, key)
        return max((total.record_count for total in totals), default=0)

    def _list_parts(self, fate: RecordFault) -> Iterator[ProvenPart]:
        """Yields each total of a fault that can be reported, with the offsets in which it is proven."""
        reads_aborted = self._reads_aborted
        for total in self._totals[fate]:
            if fate is RecordFault.CHANGED:
                if total.field in self.fields.proven:
                    name = self._entry.field_names[total.field]
                    yield ProvenPart(total, _ALL, is_exact=True, field_name=name)
                continue
            if fate is RecordFault.ABORTED:
                if reads_aborted:
                    unshared = _ALL[self.windows.get_shared_end(total.key) :]
                    yield ProvenPart(total, unshared, total.is_exact or total.is_resent)
                continue
            # If an aborted record was sent again and both arrived, that is one fault.
            is_reported_as_aborted = total.is_resent and reads_aborted
            if total.topic and not is_reported_as_aborted:
                yield ProvenPart(
                    total, self._limit(total), total.is_exact, self._choose_cause(total)
                )

    def _choose_cause(self, total: Total) -> MissingCause:
        """Says whether a record outside the copy may explain a missing output."""
        if total.is_deletable:
            return MissingCause.MAYBE_TOMBSTONE
        if total.is_respelled:
            return MissingCause.MAYBE_OTHER_SPELLING
        if self.may_repeat_removed_ids:
            return MissingCause.MAYBE_DUPLICATE
        return MissingCause.NEVER_ARRIVED

    @property
    def may_repeat_removed_ids(self) -> bool:
        """Whether a record may need no output, because both its first copy and the output of that are gone."""
        windows = self.windows
        is_input_cut = bool(windows.absent) or any(log.start for log in windows.inputs)
        return self._entry.deduplicates and is_input_cut and windows.timeline.is_output_cut

    @property
    def _reads_aborted(self) -> bool:
        was_proven = any(row.aborted_count for row in self._earlier.inputs.values())
        return was_proven or any(total.is_exact for total in self._totals[RecordFault.ABORTED])

    def list_carried(self) -> Iterator[CarriedPart]:
        """Yields where the ranges of the earlier run stay true, because this run has not decided them anew."""
        starts = {window.key: window.due.start for window in self.request.inputs}
        for key in (*self._earlier.inputs, *self._earlier.outputs):
            log = self._logs.get(key)
            for fate in RecordFault:
                if fate is RecordFault.LOST:
                    continue  # `carry_losses` and `explain_missing_rows` keep these.
                stop = max(starts.get(key, _ALL.stop), self.find_first_delivered(key))
                if self.doubt or not self.windows.tables:
                    stop = _ALL.stop  # Nothing takes a record out of a topic again.
                elif fate is RecordFault.CHANGED and self.count_ambiguous_fields(key):
                    stop = _ALL.stop  # A further record with its id corrects no row.
                elif fate is RecordFault.REPEATED and log and self.windows.offsets:
                    continue
                elif log and self._may_hide_surplus(log):
                    stop = max(stop, log.start)
                yield CarriedPart(
                    *self._entry.key,
                    *key,
                    effect=fate.value,
                    log_start=self._find_carried_start(fate, log),
                    stop=stop,
                    field_names=self._entry.field_names,
                )
            yield from self._list_carried_candidates(key)

    def _may_hide_surplus(self, log: Log) -> bool:
        """Whether a comparison by ids does not prove what a table has too often of the compacted part of an input."""
        is_compacted = self._entry.compares_ids and log.may_be_compacted
        return is_compacted and self.count_removed_inputs() > 0

    def _find_carried_start(self, fate: RecordFault, log: Log | None) -> int:
        """Retention repairs nothing. Only the repeats that the declaration allows are forgotten with their records."""
        is_allowed = fate is RecordFault.REPEATED and self._entry.delivery == "at_least_once"
        return log.start if log and is_allowed else 0

    def _list_carried_candidates(self, key: Partition) -> Iterator[CarriedPart]:
        """A stand-in may be in another partition than its candidates, so these stay while any stand-in can."""
        log = self._logs.get(key)
        for fate, candidates in CANDIDATES.items():
            is_repairable = self.windows.tables or fate is RecordFault.LOST
            if is_repairable and self._replaces_earlier_faults:
                continue
            yield CarriedPart(
                *self._entry.key,
                *key,
                effect=candidates.value,
                log_start=self._find_carried_start(fate, log),
                stop=_ALL.stop,
            )

    @cached_property
    def _replaces_earlier_faults(self) -> bool:
        """Whether the earlier run had no fault, or this one has decided all input anew."""
        if not any(row.has_faults for row in self._earlier.inputs.values()):
            return True
        if self.doubt or self.windows.absent or self.count(InputFate.BEFORE_START):
            return False
        return not any(map(self.find_firm_start, self._due))

    def list_output_states(self) -> Iterator[OutputState]:
        """An output whose input may be newer than the copy is left to the next run."""
        stops = {window.key: window.due.stop for window in self.request.outputs}
        for total in self._totals[RecordFault.UNEXPECTED] if stops and self.is_only_writer else ():
            if total.last_offset >= (stop := self._limit(total).stop):
                stops[total.key] = min(stops[total.key], max(stop, total.first_offset))
        for number, (key, stop) in enumerate(stops.items()):
            yield self.windows.describe_output(
                self.request, number, stop, self.find_first_ahead(key)
            )

    @property
    def is_only_writer(self) -> bool:
        return self._entry.is_only_writer(self.windows.logs.facts.config.applications)

    @cached_property
    def has_shared_ids(self) -> bool:
        input_count = self.count(InputFate.DUE) + self.count(InputFate.PENDING)
        return are_ids_shared(self.count(ComparisonSign.SHARED_ID), input_count)

    @property
    def has_ever_matched(self) -> bool:
        rows = self._earlier.all_inputs if self.windows.tables else self._earlier.inputs
        return any(
            row.arrived_count or row.removed_count or row.topic_generation for row in rows.values()
        )

    @property
    def _may_have_late_repairs(self) -> bool:
        """Whether a new output may repair an earlier loss, whose input is gone."""
        has_losses = any(row.has_losses for row in self._earlier.inputs.values())
        return has_losses and any(log.start for log in self.windows.inputs)

    def _note(self, obstacle: DeliveryObstacle, text: str) -> None:
        self.doubt = self.doubt or (obstacle, text)

    def _list_unproven(self) -> Iterator[RecordFault]:
        """Yields the faults that something unread may explain, and notes the doubt."""
        windows = self.windows
        if windows.offsets:
            self._require_same_topic()
            yield RecordFault.UNEXPECTED  # What is left of these are rows of a former topic.
            if self.count(RecordFault.LOST) and (count := windows.offsets.rows_without_offset):
                rows = format_count(count, "row")
                text = f"its table lacks offsets, but also has {rows} without a valid topic, partition or offset"
                self._note(DeliveryObstacle.NOT_DECODED, text)
                yield RecordFault.LOST
        if windows.selection and windows.selection.doubt:
            self._note(DeliveryObstacle.NO_MATCH, windows.selection.doubt)
            yield RecordFault.UNEXPECTED
        if excluded := self._totals[InputFate.EXCLUDED]:
            first = min(excluded)
            self._note(
                DeliveryObstacle.NO_MATCH,
                f"its table has rows for {format_count(self.count(InputFate.EXCLUDED), 'record')} that the declaration "
                f"excludes, such as offset {first.first_offset} of {first.topic}-{first.partition}. Check that where "
                "is the filter that the pipeline had for them",
            )
            yield RecordFault.LOST
        has_aborted_rows = windows.tables and self._totals[RecordFault.ABORTED]
        if has_aborted_rows and self._entry.compares_ids and windows.is_copy_outdated:
            self._note(DeliveryObstacle.NOT_COPIED, _OUTDATED_COPY)
            yield RecordFault.ABORTED
        if windows.absent or not self.is_only_writer or self._may_have_late_repairs:
            yield RecordFault.UNEXPECTED
        for log in self._logs.values():
            if not log.is_intact:
                self._note(
                    DeliveryObstacle.NOT_COPIED,
                    f"a part of {log.name} is damaged or was not copied",
                )
                is_output = log.topic in self._entry.output_topics
                yield from (RecordFault.LOST,) if is_output else self._explained_by_unread_input
        yield from self._list_explained_by_undecoded()

    @property
    def _explained_by_unread_input(self) -> tuple[RecordFault, ...]:
        """An unread record may also have the id of one that was read, and then needs an output of its own."""
        if self._entry.compares_ids and not self._entry.deduplicates:
            return RecordFault.UNEXPECTED, RecordFault.REPEATED
        return (RecordFault.UNEXPECTED,)

    def _list_explained_by_undecoded(self) -> Iterator[RecordFault]:
        """A record whose id cannot be read may be the counterpart of any record of the other side."""
        windows = self.windows
        for total in sorted(self._totals[ComparisonSign.UNDECODED], key=str):
            fates = (
                (RecordFault.LOST,)
                if total.is_output
                else (RecordFault.UNEXPECTED, RecordFault.ABORTED)
            )
            yield from fates
            # Retention and the cleaner go on while payloads are fetched from a running cluster.
            is_removed = total.remark == NOT_READ and windows.logs.facts.plan.payload_readers
            if is_removed and not (total.is_output and self.count(RecordFault.LOST)):
                continue
            records = format_count(total.record_count, "record" if total.topic else "row")
            place = f"{total.topic}-{total.partition}" if total.topic else "its table"
            if total.topic and total.first_offset is not None:
                place += f" (first at offset {total.first_offset})"
            text = f"the id of {records} of {place} cannot be read: {total.remark}"
            if is_removed:
                text += f". {_KEEP_OUTPUT}"
            self._note(DeliveryObstacle.NOT_DECODED, text)

    def _require_same_topic(self) -> None:
        """Quotes no number that only the table has, because a column that was named by mistake may hold a payload."""
        windows = self.windows
        assert windows.tables
        assert windows.offsets
        # The rows of an earlier topic of the same name make all records look repeated.
        is_suspect = not windows.has_topic_column or (
            not self.has_ever_matched
            and self.count(RecordFault.REPEATED) >= self.count(InputFate.DUE) > 0
        )
        signs = [
            *(
                f"an offset beyond the end of {log.name}"
                for log in windows.list_exceeded_logs(trusts_checkpoint=is_suspect)
            ),
            *(
                f"offset {total.first_offset} of {total.topic}-{total.partition}, which is a transaction marker"
                for total in self._totals[RecordFault.UNEXPECTED]
                if total.last_offset >= windows.get_shared_end(total.key)
            ),
            *(
                f"a partition of {key.topic} that the copy does not know"
                for key in windows.offsets.extents
                if not windows.logs.get(key) and key not in windows.absent
                if all(key.topic != former.topic for former in windows.formers)
            ),
        ]
        if self._may_have_rows_of_other_log():
            signs.append("an offset from before its input was created again or truncated")
        if signs:
            raise NotComparable(
                DeliveryObstacle.NO_MATCH,
                f"its table has a row for {min(signs)}. The table may be of another topic or cluster, or of an "
                "earlier topic of this name. Also check the columns that partition and offset name",
            )

    def _may_have_rows_of_other_log(self) -> bool:
        """The rows of a former topic are left out only if the table is appended to."""
        has_faults = any(self._totals[fate] for fate in RecordFault)
        if self._entry.upserts and self._earlier.recreated_topics:
            return has_faults or any(former.skipped_end for former in self.windows.formers.values())
        return has_faults and self._earlier.has_truncated_input

    def _limit(self, total: Total) -> range:
        """Returns the offsets in which a fault is proven."""
        windows = self.windows
        log = self._logs[total.key]
        if total.fate == RecordFault.UNEXPECTED:
            if not total.is_exact:
                return range(0)
            return windows.timeline.find_explained_outputs(
                log, margin_ms=max(self._entry.max_delay, 1)
            )
        if self._is_ambiguous(total):
            self._note(DeliveryObstacle.AMBIGUOUS, _SHARED_IDS)
            return range(0)
        if total.fate == RecordFault.REPEATED:
            return self._limit_repeat(total)
        if not total.is_exact:
            return _ALL if self._are_candidates_proven else range(0)
        return self._limit_loss(total)

    def find_shared_ids_end(self, log: Log) -> int:
        """Returns the offset below which an input is known to hold records that may share their ids."""
        if self.count(ComparisonSign.SHARED_ID):
            return log.end
        earlier = self._earlier.inputs.get(log.key)
        return (earlier and earlier.shared_ids_end_offset) or 0

    def _limit_repeat(self, total: Total) -> range:
        """An input that is not in the copy may have had the id too.

        In a topic, the offset of an output shows whether it is that old (`older_below`). The rows of a table do not.
        """
        if all(row.is_output for row in self._totals[RecordFault.REPEATED]):
            return range(0)
        entry, inputs = self._entry, self.windows.inputs
        is_cut = any(log.deleted_below for log in inputs)
        may_be_right = entry.tables and entry.compares_ids and not entry.deduplicates and is_cut
        if not may_be_right or entry.delivery == "at_least_once":
            return _ALL
        shared_end = self.find_shared_ids_end(self._logs[total.key])
        if total.first_offset < shared_end:
            self._note(
                DeliveryObstacle.AMBIGUOUS,
                f"its table has too many rows with the id of offset {total.first_offset} of {total.topic}-"
                f"{total.partition}. But some input records share an id, so a row may be that of a record which "
                "retention has deleted. Check the rows before you delete any, and set by to a unique event id",
            )
        return _ALL[shared_end:]

    @cached_property
    def _are_candidates_proven(self) -> bool:
        """A stand-in may be old although the missing output is that of the newest record with its id."""
        candidates = self._totals[FaultCandidate.LOST]
        return all(total.last_offset in self._limit_loss(total) for total in candidates)

    def find_proven_end(self, log: Log) -> int:
        """Returns the input offset below which the copy must have the output."""
        windows = self.windows
        proven = windows.timeline.find_passed(log, is_proven=True) if windows.outputs else _ALL.stop
        return max(proven, self._earlier.get_due_offset(log) if self._earlier.is_complete else 0)

    def _limit_loss(self, total: Total) -> range:
        """Returns the offsets whose output the copy must have, and notes a doubt if others are missing."""
        log = self._logs[total.key]
        proven = self.find_proven_end(log)
        if total.last_offset >= proven:
            self._note(
                DeliveryObstacle.NOT_COPIED,
                f"records of {log.name} are not in its output, but the output may have been copied too early. "
                "Give the time of the copy with --copy-started, or audit the cluster itself",
            )
        return range(proven)

    def _is_ambiguous(self, total: Total) -> bool:
        windows = self.windows
        if total.fate == RecordFault.LOST:
            return not total.is_exact and (
                any(map(self._may_be_before_cut, self._totals[FaultCandidate.LOST]))
                or bool(self._totals[InputFate.BEFORE_START])
            )
        if not self.has_shared_ids:
            return False
        return bool(windows.absent) or any(log.start or not log.is_final for log in windows.inputs)

    def _may_be_before_cut(self, total: Total) -> bool:
        """Whether the output of one of these input records may have been removed."""
        window = self._inputs[total.key]
        if not window.needs_first_output:
            return total.first_offset < window.uncut_from
        first_delivered = self.find_first_row(total.key)
        if first_delivered is None:
            return True
        return total.first_offset < max(window.uncut_from, first_delivered)
