"""Notes which tables a run has compared, and what it can no longer vouch for because another table took their place.

A new table has no history of the former one. While Kafka has all records, the comparison checks it anyway. For the
records that have left Kafka, only the user knows whether their rows were copied.
"""

from collections.abc import Iterable, Iterator

from pipeline.applications.by_id.account.pipelines.awaited_records import Awaited
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.tables.older_rows import has_older_rows
from pipeline.applications.by_id.account.tables.table_zones import divide_log
from pipeline.applications.by_id.read.tables.table_history import has_gone_back
from pipeline.model.delivery import Delivery
from pipeline.model.keys import Partition


def add_identity(judgement: PipelineJudgement, rows: Iterable[Delivery]) -> Iterator[Delivery]:
    """Takes the rows of one pipeline. Each gets the same ids, former names and count."""
    windows = judgement.windows
    earlier = windows.earlier
    rows = list(rows)
    before = next(iter(earlier.all_inputs.values()), None)
    generation = before.table_generation if before else None
    count = before.former_table_record_count if before else None
    versions = before.table_versions if before else None
    if earlier.has_other_table or (versions and has_gone_back(windows.tables, versions)):
        unconfirmed = [_count_unconfirmed(judgement, row) for row in rows]
        total = sum(unconfirmed) + _count_early_arrivals(judgement)
        if total or (windows.entry.upserts and has_older_rows(windows)):
            generation, count = (generation or 0) + 1, total or None
        if windows.entry.compares_ids:
            rows = [
                row._replace(arrived_count=(row.arrived_count or 0) - own) if own else row
                for row, own in zip(rows, unconfirmed, strict=True)
            ]
    has_moved = earlier.former_key not in (None, windows.entry.key)
    for row in rows:
        yield row._replace(
            table_ids=list(earlier.table_ids) or None,
            table_generation=generation,
            former_table_record_count=count,
            former_names=list(earlier.former_key or ()) if has_moved else None,
        )


def _count_early_arrivals(judgement: PipelineJudgement) -> int:
    """By id, counts the records that had their rows before they were due, and have left Kafka since."""
    windows = judgement.windows
    count = 0
    for log in windows.inputs if windows.entry.compares_ids else ():
        if (row := windows.earlier.inputs.get(log.key)) and row.awaited_count is not None:
            offsets = range(row.due_offset or 0, row.end_offset or 0)
            arrived = Awaited(offsets, (row.pending_count or 0) - row.awaited_count)
            count += arrived.select(0, log.deleted_below).record_count
    return count


def _count_unconfirmed(judgement: PipelineJudgement, row: Delivery) -> int:
    """Counts the records that had arrived in the former table, and that this run calls neither arrived nor missing."""
    windows = judgement.windows
    key = Partition(row.topic or "", row.partition or 0)
    before = windows.earlier.inputs.get(key)
    if before is None or windows.entry.upserts:
        return 0
    if windows.entry.compares_ids:
        return (row.arrived_count or 0) - judgement.count_arrived(key)
    if (log := windows.logs.get(key)) is None:
        return 0
    newly_removed = max((row.removed_count or 0) - (before.removed_count or 0), 0)
    return max(divide_log(judgement, log).vanished_count - newly_removed, 0)
