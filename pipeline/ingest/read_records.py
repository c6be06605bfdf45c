"""Converts records of `__consumer_offsets` to bronze rows. `read_txn` shares the helpers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from pipeline.wire.arrays import Array, Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.internal_topics import group_offsets
from pipeline.wire.internal_topics.group_offsets import OffsetCommit, UnknownGroupRecord
from pipeline.wire.internal_topics.keyed import Decoded

Columns = dict[str, Any]
Failures = Sequence[tuple[int, int | None, str, str]]


def build_rows(
    chunk: Chunk, decoded: Decoded[group_offsets.Entry]
) -> tuple[Columns, list[dict[str, Any]]]:
    """Returns the columns of kind offset_commit and the rows of kind group_metadata."""
    commits, groups = [], []
    for record in zip(decoded.batch_index, decoded.offset, decoded.entries, strict=True):
        if isinstance(record[2], OffsetCommit):
            commits.append(record)
        else:
            groups.append(_build_group_row(chunk, *record))
    if not commits:
        return {}, groups
    batch_indices, offsets, entries = zip(*commits)
    index = np.array(batch_indices)
    fields = transpose(entries, OffsetCommit._fields)
    is_value = [version is not None for version in fields["value_version"]]
    columns = build_position_columns(chunk, index, offsets)
    columns |= {
        "is_transactional": chunk.arrays.is_transactional[index],
        "producer_id": chunk.arrays.producer_id[index],
        "producer_epoch": chunk.arrays.producer_epoch[index],
        "value_version": pa.array(fields["value_version"], pa.int32()),
        "group_id": pa.array(fields["group_id"], pa.string()),
        "topic": pa.array(fields["topic"], pa.string()),
        "partition": pa.array(fields["partition"], pa.int32()),
        "committed_offset": mask_values(fields["offset"], is_value, pa.int64()),
        "committed_leader_epoch": pa.array(fields["leader_epoch"], pa.int32()),
        "commit_timestamp_ms": to_nullable_times(fields["commit_timestamp_ms"]),
    }
    return columns, groups


def transpose(
    entries: Sequence[tuple[Any, ...]], names: tuple[str, ...]
) -> dict[str, tuple[Any, ...]]:
    """Returns the values of each field of some entries of one type."""
    return dict(zip(names, zip(*entries, strict=True), strict=True))


def find_data_batches(chunk: Chunk) -> Array:
    """Returns the indices of the batches that hold records of the coordinator."""
    headers = chunk.arrays
    return np.flatnonzero(~headers.is_control & (headers.magic == 2) & (headers.records_count > 0))


def build_position_columns(
    chunk: Chunk, index: Sequence[int] | Array, offset: Sequence[int] | Array
) -> Columns:
    """Returns the columns that locate records, given the index of the batch and the offset of each."""
    headers = chunk.arrays
    stamp = headers.max_timestamp_ms[index]
    return {
        "position": headers.position[index],
        "base_offset": pa.array(offset, pa.int64()),
        "last_offset": pa.array(offset, pa.int64()),
        "partition_leader_epoch": headers.partition_leader_epoch[index],
        "magic": headers.magic[index],
        "crc": headers.crc[index],
        "size_bytes": headers.size_bytes[index],
        "max_timestamp_ms": pa.array(stamp, mask=stamp < 0),
    }


def mask_values(values: Any, mask: list[bool], kind: pa.DataType) -> pa.Array:
    """Returns the values, with null where the mask is false."""
    return pa.array(values, kind, mask=np.logical_not(mask))


def to_nullable_times(values: Any) -> pa.Array:
    """Returns the times, with null for -1."""
    array = np.asarray(values, np.int64)
    return pa.array(array, mask=array < 0)


def list_damages(chunk: Chunk, failures: Failures) -> list[Damage]:
    """Returns the batches in which a record could not be decoded."""
    headers = chunk.arrays
    return [
        Damage(int(headers.position[index]), int(headers.size_bytes[index]), reason, detail, None)
        for index, _, reason, detail in failures
    ]


def _build_group_row(
    chunk: Chunk, index: int, offset: int, entry: group_offsets.Entry
) -> dict[str, Any]:
    stamp = int(chunk.arrays.max_timestamp_ms[index])
    row: dict[str, Any] = {
        "position": int(chunk.arrays.position[index]),
        "base_offset": offset,
        "partition_leader_epoch": int(chunk.arrays.partition_leader_epoch[index]),
        "max_timestamp_ms": stamp if stamp >= 0 else None,
    }
    if isinstance(entry, UnknownGroupRecord):
        return row | {"record_type": entry.record_type}
    assert isinstance(entry, group_offsets.GroupRecord)
    return row | {
        "record_type": entry.record_type,
        "group_id": entry.group_id,
        "member_id": entry.member_id,
        "value_version": entry.value_version,
        "generation_or_epoch": entry.generation_or_epoch,
        "member_count": entry.member_count,
        "protocol_type": entry.protocol_type,
    }
