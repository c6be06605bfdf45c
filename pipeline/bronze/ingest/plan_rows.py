"""Builds the bronze rows that are known from planning: checkpoints, leader epochs and unreadable paths."""

from collections.abc import Iterable, Iterator

import pyarrow as pa

from pipeline.bronze.ingest.entry import (
    WHOLE_LOG_DIR,
    EntryRows,
    RowOrigin,
    build_unreadable_row,
    join_entries,
    list_details,
)
from pipeline.bronze.inputs import metadata
from pipeline.bronze.inputs.inventory import LogDir, Plan, Replica, Skipped, compute_stable_id

PlanItem = LogDir | Replica | Skipped


def list_plan_items(plan: Plan) -> list[PlanItem]:
    """Returns the parts of a plan that become rows."""
    replicas = (
        replica for replica in plan.replicas if replica.leader_epochs and not replica.suffix
    )
    return [*plan.log_dirs, *replicas, *plan.unread]


def build_plan_batches(items: Iterable[PlanItem]) -> Iterator[pa.RecordBatch]:
    """Yields the rows of `list_plan_entries` as batches."""
    return join_entries(list_plan_entries(items))


def list_plan_entries(items: Iterable[PlanItem]) -> Iterator[EntryRows]:
    """Yields the rows of each file that the items stand for."""
    for item in items:
        if isinstance(item, LogDir):
            yield from _list_checkpoints(item)
        elif isinstance(item, Replica):
            yield _list_leader_epochs(item)
        else:
            row = build_unreadable_row(item.name, item.reason, item.detail, size_bytes=item.size)
            origin = RowOrigin(compute_stable_id(item.name), WHOLE_LOG_DIR)
            yield list_details(origin, "unreadable", [row])


def _list_checkpoints(log_dir: LogDir) -> Iterator[EntryRows]:
    checkpoints = {
        metadata.HIGH_WATERMARKS: log_dir.high_watermarks,
        metadata.LOG_STARTS: log_dir.log_starts,
        metadata.CLEANER_OFFSETS: log_dir.cleaner_offsets,
        metadata.RECOVERY_POINTS: log_dir.recovery_points,
    }
    for file_name, offsets in checkpoints.items():
        file = f"{log_dir.name}/{file_name}".removeprefix("./")
        common = {"file": file, "entry_kind": file_name}
        rows = [
            {**common, "topic": topic, "partition": partition, "offset": offset}
            for (topic, partition), offset in offsets.items()
        ]
        if rows:
            origin = RowOrigin(compute_stable_id(log_dir.copy, file), WHOLE_LOG_DIR)
            yield list_details(origin, "sidecar", rows)


def _list_leader_epochs(replica: Replica) -> EntryRows:
    file = f"{replica.name}/{metadata.LEADER_EPOCHS}".removeprefix("./")
    rows = [
        {"file": file, "entry_kind": "leader_epoch", "first_offset": start, "offset": epoch}
        for epoch, start in replica.leader_epochs
    ]
    origin = RowOrigin(compute_stable_id(replica.replica_id, file), replica.replica_id)
    return list_details(origin, "sidecar", rows)
