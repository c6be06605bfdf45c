"""Counts the rows, nulls and invalid values of a run's tables, for the suites to judge.

Great Expectations would run one Spark job for each metric. Here one set of tasks counts all tables, and the driver
receives totals by table and by segment.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from numpy.typing import NDArray

import schemas
from pipeline.bronze.ingest.entry import RowOrigin, parse_details
from pipeline.storage import data_files, parquet, threads, workers
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.commits import DataFile
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.search import Search
from schemas import bronze, silver
from schemas.nights import PROGRESS
from schemas.table import Table

ENTRIES = (bronze.BATCH, bronze.TXN_STATE, bronze.OFFSET_COMMIT)
TABLES = [table for table in schemas.TABLES if not table.why_unchecked]
_SUMMED = {silver.TRANSACTION: ["partition_count"], silver.PARTITION_TXN: ["record_count"]}
_BATCH_NUMBERS = ("base_offset", "last_offset", "records_count", "producer_id")
_IN_FOLDER_NAMES = (parquet.RUN, parquet.KIND)
_MERGES = {"first_offset": min, "last_offset": max}
"""How the counts of a segment are merged, if not by their sum."""

Row = dict[str, Any]


@dataclass
class TableCounts:
    """The counts of a table, or of one share of it.

    Attributes:
        nulls: The nulls in each required column.
        outside: The values of each column that are not among its accepted values.
        sums: The sums of the columns in `_SUMMED`.
        by_segment: The `rows` of each segment id. Batches have the further counts of `_count_by_segment`.
    """

    rows: int = 0
    nulls: Counter[str] = field(default_factory=Counter)
    outside: Counter[str] = field(default_factory=Counter)
    sums: Counter[str] = field(default_factory=Counter)
    by_segment: dict[int, dict[str, int]] = field(default_factory=dict)

    def add(self, other: TableCounts) -> None:
        """Adds the counts of other rows of the same table."""
        self.rows += other.rows
        self.nulls.update(other.nulls)
        self.outside.update(other.outside)
        self.sums.update(other.sums)
        merged = {
            segment_id: {
                name: _MERGES.get(name, sum)((count, other.by_segment[segment_id][name]))
                for name, count in self.by_segment[segment_id].items()
            }
            for segment_id in other.by_segment.keys() & self.by_segment.keys()
        }
        self.by_segment |= other.by_segment | merged

    def get_segment_count(self, segment: Row, name: str = "rows") -> int:
        """Returns one count of a segment, which is 0 if the table has no rows of it."""
        return self.by_segment.get(segment["segment_id"], {}).get(name, 0)


class TablesProfile(NamedTuple):
    """Everything that the suites know about the tables of a run.

    Attributes:
        stored_types: The type that each column has in the files.
        segments: The rows of `bronze.segment`, each with `topic` and `is_replayed` of its replica.
        skipped_bytes: The size of the unreadable places of each segment. It is infinite if one has no size.
        is_continued: The run is an incremental audit that continued from an earlier one.
    """

    tables: dict[Table, TableCounts]
    stored_types: dict[Table, dict[str, str]]
    segments: list[Row]
    skipped_bytes: dict[int, float]
    is_continued: bool = False


def map_shares[Result](
    function: Callable[[Table, list[DataFile]], Result], checked: Sequence[Table], tables: RunTables
) -> Iterator[tuple[Table, Result]]:
    """Calls a function for each share of the files of some tables. In an audit with a large table, Spark tasks do."""
    shares = [
        (table, [source.file for source in share])
        for table in checked
        for share in tables.scan(table).divide()
    ]
    decoded = [table for table, _ in shares if not table.why_key_unchecked]
    has_large_table = len(decoded) > len(set(decoded))
    results: Iterable[Result]
    if has_large_table and workers.is_distributed(shares):
        results = workers.run_tasks(lambda share: function(*share), shares)
    else:
        results = threads.map_requests(lambda share: function(*share), shares, tables.output)
    return zip((table for table, _ in shares), results, strict=True)


def build_profile(tables: RunTables) -> TablesProfile:
    """Counts the tables of a run."""
    totals = {table: TableCounts() for table in TABLES}
    for table, counts in map_shares(_count_share, TABLES, tables):
        totals[table].add(counts)
    types = threads.map_requests(
        lambda table: _read_types(table, tables.scan(table).files), TABLES, tables.output
    )
    stored_types = dict(zip(TABLES, types, strict=True))
    columns = ("replica_id", "topic", "is_replayed")
    replicas = tables.read(silver.REPLICA, columns)
    replica_by_id = {row["replica_id"]: row for row in replicas.to_pylist()}
    no_replica = dict.fromkeys(columns)
    segments = [
        replica_by_id.get(row["replica_id"], no_replica) | row
        for row in tables.read(bronze.SEGMENT).to_pylist()
    ]
    pieces = tables.scan(bronze.UNREADABLE, columns=[*RowOrigin._fields, "detail"]).pieces()
    skipped_bytes = sum_skipped_bytes(row for piece in pieces for row in parse_details(piece))
    is_continued = any(tables.read(PROGRESS, ["previous_run_id"])[0].to_pylist())
    return TablesProfile(totals, stored_types, segments, skipped_bytes, is_continued)


def sum_skipped_bytes(unreadable: Iterator[Row]) -> dict[int, float]:
    """Returns `TablesProfile.skipped_bytes`."""
    skipped_bytes: dict[int, float] = defaultdict(int)
    for row in unreadable:
        skipped_bytes[row["segment_id"]] += row["size_bytes"] or math.inf
    return skipped_bytes


def _read_types(table: Table, files: Sequence[DataFile]) -> dict[str, str]:
    """Returns the stored type of each declared column. Only a required column can be missing."""
    types = {member.name: member.type for member in build_arrow_schema(table)}
    if files:
        types = {column.name: types[column.name] for column in table.columns if column.nullable}
        types |= dict.fromkeys(files[0].partition, pa.string())
        with data_files.open_file(files[0]) as file:
            types |= {member.name: member.type for member in file.schema_arrow}
    return {name: format_type(types[name]) for name in table.names if name in types}


def format_type(kind: pa.DataType) -> str:
    """Names a type without what Parquet adds to it: the names of list elements and the nullability of fields."""
    if pa.types.is_string_view(kind) or pa.types.is_large_string(kind):
        return "string"  # Other writers record these forms when they rewrite a file.
    if pa.types.is_list(kind):
        return f"list<{format_type(kind.value_type)}>"
    if pa.types.is_struct(kind):
        members = ", ".join(f"{member.name}: {format_type(member.type)}" for member in kind)
        return f"struct<{members}>"
    return str(kind)


def to_numbers(column: pa.ChunkedArray) -> NDArray[Any]:
    """Returns the integers of a column, with 0 for null."""
    return np.asarray(column.fill_null(0) if column.null_count else column)


def _count_share(table: Table, files: list[DataFile]) -> TableCounts:
    totals = TableCounts()
    required, restricted = _find_columns_to_check(table, files)
    if table.why_key_unchecked and not required and not restricted:
        # The footers have answered, and no expectation counts the rows of such a table.
        return totals
    first_key = (
        "segment_id"
        if table in ENTRIES
        else next(name for name in table.key if name != parquet.RUN)
    )
    accepted = _list_accepted(table)
    summed = _SUMMED.get(table, [])
    columns = {first_key, *required, *restricted, *summed}
    if table == bronze.BATCH:
        columns |= {*_BATCH_NUMBERS, "is_control"}
    for piece in Search(table, sorted(columns)).read(files):
        counts = TableCounts(
            rows=len(piece),
            nulls=Counter({name: piece[name].null_count for name in required}),
            outside=Counter(
                {name: _count_outside(piece[name], accepted[name]) for name in restricted}
            ),
            sums=Counter({name: pc.sum(piece[name], min_count=0).as_py() for name in summed}),
            by_segment=_count_by_segment(table, piece) if table in ENTRIES else {},
        )
        totals.add(counts)
    return totals


def _list_accepted(table: Table) -> dict[str, Sequence[Any]]:
    return {column.name: column.accepted for column in table.columns if column.accepted}


def _find_columns_to_check(table: Table, files: list[DataFile]) -> tuple[set[str], set[str]]:
    """Returns the required columns that may hold nulls, and the columns that may hold values that are not accepted.

    The Parquet footers prove that all other columns are valid, so those need not be decoded.
    """
    required = {column.name for column in table.columns if not column.nullable}
    required -= set(_IN_FOLDER_NAMES)
    with_nulls: set[str] = set()
    with_other_values: set[str] = set()
    for file in data_files.read_ahead(files):
        with data_files.open_file(file) as source:
            footer = source.metadata
        for group in map(footer.row_group, range(footer.num_row_groups)):
            chunks = map(group.column, range(group.num_columns))
            statistics = {
                chunk.path_in_schema: chunk.statistics for chunk in chunks if chunk.is_stats_set
            }
            with_nulls |= {
                name
                for name in required
                if name not in statistics or statistics[name].null_count != 0
            }
            with_other_values |= {
                name
                for name, values in _list_accepted(table).items()
                if not _is_range_accepted(statistics.get(name), values)
            }
    return with_nulls, with_other_values


def _is_range_accepted(statistics: pq.Statistics | None, accepted: Sequence[Any]) -> bool:
    if statistics is None or not isinstance(statistics.min, int):
        return False
    return all(value in accepted for value in range(statistics.min, statistics.max + 1))


def _count_outside(values: pa.ChunkedArray, accepted: Sequence[Any]) -> int:
    is_accepted = pc.is_in(values, pa.array([*accepted, None], values.type))
    return len(values) - int(pc.sum(is_accepted).as_py())


def _count_by_segment(table: Table, piece: pa.Table) -> dict[int, dict[str, int]]:
    columns = {}
    if table == bronze.BATCH:
        first, last, records, producer_id = (to_numbers(piece[name]) for name in _BATCH_NUMBERS)
        is_control = piece["is_control"].fill_null(False).to_numpy()
        columns = {
            "first_offset": first,
            "last_offset": last,
            "offsets": last - first + 1,
            "records": records,
            "markers": is_control & (producer_id >= 0),
            "producer_records": records * (~is_control & (producer_id >= 0)),
        }
    functions = [(name, _MERGES.get(name, sum).__name__) for name in columns]
    rows = pa.table({"segment_id": piece["segment_id"], **columns})
    counts = rows.group_by("segment_id", use_threads=False).aggregate(
        [([], "count_all"), *functions]
    )
    counts = counts.rename_columns(["segment_id", "rows", *columns])
    return {row.pop("segment_id"): row for row in counts.to_pylist()}
