"""Finds the input records that need no output, because the `where` or `tombstones` of a pipeline excludes them."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

from pipeline.applications.by_id.read.tables.tables import name_cause
from pipeline.applications.by_id.read.topics.kafka_source import make_source
from pipeline.repair.trace.logs import FoundRecord, select_committed
from pipeline.settings.applications import DeclaredApplication
from pipeline.spark_compat import silence_query_log
from pipeline.storage.tables.cluster_failures import is_cluster_failure


class Exclusions(NamedTuple):
    """The topic, partition and offset of each excluded record. `problem` says why `where` could not be applied."""

    places: Collection[tuple[str, int, int]] = ()
    problem: str = ""


def find_exclusions(
    spark: SparkSession, entry: DeclaredApplication, inputs: Sequence[FoundRecord]
) -> Exclusions:
    """As in the audit, only committed records are asked, and a condition that is null excludes a record."""
    committed = select_committed(inputs)
    ignored = {row.place for row in committed if row.is_tombstone and entry.tombstones == "ignore"}
    records = [record for record in committed if record.place not in ignored]
    if not (entry.where and records):
        return Exclusions(ignored)
    if entry.where.target is None:
        problem = "the output does not store its setting where. Give your settings with --conf"
        return Exclusions(ignored, problem)
    try:
        with silence_query_log():
            source = make_source(spark, [record.source_row for record in records])
            kept = source.where(entry.where.target).select("topic", "partition", "offset").collect()
    except (PySparkException, Py4JJavaError) as error:
        if is_cluster_failure(error):
            raise
        # Spark's message may quote the condition or a record.
        return Exclusions(ignored, f"its setting where cannot be evaluated ({name_cause(error)})")
    return Exclusions({record.place for record in committed}.difference(map(tuple, kept)))
