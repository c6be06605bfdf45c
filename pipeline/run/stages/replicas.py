"""Compares each replica with the one that is replayed."""

from pipeline.silver.replica_comparison import PAIRS, derive_replica_comparison, find_unequal
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas import bronze, silver


def compare_replicas(run: ActiveRun) -> None:
    """Compares digests of all replicas in one aggregate, and then the rows of those that differ."""
    if not (pairs := find_unequal(run.replicas, run.ingested.segments, run.select, run.night)):
        run.write_rows([], silver.REPLICA_COMPARISON)
        return
    paired_ids = {
        replica_id for pair in pairs for replica_id in (pair.replica_id, pair.replayed_id)
    }
    compared = derive_replica_comparison(
        batch=run.read_replicas(bronze.BATCH, paired_ids),
        txn_state=run.read_replicas(bronze.TXN_STATE, paired_ids),
        offset_commit=run.read_replicas(bronze.OFFSET_COMMIT, paired_ids),
        pairs=make_local_frame(run.spark, pairs, PAIRS),
    )
    run.write(compared, silver.REPLICA_COMPARISON)
