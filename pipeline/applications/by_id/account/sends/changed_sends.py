"""Finds the records in which a field of `same` differs from the row of their send."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.sends.cases import Case, list_readers
from pipeline.applications.by_id.account.sends.surplus import add_first_told, to_ranges
from pipeline.applications.by_id.fates import FieldFate, RecordFault
from pipeline.applications.by_id.match.fields import format_field_state
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, broadcast_rows
from pipeline.applications.by_id.match.sends.matching import OWN_ID
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_rows
from schemas.gold import Effect

FieldCounts = dict[tuple[str, int], int]
"""The records of one producer, by the state and the number of a field."""


class FieldStates(NamedTuple):
    """`rows` has the `state` of each record and `number` of a field. `counts` adds them up for each `reader`."""

    rows: DataFrame | None
    counts: Mapping[int, FieldCounts]


class ChangedField(NamedTuple):
    reader: int
    number: int
    field: str


def compare_fields(joined: JoinedRows, cases: Sequence[Case]) -> FieldStates:
    """A source may have deleted an earlier row with the same id. So a record is changed only if all its copies are."""
    counts: dict[int, FieldCounts] = defaultdict(dict)
    cases = [case for case in cases if case.match.entry.same]
    if not cases:
        return FieldStates(None, counts)
    joined = joined.select(list_readers(cases))
    readable = joined.records.where("is_readable AND hash_high IS NOT NULL")
    copies = add_first_told(joined, readable.join(joined.log_names, ["reader", "log"]))
    sides = unite(
        [
            copies.where("(offset < first_told) IS NOT TRUE").withColumn("is_send", F.lit(False)),
            joined.sends.select(*OWN_ID, "field_hashes").withColumn("is_send", F.lit(True)),
        ]
    )
    states = (
        format_field_state(
            number,
            over=f"(PARTITION BY {', '.join(OWN_ID)})",
            is_given="is_send",
            is_delivered="NOT is_send",
            may_lack_given="true",
        )
        for number in range(max(len(case.match.entry.same) for case in cases))
    )
    is_unproven = f"state = '{RecordFault.CHANGED}' AND NOT is_certain"
    rows = keep_rows(
        sides.selectExpr("*", f"array({', '.join(states)}) AS states")
        .where("NOT is_send")
        .selectExpr("*", "posexplode(states) AS (number, state)")
        .where("state IS NOT NULL")
        .selectExpr(
            *("reader", "topic", "partition", "offset", "number"),
            f"IF({is_unproven}, '{FieldFate.AMBIGUOUS}', state) AS state",
        )
    )
    for reader, state, number, count in rows.groupBy("reader", "state", "number").count().collect():
        counts[reader][state, number] = count
    return FieldStates(rows, counts)


def select_changed(
    joined: JoinedRows, states: FieldStates, fields: Sequence[ChangedField]
) -> DataFrame | None:
    """Returns `ranges.COLUMNS` for the records in which some fields differ."""
    if states.rows is None or not fields:
        return None
    changed = states.rows.where(F.col("state") == RecordFault.CHANGED.value)
    named = changed.join(broadcast_rows(joined.spark, ChangedField, fields), ["reader", "number"])
    return to_ranges(joined, named, Effect.CHANGED)
