"""Counts the rows that an overwrite or a RESTORE has removed after their records had left Kafka.

With `by` or `upserts`, only the records say which rows a table needs. Without them, the table can still be compared
with its own older versions. That gives a number of rows, but no ranges of offsets.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.fates import RecordFault
from pipeline.applications.by_id.match.comparison import compare
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.read.tables.table_history import (
    MAX_VERSIONS,
    Removal,
    describe_removals,
    read_history,
)
from pipeline.applications.by_id.read.tables.tables import WrongTable, hash_rows
from pipeline.earlier_releases.stored_causes import has_outdated_causes, is_replacement_refuted
from pipeline.model.delivery import Delivery
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_rows


class OlderRows(NamedTuple):
    """The rows that all runs have found removed in this way. `silver.delivery` explains the attributes."""

    row_count: int = 0
    operations: str | None = None
    is_proven: bool = False

    def add_to(self, row: Delivery) -> Delivery:
        return row._replace(
            older_rows_removed=self.row_count,
            older_rows_operations=self.operations,
            is_older_removal_proven=self.is_proven,
        )


def check_older_rows(
    run: ActiveRun, judgement: PipelineJudgement, hash_key: bytes
) -> OlderRows | None:
    """Returns None if the comparison itself would notice any removal. Raises `WrongTable`."""
    windows = judgement.windows
    earlier = _recall(windows)
    if not (earlier or has_older_rows(windows)):
        return None
    total = earlier or OlderRows()
    versions = windows.earlier.decided_versions
    has_foreign_ids = windows.entry.compares_ids and not judgement.is_only_writer
    if versions is None or judgement.doubt or has_foreign_ids or windows.earlier.has_other_table:
        return total
    is_outdated = any(map(has_outdated_causes, windows.earlier.all_inputs.values()))
    if is_outdated and is_replacement_refuted(
        total.operations or "", read_history(windows.tables, None), versions
    ):
        total = OlderRows()
    history = read_history(windows.tables, versions, is_upserted=windows.entry.upserts)
    for series in list(_list_series(history.removals))[:MAX_VERSIONS]:
        try:
            if windows.entry.compares_ids:
                count = _count_ids(run, windows, series, hash_key)
            else:
                count = _count_keys(windows, series)
        except WrongTable:
            continue  # VACUUM has deleted its files. The detector says that older rows are only partly checked.
        is_proven = not _may_have_unseen_tombstones(windows)
        if count:
            total = OlderRows(
                row_count=total.row_count + count,
                operations=describe_removals(series, windows.tables),
                is_proven=total.is_proven or is_proven,
            )
    return total


def _recall(windows: PipelineWindows) -> OlderRows | None:
    stored = (
        OlderRows(count, row.older_rows_operations, bool(row.is_older_removal_proven))
        for row in windows.earlier.all_inputs.values()
        if (count := row.older_rows_removed) is not None
    )
    return max(stored, key=attrgetter("row_count"), default=None)


def has_older_rows(windows: PipelineWindows) -> bool:
    """Whether records have left Kafka that the pipeline had read by an earlier run."""
    entry = windows.entry
    if not (windows.tables and (entry.by or entry.upserts)):
        return False
    return any(
        (row.start_offset or 0) < (log.readable_start if entry.upserts else log.start)
        for log in windows.inputs
        if (row := windows.earlier.inputs.get(log.key))
    )


def _list_series(removals: Sequence[Removal]) -> Iterator[list[Removal]]:
    """Yields the replacements of each table, oldest first. Those without a DELETE between them come together."""
    by_kind = groupby(sorted(removals), attrgetter("table_number", "is_replacement"))
    for (_, is_replacement), series in by_kind:
        if is_replacement:
            yield list(series)


def _count_ids(
    run: ActiveRun, windows: PipelineWindows, series: Sequence[Removal], hash_key: bytes
) -> int:
    number = series[0].table_number
    before = windows.open_version(number, series[0].version - 1)
    after = windows.open_version(number, series[-1].version)
    request = windows.make_request(is_whole=True)
    assert request.row_hashes is not None
    kept = hash_rows(after, hash_key).union(request.row_hashes)
    # Only the present rows have the fields of `same`.
    kept = kept.withColumn("field_hashes", F.expr("cast(NULL AS array<bigint>)"))
    removed = keep_rows(hash_rows(before, hash_key).subtract(kept))
    if removed.isEmpty():
        return 0
    # `explain_missing_rows` names those that still have a record. A record that `where` excludes needs no row.
    result = compare(run, [request._replace(row_hashes=removed, needs=None)], hash_key)
    without_record = result.where(F.col("fate") == RecordFault.UNEXPECTED.value)
    return int(without_record.agg(F.sum("record_count")).collect()[0][0] or 0)


def _count_keys(windows: PipelineWindows, series: Sequence[Removal]) -> int:
    """Counts the keys without a record that have lost their row, or have gone back to an older one."""
    has_offsets = windows.entry.has_offset_columns
    age, present_age = ("offset", "row_offset") if has_offsets else ("version", "row_rank")

    def read(version: int) -> DataFrame:
        tables = windows.open_version(series[0].table_number, version)
        rows = windows.read_offsets(tables).keyed_rows
        assert rows is not None
        if has_offsets:
            rows = rows.where("offset IS NOT NULL")
        return rows.where("key IS NOT NULL").selectExpr("key", f"{age} AS age")

    assert windows.selection
    assert windows.selection.keys is not None
    present = windows.selection.keys.selectExpr("key", f"if(has_record, NULL, {present_age})")
    remaining_rows = read(series[-1].version).union(present).toDF("kept_key", "kept_age")
    is_kept = F.expr("key = kept_key AND (kept_age < age) IS NOT TRUE")
    removed = read(series[0].version - 1).join(remaining_rows, is_kept, "left_anti")
    return removed.select("key").distinct().count()


def _may_have_unseen_tombstones(windows: PipelineWindows) -> bool:
    """A job may apply its upserts by writing the whole table again."""
    entry = windows.entry
    if not entry.upserts or entry.tombstones == "ignore":
        return False
    has_gap = any(log.start > windows.earlier.get_due_offset(log) for log in windows.inputs)
    return bool(has_gap or windows.absent or windows.list_outrun_logs())
