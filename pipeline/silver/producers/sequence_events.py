"""Makes `silver.sequence_event`: runs the SQL of `sequence_windows.py` on the producers that have irregular steps.

The query never looks ahead, so it gets a producer's batches only up to its last irregular one. That matters after
retention, where the first batch of nearly every producer is irregular.
"""

from collections.abc import Sequence

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.silver.facts import Facts
from pipeline.silver.producers import sequence_windows
from pipeline.silver.totals import PARTITION_TOTALS
from pipeline.storage.tables.queries import chain_views, join_views
from schemas.codes import OFFSETS_TOPIC

OVERLAPS = "segment_id bigint, keep_from bigint"
"""The first offset that counts, for each segment that overlaps the one before it."""
_PRODUCER = ["replica_id", "producer_id"]
_LAST = "last_irregular_offset"


def count_irregular_txns(facts: Facts) -> dict[int, int]:
    """Returns the number of partition transactions with an irregular step, for each replica that has a new one."""
    return {
        row.replica_id: row.irregular_txns
        for row in facts.select(PARTITION_TOTALS)
        if row.last_irregular_offset is not None
        and row.last_irregular_offset >= facts.get_night_log(row.replica_id).start_offset
    }


def derive_sequence_event(
    *,
    batch: DataFrame,
    partition_txn: DataFrame,
    replica: DataFrame,
    overlaps: DataFrame,
    join_hint: str = "broadcast",
) -> DataFrame:
    """Returns the rows of the table. The hint says how the irregular producers meet their batches."""
    producers = (
        partition_txn.where(f"{_LAST} IS NOT NULL")
        .groupBy(_PRODUCER)
        .agg(F.max(_LAST).alias(_LAST))
    )
    logs = replica.selectExpr(
        "replica_id",
        "copy",
        "topic",
        "partition",
        "history_start_offset",
        f"topic = '{OFFSETS_TOPIC}' AS is_offsets",
    ).hint("broadcast")
    batches = (
        batch.join(producers.hint(join_hint), _PRODUCER)
        .join(overlaps.hint("broadcast"), "segment_id", "left")
        .where(f"base_offset <= {_LAST} AND (keep_from IS NULL OR base_offset >= keep_from)")
        .join(logs, "replica_id")
    )
    return find_steps(batches).join(logs, "replica_id")


def find_steps(batches: DataFrame, carried: Sequence[str] = ()) -> DataFrame:
    """Takes the batches of some producers, and returns their irregular steps by `sequence_windows.SEQUENCE_VIEWS`.

    `carried` names further columns of the batches, which their steps keep.
    """
    further = "".join(f", {name}" for name in carried)
    views = {
        name: sql.replace(sequence_windows.CARRIED, further)
        for name, sql in sequence_windows.SEQUENCE_VIEWS.items()
    }
    if not isinstance(batches.sparkSession, SparkSession):
        # Spark Connect sends back the whole plan of each statement, and Protobuf parses only 100 levels of it.
        views = join_views(views)
    columns = (*sequence_windows.REPLICA_COLUMNS, *sequence_windows.BATCH_COLUMNS)
    return chain_views(views, batches=batches.select(*columns, *carried))
