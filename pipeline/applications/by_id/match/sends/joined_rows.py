"""The rows of the join of all producers. Each has the number of its producer in the column `reader`."""

from collections.abc import Collection, Iterable, Mapping
from functools import cached_property
from typing import Any, get_type_hints

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.sends.sieve import RECORD
from pipeline.applications.by_id.match.sends.topic_records import (
    TopicReadings,
    describe_records,
    place_events,
)
from pipeline.applications.by_id.read.parcels import unpack_candidates
from pipeline.applications.by_id.read.sends.hashing import SEND
from pipeline.storage.tables.spark_reader import make_local_frame

_LOGS = "reader int, log int, topic string, partition int, replica_id bigint"
_TYPES = {bool: "boolean", int: "bigint", int | None: "bigint", str: "string"}


def broadcast_rows[Row: tuple[Any, ...]](
    spark: SparkSession, row_type: type[Row], rows: Iterable[Row]
) -> DataFrame:
    """Takes rows of a `NamedTuple` with what the driver knows, for a join."""
    ddl = ", ".join(f"{name} {_TYPES[hint]}" for name, hint in get_type_hints(row_type).items())
    return F.broadcast(make_local_frame(spark, list(rows), ddl))


def select_readers(rows: DataFrame, readers: Collection[int]) -> DataFrame:
    return rows.where(f"reader IN ({', '.join(f'{number:d}' for number in readers)})")


class JoinedRows:
    """Spark takes rows from parcels for few, however many they are. So a join of two frames needs the hint `merge`.

    Attributes:
        sends: The rows of `SEND` that have passed the sieve, and can be compared.
        records: Those of the topics that have passed it. See `describe_records`.
        ids: One row for each id that has passed it. `join.py` has the columns.
    """

    def __init__(
        self,
        producers: Mapping[int, TopicReadings],
        *,
        sends: DataFrame,
        records: DataFrame,
        ids: DataFrame,
        send_parcels: DataFrame,
        record_parcels: DataFrame,
    ) -> None:
        self.spark = sends.sparkSession
        self.sends = sends
        self.records = records
        self.ids = ids
        self._producers = producers
        self._send_parcels = send_parcels
        self._record_parcels = record_parcels

    def select(self, readers: Collection[int]) -> JoinedRows:
        """Returns the rows of some producers."""
        return JoinedRows(
            {number: self._producers[number] for number in readers},
            sends=select_readers(self.sends, readers),
            records=select_readers(self.records, readers),
            ids=select_readers(self.ids, readers),
            send_parcels=select_readers(self._send_parcels, readers),
            record_parcels=select_readers(self._record_parcels, readers),
        )

    @cached_property
    def names(self) -> DataFrame:
        """The `group_id` and `output` of each producer."""
        rows = [(reader, *own.entry.key) for reader, own in self._producers.items()]
        ddl = "reader int, group_id string, output string"
        return F.broadcast(make_local_frame(self.spark, rows, ddl))

    @cached_property
    def log_names(self) -> DataFrame:
        """The `topic`, `partition` and `replica_id` of each `log`."""
        rows = [
            (reader, number, *log.key, log.replica_id)
            for reader, own in self._producers.items()
            for number, log in enumerate(own.logs)
        ]
        return F.broadcast(make_local_frame(self.spark, rows, _LOGS))

    def read_sends(self, wanted: DataFrame) -> DataFrame:
        """Returns at least the sends with some values, even those that the sieve has dropped."""
        rows = unpack_candidates(self._send_parcels, SEND, wanted)
        return rows.where("is_of_output AND hash_high IS NOT NULL")

    def read_records(self, wanted: DataFrame) -> DataFrame:
        """Does the same for `records`."""
        events = unpack_candidates(self._record_parcels, RECORD, wanted)
        return describe_records(place_events(events, self._producers))
