"""Finds the input records that the `where` of a record rule leaves out."""

from collections.abc import Sequence
from typing import NamedTuple

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.tables.tables import name_cause
from pipeline.applications.by_id.read.topics.kafka_source import is_read_failure, read_records
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.text import format_count
from pipeline.settings.locations import Location
from pipeline.silver.run import ActiveRun
from pipeline.spark.session import mute_log
from pipeline.spark_compat import silence_query_log
from pipeline.storage.tables.cluster_failures import is_cluster_failure


class Exclusions(NamedTuple):
    """The `topic`, `partition` and `offset` of the excluded records, or why the rule cannot be judged."""

    places: DataFrame | None = None
    doubt: str | None = None


def find_exclusions(run: ActiveRun, where: Location, windows: Sequence[LogWindow]) -> Exclusions:
    """As in a filter of Spark, a record is excluded if the condition is null."""
    if where.target is None:
        return Exclusions(doubt="the output does not store its setting where. Give it with --conf")
    if not windows:
        return Exclusions()
    mute_log(run.spark)
    records = read_records(run, windows, with_headers="headers" in where.target.lower())
    is_selected = F.when(F.col("is_committed"), F.expr(where.target))
    records = records.withColumn("is_selected", is_selected).where("is_committed")
    try:
        with silence_query_log():
            ((record_count, selected_count),) = records.selectExpr(
                "count(*)", "count_if(is_selected)"
            ).collect()
    except (PySparkException, Py4JJavaError) as error:
        if is_cluster_failure(error) or is_read_failure(error):
            raise
        # Spark's message may quote the condition or a record.
        return Exclusions(
            doubt=f"its setting where cannot be evaluated ({name_cause(error)}). If some values cannot be "
            "converted, use try_cast"
        )
    if record_count and not selected_count:
        return Exclusions(
            doubt=f"its setting where selects no input ({format_count(record_count, 'record')}), so nothing was "
            "compared. Check the names and the values in it"
        )
    excluded = records.where("is_selected IS NOT TRUE")
    return Exclusions(excluded.select("topic", "partition", "offset"))
