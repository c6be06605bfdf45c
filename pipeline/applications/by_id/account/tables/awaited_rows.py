"""Decides about the records that waited for a table with offsets, and that retention has deleted since.

For example, the earlier run had 20 pending records at offsets 30 to 53, and the table now has 3 rows for these offsets.
Then 17 records are missing. `missing_rows.py` names them exactly if it can tell which offsets need a row. This module
has the other cases, such as a pipeline with `where`.
"""

from collections.abc import Iterator

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.overlay import Zone, overlay
from pipeline.applications.by_id.account.pipelines.awaited_records import Awaited, choose_cause
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.stand_ins import describe_shortfall
from pipeline.applications.by_id.account.tables.table_zones import divide_log
from pipeline.applications.by_id.read.tables.offsets import list_held_ranges
from pipeline.model.keys import Partition
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_records


def find_unkept_rows(run: ActiveRun, judgement: PipelineJudgement) -> DataFrame | None:
    """Returns `ranges.COLUMNS`. It starts no Spark job unless pending records have left Kafka."""
    windows = judgement.windows
    entry = windows.entry
    owes_rows = entry.outputs_per_input.min and not entry.upserts and entry.deletes != "allowed"
    if not (windows.offsets and owes_rows):
        return None
    expired = dict(_list_expired(judgement))
    if not expired or judgement.doubt:
        return None
    layers: dict[str, DataFrame | Zone] = {
        "expired": {key: own.offsets for key, own in expired.items()},
        "held": list_held_ranges(windows.offsets.blocks, entry.outputs_per_input.min),
    }
    gaps = keep_records(overlay(run.spark, layers).where("expired AND NOT held"))
    ((gap_count,),) = gaps.agg(F.expr("coalesce(sum(last_offset - first_offset + 1), 0)")).collect()
    other_count = sum(len(own.offsets) - own.record_count for own in expired.values())
    lost_count = gap_count - other_count - sum(log.end for log in windows.letter_logs)
    if lost_count <= 0:
        return None
    cause = choose_cause(judgement, expired)
    return describe_shortfall(
        entry, gaps, cause, fault_count=lost_count, is_exact=lost_count == gap_count
    )


def _list_expired(judgement: PipelineJudgement) -> Iterator[tuple[Partition, Awaited]]:
    """Yields the records that were pending in the earlier run, and that the pipeline has passed since."""
    windows = judgement.windows
    for log in windows.inputs:
        row, start = windows.earlier.inputs.get(log.key), windows.find_start(log)
        if row is None or start is None:
            continue
        zones = divide_log(judgement, log)
        pending = Awaited(range(row.due_offset or 0, row.end_offset or 0), row.pending_count or 0)
        stop = min(log.deleted_below, windows.timeline.find_passed(log))
        expired = pending.select(start, stop)
        if expired.record_count and not (zones.once_pending or zones.records):
            yield log.key, expired
