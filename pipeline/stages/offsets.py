"""Replays `__consumer_offsets`."""

from __future__ import annotations

from pipeline.silver import offset_rows
from pipeline.silver.run import Run
from pipeline.silver.sorted_replay import write_replay
from schemas import silver


def replay_offsets(run: Run) -> None:
    """Replays `__consumer_offsets`."""
    write_replay(run, silver.COMMITTED_OFFSET, offset_rows.plan_replay(run))
