"""Replays the data partitions. It needs the tables of the coordinators, and `silver.replica`."""

from __future__ import annotations

from pipeline.silver import partitions
from pipeline.silver.content_repeats import write_repeats
from pipeline.silver.run import Run
from pipeline.silver.sequence_events import write_events
from pipeline.silver.sorted_replay import write_replay
from pipeline.silver.views import DERIVED
from schemas import silver


def replay_producers(run: Run) -> None:
    """Replays the data partitions. It needs the tables of the coordinators, and `silver.replica`."""
    write_replay(run, silver.PARTITION_HISTORY, partitions.plan_replay(run))
    for table, derive in DERIVED.items():
        run.write(derive(run.read(silver.PARTITION_TXN)), table)
    write_events(run)
    write_repeats(run)
