"""Finds the records in which a field of `same` differs from the row of their send."""

from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.sends.surplus import add_first_told, to_ranges
from pipeline.applications.by_id.fates import FieldFate, RecordFault
from pipeline.applications.by_id.match.fields import format_field_state
from pipeline.applications.by_id.match.sends.matching import ID, SendMatch
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.gold import Effect


class FieldStates(NamedTuple):
    """`rows` has the `state` of each record and `number` of a field. `counts` adds them up by these two."""

    rows: DataFrame
    counts: dict[tuple[str, int], int]


def compare_fields(match: SendMatch) -> FieldStates:
    """A source may have deleted an earlier row with the same id. So a record is changed only if all its copies are."""
    readable = match.records.rows.where("is_readable AND hash_high IS NOT NULL")
    copies = add_first_told(match, readable.join(match.log_names, "log"))
    sides = unite(
        [
            copies.where("(offset < first_told) IS NOT TRUE").withColumn("is_send", F.lit(False)),
            match.sends.select(*ID, "field_hashes").withColumn("is_send", F.lit(True)),
        ]
    )
    states = (
        format_field_state(
            number,
            over=f"(PARTITION BY {', '.join(ID)})",
            is_given="is_send",
            is_delivered="NOT is_send",
            may_lack_given="true",
        )
        for number in range(len(match.entry.same))
    )
    is_unproven = f"state = '{RecordFault.CHANGED}' AND NOT is_certain"
    rows = keep_rows(
        sides.selectExpr("*", f"array({', '.join(states)}) AS states")
        .where("NOT is_send")
        .selectExpr("*", "posexplode(states) AS (number, state)")
        .where("state IS NOT NULL")
        .selectExpr(
            *("topic", "partition", "offset", "number"),
            f"IF({is_unproven}, '{FieldFate.AMBIGUOUS}', state) AS state",
        )
    )
    totals = rows.groupBy("state", "number").count().collect()
    return FieldStates(rows, {(state, number): count for state, number, count in totals})


def select_changed(match: SendMatch, states: FieldStates, proven: set[int]) -> list[DataFrame]:
    """Returns `ranges.COLUMNS` for each of the proven fields that differs somewhere."""
    changed = states.rows.where(F.col("state") == RecordFault.CHANGED.value)
    return [
        to_ranges(match, changed.where(F.col("number") == number), Effect.CHANGED, name)
        for number, name in enumerate(match.entry.field_names)
        if number in proven and (RecordFault.CHANGED, number) in states.counts
    ]
