"""Converts records of `__transaction_state` and `__consumer_offsets` to bronze rows."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.ingest.entry import SCHEMA, Row
from pipeline.replay.coordinator.transaction_state import LIST_SEPARATOR, PARTITION_SEPARATOR
from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import group_offsets, txn_state
from pipeline.wire.internal_topics.commit_arrays import Commits, decode_commits
from pipeline.wire.internal_topics.group_offsets import Entry, OffsetCommit
from pipeline.wire.internal_topics.keyed import (
    Decoded,
    decode_each,
    find_data_batches,
    slice_sole_records,
)
from pipeline.wire.internal_topics.txn_patterns import match_patterns
from pipeline.wire.internal_topics.txn_state import TxnEntry

Columns = dict[str, Any]


def read_txn_rows(chunk: Chunk) -> tuple[list[Columns], list[Damage]]:
    """Returns the rows of a chunk in groups, each in file order, and the batches that could not be decoded."""
    indices = find_data_batches(chunk)
    columns, matched = build_matching_rows(chunk, *slice_sole_records(chunk, indices))
    groups = [columns] if len(matched) else []
    if len(matched) == len(indices):
        return groups, []
    others = np.setdiff1d(indices, matched, assume_unique=True)
    records, damages = decode_each(chunk, others, txn_state.decode)
    if records:
        groups.append(build_txn_rows(chunk, records))
    return groups, damages


def build_matching_rows(
    chunk: Chunk, indices: Array, keys: pa.Array, values: pa.LargeBinaryArray
) -> tuple[Columns, Array]:
    """Decodes batches that hold one transaction record each. Every distinct key and pattern is decoded only once.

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
    patterns = pa.record_batch(_transpose(matches.patterns))
    patterns = patterns.drop_columns(list(matches.fixed_fields))
    columns = dict(zip(patterns.schema.names, patterns.take(matches.pattern_numbers).columns))
    columns |= matches.fixed_fields | {"transactional_id": ids.take(matches.rows)}
    columns["start_ms"] = _to_nullable_times(columns["start_ms"])
    offsets = chunk.arrays.base_offset[matched]
    return columns | _locate_records(chunk, matched, offsets), matched


def build_txn_rows(chunk: Chunk, records: Decoded[TxnEntry]) -> Columns:
    """Returns the columns of kind txn_state for one or more records."""
    indices, offsets, entries = zip(*records)
    columns = _transpose(entries)
    columns["start_ms"] = _to_nullable_times(columns["start_ms"])
    return columns | _locate_records(chunk, np.array(indices), offsets)


def _transpose(entries: Sequence[TxnEntry]) -> Columns:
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


def read_commit_rows(chunk: Chunk) -> tuple[list[Columns], Decoded[Entry], list[Damage]]:
    """Returns the rows of a chunk's usual commits in groups, all other records, and the batches with errors."""
    indices = find_data_batches(chunk)
    is_decoded = np.zeros(len(chunk.arrays.position), np.bool_)
    groups = []
    for commits in decode_commits(chunk, indices):
        groups.append(_to_commit_rows(chunk, commits))
        is_decoded[commits.indices] = True
    records, damages = decode_each(chunk, indices[~is_decoded[indices]], group_offsets.decode)
    return groups, records, damages


def build_commit_rows(chunk: Chunk, records: Decoded[Entry]) -> Columns:
    """Returns the columns of kind offset_commit, or none if no record is a commit."""
    commits = [record for record in records if isinstance(record[2], OffsetCommit)]
    if not commits:
        return {}
    batch_indices, offsets, entries = zip(*commits)
    fields: Columns = dict(zip(OffsetCommit._fields, zip(*entries)))
    return _to_commit_rows(chunk, Commits(np.array(batch_indices), np.array(offsets), fields))


def _to_commit_rows(chunk: Chunk, commits: Commits) -> Columns:
    indices, offsets, fields = commits
    versions = pa.array(fields["value_version"], pa.int32())
    return _locate_records(chunk, indices, offsets) | {
        "is_transactional": chunk.arrays.is_transactional[indices],
        "producer_id": chunk.arrays.producer_id[indices],
        "producer_epoch": chunk.arrays.producer_epoch[indices],
        "value_version": versions,
        "group_id": fields["group_id"],
        "topic": fields["topic"],
        "partition": fields["partition"],
        "committed_offset": pc.if_else(
            versions.is_valid(), pa.array(fields["offset"], pa.int64()), None
        ),
        "committed_leader_epoch": fields["leader_epoch"],
        "commit_timestamp_ms": _to_nullable_times(fields["commit_timestamp_ms"]),
    }


def build_group_rows(chunk: Chunk, records: Decoded[Entry]) -> list[Row]:
    """Returns a row of kind group_metadata for each record that is not a commit."""
    times = chunk.arrays.max_timestamp_ms
    return [
        {
            "position": int(chunk.arrays.position[index]),
            "base_offset": offset,
            "partition_leader_epoch": int(chunk.arrays.partition_leader_epoch[index]),
            "max_timestamp_ms": int(times[index]) if times[index] >= 0 else None,
            **_to_json(entry),
        }
        for index, offset, entry in records
        if not isinstance(entry, OffsetCommit)
    ]


def _to_json(value: Any) -> Any:
    """Turns named tuples into dicts at every depth. The fields of a topology become columns of the record."""
    if not isinstance(value, tuple):
        return value
    if not hasattr(value, "_fields"):
        return list(map(_to_json, value))
    fields = dict(zip(value._fields, map(_to_json, value)))
    topology = fields.pop("topology", None)
    return fields | (topology or {})


def _locate_records(chunk: Chunk, indices: Array, offsets: Sequence[int] | Array) -> Columns:
    """Returns the columns that locate records, given the index of the batch and the offset of each."""
    names = ("position", "partition_leader_epoch", "magic", "crc", "size_bytes")
    columns = {name: getattr(chunk.arrays, name)[indices] for name in names}
    columns["base_offset"] = columns["last_offset"] = pa.array(offsets, pa.int64())
    columns["max_timestamp_ms"] = _to_nullable_times(chunk.arrays.max_timestamp_ms[indices])
    return columns


def _to_nullable_times(values: Any) -> pa.Array:
    """Returns the times, with null for -1."""
    array = np.asarray(values, np.int64)
    return pa.array(array, mask=array < 0)
