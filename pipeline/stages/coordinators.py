"""Replays the transaction coordinators."""

from __future__ import annotations

from pipeline.coverage.read_ranges import list_coordinator_logs
from pipeline.silver.coordinator_rows import SOURCES, CoordinatorReplay
from pipeline.silver.run import Run
from pipeline.silver.stateful import map_groups_with_state, read_logs
from schemas import silver


def replay_coordinators(run: Run) -> None:
    """Replays `bronze.txn_state`, one partition of `__transaction_state` at a time, as its coordinator loads it."""
    logs = list_coordinator_logs(run.replicas, run.counts)
    records = read_logs(run, SOURCES, logs)
    replayed = map_groups_with_state(
        records, lambda replica_id, _: CoordinatorReplay(logs[replica_id])
    )
    run.write_all(replayed, silver.COORDINATOR_STEP, silver.TRANSACTION, silver.OWNER)
