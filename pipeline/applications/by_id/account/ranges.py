"""Turns the result of the comparison into `silver.delivery_range`. The driver gets only totals by partition."""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pyspark.sql import DataFrame, Window
from pyspark.sql import functions as F

from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.request import MAYBE_DELETED, RESENT, RESPELLED
from pipeline.model.keys import Partition
from pipeline.storage.tables.kept_rows import keep_records
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import MissingCause

NO_FIELD = -1


class Total(NamedTuple):
    """The rows of the comparison that differ only in their offsets. Those of a table by id have no topic.

    Attributes:
        is_resent: They are repeated only if the delivered copy was not an aborted record with the same id.
        is_deletable: They are lost only if no tombstone outside the copy has deleted their rows.
        is_respelled: They are lost only if the outputs with nearly the same ids are not theirs.
        field: The position of a field in `same`, or `NO_FIELD`.
    """

    request: int
    fate: str
    is_output: bool
    topic: str
    partition: int
    is_exact: bool
    is_resent: bool
    is_deletable: bool
    is_respelled: bool
    field: int
    first_offset: int
    last_offset: int
    record_count: int
    remark: str | None

    @property
    def key(self) -> Partition:
        return Partition(self.topic, self.partition)


class ProvenPart(NamedTuple):
    """The offsets of a `Total` that are reported. Only lost ones have a `cause`, and changed ones a field."""

    total: Total
    offsets: range
    is_exact: bool
    cause: MissingCause = MissingCause.NEVER_ARRIVED
    field_name: str | None = None

    @property
    def is_empty(self) -> bool:
        start = max(self.offsets.start, self.total.first_offset)
        stop = min(self.offsets.stop, self.total.last_offset + 1)
        return start >= stop


class CarriedPart(NamedTuple):
    """An earlier run's ranges are kept below `stop`, unless they end before the log starts.

    Changed records are kept only if their field is still among `field_names`.
    """

    group_id: str
    output: str
    topic: str
    partition: int
    effect: str
    log_start: int
    stop: int
    field_names: Sequence[str] = ()


class FaultKey(NamedTuple):
    """One kind of fault of a pipeline in one partition."""

    group_id: str
    output: str
    topic: str
    partition: int
    effect: str


_KIND = [
    "request",
    "fate",
    "is_output",
    "topic",
    "partition",
    "is_exact",
    "is_resent",
    "is_deletable",
    "is_respelled",
    "field",
]
"""The columns that identify a `Total`."""
_get_kind = attrgetter(*_KIND)
_PLACE = list(FaultKey._fields)
_REASON = ["cause", "operations", "topic_generation", "field"]
COLUMNS = [*_PLACE, *_REASON, "is_exact", "first_offset", "last_offset"]
"""What `merge_ranges` takes."""
_PROVEN = (
    "request int, fate string, is_output boolean, topic string, partition int, is_exact boolean, is_resent boolean, "
    "is_deletable boolean, is_respelled boolean, field int, start bigint, stop bigint, is_proven_exact boolean, "
    "cause string, field_name string, group_id string, output string"
)
_CARRIED = (
    "group_id string, output string, topic string, partition int, effect string, log_start bigint, stop bigint, "
    "field_names array<string>"
)


def keep_result(result: DataFrame) -> DataFrame:
    """Runs the comparison, and keeps its rows on the executors."""
    remark = F.col("remark")
    flags = {
        "is_resent": remark.eqNullSafe(RESENT),
        "is_deletable": remark.eqNullSafe(MAYBE_DELETED),
        "is_respelled": remark.eqNullSafe(RESPELLED),
        "field": F.coalesce("field", F.lit(NO_FIELD)),
    }
    return keep_records(result.withColumns(flags))


def collect_totals(result: DataFrame) -> list[Total]:
    figures = F.min("first_offset"), F.max("last_offset"), F.sum("record_count"), F.min("remark")
    totals = map(Total._make, result.groupBy(_KIND).agg(*figures).collect())
    return [total for total in totals if total.record_count]


def select_proven(result: DataFrame, parts: Sequence[tuple[str, str, ProvenPart]]) -> DataFrame:
    """Each part comes with the name of its pipeline and of its output."""
    rows = [
        (
            *_get_kind(part.total),
            part.offsets.start,
            part.offsets.stop,
            part.is_exact,
            part.cause.value,
            part.field_name,
            name,
            output,
        )
        for name, output, part in parts
    ]
    proven = result.join(F.broadcast(make_local_frame(result.sparkSession, rows, _PROVEN)), _KIND)
    columns = {
        "effect": F.col("fate"),
        "is_exact": F.col("is_proven_exact"),
        "cause": F.expr("if(fate = 'lost', cause, NULL)"),
        "operations": F.expr("string(NULL)"),
        "topic_generation": F.expr("int(NULL)"),
        "field": F.col("field_name"),
    }
    return _clip(proven.withColumns(columns))


def select_carried(ranges: DataFrame, parts: Sequence[CarriedPart]) -> DataFrame:
    """Leaves out the missing records with a cause. `carried_losses.py` and `tables/missing_rows.py` keep those."""
    carried = ranges.where("cause IS NULL OR effect = 'repeated'").join(
        F.broadcast(make_local_frame(ranges.sparkSession, parts, _CARRIED)), _PLACE
    )
    is_kept = "last_offset >= log_start AND (field IS NULL OR array_contains(field_names, field))"
    return _clip(carried.where(is_kept).withColumn("start", F.lit(0)))


def _clip(ranges: DataFrame) -> DataFrame:
    return ranges.where("greatest(first_offset, start) <= least(last_offset, stop - 1)").selectExpr(
        *_PLACE,
        *_REASON,
        "is_exact",
        "greatest(first_offset, start) AS first_offset",
        "least(last_offset, stop - 1) AS last_offset",
    )


def merge_ranges(ranges: DataFrame) -> DataFrame:
    """Joins the ranges that overlap or touch. Each offset of a range is a record."""
    in_order = Window.partitionBy(*_PLACE, *_REASON).orderBy("first_offset", "last_offset")
    reached = F.max("last_offset").over(in_order.rowsBetween(Window.unboundedPreceding, -1))
    return (
        ranges.withColumn("is_apart", F.col("first_offset") > reached + 1)
        .withColumn("number", F.count_if("is_apart").over(in_order))
        .groupBy(*_PLACE, *_REASON, "number")
        .agg(
            F.min("first_offset").alias("first_offset"),
            F.max("last_offset").alias("last_offset"),
            F.bool_and("is_exact").alias("is_exact"),
        )
        .withColumn("record_count", F.expr("last_offset - first_offset + 1"))
    )


def count_missing_from(ranges: DataFrame, starts: Sequence[CarriedPart]) -> dict[FaultKey, int]:
    """Counts the records of an earlier run's ranges that this run has decided anew: those from `stop` on."""
    bounds = F.broadcast(make_local_frame(ranges.sparkSession, starts, _CARRIED))
    count = F.expr("greatest(last_offset + 1 - greatest(first_offset, stop), 0)")
    return count_faults(ranges.join(bounds, _PLACE).withColumn("record_count", count))


def count_changed(ranges: DataFrame) -> dict[FaultKey, int]:
    """Counts a record once, however many of its fields differ."""
    changed = ranges.where(F.col("effect") == RecordFault.CHANGED.value)
    return count_faults(merge_ranges(changed.withColumn("field", F.expr("string(NULL)"))))


def count_faults(ranges: DataFrame) -> dict[FaultKey, int]:
    """Returns the numbers of records. A changed one counts once for each field."""
    counts = ranges.groupBy(_PLACE).agg(F.sum("record_count").alias("record_count"))
    return {FaultKey(*place): count for *place, count in counts.collect()}
