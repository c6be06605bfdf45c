"""Offers the content of some logs as DataFrames for people, whether they come from files or from a stored run."""

from collections.abc import Collection, Iterable, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Any, Protocol

from pyspark.sql import DataFrame, SparkSession

from pipeline.bronze.coverage.doubts import Doubt
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Select, format_list
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.transforms import columns
from pipeline.transforms.extent import Extent, FrameQueries, measure_extent
from pipeline.transforms.layout import Layout
from schemas import bronze
from schemas.codes import GROUP_RECORDS
from schemas.table import Table

CHOSEN = (
    "replica_id bigint, copy int, log_topic string, log_partition int, history_start_offset bigint, "
    "is_reliable boolean"
)
_REPLICAS = (
    "replica_id bigint, copy int, topic string, partition int, broker_id int, is_replayed boolean, "
    "history_start_offset bigint, log_end_offset bigint, high_watermark bigint, read_until_ms bigint, "
    "is_complete boolean, is_damaged boolean"
)
_GAPS = "kind string, topic string, partition int, explanation string"
_NO_PARTITION: list[tuple[str | None, int | None]] = [(None, None)]


def list_chosen(replicas: Iterable[ReplicaFacts], *, is_edited: bool) -> list[tuple[Any, ...]]:
    """Takes replicas, and whether a dump text of the input was edited. Returns the rows of `CHOSEN`."""
    return [
        (
            replica.replica_id,
            *replica.key,
            replica.history_start_offset,
            replica.max_leader_epoch is not None and not is_edited,
        )
        for replica in replicas
        if replica.is_replayed
    ]


class LogSource(Protocol):
    """Has the bronze rows of some logs."""

    spark: SparkSession

    def list_partitions(self) -> list[PartitionKey]:
        """Returns the partition of each replica, without reading a log."""

    def list_replicas(self) -> Sequence[ReplicaFacts]:
        """Returns all replicas that could be used."""

    def find_cut_replicas(self) -> set[int]:
        """Returns what `gaps.find_cut_replicas` does."""

    def list_gaps(self) -> list[Doubt]:
        """Returns all that was not read."""

    def read(self, table: Table) -> DataFrame:
        """Returns a bronze table, with each offset of a replica once."""

    def read_chosen(self, table: Table, names: Collection[str]) -> DataFrame:
        """Does the same for the chosen replicas. Its columns are those of `CHOSEN`, and at least those in `names`."""

    def read_unreadable(self) -> DataFrame:
        """Returns `bronze.unreadable`."""

    def measure(self, select: Select) -> Facts | None:
        """Returns how far the logs were read, or None if that is not known."""


class Logs:
    """Kafka's logs as lazy Spark DataFrames. `read_logs` and `Run.logs` return one.

    Each partition comes once, from the replica that an audit chooses: the one with the highest leader epoch, and then
    the longest. docs/reference/dataframes.md lists the columns.
    """

    def __init__(self, source: LogSource) -> None:
        self._source = source

    @cached_property
    def batches(self) -> DataFrame:
        """The header of each record batch, including the markers."""
        return self._read(
            columns.BATCHES, bronze.BATCH, "log_topic AS topic", "log_partition AS partition"
        )

    @cached_property
    def transaction_state(self) -> DataFrame:
        """The records of `__transaction_state`."""
        return self._read(
            columns.TRANSACTION_STATE, bronze.TXN_STATE, "log_partition AS coordinator_partition"
        )

    @cached_property
    def offset_commits(self) -> DataFrame:
        """The offset commits in `__consumer_offsets`."""
        return self._read(
            columns.OFFSET_COMMITS, bronze.OFFSET_COMMIT, "log_partition AS offsets_partition"
        )

    @cached_property
    def group_records(self) -> DataFrame:
        """The other records of `__consumer_offsets`, which are about groups and their members."""
        return self._read(
            columns.GROUP_RECORDS,
            bronze.GROUP_METADATA,
            "log_partition AS offsets_partition",
            f"record_type IN {format_list(GROUP_RECORDS)} AS is_group",
            "value_version IS NULL AND group_id IS NOT NULL AS is_tombstone",
        )

    @cached_property
    def gaps(self) -> DataFrame:
        """What the input lacks, or what could not be read. It is empty if the audit's rules find no gap."""
        rows = [
            (gap.kind.value, *partition, sanitise(gap.message))
            for gap in dict.fromkeys(self._source.list_gaps())
            for partition in sorted(gap.partitions) or _NO_PARTITION
        ]
        return columns.GAPS.show(make_local_frame(self._source.spark, rows, _GAPS))

    @cached_property
    def unreadable(self) -> DataFrame:
        """The files and bytes that could not be used, of all replicas."""
        rows = self._source.read_unreadable()
        return columns.UNREADABLE.show(rows.join(self._list_replicas(), "replica_id", "left"))

    @cached_property
    def replicas(self) -> DataFrame:
        """All replicas, with the offsets that were read of each."""
        return columns.REPLICAS.show(self._list_replicas())

    @cached_property
    def extent(self) -> Extent | None:
        """How far the logs were read, for the functions that take `extent`. The first use runs a few Spark jobs.

        It is None for a stored run that continues an earlier night, or whose folder in `steps` cannot be used.
        """
        source = self._source
        facts = source.measure(FrameQueries(source.spark, source.read).select)
        if facts is None:
            return None
        return measure_extent(facts, self.batches, self.transaction_state)

    def _read(self, layout: Layout, table: Table, *added: str) -> DataFrame:
        """Returns the public rows of the chosen replicas. `added` has the SQL for the columns that the table lacks."""
        # A tombstone is a record without a version.
        names = {"value_version", *(field.stored_name for field in layout.fields)}
        return layout.show(self._source.read_chosen(table, names).selectExpr("*", *added))

    def _list_replicas(self) -> DataFrame:
        """The rules take `is_complete` to be about the history up to the last batch. People also mean the end."""
        cut_ids = self._source.find_cut_replicas()
        replicas = (
            replica._replace(is_complete=False)
            if replica.replica_id in cut_ids
            or replica.log_end_offset < (replica.high_watermark or 0)
            else replica
            for replica in self._source.list_replicas()
        )
        rows = list(map(attrgetter(*parse_ddl(_REPLICAS).names), replicas))
        return make_local_frame(self._source.spark, rows, _REPLICAS)

    def __repr__(self) -> str:
        partitions = self._source.list_partitions()
        return f"Logs(partitions={len(set(partitions))}, replicas={len(partitions)})"
