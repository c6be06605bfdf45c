"""Says what a copy holds of a log. Stages, detectors and answers all take its bounds from here.

Take a log in which retention has deleted offsets 0 to 99. Its segment 100 was not copied, and the cleaner has compacted
it up to offset 300:

    0            100              200            300               400
    | deleted    | not copied     | with holes   | every batch     |
                 deleted_below    copied_from    complete_from     end_offset

Only an offset below `deleted_below` is known to be gone. Only from `complete_from` on is a missing record evidence.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pipeline.bronze.coverage.files.missing_pieces import MissingPiece
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts, has_stood_still
from pipeline.bronze.inputs.inventory import LOG, TEXT, LogDir, Plan, Replica
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.replay.log_coverage import Coverage


class CopiedLog(NamedTuple):
    """One replica.

    Attributes:
        deleted_below: The broker has certainly deleted all records below this offset.
        first_base_offset: The name of the first copied segment, which may begin with deleted records.
        complete_from: Below this offset the files may lack batches, even if earlier nights have read them.
        is_start_listed: The broker has named the start of the log, even if that is 0. It does so in every fetch.
        is_intact: It is not damaged, an export or a text with a hole, and no replica of its partition has a
            `MissingPiece`.
        is_final: Nothing was written to the partition between the copies of any two logs.
        has_payloads: The keys and values of its records can be read.
    """

    deleted_below: int
    first_base_offset: int
    complete_from: int
    end_offset: int
    is_start_listed: bool
    is_intact: bool
    is_final: bool
    is_fetched: bool
    has_payloads: bool

    @property
    def copied_from(self) -> int:
        return max(self.deleted_below, self.first_base_offset)

    @property
    def lacks_start(self) -> bool:
        """Whether the partition may still have records that are older than the copied ones."""
        return self.deleted_below < self.first_base_offset


def find_deleted_below(
    *,
    listed_start: int | None,
    first_base_offset: int,
    first_epoch_offset: int | None,
    is_fetched_or_tiered: bool,
    is_whole_folder: bool,
) -> int:
    """Tells retention apart from first segments that were not copied.

    The checkpoint omits a log that starts with its first segment (Kafka: `LogManager.checkpointLogStartOffsetsInDir`).
    But `leader-epoch-checkpoint` is cut whenever the log start moves (`LeaderEpochFileCache.truncateFromStart`).

    Args:
        listed_start: From `log-start-offset-checkpoint`.
        first_epoch_offset: Where `leader-epoch-checkpoint` begins.
        is_fetched_or_tiered: The start of such a log is always listed, and its first segment may begin later.
        is_whole_folder: These are a broker's own files with its checkpoints, and no index lacks its segment.
    """
    start = listed_start or 0
    if is_fetched_or_tiered:
        return start
    if first_epoch_offset is not None:
        return max(start, min(first_base_offset, first_epoch_offset))
    return max(start, first_base_offset) if is_whole_folder else start


def find_planned_start(log_dir: LogDir, folder: Replica, first_base_offset: int) -> int:
    """Returns `deleted_below` for a log that was not ingested. A listed start before its files means tiered storage."""
    listed_start = log_dir.log_starts.get((folder.topic, folder.partition))
    return find_deleted_below(
        listed_start=listed_start,
        first_base_offset=first_base_offset,
        first_epoch_offset=min((offset for _, offset in folder.leader_epochs), default=None),
        is_fetched_or_tiered=log_dir.fetch is not None or listed_start is not None,
        is_whole_folder=log_dir.has_checkpoints and not folder.lost_segments,
    )


def describe_copied_logs(
    plan: Plan,
    replicas: Iterable[ReplicaFacts],
    *,
    segments: Iterable[Segment],
    missing_pieces: Iterable[MissingPiece],
    coverage: Coverage,
    night: Night | None,
) -> dict[int, CopiedLog]:
    """Returns the logs by replica id."""
    folders = {folder.replica_id: folder for folder in plan.replicas}
    by_replica = group_rows(segments, lambda segment: segment.replica_id)
    incomplete = {PartitionKey(row.copy, row.topic, row.partition) for row in missing_pieces}
    logs = {}
    for replica in replicas:
        folder = folders[replica.replica_id]
        log_dir = plan.log_dir_by_path[replica.log_dir]
        first_base = min(segment.base_offset for segment in by_replica[replica.replica_id])
        is_fetched = log_dir.fetch is not None
        has_files = folder.source == LOG
        deleted_below = find_deleted_below(
            listed_start=replica.listed_start_offset,
            first_base_offset=first_base,
            first_epoch_offset=min((offset for _, offset in folder.leader_epochs), default=None),
            is_fetched_or_tiered=is_fetched or replica.local_log_start_offset is not None,
            is_whole_folder=has_files and log_dir.has_checkpoints and not folder.lost_segments,
        )
        logs[replica.replica_id] = CopiedLog(
            deleted_below=deleted_below,
            first_base_offset=first_base,
            complete_from=max(deleted_below, first_base, _find_own_history_start(replica, night)),
            end_offset=replica.log_end_offset,
            is_start_listed=replica.listed_start_offset is not None,
            is_intact=(has_files or _is_unbroken_text(folder, replica))
            and not replica.is_damaged
            and replica.key not in incomplete,
            is_final=has_stood_still(plan, replica)
            if is_fetched
            else _was_stopped(replica, coverage),
            is_fetched=is_fetched,
            has_payloads=has_files and folder.has_payloads,
        )
    return logs


def _is_unbroken_text(folder: Replica, replica: ReplicaFacts) -> bool:
    """Lines may have been removed unnoticed from the end of a segment, which then leaves a gap before the next."""
    return folder.source == TEXT and not (replica.has_unread_records or replica.lacks_segment)


def _find_own_history_start(replica: ReplicaFacts, night: Night | None) -> int:
    """The history of a coordinator includes what earlier nights have read, even if the files have lost it."""
    night_log = night.logs.get(replica.replica_id) if night else None
    return max(replica.history_start_offset, night_log.cleaned_offset if night_log else 0)


def _was_stopped(replica: ReplicaFacts, coverage: Coverage) -> bool:
    """A clean stop is not enough if the replica was out of sync, or if the copy lacks its end."""
    return replica.is_one_instant and coverage.partitions[replica.key].is_one_instant


def find_copy_times(plan: Plan, replicas: Sequence[ReplicaFacts]) -> dict[int, int]:
    """Returns for each copy the newest time that a broker wrote in it, or at which its fetch began."""
    times = [(replica.copy, replica.read_until_ms or 0) for replica in replicas]
    times += [(copy, history.read_until_ms) for copy, history in plan.histories.items()]
    for log_dir in plan.log_dirs:
        if log_dir.manifest and log_dir.fetch:
            times.append((log_dir.copy, log_dir.manifest.started_ms))
    return dict(sorted(times))  # The last time of each copy stays.
