"""Hands files of sends to Spark in pieces, so that the driver never holds a whole file. Small files share a piece."""

import gc
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.parcels import make_parcel
from pipeline.applications.by_id.read.payloads.field_hashes import name_field_column
from pipeline.applications.by_id.read.sends.files import (
    LINE,
    SendsPiece,
    UnreadableSends,
    read_sends_file,
)
from pipeline.applications.by_id.read.sends.hashing import WITH_SPACES
from pipeline.model.text import sanitise
from pipeline.settings.applications import DeclaredApplication
from pipeline.spark.unions import unite
from pipeline.spark_compat import convert_schema
from pipeline.storage.tables.job_names import JobThreads
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.delivery import DeliveryObstacle

_ROWS_AT_ONCE = 500_000
"""The JVM holds all rows that it gets in one call in its heap."""
_ROWS_PER_PARCEL = 25_000


class FileParcel(NamedTuple):
    """Some rows of the file that `reader` numbers."""

    reader: int
    content: bytes
    row_count: int


class SentParcels(NamedTuple):
    """Spark cannot restore the rows of the `unpinned` files if it loses them, because only executors have them."""

    rows: DataFrame
    unpinned: set[int]


class SendsFile:
    """The file of one producer. Its attributes are complete once `read_parcels` has ended.

    Attributes:
        schema: That of the parcels. See `OpenedSends.rows`.
        columns: By its name in the file, the column of the parcels that holds a declared column.
        has_time_zone, unfinished_line: See `SendsPiece`.
    """

    def __init__(self, entry: DeclaredApplication) -> None:
        assert entry.sent
        assert entry.by
        self._source = source = entry.sent
        self._id_columns = entry.by.input.split(",")
        self._fields = {name_field_column(at): field.input for at, field in enumerate(entry.same)}
        self._names = {
            **self._fields,
            **{"sent_ms" if key == "time" else key: name for key, name in source.columns.items()},
            **{f"id{number}": name for number, name in enumerate(self._id_columns)},
            "line": LINE,
        }
        self.schema = pa.schema([])
        self.columns: dict[str, str] = {}
        self.has_time_zone = True
        self.unfinished_line: int | None = None

    def read_parcels(self, reader: int) -> Iterator[FileParcel]:
        """Raises `NotComparable`."""
        for piece in self._read_pieces():
            rows = self._name_columns(piece)
            if not self.columns:
                self.schema = rows.schema
                columns = {name: column for column, name in self._names.items()}
                self.columns = {name: columns[name] for name in piece.rows.column_names}
            self.has_time_zone &= piece.has_time_zone
            self.unfinished_line = piece.unfinished_line
            for batch in rows.to_batches(_ROWS_PER_PARCEL):
                if len(batch):
                    yield FileParcel(reader, make_parcel(batch), len(batch))

    def _read_pieces(self) -> Iterator[SendsPiece]:
        source = self._source
        file = source.location
        if file.target is None:
            text = f"the file {file.name} is not stored in the output. Give your settings to this step with --conf"
            raise NotComparable(DeliveryObstacle.NO_TABLE, text)
        try:
            yield from read_sends_file(
                file.target,
                columns=self._id_columns,
                time_column=source.time,
                is_verifiable_producer=source.format is not None,
                number_columns=list(filter(None, [source.partition, source.offset])),
                outcome_column=source.outcome,
                topic_column=source.topic,
                field_columns=list(self._fields.values()),
            )
        except UnreadableSends as error:
            problem = error.problem_without_columns if file.is_private else error.problem
            text = sanitise(f"the file {file.name} {problem}".removesuffix("."))
            raise NotComparable(DeliveryObstacle.NO_TABLE, text) from None

    def _name_columns(self, piece: SendsPiece) -> pa.Table:
        rows = pa.table({column: piece.rows[name] for column, name in self._names.items()})
        for number, name in enumerate(self._id_columns):
            cells = piece.with_spaces[name]
            changed = pc.if_else(pc.equal(cells, piece.rows[name]), None, cells)
            rows = rows.append_column(f"id{number}{WITH_SPACES}", changed)
        return rows.cast(convert_schema(from_arrow_schema(rows.schema)))


def send_parcels(
    spark: SparkSession,
    parcels: Iterable[FileParcel],
    convert: Callable[[DataFrame], DataFrame] = lambda rows: rows,
) -> SentParcels:
    """Keeps what `convert` makes of the columns `reader` and `parcel`. Spark works while the next piece is read."""

    def keep(piece: list[FileParcel], *, is_last: bool) -> DataFrame:
        columns = {
            "reader": pa.array([own.reader for own in piece], pa.int32()),
            "parcel": pa.array([own.content for own in piece], pa.binary()),
        }
        return keep_rows(convert(spark.createDataFrame(pa.table(columns))), is_repeatable=is_last)

    kept: list[Future[DataFrame]] = []
    unpinned: set[int] = set()
    piece: list[FileParcel] = []
    row_count = 0
    with JobThreads(1) as pool:
        for parcel in parcels:
            if piece and row_count + parcel.row_count > _ROWS_AT_ONCE:
                if kept:
                    kept[-1].result()
                    # PySpark's objects form cycles. Until they are collected, the JVM holds copies of their piece.
                    gc.collect()
                kept.append(pool.submit(keep, piece, is_last=False))
                unpinned.update(own.reader for own in piece)
                piece, row_count = [], 0
            piece.append(parcel)
            row_count += parcel.row_count
        kept.append(pool.submit(keep, piece, is_last=True))
    return SentParcels(unite([own.result() for own in kept]), unpinned)
