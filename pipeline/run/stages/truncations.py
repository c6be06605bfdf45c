"""Compares each log with what earlier runs have read of it.

It reads `silver.log_outline` of the previous run, and writes that table and `silver.truncation`. Only after a
truncation does it run a Spark job, which reads the bronze tables of earlier runs.
"""

from collections.abc import Sequence
from operator import attrgetter

from pyspark.sql import DataFrame

from pipeline.model.grouping import group_values
from pipeline.model.query import Span, build_row
from pipeline.run.nights.earlier_logs import locate_batches, recall_outlines
from pipeline.silver import lost_records
from pipeline.silver.lost_records import StoredPart
from pipeline.silver.run import ActiveRun
from pipeline.silver.truncations import Divergence, LostRange, compare_outlines
from pipeline.storage.parquet import RUN
from pipeline.storage.tables.job_names import name_subject
from pipeline.storage.tables.spark_reader import format_replica_filter, make_local_frame, to_frame
from schemas import bronze
from schemas.table import Table
from schemas.truncations import LOG_OUTLINE, TRUNCATION


def find_truncations(run: ActiveRun) -> None:
    """Writes both tables."""
    known = recall_outlines(run.output, run.earlier_runs)
    divergences, outlines = compare_outlines(run.to_facts(), run.run_id, known)
    parts, unstored = locate_batches(run.output, run.earlier_runs, divergences)
    stored = _read_losses(run, divergences, parts) if parts else {}
    truncations = []
    for number, divergence in enumerate(divergences):
        losses = [
            *stored.get(number, ()),
            *lost_records.describe_unstored(divergence, unstored.get(number, ())),
        ]
        truncations.append(divergence.to_row(sorted(losses, key=attrgetter("first_offset"))))
    run.write_rows(truncations, TRUNCATION)
    run.write_rows(outlines, LOG_OUTLINE)


def _read_losses(
    run: ActiveRun, divergences: Sequence[Divergence], parts: Sequence[StoredPart]
) -> dict[int, list[LostRange]]:
    """Returns the lost ranges by the position of their divergence."""

    def read_earlier(table: Table) -> DataFrame:
        run_ids = sorted({part.run_id for part in parts})
        scan = run.tables.scan_runs(table, run_ids, [RUN, *table.names])
        replica_ids = {part.replica_id for part in parts}
        return to_frame(run.spark, scan, replica_ids).where(format_replica_filter(replica_ids))

    logs = [
        (number, row.present.replica.replica_id, row.offset, row.earlier.high_watermark)
        for number, row in enumerate(divergences)
    ]
    truncated_ids = {row.present.replica.replica_id for row in divergences}
    ranges = lost_records.derive_lost_ranges(
        entries=lost_records.unite_entries(
            batch=read_earlier(bronze.BATCH),
            txn_state=read_earlier(bronze.TXN_STATE),
            offset_commit=read_earlier(bronze.OFFSET_COMMIT),
            group_metadata=read_earlier(bronze.GROUP_METADATA),
        ),
        parts=make_local_frame(run.spark, parts, lost_records.PARTS),
        present_batch=run.read_replicas(bronze.BATCH, truncated_ids, span=Span.NIGHTS),
        logs=make_local_frame(run.spark, logs, lost_records.TRUNCATED_LOGS),
    )
    with name_subject("finding truncated records"):
        rows = ranges.toArrow().to_pylist()
    return group_values((row["number"], build_row(LostRange, row)) for row in rows)
