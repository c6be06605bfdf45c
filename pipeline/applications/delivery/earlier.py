"""What the last run that compared a pipeline has stored of it. That is offsets and counts, and never a hash."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.delivery.due.logs import Log, PipelineLogs
from pipeline.model.delivery import ComparedRange, Delivery
from pipeline.model.keys import Partition
from pipeline.model.query import build_row
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication, is_continued_by
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame, to_frame
from schemas.delivery import DELIVERY, DELIVERY_OUTPUT
from schemas.table import Table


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


class EarlierRun(NamedTuple):
    """`inputs` and `outputs` have only the partitions whose offsets still mean the same records.

    Attributes:
        is_complete: That run has checked everything.
        recreated_topics: The inputs that have another topic id now.
        first_partition_counts: By input topic, see `silver.delivery`.
    """

    run_id: str | None
    copied_ms: int
    inputs: dict[Partition, Delivery]
    outputs: dict[Partition, OutputState]
    all_inputs: dict[Partition, Delivery]
    is_complete: bool = False
    recreated_topics: frozenset[str] = frozenset()
    first_partition_counts: Mapping[str, int] = MappingProxyType({})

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
        rows = to_frame(run.spark, run.tables.open_other(self.run_id).scan(table))
        return rows.where(
            (F.col("group_id") == entry.name) & (F.col("output") == entry.output_name)
        )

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


def find_earlier_run(run: ActiveRun, logs: PipelineLogs, entry: DeclaredApplication) -> EarlierRun:
    """Passes over the runs that had another declaration, a newer copy, or no result."""
    only = {"group_id": [entry.name], "output": [entry.output_name]}
    for stored in reversed(run.earlier_runs):
        tables = run.tables.open_other(stored["run_id"])
        rows = [build_row(Delivery, row) for row in tables.read(DELIVERY, only=only).to_pylist()]
        has_result = any(row.arrived_count is not None for row in rows)
        if not has_result:
            continue
        is_same = is_continued_by(rows[0].declaration, entry.format_declaration())
        if not is_same or rows[0].copied_ms > logs.copied_ms:
            continue
        states = [OutputState(**row) for row in tables.read(DELIVERY_OUTPUT, only=only).to_pylist()]
        all_inputs = {Partition(row.topic or "", row.partition or 0): row for row in rows}
        recreated = frozenset(
            key.topic
            for key, row in all_inputs.items()
            if (log := logs.get(key)) and not log.continues(row.topic_id, 0)
        )
        inputs = _keep_continued(logs, [row for row in rows if row.topic not in recreated])
        return EarlierRun(
            run_id=tables.run_id,
            copied_ms=rows[0].copied_ms,
            inputs=inputs,
            outputs=_keep_continued(logs, states),
            is_complete=not any(row.obstacle for row in rows),
            all_inputs=all_inputs,
            recreated_topics=recreated,
            first_partition_counts={
                key.topic: row.first_partition_count
                for key, row in inputs.items()
                if row.first_partition_count
            },
        )
    return EarlierRun(None, 0, {}, {}, {})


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
