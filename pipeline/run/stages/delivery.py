"""Compares the input of each declared pipeline, and the sends of each declared producer, with its output."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from operator import attrgetter

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.pipelines.aborted_outputs import add_aborted_outputs
from pipeline.applications.by_id.account.pipelines.awaited_records import AwaitedRecords
from pipeline.applications.by_id.account.pipelines.carried_losses import carry_losses
from pipeline.applications.by_id.account.pipelines.compacted_repeats import find_compacted_repeats
from pipeline.applications.by_id.account.pipelines.excused_outputs import find_unexcused_loss
from pipeline.applications.by_id.account.pipelines.excuses import excuse_losses, may_have_excuses
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.pipelines.known_repeats import (
    hand_on_repeats,
    select_own_repeats,
    select_ready,
)
from pipeline.applications.by_id.account.pipelines.open_outputs import find_foreign_transactions
from pipeline.applications.by_id.account.pipelines.trials import (
    FailedTrials,
    add_doubts,
    find_failed_trials,
)
from pipeline.applications.by_id.account.pipelines.wrong_declarations import require_match
from pipeline.applications.by_id.account.results.input_counts import InputCounter
from pipeline.applications.by_id.account.results.rows import (
    FaultCounts,
    describe_pipeline,
    list_rows,
)
from pipeline.applications.by_id.account.sends.check import SendCheck, SendResult
from pipeline.applications.by_id.account.tables.awaited_rows import find_unkept_rows
from pipeline.applications.by_id.account.tables.missing_rows import explain_missing_rows
from pipeline.applications.by_id.account.tables.older_rows import OlderRows, check_older_rows
from pipeline.applications.by_id.account.tables.table_identity import add_identity
from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.match.comparison import compare
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.earlier import open_tables
from pipeline.applications.by_id.read.positions.asked_positions import list_asked
from pipeline.applications.by_id.read.tables.tables import WrongTable, are_pinned
from pipeline.applications.by_id.read.topics.logs import OpenTransaction, PipelineLogs
from pipeline.model.delivery import Delivery
from pipeline.model.grouping import group_rows
from pipeline.run.steps.second_read import find_lost_logs, hide_payloads
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.record_reader import make_hash_key
from pipeline.silver.run import ActiveRun
from pipeline.spark.session import mute_log
from pipeline.spark.tuning import allow_older_versions, tune_for_tables
from pipeline.spark.unions import unite
from pipeline.spark_compat import silence_query_log
from pipeline.storage.tables.cluster_failures import needs_new_rows
from pipeline.storage.tables.job_names import JobThreads, name_subject
from pipeline.storage.tables.kept_rows import watch_records
from pipeline.storage.tables.spark_reader import to_frame
from schemas.delivery import (
    DEAD_LETTER,
    DELIVERY,
    DELIVERY_OUTPUT,
    DELIVERY_RANGE,
    TABLES,
    DeliveryObstacle,
)
from schemas.positions import GROUP_POSITION
from schemas.sends import MISSING_SEND
from schemas.table import Table

STAGE = "comparing the inputs and outputs of pipelines"
REPEATED_STAGE = "comparing the pipelines again, because Spark has lost an executor"
_EXECUTORS_LOST = (
    "Spark lost executors during two attempts to compare it, and could not restore their rows. Run the audit "
    "again, if possible on executors that are not preempted"
)
_MAX_CUTS = 3
"""If the broker removes more output during each comparison, the pipeline ends with a doubt."""
_PIPELINES_AT_ONCE = 4
"""Spark plans the queries of a small table for longer than it runs them, and plans each on one core."""


def check_deliveries(run: ActiveRun, begin_stage: Callable[[str], None] = lambda _: None) -> None:
    """Needs the ledger. Without a pipeline, it starts no Spark job."""
    entries = run.config.pipelines
    if not entries:
        run.write_empty(*TABLES, MISSING_SEND, GROUP_POSITION)
        return
    begin_stage(STAGE)
    if run.config.stage == "detect" and any(entry.needs_payloads for entry in entries):
        run = hide_payloads(run, find_lost_logs(run, ["*"]))
    if any(entry.has_sql or (entry.locations and run.config.redact) for entry in entries):
        mute_log(run.spark)
    if _Stage(run).attempt():
        return
    begin_stage(REPEATED_STAGE)
    second = _Stage(run)
    if second.attempt():
        return
    # All pipelines share one plan. Those that Spark can compute again need not fail with the others.
    if second.unpinned and _Stage(run).attempt(given_up=second.unpinned):
        return
    last = _Stage(run)
    last.give_up(entries)
    last.write()


class _Stage:
    """One attempt to compare the pipelines.

    Attributes:
        unpinned: The pipelines that it has opened, and that have a table without a version to pin.
    """

    def __init__(self, run: ActiveRun) -> None:
        self.unpinned: list[DeclaredApplication] = []
        self._run = run
        self._logs = PipelineLogs(run.to_facts())
        self._hash_key = make_hash_key()
        # Each job that fetches payloads uses the whole rate.
        has_rate_limit = run.plan.payload_readers and run.config.cluster.max_bytes_per_second
        self._thread_count = 1 if has_rate_limit else _PIPELINES_AT_ONCE
        self._rows: list[Delivery] = []
        self._judgements: list[PipelineJudgement] = []
        self._producers: list[SendResult] = []
        self._ranges: list[DataFrame] = []
        self._with_merged_updates: set[PipelineJudgement] = set()
        self._with_unread_log: set[PipelineJudgement] = set()
        self._older_rows: dict[PipelineJudgement, OlderRows | None] = {}
        self._missing_before: dict[ranges.FaultKey, int] = {}
        self._failed_trials: dict[tuple[str, str], FailedTrials] = defaultdict(dict)
        self._cut_counts: Counter[tuple[str, str]] = Counter()
        self._foreign_transactions: dict[tuple[str, str], set[OpenTransaction]] = {}
        self._awaited: dict[PipelineJudgement, AwaitedRecords] = {}
        self._repeats: list[tuple[DeclaredApplication, DataFrame]] = []

    def attempt(self, given_up: Sequence[DeclaredApplication] = ()) -> bool:
        """Compares and writes. Returns False if kept rows were lost, and another attempt has to replace the tables."""
        entries = self._run.config.pipelines
        self.give_up([entry for entry in entries if entry in given_up])
        try:
            with watch_records():
                wanted = [entry for entry in entries if entry not in given_up]
                self.compare_sends([entry for entry in wanted if entry.producer])
                self.compare_all(self.plan([entry for entry in wanted if not entry.producer]))
                with name_subject("counting the results"):
                    self.write()
        except Exception as error:
            if needs_new_rows(error):
                return False
            raise
        return True

    def give_up(self, entries: Sequence[DeclaredApplication]) -> None:
        for entry in entries:
            self._add_obstacle(entry, DeliveryObstacle.EXECUTORS_LOST, _EXECUTORS_LOST)

    def compare_sends(self, entries: Sequence[DeclaredApplication]) -> None:
        with silence_query_log(), JobThreads(self._thread_count) as pool:
            checks = list(filter(None, pool.map(self._open_producer, entries)))
            with self._tune(is_large=any(check.is_large for check in checks)):
                self._producers = list(filter(None, pool.map(self._compare_producer, checks)))
        self._ranges += [own.ranges for own in self._producers if own.ranges is not None]

    def _open_producer(self, entry: DeclaredApplication) -> SendCheck | None:
        with self._note_obstacle(entry):
            check = SendCheck(self._run, self._logs, entry, self._hash_key)
            if not check.source.is_pinned:
                self.unpinned.append(entry)
            return check
        return None

    def _compare_producer(self, check: SendCheck) -> SendResult | None:
        with self._note_obstacle(check.entry):
            result = check.compare()
            if result.ranges is not None and result.row.repeated_count:
                self._repeats.append((check.entry, result.ranges))
            return result
        return None

    def plan(self, entries: Sequence[DeclaredApplication]) -> list[PipelineWindows]:
        # Both the log and the settings belong to the whole session, so no thread may change them.
        with silence_query_log(), JobThreads(self._thread_count) as pool:
            opened = list(filter(None, pool.map(self._open, entries)))
            is_large = any(own.is_large for own in opened)
            with self._tune(is_large=is_large):
                return list(filter(None, pool.map(self._read, opened)))

    def _open(self, entry: DeclaredApplication) -> PipelineWindows | None:
        with self._note_obstacle(entry):
            foreign = self._foreign_transactions.get(entry.key, ())
            windows = PipelineWindows(self._run, self._logs, entry, self._hash_key, foreign)
            if not are_pinned(windows.tables):
                self.unpinned.append(entry)
            for key, trial in self._failed_trials[entry.key].items():
                windows.timeline.limit_trials(key, trial.end_offset)
            return windows
        return None

    def _read(self, windows: PipelineWindows) -> PipelineWindows | None:
        with self._note_obstacle(windows.entry):
            windows.read()
            return windows
        return None

    def compare_all(self, waiting: list[PipelineWindows]) -> None:
        """A pipeline waits for those that may write repeats into its input."""
        while waiting:
            ready = select_ready(waiting)
            waiting = [own for own in waiting if own not in ready]
            undecided = self.compare(ready, may_continue=True)
            while undecided:
                undecided = self.compare(undecided, may_continue=False)

    def compare(
        self, pipelines: list[PipelineWindows], *, may_continue: bool
    ) -> list[PipelineWindows]:
        """Compares all pipelines in one plan. Returns those that need their whole logs, or other offsets."""
        if not pipelines:
            return []
        for own in pipelines:
            hand_on_repeats(own, self._repeats)
        is_whole = {own: not (may_continue and own.can_continue) for own in pipelines}
        requests = [own.make_request(is_whole=is_whole[own]) for own in pipelines]
        # The session is tuned for what the ingest has read, which may be far less.
        is_large = any(
            own.is_large and (own.tables or own.entry.selects_records or not may_continue)
            for own in pipelines
        )
        undecided = []
        to_plan = []
        proven = []
        with (
            self._tune(is_large=is_large),
            silence_query_log(),
            JobThreads(self._thread_count) as pool,
        ):
            with name_subject("matching the records"):
                result = ranges.keep_result(compare(self._run, requests, self._hash_key))
                totals = group_rows(ranges.collect_totals(result), attrgetter("request"))
            decisions = {}
            for number, own in enumerate(pipelines):
                judgement = PipelineJudgement(
                    own, requests[number], totals[number], is_whole=is_whole[own]
                )
                trials = self._failed_trials[own.entry.key]
                with self._note_obstacle(own.entry):
                    if self._cut_outputs(judgement) or self._skip_foreign_transactions(judgement):
                        to_plan.append(own.entry)
                    elif judgement.needs_whole_logs():
                        undecided.append(own)
                    elif failed := find_failed_trials(judgement, totals[number], trials):
                        trials.update(failed)
                        to_plan.append(own.entry)
                    else:
                        rows = result.where(F.col("request") == number)
                        decisions[judgement] = pool.submit(self._decide, judgement, rows)
        for judgement, decision in decisions.items():
            entry = judgement.windows.entry
            with self._note_obstacle(entry):
                proven += [(*entry.key, part) for part in decision.result()]
                self._judgements.append(judgement)
                if (repeats := select_own_repeats(self._run, judgement, result)) is not None:
                    self._repeats.append((entry, repeats))
        if proven:
            self._ranges.append(ranges.select_proven(result, proven))
        return undecided + self.plan(to_plan) if to_plan else undecided

    def _cut_outputs(self, judgement: PipelineJudgement) -> bool:
        """Leaves out the output of which only the headers are left. Returns whether there was any."""
        key = judgement.windows.entry.key
        starts = judgement.find_output_starts()
        if not starts or self._cut_counts[key] == _MAX_CUTS:
            return False
        self._cut_counts[key] += 1
        for partition, start in starts.items():
            self._logs.raise_start(partition, start)
        return True

    def _skip_foreign_transactions(self, judgement: PipelineJudgement) -> bool:
        """Notes the open transactions of other producers, so that they keep nothing pending. Returns whether any do."""
        key = judgement.windows.entry.key
        if key in self._foreign_transactions:
            return False
        self._foreign_transactions[key] = find_foreign_transactions(
            self._run, judgement, self._hash_key
        )
        return bool(self._foreign_transactions[key])

    @contextmanager
    def _tune(self, *, is_large: bool) -> Iterator[None]:
        spark = self._run.spark
        with allow_older_versions(spark), tune_for_tables(spark) if is_large else nullcontext():
            yield

    def _decide(self, judgement: PipelineJudgement, result: DataFrame) -> list[ranges.ProvenPart]:
        """Takes the pipeline's rows of the comparison. Keeps the losses that need more, and returns the rest."""
        judgement.decide()
        unexcused = find_unexcused_loss(judgement, result)
        judgement.unexcused_counts = unexcused.counts if unexcused else {}
        missing = explain_missing_rows(self._run, judgement, result, self._hash_key)
        try:
            require_match(judgement)
        except NotComparable:
            # A table that once had the rows is the right one.
            if missing is None or not missing.has_removed_rows():
                raise
        self._older_rows[judgement] = check_older_rows(self._run, judgement, self._hash_key)
        if (missing and missing.has_merged_updates) or judgement.may_hide_lost_updates():
            self._with_merged_updates.add(judgement)
        windows = judgement.windows
        lost = missing.ranges if missing else None
        if may_have_excuses(windows):
            losses = [
                (*windows.entry.key, part)
                for part in judgement.proven
                if part.total.fate == RecordFault.LOST
            ]
            if lost is None and losses:
                lost = ranges.select_proven(result, losses)
            if lost is not None:
                lost = excuse_losses(self._run, windows, lost)
        self._awaited[judgement] = AwaitedRecords(judgement, result)
        other_faults = (
            unexcused.ranges if unexcused else None,
            self._awaited[judgement].describe_losses(self._run),
            find_unkept_rows(self._run, judgement),
            carry_losses(self._run, judgement, result),
            find_compacted_repeats(judgement, result),
        )
        self._ranges += [own for own in other_faults if own is not None]
        if lost is None:
            return judgement.proven
        if missing and missing.is_log_unread:
            self._with_unread_log.add(judgement)
        self._ranges.append(lost)
        return [part for part in judgement.proven if part.total.fate != RecordFault.LOST]

    def write(self) -> None:
        # A night's session is tuned for its new batches, but the headers of all nights are counted.
        is_large = self._logs.facts.is_continued and any(
            own.windows.is_large and own.is_whole for own in self._judgements
        )
        with self._tune(is_large=is_large), JobThreads(1) as pool:
            counter = pool.submit(InputCounter, self._run, self._judgements)
            faults = self._write_ranges()
        letters = [own.windows.dead_letters for own in self._judgements]
        self._write_united([own.rows for own in letters if own], DEAD_LETTER)
        missing = [own.missing for own in self._producers if own.missing is not None]
        self._write_united(missing, MISSING_SEND)
        rows = sorted(self._rows, key=attrgetter("group_id", "output"))
        rows += [own.row for own in self._producers]
        for own in self._judgements:
            own_rows = list_rows(
                own,
                faults,
                counter=counter.result(),
                missing_before=self._missing_before,
                has_merged_updates=own in self._with_merged_updates,
                is_log_unread=own in self._with_unread_log,
                older_rows=self._older_rows[own],
                awaited=self._awaited[own],
            )
            own_rows = add_identity(own, own_rows)
            own_rows = add_aborted_outputs(self._run, own, own_rows, self._hash_key)
            rows += add_doubts(own, own_rows, self._failed_trials[own.windows.entry.key])
        self._run.write_rows(list(map(attrgetter(*DELIVERY.names), rows)), DELIVERY)
        states = [state for own in self._judgements for state in own.list_output_states()]
        states += [state for own in self._producers for state in own.outputs]
        self._run.write_rows(states, DELIVERY_OUTPUT)
        groups = sorted(self._run.config.declared_groups)
        asked = [row for group in groups for row in list_asked(self._logs, group)]
        self._run.write_rows(asked, GROUP_POSITION)

    def _write_united(self, parts: list[DataFrame], table: Table) -> None:
        if parts:
            self._run.write(unite(parts), table)
        else:
            self._run.write_rows([], table)

    def _write_ranges(self) -> FaultCounts:
        run = self._run
        by_run = group_rows(self._judgements, attrgetter("windows.earlier.run_id"))
        for run_id, judgements in by_run.items():
            if run_id and (scan := open_tables(run, run_id).scan(DELIVERY_RANGE)).files:
                parts = [part for own in judgements for part in own.list_carried()]
                moved = [
                    own.earlier.read(run, own.entry, DELIVERY_RANGE)
                    for own in map(attrgetter("windows"), judgements)
                    if own.earlier.stored_key != own.entry.key
                ]
                earlier = unite([to_frame(run.spark, scan), *moved])
                self._ranges.append(ranges.select_carried(earlier, parts))
                if recounted := [part for own in judgements for part in own.list_recounted()]:
                    self._missing_before |= ranges.count_missing_from(earlier, recounted)
        if not self._ranges:
            run.write_rows([], DELIVERY_RANGE)
            return {}
        run.write(
            ranges.merge_ranges(unite(self._ranges)),
            DELIVERY_RANGE,
        )
        stored = run.read(DELIVERY_RANGE)
        counts = ranges.count_faults(stored)
        if any(key.effect == RecordFault.CHANGED for key in counts):
            counts |= ranges.count_changed(stored)
        return counts

    @contextmanager
    def _note_obstacle(self, entry: DeclaredApplication) -> Iterator[None]:
        """One pipeline that cannot be compared does not stop the others. Its jobs have its place in the settings."""
        try:
            with name_subject(f"applications.{self._run.config.applications.index(entry)}"):
                yield
        except (NotComparable, WrongTable) as error:
            self._add_obstacle(entry, error.obstacle, str(error))

    def _add_obstacle(
        self, entry: DeclaredApplication, obstacle: DeliveryObstacle, text: str
    ) -> None:
        row = describe_pipeline(self._logs, entry)
        self._rows.append(row._replace(obstacle=obstacle, obstacle_text=text))
