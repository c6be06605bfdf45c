"""Applies Debezium's TRUNCATE events to the keys of an upserted table.

Such an event has no key, so it goes to only one partition. There it is a delete of each key of its source table. In the
other partitions, only versions can tell which changes came before it.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.upserts.newest_records import IS_TRUNCATE, mark_passed
from pipeline.model.keys import Partition
from pipeline.settings.applications import DeclaredApplication
from pipeline.storage.tables.kept_rows import keep_rows

_LOG = ["topic", "partition"]
_PLACE = [*_LOG, "offset"]
_TABLE_IN_LOG = [*_LOG, "source_table"]


class TruncateEvents:
    """The events in the input of one pipeline."""

    def __init__(self, records: DataFrame, bounds: DataFrame, entry: DeclaredApplication) -> None:
        self._records = records
        self._logs = bounds.select(_LOG)
        events = mark_passed(records.where(IS_TRUNCATE), bounds, entry)
        if entry.version and entry.version.input.split(",")[0].endswith("pos"):
            # MySQL's position begins again in each file, so it does not order two partitions.
            events = events.withColumn("version", F.lit(None).cast("array<bigint>"))
        self._events = keep_rows(events)

    def find_last_passed(self) -> dict[Partition, int]:
        rows = self._events.where("is_passed").groupBy(_LOG).max("offset").collect()
        return {Partition(topic, partition): offset for topic, partition, offset in rows}

    def copy_to_keys(self) -> DataFrame:
        """Returns a record for each key and each event that can decide about it.

        Those are the last event, and the last one that the pipeline has passed, with its first sending.
        """
        of_change = "OVER (PARTITION BY topic, partition, content)"
        passed = "if(is_passed, offset, NULL)"
        offsets = f"array_distinct(array(max(offset), max({passed}), max_by(origin, {passed})))"
        places = (
            self._events.withColumn("origin", F.expr(f"min(offset) {of_change}"))
            .groupBy(_TABLE_IN_LOG)
            .agg(F.expr(offsets).alias("offsets"))
            .selectExpr(*_LOG, "explode(offsets) AS offset")
        )
        events = self._records.where(IS_TRUNCATE).join(places, _PLACE).drop("key")
        keys = self._records.where("key IS NOT NULL AND is_committed").select("key", *_TABLE_IN_LOG)
        return keys.distinct().join(F.broadcast(events), _TABLE_IN_LOG)

    def add_other_partitions(self, keys: DataFrame) -> DataFrame:
        """Adds the last event of the key's other partitions: `any_truncate`, and `passed_truncate`.

        Each is null if there is none, and has a `version` if that can order it.
        """
        event = "struct(version IS NULL AS is_unordered, version)"
        others = (
            self._events.withColumnRenamed("partition", "event_partition")
            .join(self._logs, "topic")
            .where("partition != event_partition")
            .groupBy(_TABLE_IN_LOG)
            .agg(
                F.expr(f"max({event}) AS any_truncate"),
                F.expr(f"max(if(is_passed, {event}, NULL)) AS passed_truncate"),
            )
        )
        return keys.join(F.broadcast(others), _TABLE_IN_LOG, "left")

    def count_older_rows(self, keys: DataFrame) -> int:
        """Counts the rows without a record that are older than an event. The input must be of one source table."""
        events = (
            self._events.where("is_passed")
            .groupBy(F.struct(*_LOG).alias("event_log"))
            .agg(F.expr("max(offset) AS event_offset"), F.expr("max(version) AS event_version"))
        )
        is_older = F.expr(
            "if(log = event_log, row_offset < event_offset, row_rank < event_version)"
        )
        rows = keys.where("has_record IS NULL AND topic IS DISTINCT FROM ''")
        return rows.join(F.broadcast(events), is_older, "left_semi").count()
