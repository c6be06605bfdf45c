"""Replays `__transaction_state`."""

from __future__ import annotations

from pipeline.silver import coordinator_rows
from pipeline.silver.run import Run
from pipeline.silver.sorted_replay import write_replay
from pipeline.storage.arrow_batches import limit_batch_bytes
from schemas import silver


def replay_coordinators(run: Run) -> None:
    """Replays `__transaction_state`."""
    with limit_batch_bytes(run.spark):
        write_replay(run, silver.COORDINATOR, coordinator_rows.plan_replay(run))
