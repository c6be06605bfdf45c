"""Knows how far some logs were read, and whether a caller's DataFrames still hold all their rows.

A hanging transaction shows in what is absent: no marker, and no transaction of the coordinator. That is evidence only
if the logs were read far enough, and if no row was removed or changed since then.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.bronze.coverage.certainty_limits import find_unreliable_copies
from pipeline.model.errors import UsageError
from pipeline.model.query import Argument, Query
from pipeline.silver.facts import Facts
from pipeline.silver.producers.partitions import Partitions, describe_partitions
from pipeline.storage.tables import queries
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.transforms.columns import BATCHES, TRANSACTION_STATE
from pipeline.transforms.gaps import find_cut_replicas
from schemas.codes import TXN_TOPIC
from schemas.table import Table

LOG = ["copy", "topic", "partition"]
_DIGESTS = "copy int, topic string, partition int, row_count bigint, content_hash bigint"
_LOGS = "copy int, topic string, partition int, is_certain boolean, is_cut boolean"


@dataclass(frozen=True, repr=False)
class Extent:
    """How far the logs of one `Logs` were read. Pass it to the functions that conclude something from an absence.

    Its attributes are not part of the API.
    """

    facts: Facts
    partitions: Partitions
    digests: DataFrame

    def check_logs(self, batches: DataFrame, transaction_state: DataFrame) -> DataFrame:
        """Returns a row for each partition that was read or is in `batches`, with further columns.

        * `has_rows`: `batches` has a row of it.
        * `is_whole`: The DataFrames have exactly the rows that were read of it, and of all coordinators.
        * `has_all_logs`: They have exactly the rows of all partitions of its copy.
        * `is_certain`: The kind of input allows a proof. An export, or a text that was edited or has no name, does not.
        * `is_cut`: Its log, or that of a coordinator, ends earlier than another file says.
        """
        given = _digest_logs(batches, transaction_state)
        read = self.digests.toDF(*LOG, "read_count", "read_hash")
        logs = self._list_logs().join(read, LOG, "left").join(given, LOG, "full")
        is_same = "row_count <=> read_count AND content_hash <=> read_hash"
        has_coordinators = f"every({is_same} OR topic != '{TXN_TOPIC}') OVER (PARTITION BY copy)"
        return logs.selectExpr(
            *LOG,
            "row_count IS NOT NULL AS has_rows",
            f"{is_same} AND {has_coordinators} AS is_whole",
            f"every({is_same}) OVER (PARTITION BY copy) AS has_all_logs",
            "is_certain IS TRUE AS is_certain",
            f"is_cut OR any(is_cut AND topic = '{TXN_TOPIC}') OVER (PARTITION BY copy) AS is_cut",
        )

    def _list_logs(self) -> DataFrame:
        plan = self.facts.plan
        uncertain_copies = find_unreliable_copies(plan)
        unnamed = {replica.replica_id for replica in plan.replicas if replica.is_name_guessed}
        cut = find_cut_replicas(plan, self.facts.segments)
        rows = [
            (*key, key[0] not in uncertain_copies and replica_id not in unnamed, replica_id in cut)
            for replica_id, key in self.partitions.keys.items()
        ]
        return make_local_frame(self.digests.sparkSession, rows, _LOGS)


def check_extent(extent: object) -> None:
    """Takes the argument `extent` of a function, and raises `UsageError` if it is something else."""
    if extent is not None and not isinstance(extent, Extent):
        raise UsageError(
            f"extent must be logs.extent or None, but its type is {type(extent).__name__}."
        )


def measure_extent(facts: Facts, batches: DataFrame, transaction_state: DataFrame) -> Extent:
    """Returns the extent of some logs, given their unfiltered DataFrames. This runs Spark jobs."""
    digests = _digest_logs(batches, transaction_state).toArrow()
    return Extent(
        facts, describe_partitions(facts), batches.sparkSession.createDataFrame(digests, _DIGESTS)
    )


def _digest_logs(batches: DataFrame, transaction_state: DataFrame) -> DataFrame:
    """Returns `_DIGESTS`: for each partition, two numbers that change if a row is left out, added or changed."""
    records = TRANSACTION_STATE.store(transaction_state).selectExpr(
        "copy", f"'{TXN_TOPIC}'", "coordinator_partition", "xxhash64(*)"
    )
    hashes = BATCHES.store(batches).selectExpr(*LOG, "xxhash64(*) AS row_hash").union(records)
    return hashes.groupBy(LOG).agg(
        F.count("*").alias("row_count"), F.bit_xor("row_hash").alias("content_hash")
    )


class FrameQueries(NamedTuple):
    """Answers the audit's queries about bronze tables without an output. `read` returns the rows of a table."""

    spark: SparkSession
    read: Callable[[Table], DataFrame]

    def select[RowT: tuple[Any, ...]](
        self, query: Query[RowT], /, **arguments: Argument
    ) -> Iterator[RowT]:
        """See `Select`."""
        frozen = queries.freeze_arguments(query, arguments)
        if queries.lacks_rows(query, frozen, has_rows=lambda _: True):
            return iter(())
        tables = {name: queries.TABLES[name] for name in query.table_names}
        frames = {name: self.read(table.summarises or table) for name, table in tables.items()}
        return queries.select_from_frames(query, self.spark, frames, frozen)
