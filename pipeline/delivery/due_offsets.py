"""Decides which records of a pipeline are settled, and so which offsets are compared.

A group with a `max_delay` of 5 minutes makes plain commits. Its logs are copied at 12:00, when its input holds
offsets 0 to 99:

    commit at   offset
    11:40       40
    11:50       70      the last commit before `Moments.due_ms`, which is 11:55
    11:58       90

All 100 offsets are *read*, but only 0 to 69 are *due*: if one of those has no output, it is lost. The others are
*pending*, and only explain the output that has arrived already. Three things change that:

* If the group commits in the transactions that write its output, no output can come later. Then 0 to 89 are due.
* If the output has a transaction that has been open since 11:50, that time replaces 12:00. Then 0 to 39 are due.
* If retention has removed the output up to 11:30, the output is *cut*. Then only 40 to 69 are due, because the commit
  of offset 40 is the first that is more than `max_delay` later.

A night first compares only what has become due since the earlier run. That cannot tell an old record that was repeated
from an unexpected one. So it decides only if everything fits, and otherwise the whole logs are compared.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from pyspark.sql import DataFrame

from pipeline.delivery import keyed_rows, tables
from pipeline.delivery.dead_letters import DeadLetters, LetterMatcher
from pipeline.delivery.earlier import OutputState, find_earlier_run
from pipeline.delivery.former_topics import (
    NO_END,
    FormerLogs,
    find_former_logs,
    leave_out_former_rows,
    mark_subtracted,
)
from pipeline.delivery.logs import Log, PipelineLogs
from pipeline.delivery.obstacles import NotComparable
from pipeline.delivery.progress import (
    Moments,
    Progress,
    read_batches,
    read_commits,
)
from pipeline.delivery.selection import InputRecords, Selection, read_input, select_matching
from pipeline.delivery.upserts import read_earlier_losses, select_newest
from pipeline.inputs.spark_checkpoint import SparkCheckpoint, UnreadableCheckpoint, read_checkpoint
from pipeline.model.keys import Partition
from pipeline.model.text import suggest_nearest
from pipeline.records.extent import SEVERAL_COPIES
from pipeline.records.request import LogWindow, Request
from pipeline.replay.application import has_repartition_name
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.locations import Location
from pipeline.settings.patterns import fits
from pipeline.silver.run import Run
from pipeline.silver.topic_graph import TopicGraph
from schemas.codes import OFFSETS_TOPIC
from schemas.delivery import DeliveryObstacle
from schemas.spark_jobs import SPARK_JOB, JobStatus

_LARGE_OFFSETS = 100_000
MIN_OVERLAP = 1_000
"""A night reads at least so many offsets of each output partition again."""
_OVERLAP_FACTOR = 3
"""It also reads so many times the share of the output that the pending input should have."""


def _open_checkpoint(run: Run, location: Location) -> SparkCheckpoint:
    """The detector `spark_checkpoint` says why a checkpoint cannot be read, or does not fit the logs."""
    misfits = [JobStatus.BEYOND_END.value, JobStatus.RECREATED.value, JobStatus.WENT_BACK.value]
    only = {"group_id": [location.name], "status": misfits}
    if location.target and not len(run.tables.read(SPARK_JOB, only=only)):
        with suppress(UnreadableCheckpoint):
            return read_checkpoint(location.target)
    text = "its output cannot be compared without a usable checkpoint"
    raise NotComparable(DeliveryObstacle.NO_PROGRESS, text)


def choose_moments(
    *,
    copied_ms: int,
    reached_ms: int,
    open_since_ms: int,
    cut_ms: int,
    delay_ms: int,
    skew_ms: int,
    is_exact: bool,
) -> Moments:
    """Turns the times of the outputs into times of the pipeline's commits.

    Args:
        copied_ms: When the copy was probably made.
        reached_ms: It certainly has all output from before this time. `ALWAYS` if the outputs are final.
        open_since_ms: An open transaction may hide the output from this time on.
        cut_ms: Output from before this time may have been deleted.
        is_exact: A transactional commit takes effect together with its output.
    """
    if reached_ms != ALWAYS:
        copied_ms -= skew_ms
    probably_visible_ms = min(copied_ms, open_since_ms - skew_ms)
    certainly_visible_ms = min(probably_visible_ms, reached_ms - skew_ms)
    return Moments(
        due_ms=probably_visible_ms - delay_ms,
        proven_ms=certainly_visible_ms - delay_ms,
        cut_ms=cut_ms + skew_ms + (0 if is_exact else delay_ms),
        exact_ms=max(certainly_visible_ms, 0) if is_exact else -1,
    )


class PipelineWindows:
    """One pipeline in one run. Its progress is read before its table, so the table is never the older one.

    Attributes:
        absent: The input partitions that the copy lacks.
        formers: For a table, the predecessors of the inputs that were created again.
        progress: How far the pipeline had read each input at the `Moments`.
        offsets: What its table holds, if that is compared by offsets and not by ids.
        selection: Which records need an output, if it has `where` or `upserts`. `read` sets this, `offsets` and
            `dead_letters`.

    Raises:
        NotComparable, WrongTable
    """

    def __init__(
        self, run: Run, logs: PipelineLogs, entry: DeclaredApplication, hash_key: bytes
    ) -> None:
        self._hash_key = hash_key
        self.logs = logs
        self.entry = entry
        self._run = run
        self._config = run.config
        self.checkpoint = _open_checkpoint(run, entry.checkpoint) if entry.checkpoint else None
        self.earlier = find_earlier_run(run, logs, entry)
        keys = self._list_inputs()
        self.inputs = [log for key in keys if (log := logs.get(key))]
        self.absent = [key for key in keys if not logs.get(key)]
        self.outputs = self._list_outputs(entry.output_topics)
        self._letter_logs = self._list_outputs(entry.dead_letters)
        if not self.inputs:
            raise self._describe_absence(self.absent[0])
        if entry.reads_input:
            self._require_payloads([*self.inputs, *self.outputs])
        self._require_payloads(self._letter_logs)
        self._first_writes = logs.find_first_writes(log for log in self.outputs if log.start)
        self._cut_ms = max((self._find_cut_ms(log) or NEVER for log in self.outputs), default=NEVER)
        starts = {log.key: log.start for log in self.inputs}
        self._moments = self._compute_moments()
        self.progress = self._read_progress(starts, self._allow_for_lag(self._moments))
        self.tables = [
            tables.open_table(run.spark, table, entry.by, row_version=entry.version)
            for table in entry.tables
        ]
        self.offsets: tables.TableOffsets | None = None
        self.formers: FormerLogs = (
            find_former_logs(logs, self.earlier, self.checkpoint) if self.tables else {}
        )
        self._row_hashes: DataFrame | None = None
        self.selection: Selection | None = None
        self.dead_letters: DeadLetters | None = None
        self._records: InputRecords | None = None

    def read(self) -> None:
        """Reads its tables, and runs the steps before the comparison."""
        entry = self.entry
        self._read_table()
        if entry.dead_letters:
            matcher = LetterMatcher(
                run=self._run,
                entry=entry,
                logs=self._letter_logs,
                inputs=self.inputs,
                earlier=self.earlier,
                graph=self._read_graph(),
            )
            records = self.read_records().rows if entry.by else None
            self.dead_letters = matcher.match(records, self._hash_key)
        if entry.upserts:
            self.selection = self._select_newest()
        elif entry.where:
            self.selection = select_matching(self._records or self._read_input(with_changes=False))

    def read_records(self) -> InputRecords:
        """Reads the whole input with its changes, unless that was done before."""
        self._records = self._records or self._read_input(with_changes=True)
        return self._records

    def read_keys(self) -> DataFrame:
        """Reads the ids of its tables again, in the form of `read_records`."""
        return keyed_rows.read_without_offsets(self.tables, self._hash_key).select("key")

    def _read_input(self, *, with_changes: bool) -> InputRecords:
        windows = [self._cover_input(log, is_whole=True) for log in self.inputs]
        return read_input(self._run, self.entry, windows, self._hash_key, with_changes=with_changes)

    @property
    def is_large(self) -> bool:
        """Whether its input has ever had so many records that generating code pays off."""
        return sum(log.end for log in self.inputs) > _LARGE_OFFSETS

    @property
    def has_topic_column(self) -> bool:
        return all(table.topic for table in self.entry.tables)

    @property
    def is_output_cut(self) -> bool:
        return self._cut_ms != NEVER

    @property
    def can_continue(self) -> bool:
        """Whether it may be enough to read the new payloads. A table with faults may have been repaired."""
        is_night = self._config.incremental and not self._config.read_all
        if not (is_night and self.entry.by and self.earlier.is_complete):
            return False
        if self.entry.selects_records or self.earlier.recreated_topics:
            return False
        if self.entry.dead_letters or not self.earlier.has_declaration(self.entry):
            return False
        if self.tables and any(row.has_faults for row in self.earlier.inputs.values()):
            return False
        return all(log.start <= self.get_earlier_due(log) for log in self.inputs)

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
        )

    def get_earlier_due(self, log: Log) -> int:
        row = self.earlier.inputs.get(log.key)
        return (row.due_offset or 0) if row else 0

    def get_shared_end(self, key: Partition) -> int:
        """Returns the offset below which a row may be one of a former topic."""
        former = self.formers.get(key)
        return former.shared_end if former and former.shared else 0

    def find_unread_at(self, time_ms: int) -> dict[Partition, int]:
        """Returns offsets from which no record can have been in the output at some time, where that is known."""
        time_ms += self._config.clock_skew_ms
        if self.checkpoint is None:
            moments = self._moments._replace(cut_ms=time_ms + self.entry.max_delay)
            rows = self._read_progress({log.key: log.start for log in self.inputs}, moments)
            return {
                key: row.uncut_offset for key, row in rows.items() if row.uncut_offset is not None
            }
        batches = self.checkpoint.committed
        begun = [batch for batch in batches if batch.planned_ms <= time_ms] or batches[:1]
        ends = begun[-1].end_offsets if begun else {}
        return {Partition(*key): offset for key, offset in ends.items()}

    def find_start(self, log: Log) -> int | None:
        """Returns where the pipeline is known to have begun, without a look at any payload."""
        if log.key in self.formers and log.key in self.progress:
            return 0  # The pipeline is older than the topic.
        progress = self.progress.get(log.key)
        earlier = self.earlier.inputs.get(log.key)
        starts = (
            progress.started_by if progress else None,
            earlier.start_offset if earlier else None,
            self._get_first_in_table(log),
            log.readable_start if self.entry.starts == "earliest" else None,
        )
        return min((offset for offset in starts if offset is not None), default=None)

    def find_passed(self, log: Log, *, is_proven: bool = False) -> int:
        """Returns the offset that the pipeline had passed by `Moments.due_ms`, or by `proven_ms`."""
        progress = self.progress.get(log.key)
        earlier = self.earlier.inputs.get(log.key)
        if progress is None:
            return 0
        offset = progress.proven_offset if is_proven else progress.due_offset
        time_ms = self._moments.proven_ms if is_proven else self._moments.due_ms
        if offset is None and earlier and (earlier.position_ms or ALWAYS) <= time_ms:
            offset = earlier.position
        return min(offset or 0, progress.position)

    def find_explained_outputs(self, log: Log, *, margin_ms: int) -> range:
        """Returns the offsets of an output whose input must be in the copy: neither deleted, nor too new.

        An output may carry the timestamp of its input, so it can look older than it is. The margin allows for that.
        """
        return range(self._find_first_explained(log), self._find_explained_end(log, margin_ms))

    def _find_first_explained(self, output: Log) -> int:
        """Returns the first offset that is too new to be the output of deleted input."""
        cut_inputs = [log for log in self.inputs if log.start]
        if not cut_inputs:
            return 0
        passed_ms = max(map(self._find_passed_start_ms, cut_inputs)) + self._config.clock_skew_ms
        later = self.logs.find_offsets_after(self.outputs, passed_ms + self.entry.max_delay)
        return later.get(output.key, output.end)

    def _find_explained_end(self, output: Log, margin_ms: int) -> int:
        """Returns the first offset whose input may have been written after the inputs were copied."""
        reached_ms = min(log.reached_ms for log in self.inputs)
        if reached_ms == ALWAYS:
            return output.end
        settled_ms = reached_ms - self._config.clock_skew_ms - margin_ms
        end = self.logs.find_offsets_after(self.outputs, settled_ms).get(output.key)
        if end is None:
            end = output.end if output.is_final or not margin_ms else 0
        state = self.earlier.outputs.get(output.key)
        if state and self.earlier.copied_ms < self.logs.copied_ms:
            return max(end, state.end_offset)
        return end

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
            planned = self._read_planned_offsets(self.entry.checkpoint)
            return [log for log in beyond if highest[log.key] >= planned.get(log.key, NO_END)]
        return list(filter(self._is_newer_than_tables, beyond))

    def _read_planned_offsets(self, checkpoint: Location) -> Mapping[tuple[str, int], int]:
        """Returns how far the job can have come by now. It may have gone on while its table was read."""
        now = _open_checkpoint(self._run, checkpoint)
        return now.unfinished.end_offsets if now.unfinished else now.position

    def _is_newer_than_tables(self, log: Log) -> bool:
        written_ms = tables.find_written_ms(self.tables) or ALWAYS
        return written_ms + self._config.clock_skew_ms < min(log.reached_ms, self.logs.copied_ms)

    def describe_output(self, request: Request, number: int, due_offset: int) -> OutputState:
        """Notes where the next night continues. The overlap has to hold the outputs of the pending input."""
        log = self.outputs[number]
        read = request.outputs[number].read
        pending = sum(window.read.stop - window.due.stop for window in request.inputs)
        share = pending / max(sum(len(window.read) for window in request.inputs), 1)
        overlap = MIN_OVERLAP + round(_OVERLAP_FACTOR * share * len(read))
        return OutputState(
            group_id=self.entry.name,
            output=self.entry.output_name,
            topic=log.topic,
            partition=log.partition,
            topic_id=log.topic_id,
            start_offset=log.start,
            cut_ms=self._find_cut_ms(log),
            resume_offset=max(read.start, due_offset - overlap),
            due_offset=due_offset,
            end_offset=log.end,
        )

    def _list_inputs(self) -> list[Partition]:
        """Returns the partitions of the declared inputs, or else of all that the pipeline does not write itself."""
        if len({log.copy for log in self._run.replicas}) > 1:
            raise NotComparable(DeliveryObstacle.NOT_COPIED, SEVERAL_COPIES)
        keys = self._list_consumed()
        consumed = {key.topic for key in keys}
        wanted = set(self.entry.inputs) or {
            topic for topic in consumed if not self._is_own_topic(topic)
        }
        unread = wanted - consumed
        if unread or not wanted:
            source = "its checkpoint" if self.checkpoint else f"the copy of {OFFSETS_TOPIC}"
            text = f"{source} holds no offset of it for {min(unread, default='any input')}"
            raise NotComparable(DeliveryObstacle.NO_PROGRESS, text)
        return [key for key in keys if key.topic in wanted]

    def _list_consumed(self) -> list[Partition]:
        if self.checkpoint is None:
            topics = sorted(self._read_graph().get_inputs(self.entry.name))
            return [key for topic in topics for key in self.logs.list_partitions(topic)]
        keys = [Partition(topic, number) for topic, number in sorted(self.checkpoint.position)]
        if self._config.redact and {key.topic for key in keys}.difference(self.logs.topics):
            text = "it reads a topic that the copy lacks, or whose name is redacted"
            raise NotComparable(DeliveryObstacle.NOT_COPIED, text)
        return sorted([*keys, *self._list_unassigned(keys)])

    def _list_unassigned(self, listed: list[Partition]) -> list[Partition]:
        """Returns the partitions with records that neither this job nor another writer of its output reads."""
        unlisted = {
            key
            for topic in {key.topic for key in listed}
            for key in self.logs.list_partitions(topic)
            if (log := self.logs.get(key)) and log.end
        }.difference(listed)
        if not unlisted:
            return []
        for other in self._config.pipelines:
            if set(other.output_names).isdisjoint(self.entry.output_names):
                continue
            if other.group:
                topics = self._read_graph().get_inputs(other.group)
                unlisted = {key for key in unlisted if key.topic not in topics}
            else:
                rows = self._run.tables.read(SPARK_JOB, only={"group_id": [other.name]}).to_pylist()
                unlisted -= {Partition(row["topic"], row["partition"]) for row in rows}
        return list(unlisted)

    def _is_own_topic(self, topic: str) -> bool:
        is_repartition = has_repartition_name(self.entry.name, topic)
        return is_repartition or topic in (*self.entry.output_topics, *self.entry.dead_letters)

    def _list_outputs(self, topics: Sequence[str]) -> list[Log]:
        """A record can go to any partition, so the copy must have them all."""
        outputs = []
        for topic in dict.fromkeys(topics):
            for key in self.logs.list_partitions(topic):
                log = self.logs.get(key)
                if log is None:
                    raise self._describe_absence(key)
                outputs.append(log)
        return outputs

    def _describe_absence(self, key: Partition) -> NotComparable:
        patterns = self._config.selection.topics
        if patterns is not None and not fits(key.topic, patterns):
            return NotComparable(DeliveryObstacle.NOT_COPIED, f"--topics left out {key.topic}")
        if key.topic in self.logs.topics:
            name = f"{key.topic}-{key.partition}"
        else:
            name = key.topic + suggest_nearest(key.topic, self.logs.topics)
        return NotComparable(DeliveryObstacle.NOT_COPIED, f"the copy has no log of {name}")

    def _require_payloads(self, logs: Sequence[Log]) -> None:
        for log in logs:
            if log.end > log.start and not log.has_payloads:
                raise NotComparable(
                    DeliveryObstacle.NOT_COPIED,
                    f"its declaration needs the payloads of {log.topic}. Audit its .log files, a copy made by "
                    "fetch --payloads, or the cluster itself",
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

    def _read_table(self) -> None:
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

    def _select_newest(self) -> Selection:
        entry = self.entry
        windows = [self._cover_input(log, is_whole=True) for log in self.inputs]
        assert self.offsets
        assert self.offsets.keyed_rows is not None
        return select_newest(
            entry,
            self.read_records(),
            self.offsets.keyed_rows,
            list(zip(self.inputs, windows, strict=True)),
            outrun={log.key for log in self.list_outrun_logs()},
            earlier_losses=read_earlier_losses(self._run, entry, self.earlier, self.logs.copied_ms),
            is_complete=not self.absent and all(log.is_intact for log in self.inputs),
            dead_letters=self.dead_letters.places if self.dead_letters else None,
            has_matched=self.earlier.has_declaration(entry)
            and any(row.arrived_count for row in self.earlier.all_inputs.values()),
        )

    def list_outrun_logs(self) -> list[Log]:
        """Returns the inputs of which the table may show records that are newer than the copy."""
        offsets = self.offsets
        assert offsets
        older = [log for log in self.inputs if not self._is_newer_than_tables(log)]
        if not (older and self.entry.checkpoint and self.entry.has_offset_columns):
            return older
        planned = self._read_planned_offsets(self.entry.checkpoint)
        if any(
            extent.last_offset >= planned.get(key, 0) for key, extent in offsets.extents.items()
        ):
            return older  # The checkpoint is an old copy.
        return [log for log in older if planned.get(log.key, 0) > log.end]

    def _get_first_in_table(self, log: Log) -> int | None:
        extent = self.offsets.extents.get(log.key) if self.offsets else None
        return extent.first_offset if extent else None

    def _find_passed_start_ms(self, log: Log) -> int:
        """Returns a time by which the pipeline had passed all records that an input has lost."""
        progress = self.progress.get(log.key)
        earlier = self.earlier.inputs.get(log.key)
        times = [progress.passed_start_ms if progress else None]
        if earlier and (earlier.position or 0) >= log.start:
            times.append(earlier.position_ms)
        return min(filter(None, times), default=ALWAYS)

    def _find_cut_ms(self, log: Log) -> int | None:
        """Returns a time before which all records that an output has lost were written."""
        if not log.start:
            return None
        first = self._first_writes.get(log.replica_id)
        state = self.earlier.outputs.get(log.key)
        times = [self.logs.copied_ms, first.time_ms if first else None]
        if state and log.start <= state.end_offset:
            times.append(
                state.cut_ms if log.start <= state.start_offset else self.earlier.copied_ms
            )
        return min(filter(None, times), default=ALWAYS)

    def _read_graph(self) -> TopicGraph:
        """`_list_inputs` refuses several copies."""
        copy = min((log.copy for log in self._run.replicas), default=0)
        return self.logs.facts.get_topic_graph(copy)

    def _compute_moments(self) -> Moments:
        is_exact = self.checkpoint is None and self._read_graph().writes_directly(
            self.entry.name, self.entry.output_topics
        )
        return choose_moments(
            copied_ms=self._find_copied_ms(),
            reached_ms=min((log.reached_ms for log in self.outputs), default=ALWAYS),
            open_since_ms=min((log.open_since_ms for log in self.outputs), default=ALWAYS),
            cut_ms=self._cut_ms,
            delay_ms=self.entry.max_delay,
            skew_ms=self._config.clock_skew_ms,
            is_exact=is_exact,
        )

    def _find_copied_ms(self) -> int:
        is_time_set = self._config.copy_started_ms or self._config.as_of_ms
        if self.checkpoint is None or self.outputs or self._letter_logs or is_time_set:
            return self.logs.copied_ms
        # A Spark job leaves no time in the logs. The table is at least as new as its checkpoint.
        commit_times = [batch.committed_ms or 0 for batch in self.checkpoint.committed]
        return max([self.logs.copied_ms, *commit_times])

    @property
    def _is_cut_by_client_time(self) -> bool:
        return not all(first.is_broker_time for first in self._first_writes.values())

    def _allow_for_lag(self, moments: Moments) -> Moments:
        """An output with the timestamp of its input was written only when the pipeline reached that input."""
        if not self._is_cut_by_client_time or self.earlier.run_id:
            return moments
        later = self.logs.find_offsets_after(self.inputs, self._cut_ms - 1)
        rows = self._read_progress({key: offset + 1 for key, offset in later.items()}, moments)
        reached_ms = max((row.passed_start_ms or 0 for row in rows.values()), default=0)
        return moments._replace(cut_ms=max(moments.cut_ms, reached_ms - 1))

    def _read_progress(
        self, starts: dict[Partition, int], moments: Moments
    ) -> dict[Partition, Progress]:
        if self.checkpoint is None:
            return read_commits(self.logs.facts, self.entry.name, starts, moments)
        return read_batches(
            self.logs,
            self.checkpoint,
            starts,
            moments,
            is_table=not (self.outputs or self._letter_logs),
        )

    def _cover_input(self, log: Log, *, is_whole: bool) -> LogWindow:
        earlier_due = self.get_earlier_due(log)
        owed_from = self.find_start(log)
        first_read = self._find_first_read(log, is_whole=is_whole)
        first_due = first_read
        due_end = max(min(self.find_passed(log), log.stable_end), earlier_due)
        if self.offsets:
            first_due = max(first_read, due_end if owed_from is None else min(owed_from, due_end))
        elif is_whole and self.is_output_cut:
            first_due = max(first_read, min(self._find_uncut(log), due_end))
            if first_due > earlier_due:
                owed_from = None  # A delivered record has to confirm what the clocks say.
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
        )

    def _find_first_read(self, log: Log, *, is_whole: bool) -> int:
        if self.entry.compares_ids:
            return log.start if is_whole else self.get_earlier_due(log)
        if self.entry.upserts:
            return log.readable_start  # Compaction leaves the newest record of each key.
        first_read = log.start
        if log.key in self.earlier.inputs:
            # An earlier night may have stored the batches that retention has removed since.
            first_read = min(first_read, self.get_earlier_due(log))
        return max(first_read, log.stored_start)

    def _find_uncut(self, log: Log) -> int:
        """Returns an input offset from which retention and compaction have left all output."""
        progress = self.progress.get(log.key)
        earlier = self.earlier.inputs.get(log.key)
        offset = log.end if not progress or progress.uncut_offset is None else progress.uncut_offset
        earlier_due = self.get_earlier_due(log)
        if earlier and self._moments.cut_ms + self.entry.max_delay <= self.earlier.copied_ms:
            # The deleted output belongs to input that was due in the earlier run.
            offset = min(offset, earlier_due)
        elif earlier and self._cut_ms <= self.earlier.copied_ms:
            # It belongs at least to input that the earlier run has seen.
            offset = min(offset, earlier.end_offset or log.end)
        if self._is_cut_by_client_time:
            # The output may carry the timestamps of its input, unless it is newer than all input.
            later = self.logs.find_offsets_after(self.inputs, self._cut_ms - 1)
            offset = max(offset, later.get(log.key, log.end if later else 0))
        is_settled = earlier and self.earlier.is_complete and not earlier.lost_count
        return max(offset, earlier_due) if is_settled else offset

    def _cover_output(self, log: Log, *, is_whole: bool) -> LogWindow:
        state = self.earlier.outputs.get(log.key) if self.earlier.is_complete else None
        first_read = max(log.start, state.resume_offset if state and not is_whole else 0)
        first_due = max(log.start, state.due_offset if state else 0)
        return LogWindow(
            replica_id=log.replica_id,
            topic=log.topic,
            partition=log.partition,
            read=range(first_read, log.end),
            due=range(first_due, max(first_due, log.stable_end)),
            by=self.entry.by.output if self.entry.by else "",
        )
