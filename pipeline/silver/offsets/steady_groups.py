"""Replays the commits of *steady* groups as arrays. In one step of a log, those have no transactions or tombstones.

After the group's last rebalance, each commit counts at once, and has the same owner as the other commits of its key. So
the replay needs to take only the last one of each key. If offset 4 was committed before, that gives one row:

    record_offset   committed_offset   previous_committed_offset   owner
    30              9                  4                           a

`SteadyCommits.expand` makes the rows of all commits of the key from it:

    10              5                  4                           a
    20              7                  5                           a
    30              9                  7                           a
"""

from collections.abc import Collection

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import LOW, Mask
from pipeline.replay.combined import number_combinations, sort_rows
from pipeline.storage.arrow_arrays import build_batch, has_value, to_longs

_OWN_COLUMNS = {
    "record_offset": "base_offset",
    "committed_offset": "committed_offset",
    "commit_timestamp_ms": "commit_timestamp_ms",
    "append_ms": "max_timestamp_ms",
    "leader_epoch": "partition_leader_epoch",
    "is_transactional": "is_transactional",
}
"""The columns that each commit has of its own, with their names in bronze."""
PREVIOUS_COLUMNS = ("committed_offset", "is_transactional", "record_offset")
"""A row of `silver.committed_offset` also has these columns of the commit that it replaced."""


def find_steady_commits(rows: pa.RecordBatch, unsettled_groups: Collection[str]) -> Mask:
    """Flags the commits of the steady groups after their last group records. No record may be missing."""
    if "committed_offset" not in rows.schema.names:
        return np.zeros(len(rows), np.bool_)
    group_ids = rows["group_id"]
    is_plain = _is_set(rows, "committed_offset") & (to_longs(rows["is_transactional"], 0) == 0)
    is_group_record = _is_set(rows, "value_version") & _is_set(rows, "record_type")
    other_groups = group_ids.filter(~is_plain & ~is_group_record).unique().drop_null().to_pylist()
    is_steady = is_plain & ~has_value(group_ids, *other_groups, *unsettled_groups)
    if is_group_record.any():
        groups = to_longs(group_ids.dictionary_encode("encode").indices, 0)
        last_records = np.full(groups.max() + 1, -1)
        np.maximum.at(last_records, groups[is_group_record], np.flatnonzero(is_group_record))
        is_steady &= np.arange(len(rows)) > last_records[groups]
    return np.asarray(is_steady)


def _is_set(rows: pa.RecordBatch, name: str) -> Mask:
    """A step has only the columns of those tables of which it has rows."""
    if name not in rows.schema.names:
        return np.zeros(len(rows), np.bool_)
    return np.asarray(rows[name].is_valid().to_numpy(zero_copy_only=False))


class SteadyCommits:
    """The bronze rows that `find_steady_commits` has flagged in one step.

    Attributes:
        key_numbers: Numbers the group, topic and partition of each row.
        last_rows: The last row of each key, in the order of these numbers.
    """

    def __init__(self, rows: pa.RecordBatch) -> None:
        self._rows = rows
        keys = number_combinations(
            to_longs(rows["group_id"].dictionary_encode().indices, LOW),
            to_longs(rows["topic"].dictionary_encode().indices, LOW),
            to_longs(rows["partition"], LOW),
        )
        by_key = sort_rows(keys.number)
        self.key_numbers = keys.number
        self.last_rows = rows.take(by_key[keys.counts.cumsum() - 1])
        self._is_first = np.zeros(len(rows), np.bool_)
        self._is_first[keys.first] = True
        self._previous_rows = np.zeros(len(rows), np.int64)
        self._previous_rows[by_key[1:]] = by_key[:-1]

    def expand(self, replayed: pa.RecordBatch) -> pa.RecordBatch:
        """Takes the rows of `silver.committed_offset` for `last_rows`, and returns those of all commits."""
        columns = dict(zip(replayed.schema.names, replayed.take(self.key_numbers).columns))
        columns |= {name: self._rows[source] for name, source in _OWN_COLUMNS.items()}
        for name in PREVIOUS_COLUMNS:
            before_step = columns[f"previous_{name}"]
            within_step = columns[name].take(self._previous_rows)
            columns[f"previous_{name}"] = pc.if_else(self._is_first, before_step, within_step)
        return build_batch(replayed.schema, columns, len(self._rows))
