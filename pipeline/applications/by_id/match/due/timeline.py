"""Decides by the times of its commits and outputs which records of a pipeline are settled.

A group with a `max_delay` of 5 minutes makes plain commits. Its logs are copied at 12:00, when its input holds
offsets 0 to 99:

    commit at   offset
    11:40       40
    11:50       70      the last commit before `Moments.due_ms`, which is 11:55
    11:58       90

All 100 offsets are *read*, but only 0 to 69 are *due*: if one of those has no output, it is lost. The others are
*pending*, and only explain the output that has arrived already. Three things change that:

* If the group commits in the transactions that write its output, no output can come later. Then 0 to 89 are due.
* If the output has a transaction of the pipeline that has been open since 11:50, that time replaces 12:00. Then 0 to
  39 are due.
* If retention has removed the output up to 11:30, the output is *cut*. Then the output of 0 to 39 may be gone,
  because the commit of offset 40 is the first that is more than `max_delay` later. `accounting.py` decides about those.
"""

from collections.abc import Collection, Sequence
from functools import cached_property

from pipeline.applications.by_id.read.declared_logs import DeclaredLogs
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.positions.progress import (
    Moments,
    Progress,
    read_batches,
    read_commits,
    trace_answers,
)
from pipeline.applications.by_id.read.topics.logs import FirstWrite, Log, OpenTransaction
from pipeline.model.keys import Partition
from pipeline.replay.log_coverage import ALWAYS, NEVER
from schemas.delivery import DeliveryObstacle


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


class Timeline:
    """Relates the offsets of one pipeline to the times at which its logs were cut and copied.

    Attributes:
        progress: How far the pipeline had read each input at the `Moments`.
        open_transactions: Those in its outputs that may be its own.
    """

    def __init__(
        self,
        declared: DeclaredLogs,
        earlier: EarlierRun,
        foreign_transactions: Collection[OpenTransaction] = (),
        cut_ms: int | None = None,
    ) -> None:
        """With `cut_ms`, only the output from before that time counts as removed."""
        self._declared = declared
        self._earlier = earlier
        self._logs = declared.logs
        self._entry = declared.entry
        self._checkpoint = declared.checkpoint
        self._inputs = declared.inputs
        self._outputs = declared.outputs
        self._config = declared.logs.facts.config
        self._foreign_transactions = foreign_transactions
        self.open_transactions = [
            own
            for log in self._outputs
            for own in self._logs.list_open(log)
            if own not in foreign_transactions
        ]
        self._first_writes = self._find_first_writes([log for log in self._outputs if log.start])
        last_cut_ms = max((self.find_cut_ms(log) or NEVER for log in self._outputs), default=NEVER)
        self._cut_ms = last_cut_ms if cut_ms is None else cut_ms
        starts = {log.key: log.start for log in self._inputs}
        self._moments = self._compute_moments()
        self.progress = self._read_progress(starts, self._allow_for_lag(self._moments))
        self._trial_ends = self._find_trial_ends()
        has_cut_trial = self.has_asked_positions and self.is_output_cut and not earlier.run_id
        self._trial_starts = dict(self._written_after_cut) if has_cut_trial else {}

    @property
    def has_asked_positions(self) -> bool:
        return self._declared.asked_positions is not None

    @property
    def has_trials(self) -> bool:
        return bool(self._trial_ends or self._trial_starts)

    @property
    def is_output_cut(self) -> bool:
        return self._cut_ms != NEVER

    def find_passed(self, log: Log, *, is_proven: bool = False) -> int:
        """Returns the offset that the pipeline had passed by `Moments.due_ms`, or by `proven_ms`.

        The first includes the records that are compared on trial.
        """
        passed = self._find_position(log, is_proven=is_proven)
        return passed if is_proven else max(passed, self._trial_ends.get(log.key, 0))

    def find_young_trial(self, log: Log) -> range:
        """Returns the offsets that are due only by their timestamps. See `trials`."""
        start = max(self._find_position(log), self._earlier.get_due_offset(log))
        return range(start, self._trial_ends.get(log.key, 0))

    def find_cut_trial(self, log: Log) -> range:
        """Returns the offsets of which only their timestamps suggest that their output is left."""
        if log.key not in self._trial_starts:
            return range(0)
        return range(self._trial_starts[log.key], self._find_certainly_uncut(log))

    def limit_trials(self, key: Partition, end_offset: int) -> None:
        """Ends the cut trial of a partition, and shortens its young one."""
        self._trial_starts.pop(key, None)
        self._trial_ends[key] = min(self._trial_ends.get(key, 0), end_offset)

    def _find_trial_ends(self) -> dict[Partition, int]:
        if self.has_asked_positions:
            return self._find_ends_of_old_input()
        if self._checkpoint and self._checkpoint.has_times_of_copy and self._outputs:
            # Such files show only when a batch began, and not when it ended.
            begun = [
                batch
                for batch in self._checkpoint.committed
                if batch.planned_ms <= self._moments.due_ms
            ]
            ends = begun[-1].end_offsets if begun else {}
            return {
                key: min(ends.get(key, 0), progress.position)
                for key, progress in self.progress.items()
            }
        return {}

    def _find_ends_of_old_input(self) -> dict[Partition, int]:
        young = [
            log
            for log in self._inputs
            if log.key in self.progress
            and self._find_position(log) < self.progress[log.key].position
        ]
        later = self._logs.find_offsets_after(young, self._moments.due_ms)
        ends = {
            log: min(later.get(log.key, log.end), self.progress[log.key].position) for log in young
        }
        return {log.key: end for log, end in ends.items() if end > log.start}

    def _find_position(self, log: Log, *, is_proven: bool = False) -> int:
        progress = self.progress.get(log.key)
        earlier = self._earlier.inputs.get(log.key)
        if progress is None:
            return 0
        offset = progress.proven_offset if is_proven else progress.due_offset
        time_ms = self._moments.proven_ms if is_proven else self._moments.due_ms
        if earlier and (earlier.position_ms or ALWAYS) <= time_ms:
            # Each new copy of a checkpoint can give its last batch a later time.
            is_same_batch = self._checkpoint and earlier.position == progress.position
            if offset is None or is_same_batch:
                offset = earlier.position
        return min(offset or 0, progress.position)

    def find_unread_at(self, time_ms: int) -> dict[Partition, int]:
        """Returns offsets from which no record can have been in the output at some time, where that is known."""
        time_ms += self._config.clock_skew_ms
        if self._checkpoint is None:
            moments = self._moments._replace(cut_ms=time_ms + self._entry.max_delay)
            rows = self._read_progress({log.key: log.start for log in self._inputs}, moments)
            return {
                key: row.uncut_offset for key, row in rows.items() if row.uncut_offset is not None
            }
        batches = self._checkpoint.committed
        begun = [batch for batch in batches if batch.planned_ms <= time_ms] or batches[:1]
        ends = begun[-1].end_offsets if begun else {}
        return {Partition(*key): offset for key, offset in ends.items()}

    def find_cut_ms(self, log: Log) -> int | None:
        """Returns a time before which all records that an output has lost were written."""
        if not log.start:
            return None
        first_ms = self.date_first_records([log]).get(log.replica_id)
        return self._earlier.date_cut(log, self._logs.copied_ms, first_ms)

    def date_first_records(
        self, logs: Sequence[Log], *, trusts_client: bool = False
    ) -> dict[int, int]:
        """Returns by replica id when the record at the start of some outputs was written, where that is known.

        The pipeline's timestamps may be old times of its events. After retention, the first record that has arrived
        confirms them. The cleaner also leaves older records, so only `trusts_client` lets them date its checkpoint.
        """
        writes = self._first_writes
        if not set(logs) <= set(self._outputs):
            writes = self._find_first_writes(logs)
        return {
            log.replica_id: first.time_ms
            for log in logs
            if (first := writes.get(log.replica_id))
            and (first.is_broker_time or trusts_client or log.start == log.readable_start)
        }

    def _find_first_writes(self, logs: Sequence[Log]) -> dict[int, FirstWrite]:
        writes = self._logs.find_first_writes(logs).values()
        return {own.replica_id: own for own in writes if own.is_reliable(self._entry.max_delay)}

    def may_hold_pending(self, until_ms: int) -> bool:
        """Whether output from before this time can be that of a pending record."""
        margin_ms = self._moments.cut_ms - self._cut_ms
        return until_ms + margin_ms >= self._moments.due_ms

    def find_written_after(self, time_ms: int) -> dict[Partition, int]:
        """Returns the input offsets from which all output was written after some time."""
        timeline = self
        if time_ms != self._cut_ms:
            timeline = Timeline(self._declared, self._earlier, self._foreign_transactions, time_ms)
        return {log.key: timeline._find_certainly_uncut(log) for log in self._inputs}

    def find_uncut(self, log: Log) -> int:
        """Returns an input offset from which retention and compaction have left all output, or a trial begins."""
        return min(self._find_certainly_uncut(log), self._trial_starts.get(log.key, ALWAYS))

    def _find_certainly_uncut(self, log: Log) -> int:
        progress = self.progress.get(log.key)
        earlier = self._earlier.inputs.get(log.key)
        offset = log.end if not progress or progress.uncut_offset is None else progress.uncut_offset
        earlier_due = self._earlier.get_due_offset(log)
        was_due = self._moments.cut_ms + self._entry.max_delay <= self._earlier.copied_ms
        if self.has_asked_positions and self._do_timestamps_show_cut:
            offset = min(offset, self._written_after_cut[log.key])
        # After a failed trial, the earlier run has left old input pending.
        if (
            earlier
            and was_due
            and not (self.has_asked_positions or earlier.obstacle == DeliveryObstacle.NOT_DUE)
        ):
            # The deleted output belongs to input that was due in the earlier run.
            offset = min(offset, earlier_due)
        elif self._cut_ms <= self._earlier.copied_ms:
            # It belongs at least to input that the earlier run has seen.
            offset = min(offset, self._find_earlier_end(log))
        if self._is_cut_by_client_time:
            # The output may carry the timestamps of its input, unless it is newer than all input.
            later = self._logs.find_offsets_after(self._inputs, self._cut_ms - 1)
            offset = max(offset, later.get(log.key, log.end if later else 0))
        is_settled = earlier and self._earlier.is_complete and not earlier.has_losses
        return max(offset, earlier_due) if is_settled else offset

    def _find_earlier_end(self, log: Log) -> int:
        """Returns an offset that an input had not exceeded in the earlier run."""
        earlier = self._earlier.inputs.get(log.key)
        if earlier and earlier.end_offset is not None:
            return earlier.end_offset
        is_new = self._earlier.is_added(log.key) and log.key not in self._earlier.all_inputs
        return 0 if is_new else log.end

    @cached_property
    def _written_after_cut(self) -> dict[Partition, int]:
        """No answer may be as old as the cut. But a record cannot have been read before it was written."""
        return self._logs.find_ends_at(self._inputs, self._moments.cut_ms)

    @cached_property
    def _do_timestamps_show_cut(self) -> bool:
        """They do not if a producer's clock is ahead, or if the cut may have the time of another, lagging input."""
        if self._is_cut_by_client_time and len(self._inputs) > 1:
            return False
        asked = (self._declared.asked_positions or {}).values()
        fetched_ms = max((points[-1].time_ms for points in asked), default=0)
        return not self._logs.find_offsets_after(
            self._inputs, fetched_ms + self._config.clock_skew_ms
        )

    def find_explained_outputs(self, log: Log, *, margin_ms: int) -> range:
        """Returns the offsets of an output whose input must be in the copy: neither deleted, nor too new.

        An output may carry the timestamp of its input, so it can look older than it is. The margin allows for that.
        """
        return range(self._find_first_explained(log), self._find_explained_end(log, margin_ms))

    def _find_first_explained(self, output: Log) -> int:
        """Returns the first offset that is too new to be the output of deleted input."""
        cut_inputs = [log for log in self._inputs if log.start]
        if not cut_inputs:
            return 0
        passed_ms = max(map(self._find_passed_start_ms, cut_inputs))
        return self._find_first_after_delay(output, passed_ms)

    def find_older_end(self, output: Log) -> int:
        """Returns the offset below which an output may be that of input which retention has deleted.

        Such a record may have had the id of one that is left, which then looks repeated.
        """
        read = (log for log in self._inputs if log.key in self.progress)
        cut_inputs = [log for log in read if 0 < log.readable_start == log.start]
        if not cut_inputs:
            return 0
        # If the cleaner has removed the commits of that time, the first record that is left has to date the cut.
        undated = [log for log in cut_inputs if self.progress[log.key].first_offset >= log.start]
        firsts = self._logs.find_first_writes(undated)
        written_ms = {replica_id: first.time_ms for replica_id, first in firsts.items()}
        passed_ms = max(
            min(self._find_passed_start_ms(log), written_ms.get(log.replica_id, ALWAYS))
            for log in cut_inputs
        )
        return self._find_first_after_delay(output, passed_ms)

    def _find_first_after_delay(self, output: Log, passed_ms: int) -> int:
        """Returns the first offset that is too new for the input which the pipeline had passed at some time."""
        written_ms = passed_ms + self._config.clock_skew_ms + self._entry.max_delay
        return self._logs.find_offsets_after(self._outputs, written_ms).get(output.key, output.end)

    def _find_explained_end(self, output: Log, margin_ms: int) -> int:
        """Returns the first offset whose input may have been written after the inputs were copied."""
        reached_ms = min(log.reached_ms for log in self._inputs)
        if reached_ms == ALWAYS:
            return output.end
        settled_ms = reached_ms - self._config.clock_skew_ms - margin_ms
        end = self._logs.find_offsets_after(self._outputs, settled_ms).get(output.key)
        if end is None:
            end = output.end if output.is_final or not margin_ms else 0
        state = self._earlier.outputs.get(output.key)
        if state and self._earlier.copied_ms < self._logs.copied_ms:
            return max(end, state.end_offset)
        return end

    def _find_passed_start_ms(self, log: Log) -> int:
        """Returns a time by which the pipeline had passed all records that an input has lost."""
        progress = self.progress.get(log.key)
        earlier = self._earlier.inputs.get(log.key)
        times = [progress.passed_start_ms if progress else None]
        if earlier and (earlier.position or 0) >= log.start:
            times.append(earlier.position_ms)
        return min(filter(None, times), default=ALWAYS)

    def _compute_moments(self) -> Moments:
        is_exact = self._checkpoint is None and self._declared.read_graph().writes_directly(
            self._entry.name, self._entry.output_topics
        )
        return choose_moments(
            copied_ms=self._find_copied_ms(),
            reached_ms=min((log.reached_ms for log in self._outputs), default=ALWAYS),
            open_since_ms=min((own.time_ms for own in self.open_transactions), default=ALWAYS),
            cut_ms=self._cut_ms,
            delay_ms=self._entry.max_delay,
            skew_ms=self._config.clock_skew_ms,
            is_exact=is_exact,
        )

    def _find_copied_ms(self) -> int:
        is_time_set = self._config.copy_started_ms or self._config.as_of_ms
        if self._checkpoint is None or self._outputs or self._declared.letter_logs or is_time_set:
            return self._logs.copied_ms
        # A Spark job leaves no time in the logs. The table is at least as new as its checkpoint.
        commit_times = [batch.committed_ms or 0 for batch in self._checkpoint.committed]
        return max([self._logs.copied_ms, *commit_times])

    @property
    def _is_cut_by_client_time(self) -> bool:
        return not all(first.is_broker_time for first in self._first_writes.values())

    def _allow_for_lag(self, moments: Moments) -> Moments:
        """An output with the timestamp of its input was written only when the pipeline reached that input."""
        if not self._is_cut_by_client_time or self._earlier.run_id:
            return moments
        later = self._logs.find_offsets_after(self._inputs, self._cut_ms - 1)
        # A record that is far newer than the first output is not its input, which may have been deleted.
        far = self._logs.find_offsets_after(self._inputs, self._cut_ms + self._entry.max_delay)
        starts = {
            key: offset if far.get(key) == offset else offset + 1 for key, offset in later.items()
        }
        rows = self._read_progress(starts, moments)
        reached_ms = max((row.passed_start_ms or 0 for row in rows.values()), default=0)
        return moments._replace(cut_ms=max(moments.cut_ms, reached_ms - 1))

    def _find_whole_since_ms(self) -> int:
        """Returns a time from which it certainly wrote to its present output topics."""
        return max((log.created_ms for log in self._outputs), default=NEVER)

    def _read_progress(
        self, starts: dict[Partition, int], moments: Moments
    ) -> dict[Partition, Progress]:
        if (asked := self._declared.asked_positions) is not None:
            return {
                key: trace_answers(key, asked[key], start, moments)
                for key, start in starts.items()
                if key in asked
            }
        if self._checkpoint is None:
            return read_commits(
                self._logs,
                self._entry.name,
                starts,
                moments,
                whole_since_ms=self._find_whole_since_ms(),
            )
        return read_batches(
            self._logs,
            self._checkpoint,
            starts,
            moments,
            is_table=not (self._outputs or self._declared.letter_logs),
        )
