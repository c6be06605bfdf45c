"""Drops the ids that occur just as their rule expects, before Spark sees their rows one by one.

In a healthy topic these are nearly all. They pass the JVM packed, because a window over them would take most of the
audit's time. The sieve decides nothing: the plan would find no offence in what it drops.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.gate.records.events import BALANCED, EVENT
from pipeline.ingest.shares import send_to_shares
from pipeline.replay.columns import group_row_numbers

Batches = Iterator[pa.RecordBatch]

EVENTS_PER_TASK = 500_000
_MAX_HELD_EVENTS = 3 * EVENTS_PER_TASK
"""Only a very frequent id gives a task more. Then all its rows go on to Spark, which can spill them."""
_PACKED_AT_ONCE = 200_000


def sift_events(
    shares: DataFrame, read: Callable[[Batches], Batches], task_count: int
) -> DataFrame:
    """Returns the rows of `EVENT` that `read` makes of the shares, without those of balanced ids."""
    packs = shares.mapInArrow(
        lambda batches: pack_by_id(read(batches), task_count), "share int, events binary"
    )
    return send_to_shares(packs, task_count).mapInArrow(drop_balanced, from_arrow_schema(EVENT))


def pack_by_id(events: Batches, task_count: int) -> Batches:
    while held := _take(events, _PACKED_AT_ONCE):
        rows = pa.concat_batches(held)
        tasks = rows["hash_high"].fill_null(0).to_numpy() % task_count
        groups = list(group_row_numbers(tasks))
        yield pa.record_batch(
            {
                "share": pa.array([tasks[group[0]] for group in groups], pa.int32()),
                "events": [rows.take(group).serialize().to_pybytes() for group in groups],
            }
        )


def drop_balanced(packs: Batches) -> Batches:
    events = (
        pa.ipc.read_record_batch(pack.as_buffer(), EVENT)
        for batch in packs
        for pack in batch["events"]
    )
    held = _take(events, _MAX_HELD_EVENTS)
    rows = pa.Table.from_batches(held, EVENT)
    if not 0 < len(rows) < _MAX_HELD_EVENTS:
        yield from chain(held, events)
        return
    _, ids = np.unique(rows["hash_high"].fill_null(0).to_numpy(), return_inverse=True)
    is_unbalanced = np.bincount(ids, rows["weight"].to_numpy())[ids] != BALANCED
    yield from rows.filter(is_unbalanced | rows["remark"].is_valid().to_numpy()).to_batches()


def _take(batches: Batches, row_count: int) -> list[pa.RecordBatch]:
    """Returns the next batches, until they have so many rows."""
    taken = []
    for batch in batches:
        taken.append(batch)
        row_count -= len(batch)
        if row_count <= 0:
            break
    return taken
