"""Reads the tables of a pipeline, and chooses the offsets that are compared.

`Timeline` says which records are *due*, and which are only *pending*.

A night first compares only what has become due since the earlier run. That cannot tell an old record that was repeated
from an unexpected one. So it decides only if everything fits, and otherwise the whole logs are compared.
"""

from collections.abc import Collection, Sequence
from functools import cached_property

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.dead_letters import DeadLetters, LetterMatcher
from pipeline.applications.by_id.match.due.selection import (
    DueSelection,
    InputRecords,
    read_input,
    select_matching,
)
from pipeline.applications.by_id.match.due.timeline import Timeline
from pipeline.applications.by_id.match.upserts.upserts import (
    UpsertInput,
    read_earlier_comparison,
    select_newest,
)
from pipeline.applications.by_id.read.declared_logs import DeclaredLogs
from pipeline.applications.by_id.read.earlier import OutputState, find_earlier_run
from pipeline.applications.by_id.read.tables import keyed_rows, tables
from pipeline.applications.by_id.read.tables.former_topics import (
    NO_END,
    FormerLogs,
    find_former_logs,
    leave_out_former_rows,
    mark_subtracted,
)
from pipeline.applications.by_id.read.topics.logs import Log, OpenTransaction, PipelineLogs
from pipeline.applications.by_id.request import LogWindow, Request
from pipeline.model.keys import Partition
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from schemas.delivery import DELIVERY_RANGE

_LARGE_OFFSETS = 100_000
MIN_OVERLAP = 1_000
"""A night reads at least so many offsets of each output partition again."""
_OVERLAP_FACTOR = 3
"""It also reads so many times the share of the output that the pending input should have."""


class PipelineWindows:
    """One pipeline in one run. Its progress is read before its table, so the table is never the older one.

    Attributes:
        absent: The input partitions that the copy lacks.
        formers: For a table, the predecessors of the inputs that were created again.
        offsets: What its table holds, if that is compared by offsets and not by ids. `read_tables` sets this.
        is_whole: The logs are read from their start, and not only from where the earlier run ended.
        selection: Which records need an output, if it has `where` or `upserts`. `select_input` sets this, `is_whole`
            and `dead_letters`.

    Raises:
        NotComparable, WrongTable
    """

    def __init__(
        self,
        run: ActiveRun,
        logs: PipelineLogs,
        entry: DeclaredApplication,
        hash_key: bytes,
        foreign_transactions: Collection[OpenTransaction] = (),
    ) -> None:
        self._hash_key = hash_key
        self.logs = logs
        self.entry = entry
        self._run = run
        self._config = run.config
        self.earlier = find_earlier_run(run, logs, entry)
        declared = DeclaredLogs(run, logs, entry, self.earlier)
        self.checkpoint = declared.checkpoint
        self.inputs = declared.inputs
        self.absent = declared.absent
        self.outputs = declared.outputs
        self.letter_logs = declared.letter_logs
        self._declared = declared
        self.timeline = Timeline(declared, self.earlier, foreign_transactions)
        self.tables = [
            tables.open_table(
                run.spark, table, entry.by, row_version=entry.version, same=entry.same
            )
            for table in entry.tables
        ]
        self.offsets: tables.TableOffsets | None = None
        self.formers: FormerLogs = (
            find_former_logs(logs, self.earlier, self.checkpoint) if self.tables else {}
        )
        self._row_hashes: DataFrame | None = None
        self.is_whole: bool | None = None
        self.selection: DueSelection | None = None
        self.dead_letters: DeadLetters | None = None
        self._records: InputRecords | None = None
        self._repeats: DataFrame | None = None
        self._has_new_repeats = False

    def expect_repeats(self, places: DataFrame) -> None:
        """Takes the `topic`, `partition` and `offset` of the input records that are known to repeat another."""
        self._repeats = places
        lasts = places.groupBy("topic", "partition").agg(F.max("offset")).collect()
        last_offsets = {Partition(topic, number): offset for topic, number, offset in lasts}
        self._has_new_repeats = any(
            last_offsets.get(log.key, -1) >= self.earlier.get_due_offset(log) for log in self.inputs
        )

    def select_input(self, *, may_continue: bool) -> None:
        """Sets `is_whole`, and runs the steps before the comparison, unless it has done so for the same offsets."""
        is_whole = not (may_continue and self._can_continue)
        if is_whole == self.is_whole:
            return
        self.is_whole = is_whole
        entry = self.entry
        records = None
        if entry.dead_letters:
            if entry.by and is_whole:
                records = self.read_records()
            elif entry.by:
                records = self._read_input(is_whole=False, with_changes=True)
            matcher = LetterMatcher(
                run=self._run,
                entry=entry,
                logs=self.letter_logs,
                inputs=self.inputs,
                earlier=self.earlier,
                graph=self._declared.read_graph(),
                all_logs=self.logs,
            )
            self.dead_letters = matcher.match(records.rows if records else None, self._hash_key)
        if entry.upserts:
            self.selection = self._select_newest()
        elif entry.where:
            records = records or self._read_input(is_whole=is_whole, with_changes=False)
            self.selection = select_matching(records)

    def read_records(self) -> InputRecords:
        """Reads the whole input with its changes, unless that was done before."""
        self._records = self._records or self._read_input(is_whole=True, with_changes=True)
        return self._records

    def read_keys(self) -> DataFrame:
        """Reads the ids of its tables again, in the form of `read_records`."""
        return keyed_rows.read_without_offsets(self.tables, self._hash_key).select("key")

    def _read_input(self, *, is_whole: bool, with_changes: bool) -> InputRecords:
        windows = [self._cover_input(log, is_whole=is_whole) for log in self.inputs]
        return read_input(self._run, self.entry, windows, self._hash_key, with_changes=with_changes)

    @property
    def is_large(self) -> bool:
        """Whether its input has ever had so many records that generating code pays off."""
        return sum(log.end for log in self.inputs) > _LARGE_OFFSETS

    @cached_property
    def first_partition_counts(self) -> dict[str, int | None]:
        """By input topic, see `silver.delivery`."""
        topics = {key.topic for key in self.timeline.progress}
        counts = {topic: self.logs.partitions.count_partitions(topic) for topic in topics}
        return {**counts, **self.earlier.first_partition_counts}

    @property
    def is_copy_outdated(self) -> bool:
        """Whether its Spark job has read input that the copy lacks, more than `max_delay` after the copy."""
        batches = self.checkpoint.committed if self.checkpoint else ()
        late_ms = self.logs.copied_ms + self._config.clock_skew_ms + self.entry.max_delay
        return any(
            batch.planned_ms > late_ms and batch.end_offsets.get(log.key, 0) > log.end
            for batch in batches[-1:]
            for log in self.inputs
        )

    @property
    def has_topic_column(self) -> bool:
        return all(table.topic for table in self.entry.tables)

    @property
    def _can_continue(self) -> bool:
        """Whether it may be enough to read the new payloads. A table with faults may have been repaired."""
        is_night = self._config.incremental and not self._config.read_all
        if not (is_night and self.entry.by and self.earlier.is_complete):
            return False
        if self.entry.deduplicates or self.entry.upserts:
            return False  # What a new record needs depends on the older ones.
        if self.earlier.recreated_topics or self._has_new_repeats:
            return False
        if not self.earlier.has_declaration(self.entry):
            return False
        if self.entry.dead_letters and self.earlier.may_have_losses:
            return False  # A new letter may be that of an older record.
        if self.tables and any(row.has_faults for row in self.earlier.inputs.values()):
            return False
        if self.entry.same and not self._has_compared_older_fields:
            return False
        if any(
            row.has_shared_ids or row.partly_awaited_count for row in self.earlier.inputs.values()
        ):
            return False  # The output of an older record would hide the loss of a new one.
        return all(log.start <= self.earlier.get_due_offset(log) for log in self.inputs)

    @property
    def _has_compared_older_fields(self) -> bool:
        """Whether the earlier run's result for `same` still holds. A row can be updated at any time."""
        rows = self.earlier.inputs.values()
        fields = set(self.entry.field_names)
        return not self.tables and all(fields.issubset(row.confirmed_fields or ()) for row in rows)

    def make_request(self, *, is_whole: bool) -> Request:
        entry = self.entry
        blocks = self.offsets.blocks if self.offsets else None
        if self.selection and entry.upserts:
            blocks = self.selection.offset_blocks
        return Request(
            inputs=[self._cover_input(log, is_whole=is_whole) for log in self.inputs],
            bounds=(entry.outputs_per_input.min, entry.outputs_per_input.max),
            outputs=[self._cover_output(log, is_whole=is_whole) for log in self.outputs],
            row_hashes=self._row_hashes,
            offset_blocks=blocks,
            ignores_tombstones=entry.tombstones == "ignore",
            needs=self.selection.needs if self.selection else None,
            deduplicates=entry.deduplicates,
            dead_letters=self.dead_letters.places if self.dead_letters else None,
            repeats=self._repeats,
        )

    def get_shared_end(self, key: Partition) -> int:
        """Returns the offset below which a row may be one of a former topic."""
        former = self.formers.get(key)
        return former.shared_end if former and former.shared else 0

    def find_start(self, log: Log) -> int | None:
        """Returns where the pipeline is known to have begun, without a look at any payload.

        That is the earliest of these offsets: the start that its commits or its checkpoint show, the start in the
        earlier run, the first offset in its table, and with `starts: earliest` the first record of the copy. A
        partition that is newer than the pipeline is checked from offset 0, once the pipeline has a position there.
        """
        is_newer_than_pipeline = log.key in self.formers or self.earlier.is_added(log.key)
        if is_newer_than_pipeline and log.key in self.timeline.progress:
            return 0
        progress = self.timeline.progress.get(log.key)
        earlier = self.earlier.inputs.get(log.key)
        starts = (
            progress.started_by if progress else None,
            progress.moved_from if progress else None,
            earlier.start_offset if earlier else None,
            self._get_first_in_table(log),
            log.readable_start if self.entry.starts == "earliest" else None,
        )
        return min((offset for offset in starts if offset is not None), default=None)

    def list_exceeded_logs(self, *, trusts_checkpoint: bool) -> list[Log]:
        """Returns the inputs for which the table has a higher offset than they can have had.

        Args:
            trusts_checkpoint: Assume that the checkpoint is the job's own, and no copy that is older than the table.
        """
        assert self.tables
        assert self.offsets
        highest = {key: extent.last_offset for key, extent in self.offsets.extents.items()}
        beyond = [
            log
            for log in self.inputs
            if highest.get(log.key, -1) >= max(log.end, self.get_shared_end(log.key))
        ]
        if not beyond:
            return []
        if self.entry.checkpoint and trusts_checkpoint:
            planned = self._declared.read_planned_offsets(self.entry.checkpoint)
            return [log for log in beyond if highest[log.key] >= planned.get(log.key, NO_END)]
        return list(filter(self._is_newer_than_tables, beyond))

    def _is_newer_than_tables(self, log: Log) -> bool:
        written_ms = tables.find_written_ms(self.tables) or ALWAYS
        return written_ms + self._config.clock_skew_ms < min(log.reached_ms, self.logs.copied_ms)

    def describe_output(
        self, request: Request, number: int, due_offset: int, first_ahead: int | None
    ) -> OutputState:
        """Notes where the next night continues.

        That night must see each output of the pending input again, or it would take a second copy for the first.
        `first_ahead` is the first such output. The overlap also holds the output of input that is newer than the copy.
        """
        log = self.outputs[number]
        read = request.outputs[number].read
        pending = sum(window.read.stop - window.due.stop for window in request.inputs)
        share = pending / max(sum(len(window.read) for window in request.inputs), 1)
        overlap = MIN_OVERLAP + round(_OVERLAP_FACTOR * share * len(read))
        resume_offset = due_offset - overlap
        if first_ahead is not None:
            resume_offset = min(resume_offset, first_ahead)
        return OutputState(
            group_id=self.entry.name,
            output=self.entry.output_name,
            topic=log.topic,
            partition=log.partition,
            topic_id=log.topic_id,
            start_offset=log.start,
            cut_ms=self.timeline.find_cut_ms(log),
            resume_offset=max(read.start, log.start, resume_offset),
            due_offset=due_offset,
            end_offset=log.end,
            stable_end_offset=log.stable_end,
            undecided_offset=min(due_offset, log.end if first_ahead is None else first_ahead),
        )

    def open_version(self, table_number: int, version: int) -> list[tables.OpenedTable]:
        """Returns its tables, one of them in an older version."""
        opened = list(self.tables)
        table = opened[table_number]
        opened[table_number] = tables.open_table(
            self._run.spark, table.output, table.by, version, row_version=table.row_version
        )
        return opened

    def read_offsets(self, opened: Sequence[tables.OpenedTable]) -> tables.TableOffsets:
        """Reads its tables, or older versions of them, without the rows of former topics."""
        keys = [*(log.key for log in self.inputs), *self.absent]
        topics = {key.topic: key.topic for key in keys}
        if not self.entry.upserts:
            opened = leave_out_former_rows(opened, self.formers, self.entry.outputs_per_input)
            return tables.read_offsets(opened, topics)
        if self.entry.has_offset_columns:
            return keyed_rows.read_with_offsets(opened, topics, self._hash_key)
        rows = keyed_rows.read_without_offsets(opened, self._hash_key)
        return keyed_rows.infer_offsets(rows, self.read_records().rows)

    def read_tables(self) -> None:
        if not self.tables:
            return
        ends = {}
        if self.entry.compares_ids:
            self._row_hashes = tables.hash_rows(self.tables, self._hash_key)
        elif self.entry.upserts:
            self.offsets = self.read_offsets(self.tables)
        else:
            unmarked = self.formers
            self.formers = mark_subtracted(self.tables, self.formers)
            try:
                self.offsets = self.read_offsets(self.tables)
            except tables.WrongTable:
                if not any(former.is_subtracted for former in self.formers.values()):
                    raise
                self.formers = unmarked  # VACUUM may have deleted the files of the stored version.
                self.offsets = self.read_offsets(self.tables)
            ends = {key: max(log.position, log.skipped_end) for key, log in self.formers.items()}
            for key, extent in self.offsets.extents.items():
                ends[key] = max(ends.get(key, 0), extent.last_offset + 1)
        self.formers = {
            key: former._replace(shared_end=min(former.shared_end, ends.get(key, 0)))
            for key, former in self.formers.items()
        }

    def _select_newest(self) -> DueSelection:
        entry = self.entry
        windows = [self._cover_input(log, is_whole=True) for log in self.inputs]
        assert self.offsets
        assert self.offsets.keyed_rows is not None
        source = UpsertInput(
            records=self.read_records(),
            windows=list(zip(self.inputs, windows, strict=True)),
            outrun={log.key for log in self.list_outrun_logs()},
            is_complete=not self.absent and all(log.is_intact for log in self.inputs),
            dead_letters=self.dead_letters.places if self.dead_letters else None,
        )
        earlier = read_earlier_comparison(self._run, entry, self.earlier, self.logs.copied_ms)
        return select_newest(entry, source, self.offsets.keyed_rows, earlier)

    def list_outrun_logs(self) -> list[Log]:
        """Returns the inputs of which the table may show records that are newer than the copy."""
        offsets = self.offsets
        assert offsets
        older = [log for log in self.inputs if not self._is_newer_than_tables(log)]
        if not (older and self.entry.checkpoint and self.entry.has_offset_columns):
            return older
        planned = self._declared.read_planned_offsets(self.entry.checkpoint)
        if any(
            extent.last_offset >= planned.get(key, 0) for key, extent in offsets.extents.items()
        ):
            return older  # The checkpoint is an old copy.
        return [log for log in older if planned.get(log.key, 0) > log.end]

    def _get_first_in_table(self, log: Log) -> int | None:
        extent = self.offsets.extents.get(log.key) if self.offsets else None
        return extent.first_offset if extent else None

    def _cover_input(self, log: Log, *, is_whole: bool) -> LogWindow:
        earlier_due = self.earlier.get_due_offset(log)
        owed_from = self.find_start(log)
        first_read = self._find_first_read(log, is_whole=is_whole)
        first_due = first_read
        due_end = max(min(self.timeline.find_passed(log), log.stable_end), earlier_due)
        uncut_from = 0
        if self.offsets:
            first_due = max(first_read, due_end if owed_from is None else min(owed_from, due_end))
        elif is_whole and self.timeline.is_output_cut:
            uncut_from = max(first_read, min(self.timeline.find_uncut(log), due_end))
            first_due = max(first_read, min(uncut_from, self.earlier.get_decided_end(log)))
        due_end = max(due_end, first_due)
        return LogWindow(
            replica_id=log.replica_id,
            topic=log.topic,
            partition=log.partition,
            read=range(first_read, log.end),
            due=range(first_due, due_end),
            by=self.entry.by.input if self.entry.by else "",
            started_by=due_end if owed_from is None else owed_from,
            counted_below=earlier_due,
            whole_from=log.start,
            seen_below=earlier_due,
            uncut_from=uncut_from,
            # A delivered record has to confirm what the clocks say.
            needs_first_output=uncut_from > earlier_due,
            watched=self._earlier_losses.get(log.key, range(0)) if is_whole else range(0),
            fields=tuple(field.input for field in self.entry.same),
        )

    @cached_property
    def _earlier_losses(self) -> dict[Partition, range]:
        """The offsets from the first to the last earlier loss, if a run that does not find them proves no repair."""
        is_thinned = self.timeline.is_output_cut or any(log.may_be_compacted for log in self.inputs)
        has_losses = any(
            row.has_losses or row.removed_count for row in self.earlier.inputs.values()
        )
        if not (self.entry.compares_ids and is_thinned and has_losses):
            return {}
        extents = (
            self.earlier.read(self._run, self.entry, DELIVERY_RANGE)
            .where("effect IN ('lost', 'removed', 'maybe_lost')")
            .groupBy("topic", "partition")
            .agg(F.min("first_offset"), F.max("last_offset"))
        )
        return {
            Partition(topic, number): range(first, last + 1)
            for topic, number, first, last in extents.collect()
        }

    def _find_first_read(self, log: Log, *, is_whole: bool) -> int:
        if self.entry.compares_ids:
            return log.first_readable if is_whole else self.earlier.get_due_offset(log)
        if self.entry.upserts:
            return log.readable_start  # Compaction leaves the newest record of each key.
        first_read = log.first_readable
        if log.key in self.earlier.inputs:
            # An earlier night may have stored the batches that retention has removed since.
            first_read = min(first_read, self.earlier.get_due_offset(log))
        return max(first_read, log.stored_start)

    def _cover_output(self, log: Log, *, is_whole: bool) -> LogWindow:
        state = self.earlier.outputs.get(log.key) if self.earlier.is_complete else None
        first_read = max(log.start, state.resume_offset if state else 0)
        if is_whole:
            first_read = log.first_readable
        first_due = max(first_read, state.due_offset if state else 0)
        decided_end, seen_end = self.earlier.get_borders(log)
        may_have_twins = is_whole and not self.entry.deduplicates
        return LogWindow(
            replica_id=log.replica_id,
            topic=log.topic,
            partition=log.partition,
            read=range(first_read, log.end),
            due=range(first_due, max(first_due, log.stable_end)),
            by=self.entry.by.output if self.entry.by else "",
            whole_from=log.start,
            decided_below=decided_end,
            seen_below=seen_end,
            older_below=self.timeline.find_older_end(log) if may_have_twins else 0,
            fields=tuple(field.output for field in self.entry.same),
        )
