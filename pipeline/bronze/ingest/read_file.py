"""Reads one file into Arrow batches of `bronze.ENTRY`. This runs in the Python workers of the executors.

It decides which decoder a file needs, and turns damage into rows. For a log segment, `pipeline/wire/scan.py` decodes
the bytes into chunks of batches, and `chunk_rows.py` makes rows of each chunk.
"""

import posixpath
from collections.abc import Iterator
from functools import partial

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.ingest.chunk_rows import build_chunk_rows
from pipeline.bronze.ingest.entry import (
    Entries,
    Row,
    build_unreadable_row,
    list_details,
    to_entry_batch,
)
from pipeline.bronze.ingest.equal_parts import DecodedChunk, EqualParts, Piece
from pipeline.bronze.ingest.read_export import read_export_rows
from pipeline.bronze.ingest.read_sidecar import read_abort_list_rows, read_sidecar_rows
from pipeline.bronze.ingest.read_text import read_text_rows
from pipeline.bronze.ingest.resume import confirm_start
from pipeline.bronze.ingest.segment_stats import SegmentStats, repeat_scan
from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs.stripped import scan_file, scan_stripped
from pipeline.model.errors import InputReadError
from pipeline.replay.version_times import Level
from pipeline.storage import files
from pipeline.storage.places import TEXT_KINDS, PlaceKind, get_kind
from pipeline.wire.altered import ALTERED, find_cause, find_cause_in_sidecar
from pipeline.wire.arrays import Chunk
from pipeline.wire.batch import Damage, is_damage
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import cluster_metadata
from pipeline.wire.limits import DEFAULT_LIMITS
from pipeline.wire.scan import scan
from pipeline.wire.sidecars.indexes import IndexEntries, read_index
from schemas.codes import METADATA_TOPIC

CHANGED = "changed"
"""The reason of the row for a file that was written to while it was read."""
DAMAGED_FETCH = (
    "damaged in the fetched copy, which does not show a fault of the broker. Delete the folder of its partition "
    "from the copy, and fetch again"
)
_EXAMINED_DAMAGES = 16
"""So many damaged places are examined to find out whether something altered a file."""


def read_task(
    task: Task, *, headers_only: bool = False, equal: EqualParts | None = None
) -> Iterator[pa.RecordBatch]:
    """Yields the rows of `read_entries` as batches, in the same order."""
    return map(to_entry_batch, read_entries(task, headers_only=headers_only, equal=equal))


def read_entries(
    task: Task, *, headers_only: bool = False, equal: EqualParts | None = None
) -> Iterator[Entries]:
    """Yields the rows of one file. Whatever cannot be read becomes a row too, unless an object store fails.

    Each item has rows of one kind. A log gives its content in file order, then one scan row, then its damage. For
    `headers_only`, see `build_chunk_rows`. Tasks that are read with the same `equal` may share their decoding.
    """
    if get_kind(task.path) in TEXT_KINDS:
        return _name_failures(task, read_text_rows(task, headers_only))
    if get_kind(task.path) is PlaceKind.EXPORT:
        return read_export_rows(task)
    if task.kind == "log":
        return _name_failures(task, _read_log(task, headers_only, equal or EqualParts()))
    if task.kind == "aborts":
        return _name_failures(task, read_abort_list_rows(task))
    return _name_failures(task, read_sidecar_rows(task))


def _name_failures(task: Task, rows: Iterator[Entries]) -> Iterator[Entries]:
    """Passes the rows on, and gives an error of the store the name that the file has in the input."""
    try:
        yield from rows
    except InputReadError as error:
        name = posixpath.join(posixpath.dirname(task.name), posixpath.basename(error.path))
        raise error.name_file(name) from None


def scan_part(task: Task, file: files.Opened) -> Iterator[Chunk | Damage]:
    """Yields the batches and the damaged places in the task's part of a segment."""
    if task.is_stripped:
        return scan_stripped(file, task.base_offset, task.start)
    return scan(
        file.read_at, file.size, start=task.start, end=task.end, first_offset=task.base_offset
    )


def _read_log(task: Task, headers_only: bool, equal: EqualParts) -> Iterator[Entries]:
    """Yields the rows of a segment or of a part of it, then a row about the scan, and then its damaged places."""
    unreadable: list[Row] = []
    task, earlier_scan = confirm_start(task)
    stats = SegmentStats(
        task.topic,
        task.start,
        _read_indexes(task, unreadable),
        offset_before=earlier_scan["last_offset"] if earlier_scan else None,
    )
    if task.snapshot is not None:
        stats.feature_levels += _read_snapshot_levels(*task.snapshot)

    def note(damage: Damage) -> None:
        unreadable.append(_build_damage_row(task, damage, stats))

    try:
        with files.open_input(task.path) as file:
            version = file.version
            if task.has_fixed_size:
                file.size = min(file.size, task.size)
            stats.size = file.size
            if task.is_stripped:
                stats.size = 0  # The size of the broker's file is known only at its end.
            decode = partial(_decode_part, task, file, stats, headers_only)
            for piece in equal.decode(task, file, stats.formats, decode):
                if isinstance(piece, Damage):
                    damage = piece
                    if _is_damage_of_copy(task, piece):
                        damage = piece._replace(reason=ALTERED, detail=DAMAGED_FETCH)
                    stats.add_damage(damage)
                    note(damage)
                    continue
                stats.add(piece.headers)
                for damage in piece.damages:
                    note(damage)
                    stats.add_undecoded_record(damage)
                if piece.headers.base_offset[0] >= task.stored_offset:
                    yield from piece.rows
                else:
                    stats.count_as_earlier(piece.headers, task.stored_offset)
                    is_new = pc.field("base_offset") >= task.stored_offset
                    batches = map(to_entry_batch, piece.rows)
                    yield from filter(len, (rows.filter(is_new) for rows in batches))
            if file.size != task.size or (not task.has_fixed_size and file.version != version):
                note(Damage(task.start, 0, CHANGED, "changed during read"))
    except OSError as error:
        note(Damage(task.start, 0, *files.describe_error(error)))
    stats.size = max(stats.size, stats.stop)
    scans = [stats.row(task.name, task.base_offset)]
    if earlier_scan is not None:
        scans.insert(0, repeat_scan(earlier_scan, file=task.name, size_bytes=stats.size))
    yield list_details(task, "scan", scans)
    for row in unreadable:
        row["is_tail"] &= row["position"] + row["size_bytes"] >= stats.size
    if unreadable:
        yield list_details(task, "unreadable", unreadable)


def _is_damage_of_copy(task: Task, damage: Damage) -> bool:
    """Whether the fetch would have noted this damage if the broker had sent it."""
    if not task.was_fetched_intact or damage.reason == ALTERED:
        return False
    if task.is_stripped:
        # Its blocks have checksums, so all other damage is what the fetch has marked.
        return damage.reason == "offset_regression"
    return is_damage(damage.reason)


def _decode_part(
    task: Task, file: files.Opened, stats: SegmentStats, headers_only: bool
) -> Iterator[Piece]:
    """Yields the decoded chunks and the damaged places. The formats and feature levels go to `stats`."""
    for piece in (scan_part if task.is_stripped else _scan_unless_altered)(task, file):
        if isinstance(piece, Damage):
            yield piece
            continue
        if task.topic == METADATA_TOPIC:
            stats.feature_levels += _read_feature_levels(piece)
            if not task.keeps_all_checksums:
                # The checksum of a batch that holds a password would let a reader test guesses.
                piece = piece._replace(arrays=piece.arrays._replace(crc=piece.arrays.crc * 0))
        rows, damages = build_chunk_rows(
            task,
            piece,
            stats.formats,
            [] if task.skips_records else None,
            headers_only=headers_only,
        )
        yield DecodedChunk(piece.arrays, rows, damages)


def _scan_unless_altered(task: Task, file: files.Opened) -> Iterator[Chunk | Damage]:
    """Scans a part. If its beginning shows that the file was altered in transit, all of it counts as one damage."""
    pieces = scan_part(task, file)
    beginning = []
    for piece in pieces:
        beginning.append(piece)
        position = piece.position if isinstance(piece, Damage) else piece.data_position
        if position >= task.start + DEFAULT_LIMITS.chunk_bytes:
            break
    for damage in [piece for piece in beginning if isinstance(piece, Damage)][:_EXAMINED_DAMAGES]:
        if cause := find_cause(file.read_at, file.size, damage, is_active=task.is_active):
            yield Damage(task.start, file.size - task.start, ALTERED, cause)
            return
    yield from beginning
    yield from pieces


def _read_indexes(task: Task, unreadable: list[Row]) -> Iterator[IndexEntries]:
    """Yields the entries of the indexes of a segment. One that cannot be opened adds a row to `unreadable`."""
    for kind, path in task.indexes:
        try:
            data = files.read_bounded(path)
        except FileNotFoundError, WireError:
            continue  # A broker rebuilds an index that is missing or malformed.
        except OSError as error:
            name = posixpath.join(posixpath.dirname(task.name), f"{task.base_offset:020d}.{kind}")
            reason, detail = files.describe_error(error)
            if not task.start or task.earlier_scan:
                unreadable.append(build_unreadable_row(name, f"sidecar_{reason}", detail))
            continue
        if find_cause_in_sidecar(data) is None:
            yield read_index(kind, data, task.base_offset)


def _build_damage_row(task: Task, damage: Damage, stats: SegmentStats) -> Row:
    return build_unreadable_row(
        task.name,
        damage.reason,
        damage.detail,
        position=damage.position,
        size_bytes=damage.size_bytes,
        after_offset=stats.find_offset_before(damage.position),
        next_offset=damage.next_offset_hint,
        is_tail=damage.next_offset_hint is None,
        batch_offset=damage.batch_offset,
    )


def _read_feature_levels(chunk: Chunk) -> Iterator[Level]:
    """Yields the feature levels that a chunk of `__cluster_metadata` sets."""
    times = chunk.arrays.max_timestamp_ms
    epochs = chunk.arrays.partition_leader_epoch
    for index, offset, feature in cluster_metadata.decode_feature_levels(chunk):
        yield Level(*feature, offset, int(times[index]), int(epochs[index]))


def _read_snapshot_levels(path: str, end_offset: int) -> list[Level]:
    """Returns the feature levels in a `.checkpoint` of `__cluster_metadata`."""
    try:
        with files.open_input(path) as file:
            snapshot = cluster_metadata.read_snapshot_levels(scan_file(file))
    except OSError:
        return []  # A broker fetches a snapshot again if it cannot read it.
    if snapshot.timestamp_ms is None:
        return []
    return [Level(*feature, end_offset, snapshot.timestamp_ms, -1) for feature in snapshot.levels]
