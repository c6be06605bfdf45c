"""Reads the files of an input into DataFrames, with the audit's readers and without an output.

Only the content of a log shows which replica is the most complete, where its complete history begins, and what it
lacks. So the first use of a DataFrame surveys the logs of its topics: it reads them, and keeps only a summary. After
that, each Spark action decodes those files again that have rows for it. `log_tasks.py` has the code of the tasks.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache, cached_property, partial
from itertools import chain
from typing import Any, NamedTuple

from pyspark.sql import DataFrame, SparkSession

from pipeline.bronze.coverage.certainty_limits import CHANGED_TEXTS
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.files.clean_stops import verify_clean_stops
from pipeline.bronze.coverage.files.missing_pieces import MIXED, find_missing_pieces
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts, describe_replicas
from pipeline.bronze.ingest.bronze import Ingested, read_segments
from pipeline.bronze.ingest.entry import WHOLE_LOG_DIR, Row, parse_details
from pipeline.bronze.ingest.plan_rows import build_plan_batches
from pipeline.bronze.ingest.shares import pickle_share
from pipeline.bronze.ingest.tasks import (
    PART_BYTES,
    READ_KINDS,
    Task,
    balance_tasks,
    list_tasks,
    sum_costs,
)
from pipeline.bronze.inputs.file_marks import mark_files
from pipeline.bronze.inputs.input_check import describe_missing_logs
from pipeline.bronze.inputs.inventory import EXPORT, Plan, Skipped, SourceFile
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import UsageError
from pipeline.model.grouping import group_values
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Select
from pipeline.model.text import sanitise
from pipeline.run.stages.coverage import measure_logs
from pipeline.run.start import filter_plan_by_topics
from pipeline.run.topic_scope import adopt_scope
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.spark.executors import use_for_tasks
from pipeline.storage import workers
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.transforms import gaps
from pipeline.transforms.columns import TRANSACTION_STATE
from pipeline.transforms.extent import FrameQueries
from pipeline.transforms.log_tasks import PartToDecode, SurveyedPart, decode_shares, survey_share
from pipeline.transforms.logs import CHOSEN, list_chosen
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.table import Table

_LONGS_PER_ROW = 16
_Topics = frozenset[str] | None
"""The topics whose logs are surveyed. None means the whole input, with the other files of its partitions."""


class _Survey(NamedTuple):
    """What some files of the input hold. `unreadable` has the rows of `bronze.unreadable`."""

    parts: list[tuple[Task, SurveyedPart]]
    ingested: Ingested
    replicas: list[ReplicaFacts]
    unreadable: list[Row]


class LogFiles:
    """The `LogSource` of an input. Making one lists its files, fixes their lengths, and reads its smallest log.

    Args:
        warn: Takes a message about something that was not read. It gets each one once, when it first matters.

    Raises:
        UsageError: The input cannot be used, or has no readable log.
    """

    def __init__(self, spark: SparkSession, config: Config, warn: Callable[[str], None]) -> None:
        self.spark = spark
        self._warn = warn
        self._warned: set[str] = set()
        self._parts: dict[int, list[tuple[Task, SurveyedPart]]] = {}
        self._survey = cache(self._survey_topics)
        self._find_gaps = cache(self._compute_gaps)
        with use_for_tasks(spark):
            plan = build_plan(config.inputs, cluster_id=config.cluster_id)
            self._config = adopt_scope(config, plan)
            self._plan = filter_plan_by_topics(plan, self._config)
            self._files = [file for file in self._plan.files if file.kind in READ_KINDS]
            self._marks = mark_files(self._files)
        self._logs = [file for file in self._files if file.kind == "log"]
        # An export has no length that could be fixed, so only its survey shows this moment.
        exports = {replica.replica_id for replica in plan.replicas if replica.source == EXPORT}
        first_ids = exports or _find_smallest_log(self._logs)
        self._first_logs = [file for file in self._logs if file.replica_id in first_ids]
        if not self._survey_files(self._first_logs).replicas:
            self._first_logs = []
            if not self._survey(None).replicas:
                raise UsageError(sanitise(self._explain_no_log()))
        # The length of a preallocated segment does not fix its end either.
        preallocated = {key for key, mark in self._marks.items() if mark.is_preallocated}
        self._read_new_files([file for file in self._logs if file.segment_id in preallocated], ())

    def _explain_no_log(self) -> str:
        if not (unreadable := self._survey(None).unreadable):
            return describe_missing_logs(self._plan)
        first = unreadable[0]
        return f"no log of the input could be read. The first problem is in {first['file']}: {first['explanation']}."

    def list_partitions(self) -> list[PartitionKey]:
        """See `LogSource`."""
        ids = {file.replica_id for file in self._logs}
        return [
            PartitionKey(replica.copy, replica.topic, replica.partition)
            for replica in self._plan.replicas
            if replica.replica_id in ids and not replica.suffix
        ]

    def list_replicas(self) -> Sequence[ReplicaFacts]:
        """See `LogSource`."""
        return self._survey_and_warn(None).replicas

    def find_cut_replicas(self) -> set[int]:
        """See `LogSource`."""
        return gaps.find_cut_replicas(self._plan, self._survey_and_warn(None).ingested.segments)

    def list_gaps(self) -> list[Doubt]:
        """See `LogSource`."""
        self._survey_and_warn(None)
        return self._find_gaps(None)

    def read(self, table: Table) -> DataFrame:
        """See `LogSource`."""
        survey = self._survey_and_warn(None)
        added = {task.replica_id: () for task, _ in survey.parts}
        return self._decode(table, survey, added, table.ddl())

    def read_chosen(self, table: Table, names: Collection[str]) -> DataFrame:
        """See `LogSource`."""
        self._survey_and_warn(self._select_topics(table))
        return self._decode_chosen(table, names)

    def read_unreadable(self) -> DataFrame:
        """See `LogSource`."""
        return make_unreadable_frame(self.spark, self._survey_and_warn(None).unreadable)

    def measure(self, select: Select) -> Facts:
        """See `LogSource`."""
        ingested = self._survey_and_warn(None).ingested
        state = measure_logs(self._plan, ingested, self._config, select=select)
        return state.to_facts(self._config, select)

    def _select_topics(self, table: Table) -> frozenset[str]:
        """Returns the topics on which the rows of a table depend."""
        if table is not bronze.BATCH:
            return frozenset({TXN_TOPIC if table is bronze.TXN_STATE else OFFSETS_TOPIC})
        # An edit anywhere in a dump text makes all batches unreliable.
        in_texts = {file.topic for file in self._logs if file.text_name}
        return frozenset((self._all_topics - {TXN_TOPIC}) | in_texts)

    @cached_property
    def _all_topics(self) -> set[str]:
        return {file.topic for file in self._logs}

    def _survey_topics(self, topics: _Topics) -> _Survey:
        """Returns the survey of some topics. Without the first logs, the rules could take the input for empty."""
        if topics is None:
            return self._survey_files(self._files)
        first_ids = {file.replica_id for file in self._first_logs}
        return self._survey_files(
            [file for file in self._logs if file.topic in topics or file.replica_id in first_ids]
        )

    def _survey_files(self, files: Sequence[SourceFile]) -> _Survey:
        parts: list[tuple[Task, SurveyedPart]] = []

        def read_parts(whole: Collection[int]) -> tuple[list[Row], Iterable[Row]]:
            self._read_new_files(files, whole)
            parts[:] = (pair for file in files for pair in self._parts[file.segment_id])
            parts.sort(key=lambda pair: (pair[0].name, pair[0].path, pair[0].start))
            return [row for _, part in parts for row in part.scans], (
                row
                for _, part in parts
                for row in part.unreadable
                if row["replica_id"] != WHOLE_LOG_DIR
            )

        ingested = read_segments(self._plan, read_parts)
        segments = ingested.segments
        plan = verify_clean_stops(self._plan, segments)
        unreadable = [row for _, part in parts for row in part.unreadable]
        unreadable += _describe_files(plan.unread) + list_unstored_flaws(self._plan, ingested)
        replicas = describe_replicas(plan, segments, ingested.unreadable)
        return _Survey(parts, ingested, replicas, unreadable)

    def _read_new_files(self, files: Sequence[SourceFile], whole: Collection[int]) -> None:
        """Adds the files that `_parts` lacks. The segments in `whole` are read again, in one piece."""
        due = {file.segment_id for file in files} - self._parts.keys() | set(whole)
        if not due:
            return
        replica_ids = {file.replica_id for file in files if file.segment_id in due}
        of_replicas = tuple(file for file in self._plan.files if file.replica_id in replica_ids)
        with use_for_tasks(self.spark):
            tasks = list_tasks(replace(self._plan, files=of_replicas), whole=whole)
            tasks = [
                task._replace(has_fixed_size=True, keeps_all_checksums=True)
                for task in tasks
                if task.segment_id in due
            ]
            shares = _divide(tasks)
            marked = [
                [(task, self._marks.get(task.segment_id)) for task in share] for share in shares
            ]
            results = workers.collect_tasks(survey_share, marked)
        parts = zip(chain(*shares), chain(*results), strict=True)
        self._parts |= group_values((task.segment_id, (task, part)) for task, part in parts)

    def _survey_and_warn(self, topics: _Topics) -> _Survey:
        """Returns the survey of some topics, and warns once of what was not read of them.

        Some unreadable bytes are no gap, such as the half-written last batch of a running broker.
        """
        survey = self._survey(topics)
        if messages := [gap.message for gap in self._find_gaps(topics)]:
            self._warn_once(messages, "The input has a gap, so faults can be missing", "gaps")
            return survey
        ids = {replica.replica_id for replica in survey.replicas if replica.topic in (topics or ())}
        places = [
            f"{row['file']} at byte {row['position']}: {row['explanation']}"
            for row in survey.unreadable
            if topics is None or row["replica_id"] in ids
        ]
        self._warn_once(places, "Some bytes of the input could not be read", "unreadable")
        return survey

    def _warn_once(self, details: Sequence[str], subject: str, frame: str) -> None:
        if new := [detail for detail in details if detail not in self._warned]:
            example = new[0].removesuffix(".")
            self._warn(
                sanitise(f"{subject}: {example}. The DataFrame {frame} lists all such places.")
            )
            self._warned.update(new)

    def _compute_gaps(self, topics: _Topics) -> list[Doubt]:
        """Returns the gaps that name one of some topics, or no partition at all."""
        survey = self._survey(topics)
        ingested = survey.ingested
        plan = replace(self._plan, unread=self._plan.unread + ingested.text_flaws)
        doubts = gaps.list_gaps(
            gaps.SurveyedFiles(
                plan=verify_clean_stops(plan, ingested.segments),
                config=self._config,
                replicas=survey.replicas,
                segments=ingested.segments,
                unreadable=ingested.unreadable,
                keep_from=ingested.keep_from,
                select=FrameQueries(self.spark, self._read_listed_partitions).select,
            )
        )
        if topics is not None and any(doubt.kind is DoubtKind.NO_LOG for doubt in doubts):
            doubts = self._find_gaps(None)  # Only the whole input shows that it has no batch.
        elif topics is None or TXN_TOPIC in topics:
            copies = {key.copy for key in self.list_partitions()}
            read_batches = partial(self._decode_chosen, bronze.BATCH, ["is_transactional"])
            doubts += gaps.list_absent_coordinators(copies, survey.replicas, doubts, read_batches)
        return [doubt for doubt in doubts if self._is_affected(topics, doubt)]

    def _is_affected(self, topics: _Topics, gap: Doubt) -> bool:
        """A topic without any log is in no survey. Unless it is a coordinator's topic, only the batches lack it."""
        if topics is None or not gap.partitions:
            return True
        named = {topic for topic, _ in gap.partitions}
        if topics == self._select_topics(bronze.BATCH):
            return bool(named - {TXN_TOPIC} or named & topics)
        return bool(named & topics)

    def _read_listed_partitions(self, table: Table) -> DataFrame:
        """Returns the columns of `silver.transaction_partition` that say which partitions a transaction lists."""
        assert table is silver.TRANSACTION_PARTITION
        (partitions,) = TRANSACTION_STATE.pick("partitions")
        listed = partitions.coding.show.format(partitions.stored_name)
        return self._decode_chosen(bronze.TXN_STATE, [partitions.stored_name]).selectExpr(
            "copy", f"inline({listed})"
        )

    def _decode_chosen(self, table: Table, names: Collection[str]) -> DataFrame:
        """Does what `read_chosen` does, without a warning. The tasks add the columns, which saves each query a join."""
        topics = self._select_topics(table)
        survey = self._survey(topics)
        is_edited = any(row["reason"] in CHANGED_TEXTS for row in survey.unreadable)
        replicas = [replica for replica in survey.replicas if replica.topic in topics]
        added = {row[0]: row[1:] for row in list_chosen(replicas, is_edited=is_edited)}
        # Spark cannot leave out the columns of a task's result that a query does not need.
        needed = table._replace(
            columns=tuple(column for column in table.columns if column.name in names)
        )
        ddl = f"{needed.ddl()}, {CHOSEN.partition(', ')[2]}"
        return self._decode(table, survey, added, ddl)

    def _decode(
        self, table: Table, survey: _Survey, added: Mapping[int, tuple[Any, ...]], ddl: str
    ) -> DataFrame:
        """Returns the rows of the replicas in `added`, each followed by the values that its replica has there."""
        work = {
            task: PartToDecode(
                task, self._marks.get(task.segment_id), content, added[task.replica_id]
            )
            for task, part in survey.parts
            if task.replica_id in added and (content := part.contents.get(table.name))
        }
        shares = [pickle_share([work[task] for task in share]) for share in _divide(list(work))]
        row_count = sum(part.content.row_count for part in work.values())
        decode = partial(decode_shares, table, parse_ddl(ddl), shares, survey.ingested.keep_from)
        return _number_shares(self.spark, len(shares), row_count).mapInArrow(decode, ddl)


def _find_smallest_log(files: Iterable[SourceFile]) -> set[int]:
    """Takes log files, and returns the id of the smallest replica, if there is one. Empty replicas come last."""
    sizes: Counter[int] = Counter()
    for file in files:
        sizes[file.replica_id] += file.size
    return set(sorted(sizes, key=lambda id_: (not sizes[id_], sizes[id_], id_))[:1])


def list_unstored_flaws(plan: Plan, ingested: Ingested) -> list[Row]:
    """Returns rows like those of `bronze.unreadable` for what was not used, but shows only after all was read."""
    mixed = [
        Skipped(f"{piece.topic}-{piece.partition}", MIXED, piece.what)
        for piece in find_missing_pieces(plan, ingested.segments)
        if piece.kind == MIXED
    ]
    return _describe_files([*ingested.text_flaws, *mixed])


def _describe_files(files: Iterable[Skipped]) -> list[Row]:
    """Returns the rows of `bronze.unreadable` for whole files."""
    return [row for rows in build_plan_batches(files) for row in parse_details(rows)]


def make_unreadable_frame(spark: SparkSession, rows: Iterable[Row]) -> DataFrame:
    values = [[row[name] for name in bronze.UNREADABLE.names] for row in rows]
    return make_local_frame(spark, values, bronze.UNREADABLE.ddl())


def _divide(tasks: Sequence[Task]) -> list[list[Task]]:
    return balance_tasks(tasks, 1 + sum_costs(tasks) // PART_BYTES) or [[]]


def _number_shares(spark: SparkSession, share_count: int, row_count: int) -> DataFrame:
    """Returns the input of `mapInArrow`: the number of each share, in a partition of its own.

    Spark estimates the size of a result from that of the input, and broadcasts what it takes for small. So the input
    begins as a range of about as many bytes as the result, of which a filter leaves one number for each share.
    """
    step = row_count * _LONGS_PER_ROW // share_count + 1
    numbers = spark.range(0, share_count * step, 1, share_count).where(f"id % {step:d} = 0")
    return numbers.selectExpr(f"id DIV {step:d} AS share")
