"""Lays sets of offset ranges over each other, so that a condition in SQL can combine them.

    layer lost     0 1 2 3
    layer seen         2 3 4 5

give the pieces 0 to 1 (`lost`), 2 to 3 (`lost` and `seen`), and 4 to 5 (`seen`).
"""

from collections.abc import Mapping

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.model.keys import Partition
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame

Zone = Mapping[Partition, range]
"""A layer that the driver knows."""

_RANGE = "layer string, topic string, partition int, first_offset bigint, last_offset bigint"


def make_zones(spark: SparkSession, zones: Mapping[str, Zone]) -> DataFrame:
    rows = [
        (name, *key, offsets.start, offsets.stop - 1)
        for name, zone in zones.items()
        for key, offsets in zone.items()
        if offsets
    ]
    return make_local_frame(spark, rows, _RANGE)


def overlay(spark: SparkSession, layers: Mapping[str, DataFrame | Zone]) -> DataFrame:
    """Returns the pieces, with a boolean column for each layer.

    If a layer has the column `note`, its ranges must not overlap, and its pieces get that value as `LAYER_note`.
    """
    zones = {name: layer for name, layer in layers.items() if isinstance(layer, Mapping)}
    frames = {name: layer for name, layer in layers.items() if not isinstance(layer, Mapping)}
    noted = [name for name, frame in frames.items() if "note" in frame.columns]
    named = [frame.withColumn("layer", F.lit(name)) for name, frame in frames.items()]
    # Unless the rows are kept, the plans of the callers would be too deep for Spark Connect.
    ranges = keep_rows(unite([make_zones(spark, zones), *named]), is_lazy=True)
    edges = ranges.selectExpr(
        "*", "stack(2, first_offset, 1, last_offset + 1, -1) AS (offset, step)"
    )
    changes = edges.groupBy("topic", "partition", "offset").agg(
        *(F.expr(f"sum(if(layer = '{name}', step, 0)) AS {name}") for name in layers),
        *(
            F.expr(f"max(if(layer = '{name}' AND step = 1, note, NULL)) AS {name}_note")
            for name in noted
        ),
    )
    in_order = "OVER (PARTITION BY topic, partition ORDER BY offset)"
    return changes.selectExpr(
        "topic",
        "partition",
        "offset AS first_offset",
        f"lead(offset) {in_order} - 1 AS last_offset",
        *(f"sum({name}) {in_order} > 0 AS {name}" for name in layers),
        *(f"last({name}_note) IGNORE NULLS {in_order} AS {name}_note" for name in noted),
    ).where("last_offset IS NOT NULL")
