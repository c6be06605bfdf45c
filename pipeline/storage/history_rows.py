"""Reads a run together with its earlier nights, for `show` and the page. None of this needs Spark.

A run that is not incremental has no earlier nights, so these functions then do what those of `stored` do.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from copy import copy
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.storage import nights, stored, workers
from pipeline.storage.commits import DataFile
from pipeline.storage.nights import EarlierLog, History, list_excluding_flags
from pipeline.storage.parquet import RUN
from pipeline.storage.search import Search
from pipeline.storage.workers import Result
from schemas import bronze
from schemas.table import IS_CARRIED, Table

Only = Mapping[str, Collection[Any]]


class HistoryRows:
    """The rows of one run and of its earlier nights, the oldest night first.

    Some rows of `applications.TRANSACTION_INPUT` come twice, see `nights.OF_NEWEST_RUN`. The aborts of
    `bronze.sidecar` may come several times.
    """

    def __init__(self, output: str, run_id: str) -> None:
        self.history = History(output, run_id)
        self._superseded_ids: dict[str, list[int]] = {}
        self._last_copies: dict[Table, list[str]] = {}
        self._run_ids = set(self.history.list_nights())

    def select_nights(self, run_ids: Collection[str]) -> HistoryRows:
        """Returns the part of the history that some of its runs have stored."""
        selected = copy(self)
        selected._run_ids = set(run_ids)
        return selected

    def read_pieces(
        self,
        table: Table,
        columns: Sequence[str],
        only: Only | None = None,
        where: pc.Expression | None = None,
    ) -> Iterator[pa.Table]:
        """Does what `stored.read_pieces` does."""
        return self._read(table, columns, only or {}, lambda _: where)

    def read_current_batches(
        self, columns: Sequence[str], only: Only, where: pc.Expression | None
    ) -> Iterator[pa.Table]:
        """Leaves out the batches of each segment that was superseded in the night that stored them."""

        def narrow(run_id: str) -> pc.Expression | None:
            if not (segment_ids := self._list_superseded(run_id)):
                return where
            is_current = ~pc.field("segment_id").isin(segment_ids)
            return is_current if where is None else where & is_current

        return self._read(bronze.BATCH, columns, only, narrow)

    def aggregate(
        self,
        function: Callable[[Iterator[pa.Table]], Result],
        table: Table,
        columns: Sequence[str],
        only: Only | None = None,
        where: pc.Expression | None = None,
    ) -> Iterator[Result]:
        """Does what `stored.aggregate` does."""
        history = self.history
        if self._is_only_newest(table):
            return stored.aggregate(
                function, table, history.output, history.run_id, columns, only, where
            )
        readers = self._list_share_readers(table, columns, only or {}, lambda _: where)
        return workers.run_tasks(lambda read: function(read()), readers)

    def _read(
        self,
        table: Table,
        columns: Sequence[str],
        only: Only,
        get_where: Callable[[str], pc.Expression | None],
    ) -> Iterator[pa.Table]:
        output, run_id = self.history.output, self.history.run_id
        where = get_where(run_id)
        if self._is_only_newest(table):
            return stored.read_pieces(table, output, run_id, columns, only, where)
        readers = self._list_share_readers(table, columns, only, get_where)
        return stored.read_shares(readers, is_filtered=bool(only) or where is not None)

    def _is_only_newest(self, table: Table) -> bool:
        return self.history.run_id in self._run_ids and not self.history.list_logs(table)

    def _list_share_readers(
        self,
        table: Table,
        columns: Sequence[str],
        only: Only,
        get_where: Callable[[str], pc.Expression | None],
    ) -> list[Callable[[], Iterator[pa.Table]]]:
        """Small nights have one share together, so that they cost no Spark job."""
        history, wanted_ids = self.history, only.get("replica_id")
        readers: dict[str, _NightReader] = {}
        files: list[DataFile] = []
        by_run = history.list_logs(table, None if wanted_ids is None else set(wanted_ids))
        for run_id, logs in reversed(by_run.items()):
            if run_id in self._run_ids:
                earlier = _EarlierReader(table, columns, only, get_where(run_id), logs)
                readers[run_id] = earlier
                files += filter(earlier.may_need, stored.list_files(table, history.output, run_id))
        if history.run_id in self._run_ids:
            readers[history.run_id] = _NewestReader(
                table, columns, only, get_where(history.run_id), self._list_last_copies(table)
            )
            files += stored.list_files(table, history.output, history.run_id)
        return [
            partial(_read_share, [(readers[file.partition[RUN]], file) for file in share])
            for share in stored.divide_files(files)
        ]

    def _list_superseded(self, run_id: str) -> list[int]:
        if run_id not in self._superseded_ids:
            rows = stored.read_rows(
                bronze.SEGMENT,
                self.history.output,
                run_id,
                ["segment_id"],
                {"is_superseded": [True]},
            )
            self._superseded_ids[run_id] = rows["segment_id"].to_pylist()
        return self._superseded_ids[run_id]

    def _list_last_copies(self, table: Table) -> list[str]:
        """Names the carried rows of the newest run whose originals have expired, such as an old latest commit."""
        history = self.history
        if not list_excluding_flags(table, is_earlier=False) or not history.has_expired(table):
            return []
        if table not in self._last_copies:
            key, only = table.key[-2:], {IS_CARRIED.name: [True]}
            carried = stored.read_rows(table, history.output, history.run_id, key, only)
            names = set(_join_columns(carried, key).to_pylist())
            self._last_copies[table] = []  # So the next read yields only originals.
            offsets = {key[1]: carried[key[1]].to_pylist()}
            whole = self.select_nights(history.list_nights())
            for piece in whole.read_pieces(table, key, offsets) if names else ():
                names.difference_update(_join_columns(piece, key).to_pylist())
            self._last_copies[table] = sorted(names)
        return self._last_copies[table]


class _NewestReader:
    """Reads the files of the newest run, without the rows that an earlier night holds too."""

    def __init__(
        self,
        table: Table,
        columns: Sequence[str],
        only: Only,
        where: pc.Expression | None,
        last_copies: Sequence[str],
    ) -> None:
        self._columns, self._key = columns, table.key[-2:] if last_copies else ()
        self._flags = list_excluding_flags(table, is_earlier=False)
        self._last_copies = pa.array(last_copies, pa.string())
        names = list(dict.fromkeys([*columns, *self._flags, *self._key]))
        self._search = stored.build_search(table, names, only, where)

    def read(self, file: DataFile) -> Iterator[pa.Table]:
        for piece in self._search.read([file]):
            if self._flags:
                is_kept = pc.invert(piece[IS_CARRIED.name].fill_null(False))
                if self._key:
                    is_last = pc.is_in(_join_columns(piece, self._key), self._last_copies)
                    is_kept = pc.or_(is_kept, is_last)
                piece = piece.filter(is_kept)
            yield piece.select(self._columns)


class _EarlierReader:
    """Reads the final rows of some logs in an earlier run, and gives them the replica ids of the newest run."""

    def __init__(
        self,
        table: Table,
        columns: Sequence[str],
        only: Only,
        where: pc.Expression | None,
        logs: Sequence[EarlierLog],
    ) -> None:
        self._table, self._columns, self._only, self._where = table, columns, only, where
        self._flags = list_excluding_flags(table, is_earlier=True)
        self._column = column = nights.LOG_COLUMNS[table][1]
        self._old_ids = [log.progress.replica_id for log in logs]
        self._new_ids = pa.array([log.replica_id for log in logs], pa.int64())
        self._names = pa.array([f"{log.progress.topic}-{log.progress.partition}" for log in logs])
        own = dict(only)
        if column == "replica_id":
            own[column] = self._old_ids
        elif column != "copy":
            numbers = {log.progress.partition for log in logs}
            own[column] = numbers.intersection(only.get(column, numbers))
        keys = ["topic", column] if column == "partition" else [column]
        names = list(dict.fromkeys([*columns, *only, *keys, *self._flags]))
        self._search = stored.build_search(table, names, own, where)

    def may_need(self, file: DataFile) -> bool:
        lowest, highest = file.replica_bounds
        if self._column != "replica_id" or lowest is None or highest is None:
            return True
        return any(lowest <= replica_id <= highest for replica_id in self._old_ids)

    def read(self, file: DataFile) -> Iterator[pa.Table]:
        for piece in self._search.read([file]):
            for name in self._flags:
                piece = piece.filter(pc.invert(piece[name].fill_null(False)))
            if self._column == "replica_id":
                positions = pc.index_in(piece["replica_id"], pa.array(self._old_ids, pa.int64()))
                piece = _set_column(piece, "replica_id", self._new_ids.take(positions))
            elif self._column == "partition":
                names = _join_columns(piece, ("topic", "partition"))
                piece = piece.filter(pc.is_in(names, self._names))
            yield self._replace_outdated(piece).select(self._columns)

    def _replace_outdated(self, rows: pa.Table) -> pa.Table:
        """Applies `OF_NEWEST_RUN`, after which the conditions may no longer hold."""
        if self._table not in nights.OF_NEWEST_RUN:
            return rows
        for name, value in nights.OF_NEWEST_RUN[self._table].items():
            if name in rows.column_names:
                values = pa.repeat(pa.scalar(value, rows[name].type), len(rows))
                rows = _set_column(rows, name, values)
        return Search(self._table, rows.column_names, self._only, self._where).apply(rows)


_NightReader = _NewestReader | _EarlierReader


def _read_share(files: Sequence[tuple[_NightReader, DataFile]]) -> Iterator[pa.Table]:
    return (piece for reader, file in files for piece in reader.read(file) if piece.num_rows)


def _set_column(rows: pa.Table, name: str, values: Any) -> pa.Table:
    index = rows.schema.get_field_index(name)
    return rows.set_column(index, rows.schema.field(index), values)


def _join_columns(rows: pa.Table, names: Sequence[str]) -> pa.ChunkedArray:
    return pc.binary_join_element_wise(*(rows[name].cast(pa.string()) for name in names), "-")
