"""Turns the time column of a producer's table or query into milliseconds since 1970."""

import re
from typing import NamedTuple

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.sends.file_values import EPOCH_RANGES, NOT_A_TIME
from pipeline.applications.by_id.read.tables.tables import TableSource, WrongTable
from pipeline.settings.sends import SendSource
from pipeline.storage.tables.queries import register_view

_FROM_LOCAL_TIME = "timestampdiff(MILLISECOND, TIMESTAMP_NTZ '1970-01-01 00:00:00', time)"
_TYPE_WITH_ZONE = re.compile(r"(?i)timestamptz|datetimeoffset|.* with (local )?time zone")
"""The names that databases have for it."""
_UTC_NAME = re.compile(r"(Etc/)?(UTC|UCT|GMT|Universal|Zulu)|Z")


class TableTimes(NamedTuple):
    """A time without a zone is read as if it were in UTC."""

    epoch_ms: Column
    has_zone: bool


def read_times(source: SendSource, table: TableSource, rows: DataFrame) -> TableTimes:
    """Takes the rows of the table with the column `time`. Raises `WrongTable`."""
    time_type = dict(rows.dtypes)["time"]
    if time_type == "timestamp_ntz":
        return TableTimes(F.expr(_FROM_LOCAL_TIME), has_zone=False)
    if time_type != "timestamp":
        return TableTimes(_read_epoch_numbers(source, rows), has_zone=True)
    if table.version is None and _may_have_zone_of_jvm(rows):
        zone = _find_zone_of_jvm(rows)
        if not _UTC_NAME.fullmatch(zone):
            return TableTimes(F.unix_millis(F.from_utc_timestamp("time", zone)), has_zone=False)
    return TableTimes(F.unix_millis("time"), has_zone=True)


def _read_epoch_numbers(source: SendSource, rows: DataFrame) -> Column:
    cases = " ".join(
        f"WHEN time >= {times.start} AND time < {times.stop} "
        f"THEN CAST(time AS decimal(22)) * 1000 DIV {per_second}"
        for per_second, times in EPOCH_RANGES.items()
    )
    epoch_ms = F.expr(f"CASE {cases} END")
    if not rows.where((F.col("time") > 0) & epoch_ms.isNull()).isEmpty():
        raise WrongTable(
            source.location,
            f"has {NOT_A_TIME} in its column {source.time}. Write a query that converts the column to a timestamp",
        )
    return epoch_ms


def _may_have_zone_of_jvm(rows: DataFrame) -> bool:
    """A JDBC driver reads a timestamp without a zone in the zone of the JVM, and not in that of Spark's session."""
    if database_type := rows.schema["time"].metadata.get("jdbcClientType"):
        return not _TYPE_WITH_ZONE.fullmatch(database_type)
    with register_view(rows) as name:
        ((plan,),) = rows.sparkSession.sql(f"EXPLAIN SELECT time FROM {name}").collect()
    return "JDBC" in plan


def _find_zone_of_jvm(rows: DataFrame) -> str:
    """Asks an executor, because it reads the rows. The JVMs that the audit starts are in UTC."""
    zone = F.expr("java_method('java.time.ZoneId', 'systemDefault')")
    return str(rows.sparkSession.range(0, 1, numPartitions=1).select(zone).collect()[0][0])
