"""Replays the transaction coordinators.

It reads `bronze.txn_state`, and writes the steps and the transactions of each id, and the owner of each producer id.
The rules are in `pipeline/replay/coordinator/state_machine.py`. The next stage is `producers.py`.
"""

import pyarrow as pa

from pipeline.bronze.coverage.read_ranges import list_coordinator_logs
from pipeline.silver.coordinators.coordinator_rows import SOURCES, CoordinatorReplay
from pipeline.silver.coordinators.nightly import NightlyCoordinatorReplay
from pipeline.silver.run import ActiveRun
from pipeline.silver.stateful import locate_logs, pack_night, replay_logs
from schemas import silver
from schemas.nights import COORDINATOR_STATE


def replay_coordinators(run: ActiveRun) -> None:
    """Replays `bronze.txn_state`, one partition of `__transaction_state` at a time, as its coordinator loads it."""
    logs = list_coordinator_logs(run.replicas, run.counts)
    night = pack_night(run.night)
    written = (silver.COORDINATOR_STEP, silver.TRANSACTION, silver.OWNER)

    def start(replica_id: int, _: pa.Table) -> CoordinatorReplay:
        if night is None:
            return CoordinatorReplay(logs[replica_id])
        return NightlyCoordinatorReplay(logs[replica_id], night, night.logs[replica_id])

    replayed = replay_logs(
        locate_logs(run, SOURCES, logs),
        start,
        initial_state=run.read_previous(COORDINATOR_STATE),
        state_table=COORDINATOR_STATE if night else None,
    )
    run.write_all(replayed, *written, *run.list_state_tables(COORDINATOR_STATE))
