"""What the last run that compared a pipeline has stored of it. That is offsets and counts, and never a hash."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from types import MappingProxyType
from typing import Any, NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.tables.table_history import read_table_id
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.bronze.inputs.spark_checkpoint import UnreadableCheckpoint, read_checkpoint
from pipeline.model.delivery import ComparedRange, Delivery
from pipeline.model.keys import Partition
from pipeline.model.query import build_row
from pipeline.model.summary import parse_summary
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.settings.applications import (
    DeclaredApplication,
    is_continued_by,
    read_stored_application,
)
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import make_local_frame, to_frame
from schemas.delivery import DELIVERY, DELIVERY_OUTPUT
from schemas.table import Table

TableIds = Sequence[str | None]
"""For each table of a pipeline, see `read_table_id`."""


class OutputState(NamedTuple):
    """A row of `silver.delivery_output`."""

    group_id: str
    output: str
    topic: str
    partition: int
    topic_id: str | None
    start_offset: int
    cut_ms: int | None
    resume_offset: int
    due_offset: int
    end_offset: int
    stable_end_offset: int | None = None
    undecided_offset: int | None = None


class Borders(NamedTuple):
    """The earlier run has seen an output below `seen_end`, and has decided its records below `decided_end`."""

    decided_end: int = 0
    seen_end: int = 0


class EarlierRun(NamedTuple):
    """`inputs` and `outputs` have only the partitions whose offsets still mean the same records.

    Attributes:
        is_complete: That run has checked everything, and in the same tables.
        recreated_topics: The inputs that have another topic id now.
        first_partition_counts: By input topic, see `silver.delivery`.
        table_ids: Those that the declared tables have now.
        has_other_table: One of these differs from the id that the run has stored.
        stored_key: The `group_id` and `output` of that run's rows. They differ if the pipeline has moved.
        is_replaced: This run has its id, and has already replaced its batches.
        former_key: The same for the last run that compared the pipeline by any settings.
    """

    run_id: str | None
    copied_ms: int
    inputs: dict[Partition, Delivery]
    outputs: dict[Partition, OutputState]
    all_inputs: dict[Partition, Delivery]
    is_complete: bool = False
    recreated_topics: frozenset[str] = frozenset()
    first_partition_counts: Mapping[str, int] = MappingProxyType({})
    table_ids: TableIds = ()
    has_other_table: bool = False
    stored_key: tuple[str, str] | None = None
    is_replaced: bool = False
    former_key: tuple[str, str] | None = None

    @property
    def may_have_losses(self) -> bool:
        """A run with the same id may have been killed between storing its losses and storing their number."""
        return self.is_replaced or any(row.has_losses for row in self.all_inputs.values())

    @property
    def source_end_ms(self) -> int:
        """For a producer, the time of the last row that its source has had."""
        return max((row.source_end_ms or NEVER for row in self.all_inputs.values()), default=NEVER)

    @property
    def is_before_1_5(self) -> bool:
        return bool(self.run_id) and all(
            row.covered_offset is None for row in self.all_inputs.values()
        )

    def has_declaration(self, entry: DeclaredApplication) -> bool:
        """Whether nothing was added to the declaration since."""
        return entry.format_declaration() in {row.declaration for row in self.all_inputs.values()}

    def get_compared_ranges(self, key: Partition) -> list[ComparedRange]:
        row = self.inputs.get(key)
        return (row.compared_ranges or []) if row else []

    def get_due_offset(self, log: Log) -> int:
        row = self.inputs.get(log.key)
        return (row.due_offset or 0) if row else 0

    def get_decided_end(self, log: Log) -> int:
        """Returns the input offset below which no record has to be decided again."""
        if self.is_complete:
            return self.get_due_offset(log)
        return max((own.end_offset for own in self.get_compared_ranges(log.key)), default=0)

    def get_borders(self, log: Log) -> Borders:
        state = self.outputs.get(log.key)
        if state is None:
            return Borders()
        decided_end = state.end_offset if state.undecided_offset is None else state.undecided_offset
        return Borders(decided_end, state.end_offset)

    def count_unread_outputs(self, *, is_proof: bool = True) -> int | None:
        """At most so many offsets that the run has seen hold the output of a record that it awaited."""
        counts = (
            row.undecided_output_count if is_proof else row.spare_output_count
            for row in self.all_inputs.values()
        )
        count = next(counts, None)
        if count is None:
            return None
        states = self.outputs.values()
        return count + sum(state.end_offset - (state.stable_end_offset or 0) for state in states)

    @property
    def undecided_output_count(self) -> int | None:
        """Is None after a doubt, because the records of that run are then decided again."""
        counts = (row.undecided_output_count for row in self.all_inputs.values())
        return next(counts, None) if self.is_complete else None

    @property
    def spare_output_count(self) -> int | None:
        counts = (row.spare_output_count for row in self.all_inputs.values())
        return next(counts, None) if self.is_complete else None

    def date_cut(self, log: Log, copied_ms: int, first_kept_ms: int | None) -> int:
        """Returns a time before which all records that an output has lost were written."""
        state = self.outputs.get(log.key)
        times = [copied_ms, first_kept_ms]
        if state and log.start <= state.end_offset:
            times.append(state.cut_ms if log.start <= state.start_offset else self.copied_ms)
        return min(filter(None, times), default=ALWAYS)

    def is_added(self, key: Partition) -> bool:
        """Whether a run has checked the pipeline on this topic before the partition existed."""
        count = self.first_partition_counts.get(key.topic)
        return count is not None and key.partition >= count

    def has_same_rules(self, entry: DeclaredApplication) -> bool:
        return self.has_declaration(entry) and not self.is_before_1_5

    def read(self, run: ActiveRun, entry: DeclaredApplication, table: Table) -> DataFrame:
        """Returns the pipeline's rows of a table, or no rows if there is no earlier run."""
        if self.run_id is None:
            return make_local_frame(run.spark, [], table.ddl())
        rows = to_frame(run.spark, open_tables(run, self.run_id).scan(table))
        group_id, output = self.stored_key or entry.key
        return rows.where(
            (F.col("group_id") == group_id) & (F.col("output") == output)
        ).withColumns({"group_id": F.lit(entry.name), "output": F.lit(entry.output_name)})

    @property
    def has_truncated_input(self) -> bool:
        others = self.all_inputs.keys() - self.inputs.keys()
        return any(key.topic not in self.recreated_topics for key in others)

    @property
    def decided_versions(self) -> Sequence[int | None] | None:
        """The oldest versions of the tables for which a partition was last decided."""
        versions = [
            row.decided_versions for row in self.all_inputs.values() if row.decided_versions
        ]
        return min(versions, key=lambda own: [version or 0 for version in own], default=None)


def list_stored_runs(run: ActiveRun) -> list[dict[str, Any]]:
    """Returns the rows of `gold.run` of the runs from which a comparison can continue, oldest first."""
    return [*run.earlier_runs, run.replaced_run] if run.replaced_run else list(run.earlier_runs)


def open_tables(run: ActiveRun, run_id: str) -> RunTables:
    """A replaced run keeps the tables of the comparison until this run has compared all applications."""
    return RunTables(run.output, run_id).allow_lost()


def find_earlier_run(run: ActiveRun, logs: PipelineLogs, entry: DeclaredApplication) -> EarlierRun:
    """Passes over the runs that had a newer copy or no result, or that compared a pipeline by other settings.

    The findings of those runs stay open in `gold.proof`. A producer continues with any settings, because only its
    rows of `silver.missing_send` say which sends were lost.
    """
    table_ids = [read_table_id(run.spark, table) for table in entry.tables]
    former_key = None
    for stored in reversed(list_stored_runs(run)):
        tables = open_tables(run, stored["run_id"])
        rows = _read_results(tables, _select(entry.key))
        rows = rows or _find_moved(run, tables, entry, table_ids)
        if not rows or rows[0].copied_ms > logs.copied_ms:
            continue
        is_repeated = stored is run.replaced_run and rows[0].copied_ms == logs.copied_ms
        if is_repeated and not any(row.follows_replaced_run for row in rows):
            continue  # A run that is repeated with its copy begins where it began before, if that is still there.
        key = rows[0].group_id, rows[0].output
        former_key = former_key or key
        declaration = _restate(rows[0], stored["summary"], entry)
        rows = [
            row._replace(group_id=entry.name, output=entry.output_name, declaration=declaration)
            for row in rows
        ]
        states = [
            OutputState(**row)
            for row in tables.read(DELIVERY_OUTPUT, only=_select(key)).to_pylist()
        ]
        if not is_continued_by(declaration, entry.format_declaration()):
            if not entry.producer:
                continue
            rows = list(map(_keep_only_losses, rows))
            states = [state._replace(resume_offset=0, due_offset=0) for state in states]
        earlier = _continue_from(logs, rows, states, table_ids)
        return earlier._replace(
            run_id=tables.run_id,
            stored_key=key,
            is_replaced=stored is run.replaced_run,
            former_key=former_key,
        )
    return EarlierRun(None, 0, {}, {}, {}, table_ids=table_ids, former_key=former_key)


def _select(key: tuple[str, str]) -> dict[str, list[str]]:
    return {"group_id": [key[0]], "output": [key[1]]}


def _read_results(tables: RunTables, only: Mapping[str, list[str]]) -> list[Delivery]:
    """Returns no rows if the run has compared nothing."""
    rows = [build_row(Delivery, row) for row in tables.read(DELIVERY, only=only).to_pylist()]
    return rows if any(row.arrived_count is not None for row in rows) else []


def _find_moved(
    run: ActiveRun, tables: RunTables, entry: DeclaredApplication, table_ids: TableIds
) -> list[Delivery]:
    """Returns the rows of a pipeline that is no longer declared, and had the same checkpoint and tables elsewhere."""
    has_ids = bool(table_ids) and all(table_ids)
    if not (has_ids or entry.checkpoint):
        return []
    query_id = None
    if entry.checkpoint and entry.checkpoint.target:
        with suppress(UnreadableCheckpoint):  # The detector `spark_checkpoint` reports that.
            query_id = read_checkpoint(entry.checkpoint.target).query_id
    declared = {other.key for other in run.config.pipelines}
    for row in _read_results(tables, {"group_id": [entry.name]} if entry.group else {}):
        is_same_owner = row.group_id == entry.name or (query_id and row.query_id == query_id)
        is_same_output = row.output == entry.output_name or (has_ids and row.table_ids == table_ids)
        if is_same_owner and is_same_output and (row.group_id, row.output) not in declared:
            return _read_results(tables, _select((row.group_id, row.output)))
    return []


def _restate(row: Delivery, summary: str, entry: DeclaredApplication) -> str:
    """Returns what the earlier run would store for its declaration now.

    Its hash holds the former place of a pipeline that has moved. Up to release 2.0, it also holds the source of sends.
    """
    key = row.group_id, row.output
    if key != entry.key or (entry.producer and row.declaration != entry.format_declaration()):
        for stored in parse_summary(summary).get("declared_applications", ()):
            if (former := read_stored_application(stored)).key == key:
                return former.move_to(entry).format_declaration()
    return row.declaration


def _keep_only_losses(row: Delivery) -> Delivery:
    """What has arrived or was repeated by one id says nothing about another."""
    return row._replace(
        arrived_count=0,
        repeated_count=0,
        aborted_count=0,
        changed_count=0,
        confirmed_fields=None,
        decided_start_ms=None,
        decided_end_ms=None,
        undecided_output_count=None,
    )


def _continue_from(
    logs: PipelineLogs, rows: list[Delivery], states: list[OutputState], table_ids: TableIds
) -> EarlierRun:
    all_inputs = {Partition(row.topic or "", row.partition or 0): row for row in rows}
    recreated = frozenset(
        key.topic
        for key, row in all_inputs.items()
        if (log := logs.get(key)) and not log.continues(row.topic_id, 0)
    )
    inputs = _keep_continued(logs, [row for row in rows if row.topic not in recreated])
    has_other_table = any(
        before and now and before != now for before, now in zip(rows[0].table_ids or (), table_ids)
    )
    return EarlierRun(
        run_id=None,
        copied_ms=rows[0].copied_ms,
        inputs=inputs,
        outputs=_keep_continued(logs, states),
        is_complete=not (has_other_table or any(row.obstacle for row in rows)),
        all_inputs=all_inputs,
        recreated_topics=recreated,
        first_partition_counts={
            key.topic: row.first_partition_count
            for key, row in inputs.items()
            if row.first_partition_count
        },
        table_ids=table_ids,
        has_other_table=has_other_table,
    )


def _keep_continued[Row: (Delivery, OutputState)](
    logs: PipelineLogs, rows: list[Row]
) -> dict[Partition, Row]:
    """Leaves out the partitions that were created again or truncated."""
    continued = {}
    for row in rows:
        key = Partition(row.topic or "", row.partition or 0)
        log = logs.get(key)
        if log is None or log.continues(row.topic_id, row.due_offset or 0):
            continued[key] = row
    return continued
