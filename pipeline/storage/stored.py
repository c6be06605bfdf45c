"""Reads the rows of a run in pieces and writes small tables. None of this needs Spark.

A table that an output lacks is empty, and a column that a file lacks is null. So earlier outputs stay readable.
Inside `refuse_tables`, reading a table that a run has lost is an error instead.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.model.earlier_formats import MADE_TOGETHER
from pipeline.model.errors import LostTable
from pipeline.storage import commits, parquet, store, workers
from pipeline.storage.arrow import build_arrow_schema, to_arrow
from pipeline.storage.commits import DataFile
from pipeline.storage.parquet import KIND, RUN
from pipeline.storage.search import Search
from pipeline.storage.workers import Result
from schemas import get_physical_table, gold
from schemas.table import Table

SHARE_ROWS = 2_500_000
"""Rows that one task searches or aggregates. A smaller table costs no Spark job."""
_ROWS_WORTH_A_FILE = 10_000
_MAX_SENT_BYTES = 2 << 20
_refused: ContextVar[Mapping[Table, str]] = ContextVar("refused")


@contextmanager
def refuse_tables(lost: Mapping[Table, str]) -> Iterator[None]:
    """Inside the block, this thread gets `LostTable` if it reads one of the tables of `find_lost_tables`."""
    token = _refused.set(lost)
    try:
        yield
    finally:
        _refused.reset(token)


def locate(table: Table, output: str) -> str:
    """Returns the folder of the Delta table that holds a table's rows."""
    return store.join(output, table.layer, get_physical_table(table).name)


def list_folders(table: Table, output: str) -> list[str]:
    """Returns the folders that may hold a table's rows: today's, and that of an earlier output format."""
    return [locate(place, output) for place in (table, MADE_TOGETHER.get(table)) if place]


def exists(table: Table, output: str) -> bool:
    """Whether the table was ever committed."""
    return any(commits.list_files(folder) is not None for folder in list_folders(table, output))


def list_files(table: Table, output: str, run_id: str | None = None) -> list[DataFile]:
    """Lists the files of a logical or physical table, of one run or of all."""
    if lost := _refused.get({}).get(table):
        raise LostTable(lost)
    is_whole = bool(table.parts)  # It has every kind of row in its folder.
    return [
        file
        for folder in list_folders(table, output)
        for file in commits.list_files(folder) or ()
        if run_id in (None, file.partition[RUN])
        and (is_whole or file.partition.get(KIND, table.name) == table.name)
    ]


def list_runs(table: Table, output: str) -> set[str]:
    """Returns the runs that have files in a table."""
    return {file.partition[RUN] for file in list_files(table, output)}


def read_completed_runs(output: str) -> list[dict[str, Any]]:
    """Rows of `gold.run` of completed runs, oldest first."""
    runs = [row for row in read_small_table(gold.RUN, output) if row["is_completed"]]
    return sorted(runs, key=lambda row: int(row["sequence"]))


def read_small_table(table: Table, output: str, run_id: str | None = None) -> list[dict[str, Any]]:
    """Returns the rows of one run or of all, for a table that a command needs many times."""

    def read(files: Sequence[DataFile]) -> list[pa.Table]:
        return list(Search(table).read(files))

    pieces = commits.remember_content(list_files(table, output, run_id), read)
    return [row for piece in pieces for row in piece.to_pylist()]


def read_types(table: Table, output: str, run_id: str) -> dict[str, pa.DataType]:
    """Returns the stored type of each declared column. Only a required column can be missing."""
    declared = {field.name: field.type for field in build_arrow_schema(table)}
    data_files = list_files(table, output, run_id)
    if not data_files:
        return declared
    stored = {column.name: declared[column.name] for column in table.columns if column.nullable}
    stored |= dict.fromkeys(data_files[0].partition, pa.string())
    with parquet.open_file(data_files[0].address) as file:
        stored |= {field.name: field.type for field in file.schema_arrow}
    return {name: stored[name] for name in declared if name in stored}


def read_pieces(
    table: Table,
    output: str,
    run_id: str,
    columns: Sequence[str],
    only: Mapping[str, Collection[Any]] | None = None,
    where: pc.Expression | None = None,
) -> Iterator[pa.Table]:
    """Reads the matching rows of one run in pieces, none of them empty.

    During an audit, tasks search a large table and send only what matches. Where much matches, this process reads the
    files itself, so that it never holds more than a piece. Use `aggregate` for anything that needs most rows.

    Args:
        table: A logical or physical table.
        output: Output root.
        run_id: The run.
        columns: The wanted columns.
        only: The wanted values of any columns.
        where: A condition on the wanted columns. As in SQL, a comparison with null drops the row.
    """
    readers = _list_share_readers(table, output, run_id, columns, only, where)
    yield from read_shares(readers, is_filtered=bool(only) or where is not None)


def read_shares(
    readers: Sequence[Callable[[], Iterator[pa.Table]]], *, is_filtered: bool
) -> Iterator[pa.Table]:
    """Yields the pieces of each share, in the way that `read_pieces` describes."""
    matches: Iterable[list[pa.Table] | None] = [None] * len(readers)
    if is_filtered and workers.is_distributed(readers):
        matches = workers.run_tasks(lambda read: _collect_if_small(read()), readers)
    for read, pieces in zip(readers, matches, strict=True):
        yield from read() if pieces is None else pieces


def aggregate(
    function: Callable[[Iterator[pa.Table]], Result],
    table: Table,
    output: str,
    run_id: str,
    columns: Sequence[str],
    only: Mapping[str, Collection[Any]] | None = None,
    where: pc.Expression | None = None,
) -> Iterator[Result]:
    """Yields one partial result for each share of a table's files, for the caller to merge.

    The function gets the pieces of a share, possibly none, as `read_pieces` would give them. For a large table it runs
    in Spark tasks (`workers.run_tasks`). Rows with the same key may lie in different shares.
    """
    readers = _list_share_readers(table, output, run_id, columns, only, where)
    return workers.run_tasks(lambda read: function(read()), readers)


def _list_share_readers(
    table: Table,
    output: str,
    run_id: str,
    columns: Sequence[str],
    only: Mapping[str, Collection[Any]] | None = None,
    where: pc.Expression | None = None,
) -> list[Callable[[], Iterator[pa.Table]]]:
    """Returns for each share of a table's files a function that reads its matching rows, in any process."""
    read = build_search(table, columns, only, where).read
    return [partial(read, files) for files in divide_files(list_files(table, output, run_id))]


def build_search(
    table: Table,
    columns: Sequence[str],
    only: Mapping[str, Collection[Any]] | None,
    where: pc.Expression | None,
) -> Search:
    """Returns the search for the arguments of `read_pieces`."""
    return Search(table, columns, only, where)


def divide_files(files: Sequence[DataFile]) -> list[list[DataFile]]:
    """Divides the files of a table into shares, one for each task."""
    shares: list[list[DataFile]] = []
    rows = SHARE_ROWS
    for file in files:
        if rows >= SHARE_ROWS:
            shares.append([])
            rows = 0
        shares[-1].append(file)
        rows += file.row_count + _ROWS_WORTH_A_FILE
    return shares


def _collect_if_small(pieces: Iterator[pa.Table]) -> list[pa.Table] | None:
    collected, size_bytes = [], 0
    for piece in pieces:
        size_bytes += piece.nbytes
        if size_bytes > _MAX_SENT_BYTES:
            return None
        collected.append(piece)
    return collected


def read_rows(
    table: Table,
    output: str,
    run_id: str,
    columns: Sequence[str] | None = None,
    only: Mapping[str, Collection[Any]] | None = None,
) -> pa.Table:
    """Like `read_pieces`, as one table."""
    names = list(columns or (name for name in table.names if name != RUN))
    pieces = list(read_pieces(table, output, run_id, names, only))
    schema = pa.schema([build_arrow_schema(table).field(name) for name in names])
    if not pieces:
        return schema.empty_table()
    return pa.concat_tables(pieces)


def read_details(table: Table, output: str, run_id: str) -> list[dict[str, Any]]:
    """Rows of a small kind of bronze, which are kept as JSON, with the segment of each."""
    pieces = read_pieces(table, output, run_id, ("segment_id", "detail"))
    return [
        {**json.loads(row["detail"]), "segment_id": row["segment_id"]}
        for piece in pieces
        for row in piece.to_pylist()
    ]


def replace_rows(rows: Sequence[Sequence[Any]], table: Table, output: str, run_id: str) -> None:
    """Replaces one run's rows of a table in one commit."""
    commits.call_hook("before", table)
    folder = locate(table, output)
    batches = to_arrow(rows, build_arrow_schema(table)).to_batches()
    with store.reach(folder):
        written = parquet.write(iter(batches), table, folder, f"{RUN}={run_id}")
    commit_files(written, table, output, run_id)


def commit_files(files: Sequence[parquet.File], table: Table, output: str, run_id: str) -> None:
    """Makes written files the rows of a run in their table."""
    if union := MADE_TOGETHER.get(table):  # An earlier version may have used the id.
        commits.remove_runs(locate(union, output), [run_id])
    commits.commit(table, locate(table, output), run_id, files)
