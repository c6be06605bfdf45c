"""Counts the rows that repeat a key. The counts are exact, and stored in the summary for `gate`.

The files of a table hold the rows of one log together, so the keys need not be shuffled. Each task checks the keys of
its own files, and reports the ranges of offsets that it has seen of each log. Spark then counts only where the ranges
of two tasks overlap, or where a task saw a key twice.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from pipeline.gate.profile import ENTRIES, TABLES, map_shares, to_numbers
from pipeline.model.grouping import group_values, merge_spans
from pipeline.model.query import Query, Select
from pipeline.storage import data_files
from pipeline.storage.commits import DataFile
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.search import Search
from schemas import silver
from schemas.table import Table

_MULTIPLIER = np.uint64(0x9E3779B97F4A7C15)

Log = tuple[Any, ...]
Range = tuple[int, int]


class _Share(NamedTuple):
    """What a task saw. Equal keys have equal hashes, and different keys almost never do."""

    ranges: dict[Log, list[Range]]
    has_equal_hashes: bool


class _Repeats(NamedTuple):
    repeat_count: int


def count_duplicate_keys(select: Select, tables: RunTables) -> dict[str, int]:
    """Returns for each checked table, by `layer.name`, how many of its rows repeat the key of another."""
    checked = [table for table in TABLES if not table.why_key_unchecked]
    shares = group_values(map_shares(_check_share, checked, tables))
    return {
        table.full_name: sum(
            row.repeat_count
            for row in select(_build_query(table), suspects=_find_suspects(shares[table]))
        )
        for table in checked
    }


def _list_key(table: Table) -> list[str]:
    # Overlapping segments hold an offset twice, so an entry is identified by its position.
    key = ("segment_id", "position", "base_offset") if table in ENTRIES else table.key
    return [name for name in key if name != "run_id"]


def _list_hashed_columns(table: Table) -> list[str]:
    """Leaves out what follows from the rest of the key in a healthy log. The exact count uses the whole key."""
    implied = () if table == silver.OWNER else ("position", "transactional_id")
    return [name for name in _list_key(table) if name not in implied]


def _list_log_columns(table: Table) -> list[str]:
    return _list_key(table)[: table.log_key_length]


def _find_offset_column(table: Table) -> str | None:
    """Returns the last long number of the key. In the large tables it grows from one file to the next."""
    numbers = {column.name for column in table.columns if column.type == "long"}
    return next((name for name in reversed(_list_key(table)) if name in numbers), None)


def _check_share(table: Table, files: list[DataFile]) -> _Share:
    """Keeps the ranges of the files apart. A large log has many files, and other tasks have those in between."""
    search = Search(table, _list_hashed_columns(table))
    ranges: dict[Log, list[Range]] = defaultdict(list)
    hashes = bytearray()
    for file in data_files.read_ahead(files):
        in_file: dict[Log, list[Range]] = defaultdict(list)
        for piece in search.read([file]):
            hashes += _hash_rows(piece).data
            for log, seen in _find_ranges(table, piece):
                in_file[log].append(seen)
        for log, of_pieces in in_file.items():
            ranges[log].append(_cover(of_pieces))
    ordered = np.frombuffer(hashes, np.uint64)
    ordered.sort()
    return _Share(
        {log: merge_spans(of_files) for log, of_files in ranges.items()},
        has_equal_hashes=bool((ordered[1:] == ordered[:-1]).any()),
    )


def _find_ranges(table: Table, piece: pa.Table) -> Iterator[tuple[Log, Range]]:
    log_columns = _list_log_columns(table)
    offset_column = _find_offset_column(table)
    offsets = to_numbers(piece[offset_column]) if offset_column else np.zeros(len(piece), int)
    rows = piece.select(log_columns).append_column("at", [offsets])
    logs = rows.group_by(log_columns, use_threads=False).aggregate([("at", "min"), ("at", "max")])
    for *log, first, last in zip(*logs.to_pydict().values(), strict=True):
        yield tuple(log), (first, last)


def _hash_rows(piece: pa.Table) -> NDArray[np.uint64]:
    """The hashes of texts can be compared only within one process."""
    hashes = np.zeros(len(piece), np.uint64)
    for column in piece.columns:
        if pa.types.is_string(column.type):
            texts = column.combine_chunks().dictionary_encode(null_encoding="encode")
            numbers = np.array(list(map(hash, texts.dictionary.to_pylist())))[texts.indices]
        else:
            numbers = to_numbers(column)
        hashes += numbers.astype(np.uint64)
        hashes *= _MULTIPLIER
        hashes ^= hashes >> np.uint64(32)
    return hashes


def _find_suspects(shares: Iterable[_Share]) -> Iterator[tuple[Any, ...]]:
    """Yields the logs that may hold a key twice, each with one range that holds all such keys."""
    by_log: dict[Log, list[Range]] = defaultdict(list)
    for share in shares:
        for log, seen in share.ranges.items():
            by_log[log] += [*seen, *seen] if share.has_equal_hashes else seen
    for log, ranges in by_log.items():
        (_, reached), *later = sorted(ranges)
        overlaps = []
        for first, last in later:
            if first <= reached:
                overlaps.append((first, min(last, reached)))
            reached = max(reached, last)
        if overlaps:
            yield *log, *_cover(overlaps)


def _cover(ranges: list[Range]) -> Range:
    return min(first for first, _ in ranges), max(last for _, last in ranges)


@cache
def _build_query(table: Table) -> Query[_Repeats]:
    log_columns = _list_log_columns(table)
    offset_column = _find_offset_column(table)
    types = {column.name: column.type.replace("long", "bigint") for column in table.columns}
    key = ", ".join(f"`{name}`" for name in _list_key(table))
    is_same_log = " AND ".join(f"stored.`{name}` <=> suspect.`{name}`" for name in log_columns)
    offset = f"coalesce(stored.`{offset_column}`, 0)" if offset_column else "0"
    log_ddl = ", ".join(f"{name} {types[name]}" for name in log_columns)
    return Query(
        _Repeats,
        f"""SELECT /*+ BROADCAST(suspect) */ count(*) - count(DISTINCT struct({key})) AS repeat_count
        FROM {{{table.name}}} AS stored LEFT SEMI JOIN {{suspects}} AS suspect
            ON {is_same_log} AND {offset} BETWEEN lowest AND highest""",
        needs=("suspects",),
        inputs={"suspects": f"{log_ddl}, lowest bigint, highest bigint"},
    )
