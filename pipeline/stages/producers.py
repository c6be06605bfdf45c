"""Replays the producers of each data partition, and matches their markers to the coordinators' transactions."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from pipeline.silver import expected_markers
from pipeline.silver.content_repeats import write_repeats
from pipeline.silver.lso import derive_lso
from pipeline.silver.partitions import (
    PRODUCERS,
    REPLICAS,
    SOURCES,
    PartitionReplay,
    Partitions,
    find_owners,
)
from pipeline.silver.producer_epoch import derive_producer_epoch
from pipeline.silver.run import Run
from pipeline.silver.sequence_events import write_events
from pipeline.silver.stateful import map_groups_with_state, map_pieces, read_logs
from pipeline.storage.tables import make_local_frame
from schemas import bronze, silver


def replay_producers(run: Run) -> None:
    """Replays `bronze.batch`. This needs the tables of the coordinators, and `silver.replica`."""
    replay_partitions(run)
    txns = run.read(silver.PARTITION_TXN)
    with ThreadPoolExecutor() as pool:
        jobs = [
            pool.submit(run.write, derive_lso(txns), silver.LSO),
            pool.submit(run.write, derive_producer_epoch(txns), silver.PRODUCER_EPOCH),
            pool.submit(write_events, run),
            pool.submit(write_repeats, run),
        ]
    for job in jobs:
        job.result()


def replay_partitions(run: Run) -> None:
    """Brings the batches, the owners of the producers and the expected markers of each partition together."""
    partitions = Partitions(run.to_facts())
    replicas = make_local_frame(run.spark, partitions.list_replicas(), REPLICAS)
    owners = find_owners(
        batch=run.read(bronze.BATCH, ("replica_id", "producer_id")),
        restored=make_local_frame(run.spark, partitions.list_restored_producers(), PRODUCERS),
        owner=run.read(silver.OWNER),
        replicas=replicas,
    )
    expected = map_pieces(
        run,
        silver.TRANSACTION,
        expected_markers.TRANSACTION_COLUMNS,
        expected_markers.combine_by_partition,
        expected_markers.COMBINED,
    )
    expected = expected_markers.address_to_replicas(expected, replicas)
    replayed = map_groups_with_state(
        read_logs(run, SOURCES, partitions.keys),
        partial(PartitionReplay, partitions),
        attached=expected.unionByName(owners, allowMissingColumns=True),
    )
    run.write_all(replayed, silver.PARTITION_TXN, silver.TRANSACTION_PARTITION)
