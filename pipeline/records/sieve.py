"""Drops the ids that occur exactly as their rule expects, before the window functions see them.

In a healthy topic these are nearly all. The sieve decides nothing: the plan would find no offence in what it drops.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.records.events import BALANCED, EVENT

Batches = Iterator[pa.RecordBatch]

EVENTS_PER_TASK = 500_000
_MAX_HELD_EVENTS = 3 * EVENTS_PER_TASK
"""Only a very frequent id gives a task more. Then all its rows go on to Spark, which can spill them."""


def sift_events(
    shares: DataFrame, read: Callable[[Batches], Batches], task_count: int
) -> DataFrame:
    """Returns the rows of `EVENT` that `read` makes of the shares, without those of balanced ids."""
    schema = from_arrow_schema(EVENT)
    by_id = shares.mapInArrow(read, schema).repartition(task_count, "hash_high")
    return by_id.mapInArrow(drop_balanced, schema)


def drop_balanced(batches: Batches) -> Batches:
    events = (batch.cast(EVENT) for batch in batches)
    held = _take(events, _MAX_HELD_EVENTS)
    rows = pa.Table.from_batches(held, EVENT)
    if not 0 < len(rows) < _MAX_HELD_EVENTS:
        yield from chain(held, events)
        return
    _, ids = np.unique(rows["hash_high"].fill_null(0).to_numpy(), return_inverse=True)
    is_unbalanced = np.bincount(ids, rows["weight"].to_numpy())[ids] != BALANCED
    yield from rows.filter(is_unbalanced | rows["remark"].is_valid().to_numpy()).to_batches()


def _take(batches: Batches, row_count: int) -> list[pa.RecordBatch]:
    """Returns the next batches, until they have `row_count` rows."""
    taken = []
    for batch in batches:
        taken.append(batch)
        row_count -= len(batch)
        if row_count <= 0:
            break
    return taken
