"""Replays the group coordinators."""

from __future__ import annotations

from pipeline.silver.offset_rows import SOURCES, CommittedOffsetReplay, describe_offsets_logs
from pipeline.silver.run import Run
from pipeline.silver.stateful import map_groups_with_state, read_logs
from schemas import silver


def replay_offsets(run: Run) -> None:
    """Replays `bronze.offset_commit` with the markers and group records, for each partition of `__consumer_offsets`."""
    logs = describe_offsets_logs(run.plan, run.replicas)
    replicas = {
        replica.replica_id: replica for replica in run.replicas if replica.replica_id in logs
    }
    entries = read_logs(run, SOURCES, replicas)
    replayed = map_groups_with_state(
        entries, lambda replica_id, _: CommittedOffsetReplay(replicas[replica_id], logs[replica_id])
    )
    run.write_all(replayed, silver.COMMITTED_OFFSET)
