"""Compares the fields that `same` names, among the records and rows with one id. Pipelines and producers share this.

The *given* values are those of the input or of the sends, and the *delivered* ones those of the output.

    given     delivered    state
    10        10, 10       equal
    null      null         (none, because a misspelt field is null too)
    10        11           changed
    10        10, 11       changed, unless a record with 11 may have been removed
    10, 12    10, 11       ambiguous
"""

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_id.fates import FieldFate, RecordFault
from pipeline.applications.by_id.read.payloads.field_hashes import NO_VALUE, UNREADABLE
from pipeline.applications.by_id.read.payloads.spellings import find_mixed
from pipeline.wire.arrays import Array


def format_field_state(
    number: int, *, over: str, is_given: str, is_delivered: str, may_lack_given: str
) -> str:
    """Returns the SQL for the state of one field of an id. All other arguments are SQL too.

    Args:
        over: The window of the rows with one id, which have the column `field_hashes`.
    """
    given, other_given, delivered, other_delivered = (
        f"{function}(IF({condition}, get(field_hashes, {number:d}), NULL)) OVER {over}"
        for condition in (is_given, is_delivered)
        for function in ("min", "max")
    )
    return f"""CASE
        WHEN {given} IS NULL OR {delivered} IS NULL THEN NULL
        WHEN least({given}, {delivered}) = {UNREADABLE}L THEN '{FieldFate.UNREADABLE}'
        WHEN {given} != {other_given} THEN '{FieldFate.AMBIGUOUS}'
        WHEN {delivered} != {other_delivered}
            THEN IF({may_lack_given}, '{FieldFate.AMBIGUOUS}', '{RecordFault.CHANGED}')
        WHEN {given} != {delivered} THEN '{RecordFault.CHANGED}'
        WHEN {given} != {NO_VALUE} THEN '{FieldFate.EQUAL}' END"""


def select_telling_ids(
    ids: Array, is_plain: Array, readings: Array, field_hashes: pa.ChunkedArray
) -> Array:
    """Returns the ids that a sieve must keep for their fields, although their numbers of records are right.

    These are the ids with a difference, and for each reading and field one id with an equal value.

    Args:
        ids: The number of each row's id, counted from 0.
        is_plain: By that number, whether the sieve would drop the id.
    """
    if field_hashes.null_count == len(field_hashes):
        return np.array([], np.int64)
    lists = field_hashes.combine_chunks()
    hashes = pc.list_flatten(lists).to_numpy()
    rows = pc.list_parent_indices(lists).to_numpy()
    of_row = np.zeros(len(ids), np.int64)
    np.bitwise_xor.at(of_row, rows, hashes)
    is_different = find_mixed(ids, of_row)
    is_different[ids[rows[hashes == UNREADABLE]]] = True

    fields = np.arange(len(rows)) - np.searchsorted(rows, rows)
    is_equal = (is_plain & ~is_different)[ids[rows]] & (hashes != NO_VALUE)
    lowest = np.full((readings.max() + 1, fields.max() + 1), len(is_plain))
    np.minimum.at(lowest, (readings[rows[is_equal]], fields[is_equal]), ids[rows[is_equal]])
    return np.concatenate([np.flatnonzero(is_different), lowest[lowest < len(is_plain)]])
