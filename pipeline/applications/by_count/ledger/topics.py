"""Sums the inputs and outputs of the ledger by group and topic, into `silver.group_topic`."""

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_count.ledger.ranks import Ranking, parse_columns
from schemas.applications import SHARED_PRODUCER, InputReason, LedgerOutcome, OutputReason
from schemas.codes import OFFSETS_TOPIC
from schemas.summaries import count_rows

INPUT_COLUMNS = (
    "copy",
    "group_id",
    "topic",
    "partition",
    "producer_id",
    "is_transactional",
    "outcome",
    "append_ms",
    "record_count",
    "retained_count",
    "count_reason",
    "lag_count",
    "is_latest",
    "is_carried",
    "row_count",
)
OUTPUT_COLUMNS = (
    "copy",
    "topic",
    "partition",
    "producer_id",
    "transaction_offset",
    "outcome",
    "marker_ms",
    "record_count",
    "count_reason",
)
_INPUT = Ranking(InputReason)
_OUTPUT = Ranking((*OutputReason, SHARED_PRODUCER))
_IS_OFFSETS = f"topic = '{OFFSETS_TOPIC}'"
_IS_FIRST = f"count_reason <=> '{InputReason.FIRST_COMMIT}'"
_IS_COMMITTED = f"outcome = '{LedgerOutcome.COMMITTED}'"


def derive_group_topic(
    *, input_summary: DataFrame, transaction_output: DataFrame, replica: DataFrame
) -> DataFrame:
    """Returns `silver.group_topic`.

    Rows for each partition or topic are few, so one task takes them, which saves planning a shuffle. Rows for each
    producer can be many, if producers are short-lived.
    """
    inputs = _sum_input_topics(input_summary)
    outputs = _sum_output_topics(input_summary, transaction_output, replica)
    return inputs.unionByName(outputs, allowMissingColumns=True).withColumn(
        "is_exact", F.col("count_reason").isNull()
    )


def drop_carried_counts(commits: DataFrame) -> DataFrame:
    """Keeps only the lag of the commits that an incremental audit repeats. An earlier night has counted them."""
    counted = ("record_count", "retained_count", "count_reason", "is_transactional")
    return commits.withColumns({name: F.expr(f"if(is_carried, NULL, {name})") for name in counted})


def _sum_input_topics(commits: DataFrame) -> DataFrame:
    topic = ["copy", "group_id", "topic"]
    initial = f"if({_IS_FIRST}, retained_count, NULL)"
    by_partition = parse_columns(
        "sum(record_count) AS record_count",
        f"if(count({initial}) = count_if({_IS_FIRST}), sum({initial}), NULL) AS initial_count",
        f"{count_rows('is_transactional')} AS transaction_count",
        f"{count_rows('NOT is_transactional')} AS plain_commit_count",
        "min(append_ms) AS first_ms",
        "max(append_ms) AS last_ms",
        f"min(if({_IS_FIRST}, NULL, {_INPUT.rank('count_reason')})) AS reason_rank",
        "max(lag_count) AS lag_count",
        "bool_or(is_latest) AS has_offset",
    )
    by_topic = parse_columns(
        "'input' AS role",
        "count(*) AS partition_count",
        "coalesce(sum(record_count), if(count(reason_rank) = 0, 0, NULL)) AS record_count",
        "if(count(initial_count) = count(*), sum(initial_count), NULL) AS initial_count",
        "sum(transaction_count) AS transaction_count",
        "sum(plain_commit_count) AS plain_commit_count",
        "min(first_ms) AS first_ms",
        "max(last_ms) AS last_ms",
        f"{_INPUT.name('min(reason_rank)')} AS count_reason",
        "if(count(lag_count) = count_if(has_offset), sum(lag_count), NULL) AS lag_count",
    )
    partitions = commits.where(_IS_COMMITTED).groupBy(*topic, "partition").agg(*by_partition)
    return partitions.coalesce(1).groupBy(*topic).agg(*by_topic)


def _sum_output_topics(commits: DataFrame, outputs: DataFrame, replica: DataFrame) -> DataFrame:
    producer = ["copy", "producer_id"]
    groups = (
        commits.where("is_transactional")
        .select(*producer, "group_id")
        .distinct()
        .withColumn("is_shared", F.count("*").over(Window.partitionBy(*producer)) > 1)
    )
    unlisted = _OUTPUT.rank_if("transaction_offset IS NULL", OutputReason.PARTITIONS_UNKNOWN)
    written = (
        outputs.where(f"{_IS_COMMITTED} AND NOT {_IS_OFFSETS}")
        .groupBy(*producer, "topic", "partition")
        .agg(
            *parse_columns(
                "sum(record_count) AS record_count",
                "count(*) AS transaction_count",
                "min(marker_ms) AS first_ms",
                "max(marker_ms) AS last_ms",
                f"min(least({_OUTPUT.rank('count_reason')}, {unlisted})) AS reason_rank",
            )
        )
    )
    cut_topics = (
        replica.where("is_replayed AND history_start_offset > 0")
        .selectExpr("copy", "topic", "true AS is_cut")
        .coalesce(1)
        .distinct()
    )
    ranks = (
        "reason_rank",
        _OUTPUT.rank_if("is_cut", OutputReason.HISTORY_CUT),
        _OUTPUT.rank_if("is_shared", SHARED_PRODUCER),
    )
    rank = f"min(least({', '.join(ranks)}))"
    sums = parse_columns(
        "'output' AS role",
        "count(DISTINCT partition) AS partition_count",
        "sum(record_count) AS record_count",
        "sum(transaction_count) AS transaction_count",
        "0L AS plain_commit_count",
        "min(first_ms) AS first_ms",
        "max(last_ms) AS last_ms",
        f"{_OUTPUT.name(rank)} AS count_reason",
    )
    return (
        written.join(groups.hint("merge"), producer)
        .join(cut_topics.hint("merge"), ["copy", "topic"], "left")
        .groupBy("copy", "group_id", "topic")
        .agg(*sums)
    )
