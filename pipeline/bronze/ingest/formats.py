"""Notes the first record of each format that each leader of an internal topic wrote.

These records prove broker versions (`pipeline.replay.version_bounds`). They reach the driver with the segments, so no
table has to be read again.
"""

from typing import Any

import numpy as np
import pyarrow as pa

from pipeline.bronze.ingest.entry import Row
from pipeline.bronze.ingest.record_rows import Columns
from pipeline.replay.version_bounds import (
    NAMES_PREVIOUS_ID,
    NEWER_GROUP_TYPES,
    name_record_format,
    name_value_format,
)
from pipeline.wire.arrays import Array

_NONE = -1


class Formats:
    """The first records in one part of a log. An unknown leader epoch or time is -1."""

    def __init__(self) -> None:
        self._first: dict[tuple[int, str], tuple[int, int]] = {}

    def copy_from(self, other: Formats) -> None:
        """Takes over what was noted for another part with the same bytes."""
        self._first = dict(other._first)

    def note_values(self, columns: Columns) -> Columns:
        """Notes the records of one chunk, given as columns of `bronze.ENTRY`, and returns them."""
        previous = _to_longs(columns.get("previous_producer_id", ()))
        versions = _to_longs(columns["value_version"])
        epochs = _to_longs(columns["partition_leader_epoch"])
        offsets = _to_longs(columns["base_offset"])
        times = _to_longs(columns["max_timestamp_ms"])
        is_named = previous >= 0 if len(previous) else np.zeros(len(versions), np.bool_)
        # Epoch and version are packed into one number. Only a record that differs from its predecessor can be first.
        value_rows = np.flatnonzero(versions >= 0)
        kinds = ((epochs + 1) * 32 + np.where(is_named, 31, np.minimum(versions, 30)))[value_rows]
        changes = np.flatnonzero(np.diff(kinds, prepend=_NONE))
        distinct_kinds, first = np.unique(kinds[changes], return_index=True)
        first_rows = value_rows[changes[first]]
        for kind, index in zip(distinct_kinds.tolist(), first_rows.tolist(), strict=True):
            version = kind % 32
            name = NAMES_PREVIOUS_ID if version == 31 else name_value_format(version)
            self._note(int(epochs[index]), name, int(offsets[index]), int(times[index]))
        return columns

    def note_groups(self, rows: list[Row]) -> list[Row]:
        """Notes rows of `bronze.group_metadata` and returns them."""
        for row in rows:
            if row["record_type"] in NEWER_GROUP_TYPES:
                name = name_record_format(row["record_type"])
                ms = _NONE if row["max_timestamp_ms"] is None else row["max_timestamp_ms"]
                self._note(row["partition_leader_epoch"], name, row["base_offset"], ms)
        return rows

    def _note(self, leader_epoch: int, name: str, offset: int, ms: int) -> None:
        key = (leader_epoch, name)
        self._first[key] = min((offset, ms), self._first.get(key, (offset, ms)))

    def list_first_records(self) -> list[tuple[int, str, int, int]]:
        """Returns the leader epoch, the format, the offset and the time in ms of each first record."""
        return [(*key, *first) for key, first in sorted(self._first.items())]


def _to_longs(values: Any) -> Array:
    """Converts a column to numbers, with -1 for null."""
    array = values if isinstance(values, pa.Array) else pa.array(values, pa.int64())
    longs: Array = array.cast(pa.int64()).fill_null(_NONE).to_numpy(zero_copy_only=False)
    return longs
