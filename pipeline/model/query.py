"""A question to the tables of a run, declared without Spark. `pipeline.storage.tables.queries` has Spark answer it."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cache
from string import Formatter
from typing import Any, NamedTuple, Protocol, get_args, get_origin, get_type_hints

from pipeline.model.row_limit import RowCount, RowLimit

Argument = Iterable[tuple[Any, ...]] | float
PARAMETER = re.compile(r"(?<![\w:']):(\w+)")


class Span(Enum):
    """Whose rows of a table are read. In a full audit, all but `PREVIOUS` and `BEFORE_HOLE` mean the same."""

    RUN = auto()
    """What this run stored."""
    PREVIOUS = auto()
    """What the last night that had each continued partition stored of it, with this run's replica ids."""
    BEFORE_HOLE = auto()
    """The same, and also of each partition that is read in full only because of a hole."""
    HISTORY = auto()
    """All kept nights, as one audit would have stored them. Each row comes once."""
    NIGHTS = auto()
    """The kept nights since the last full read of each partition, without the join that merges repeated rows. So a
    commit of `transaction_input` and an entry of `sidecar` may come again, and no other repeat replaces an original
    that has expired."""
    LEDGER = auto()
    """Like `NIGHTS`, but only so many that the rules about applications take a bounded time."""
    COUNTS = auto()
    """Like `LEDGER`, but with the rows from before a full read."""
    VERSIONS = auto()
    """All that the nights of `History.list_version_nights` stored. A row comes once for each night that wrote it."""


class Labelled(NamedTuple):
    """The rows of some SQL with the further column `label`, which tasks compute in Python from another text column."""

    sql: str
    column: str
    compute_label: Callable[[str], str]


@dataclass(frozen=True, eq=False)
class Query[RowT: tuple[Any, ...]]:
    """Spark SQL that selects few rows, and their type. It is a constant of the module that judges these rows.

    Attributes:
        row_type: A `NamedTuple`. Its fields name the columns to fetch; a struct is a `NamedTuple` too.
        sql: `{name}` is this run's part of a table, an input or a view. `:name` is a number, or for an input
            a condition that holds for all its `replica_id`s, by which Spark skips most of a large table.
            A query with such a condition may get no rows of replicas that its inputs do not name, in any table.
            Names from the logs belong in inputs, never in this text.
        needs: Tables and inputs without whose rows there is no result, so that Spark need not be asked.
        inputs: The columns, in DDL, of each small table that the caller passes as tuples.
        keep: A condition in Python, which tasks apply before the rows are fetched.
        span: Whose rows the tables have. Earlier nights cost time, so a healthy cluster should not need them.
        labelled: What `{labelled}` stands for in `sql`.
        limit: How the rows are cut, if there can be one for each faulty batch. See `Facts.count_omitted`.
        views: The parts of a long query, in place of `WITH`. Later parts and `sql` refer to one as `{name}`. Spark
            analyses each view once, whereas it goes through all of a `WITH` again for each of its parts. To qualify
            the columns of a view, write `{name} AS name`.
        sources: Other queries, whose results it reads as `{name}`. Their rows stay in Spark, so they may be many.
            Spark computes each once for all queries that give it the same inputs, which must be among their own.
    """

    row_type: type[RowT]
    sql: str
    needs: tuple[str, ...]
    inputs: Mapping[str, str] = field(default_factory=dict)
    keep: Callable[[RowT], bool] | None = None
    span: Span = Span.RUN
    labelled: Labelled | None = None
    limit: RowLimit | None = None
    views: Mapping[str, str] = field(default_factory=dict)
    sources: Mapping[str, Query[Any]] = field(default_factory=dict)

    @property
    def columns(self) -> list[str]:
        return list(_list_converters(self.row_type))

    @property
    def full_sql(self) -> str:
        """The text of all parts, in which to search for names."""
        sql = "\n".join([*self.views.values(), self.sql])
        return sql.replace("{labelled}", f"({self.labelled.sql})") if self.labelled else sql

    @property
    def is_by_replica(self) -> bool:
        """Whether it has the condition of an input, and so needs only the replicas that its inputs name."""
        return not self.inputs.keys().isdisjoint(PARAMETER.findall(self.full_sql))

    @property
    def table_names(self) -> set[str]:
        """The stored tables that it reads."""
        names = {name for _, name, _, _ in Formatter().parse(self.full_sql) if name}
        return names - {*self.inputs, *self.views, *self.sources}


Cuts = dict[Query[Any], list[RowCount]]
"""The counts of the queries that have been cut so far."""


class Select(Protocol):
    """Returns the rows of a query in no particular order. The keywords are its inputs and numbers."""

    def __call__[RowT: tuple[Any, ...]](
        self, query: Query[RowT], /, **arguments: Argument
    ) -> Iterator[RowT]: ...


def build_row[RowT: tuple[Any, ...]](row_type: type[RowT], values: Mapping[str, Any]) -> RowT:
    """Makes a typed row of the values that Arrow or JSON give."""
    return row_type(
        *[
            values[name] if convert is None or values[name] is None else convert(values[name])
            for name, convert in _list_converters(row_type).items()
        ]
    )


@cache
def _list_converters(row_type: type) -> dict[str, Callable[[Any], Any] | None]:
    return {name: _choose_converter(hint) for name, hint in get_type_hints(row_type).items()}


def _choose_converter(hint: Any) -> Callable[[Any], Any] | None:
    """Returns a function for a struct, or an optional one, or a list of them. Other values stay as they are."""
    if hasattr(hint, "_fields"):
        return lambda values: build_row(hint, values)
    convert = next(filter(None, map(_choose_converter, get_args(hint))), None)
    if convert is not None and get_origin(hint) is list:
        return lambda items: list(map(convert, items))
    return convert


def format_list(values: Iterable[int | str]) -> str:
    """Returns constants of the program as the list of an SQL `IN`."""
    items = (f"'{value}'" if isinstance(value, str) else f"{value:d}" for value in values)
    return f"({', '.join(items)})"
