"""Drops the ids that occur exactly as their rule expects, before the window functions see them.

In a healthy topic these are nearly all. Dropping them changes no result.
The sieve keeps all ids that are alike but not equal, because one of them may explain why another is missing.
All spellings of an id meet here first, so here a number also takes the id of a text with its characters.
"""

from itertools import chain

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.match.fields import select_telling_ids
from pipeline.applications.by_id.read.parcels import Batches, take_batches, unpack_parcels
from pipeline.applications.by_id.read.payloads.spellings import adopt_ids, find_mixed
from pipeline.applications.by_id.read.topics.events import BALANCED, EVENT, SOURCE, TARGET, Zone
from pipeline.bronze.ingest.shares import send_to_shares
from pipeline.wire.arrays import Array

EVENTS_PER_TASK = 500_000
MAX_HELD_EVENTS = 3 * EVENTS_PER_TASK
"""Only a very frequent id gives a task more. Then all its rows go on to Spark, which can spill them.

There a number such as `1.10` is only alike the text with its characters.
"""


def sift_events(parcels: DataFrame, task_count: int, *, keeps_first: bool) -> DataFrame:
    """Returns the events in the parcels, without those of balanced ids.

    Args:
        keeps_first: Keep the first input of each partition that arrived, and the first output of pending input.
    """
    return send_to_shares(parcels, task_count).mapInArrow(
        lambda batches: drop_balanced(unpack_parcels(batches), keeps_first),
        from_arrow_schema(EVENT),
    )


def drop_balanced(events: Batches, keeps_first: bool = False) -> Batches:
    held = take_batches(events, MAX_HELD_EVENTS)
    rows = pa.Table.from_batches(held, EVENT)
    if not 0 < len(rows) < MAX_HELD_EVENTS:
        yield from chain(held, events)
        return
    rows = adopt_ids(rows, rows)
    _, ids = np.unique(rows["hash_high"].fill_null(0).to_numpy(), return_inverse=True)
    weights = np.bincount(ids, rows["weight"].to_numpy())
    weights[ids[rows["remark"].is_valid().to_numpy()]] = 0
    weights[find_mixed(ids, rows["hash_low"].fill_null(0).to_numpy())] = 0
    is_kept = weights != BALANCED
    readings = rows["reading"].to_numpy()
    is_kept[select_telling_ids(ids, ~is_kept, readings, rows["field_hashes"])] = True
    if keeps_first:
        is_balanced = ~is_kept[ids]
        is_input = is_balanced & (rows["weight"].to_numpy() == SOURCE)
        is_pending = is_input & (rows["zone"].fill_null(Zone.DUE).to_numpy() == Zone.PENDING)
        is_ahead = np.isin(ids, ids[is_pending]) & ~is_input & rows["offset"].is_valid().to_numpy()
        for is_wanted in (is_input, is_ahead):
            is_kept[ids[_find_first_rows(rows, is_wanted)]] = True
    # Most rows of a table are older than the input that a night reads. They have no offset, so a count says it all.
    is_lone_row = (weights == TARGET)[ids] & rows["offset"].is_null().to_numpy()
    for count in rows["reading"].filter(is_lone_row).value_counts().to_pylist():
        row = {
            "reading": count["values"],
            "remark": RecordFault.UNEXPECTED,
            "weight": count["counts"],
        }
        yield pa.RecordBatch.from_pylist([row], EVENT)
    yield from rows.filter(is_kept[ids] & ~is_lone_row).to_batches()


def _find_first_rows(rows: pa.Table, is_wanted: Array) -> Array:
    """Returns the wanted row with the lowest offset of each reading."""
    wanted = np.flatnonzero(is_wanted)
    readings, offsets = (rows[name].take(wanted).to_numpy() for name in ("reading", "offset"))
    lowest = np.full(readings.max(initial=0) + 1, offsets.max(initial=0))
    np.minimum.at(lowest, readings, offsets)
    return wanted.compress(offsets == lowest[readings])
