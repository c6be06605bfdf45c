"""Keeps the losses that earlier runs have found in a pipeline with output topics, until a run sees their output.

A run decides anew only about the records of which it has both sides whole. Before these, a record that is not found
missing may only have left the input. So its loss ends there only if the comparison calls it `InputFate.REPAIRED`.
`tables/missing_rows.py` does the same for tables.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.overlay import Zone, overlay
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.stand_ins import RANGE, describe_shortfall, label
from pipeline.applications.by_id.fates import FaultCandidate, InputFate, RecordFault
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.kept_rows import keep_records
from schemas.delivery import DELIVERY_RANGE, MissingCause

_IS_BEYOND_REMOVED = f"cause <=> '{MissingCause.BEYOND_REMOVED}'"
_IS_OF_UNPROVEN_LOSS = f"cause != '{MissingCause.BEYOND_REMOVED}'"
_SIZE = "last_offset - first_offset + 1"


def carry_losses(
    run: ActiveRun, judgement: PipelineJudgement, result: DataFrame
) -> DataFrame | None:
    """Takes the pipeline's rows of the comparison, and returns `ranges.COLUMNS`."""
    windows = judgement.windows
    if windows.tables or not windows.earlier.may_have_losses:
        return None
    stored = windows.earlier.read(run, windows.entry, DELIVERY_RANGE)
    is_lost = F.col("effect") == RecordFault.LOST.value
    # Release 1.3 stored no cause.
    cause = F.coalesce("cause", F.lit(MissingCause.NEVER_ARRIVED.value)).alias("cause")
    losses = stored.where(is_lost & ~F.expr(_IS_BEYOND_REMOVED))
    candidates = stored.where(F.col("effect") == FaultCandidate.LOST.value)
    repaired = result.where(F.col("fate") == InputFate.REPAIRED.value)
    layers: dict[str, DataFrame | Zone] = {
        "lost": losses.select(*RANGE, F.struct(cause, "is_exact").alias("note")),
        "candidate": candidates.where(_IS_BEYOND_REMOVED).select(RANGE),
        "unproven_candidate": candidates.where(_IS_OF_UNPROVEN_LOSS).select(RANGE),
        "repaired": repaired.select(*RANGE, F.struct("is_exact").alias("note")),
        "carried": {key: range(judgement.find_firm_start(key)) for key in windows.earlier.inputs},
    }
    pieces = keep_records(
        overlay(run.spark, layers).where("lost OR candidate OR unproven_candidate")
    )
    # A candidate may have had an output all along. It then looks repaired once the other record with its id is gone.
    is_left = "carried AND NOT (repaired AND repaired_note.is_exact)"
    parts = [
        pieces.where(f"lost AND {is_left} AND NOT (repaired AND lost_note.is_exact)").select(
            F.lit(windows.entry.name).alias("group_id"),
            F.lit(windows.entry.output_name).alias("output"),
            F.lit(RecordFault.LOST.value).alias("effect"),
            F.expr("string(NULL) AS operations"),
            F.expr("int(NULL) AS topic_generation"),
            F.expr("string(NULL) AS field"),
            "lost_note.*",
            *RANGE,
        ),
        label(
            windows.entry,
            pieces.where(f"unproven_candidate AND {is_left}"),
            FaultCandidate.LOST,
            MissingCause.MAYBE_OUTPUT_REMOVED,
            is_exact=False,
        ),
    ]
    # Each candidate that has arrived, or is decided anew, may have been one of the lost records.
    stand_ins = stored.where(is_lost & F.expr(_IS_BEYOND_REMOVED)).selectExpr(f"{_SIZE} AS size")
    ended = pieces.where(f"candidate AND NOT ({is_left})").selectExpr(f"-({_SIZE}) AS size")
    ((lost_count,),) = stand_ins.union(ended).agg(F.sum("size")).collect()
    # The other candidates stay even without a stand-in, because the wrong ones may have been written.
    parts.append(
        describe_shortfall(
            windows.entry,
            pieces.where(f"candidate AND {is_left}"),
            MissingCause.BEYOND_REMOVED,
            fault_count=max(lost_count or 0, 0),
            is_exact=False,
        )
    )
    return unite([part.select(ranges.COLUMNS) for part in parts])
