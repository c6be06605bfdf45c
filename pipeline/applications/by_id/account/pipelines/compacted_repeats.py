"""Decides about the records in the compacted part of an input that have too many outputs.

The cleaner may have removed another record with the same id, and the further output may be of that one. But each
removed offset excuses only one record. If 4 records have two outputs, and the input has lost 1 offset, at least 3 are
repeated.
"""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.stand_ins import describe_shortfall
from pipeline.applications.by_id.fates import ComparisonSign, RecordFault
from pipeline.spark.unions import unite
from schemas.delivery import MissingCause


def find_compacted_repeats(judgement: PipelineJudgement, result: DataFrame) -> DataFrame | None:
    """Takes the pipeline's rows of the comparison, and returns `ranges.COLUMNS`."""
    windows = judgement.windows
    sign = ComparisonSign.COMPACTED_REPEAT
    if not judgement.count(sign) or judgement.has_shared_ids or windows.absent or judgement.doubt:
        return None
    excused_count = judgement.count_removed_inputs()
    is_exact = not (excused_count or judgement.has_stand_ins(sign))
    if windows.tables and not is_exact:
        # The repeats that an earlier run has found are among these, and keep their ranges.
        excused_count += sum(row.repeated_count or 0 for row in windows.earlier.inputs.values())
    input_count = sum(judgement.count(sign, log.key) for log in windows.inputs)
    if input_count <= excused_count:
        return None
    # A finding about a topic names the further outputs. Each repeated record has at least one.
    sides = [False, True] if windows.outputs else [False]
    repeats = result.where(F.col("fate") == sign.value)
    return unite(
        [
            describe_shortfall(
                windows.entry,
                repeats.where(F.col("is_output") == is_output),
                None if is_exact else MissingCause.BEYOND_COMPACTED,
                fault_count=input_count - excused_count,
                is_exact=is_exact,
                fault=RecordFault.REPEATED,
            )
            for is_output in sides
        ]
    )
