"""Judges the events of all rules in one plan without a branch, so that Spark reads each log once."""

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.matching import ALIKE, ALL_ALIKE, OF_ID
from pipeline.applications.by_id.record_rules.relays import mark_settled
from schemas.codes import TransactionState

EXAMPLES = 20
"""How many records are named for each rule and kind of offence."""

# An id is `again` on its side if no tombstone lies between it and its previous record. `due` and `allowed` are the
# least and the most events that the input can mean by its records with one id.
_KIND = """CASE
  WHEN rule_kind IS NULL THEN remark
  WHEN remark IS NOT NULL THEN 'undecoded'
  WHEN rule_kind = 'unique' THEN IF(is_again, 'repeated', NULL)
  WHEN rule_kind = 'ordered' THEN 'in_order'
  WHEN rule_kind = 'same_order' THEN CASE
    WHEN NOT is_target OR previous.topic <=> topic THEN NULL
    WHEN in_source = 0 THEN 'unmatched'
    WHEN in_source > 1 AND NOT deduplicates THEN 'ambiguous'
    ELSE 'in_order' END
  WHEN is_tombstone AND is_target THEN IF(in_source = 0 OR number > most * in_source, 'extra_tombstone', NULL)
  WHEN is_tombstone THEN
    IF(least > 0 AND number > in_target AND (number = 1 OR NOT deduplicates), 'missing_tombstone', NULL)
  WHEN is_target THEN CASE
    WHEN number > most * greatest(allowed, 1) OR (is_again AND most = 1 AND allowed = due) THEN 'repeated'
    WHEN in_source = 0 THEN 'extra' END
  WHEN in_target = 0 THEN IF(least > 0, 'missing', NULL)
  WHEN in_target < least * due THEN 'too_few'
  WHEN in_target < least * allowed THEN IF(least * number > in_target, 'fewer', NULL)
  WHEN allowed > due AND number = 2 AND in_target > 1 AND NOT is_by_content THEN 'ambiguous'
END"""


def find_offences(
    events: DataFrame,
    starts: DataFrame,
    settled: DataFrame | None,
    task_count: int,
    *,
    has_order: bool,
) -> DataFrame:
    """Returns a row for each rule and kind of offence, and for each topic and count.

    Args:
        events: The result of `match_events`.
        starts: The result of `list_transaction_starts`.
        settled: The result of `find_settled_input`.
        has_order: A rule is about the order of events.
    """
    offences = _compare_ids(events)
    if settled is not None:
        offences = mark_settled(offences, settled)
    if has_order:
        offences = _compare_order(offences, task_count)
    for column in ("other", "place"):
        offences = _add_transaction(offences, column, starts)
    return _count(offences)


def _compare_ids(events: DataFrame) -> DataFrame:
    side_before = f"lag(IF(is_tombstone, NULL, is_target)) OVER {OF_ID}"
    return (
        events.selectExpr(
            "*",
            "struct(topic, partition, offset, producer_id, producer_epoch, is_transactional) AS place",
            f"NOT is_tombstone AND {side_before} <=> is_target AS is_again",
        )
        .selectExpr(
            "*",
            f"count_if(NOT is_target AND NOT is_again) OVER {ALL_ALIKE} AS due",
            f"lag(place) OVER {ALIKE} AS previous",
        )
        .selectExpr("*", "IF(deduplicates, due, in_source) AS allowed")
        .withColumn("kind", F.expr(_KIND))
        .filter("kind IS NOT NULL")
        .withColumn("other", F.expr("IF(kind = 'repeated', previous, NULL)"))
    )


def _compare_order(events: DataFrame, task_count: int) -> DataFrame:
    """Judges the rows that are `in_order` so far. Kafka keeps an order only within a partition."""
    has_source = "rule_kind = 'same_order' AND kind = 'in_order'"
    events = events.selectExpr(
        "*",
        f"IF({has_source}, xxhash64(source.order_value, source.reading), xxhash64(hash_high, hash_low)) AS series",
        f"IF({has_source}, source.offset, order_value) AS rank",
    )
    series = Window.partitionBy("series", "rule", "topic", "kind").orderBy("partition", "offset")
    kind = """CASE WHEN kind != 'in_order' THEN kind WHEN before.partition != partition THEN 'spread'
                   WHEN rank < rank_before THEN 'reordered' END"""
    return (
        events.repartition(task_count, "series")
        .withColumns(
            {"before": F.lag("place").over(series), "rank_before": F.lag("rank").over(series)}
        )
        .withColumns(
            {"other": F.expr("IF(kind = 'in_order', before, other)"), "kind": F.expr(kind)}
        )
        .filter("kind IS NOT NULL")
    )


def list_transaction_starts(transactions: DataFrame, steps: DataFrame) -> DataFrame:
    """Returns where each partition transaction starts, and how often its producer had started until then.

    Epochs do not reveal a restart, as transaction version 2 raises them with every transaction. Only InitProducerId
    writes the state Empty.
    """
    coordinator = ("copy", "coordinator_partition")
    of_id = Window.partitionBy(*coordinator, "transactional_id").orderBy("offset")
    inits = steps.select(
        *coordinator,
        F.col("offset").alias("transaction_offset"),
        F.count_if(F.col("state") == int(TransactionState.EMPTY)).over(of_id).alias("init_count"),
    )
    return transactions.join(inits, [*coordinator, "transaction_offset"], "left").select(
        "topic",
        "partition",
        "producer_id",
        F.col("first_offset").alias("offset"),
        F.struct("marker_offset", "transactional_id", "init_count").alias("started"),
    )


def _add_transaction(offences: DataFrame, column: str, starts: DataFrame) -> DataFrame:
    """A record belongs to the transaction that its producer started last in the partition."""
    writer = ("topic", "partition", "producer_id")
    earlier = (
        Window.partitionBy(*writer)
        .orderBy("offset", F.col("started").isNull())
        .rowsBetween(Window.unboundedPreceding, Window.currentRow)
    )
    record = F.col(column)
    transaction = F.last("started", ignorenulls=True).over(earlier)
    located = {name: F.coalesce(record[name], F.col(name)) for name in (*writer, "offset")}
    return (
        offences.withColumns(located)
        .unionByName(starts, allowMissingColumns=True)
        .withColumn(f"{column}_txn", F.when(record["is_transactional"], transaction))
        .filter("started IS NULL")
        .drop("started")
    )


def _count(offences: DataFrame) -> DataFrame:
    def describe(column: str) -> str:
        fields = f"{column}.*, {column}_txn.transactional_id, {column}_txn.marker_offset"
        return f"IF({column} IS NULL, NULL, struct({fields})) AS {column}"

    numbered = offences.selectExpr(
        "*",
        "IF(remark IS NULL, NULL, topic) AS of_topic",
        "IF(place_txn.transactional_id = other_txn.transactional_id AND place_txn.init_count != other_txn.init_count, "
        "place_txn.transactional_id, NULL) AS restarted",
        "row_number() OVER (PARTITION BY rule, kind, topic, partition ORDER BY offset) AS example_number",
        f"struct({describe('place')}, {describe('other')}, remark) AS example",
    )
    figures = (
        "count(DISTINCT hash_high, hash_low) AS keys",
        "sum(IF(rule_kind IS NULL, weight, 1)) AS records",
        "count(restarted) AS after_restart",
        "min(restarted) AS restarted_id",
        "min(restarted) != max(restarted) AS has_other_restarts",
        "count_if(place.producer_id != other.producer_id) AS by_other_producer",
        "count_if(in_source > 1) AS repeated_in_source",
        f"slice(sort_array(collect_list(IF(example_number <= {EXAMPLES}, example, NULL))), 1, {EXAMPLES}) AS examples",
    )
    return numbered.groupBy("rule", "kind", "of_topic").agg(*map(F.expr, figures))
