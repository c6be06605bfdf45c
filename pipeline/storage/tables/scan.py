"""The plan that says which stored rows count, and its execution with Arrow. `spark_reader` executes it with Spark."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.storage import data_files, workers
from pipeline.storage.arrow_arrays import to_longs
from pipeline.storage.commits import DataFile
from pipeline.storage.parquet import RUN
from pipeline.storage.tables.history import Progress
from pipeline.storage.tables.run_ranges import HIGHEST, Window, Windows
from pipeline.storage.tables.search import Only, Search
from schemas.table import IS_PROVISIONAL, Table

SHARE_ROWS = 2_500_000
"""Rows that one task searches or aggregates. A smaller table costs no Spark job."""
_ROWS_WORTH_A_FILE = 10_000
_MAX_SENT_BYTES = 2 << 20


class Part(NamedTuple):
    """What one run adds to a scan.

    Attributes:
        logs: For an earlier night, the logs that count. The key is the replica id that their rows get.
        log_columns: The columns that name the log of a row. Without any, all logs count.
        excluding_flags: A row does not count if one of these columns is true.
        constants: Columns, and the values that they get instead of the stored ones.
        repeat_mark: A column and its value. The part has only such rows, and `Repeats` applies to them.
        windows: If other runs have read the same offsets, the rows that this one adds.
    """

    run_id: str
    files: Sequence[DataFile]
    logs: Mapping[int, Progress] = {}
    log_columns: Sequence[str] = ()
    excluding_flags: Sequence[str] = ()
    constants: Mapping[str, Any] = {}
    repeat_mark: tuple[str, Any] | None = None
    windows: Windows | None = None


@dataclass
class Repeats:
    """A row of a part with a `repeat_mark` counts once, and only if no other part has an original with its key.

    If there is an original, it gets the `updated` columns of the repeat, unless they are null.
    """

    table: Table
    parts: Sequence[Part]
    key: Sequence[str]
    updated: Sequence[str] = ()

    @property
    def identity(self) -> list[str]:
        """The columns that tell the repeats of one key apart. The first in their order counts."""
        return list(dict.fromkeys([RUN, *self.table.key, *self.key]))

    @cached_property
    def rows(self) -> pa.Table:
        search = Search(self.table, [*self.identity, *self.updated])
        rows = Scan("", search, [part for part in self.parts if part.repeat_mark]).read()
        return rows.sort_by([(name, "ascending") for name in self.identity])

    @cached_property
    def without_original(self) -> pa.ChunkedArray:
        """The identities of the repeats that count. Most originals are recent, so the search goes backwards."""
        keys = _join_columns(self.rows, self.key)
        rows = self.rows.take(pc.index_in(keys.unique(), keys))
        for part in reversed(self.parts):
            if len(rows) and not part.repeat_mark:
                only = {self.key[-1]: rows[self.key[-1]].to_pylist()}
                originals = Scan("", Search(self.table, self.key, only), [part]).read()
                is_found = pc.is_in(*(_join_columns(side, self.key) for side in (rows, originals)))
                rows = rows.filter(pc.invert(is_found))
        return _join_columns(rows, self.identity)


class Source(NamedTuple):
    """A file, and the function that reads its rows of a scan in any process."""

    file: DataFile
    read: Callable[[Iterable[DataFile]], Iterator[pa.Table]]


class Scan(NamedTuple):
    """Some rows of a table, the oldest night first. Nothing is read until a method is called.

    A method that takes `nights` reads only what these runs have stored.
    """

    output: str
    search: Search
    parts: Sequence[Part]
    repeats: Repeats | None = None

    @property
    def files(self) -> list[DataFile]:
        return [file for part in self.parts for file in part.files]

    def replace_conditions(self, only: Only, where: pc.Expression | None) -> Scan:
        return self._replace(search=Search(self.search.table, self.search.columns, only, where))

    def read(self) -> pa.Table:
        """Returns all rows at once."""
        return pa.concat_tables(list(self.pieces()) or [self.search.schema.empty_table()])

    def pieces(self, nights: Collection[str] | None = None) -> Iterator[pa.Table]:
        """Yields the rows in pieces, none of them empty.

        During an audit, tasks search a large table and send only what matches. Where much matches, this process reads
        the files itself, so that it never holds more than a piece. Use `aggregate` for anything that needs most rows.
        """
        shares = self.divide(nights)
        matches: Iterable[list[pa.Table] | None] = [None] * len(shares)
        if self.search.is_filtered and workers.is_distributed(shares):
            matches = workers.run_tasks(_collect_if_small, shares)
        for share, pieces in zip(shares, matches, strict=True):
            yield from read_sources(share) if pieces is None else pieces

    def aggregate[Result](
        self,
        function: Callable[[Iterator[pa.Table]], Result],
        nights: Collection[str] | None = None,
    ) -> Iterator[Result]:
        """Yields one partial result for each share of the files, for the caller to merge.

        The function gets the pieces of a share, possibly none. For a large table it runs in Spark tasks
        (`workers.run_tasks`). Rows with the same key may lie in different shares.
        """
        return workers.run_tasks(lambda share: function(read_sources(share)), self.divide(nights))

    def count_values(
        self, amount: str | None = None, nights: Collection[str] | None = None
    ) -> Counter[Any]:
        """Counts rows by their value, which is a tuple for several columns. A row counts as its `amount`, or as 1."""
        keys = [name for name in self.search.columns if name != amount]
        counts: Counter[Any] = Counter()
        for share in self.aggregate(partial(_count_pieces, keys, amount), nights):
            counts.update(share)
        return counts

    def divide(self, nights: Collection[str] | None = None) -> list[list[Source]]:
        """Divides the files that may have matching rows into shares, one for each task."""
        shares: list[list[Source]] = []
        row_count = SHARE_ROWS
        for source in self.list_sources(nights):
            if row_count >= SHARE_ROWS:
                shares.append([])
                row_count = 0
            shares[-1].append(source)
            row_count += source.file.row_count + _ROWS_WORTH_A_FILE
        return shares

    def list_sources(self, nights: Collection[str] | None = None) -> Iterator[Source]:
        for part in self.parts if all(self.search.only.values()) else ():
            if nights is None or part.run_id in nights:
                reader = _PartReader(self.search, part, self.repeats)
                read = reader.read  # One object, so that it is pickled once.
                yield from (Source(file, read) for file in part.files if reader.needs(file))


def read_sources(sources: Iterable[Source]) -> Iterator[pa.Table]:
    listed = list(sources)
    files = data_files.read_ahead(source.file for source in listed)
    for file, source in zip(files, listed, strict=True):
        yield from source.read([file])


def are_sound(files: Sequence[DataFile]) -> bool:
    """Does what `data_files.are_readable` does. During an audit, tasks check many or large files."""
    costs = [file.row_count + _ROWS_WORTH_A_FILE for file in files]
    shares = workers.balance(files, costs, sum(costs) // SHARE_ROWS + 1)
    return all(list(workers.run_tasks(data_files.are_readable, shares)))


class _PartReader:
    """Applies the rules of a part. Tasks receive it, so it does not keep the lists of files."""

    def __init__(self, wanted: Search, part: Part, repeats: Repeats | None) -> None:
        self._wanted = wanted
        self._part = part._replace(files=(), logs={})
        only = dict(wanted.only)
        names = [*wanted.columns, *wanted.only]
        self._changed = {*part.constants, *(repeats.updated if repeats else ())} & {*names}
        logs = part.logs.values()

        def narrow(name: str, values: set[Any]) -> None:
            only[name] = values.intersection(only.get(name, values))

        if "replica_id" in part.log_columns:
            new_ids = list(part.logs.keys() & only.get("replica_id", part.logs))
            only["replica_id"] = [part.logs[new_id].replica_id for new_id in new_ids]
            self._old_ids = pa.array(only["replica_id"], pa.int64())
            self._new_ids = pa.array(new_ids, pa.int64())
        elif part.log_columns:
            narrow(part.log_columns[-1], {log.partition for log in logs})
            self._log_names = pa.array([f"{log.topic}-{log.partition}" for log in logs])
        if part.repeat_mark:
            narrow(part.repeat_mark[0], {part.repeat_mark[1]})
        self._key: Sequence[str] = ()
        self._kept = self._updates = None
        if repeats and part.repeat_mark:
            self._key = repeats.identity
            self._kept = repeats.without_original
        elif repeats and self._changed:
            self._key = repeats.key
            self._updates = repeats.rows
        names += part.windows.list_columns(wanted.table) if part.windows else []
        names = list(dict.fromkeys([*names, *part.log_columns, *part.excluding_flags, *self._key]))
        # A condition on a column that changes has to wait for the change.
        only = {name: values for name, values in only.items() if name not in self._changed}
        self._stored = Search(wanted.table, names, only, None if self._changed else wanted.where)

    def needs(self, file: DataFile) -> bool:
        return (self._kept is None or len(self._kept) > 0) and self._stored.may_match(file)

    def read(self, files: Iterable[DataFile]) -> Iterator[pa.Table]:
        return filter(len, map(self._convert, self._stored.read(files)))

    def _convert(self, rows: pa.Table) -> pa.Table:
        part = self._part
        if part.windows:
            rows = _keep_windows(rows, part.windows)
        for name in part.excluding_flags:
            rows = rows.filter(pc.invert(rows[name].fill_null(False)))
        if "replica_id" in part.log_columns:
            positions = pc.index_in(rows["replica_id"], self._old_ids)
            rows = _set_column(rows, "replica_id", self._new_ids.take(positions))
        elif "topic" in part.log_columns:
            rows = rows.filter(pc.is_in(_join_columns(rows, part.log_columns), self._log_names))
        if self._kept is not None:
            rows = rows.filter(pc.is_in(_join_columns(rows, self._key), self._kept))
        for name in self._changed & part.constants.keys():
            value = pa.scalar(part.constants[name], rows[name].type)
            rows = _set_column(rows, name, pa.repeat(value, len(rows)))
        if (updates := self._updates) is not None:
            positions = pc.index_in(*(_join_columns(side, self._key) for side in (rows, updates)))
            for name in self._changed:
                values = pc.coalesce(updates[name].take(positions), rows[name])
                rows = _set_column(rows, name, values)
        return self._wanted.apply(rows) if self._changed else rows.select(self._wanted.columns)


def _keep_windows(rows: pa.Table, windows: Windows) -> pa.Table:
    columns = windows.columns
    position = windows.position
    logs = rows[columns[0]] if len(columns) == 1 else _join_columns(rows, columns)
    distinct = logs.unique()
    keys = zip(*rows.select(columns).take(pc.index_in(distinct, logs)).to_pydict().values())
    bounds = np.array([windows.by_log.get(key, windows.default) for key in keys], np.int64)
    window: Any = Window._make(bounds.T[:, to_longs(pc.index_in(logs, distinct), 0)])
    offsets = to_longs(rows[position.offset], -1)
    times_ms = np.full(len(rows), -1)
    if position.plain_offset:
        is_plain = to_longs(rows["is_transactional"], 0) == 0
        offsets = np.where(is_plain, to_longs(rows[position.plain_offset], -1), offsets)
    if position.time:
        times_ms = to_longs(rows[position.time], -1)
    if position.timed_status:
        is_timed = to_longs(pc.equal(rows["status"], position.timed_status), 0)
        times_ms = np.where(is_timed, times_ms, -1)
    has_offset = offsets >= 0
    place, start, end, expired = np.where(
        has_offset,
        (offsets, window.start_offset, window.end_offset, window.expired_offset),
        (times_ms, window.start_ms, window.end_ms, window.expired_ms),
    )
    is_inside = ((start <= place) & (place < end)) | (place < expired)
    is_kept = np.where(place >= 0, is_inside, window.end_offset == HIGHEST)
    if windows.is_earlier and IS_PROVISIONAL.name in rows.column_names:
        is_final = to_longs(rows[IS_PROVISIONAL.name], 0) == 0
        is_kept &= is_final | ((window.is_last > 0) & (place >= 0))
    return rows.filter(is_kept)


def _count_pieces(
    keys: Sequence[str], amount: str | None, pieces: Iterator[pa.Table]
) -> Counter[Any]:
    counts: Counter[Any] = Counter()
    for piece in pieces:
        total = (amount, "sum") if amount else ([], "count_all")
        groups = piece.group_by(keys, use_threads=False).aggregate([total])
        *values, totals = groups.to_pydict().values()
        counts.update(dict(zip(zip(*values) if values[1:] else values[0], totals)))
    return counts


def _set_column(rows: pa.Table, name: str, values: Any) -> pa.Table:
    return rows.set_column(rows.schema.get_field_index(name), rows.field(name), values)


def _join_columns(rows: pa.Table, names: Sequence[str]) -> pa.ChunkedArray:
    texts = (rows[name].cast(pa.string()) for name in names)
    return pc.binary_join_element_wise(*texts, "-", null_handling="replace")


def _collect_if_small(share: list[Source]) -> list[pa.Table] | None:
    collected = []
    size_bytes = 0
    for piece in read_sources(share):
        size_bytes += piece.nbytes
        if size_bytes > _MAX_SENT_BYTES:
            return None
        collected.append(piece)
    return collected
