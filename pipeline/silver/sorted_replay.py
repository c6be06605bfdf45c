"""Makes a table with a stateful function over rows that Spark has brought together and sorted.

The function runs in the tasks that write the table, so its results never pass through the JVM.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.silver.run import Run, count_tasks
from pipeline.storage import stored, tables
from pipeline.storage.parquet import Function
from schemas.table import Table


class Input(NamedTuple):
    """A small table that the driver holds."""

    rows: Sequence[tuple[Any, ...]]
    ddl: str


class SortedReplay(NamedTuple):
    """How one table is made.

    Attributes:
        sources: The stored tables that it reads, with the columns that it needs.
        inputs: Small tables by name. Without rows in the first one, there is nothing to replay.
        sort: Takes a DataFrame for each source and input by name, and `task_count`. Returns the rows to replay.
        replay: Makes the rows of the table from those of one task, as for `mapInArrow`.
    """

    sources: Mapping[Table, Sequence[str]]
    inputs: Mapping[str, Input]
    sort: Callable[..., DataFrame]
    replay: Function

    @property
    def is_empty(self) -> bool:
        return not next(iter(self.inputs.values())).rows


def write_replay(run: Run, table: Table, plan: SortedReplay) -> None:
    """Writes the table."""
    if plan.is_empty:
        stored.replace_rows([], table, run.output, run.run_id)
    else:
        tables.replace(sort_rows(run, plan), table, run.output, run.run_id, plan.replay)


def sort_rows(run: Run, plan: SortedReplay) -> DataFrame:
    """Returns the input of `plan.replay`."""
    frames = {
        table.name: tables.read(run.spark, table, run.output, run.run_id, columns)
        for table, columns in plan.sources.items()
    }
    frames |= {
        name: tables.make_local_frame(run.spark, *small) for name, small in plan.inputs.items()
    }
    return plan.sort(**frames, task_count=count_tasks(run))


def list_overlaps(run: Run) -> Input:
    """Lists the first offset that counts, for each segment that overlaps the one before it."""
    return Input(list(run.ingested.keep_from.items()), "segment_id bigint, keep_from bigint")


def drop_overlaps(entries: DataFrame, overlaps: DataFrame) -> DataFrame:
    """Drops the offsets that a preceding segment of the replica holds already."""
    return entries.join(overlaps.hint("broadcast"), "segment_id", "left").where(
        "keep_from IS NULL OR base_offset >= keep_from"
    )


def group_sorted(
    batches: Iterator[pa.RecordBatch], name: str
) -> Iterator[tuple[int, Iterator[pa.RecordBatch]]]:
    """Yields each value of the sort column with its rows in slices, which are gone once the next value is taken."""

    def cut(batch: pa.RecordBatch) -> Iterator[tuple[int, pa.RecordBatch]]:
        keys = batch[name].to_numpy()
        starts = (np.flatnonzero(keys[1:] != keys[:-1]) + 1).tolist()
        for start, end in pairwise([0, *starts, len(keys)]):
            yield int(keys[start]), batch.slice(start, end - start)

    slices = (part for batch in batches if len(batch) for part in cut(batch))
    for key, parts in groupby(slices, itemgetter(0)):
        yield key, map(itemgetter(1), parts)
