"""Replays the producers of each data partition, and matches their markers to the coordinators' transactions.

Two of the four faults are found here. `pipeline/silver/producers/partitions.py` replays each partition, and stores
which open records hang in `silver.partition_txn`. Then the window functions of `sequence_windows.py` store repeated
sequences in `silver.sequence_event`. Records that came again in a new epoch go to `silver.epoch_overlap`. The stage
`findings.py` reports them all.
"""

from functools import partial, reduce

from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.bronze.ingest.shares import pack_shares
from pipeline.model.query import Span
from pipeline.silver.producers import content_repeats, listed_transactions, sequence_events
from pipeline.silver.producers.earlier_rows import (
    carry_sequence_events,
    limit_to_kept_rows,
    read_earlier_expected,
    select_new_events,
)
from pipeline.silver.producers.epoch_overlaps import find_overlaps
from pipeline.silver.producers.nightly import NightlyPartitionReplay, is_unchanged
from pipeline.silver.producers.overlap_records import compare_overlaps
from pipeline.silver.producers.partition_summary import PARTITION_TXNS
from pipeline.silver.producers.partitions import (
    PRODUCERS,
    REPLICAS,
    SOURCES,
    PartitionReplay,
    describe_partitions,
    find_owners,
)
from pipeline.silver.record_reader import make_hash_key
from pipeline.silver.run import ActiveRun
from pipeline.silver.stateful import locate_logs, pack_night, replay_logs
from pipeline.silver.summaries import add_summary
from pipeline.spark.tasks import SparkTasks
from pipeline.storage.nodes import watch_task
from pipeline.storage.tables.spark_reader import make_local_frame, map_scans
from schemas import bronze, silver
from schemas.nights import PRODUCER_STATE

_MAX_BROADCAST_ROWS = 500_000


def replay_producers(run: ActiveRun) -> None:
    """Replays `bronze.batch`. This needs the tables of the coordinators, and `silver.replica`."""
    replay_partitions(run)
    _find_sequence_events(run)
    _compare_new_epochs(run)
    _find_repeated_contents(run)


def replay_partitions(run: ActiveRun) -> None:
    """Brings the batches, the owners of the producers and the expected markers of each partition together."""
    partitions = describe_partitions(run.to_facts())
    replicas = make_local_frame(run.spark, partitions.list_replicas(), REPLICAS)
    restored = make_local_frame(run.spark, partitions.list_restored_producers(), PRODUCERS)
    if (state := run.read_previous(PRODUCER_STATE)) is not None:
        restored = restored.union(state.selectExpr("replica_id", "explode(producer_ids)"))
    owners = find_owners(
        batch=run.read_replicas(
            bronze.BATCH_SUMMARY, partitions.keys, ("replica_id", "producer_id")
        ),
        restored=restored,
        owner=run.read(silver.OWNER),
        replicas=replicas,
    )
    expected = map_scans(
        run.spark,
        listed_transactions.combine_by_partition,
        run.tables.scan(silver.TRANSACTION, Span.RUN, listed_transactions.TRANSACTION_COLUMNS),
        ddl=listed_transactions.COMBINED,
    )
    expected = listed_transactions.address_to_replicas(expected, replicas)
    if (earlier := read_earlier_expected(run, partitions)) is not None:
        expected = expected.unionByName(earlier)
    packed = partitions.pack()
    night = pack_night(run.night)
    replayed = replay_logs(
        locate_logs(run, SOURCES, partitions.keys),
        partial(NightlyPartitionReplay, packed, night)
        if night
        else partial(PartitionReplay, packed),
        attached=expected.unionByName(owners, allowMissingColumns=True),
        initial_state=state,
        state_table=PRODUCER_STATE if night else None,
        is_unchanged=partial(is_unchanged, packed, night) if night else None,
    )
    run.write_all(
        add_summary(replayed, PARTITION_TXNS),
        silver.PARTITION_TXN,
        silver.PARTITION_SUMMARY,
        silver.TRANSACTION_PARTITION,
        silver.LSO,
        silver.PRODUCER_EPOCH,
        *run.list_state_tables(PRODUCER_STATE),
    )


def _find_sequence_events(run: ActiveRun) -> None:
    """Runs the window functions for sequences and epochs, on the producers that have a new irregular step."""
    parts = [] if (carried := carry_sequence_events(run)) is None else [carried]
    if counts := sequence_events.count_irregular_txns(run.to_facts()):
        overlaps = list(run.ingested.keep_from.items())
        events = sequence_events.derive_sequence_event(
            batch=run.read_replicas(bronze.BATCH, counts, span=Span.NIGHTS),
            partition_txn=run.read_replicas(silver.PARTITION_TXN, counts),
            replica=limit_to_kept_rows(run, run.read(silver.REPLICA)),
            overlaps=make_local_frame(run.spark, overlaps, sequence_events.OVERLAPS),
            join_hint="broadcast" if sum(counts.values()) <= _MAX_BROADCAST_ROWS else "merge",
        )
        parts.append(select_new_events(run, events).select(*silver.SEQUENCE_EVENT.names))
    if parts:
        run.write(reduce(lambda old, new: old.union(new), parts), silver.SEQUENCE_EVENT)
    else:
        run.write_rows([], silver.SEQUENCE_EVENT)


def _compare_new_epochs(run: ActiveRun) -> None:
    """Reads the few records with which a producer may have repeated the end of an earlier epoch."""
    overlaps = find_overlaps(run)
    rows = compare_overlaps(run, overlaps, SparkTasks(run.spark)) if overlaps else []
    run.write_rows(rows, silver.EPOCH_OVERLAP)


def _find_repeated_contents(run: ActiveRun) -> None:
    """For `deep: true`, reads the log files again and compares hashes of the committed records."""
    if not run.config.deep or not (shares := content_repeats.divide_files(run)):
        run.write_rows([], silver.CONTENT_REPEAT)
        return
    partition_txn = run.tables.scan(silver.PARTITION_TXN, columns=content_repeats.TXN_COLUMNS)
    hashes = pack_shares(run.spark, shares).mapInArrow(
        watch_task(partial(content_repeats.hash_files, make_hash_key(), partition_txn)),
        from_arrow_schema(content_repeats.HASHES),
    )
    ordered = hashes.repartition("replica_id", "digest").sortWithinPartitions(
        *content_repeats.ORDER
    )
    run.write(ordered, silver.CONTENT_REPEAT, content_repeats.compare_hashes)
