"""Adds the visit of a fetched copy, and the order of its requests, to the coverage of its partitions."""

from collections import defaultdict
from collections.abc import Iterable

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import Plan
from pipeline.replay.log_coverage import Coverage, PartitionVisit, ProducerState
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from pipeline.wire.sidecars.visit_file import OpenTransaction, Visit
from schemas.codes import TXN_TOPIC


def find_visits(plan: Plan) -> dict[int, Visit]:
    """Returns the visit of each copy whose brokers all come from one fetch."""
    visits = {log_dir.copy: log_dir.visit for log_dir in plan.log_dirs}
    mixed = {log_dir.copy for log_dir in plan.log_dirs if log_dir.visit != visits[log_dir.copy]}
    return {copy: visit for copy, visit in visits.items() if visit and copy not in mixed}


def add_visits(plan: Plan, coverage: Coverage) -> None:
    """A fetched copy has no producer snapshots, so the visit also says what is open below the complete history."""
    visits = find_visits(plan)
    open_by_partition = defaultdict(list)
    for copy, visit in visits.items():
        for txn in visit.open_transactions:
            open_by_partition[copy, txn.topic, txn.partition].append(txn)
    for key, log in coverage.partitions.items():
        copy, topic, partition = key
        if copy in visits and partition in visits[copy].examined.get(topic, ()):
            end_offset = visits[copy].examined[topic][partition]
            txns = open_by_partition[key]
            cut = [txn for txn in txns if txn.first_offset < log.history_start_offset]
            coverage.partitions[key] = log._replace(
                visit=PartitionVisit(end_offset, tuple(txns), visits[copy].transaction_version),
                state=ProducerState(end_offset, tuple(map(build_snapshot_entry, cut))),
            )


def add_fetch_order(plan: Plan, replicas: Iterable[ReplicaFacts], coverage: Coverage) -> None:
    """Notes which leaders a fetch could not confirm, and which ends it took in which order.

    The order counts only for the copies whose brokers all come from one fetch.
    """
    starts: dict[int, set[int | None]] = defaultdict(set)
    for disk in plan.log_dirs:
        starts[disk.copy].add(disk.manifest.started_ms if disk.manifest and disk.fetch else None)
    for replica in replicas:
        notes = plan.log_dir_by_path[replica.log_dir].fetch
        fetched = notes.get_log(replica.topic, replica.partition) if notes else None
        if fetched is None or not replica.is_replayed:
            continue
        if fetched.may_be_former_leader:
            _mark_unconfirmed(replica, coverage)
        if len(starts[replica.copy]) > 1:
            continue
        if replica.topic == TXN_TOPIC:
            key = replica.copy, replica.partition
            coverage.coordinators[key] = coverage.coordinators[key]._replace(
                noted_offset=fetched.noted_offset or 0
            )
            continue
        log = coverage.partitions[replica.key]
        is_whole = fetched.end_offset is not None and not (replica.may_end_early or log.is_end_lost)
        if is_whole and not fetched.may_be_former_leader:
            coverage.partitions[replica.key] = log._replace(follows_noted_ends=True)


def _mark_unconfirmed(replica: ReplicaFacts, coverage: Coverage) -> None:
    log = coverage.partitions[replica.key]
    coverage.partitions[replica.key] = log._replace(may_be_former_leader=True)
    if replica.topic == TXN_TOPIC:
        copy = replica.copy
        key = copy, replica.partition
        coverage.coordinators[key] = coverage.coordinators[key]._replace(may_be_former_leader=True)
        coverage.everything[copy] = coverage.everything[copy]._replace(may_be_former_leader=True)


def build_snapshot_entry(txn: OpenTransaction) -> SnapshotEntry:
    """Returns what a producer snapshot would say about a transaction that a visit saw open."""
    unknown = SnapshotEntry._make([-1] * len(SnapshotEntry._fields))
    return unknown._replace(
        producer_id=txn.producer_id,
        producer_epoch=txn.producer_epoch,
        coordinator_epoch=txn.coordinator_epoch,
        current_txn_first_offset=txn.first_offset,
    )


def list_unanswered(visit: Visit) -> list[Doubt]:
    """Returns the doubts of a visit that are not about one of its open transactions."""
    return [
        Doubt(DoubtKind.NO_ANSWER, doubt.message, frozenset(doubt.partitions))
        for doubt in visit.list_doubts()
    ]
