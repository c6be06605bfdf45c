"""Finds where a payload ends that `--print-data-log` has printed. It may hold lines that look like those of a dump.

The tool prints the payload's size, but decodes it as text. A byte that is not UTF-8 becomes three, and in an ASCII
locale a letter of several bytes becomes one. A payload never has more letters than its printed size, though. Whatever
lies within that reach is payload, up to the line that continues the positions and the record count before it.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text.lines import DUMPING, MAX_LINE_BYTES, SEGMENT_HEADING, read_line

_FIELDS_BYTES = 2048
_BATCH_POSITION = re.compile(rb"baseOffset: \d+ lastOffset: .* position: (\d{1,19}) ")
_RECORD_OFFSET = re.compile(rb"offset: (\d{1,19}) ")
_REPLACED = "\ufffd"


class RecordPlace(NamedTuple):
    """A record in its batch, where it is the one with this `number`, from 1."""

    batch: Batch
    offset: int
    number: int

    def is_followed_by(self, data: bytes, at: int) -> bool:
        """Whether the tool would print the line at this index next."""
        batch, offset, number = self
        row = data[at : at + _FIELDS_BYTES].partition(b"\n")[0]
        if not row.startswith((b"baseOffset: ", b"| offset: ")) and b"ffset" in row:
            row = read_line(row.decode("utf-8", "replace")).text.encode()
        if batch.size_bytes and number >= batch.records_count:
            match = _BATCH_POSITION.match(row)
            return match is not None and int(match[1]) == batch.position + batch.size_bytes
        match = _RECORD_OFFSET.match(row.removeprefix(b"| "))
        highest = max(batch.last_offset - (batch.records_count - number - 1), offset + 1)
        return match is not None and offset < int(match[1]) <= highest


class PayloadEnd(NamedTuple):
    """The index of the line after a record, and the bytes of its key and payload up to there.

    Unless `is_certain`, neither the printed size nor the next line confirms it.
    """

    at: int
    size: int
    is_certain: bool = True


def find_payload_end(
    data: bytes, at: int, rest: str, expected_size: int, *, place: RecordPlace, prefix_size: int = 0
) -> PayloadEnd:
    """Measures a record whose first line ends with `rest`, before the index `at`.

    `prefix_size` is the size of what was put in front of each line.
    """
    size = len(rest.encode())
    if size >= expected_size and _REPLACED not in rest:
        return PayloadEnd(at, size)
    exact = at + expected_size - size
    is_line_end = at < exact <= at + MAX_LINE_BYTES and data[exact - 1 : exact] == b"\n"
    is_unchanged = (
        is_line_end and _REPLACED not in rest and _REPLACED.encode() not in data[at:exact]
    )
    if is_unchanged and not prefix_size and _can_follow(data, exact, place):
        return PayloadEnd(exact, expected_size)
    next_line = section_end = too_early = None
    for end, replaced_count in _list_possible_ends(data, at, rest, expected_size, prefix_size):
        is_followed = place.is_followed_by(data, end.at)
        can_follow = is_followed or _ends_section(data, end.at)
        # Most replacement characters stand for one byte.
        if end.size - 2 * replaced_count == expected_size and (can_follow or not replaced_count):
            return end
        if can_follow and end.size < expected_size:
            too_early = too_early or end._replace(is_certain=is_followed)
        elif is_followed:
            next_line = next_line or end
        elif can_follow:
            section_end = section_end or end
        if is_followed and not replaced_count:
            break
    return next_line or section_end or too_early or end._replace(is_certain=False)


def _list_possible_ends(
    data: bytes, at: int, rest: str, expected_size: int, prefix_size: int
) -> Iterator[tuple[PayloadEnd, int]]:
    """Yields the end of the first line and of each further one in reach, with the replacement characters so far."""
    size = len(rest.encode())
    letters = len(rest.removesuffix("\r"))
    replaced_count = rest.count(_REPLACED)
    limit = min(at + MAX_LINE_BYTES, len(data))
    while True:
        yield PayloadEnd(at, size), replaced_count
        end = data.find(b"\n", at, limit)
        end = limit if end < 0 else end
        row = data[at + prefix_size : end].decode("utf-8", "replace")
        letters += 1 + len(row.removesuffix("\r"))
        if at >= limit or letters > expected_size:
            return
        size += 1 + len(row.encode())
        replaced_count += row.count(_REPLACED)
        at = min(end + 1, limit)


def _can_follow(data: bytes, at: int, place: RecordPlace) -> bool:
    return place.is_followed_by(data, at) or _ends_section(data, at)


def _ends_section(data: bytes, at: int) -> bool:
    row = data[at : at + _FIELDS_BYTES].partition(b"\n")[0]
    if SEGMENT_HEADING.search(row):
        return True
    if b"Dumping" in row:
        return read_line(row.decode("utf-8", "replace")).kind == DUMPING
    return at >= len(data)
