"""Compares the input of each declared pipeline, and the sends of each declared producer, with its output."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from enum import Enum, auto
from functools import partial
from itertools import chain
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
    list_turns,
    select_own_repeats,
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
from pipeline.applications.by_id.account.sends.producers import Producers, SendResults
from pipeline.applications.by_id.account.tables.awaited_rows import find_unkept_rows
from pipeline.applications.by_id.account.tables.missing_rows import explain_missing_rows
from pipeline.applications.by_id.account.tables.older_rows import OlderRows, check_older_rows
from pipeline.applications.by_id.account.tables.table_identity import add_identity
from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.match.comparison import compare, describe_reader
from pipeline.applications.by_id.match.decoding import Decoded, Reader, decode_logs
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.earlier import open_tables
from pipeline.applications.by_id.read.positions.asked_positions import list_asked
from pipeline.applications.by_id.read.tables.tables import WrongTable, are_pinned
from pipeline.applications.by_id.read.topics.logs import OpenTransaction, PipelineLogs
from pipeline.applications.by_id.request import Request
from pipeline.model.delivery import Delivery
from pipeline.model.grouping import group_rows
from pipeline.run.steps.second_read import find_lost_logs, hide_payloads
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.record_reader import make_hash_key
from pipeline.silver.run import ActiveRun
from pipeline.spark.session import mute_log
from pipeline.spark.tuning import tune_for_comparison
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


class _Again(Enum):
    """How a pipeline has to be compared again."""

    WITH_WHOLE_LOGS = auto()
    WITH_OTHER_OFFSETS = auto()


class _Stage:
    """One attempt to compare the pipelines."""

    def __init__(self, run: ActiveRun) -> None:
        self._unpinned: list[DeclaredApplication] = []
        self._run = run
        self._logs = PipelineLogs(run.to_facts())
        self._hash_key = make_hash_key()
        # Each job that fetches payloads uses the whole rate.
        has_rate_limit = run.plan.payload_readers and run.config.cluster.max_bytes_per_second
        self._thread_count = 1 if has_rate_limit else _PIPELINES_AT_ONCE
        self._rows: list[Delivery] = []
        self._judgements: list[PipelineJudgement] = []
        self._producers = Producers(
            run,
            self._logs,
            self._hash_key,
            note_obstacle=self._note_obstacle,
            map_declarations=self._map,
        )
        self._sends = SendResults()
        self._decoded: list[Decoded] = []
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

    @property
    def unpinned(self) -> list[DeclaredApplication]:
        """The declarations that it has opened, and that have a table or a file which Spark cannot read again."""
        return self._producers.list_unpinned() + self._unpinned

    def attempt(self, given_up: Sequence[DeclaredApplication] = ()) -> bool:
        """Compares and writes. Returns False if kept rows were lost, and another attempt has to replace the tables."""
        entries = self._run.config.pipelines
        self.give_up([entry for entry in entries if entry in given_up])
        try:
            with watch_records():
                self._compare_all([entry for entry in entries if entry not in given_up])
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

    def _map[Item, Result](
        self, work: Callable[[Item], Result], items: Iterable[Item]
    ) -> list[Result]:
        return self._logs.queries.map(work, items, at_once=self._thread_count)

    def _compare_all(self, entries: Sequence[DeclaredApplication]) -> None:
        """Producers come first, and a pipeline waits for those that may write repeats into its input."""
        producers = self._producers
        # Both the log and the settings belong to the whole session, so no thread may change them.
        with silence_query_log():
            producers.open([entry for entry in entries if entry.producer])
            producers.read_sources()
            turns = list_turns(self._plan([entry for entry in entries if not entry.producer]))
            if readers := producers.list_readers():
                requests = [self._make_requests(own, may_continue=True) for own in turns]
                turns = list(map(list, requests))
                parcels = self._decode(readers, requests)
                with name_subject("comparing the sends"):
                    self._sends = producers.compare(parcels)
                self._ranges += self._sends.ranges
                self._repeats += self._sends.repeats
            for pipelines in turns:
                undecided = self._compare(pipelines, may_continue=True)
                while undecided:
                    undecided = self._compare(undecided, may_continue=False)

    def _decode(
        self, readers: dict[int, Reader], turns: list[dict[PipelineWindows, Request]]
    ) -> DataFrame:
        """Decodes the logs for the producers, and with them for the first comparison of each pipeline."""
        of_turns = {
            number: describe_reader(self._run, list(requests.values()))
            for number, requests in enumerate(turns, max(readers) + 1)
        }
        with name_subject("decoding the records"):
            parcels = decode_logs(self._run, readers | of_turns, self._hash_key)
        self._decoded = [
            Decoded(reader, parcels.where(F.col("reader") == number).drop("reader"))
            for number, reader in of_turns.items()
        ]
        return parcels

    def _plan(self, entries: Sequence[DeclaredApplication]) -> list[PipelineWindows]:
        opened = list(filter(None, self._map(self._open, entries)))
        with self._tune(is_large=any(own.is_large for own in opened)):
            return list(filter(None, self._map(self._read_tables, opened)))

    def _open(self, entry: DeclaredApplication) -> PipelineWindows | None:
        with self._note_obstacle(entry):
            foreign = self._foreign_transactions.get(entry.key, ())
            windows = PipelineWindows(self._run, self._logs, entry, self._hash_key, foreign)
            if not are_pinned(windows.tables):
                self._unpinned.append(entry)
            for key, trial in self._failed_trials[entry.key].items():
                windows.timeline.limit_trials(key, trial.end_offset)
            return windows
        return None

    def _read_tables(self, windows: PipelineWindows) -> PipelineWindows | None:
        with self._note_obstacle(windows.entry):
            windows.read_tables()
            return windows
        return None

    def _make_requests(
        self, pipelines: list[PipelineWindows], *, may_continue: bool
    ) -> dict[PipelineWindows, Request]:
        """Leaves out the pipelines that cannot be compared."""

        def make_request(windows: PipelineWindows) -> Request | None:
            with self._note_obstacle(windows.entry):
                hand_on_repeats(windows, self._repeats)
                windows.select_input(may_continue=may_continue)
                return windows.make_request(is_whole=bool(windows.is_whole))
            return None

        with self._tune(is_large=any(own.is_large for own in pipelines)):
            requests = self._map(make_request, pipelines)
        return {own: request for own, request in zip(pipelines, requests, strict=True) if request}

    def _compare(
        self, pipelines: list[PipelineWindows], *, may_continue: bool
    ) -> list[PipelineWindows]:
        """Compares all pipelines in one plan. Returns those that need their whole logs, or other offsets."""
        requests = self._make_requests(pipelines, may_continue=may_continue)
        if not requests:
            return []
        # The session is tuned for what the ingest has read, which may be far less.
        is_large = any(
            own.is_large and (own.tables or own.entry.selects_records or not may_continue)
            for own in requests
        )
        with self._tune(is_large=is_large):
            with name_subject("matching the records"):
                rows = compare(self._run, list(requests.values()), self._hash_key, self._decoded)
                result = ranges.keep_result(rows)
                totals = group_rows(ranges.collect_totals(result), attrgetter("request"))
            judgements = [
                PipelineJudgement(own, request, totals[number], is_whole=bool(own.is_whole))
                for number, (own, request) in enumerate(requests.items())
            ]
            are_cut = list(map(self._cut_outputs, judgements))

            def judge(number: int) -> _Again | list[ranges.ProvenPart] | None:
                if are_cut[number]:
                    return _Again.WITH_OTHER_OFFSETS
                own_rows = result.where(F.col("request") == number)
                return self._judge(judgements[number], totals[number], own_rows)

            outcomes = self._map(judge, range(len(judgements)))
        again: dict[_Again, list[PipelineWindows]] = defaultdict(list)
        proven = []
        for judgement, outcome in zip(judgements, outcomes, strict=True):
            entry = judgement.windows.entry
            if isinstance(outcome, _Again):
                again[outcome].append(judgement.windows)
            elif outcome is not None:
                proven += [(*entry.key, part) for part in outcome]
                self._judgements.append(judgement)
                if (repeats := select_own_repeats(self._run, judgement, result)) is not None:
                    self._repeats.append((entry, repeats))
        if proven:
            self._ranges.append(ranges.select_proven(result, proven))
        to_plan = [own.entry for own in again[_Again.WITH_OTHER_OFFSETS]]
        return again[_Again.WITH_WHOLE_LOGS] + self._plan(to_plan)

    def _judge(
        self, judgement: PipelineJudgement, totals: Sequence[ranges.Total], result: DataFrame
    ) -> _Again | list[ranges.ProvenPart] | None:
        """Takes the pipeline's rows of the comparison. Returns None if it cannot be compared."""
        entry = judgement.windows.entry
        with self._note_obstacle(entry):
            if self._skip_foreign_transactions(judgement):
                return _Again.WITH_OTHER_OFFSETS
            if judgement.needs_whole_logs():
                return _Again.WITH_WHOLE_LOGS
            trials = self._failed_trials[entry.key]
            if failed := find_failed_trials(judgement, totals, trials):
                trials.update(failed)
                return _Again.WITH_OTHER_OFFSETS
            return self._decide(judgement, result)
        return None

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

    def _tune(self, *, is_large: bool) -> AbstractContextManager[None]:
        return tune_for_comparison(self._run.spark, is_large=is_large)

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
        self._write_united(self._sends.missing, MISSING_SEND)
        rows = sorted(self._rows, key=attrgetter("group_id", "output"))
        rows += self._sends.rows
        rows += chain(
            *self._map(partial(self._list_rows, faults, counter.result()), self._judgements)
        )
        self._run.write_rows(list(map(attrgetter(*DELIVERY.names), rows)), DELIVERY)
        states = self._map(lambda own: list(own.list_output_states()), self._judgements)
        states.append(self._sends.outputs)
        self._run.write_rows(list(chain(*states)), DELIVERY_OUTPUT)
        groups = sorted(self._run.config.declared_groups)
        asked = [row for group in groups for row in list_asked(self._logs, group)]
        self._run.write_rows(asked, GROUP_POSITION)

    def _list_rows(
        self, faults: FaultCounts, counter: InputCounter, judgement: PipelineJudgement
    ) -> list[Delivery]:
        rows = list_rows(
            judgement,
            faults,
            counter=counter,
            missing_before=self._missing_before,
            has_merged_updates=judgement in self._with_merged_updates,
            is_log_unread=judgement in self._with_unread_log,
            older_rows=self._older_rows[judgement],
            awaited=self._awaited[judgement],
        )
        rows = add_identity(judgement, rows)
        rows = add_aborted_outputs(self._run, judgement, rows, self._hash_key)
        return list(add_doubts(judgement, rows, self._failed_trials[judgement.windows.entry.key]))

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
