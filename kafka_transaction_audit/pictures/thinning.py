"""Reduces a DataFrame of any size to the rows that a picture can show, and says what is left out."""

from collections.abc import Iterable, Sequence
from functools import reduce
from operator import or_

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F
from pyspark.sql.types import TimestampType

from kafka_transaction_audit.pictures.rows import Mark, Row
from pipeline.model.text import format_count

PARTITION = ("topic", "partition")
MAX_MARKS = 20
MAX_LANES = 8
"""Partitions in one picture."""
SAMPLE_ROWS = 200
"""Evenly spaced rows of each partition."""
NEIGHBOURS = 12
"""Rows that are kept on both sides of an important one."""


def compute_once(rows: DataFrame) -> DataFrame:
    """Returns the same rows for several queries, each of which would decode and replay them again.

    Spark frees the rows when they are unused.
    """
    return rows.localCheckpoint()


def collect_rows(rows: DataFrame) -> list[Row]:
    """Returns few rows. `timestamp` becomes `time_ms`, and a column such as `start_time` becomes `start_ms`."""
    columns = [
        F.unix_millis(field.name).alias(_name_milliseconds(field.name))
        if isinstance(field.dataType, TimestampType)
        else F.col(field.name)
        for field in rows.schema
    ]
    return list(rows.select(columns).toArrow().to_pylist())


def _name_milliseconds(name: str) -> str:
    return "time_ms" if name == "timestamp" else f"{name.removesuffix('_time')}_ms"


def match_any(conditions: Iterable[Column]) -> Column:
    return reduce(or_, conditions, F.lit(False))


def match_partition(topic: str | None, partition: int | None) -> Column:
    return (F.col("topic") == F.lit(topic)) & (F.col("partition") == F.lit(partition))


def match_marks(marks: Iterable[Mark]) -> Column:
    """Returns the condition of `Mark.is_at_batch` for any of some marks."""
    return match_any(
        (F.col("topic") == mark.offset_topic)
        & ((F.col("partition") == mark.partition) | F.lit(mark.topic != mark.offset_topic))
        & F.lit(mark.offset).between(F.col("offset"), F.col("last_offset"))
        for mark in marks
        if mark.offset is not None
    )


def keep_partitions(
    rows: DataFrame, marks: Sequence[Mark], is_irregular: Column
) -> tuple[DataFrame, list[str]]:
    """Returns the rows of at most `MAX_LANES` partitions, and a note if there are more.

    Partitions with a mark come first, then those with an irregular row, and then those with the most rows.
    """
    rank = F.lit(len(marks))
    for number, mark in reversed(list(enumerate(marks))):
        rank = F.when(match_partition(mark.topic, mark.partition), number).otherwise(rank)
    counts = rows.groupBy(*PARTITION).agg(
        F.count("*").alias("row_count"), (F.count_if(is_irregular) > 0).alias("is_irregular")
    )
    order = F.col("rank"), F.desc("is_irregular"), F.desc("row_count"), *map(F.col, PARTITION)
    first = counts.withColumn("rank", rank).orderBy(*order).take(MAX_LANES + 1)
    if len(first) <= MAX_LANES:
        return rows, []
    is_kept = match_any(match_partition(row["topic"], row["partition"]) for row in first[:-1])
    return rows.where(is_kept), [f"It shows {MAX_LANES} of {counts.count():,} partitions."]


def thin(rows: DataFrame, is_important: Column) -> DataFrame:
    """Keeps an even sample of each partition, its last rows, and the important rows with their neighbours.

    It adds `row_number`, which counts in the order of `offset`, and the partition's `row_count` before thinning.
    """
    in_order = Window.partitionBy(*PARTITION).orderBy("offset")
    numbered = rows.select(
        "*",
        F.row_number().over(in_order).alias("row_number"),
        F.count("*").over(Window.partitionBy(*PARTITION)).alias("row_count"),
        F.max(is_important).over(in_order.rowsBetween(-NEIGHBOURS, NEIGHBOURS)).alias("is_near"),
    )
    return numbered.where(
        f"""is_near OR row_number > row_count - {2 * NEIGHBOURS}
        OR (row_number - 1) % ceil(row_count / {SAMPLE_ROWS}) = 0"""
    )


def describe_thinning(rows: Sequence[Row], noun: str, plural: str) -> list[str]:
    """Takes the collected rows of `thin`, and returns a note if it has left any out."""
    total = sum({(row["topic"], row["partition"]): row["row_count"] for row in rows}.values())
    if total == len(rows):
        return []
    return [
        f"It shows {len(rows):,} of {format_count(total, noun, plural)}: an even sample, the last ones, "
        "and all near a marked one."
    ]
