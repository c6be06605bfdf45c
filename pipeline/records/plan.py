"""Judges the events of all rules in one plan without a branch, so that Spark reads each log once."""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.records.events import Reading
from pipeline.settings.record_rules import Flow, Ordered, SameOrder
from pipeline.tables.spark_reader import make_local_frame
from schemas.codes import TransactionState

EXAMPLES = 20
"""How many records are named for each rule and kind of offence."""

_READING = (
    "reading int, topic string, rule int, rule_kind string, is_target boolean, "
    "least bigint, most bigint, deduplicates boolean, is_by_content boolean"
)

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
    events: DataFrame, readings: Sequence[Reading], starts: DataFrame, task_count: int
) -> DataFrame:
    """Returns a row for each rule and kind of offence, and for each topic and count.

    Args:
        starts: The result of `list_transaction_starts`.
    """
    events = events.repartition(task_count, "hash_high")
    rules = make_local_frame(events.sparkSession, list(map(_to_row, readings)), _READING)
    offences = _compare_ids(events.join(F.broadcast(rules), "reading"))
    if any(isinstance(reading.rule, Ordered | SameOrder) for reading in readings):
        offences = _compare_order(offences, task_count)
    for column in ("other", "place"):
        offences = _add_transaction(offences, column, starts)
    return _count(offences)


def _to_row(reading: Reading) -> tuple[object, ...]:
    rule = reading.rule
    flow: tuple[object, ...] = (None,) * 4
    if isinstance(rule, Flow):
        # Records with equal values stand in for each other, so their number says everything.
        is_by_content = bool({"value", "record"}.intersection(reading.by.split(",")))
        flow = (*rule.bounds, rule.deduplicates, is_by_content)
    kind = rule and rule.kind
    return reading.number, reading.topic, reading.rule_number, kind, reading.is_target, *flow


def _compare_ids(events: DataFrame) -> DataFrame:
    order = ("is_target", "reading", "partition", "offset")
    of_id = Window.partitionBy("hash_high", "hash_low", "rule").orderBy(*order)
    alike = Window.partitionBy("hash_high", "hash_low", "rule", "is_tombstone").orderBy(*order)
    all_alike = alike.rowsBetween(Window.unboundedPreceding, Window.unboundedFollowing)
    is_target, has_value = F.col("is_target"), ~F.col("is_tombstone")
    side_before = F.lag(F.when(has_value, is_target)).over(of_id)
    place = F.struct(
        "topic", "partition", "offset", "producer_id", "producer_epoch", "is_transactional"
    )
    return (
        events.withColumns(
            {"place": place, "is_again": has_value & side_before.eqNullSafe(is_target)}
        )
        .withColumns(
            {
                "in_source": F.count_if(~is_target).over(all_alike),
                "in_target": F.count_if(is_target).over(all_alike),
                "due": F.count_if(~is_target & ~F.col("is_again")).over(all_alike),
                "source": F.first(F.struct("reading", "partition", "offset", "order_value")).over(
                    all_alike
                ),
                "position": F.row_number().over(alike),
                "previous": F.lag("place").over(alike),
            }
        )
        .selectExpr(
            "*",
            "position - IF(is_target, in_source, 0) AS number",
            "IF(deduplicates, due, in_source) AS allowed",
        )
        .withColumn("kind", F.expr(_KIND))
        .filter("kind IS NOT NULL")
        .withColumn("other", F.expr("IF(kind = 'repeated', previous, NULL)"))
    )


def _compare_order(events: DataFrame, task_count: int) -> DataFrame:
    """Judges the rows that are `in_order` so far. Kafka keeps an order only within a partition."""
    has_source = "rule_kind = 'same_order' AND kind = 'in_order'"
    events = events.selectExpr(
        "*",
        f"IF({has_source}, xxhash64(source.order_value, source.reading, source.partition), hash_high) AS series",
        f"IF({has_source}, source.offset, order_value) AS rank",
    )
    series = Window.partitionBy("series", "reading", "kind").orderBy("partition", "offset")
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
    record, transaction = F.col(column), F.last("started", ignorenulls=True).over(earlier)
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
