"""Replays the group coordinators."""

import pyarrow as pa

from pipeline.model.query import Span
from pipeline.silver.offsets.nightly import NightlyOffsetsReplay
from pipeline.silver.offsets.offset_rows import SOURCES, CommittedOffsetReplay
from pipeline.silver.offsets.offset_summary import OFFSETS
from pipeline.silver.offsets.offsets_logs import describe_offsets_logs
from pipeline.silver.run import ActiveRun
from pipeline.silver.stateful import locate_logs, pack_night, replay_logs
from pipeline.silver.summaries import add_summary
from schemas import groups, silver
from schemas.nights import GROUP_STATE


def replay_offsets(run: ActiveRun) -> None:
    """Replays `bronze.offset_commit` with the markers and group records, for each partition of `__consumer_offsets`."""
    logs = describe_offsets_logs(run.to_facts())
    replicas = {
        replica.replica_id: replica for replica in run.replicas if replica.replica_id in logs
    }
    night = pack_night(run.night)
    patience_ms = run.coverage.tolerances.patience_ms

    def start(replica_id: int, _: pa.Table) -> CommittedOffsetReplay:
        if night is None:
            return CommittedOffsetReplay(replicas[replica_id], logs[replica_id])
        return NightlyOffsetsReplay(replicas[replica_id], logs[replica_id], night, patience_ms)

    replayed = replay_logs(
        locate_logs(run, SOURCES, replicas),
        start,
        initial_state=run.read_previous(GROUP_STATE, Span.BEFORE_HOLE),
        state_table=GROUP_STATE if night else None,
    )
    run.write_all(
        add_summary(replayed, OFFSETS),
        silver.COMMITTED_OFFSET,
        silver.OFFSET_SUMMARY,
        *groups.TABLES,
        *run.list_state_tables(GROUP_STATE),
    )
