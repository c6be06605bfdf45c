"""GROUP BY over a stored table. Tasks group their shares, and the caller merges the results.

Memory depends on the number of groups, not on the number of rows.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import acero

from pipeline.replay.columns import Longs
from pipeline.storage import stored, workers
from pipeline.storage.arrow import build_arrow_schema
from schemas.table import Table

Prepare = Callable[[pa.Table], pa.Table]
_MERGE_ROWS = 65_536
_MAX_PARTS = 256
_KEEP_NULLS = pc.ScalarAggregateOptions(skip_nulls=False)


class Grouping(NamedTuple):
    """One question to a table. Its result has a row for each group, with the keys and the column `count`.

    Attributes:
        keys: The columns to group by, at least one.
        where: Selects the rows. It cannot refer to `computed` columns.
        computed: Further columns by name.
        sum: Columns whose sum is returned as `<name>_sum`. `min` and `max` work alike.
        order: Columns that decide which row of a group is its first. A leading `-` sorts in descending order.
        first: Further columns to return from that row. Like those of `order`, they keep their names.
    """

    keys: Sequence[str]
    where: pc.Expression | None = None
    computed: Mapping[str, pc.Expression] = {}
    sum: Sequence[str] = ()
    min: Sequence[str] = ()
    max: Sequence[str] = ()
    order: Sequence[str] = ()
    first: Sequence[str] = ()


def group_table(
    list_readers: Callable[..., Sequence[Callable[[], Iterable[pa.Table]]]],
    table: Table,
    columns: Sequence[str],
    *groupings: Grouping,
    prepare: Prepare = lambda piece: piece,
    **only: Collection[Any],
) -> list[pa.Table]:
    """Computes several groupings in one pass over a table. Each result is sorted by its keys.

    Args:
        list_readers: `stored.list_share_readers` with its output and run filled in.
        table: The table to read.
        columns: The columns to read.
        *groupings: The questions.
        prepare: Changes each piece before it is grouped. It runs in tasks.
        **only: The wanted values of any columns. If a collection is empty, nothing is read.
    """
    columns = list(dict.fromkeys(columns))
    results = []
    if groupings and all(only.values()):
        readers = list_readers(table, columns=columns, only=only)
        shares = workers.run_tasks(lambda read: _group_share(groupings, prepare, read()), readers)
        results = _merge_all(groupings, shares)
    if not results:
        no_rows = pa.Table.from_batches([], build_arrow_schema(table)).select(columns)
        return _group_share(groupings, prepare, [no_rows])
    return [
        sort_rows(rows, *grouping.keys) for grouping, rows in zip(groupings, results, strict=True)
    ]


def make_grouper(output: str, run_id: str) -> Callable[..., list[pa.Table]]:
    """Returns `group_table` for the stored tables of one run."""
    return partial(group_table, partial(stored.list_share_readers, output=output, run_id=run_id))


def select_rows(
    rows: pa.Table, columns: Mapping[str, pc.Expression], where: pc.Expression | None = None
) -> pa.Table:
    """Computes columns for the rows that match a condition."""
    plan = [acero.Declaration("table_source", acero.TableSourceNodeOptions(rows))]
    if where is not None:
        plan.append(acero.Declaration("filter", acero.FilterNodeOptions(where)))
    projection = acero.ProjectNodeOptions(list(columns.values()), list(columns))
    plan.append(acero.Declaration("project", projection))
    return acero.Declaration.from_sequence(plan).to_table(use_threads=False)


def sort_rows(rows: pa.Table, *order: str) -> pa.Table:
    """Sorts by columns. A leading `-` sorts a column in descending order."""
    keys = [(name.lstrip("-"), "descending" if name[0] == "-" else "ascending") for name in order]
    return rows.sort_by(keys) if keys and len(rows) > 1 else rows


def split_rows(rows: pa.Table, *keys: str) -> Iterator[tuple[Any, pa.Table]]:
    """Yields the values of the keys and the rows of each group. The table must be sorted by these keys."""
    if not rows:
        return
    groups = sort_rows(rows.group_by(keys).aggregate([([], "count_all")]), *keys)
    start = 0
    for *key, count in zip(*groups.to_pydict().values(), strict=True):
        yield tuple(key), rows.slice(start, count)
        start += count


def compute_percentiles(histogram: pa.Table, column: str, percents: Sequence[int]) -> list[float]:
    """Returns what `numpy.percentile` would, if each value of a column were repeated `count` times."""
    values: Longs = histogram[column].to_numpy()
    order = np.argsort(values)
    ends = np.cumsum(histogram["count"].to_numpy()[order])
    ranks = (ends[-1] - 1) * (np.array(percents) / 100)
    lower, upper = values[order][np.searchsorted(ends, [np.floor(ranks), np.ceil(ranks)], "right")]
    share, step = ranks % 1, upper - lower
    # Starting from the nearer value rounds as NumPy does.
    return list(np.where(share < 0.5, lower + step * share, upper - step * (1 - share)).tolist())


def _list_outputs(grouping: Grouping) -> dict[str, tuple[str, str]]:
    """Maps each column of the result, except for the keys, to its source column and its function."""
    outputs = {"count": ("count", "sum")}
    for function, names in (("sum", grouping.sum), ("min", grouping.min), ("max", grouping.max)):
        outputs |= {f"{name}_{function}": (name, function) for name in names}
    of_first_row = [name.lstrip("-") for name in (*grouping.order, *grouping.first)]
    return outputs | {name: (name, "first") for name in of_first_row}


def _group_share(
    groupings: Sequence[Grouping], prepare: Prepare, pieces: Iterable[pa.Table]
) -> list[pa.Table]:
    prepared = map(prepare, pieces)
    return _merge_all(
        groupings, ([_start_groups(grouping, rows) for grouping in groupings] for rows in prepared)
    )


def _start_groups(grouping: Grouping, rows: pa.Table) -> pa.Table:
    """Turns each matching row into a group of its own, with the columns of the result."""
    computed = {"count": pc.scalar(1), **grouping.computed}
    sources = {key: key for key in grouping.keys}
    sources |= {name: source for name, (source, _) in _list_outputs(grouping).items()}
    columns = {name: computed.get(source, pc.field(source)) for name, source in sources.items()}
    for name in grouping.sum:
        columns[f"{name}_sum"] = columns[f"{name}_sum"].cast(pa.int64())
    return select_rows(rows, columns, grouping.where)


def _merge_all(groupings: Sequence[Grouping], partials: Iterable[list[pa.Table]]) -> list[pa.Table]:
    """Merges lists that have a table for each grouping. An empty list stands for a share without rows."""
    pending: list[tuple[Grouping, list[pa.Table]]] = [(grouping, []) for grouping in groupings]
    for tables in filter(None, partials):
        for (grouping, parts), rows in zip(pending, tables, strict=True):
            parts.append(rows)
            # Waiting until the rows have doubled keeps the time linear when there are many groups.
            if sum(map(len, parts)) > 2 * len(parts[0]) + _MERGE_ROWS or len(parts) > _MAX_PARTS:
                parts[:] = [_merge(grouping, parts)]
    return [_merge(grouping, parts) for grouping, parts in pending if parts]


def _merge(grouping: Grouping, parts: list[pa.Table]) -> pa.Table:
    rows = sort_rows(pa.concat_tables(parts), *grouping.order)
    if len(rows) < 2:
        return rows
    functions = [
        (name, function, _KEEP_NULLS if function == "first" else None)
        for name, (_, function) in _list_outputs(grouping).items()
    ]
    merged = rows.group_by(grouping.keys, use_threads=False).aggregate(functions)
    return merged.rename_columns(rows.column_names)
