"""Reads the input of a pipeline with `where` or `upserts`, and says which records need an output.

This is a step before the comparison. No payload outlasts it: what it keeps of a record is its place and a few flags.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from py4j.protocol import Py4JJavaError
from pyspark.errors import AnalysisException, PySparkException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.delivery.obstacles import NotComparable
from pipeline.delivery.tables import hash_kafka_key, name_cause
from pipeline.model.errors import ConfigError
from pipeline.model.text import format_count, sanitise
from pipeline.records.kafka_source import SOURCE_COLUMNS, make_empty_source, read_records
from pipeline.records.request import LogWindow, Need
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import Run
from pipeline.spark_compat import silence_query_log
from schemas.delivery import DeliveryObstacle


class Selection(NamedTuple):
    """What the steps before the comparison have found out.

    Attributes:
        needs: For `Request.needs`.
        offset_blocks: Takes the place of the table's own blocks.
        doubt: Why the result may be incomplete.
        keys: With `upserts`, each hashed key with its newest due record and its rows.
    """

    needs: DataFrame
    offset_blocks: DataFrame | None = None
    doubt: str | None = None
    keys: DataFrame | None = None


class InputRecords(NamedTuple):
    """`rows` has the place of each record, its hashed `key`, `is_tombstone`, `is_committed` and `is_selected`."""

    rows: DataFrame
    doubt: str | None


def check_conditions(spark: SparkSession, entries: Sequence[DeclaredApplication]) -> None:
    """Raises `ConfigError` for a `where` that is no condition on a single record. It starts no Spark job."""
    for number, entry in enumerate(entries):
        if not (entry.where and entry.where.target):
            continue
        try:
            with silence_query_log():
                _ = make_empty_source(spark).where(entry.where.target).schema
        except AnalysisException as error:
            # Spark's message quotes the condition, which may hold a secret.
            raise ConfigError(
                sanitise(
                    f"{entry.where.declared_at}applications.{number}.where: Spark refuses this condition "
                    f"({name_cause(error)}). It must be Spark SQL on the columns {', '.join(SOURCE_COLUMNS)}. "
                    "The key and the value are binary, so write string(value) for the text."
                )
            ) from None


def read_input(
    run: Run, entry: DeclaredApplication, windows: Sequence[LogWindow], hash_key: bytes
) -> InputRecords:
    """Reads the payloads now, and evaluates `where`. Raises `NotComparable`."""
    where = entry.where.target if entry.where else "true"
    if where is None:
        text = "its setting where is not stored in the output. Give your settings to this step with --conf"
        raise NotComparable(DeliveryObstacle.NOT_DECODED, text)
    records = read_records(run, windows, with_headers="headers" in where.lower())
    try:
        is_read = (
            "is_committed AND value IS NOT NULL" if entry.tombstones == "ignore" else "is_committed"
        )
        rows = records.select(
            "topic",
            "partition",
            "offset",
            "is_committed",
            (hash_kafka_key(hash_key) if entry.upserts else F.lit(None)).alias("key"),
            F.col("value").isNull().alias("is_tombstone"),
            F.when(F.expr(is_read), F.expr(where)).alias("is_selected"),
        ).localCheckpoint()
    except (PySparkException, Py4JJavaError) as error:
        if not entry.where:
            raise
        raise NotComparable(
            DeliveryObstacle.NOT_DECODED,
            f"its setting where cannot be evaluated ({name_cause(error)}). If some values cannot be converted, "
            "use try_cast",
        ) from None
    return InputRecords(rows, _check_input(rows, entry))


def _check_input(rows: DataFrame, entry: DeclaredApplication) -> str | None:
    (totals,) = rows.selectExpr(
        "min(if(offset IS NULL, concat(topic, '-', partition), NULL)) AS unread_log",
        "count_if(is_committed AND NOT is_tombstone) AS record_count",
        "count(is_selected) AS answer_count",
        "count(key) AS key_count",
    ).collect()
    if totals.unread_log:
        text = f"some records of {totals.unread_log} cannot be read, or their file was removed"
        raise NotComparable(DeliveryObstacle.NOT_DECODED, text)
    if not totals.record_count:
        return None
    records = format_count(totals.record_count, "record")
    if not totals.answer_count:
        return f"its setting where is null for all input ({records}). Check the names and the format of its fields"
    if entry.upserts and not totals.key_count:
        return f"upserts needs Kafka keys, but its input ({records}) has none"
    return None


def select_matching(records: InputRecords) -> Selection:
    """As in a filter of Spark, a record is dropped if the condition is null."""
    need = f"if(is_selected, '{Need.OUTPUT}', '{Need.EXCLUDED}') AS need"
    needs = records.rows.where("is_committed").selectExpr("topic", "partition", "offset", need)
    return Selection(needs, doubt=records.doubt)
