"""Stores a fault of which only the least number is known.

If 20 of 21 records are lost, all 21 are *candidates*, and any 20 of them are *stand-ins*, which only serve the count.
"""

from collections.abc import Mapping

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.fates import CANDIDATES, FaultCandidate, RecordFault
from pipeline.model.keys import Partition
from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import FOLLOWED_CAUSES, MissingCause

RANGE = ["topic", "partition", "first_offset", "last_offset"]


def split_count(count: int, candidate_counts: Mapping[Partition, int]) -> dict[Partition, int]:
    """Returns how many stand-ins `describe_shortfall` takes from each partition."""
    counts = {}
    for key in sorted(candidate_counts):
        counts[key] = min(count, candidate_counts[key])
        count -= counts[key]
    return counts


def describe_shortfall(
    entry: DeclaredApplication,
    candidates: DataFrame,
    cause: MissingCause | None,
    *,
    fault_count: int,
    is_exact: bool,
    fault: RecordFault = RecordFault.LOST,
    further_candidates: DataFrame | None = None,
) -> DataFrame:
    """Takes the columns of `RANGE`, and returns `ranges.COLUMNS`."""
    candidates = candidates.select(RANGE)
    is_proven = cause is MissingCause.BEYOND_REMOVED
    if is_exact:
        cause = MissingCause.NEVER_ARRIVED if is_proven else cause
        return label(entry, candidates, fault, cause, is_exact=True)
    size = "last_offset - first_offset + 1"
    in_order = "PARTITION BY group_id ORDER BY topic, partition, first_offset"
    stand_ins = (
        label(entry, candidates, fault, cause, is_exact=False)
        .withColumn("excess", F.expr(f"sum({size}) OVER ({in_order}) - {fault_count:d}"))
        .withColumn("last_offset", F.expr("last_offset - greatest(excess, 0)"))
        .where("first_offset <= last_offset")
        .select(ranges.COLUMNS)
    )
    if further_candidates is not None:
        candidates = candidates.union(further_candidates.select(RANGE))
    of_candidates = cause if cause in FOLLOWED_CAUSES else None
    return stand_ins.union(
        label(entry, candidates, CANDIDATES[fault], of_candidates, is_exact=False)
    )


def label(
    entry: DeclaredApplication,
    spans: DataFrame,
    effect: RecordFault | FaultCandidate,
    cause: MissingCause | None,
    *,
    is_exact: bool,
) -> DataFrame:
    """Completes the columns of `RANGE` to `ranges.COLUMNS`."""
    columns = {
        "group_id": F.lit(entry.name),
        "output": F.lit(entry.output_name),
        "effect": F.lit(effect.value),
        "cause": F.lit(cause and cause.value).cast("string"),
        "operations": F.expr("string(NULL)"),
        "topic_generation": F.expr("int(NULL)"),
        "field": F.expr("string(NULL)"),
        "is_exact": F.lit(is_exact),
    }
    return spans.withColumns(columns).select(ranges.COLUMNS)
