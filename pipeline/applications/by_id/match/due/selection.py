"""Reads the input of a pipeline with `where` or `upserts`, and says which records need an output.

This is a step before the comparison. No payload outlasts it: what it keeps of a record is its place, hashes, its
version and a few flags.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from py4j.protocol import Py4JJavaError
from pyspark.errors import AnalysisException, PySparkException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.applications.by_id.read.tables.tables import (
    hash_kafka_key,
    name_cause,
    read_key_forms,
)
from pipeline.applications.by_id.read.topics.changes import ChangeKind, ChangeReader
from pipeline.applications.by_id.read.topics.events import is_in_tombstone
from pipeline.applications.by_id.read.topics.kafka_source import (
    SOURCE_COLUMNS,
    is_read_failure,
    make_empty_source,
    read_records,
)
from pipeline.applications.by_id.request import LogWindow, RecordNeed
from pipeline.model.errors import ConfigError
from pipeline.model.keys import Partition
from pipeline.model.text import format_count, sanitise
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.config import Config
from pipeline.silver.run import ActiveRun
from pipeline.spark_compat import silence_query_log
from pipeline.storage.tables.cluster_failures import is_cluster_failure
from pipeline.storage.tables.kept_rows import keep_records, keep_rows
from schemas.delivery import DeliveryObstacle, OutputCount

_OF_CHANGE = ("version", "kind", "content", "data", "has_source", "source_table", "problem")


class DueSelection(NamedTuple):
    """What the steps before the comparison have found out.

    Attributes:
        needs: For `Request.needs`.
        offset_blocks: Takes the place of the table's own blocks.
        doubt: Why the result may be incomplete.
        keys: With `upserts`, each hashed key with its newest due record and its rows.
        excused: The places of records whose loss would not be proven, each with its `cause`.
        output_counts: With `upserts`, the rows of the table.
        truncate_offsets: With `upserts`, the last TRUNCATE event that the pipeline has passed in each partition.
        is_debezium: With `upserts`, the input has changes of Debezium.
    """

    needs: DataFrame
    offset_blocks: DataFrame | None = None
    doubt: str | None = None
    keys: DataFrame | None = None
    excused: DataFrame | None = None
    output_counts: Counter[OutputCount] | None = None
    truncate_offsets: Mapping[Partition, int] = MappingProxyType({})
    is_debezium: bool = False


class InputRecords(NamedTuple):
    """`rows` has the place of each record, `is_tombstone`, `is_committed` and `is_selected`.

    If changes were read, it also has the columns of `CHANGE` without their prefix, the hashed `kafka_key`, and `key`,
    which is the id if there is a `by`.
    """

    rows: DataFrame
    doubt: str | None


def check_conditions(spark: SparkSession, config: Config) -> None:
    """Raises `ConfigError` for a `where` that is no condition on a single record. It starts no Spark job."""
    conditions = {
        f"applications.{number}": entry.where for number, entry in enumerate(config.applications)
    }
    for setting, where in (conditions | config.gate.records.conditions).items():
        if not (where and where.target):
            continue
        try:
            with silence_query_log():
                _ = make_empty_source(spark).where(where.target).schema
        except AnalysisException as error:
            # Spark's message quotes the condition, which may hold a secret.
            raise ConfigError(
                sanitise(
                    f"{where.declared_at}{setting}.where: Spark refuses this condition "
                    f"({name_cause(error)}). It must be Spark SQL on the columns {', '.join(SOURCE_COLUMNS)}. "
                    "The key and the value are binary, so write string(value) for the text."
                )
            ) from None


def make_change_reader(run: ActiveRun, entry: DeclaredApplication, hash_key: bytes) -> ChangeReader:
    return ChangeReader(
        by=entry.by.input if entry.by else "",
        version=entry.version.input if entry.version else "",
        decoders=list(map(load_decoder, run.config.gate.records.formats)),
        hash_key=hash_key,
        key_forms=read_key_forms(run.spark, entry),
    )


def read_input(
    run: ActiveRun,
    entry: DeclaredApplication,
    windows: Sequence[LogWindow],
    hash_key: bytes,
    *,
    with_changes: bool,
) -> InputRecords:
    """Reads the payloads now, and evaluates `where`. Raises `NotComparable`."""
    where = entry.where.target if entry.where else "true"
    if where is None:
        text = "its setting where is not stored in the output. Give your settings to this step with --conf"
        raise NotComparable(DeliveryObstacle.NOT_DECODED, text)
    reader = make_change_reader(run, entry, hash_key) if with_changes else None
    records = read_records(run, windows, with_headers="headers" in where.lower(), changes=reader)
    of_change = [F.lit(None).alias("key")]
    if with_changes:
        key = hash_kafka_key(hash_key, "change_id" if entry.by else "key")
        if entry.upserts:
            key = F.when(F.col("change_kind") != ChangeKind.TRUNCATE.value, key)
        of_change = [
            key.alias("key"),
            hash_kafka_key(hash_key).alias("kafka_key"),
            *(F.col(f"change_{name}").alias(name) for name in _OF_CHANGE),
        ]
    try:
        is_read = (
            "is_committed AND value IS NOT NULL" if entry.tombstones == "ignore" else "is_committed"
        )
        rows = keep_records(
            records.select(
                "topic",
                "partition",
                "offset",
                "is_committed",
                *of_change,
                F.col("value").isNull().alias("is_tombstone"),
                F.when(F.expr(is_read), F.expr(where)).alias("is_selected"),
            )
        )
    except (PySparkException, Py4JJavaError) as error:
        if not entry.where or is_cluster_failure(error) or is_read_failure(error):
            raise
        raise NotComparable(
            DeliveryObstacle.NOT_DECODED,
            f"its setting where cannot be evaluated ({name_cause(error)}). If some values cannot be converted, "
            "use try_cast",
        ) from None
    if not (entry.where or entry.upserts):
        return InputRecords(rows, None)  # The comparison of ids reports what cannot be read.
    doubt = _check_input(rows, entry)
    return InputRecords(_identify_deletes(rows, entry) if entry.upserts else rows, doubt)


def _identify_deletes(rows: DataFrame, entry: DeclaredApplication) -> DataFrame:
    """Gives a delete without an id that of its Kafka key. If that has had several, each of them `may_be_deleted`."""
    if not entry.by or is_in_tombstone(entry.by.input):
        return rows.withColumn("may_be_deleted", F.lit(False))
    of_key = "OVER (PARTITION BY topic, partition, kafka_key, if(kafka_key IS NULL, offset, 0))"
    lacks_id = f"key IS NULL AND kind IN ('{ChangeKind.DELETE}', '{ChangeKind.MARK}')"
    is_unique = f"min(key) {of_key} = max(key) {of_key}"
    last_delete = f"max(if({lacks_id} AND is_committed, offset, NULL)) {of_key}"
    columns = {
        "key": F.expr(f"if({lacks_id} AND {is_unique}, max(key) {of_key}, key)"),
        "may_be_deleted": F.expr(f"offset < {last_delete}"),
    }
    return keep_rows(rows.withColumns(columns))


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
    if entry.upserts and not (entry.by or totals.key_count):
        return f"upserts needs Kafka keys, but its input ({records}) has none"
    return None


def select_matching(records: InputRecords) -> DueSelection:
    """As in a filter of Spark, a record is dropped if the condition is null."""
    need = f"if(is_selected, '{RecordNeed.OUTPUT}', '{RecordNeed.EXCLUDED}') AS need"
    needs = records.rows.where("is_committed").selectExpr(
        "topic", "partition", "offset", "is_tombstone", need
    )
    return DueSelection(needs, doubt=records.doubt)
