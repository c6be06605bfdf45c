"""Reads the matching rows of a table's Parquet files, and decodes as little else as it can."""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from pipeline.storage import data_files, parquet
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.commits import DataFile
from schemas import get_physical_table
from schemas.table import Table

PIECE_ROWS = 65_536
Only = Mapping[str, Collection[Any]]


class Search:
    """Columns and rows to read from a table. Deleted rows are left out, and a column that a file lacks is null.

    Args:
        columns: Any of `run_id` and the columns of the physical table. By default they are the declared ones.
        only: The wanted values of any columns.
        where: A condition on the wanted columns, except `replica_id`. As in SQL, a comparison with null drops the row.
    """

    def __init__(
        self,
        table: Table,
        columns: Iterable[str] = (),
        only: Only | None = None,
        where: pc.Expression | None = None,
    ) -> None:
        self.table = table
        self.columns = list(columns or table.names)
        self.only = only or {}
        self.where = where
        self.is_filtered = bool(only) or where is not None
        self._schema = schema = build_arrow_schema(parquet.with_run(get_physical_table(table)))
        self.schema = pa.schema(map(schema.field, self.columns))
        self._only = {
            name: pa.array(list(values), schema.field(name).type)
            for name, values in self.only.items()
        }
        self._bounds = {
            name: (pc.min(values).as_py(), pc.max(values).as_py())
            for name, values in self._only.items()
            if len(values) and not values.null_count
        }
        self._replica_ids = sorted(self.only["replica_id"]) if "replica_id" in self._bounds else []
        self._needed = list(dict.fromkeys([*self.columns, *self._only]))
        # Arrow shows the columns of an expression only in its text. A column too many does no harm.
        condition = "" if where is None else str(where)
        self._tested = [name for name in self._needed if name in self._only or name in condition]

    def may_match(self, file: DataFile) -> bool:
        """Whether a file can have matching rows, as far as Delta's log shows."""
        if not all(map(len, self._only.values())):
            return False
        return not self._replica_ids or may_hold(self._replica_ids, *file.replica_bounds)

    def read(self, files: Iterable[DataFile]) -> Iterator[pa.Table]:
        """Yields the rows in pieces, none of them empty."""
        can_probe = 0 < 2 * len(self._tested) <= len(self._needed)
        for file in data_files.read_ahead(files):
            with data_files.open_file(file) as source:
                # While nothing matches, only the tested columns of a row group are decoded.
                is_probing = can_probe and source.num_row_groups > 1
                for group in self._list_row_groups(source):
                    if is_probing and not any(self._read_group(file, source, group, self._tested)):
                        continue
                    is_probing = can_probe
                    for piece in self._read_group(file, source, group, self._needed):
                        is_probing = False
                        yield piece.select(self.columns)

    def _list_row_groups(self, source: pq.ParquetFile) -> Iterator[int]:
        """Leaves out the row groups whose statistics show that they have none of the wanted values."""
        paths = [source.schema.column(index).path for index in range(len(source.schema))]
        indexes = [paths.index(name) for name in self._bounds if name in paths]
        for number in range(source.num_row_groups):
            group = source.metadata.row_group(number)
            if all(self._may_match_chunk(group.column(index)) for index in indexes):
                yield number

    def _may_match_chunk(self, chunk: pq.ColumnChunkMetaData) -> bool:
        name = chunk.path_in_schema
        statistics = chunk.statistics
        if name == "replica_id" and statistics is not None and isinstance(statistics.min, int):
            return may_hold(self._replica_ids, statistics.min, statistics.max)
        return _may_overlap(chunk, *self._bounds[name])

    def read_row_group(
        self, file: DataFile, source: pq.ParquetFile, group: int
    ) -> Iterator[pa.Table]:
        """Does what `read` does for one row group of an open file."""
        pieces = self._read_group(file, source, group, self._needed)
        return (piece.select(self.columns) for piece in pieces)

    def _read_group(
        self, file: DataFile, source: pq.ParquetFile, group: int, names: list[str]
    ) -> Iterator[pa.Table]:
        """Reads one row group. A reader of the whole file would keep some memory of each group until its end."""
        schema = pa.schema(map(self._schema.field, names))
        in_file = [name for name in source.schema_arrow.names if name in names]
        position = sum(source.metadata.row_group(earlier).num_rows for earlier in range(group))
        for batch in source.iter_batches(PIECE_ROWS, [group], in_file, use_threads=False):
            columns = [
                batch[field.name]
                if field.name in in_file
                else pa.repeat(pa.scalar(file.partition.get(field.name), field.type), len(batch))
                for field in schema
            ]
            piece = pa.Table.from_arrays(columns, schema=schema)
            if file.live_rows is not None:
                piece = piece.filter(file.live_rows.slice(position, len(batch)))
            position += len(batch)
            if piece := self._filter(piece):
                yield piece

    def apply(self, rows: pa.Table) -> pa.Table:
        """Searches rows that are in memory."""
        return self._filter(rows).select(self.columns)

    def _filter(self, rows: pa.Table) -> pa.Table:
        for name, values in self._only.items():
            rows = rows.filter(pc.is_in(rows[name], value_set=values))
        return rows.filter(self.where) if rows.num_rows and self.where is not None else rows


def may_hold(replica_ids: Sequence[int], lowest: int | None, highest: int | None) -> bool:
    """Whether rows with these bounds can belong to one of some replicas, whose ids are sorted."""
    if lowest is None or highest is None:
        return True
    return bisect_left(replica_ids, lowest) < bisect_right(replica_ids, highest)


def _may_overlap(chunk: pq.ColumnChunkMetaData, lowest: Any, highest: Any) -> bool:
    if (statistics := chunk.statistics) is None:
        return True
    if not statistics.has_min_max:
        return not statistics.has_null_count or statistics.null_count < chunk.num_values
    # A column of an unexpected type is refused when it is read.
    is_comparable = type(statistics.min) is type(lowest)
    return not is_comparable or (statistics.min <= highest and lowest <= statistics.max)
