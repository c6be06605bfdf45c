"""Lets an incremental audit skip the bytes that the previous run has read.

The previous run has a scan row for each segment, with the position and the checksum of its last batch. If the file
still has that batch at that position, reading goes on behind it. Otherwise the file is read from its beginning.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.ingest.bronze import read_details
from pipeline.bronze.ingest.entry import Row
from pipeline.bronze.ingest.segment_stats import NOTHING, merge_scans
from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs.inventory import Plan
from pipeline.bronze.inputs.stripped import scan_stripped
from pipeline.model.replica_ids import drop_sign
from pipeline.storage import files
from pipeline.wire.arrays import Chunk
from pipeline.wire.header import HEADER, read_header


class Resume(NamedTuple):
    """Where the reading of a partition goes on.

    Attributes:
        offset: Earlier runs have stored the batches below this offset.
        indexed_offset: They have also compared the entries of `.txnindex` below this offset with the log.
        scans: The scan row of each segment that was read without damage, by its base offset.
    """

    offset: int
    indexed_offset: int
    scans: Mapping[int, Row]


def make_resumer(plan: Plan, resumes: Mapping[int, Resume]) -> Callable[[Task], Task | None]:
    """Returns the `adjust` of `list_tasks`. It takes a `Resume` for each replica that is not read in full."""
    needed_from: dict[tuple[int, str], int] = defaultdict(int)
    for file in plan.files:
        # Needed are the newest snapshot before the new batches, and the `.txnindex` that holds `indexed_offset`.
        if (resume := resumes.get(file.replica_id)) and file.kind in ("log", "snapshot"):
            is_log = file.kind == "log"
            key = file.replica_id, "txnindex" if is_log else file.kind
            if file.base_offset <= (resume.indexed_offset if is_log else resume.offset):
                needed_from[key] = max(needed_from[key], file.base_offset)

    def adjust(task: Task) -> Task | None:
        if (resume := resumes.get(task.replica_id)) is None:
            return task
        if task.kind != "log":
            kind = "txnindex" if task.kind == "aborts" else task.kind  # It stands in for that file.
            is_needed = task.base_offset >= needed_from[task.replica_id, kind]
            return task._replace(stored_offset=resume.indexed_offset) if is_needed else None
        scan = resume.scans.get(task.base_offset) if task.snapshot is None else None
        if scan and scan["last_offset"] >= resume.offset:
            scan = None  # This replica was ahead of the replayed one, so its last batches are still to be checked.
        return task._replace(
            stored_offset=resume.offset,
            start=scan["stop"] if scan else 0,
            earlier_scan=json.dumps(scan) if scan else None,
        )

    return adjust


def read_scans(output: str, run_id: str) -> dict[int, dict[int, Row]]:
    """Returns the scan rows behind which reading can go on, by replica id without its sign, and by base offset.

    The end of a segment may have been torn. A segment with any other flaw is read again, so that it is reported again.
    """
    first_flaws: dict[int, int] = {}
    for row in read_details(output, run_id, "unreadable"):
        first_flaws[row["segment_id"]] = min(
            row["position"], first_flaws.get(row["segment_id"], NOTHING)
        )
    scans: dict[int, dict[int, Row]] = defaultdict(dict)
    for scan in merge_scans(read_details(output, run_id, "scan")):
        is_sound = first_flaws.get(scan.pop("segment_id"), NOTHING) >= scan["readable_bytes"]
        own = scans[drop_sign(scan.pop("replica_id"))]
        if is_sound and scan["max_leader_epoch"] is not None and not scan["index_problems"]:
            epochs = [next(same) for _, same in groupby(scan["epoch_starts"], itemgetter(0))]
            formats = {}
            for first in reversed(scan["formats"]):
                leader_epoch, name, *_ = first
                formats[leader_epoch, name] = first
            own[scan["base_offset"]] = scan | {
                "stop": scan["readable_bytes"],
                "epoch_starts": epochs,
                "formats": list(reversed(formats.values())),
            }
    return scans


def find_changed_segments(
    segments: Iterable[Segment], scans: Mapping[int, Mapping[int, Row]], *, is_fetched: bool
) -> set[int]:
    """Returns the ids of the segments that no longer have the last batch which the previous run read in them.

    `fetch` ends a file at any offset. So if a log was fetched anew, a file that ends earlier shows no change.
    """
    return {
        segment.segment_id
        for segment in segments
        if (scan := scans.get(drop_sign(segment.replica_id), {}).get(segment.base_offset))
        # The first segment of `__cluster_metadata` is always read together with the snapshot before it.
        if not segment.kept_bytes and not segment.feature_levels
        if not (is_fetched and (segment.last_offset or 0) < scan["last_offset"])
    }


def confirm_start(task: Task) -> tuple[Task, Row | None]:
    """Returns the task and its earlier scan row. If the file has changed, the task starts at its beginning instead."""
    if task.earlier_scan is None:
        return task, None
    scan = json.loads(task.earlier_scan)
    # If the file cannot be read, the attempt to read all of it reports why.
    with suppress(OSError), files.open_input(task.path) as file:
        if _holds_last_batch(file, scan, is_stripped=task.is_stripped):
            next_offset = _read_next_offset(file, scan["stop"], is_stripped=task.is_stripped)
            # If the offsets go back, only both sides together show which batch is damaged.
            if next_offset is None or next_offset > scan["last_offset"]:
                return task, scan
    return task._replace(start=0, earlier_scan=None), None


def _read_next_offset(file: files.Opened, position: int, *, is_stripped: bool) -> int | None:
    """Returns the base offset of the batch at a position, or None if no batch begins there."""
    if is_stripped:
        chunk = next(scan_stripped(file, start=position), None)
        return int(chunk.arrays.base_offset[0]) if isinstance(chunk, Chunk) else None
    head = file.read_at(position, HEADER.size)
    header = read_header(head) if len(head) == HEADER.size else None
    return header.base_offset if header and header.magic == 2 else None


def _holds_last_batch(file: files.Opened, scan: Row, *, is_stripped: bool) -> bool:
    """Whether a file still has the last batch of a scan row, at the same position."""
    position = scan["last_position"]
    if is_stripped:
        chunk = next(scan_stripped(file, start=position), None)
        if not isinstance(chunk, Chunk):
            return False
        found, last_offset, crc, leader_epoch, size_bytes = (
            int(getattr(chunk.arrays, name)[0])
            for name in ("position", "last_offset", "crc", "partition_leader_epoch", "size_bytes")
        )
        is_whole = found + size_bytes == scan["stop"]
    else:
        if (
            file.size < scan["stop"]
            or len(head := file.read_at(position, HEADER.size)) < HEADER.size
        ):
            return False
        header = read_header(head)
        last_offset = header.base_offset + header.last_offset_delta
        crc = header.crc
        leader_epoch = header.partition_leader_epoch
        is_whole = header.magic == 2
    # The checksums of `__cluster_metadata` are stored as 0.
    is_same = scan["last_crc"] in (0, crc) and leader_epoch == scan["max_leader_epoch"]
    return is_whole and is_same and last_offset == scan["last_offset"]
