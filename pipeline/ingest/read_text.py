"""Reads one section of a dump text into the same bronze rows that the dumped file would give."""

from __future__ import annotations

from collections.abc import Iterator

import pyarrow as pa

from pipeline.ingest.chunk_rows import build_chunk_rows
from pipeline.ingest.entry import WHOLE_LOG_DIR, RowOrigin, build_detail_batch, build_unreadable_row
from pipeline.ingest.read_sidecar import build_sidecar_batch
from pipeline.ingest.segment_stats import SegmentStats
from pipeline.ingest.tasks import Task
from pipeline.inputs.text_input import open_text
from pipeline.storage.files import MARK, describe_error
from pipeline.wire.arrays import from_batches
from pipeline.wire.dump_text.encoding import HEAD_BYTES, detect_encoding, to_utf8
from pipeline.wire.dump_text.reader import Section, parse
from pipeline.wire.internal_topics.txn_state import TxnEntry
from schemas.codes import TXN_TOPIC


def read_text_rows(task: Task, headers_only: bool) -> Iterator[pa.RecordBatch]:
    """Yields the rows of a section, one scan row for a log, and a row for each line that could not be used."""
    _, start, size, line, path = task.path.split(MARK)
    try:
        with open_text(path) as stream:
            encoding = detect_encoding(stream.read(HEAD_BYTES))
            stream.seek(int(start))
            text = to_utf8(stream.read(int(size)), encoding)
    except OSError as error:
        row = build_unreadable_row(task.name, *describe_error(error))
        yield build_detail_batch(task, "unreadable", [row])
        return
    for section in parse(text, int(start), int(line)):
        if task.kind == "log":
            yield from _build_log_rows(task, section, headers_only)
        elif entries := section.snapshots or section.aborted:
            yield build_sidecar_batch(task, entries)
        yield from _build_unread_rows(task, section)
        return


def _build_log_rows(task: Task, section: Section, headers_only: bool) -> Iterator[pa.RecordBatch]:
    stats = SegmentStats(task.topic, 0)
    if section.batches:
        ranks = _rank_batches(section)
        chunk = stats.add_without_bytes(from_batches([section.batches[index] for index in ranks]))
        records = [
            (ranks[index], offset, entry)
            for index, offset, entry in section.entries
            if index in ranks and isinstance(entry, TxnEntry) == (task.topic == TXN_TOPIC)
        ]
        rows, _ = build_chunk_rows(task, chunk, stats.formats, records, headers_only=headers_only)
        yield from rows
    yield build_detail_batch(task, "scan", [stats.row(task.name, task.base_offset)])


def _rank_batches(section: Section) -> dict[int, int]:
    """Maps the index of each batch to its rank by offset. If two overlap, as in a pasted text, the first counts."""
    ranks: dict[int, int] = {}
    last_offset = -1
    for index, batch in sorted(enumerate(section.batches), key=lambda pair: pair[1].base_offset):
        if batch.base_offset > last_offset:
            ranks[index] = len(ranks)
            last_offset = batch.last_offset
    return ranks


def _build_unread_rows(task: Task, section: Section) -> Iterator[pa.RecordBatch]:
    """Yields the unusable lines. Only a wrong checksum is damage of the replica; the rest are flaws of the text."""
    for replica_id, is_damage in ((task.replica_id, True), (WHOLE_LOG_DIR, False)):
        rows = [
            build_unreadable_row(task.name, line.reason, f"line {line.line}: {line.detail}")
            | {"position": line.position, "size_bytes": line.size_bytes}
            for line in section.not_read
            if (line.reason == "crc") == is_damage
        ]
        if rows:
            yield build_detail_batch(RowOrigin(task.segment_id, replica_id), "unreadable", rows)
