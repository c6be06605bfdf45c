"""Finds the logs whose last batches are damaged or missing, and what a producer snapshot still says about them.

Such batches may hold the marker of any transaction that looks open. The copy of a running broker always ends before
its log does, and its high watermark may have been copied later. That alone is no loss: the copy shows an earlier
moment.
"""

from collections.abc import Iterable, Sequence

from pipeline.bronze.coverage.files.clean_stops import find_stop_offsets
from pipeline.bronze.coverage.files.segments import Unreadable
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.inventory import LogDir, Plan, SourceFile
from pipeline.replay.log_coverage import NEVER
from pipeline.settings.config import Config
from pipeline.storage.files import read_bounded
from pipeline.wire.batch import PASSED_OVER
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars import producer_snapshot

_LOSES_NO_BATCH = (PASSED_OVER, "bad_record", "zero_tail")


def find_lost_ends(
    plan: Plan, replicas: Sequence[ReplicaFacts], unreadable: Iterable[Unreadable], config: Config
) -> set[int]:
    """Returns the ids of the replayed replicas whose log went on after the last batch that could be read."""
    replayed = {replica.replica_id: replica for replica in replicas if replica.is_replayed}
    newest_segments = {
        file.replica_id: file
        for file in sorted(plan.files, key=lambda file: file.base_offset)
        if file.kind == "log"
    }
    lost = {
        replica_id
        for replica_id, replica in replayed.items()
        if _ends_early(
            replica, plan.log_dir_by_path[replica.log_dir], newest_segments.get(replica_id), config
        )
    }
    stop_offsets = find_stop_offsets(plan)
    for row in unreadable:
        replica = replayed.get(row.replica_id)
        newest = newest_segments.get(row.replica_id)
        # After a clean stop, the recovery point says whether the unreadable bytes held a batch.
        if replica and newest and row.replica_id not in stop_offsets:
            is_last = row.is_tail or row.after_offset == replica.log_end_offset - 1
            if (
                row.segment_id == newest.segment_id
                and is_last
                and _may_hold_batch(row, replica, config)
            ):
                lost.add(row.replica_id)
    return lost


def was_quiet(replica: ReplicaFacts, config: Config) -> bool:
    """Returns whether the last batch is known to be older than any transaction can last, when copying began."""
    started_ms = config.copy_started_ms
    last_ms = NEVER if replica.last_timestamp_ms is None else replica.last_timestamp_ms
    return started_ms is not None and last_ms + config.transaction_max_timeout_ms < started_ms


def _ends_early(
    replica: ReplicaFacts, log_dir: LogDir, newest: SourceFile | None, config: Config
) -> bool:
    """Returns whether a checkpoint or the name of a file lies beyond the last batch.

    If the time of the copy shows that a running broker was still writing to the log, both checkpoints may be ahead.
    """
    if replica.is_end_missing or log_dir.fetch:
        return replica.is_end_missing
    known_ends = [newest.base_offset if replica.lacks_segment and newest else 0]
    recovery_point = log_dir.recovery_points.get((replica.topic, replica.partition), 0)
    if log_dir.is_clean_shutdown:
        known_ends = [recovery_point, replica.high_watermark or 0]
    elif was_quiet(replica, config):
        known_ends += [recovery_point, replica.high_watermark or 0]
    elif config.copy_started_ms is None:
        known_ends.append(recovery_point)
    # The cleaner may have removed the batches below its checkpoint.
    return max(known_ends) > max(replica.log_end_offset, replica.cleaner_offset or 0)


def _may_hold_batch(row: Unreadable, replica: ReplicaFacts, config: Config) -> bool:
    """A batch that is cut off was still being written, unless the high watermark has passed it.

    If the time of the copy is known, `_ends_early` decides whether that checkpoint was only copied later.
    """
    if row.reason == "torn_tail":
        return (
            config.copy_started_ms is None
            and (replica.high_watermark or 0) > replica.log_end_offset
        )
    return row.reason not in _LOSES_NO_BATCH


def read_open_at_stop(plan: Plan, replicas: Iterable[ReplicaFacts]) -> dict[int, frozenset[int]]:
    """Returns `PartitionCoverage.open_at_stop` by replica id, for the replicas with a snapshot of their clean stop.

    A stopping broker writes a producer snapshot at the end of each log (Kafka: `UnifiedLog.close`).
    """
    ends = {replica.replica_id: replica.log_end_offset for replica in replicas}
    stop_offsets = find_stop_offsets(plan)
    snapshots = [
        file
        for file in plan.files
        if file.kind == "snapshot" and file.replica_id in ends
        if ends[file.replica_id] < file.base_offset == stop_offsets.get(file.replica_id)
    ]
    results = map_files(
        lambda pair: _read_first_offsets(*pair),
        [(file.path, ends[file.replica_id]) for file in snapshots],
        lambda pair: estimate_cost(pair[0]),
        lambda pair: pair[0],
    )
    return {
        file.replica_id: offsets
        for file, offsets in zip(snapshots, results, strict=True)
        if offsets is not None
    }


def _read_first_offsets(snapshot_path: str, end_offset: int) -> frozenset[int] | None:
    try:
        entries = producer_snapshot.read(read_bounded(snapshot_path))
    except WireError, OSError:
        return None  # The ingest reports this file. It proves nothing.
    return frozenset(
        entry.current_txn_first_offset
        for entry in entries
        if 0 <= entry.current_txn_first_offset <= entry.last_offset < end_offset
    )
