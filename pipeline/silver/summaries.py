"""Summarises a large table while a task holds its rows, so that later totals need not read them all again.

A summary is a part of the table's own rows. Among rows that are alike, it keeps those with the lowest and the highest
values, and the last of them also stands for the others:

    record_offset   group_id   record_count        record_offset   group_id   record_count   row_count
    10              billing    5                   10              billing    5              1
    11              billing    7              ->
    12              billing    1                   12              billing    8              2

So the large table is a summary of itself, and a query has one text for both. `RunTables` gives it the large table if
a run has no summary, or if earlier nights count. A query may use only what the `Summary` names, and has to count rows
with `count_rows`. `tests/silver/test_summaries.py` compares the answers from both tables.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import HIGH, LOW, Longs
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch, to_longs
from pipeline.storage.parquet import GROUP_BATCHES, GROUP_ROWS, TableRows
from pipeline.storage.tables.writer import TaskRows
from schemas.summaries import ROW_COUNT
from schemas.table import Table

type Values = pa.Array | pa.ChunkedArray


class Summary(NamedTuple):
    """Says what the summary of a table preserves.

    Attributes:
        keys: Rows are alike if they agree in these columns, and in what `derive_keys` computes of them.
        extremes: The columns whose lowest and highest values are kept, each with its whole row. The same holds for
            what `derive_extremes` computes.
        sums: The columns whose sums are kept.
    """

    table: Table
    keys: Sequence[str]
    derive_keys: Callable[[pa.Table], Iterable[Values]]
    extremes: Sequence[str]
    derive_extremes: Callable[[pa.Table], Iterable[Values]] = lambda _: ()
    sums: Sequence[str] = ()


def add_summary(rows: TaskRows, summary: Summary) -> TaskRows:
    """Takes the rows that some tasks make, and returns them with the summary of one of their tables."""
    make = rows.make
    return rows._replace(make=lambda batches: _pass_on(make(batches), summary))


def _pass_on(made: Iterable[TableRows], summary: Summary) -> Iterator[TableRows]:
    """Summarises one row group at a time, which the writer holds anyway."""
    pending: list[pa.RecordBatch] = []
    row_count = 0
    for table, rows in made:
        yield table, rows
        if len(rows) and table == summary.table.summarises:
            pending.append(rows)
            row_count += len(rows)
        if row_count >= GROUP_ROWS or len(pending) >= GROUP_BATCHES:
            yield summary.table, summarise(pa.Table.from_batches(pending), summary)
            pending = []
            row_count = 0
    if pending:
        yield summary.table, summarise(pa.Table.from_batches(pending), summary)


def summarise(rows: pa.Table, summary: Summary) -> pa.RecordBatch:
    """Takes some rows of the large table, and returns their summary."""
    keys = [rows[name] for name in summary.keys]
    keys += summary.derive_keys(rows)
    keys += [rows[name].is_null() for name in summary.sums]
    kinds = _number_kinds(keys, len(rows))

    last_rows = _find_highest(np.arange(len(rows)), kinds)
    is_kept = np.zeros(len(rows), np.bool_)
    is_kept[last_rows] = True
    for values in (*rows.select(summary.extremes).columns, *summary.derive_extremes(rows)):
        if not _is_constant(values):
            is_kept[_find_highest(to_longs(values, LOW), kinds)] = True
            is_kept[_find_highest(~to_longs(values, HIGH), kinds)] = True  # The lowest.

    def add_left_out(amounts: Longs) -> Longs:
        totals = amounts.copy()
        np.add.at(totals, last_rows[kinds], np.where(is_kept, 0, amounts))
        return totals[is_kept]

    kept = rows.filter(is_kept)
    columns = dict(zip(kept.column_names, kept.columns, strict=True))
    columns[ROW_COUNT.name] = add_left_out(np.ones(len(rows), np.int64))
    for name in summary.sums:
        totals = add_left_out(to_longs(rows[name], 0))
        columns[name] = pc.if_else(kept[name].is_valid(), totals, None)
    return build_batch(build_arrow_schema(summary.table), columns, len(kept))


def _number_kinds(keys: Iterable[Values], row_count: int) -> Longs:
    """Returns a number from 0 on for each row. Rows that agree in all keys get the same one."""
    kinds = np.zeros(row_count, np.int64)
    for key in keys:
        if not _is_constant(key):
            kinds = _number_values(pa.array(kinds * row_count + _number_values(key)))
    return kinds


def _is_constant(values: Values) -> bool:
    return bool(values[1:].equals(values[:-1]))


def _number_values(values: Values) -> Longs:
    whole = values.combine_chunks() if isinstance(values, pa.ChunkedArray) else values
    if pa.types.is_dictionary(whole.type):
        whole = whole.indices
    return to_longs(whole.dictionary_encode(null_encoding="encode").indices, 0)


def _find_highest(values: Longs, kinds: Longs) -> Longs:
    """Returns for each kind the number of a row that has its highest value."""
    highest = np.full(kinds.max(initial=-1) + 1, LOW)
    np.maximum.at(highest, kinds, values)
    candidates = np.flatnonzero(values == highest[kinds])
    chosen = np.zeros(len(highest), np.int64)
    np.maximum.at(chosen, kinds[candidates], candidates)
    return chosen
