"""Reads a section of a dump text, or a part of it, into the same bronze rows that the dumped file would give."""

from collections.abc import Iterator
from contextlib import closing

from pipeline.bronze.ingest.chunk_rows import build_chunk_rows
from pipeline.bronze.ingest.entry import (
    WHOLE_LOG_DIR,
    Entries,
    Row,
    RowOrigin,
    build_unreadable_row,
    list_details,
)
from pipeline.bronze.ingest.read_sidecar import list_sidecar_entries
from pipeline.bronze.ingest.segment_stats import SegmentStats
from pipeline.bronze.ingest.tasks import Task
from pipeline.bronze.inputs.text_flaws import DECODERS, tally_flaws
from pipeline.bronze.inputs.text_stream import read_section
from pipeline.storage.files import describe_error
from pipeline.storage.places import TextPlace
from pipeline.wire.arrays import from_batches
from pipeline.wire.batch import MISSING_LINES, Damage
from pipeline.wire.dump_text.reader import parse_pieces
from pipeline.wire.dump_text.section import Hole, Section
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics.txn_state import TxnEntry
from pipeline.wire.limits import MIB
from schemas.codes import TXN_TOPIC

PIECE_BYTES = 4 * MIB
"""The text whose rows a task holds at a time."""


def read_text_rows(task: Task, headers_only: bool) -> Iterator[Entries]:
    """Yields the rows of a part, one scan row for a log, and a row for each hole and each unusable line."""
    place = TextPlace.decode(task.path)
    end = place.start + (place.size if task.end is None else task.end)
    stats = SegmentStats(task.topic, 0)
    last = None
    try:
        for piece in _parse_part(task, place, end):
            if task.kind == "log":
                yield from _build_log_rows(task, piece, stats, headers_only)
            elif entries := piece.snapshots or piece.aborted:
                yield list_sidecar_entries(task, entries)
            yield from _build_unread_rows(task, piece)
            last = piece
    except (OSError, WireError) as error:
        row = build_unreadable_row(task.name, *describe_error(error))
        yield list_details(task, "unreadable", [row])
    if task.kind == "log":
        yield list_details(task, "scan", [_build_scan_row(task, stats, last, end)])
        if last and last.torn_bytes:
            yield list_details(task, "unreadable", [_build_torn_row(task, stats, last)])


def _build_scan_row(task: Task, stats: SegmentStats, last: Section | None, end: int) -> Row:
    """The borders between parts count bytes of the text.

    A part that cannot stand alone leaves a byte free at its borders, so that `read_segments` reads all parts as one.
    """
    margin = 0 if last and last.end == end and not last.needs_context else 1
    scan = stats.row(task.name, task.base_offset)
    scan["flawed_lines"] = tally_flaws(last.not_read if last else ())
    if last and last.unclear_ids:
        scan["unclear_ids"] = [(*key, line) for key, line in last.unclear_ids.items()]
    if task.start:
        scan["position"] = task.start + margin
    if task.end is not None:
        scan["stop"] = task.end - margin
    return scan


def _build_torn_row(task: Task, stats: SegmentStats, section: Section) -> Row:
    return build_unreadable_row(
        task.name,
        "torn_tail",
        "kafka-dump-log.sh found invalid bytes at the end of the file",
        position=stats.stop,
        size_bytes=section.torn_bytes,
        after_offset=stats.find_offset_before(stats.stop),
        is_tail=True,
    )


def _parse_part(task: Task, place: TextPlace, end: int) -> Iterator[Section]:
    with closing(read_section(place, task.start)) as blocks:
        window = TextWindow(blocks, place.start + task.start, place.lines[task.start])
        topic = task.topic if task.start else None
        for piece in parse_pieces(window, PIECE_BYTES, topic=topic, end=end):
            yield piece
            if piece.is_finished and piece.end < end:
                raise WireError(
                    f"another dump begins in line {window.line - 1}. Put each dump into a file of its own",
                    "too_large",
                )


def _build_log_rows(
    task: Task, section: Section, stats: SegmentStats, headers_only: bool
) -> Iterator[Entries]:
    if section.batches:
        chunk = stats.add_without_bytes(from_batches(section.batches))
        is_txn = task.topic == TXN_TOPIC
        records = [row for row in section.entries if isinstance(row[2], TxnEntry) == is_txn]
        rows, _ = build_chunk_rows(task, chunk, stats.formats, records, headers_only=headers_only)
        yield from rows
    for hole in section.holes:
        stats.add_damage(
            Damage(hole.position, hole.size_bytes, MISSING_LINES, "", hole.next_offset)
        )
    if section.holes:
        holes = [_build_hole_row(task, hole) for hole in section.holes]
        yield list_details(task, "unreadable", holes)


def _build_hole_row(task: Task, hole: Hole) -> Row:
    what = "the text has no usable lines for the batches before this one"
    if hole.has_batches:
        decoder = DECODERS.get(task.topic, "a decoder")
        what = f"the records of this batch are missing, or were dumped without {decoder}"
    return build_unreadable_row(
        task.name,
        MISSING_LINES,
        f"line {hole.line}: {what}",
        position=hole.position,
        size_bytes=hole.size_bytes,
        after_offset=hole.after_offset,
        next_offset=hole.next_offset,
    )


def _build_unread_rows(task: Task, section: Section) -> Iterator[Entries]:
    """Yields the unusable lines. Only a wrong checksum is damage of the replica; the rest are flaws of the text."""
    for replica_id, is_damage in ((task.replica_id, True), (WHOLE_LOG_DIR, False)):
        rows = [
            build_unreadable_row(task.name, line.reason, f"line {line.line}: {line.detail}")
            | {"position": line.position, "size_bytes": line.size_bytes}
            for line in section.not_read
            if (line.reason == "crc") == is_damage
        ]
        if rows:
            yield list_details(RowOrigin(task.segment_id, replica_id), "unreadable", rows)
