"""Converts records of `__transaction_state` to columns of `bronze.ENTRY`."""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.ingest.entry import SCHEMA
from pipeline.ingest.read_records import (
    Columns,
    build_position_columns,
    find_data_batches,
    list_damages,
    to_nullable_times,
)
from pipeline.replay.coordinator.transaction_state import LIST_SEPARATOR, PARTITION_SEPARATOR
from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import txn_state
from pipeline.wire.internal_topics.keyed import Decoded, decode_each, slice_sole_records
from pipeline.wire.internal_topics.txn_patterns import match_patterns
from pipeline.wire.internal_topics.txn_state import TxnEntry


def read_txn_rows(chunk: Chunk) -> tuple[list[Columns], list[Damage]]:
    """Returns the rows of a chunk in groups, each in file order, and the batches that could not be decoded."""
    indices = find_data_batches(chunk)
    columns, matched = build_matching_rows(chunk, *slice_sole_records(chunk, indices))
    groups = [columns] if len(matched) else []
    if len(matched) == len(indices):
        return groups, []
    others = decode_each(
        chunk, np.setdiff1d(indices, matched, assume_unique=True), txn_state.decode
    )
    if others.entries:
        groups.append(build_rows(chunk, others))
    return groups, list_damages(chunk, others.failures)


def build_matching_rows(
    chunk: Chunk, indices: Array, keys: pa.Array, values: pa.LargeBinaryArray
) -> tuple[Columns, Array]:
    """Decodes each distinct key and each pattern of values once.

    Args:
        chunk: The batches.
        indices: Batches that hold one record each.
        keys: The keys of these records.
        values: Their values.

    Returns:
        The rows, and the indices of their batches. The caller decodes the other records one by one.
    """
    distinct = keys.dictionary_encode()
    ids = pa.array(map(_try_decode_key, distinct.dictionary.to_pylist()), pa.string())
    ids = ids.take(distinct.indices)
    matches = match_patterns(pc.if_else(ids.is_valid(), values, None) if ids.null_count else values)
    matched = indices[matches.rows]
    if not len(matched):
        return {}, matched
    patterns = pa.record_batch(_transpose(matches.patterns)).drop_columns(
        list(matches.fixed_fields)
    )
    columns = dict(zip(patterns.schema.names, patterns.take(matches.pattern_numbers).columns))
    columns |= matches.fixed_fields | {"transactional_id": ids.take(matches.rows)}
    columns["start_ms"] = to_nullable_times(columns["start_ms"])
    offsets = chunk.arrays.base_offset[matched]
    return columns | build_position_columns(chunk, matched, offsets), matched


def build_rows(chunk: Chunk, records: Decoded[TxnEntry]) -> Columns:
    """Returns the columns of one or more decoded records."""
    columns = _transpose(records.entries)
    columns["start_ms"] = to_nullable_times(columns["start_ms"])
    return columns | build_position_columns(chunk, records.batch_index, records.offset)


def _transpose(entries: list[TxnEntry]) -> Columns:
    fields: Columns = dict(zip(TxnEntry._fields, zip(*entries)))
    fields["partitions"] = list(map(_format_partitions, fields["partitions"]))
    return {name: pa.array(values, SCHEMA.field(name).type) for name, values in fields.items()}


def _format_partitions(partitions: txn_state.Partitions) -> str:
    # Kafka allows no control character in a topic name, but an edited text may hold one.
    names = [f"{topic}{PARTITION_SEPARATOR}{number}" for topic, number in partitions]
    return LIST_SEPARATOR.join([name.replace(LIST_SEPARATOR, r"\x01") for name in names])


def _try_decode_key(key: bytes) -> str | None:
    try:
        return txn_state.decode_key(key)
    except WireError:
        return None
