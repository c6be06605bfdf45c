"""Uses file names and checkpoints to find pieces of logs that a broker had and its copy lacks.

A broker creates, renames and removes `.log` and `.index` together, so one without the other is a gap in the copy. The
recovery point, a later snapshot and the high watermark show where a log should end. A good copy of a running broker may
still lack a little: records arrive between the copying of a log and of the checkpoint, and retention or the cleaner may
remove a segment while its files are copied. Both `doctor` and the audit use this module.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pipeline.bronze.coverage.files.clean_stops import (
    Broker,
    get_end_offset,
    group_into_logs,
    identify_broker,
    is_checkpointed,
)
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.inputs.inventory import LOG, TEXT, LogDir, Plan, Replica, SourceFile
from pipeline.wire.sidecars import txn_index
from schemas.codes import METADATA_TOPIC

ABSENT, END, AHEAD, MIDDLE = "absent", "end", "ahead", "middle"
"""A copy may lack a whole partition, the end of a log (`AHEAD` if only a checkpoint shows it), or an older segment."""
MIXED = "mixed"
"""The folder holds segments of two different logs, so neither is whole. It is not replayed."""
BEGINS_INSIDE = "begins inside the segment before it, as if two copies were mixed"


class MissingPiece(NamedTuple):
    """A piece that the copy lacks.

    Attributes:
        kind: `ABSENT`, `END`, `AHEAD`, `MIDDLE` or `MIXED`.
        is_certain: Records are certainly missing. Otherwise they may have been added or removed during the copying.
        what: A sentence that describes the piece and names its file.
    """

    copy: int
    log_dir_path: str
    topic: str
    partition: int
    kind: str
    is_certain: bool
    what: str


def find_missing_pieces(plan: Plan, segments: Iterable[Segment]) -> list[MissingPiece]:
    """Returns all missing pieces, sorted by log directory and partition. The plan is from `verify_clean_stops`.

    A replica without a row in `segments` is judged only if it has no `.log` file at all.
    """
    logs = group_into_logs(segments)
    pieces = list(_find_absent_partitions(plan))
    for replica in plan.replicas:
        log = logs[replica.replica_id]
        log_dir = plan.log_dir_by_path[replica.log_dir_path]
        # A dump has no checkpoints, but it may show a snapshot.
        if log and (is_checkpointed(replica) or replica.source == TEXT):
            pieces += _find_missing_end(replica, log_dir, log)
        if log and is_checkpointed(replica):
            pieces += _find_flaws_in_middle(replica, log_dir, log)
    for replica, file in find_cut_txn_indexes(plan):
        is_stopped = plan.log_dir_by_path[replica.log_dir_path].is_clean_shutdown
        detail = f": {file.base_offset:020d}.txnindex ends in the middle of an entry"
        pieces.append(_build_piece(replica, MIDDLE, is_stopped, detail))
    return sorted(pieces)


def _build_piece(replica: Replica, kind: str, is_certain: bool, detail: str) -> MissingPiece:
    place = (replica.copy, replica.log_dir_path, replica.topic, replica.partition)
    return MissingPiece(*place, kind, is_certain, f"{replica.topic}-{replica.partition}{detail}")


def _find_absent_partitions(plan: Plan) -> Iterator[MissingPiece]:
    """Yields the partitions that have records, but no `.log` file in any log directory of their broker."""
    by_broker: dict[Broker, dict[tuple[str, int], Replica]] = defaultdict(dict)
    for replica in sorted(plan.replicas, key=lambda replica: replica.has_log):
        if replica.suffix in ("", "future"):
            broker = identify_broker(plan.log_dir_by_path[replica.log_dir_path])
            by_broker[broker][replica.topic, replica.partition] = replica
    for log_dir in plan.log_dirs:
        replicas = by_broker[identify_broker(log_dir)]
        # High watermarks are written every 5 seconds. Recovery points may list a deleted partition for a minute.
        listed = log_dir.high_watermarks or log_dir.recovery_points
        for key in listed.keys() | replicas.keys():
            folder = replicas.get(key)
            if (folder and folder.has_log) or key[0] == METADATA_TOPIC:
                continue
            high_watermark = log_dir.high_watermarks.get(key, 0)
            end = max(high_watermark, log_dir.recovery_points.get(key, 0))
            if end > 0 or (folder and not log_dir.has_checkpoints):
                lost = folder.lost_segments if folder else ()
                what = f"{key[0]}-{key[1]}"
                what += _describe_lost(lost) if lost else " is not in the copy"
                if end:
                    mark = "high watermark" if high_watermark else "recovery point"
                    what += f". The broker's checkpoint gives it the {mark} {high_watermark or end}"
                yield MissingPiece(log_dir.copy, log_dir.path, *key, ABSENT, True, what)


def find_cut_txn_indexes(plan: Plan) -> list[tuple[Replica, SourceFile]]:
    """Finds `.txnindex` files that end inside an entry. Further entries may have followed."""
    replicas = {replica.replica_id: replica for replica in plan.replicas if replica.source == LOG}
    return [
        (replicas[file.replica_id], file)
        for file in plan.files
        if file.kind == "txnindex"
        and file.size % txn_index.ENTRY_BYTES
        and file.replica_id in replicas
    ]


def _find_missing_end(
    replica: Replica, log_dir: LogDir, log: list[Segment]
) -> Iterator[MissingPiece]:
    end = max(map(get_end_offset, log))
    lost = [offset for offset in replica.lost_segments if offset >= end]
    high_watermark = log_dir.high_watermarks.get((replica.topic, replica.partition), -1)
    # Nothing is lost if a tool only left out an empty segment.
    lacks_records = bool(lost) and (high_watermark != end or lost[-1] > end)
    is_whole = not lacks_records and any(segment.last_offset is not None for segment in log)
    mark = _describe_later_mark(replica, log_dir, end, is_whole=is_whole)
    snapshot = "" if mark else _describe_later_snapshot(replica, log_dir, end)
    later = mark or snapshot
    if later or lacks_records:
        below = f", below its {later}" if later else ""
        cause = f"the end of {log[-1].base_offset:020d}.log or a later segment is missing"
        if lost:
            cause = f"{_describe_files(lost)} missing"
        kind = AHEAD if is_whole and not snapshot else END
        yield _build_piece(replica, kind, True, f" ends at offset {end}{below}: {cause}")
    elif high_watermark > end:
        detail = f" ends at offset {end}, but its high watermark is {high_watermark}"
        yield _build_piece(replica, AHEAD, False, detail)


def _find_flaws_in_middle(
    replica: Replica, log_dir: LogDir, log: list[Segment]
) -> Iterator[MissingPiece]:
    key = (replica.topic, replica.partition)
    bases = [segment.base_offset for segment in log]
    for before, base in zip(log, bases[1:]):
        # Only the cleaner merges segments, so only a cleaned one may reach into the next.
        if (
            before.first_offset == before.base_offset
            and before.hole_end_offset is None
            and log_dir.cleaner_offsets.get(key, 0) <= base < get_end_offset(before)
        ):
            detail = f": {base:020d}.log {BEGINS_INSIDE}"
            yield _build_piece(
                replica, MIXED, True, f"{detail}. Copy the logs again, into an empty folder"
            )
            break
    end = max(map(get_end_offset, log))
    if lost := [offset for offset in replica.lost_segments if offset < end]:
        # A segment below the log start is only waiting for its removal.
        next_base = min((base for base in bases if base > lost[-1]), default=end)
        is_certain = log_dir.is_clean_shutdown and log_dir.log_starts.get(key, 0) < next_base
        yield _build_piece(replica, MIDDLE, is_certain, _describe_lost(lost))


def _describe_lost(offsets: Iterable[int]) -> str:
    return f": {_describe_files(offsets)} missing, and only the index is in the copy"


def _describe_later_mark(replica: Replica, log_dir: LogDir, end: int, *, is_whole: bool) -> str:
    """Describes the checkpoint which shows that the log had records after its copied end, or returns an empty text.

    The high watermark of a running broker counts only if something else shows that a piece is missing.
    """
    key = (replica.topic, replica.partition)
    recovery_point = log_dir.recovery_points.get(key, -1)
    high_watermark = log_dir.high_watermarks.get(key, -1)
    if high_watermark > end and (log_dir.is_clean_shutdown or not is_whole):
        return f"high watermark {high_watermark}"
    if recovery_point > end:
        return f"recovery point {recovery_point}"
    if (log_start := log_dir.log_starts.get(key, -1)) > max(end, high_watermark):
        return f"log start offset {log_start}"
    return ""


def _describe_later_snapshot(replica: Replica, log_dir: LogDir, end: int) -> str:
    """Describes a producer snapshot which shows the same, or returns an empty text."""
    recovery_point = log_dir.recovery_points.get((replica.topic, replica.partition), -1)
    snapshot = -1 if replica.snapshot_offset is None else replica.snapshot_offset
    # A snapshot after the end of a stopped log was left by an earlier copy.
    if snapshot > end and not (log_dir.is_clean_shutdown and recovery_point == end):
        return f"snapshot {snapshot:020d}.snapshot"
    return ""


def _describe_files(offsets: Iterable[int]) -> str:
    """Names the first segment and counts the others."""
    first, *more = offsets
    rest = f" and {len(more)} more" if more else ""
    return f"{first:020d}.log{rest} {'are' if more else 'is'}"
