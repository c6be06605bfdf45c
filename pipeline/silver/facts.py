"""The facts of one run as plain Python reads them: what the driver knows, and the tables piece by piece."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from operator import itemgetter
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.inputs.inventory import Plan
from pipeline.replay.columns import NONE, Longs
from pipeline.replay.coordinator.activity import CoordinatorActivity
from pipeline.replay.coverage import Coverage
from pipeline.settings.config import Config
from pipeline.silver.joins import ShareReader, Side, join_sides
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.grouping import Grouping, group_table
from pipeline.workers import Result
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from schemas.table import Table

Row = dict[str, Any]
Reader = Callable[..., Iterator[Any]]
"""A function of `pipeline.storage.stored` whose output and run are filled in."""
_UNJUDGED_ALIGNMENTS = ("other_clock", "ambiguous")
"""One wrong clock can leave all markers unjudged, so these rows are counted and never read."""
_PLAIN_ALIGNMENTS = ("none", "aligned", "context", "in_flight", "not_copied", "unreadable")


@dataclass(frozen=True)
class Facts:
    """Everything that a detector may look at.

    Attributes:
        plan: The files of the input.
        config: The settings.
        replicas: Rows of `silver.replica`.
        segments: Rows of `bronze.segment`.
        unreadable: Rows of `bronze.unreadable` that belong to replicas.
        keep_from: Segment id -> first offset that counts, where it overlaps the segment before it.
        coverage: How far each log was read.
        newest: Replica of `__transaction_state` -> leader epoch -> how long that coordinator lived.
        reader: Reads the other tables, like `stored.read_pieces`.
        aggregator: Aggregates them, like `stored.aggregate`.
        divider: Divides them into shares, like `stored.list_share_readers`.
    """

    plan: Plan
    config: Config
    replicas: list[ReplicaFacts]
    segments: list[Row]
    unreadable: list[Row]
    keep_from: dict[int, int]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    reader: Reader
    aggregator: Reader
    divider: Callable[..., Sequence[ShareReader]]

    def read_pieces(
        self,
        table: Table,
        columns: Sequence[str] = (),
        where: pc.Expression | None = None,
        **only: Collection[Any],
    ) -> Iterator[pa.Table]:
        """Reads a table in pieces of bounded size, none of them empty, in no particular order.

        Args:
            table: A bronze or silver table.
            columns: The wanted columns; all by default.
            where: A condition on those columns. As in SQL, a comparison with null drops the row.
            **only: The wanted values of any columns. If a collection is empty, nothing is read.
        """
        if all(only.values()):
            yield from self.reader(table, columns=columns or table.names, only=only, where=where)

    def aggregate(
        self,
        function: Callable[[Iterator[pa.Table]], Result],
        table: Table,
        columns: Sequence[str],
        where: pc.Expression | None = None,
        **only: Collection[Any],
    ) -> Iterator[Result]:
        """Applies a function to each share of the matching rows, and yields the partial results to be merged.

        For a large table the function runs in Spark tasks, so it must not refer to these facts.
        """
        if all(only.values()):
            yield from self.aggregator(function, table, columns=columns, only=only, where=where)

    def collect(self, side: Side) -> list[Row]:
        """Returns the prepared rows of a side, which have to be few."""
        prepare = side.prepare

        def collect_share(pieces: Iterator[pa.Table]) -> list[Row]:
            return [row for piece in pieces for row in prepare(piece).to_pylist()]

        shares = self.aggregate(collect_share, side.table, side.columns, side.where, **side.only)
        return [row for rows in shares for row in rows]

    def summarise(self, side: Side, key: Sequence[str], **figures: Any) -> list[Row]:
        """Returns a row for each value of the key, in order, with its `count` and the figures of a `Grouping`."""
        aggregator, grouping = partial(self.aggregator, where=side.where), Grouping(key, **figures)
        (groups,) = group_table(
            aggregator, side.table, side.columns, grouping, prepare=side.prepare, **side.only
        )
        return list(groups.to_pylist())

    def join(
        self, function: Callable[..., Iterable[Result]], key: Sequence[str], *sides: Side
    ) -> list[Result]:
        """Calls a function once for each value of the key, and returns all that it yields.

        The function gets a list of rows for each side, in no particular order; some lists may be empty. Key columns
        must not be null. For large tables the function runs in Spark tasks, so it must not refer to these facts.
        """

        def divide(side: Side) -> Sequence[ShareReader]:
            if not all(side.only.values()):
                return []
            return self.divider(side.table, columns=side.columns, only=side.only, where=side.where)

        return join_sides(function, key, [(side, divide(side)) for side in sides])

    def read_rows(
        self,
        table: Table,
        columns: Sequence[str] = (),
        where: pc.Expression | None = None,
        **only: Collection[Any],
    ) -> Iterator[Row]:
        """Like `read_pieces`, as Python rows: for filters that leave few rows."""
        for piece in self.read_pieces(table, columns, where, **only):
            yield from piece.to_pylist()

    def read_table(self, table: Table, columns: Sequence[str], **only: Collection[Any]) -> pa.Table:
        """Like `read_pieces`, as one Arrow table."""
        pieces = list(self.read_pieces(table, columns, None, **only))
        return pa.concat_tables(pieces or [build_arrow_schema(table).empty_table().select(columns)])

    @cached_property
    def unusual_transactions(self) -> list[Row]:
        """The rows of `silver.partition_txn` that are open or not plainly in order, read once for all detectors."""
        is_unusual = (
            field("is_open")
            | field("judgement").is_valid()
            | field("outside").is_valid()
            | field("zombie").is_valid()
            | ~field("alignment").isin(_PLAIN_ALIGNMENTS + _UNJUDGED_ALIGNMENTS)
            | (field("marker_coordinator_epoch") < field("coordinator_epoch_before"))
        )
        return list(self.read_rows(silver.PARTITION_TXN, where=is_unusual))

    @cached_property
    def offsets_partitions(self) -> dict[int, tuple[int, int]]:
        """The copy and the partition of each replayed replica of `__consumer_offsets`, by its id."""
        return {
            replica.replica_id: (replica.copy, replica.partition)
            for replica in self.replicas
            if replica.is_replayed and replica.topic == OFFSETS_TOPIC
        }

    @cached_property
    def replica_by_id(self) -> dict[int, ReplicaFacts]:
        """All replicas by their id."""
        return {replica.replica_id: replica for replica in self.replicas}

    @cached_property
    def coordinator_lives(self) -> dict[tuple[int, int, int], CoordinatorActivity]:
        """(copy, coordinator partition, leader epoch) -> how long that coordinator lived."""
        return {
            (replica.copy, replica.partition, leader_epoch): life
            for replica in self.replicas
            for leader_epoch, life in self.newest.get(replica.replica_id, {}).items()
        }


def select_details(
    table: Table,
    columns: Sequence[str],
    replica_ids: Collection[int],
    is_wanted: Callable[[Row], bool] = lambda row: True,
    **text: str,
) -> Side:
    """Selects rows of a bronze table that is stored as JSON. Keywords name columns and the texts that they hold."""
    schema = pa.schema([build_arrow_schema(table).field(name) for name in columns])

    def parse(piece: pa.Table) -> pa.Table:
        rows = []
        for replica_id, detail in zip(*piece.to_pydict().values()):
            row = json.loads(detail) | {"replica_id": replica_id}
            if text.items() <= row.items() and is_wanted(row):
                rows.append({name: row.get(name) for name in columns})
        return pa.Table.from_pylist(rows, schema)

    # Parsing is slow, so rows without the first text are dropped before it.
    where = pc.match_substring(field("detail"), next(map(json.dumps, text.values()), ""))
    return Side(table, ("replica_id", "detail"), where, {"replica_id": replica_ids}, parse)


def to_arrays(rows: pa.Table) -> dict[str, Longs]:
    """Converts columns of numbers and booleans to int64 arrays, with -1 for null."""
    return {
        name: pc.fill_null(pc.cast(rows[name], pa.int64()), NONE).to_numpy()
        for name in rows.column_names
    }


def group_rows(rows: Iterable[Row], *columns: str) -> defaultdict[Any, list[Row]]:
    """Groups rows by the value of one column, or by the tuple of several."""
    grouped = defaultdict(list)
    get_key = itemgetter(*columns)
    for row in rows:
        grouped[get_key(row)].append(row)
    return grouped
