"""The facts of one run: what the driver knows, and the ways to ask its tables without Spark.

* `read_rows` and `read_table` bring matching rows to the driver. Use them for rows that only faults produce.
* `summarise` and `group` are GROUP BY. The driver holds one row for each group.
* `join` calls a function for the rows of each key. The driver holds only what that function yields.

Large tables are processed in Spark tasks, so a function that is passed along must not refer to the `Facts`.
"""

from __future__ import annotations

import json
import sys
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from operator import itemgetter
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.coverage.missing_pieces import MissingPiece, find_missing_pieces
from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.inputs.inventory import Plan
from pipeline.replay.columns import NONE, Longs
from pipeline.replay.coordinator.activity import CoordinatorActivity
from pipeline.replay.coverage import Coverage
from pipeline.settings.config import Config
from pipeline.silver.joins import Query, ShareReader, join_sides
from pipeline.storage import stored
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.grouping import Grouping, group_table
from pipeline.storage.workers import Result
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from schemas.table import Table

Row = dict[str, Any]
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
        list_readers: `stored.list_share_readers` for this run. All other tables are read through it.
    """

    plan: Plan
    config: Config
    replicas: list[ReplicaFacts]
    segments: list[Row]
    unreadable: list[Row]
    keep_from: dict[int, int]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    list_readers: Callable[..., Sequence[ShareReader]]

    def read_rows(
        self,
        table: Table,
        columns: Sequence[str] = (),
        where: pc.Expression | None = None,
        **only: Collection[Any],
    ) -> Iterator[Row]:
        """Yields the matching rows in no particular order. The arguments are the fields of a `Query`."""
        for piece in self._read_pieces(Query(table, columns or table.names, where, only)):
            yield from piece.to_pylist()

    def read_table(self, query: Query, limit: int = sys.maxsize) -> pa.Table:
        """Returns the prepared rows as one Arrow table. If nothing matches, the table has no columns.

        Reading stops as soon as there are more rows than the limit.
        """
        pieces, row_count = [], 0
        for piece in self._read_pieces(query):
            pieces.append(piece)
            row_count += len(piece)
            if row_count > limit:
                break
        return pa.concat_tables(pieces or [pa.table({})])

    def summarise(self, query: Query, key: Sequence[str], **figures: Any) -> list[Row]:
        """Returns a row for each value of the key, in order, with its `count` and the figures of a `Grouping`."""
        (groups,) = self.group(query, Grouping(key, **figures))
        return list(groups.to_pylist())

    def group(self, query: Query, *groupings: Grouping) -> list[pa.Table]:
        """Computes several groupings in one pass, and returns an Arrow table for each."""
        list_readers = partial(self.list_readers, where=query.where)
        return group_table(
            list_readers,
            query.table,
            query.columns,
            *groupings,
            prepare=query.prepare,
            **query.only,
        )

    def join(
        self, function: Callable[..., Iterable[Result]], key: Sequence[str], *queries: Query
    ) -> list[Result]:
        """Calls a function once for each value of the key, and returns all that it yields.

        The function gets a list of rows for each query, in no particular order; some lists may be empty. Key columns
        must not be null.
        """
        return join_sides(function, key, [(query, self._divide(query)) for query in queries])

    def _divide(self, query: Query) -> Sequence[ShareReader]:
        if not all(query.only.values()):
            return []
        return self.list_readers(
            query.table, columns=query.columns, only=query.only, where=query.where
        )

    def _read_pieces(self, query: Query) -> Iterator[pa.Table]:
        prepare = query.prepare
        readers = [partial(lambda read: map(prepare, read()), read) for read in self._divide(query)]
        return stored.read_shares(readers, is_filtered=bool(query.only) or query.where is not None)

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
    def missing_pieces(self) -> list[MissingPiece]:
        """What the copy lacks of any replica."""
        return find_missing_pieces(self.plan, self.segments)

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
) -> Query:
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
    return Query(table, ("replica_id", "detail"), where, {"replica_id": replica_ids}, parse)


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


def find_last_before(rows: Sequence[Row], column: str, offset: int) -> Row | None:
    """Returns the last row whose column is below an offset. The rows must be sorted by that column."""
    count = bisect_left(rows, offset, key=itemgetter(column))
    return rows[count - 1] if count else None
