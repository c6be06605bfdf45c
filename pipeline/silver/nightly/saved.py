"""Brings the saved state of the previous run to the replays of this one."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.silver.run import Run
from pipeline.silver.stateful import SavedRows
from pipeline.storage import stored, tables
from schemas.table import Table


def read_previous(run: Run, table: Table) -> DataFrame | None:
    """Returns the previous run's rows of the continued partitions, with the replica ids of this run."""
    previous_id = run.night.previous_run_id if run.night else None
    if not (run.night and previous_id and stored.list_files(table, run.output, previous_id)):
        return None
    ids = [(log.earlier_id, replica_id) for replica_id, log in run.night.list_continued().items()]
    new_ids = tables.make_local_frame(run.spark, ids, "replica_id bigint, new_id bigint")
    rows = tables.read(run.spark, table, run.output, previous_id)
    rows = rows.join(new_ids.hint("broadcast"), "replica_id")
    return rows.withColumn("replica_id", rows["new_id"]).select(*table.names)


def split_state(state: Iterable[Any]) -> tuple[list[Any], dict[str, pa.Table]]:
    """Returns the single items of a state, and its `SavedRows` by name."""
    items = list(state)
    rows = {item.name: item.rows for item in items if isinstance(item, SavedRows)}
    return [item for item in items if not isinstance(item, SavedRows)], rows


def save_batches(name: str, batches: Sequence[pa.RecordBatch]) -> list[SavedRows]:
    """Returns the item of a state that holds some rows, or none if there are no rows."""
    filled = [batch for batch in batches if len(batch)]
    return [SavedRows(name, pa.Table.from_batches(filled))] if filled else []


def set_column(rows: pa.RecordBatch, name: str, values: Any) -> pa.RecordBatch:
    """Returns rows with other values in one column."""
    index = rows.schema.get_field_index(name)
    field = rows.schema.field(index)
    return rows.set_column(index, field, pa.array(values, field.type))
