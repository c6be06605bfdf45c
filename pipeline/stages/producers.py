"""Replays the producers of each data partition, and matches their markers to the coordinators' transactions."""

from __future__ import annotations

from functools import partial

from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.silver import content_repeats, expected_markers, sequence_events
from pipeline.silver.partitions import (
    PRODUCERS,
    REPLICAS,
    SOURCES,
    PartitionReplay,
    Partitions,
    find_owners,
)
from pipeline.silver.record_reader import make_hash_key
from pipeline.silver.run import Run
from pipeline.silver.stateful import map_groups_with_state, map_pieces, read_logs
from pipeline.storage import stored
from pipeline.storage.queries import format_replica_filter
from pipeline.storage.tables import make_local_frame
from schemas import bronze, silver

_MAX_BROADCAST_ROWS = 500_000


def replay_producers(run: Run) -> None:
    """Replays `bronze.batch`. This needs the tables of the coordinators, and `silver.replica`."""
    replay_partitions(run)
    _find_sequence_events(run)
    _find_repeated_contents(run)


def replay_partitions(run: Run) -> None:
    """Brings the batches, the owners of the producers and the expected markers of each partition together."""
    partitions = Partitions(run.to_facts())
    replicas = make_local_frame(run.spark, partitions.list_replicas(), REPLICAS)
    is_replayed = format_replica_filter(partitions.keys)
    owners = find_owners(
        batch=run.read(bronze.BATCH, ("replica_id", "producer_id")).where(is_replayed),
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
    run.write_all(
        replayed,
        silver.PARTITION_TXN,
        silver.TRANSACTION_PARTITION,
        silver.LSO,
        silver.PRODUCER_EPOCH,
    )


def _find_sequence_events(run: Run) -> None:
    """Runs the window functions for sequences and epochs, on the producers that have an irregular step."""
    if not (counts := sequence_events.count_irregular_txns(run.select)):
        stored.replace_rows([], silver.SEQUENCE_EVENT, run.output, run.run_id)
        return
    overlaps = list(run.ingested.keep_from.items())
    events = sequence_events.derive_sequence_event(
        batch=run.read(bronze.BATCH).where(format_replica_filter(counts)),
        partition_txn=run.read(silver.PARTITION_TXN),
        replica=run.read(silver.REPLICA),
        overlaps=make_local_frame(run.spark, overlaps, sequence_events.OVERLAPS),
        join_hint="broadcast" if sum(counts.values()) <= _MAX_BROADCAST_ROWS else "merge",
    )
    run.write(events, silver.SEQUENCE_EVENT)


def _find_repeated_contents(run: Run) -> None:
    """For `deep: true`, reads the log files again and compares hashes of the committed records."""
    if not run.config.deep or not (files := content_repeats.divide_files(run)):
        stored.replace_rows([], silver.CONTENT_REPEAT, run.output, run.run_id)
        return
    commits = content_repeats.sort_commits(
        partition_txn=run.read(silver.PARTITION_TXN, content_repeats.TXN_COLUMNS),
        files=make_local_frame(run.spark, files, content_repeats.FILES),
        task_count=files[-1][0] + 1,
    )
    hashes = commits.mapInArrow(
        partial(content_repeats.hash_files, make_hash_key()),
        from_arrow_schema(content_repeats.HASHES),
    )
    ordered = hashes.repartition("replica_id", "digest").sortWithinPartitions(
        *content_repeats.ORDER
    )
    run.write(ordered, silver.CONTENT_REPEAT, content_repeats.compare_hashes)
