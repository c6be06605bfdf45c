"""Hashes the records that a dump text prints of some batches. Only these hashes leave the reader.

The tool prints keys and values only with `--print-data-log`, decodes them as text, and never prints the values of
headers. If a record has lost something in this way, its hash covers only its timestamp and its two sizes.
"""

import re
from collections.abc import Collection, Iterator

from pipeline.wire.batch import Batch
from pipeline.wire.content import RecordHash, hash_record
from pipeline.wire.dump_text import lines
from pipeline.wire.dump_text.batch import parse_batch, parse_record
from pipeline.wire.dump_text.payload import RecordPlace, find_payload_end
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError

_BATCH_START = re.compile(rb"baseOffset: (\d{1,19}) ")
_BINARY = re.compile("[\x00-\x08\ufffd]")
"""In a binary payload, the tool prints different bytes as the same letter."""


def hash_printed_batches(
    window: TextWindow, offsets: Collection[int], key: bytes
) -> Iterator[tuple[Batch, list[RecordHash]]]:
    """Yields the batches that begin at some offsets, if the text has a line for each of their records."""
    while window.fill():
        row, _ = window.take_line()
        if (start := _BATCH_START.search(row)) and int(start[1]) in offsets:
            try:
                batch = parse_batch(lines.read_line(row.decode("utf-8", "replace")).fields)
            except WireError:
                continue  # It is part of a payload, or the first pass has reported it.
            records = list(_hash_records(window, batch, key))
            if len(records) == batch.records_count:
                yield batch, records


def _hash_records(window: TextWindow, batch: Batch, key: bytes) -> Iterator[RecordHash]:
    for number in range(1, batch.records_count + 1):
        row, row_size = window.take_line()
        line = lines.read_line(row.decode("utf-8", "replace"))
        record = parse_record(line)
        if line.kind != lines.RECORD or record.offset is None:
            return
        place = RecordPlace(batch, record.offset, number)
        printed = _take_content(window, line, place, max(row_size - len(line.text.encode()), 0))
        is_exact = printed is not None and f" headerKeys: []{line.rest}" in line.text
        content = f"{record.key_size} {record.value_size}{printed if is_exact else ''}"
        digest = hash_record(record.timestamp_ms, content.encode(), key)
        yield RecordHash(record.offset, digest, is_exact)


def _take_content(
    window: TextWindow, line: lines.DumpLine, place: RecordPlace, prefix_size: int
) -> str | None:
    """Moves the window past the further lines of a payload. Returns key and payload if they are printed exactly."""
    if (size := lines.compute_rest_size(line)) is None:
        return None
    end = find_payload_end(
        window.data, window.at, line.rest, size, place=place, prefix_size=prefix_size
    )
    further = window.data[window.at : end.at].decode("utf-8", "replace")
    window.move_to(end.at)
    printed = f"{line.rest}\n{further}".removesuffix("\n")
    if len(printed.encode()) != size:
        printed = printed.replace("\r\n", "\n").removesuffix("\r")  # The text was saved on Windows.
    return printed if len(printed.encode()) == size and not _BINARY.search(printed) else None
