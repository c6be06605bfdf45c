"""Finds the rows that lie nearest to some offsets or times, in one pass over a table of any size."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, pairwise
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.model.query import Span
from pipeline.report.words import Row
from pipeline.storage.tables.run_tables import RunTables
from schemas.table import Table

Key = tuple[Any, ...]
_MAX_PENDING_ROWS = 500_000
"""How many rows are collected before the distant ones are dropped."""
_NO_ROWS = np.empty(0, np.int64)


class Axis(NamedTuple):
    """Orders the rows with equal `key_columns` by `column`. A window takes `reach` rows on each side of its centre.

    `spans_nights` is false if only the newest run can have such rows.
    """

    key_columns: tuple[str, ...]
    column: str
    reach: int = 15
    spans_nights: bool = True


class RowWindow(NamedTuple):
    """The rows of one key that are nearest to an offset or a time."""

    axis: Axis
    key: Key
    centre: int


class NearbyRows:
    """Rows in Arrow. Only those of the requested windows become Python objects."""

    def __init__(self, pieces: Sequence[pa.Table]) -> None:
        self._table = pa.concat_tables(pieces).combine_chunks() if pieces else pa.table({})
        self._indexes: dict[Axis, dict[Key, tuple[Any, Any]]] = {}

    def list_rows(self, windows: Iterable[RowWindow]) -> list[Row]:
        """Returns the rows of the windows, each once."""
        return list(self.select(windows).to_pylist()) if self._table.num_rows else []

    def select(self, windows: Iterable[RowWindow]) -> pa.Table:
        """Returns the same rows as a table."""
        is_selected = np.zeros(self._table.num_rows, bool)
        for window in windows:
            (positions, middle) = self._locate(window)
            reach = window.axis.reach
            is_selected[positions[max(middle - reach, 0) : middle + reach]] = True
        return self._table.take(np.flatnonzero(is_selected))

    def needs_earlier_rows(self, window: RowWindow) -> bool:
        """Whether a window still has room below its centre."""
        return window.axis.spans_nights and self._locate(window)[1] < window.axis.reach

    def _locate(self, window: RowWindow) -> tuple[Any, int]:
        """Returns the positions of the rows with the window's key, in order, and how many are below its centre."""
        axis, key, centre = window
        if axis not in self._indexes:
            self._indexes[axis] = self._build_index(axis) if self._table.num_rows else {}
        values, positions = self._indexes[axis].get(key, (_NO_ROWS, _NO_ROWS))
        return positions, int(values.searchsorted(centre))

    def _build_index(self, axis: Axis) -> dict[Key, tuple[Any, Any]]:
        """Returns for each key its sorted values, and the positions of their rows."""
        column = self._table[axis.column]
        order = pc.sort_indices(column)[: len(column) - column.null_count]
        ordered = self._table.select(axis.key_columns).take(order).append_column("row", order)
        groups = ordered.group_by(axis.key_columns, use_threads=False).aggregate([("row", "list")])
        lists = groups["row_list"].combine_chunks()
        positions = lists.values.to_numpy()
        values = column.take(lists.values).to_numpy()
        keys = zip(*(groups[name].to_pylist() for name in axis.key_columns))
        return {
            key: (values[start:end], positions[start:end])
            for key, (start, end) in zip(keys, pairwise(lists.offsets.to_pylist()))
        }


def read_nearby(
    tables: RunTables,
    table: Table,
    columns: Sequence[str],
    windows: Iterable[RowWindow],
    where: pc.Expression | None = None,
) -> tuple[NearbyRows, list[str]]:
    """Returns the rows of the windows, and the runs that had to be read for them.

    Each task sends only the nearest rows of its share. The nights of an incremental audit are read from the newest one
    backwards, until every window is full. So the timeline of a recent finding does not cost a pass over the history.
    """
    distinct = wanted = set(windows)
    pieces: list[pa.Table] = []
    nearby = NearbyRows(pieces)
    run_ids = []
    scan = tables.scan(table, Span.HISTORY, columns)
    for run_id in tables.history.list_nights():
        if not wanted:
            break
        shares = scan.replace_conditions(_build_filter(wanted), where).aggregate(
            partial(_keep_nearest, wanted), [run_id]
        )
        pieces = _keep_nearest(distinct, chain(chain.from_iterable(shares), pieces))
        nearby = NearbyRows(pieces)
        wanted = set(filter(nearby.needs_earlier_rows, wanted))
        run_ids.append(run_id)
    return nearby, run_ids


def _build_filter(windows: Collection[RowWindow]) -> dict[str, set[Any]]:
    """Returns the wanted values of the key columns that all windows have."""
    values = defaultdict(set)
    for axis, key, _ in windows:
        for name, value in zip(axis.key_columns, key):
            values[name].add(value)
    axes = {window.axis for window in windows}
    return {name: values[name] for name in values if all(name in axis.key_columns for axis in axes)}


def _keep_nearest(windows: Collection[RowWindow], pieces: Iterator[pa.Table]) -> list[pa.Table]:
    kept = []
    pending_rows = 0
    for piece in pieces:
        kept.append(piece)
        pending_rows += piece.num_rows
        if pending_rows > _MAX_PENDING_ROWS:
            kept = [NearbyRows(kept).select(windows)]
            pending_rows = 0
    return [NearbyRows(kept).select(windows)] if kept else []
