"""Dump texts in the input: which partitions they show, as if each were a directory."""

from __future__ import annotations

import gzip
import os
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedIOBase
from typing import NamedTuple

from pipeline.inputs import text_words
from pipeline.storage.files import TEXT, encode_place
from pipeline.text import format_count, sanitise
from pipeline.wire.dump_text.encoding import detect_encoding, measure_stored_size, to_utf8
from pipeline.wire.dump_text.reader import (
    EDITED,
    ELIDED,
    NO_LOG,
    OTHER_TOOL,
    Section,
    is_dump,
    parse,
)
from pipeline.wire.dump_text.tools import describe_non_dump
from pipeline.wire.errors import WireError
from pipeline.wire.limits import MIB
from pipeline.wire.log_dir import parse_file, parse_name
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

SNIFFED_BYTES = 64 << 10
"""A text shows what it is in its first bytes."""
MAX_TEXT_BYTES = 256 * MIB
_FILE = f"{0:020d}.log"
_SHOWN_LINES = 8
_GZIP_ERRORS = (EOFError, zlib.error, gzip.BadGzipFile)
_NO_BATCH = "a dump without any batch"
_BROKEN = "bad_record"
_WORDS = {
    ELIDED: "in place of others that were cut out",
    EDITED: "as no broker writes them",
    _BROKEN: "not whole, or against their neighbours",
}


class Dump(NamedTuple):
    """One section that becomes a file.

    Attributes:
        number: Tells apart sections that show the same file: each is a copy of its own.
        partition: Name of the directory, `topic-0`.
        base_name: Name of the file.
        path: Place for the reader.
        size: Bytes of the section.
    """

    number: int
    partition: str
    base_name: str
    path: str
    size: int


class Sections(NamedTuple):
    """What a text holds.

    Attributes:
        dumps: Sections that become files.
        doubts: (reason, detail) of what stands against a verdict on this text.
        instead: What it is where it has neither of them.
    """

    dumps: list[Dump]
    doubts: list[tuple[str, str]]
    instead: str


@contextmanager
def open_text(path: str) -> Iterator[BufferedIOBase]:
    """Opens a text, and unpacks one whose name ends in `.gz`.

    Raises:
        OSError: It cannot be read.
    """
    try:
        with gzip.open(path) if path.lower().endswith(".gz") else open(path, "rb") as stream:
            yield stream
    except _GZIP_ERRORS:
        raise OSError(0, "the gzip file is cut or damaged: copy it again") from None


def read_sections(path: str, size: int) -> Sections | None:
    """What a text shows; None for a file that is no dump.

    Args:
        path: The file.
        size: Its bytes.

    Raises:
        WireError: `too_large`.
        OSError: It cannot be read.
    """
    with open_text(path) as stream:
        try:
            head = stream.read1(SNIFFED_BYTES)
        except _GZIP_ERRORS:
            return None  # Nothing shows that it ever held a dump.
        encoding = detect_encoding(head)
        beginning = to_utf8(head, encoding)
        if not is_dump(beginning):
            instead = describe_non_dump(text_words.read_line_starts(beginning))
            return None if instead is None else Sections([], [], instead)
        content = b"" if size > MAX_TEXT_BYTES else head + stream.read(MAX_TEXT_BYTES)
        if max(size, len(content)) > MAX_TEXT_BYTES:
            raise WireError(
                f"a dump text of more than {MAX_TEXT_BYTES >> 20} MiB: split it", "too_large"
            )
        text = to_utf8(content, encoding)
    contents = _scan_text(text, encoding, path)
    others = [
        text_words.describe_console_output(topic, count)
        for topic, count in contents.consoles.items()
    ]
    if OTHER_TOOL in contents.lines:
        where = None if not contents.dumps else _format_line_numbers(contents.lines[OTHER_TOOL])
        others.append((OTHER_TOOL, text_words.describe_other_tool(text, where)))
    if contents.pinned:
        others.append((NO_LOG, text_words.describe_snapshot_alone(contents.pinned)))
    if others and not contents.dumps:
        return Sections([], others, _NO_BATCH)
    doubts = [
        (
            reason,
            f"{format_count(len(numbers), 'line')} {_WORDS[reason]} ({_format_line_numbers(numbers)})",
        )
        for reason, numbers in contents.lines.items()
        if reason in _WORDS
    ]
    if text_words.is_wrapped(text, contents.lines.get(_BROKEN, ())):
        wrapped_detail = f"{text_words.WRAPPED} ({_format_line_numbers(contents.lines[_BROKEN])})"
        doubts = [
            (reason, wrapped_detail if reason == _BROKEN else detail) for reason, detail in doubts
        ]
    return Sections(contents.dumps, doubts + others, _NO_BATCH)


class _TextContents(NamedTuple):
    """What a text holds, whole.

    Attributes:
        dumps: Sections that become files.
        lines: Reason -> numbers of the lines that gave no row.
        consoles: Topic -> lines of console consumers.
        pinned: Open transactions of producer snapshots whose partition has no log in the text.
    """

    dumps: list[Dump]
    lines: dict[str, list[int]]
    consoles: Counter[str]
    pinned: list[str]


def _scan_text(text: bytes, encoding: str, path: str) -> _TextContents:
    contents = _TextContents([], defaultdict(list), Counter(), [])
    seen: Counter[tuple[str, str]] = Counter()
    stem = os.path.splitext(os.path.basename(path))[0]
    at, before = 0, 0
    logs: set[str] = set()
    pinned: list[tuple[str, str]] = []
    for section in parse(text):
        at += measure_stored_size(text[before : section.position], encoding)
        before = section.position
        for row in section.not_read:
            contents.lines[row.reason].append(row.line)
        if section.kind == "console" and section.entries:
            contents.consoles[str(section.topic)] += len(section.entries)
        if section.kind in ("log", "snapshot", "txnindex"):
            key = _choose_names(section, stem)
            length = measure_stored_size(text[section.position : section.end], encoding)
            where = encode_place(TEXT, f"{at:020d}", length, section.line, path)
            contents.dumps.append(Dump(seen[key], *key, where, length))
            seen[key] += 1
            if section.kind == "log":
                logs.add(key[0])
            pinned += [
                (key[0], description)
                for description in text_words.describe_open_txns(section.snapshots)
            ]
    contents.pinned.extend(
        description for partition, description in pinned if partition not in logs
    )
    return contents


def _choose_names(section: Section, stem: str) -> tuple[str, str]:
    """Directory and file of a section; what the text does not name gets the name of the text."""
    parts = (section.path or "").replace("\\", "/").split("/")
    base_name = parts[-1]
    if parse_file(base_name) is None:
        base_name = _FILE if section.kind == "log" else _FILE.replace("log", str(section.kind))
    if len(parts) > 1 and parse_name(parts[-2]) is not None:
        return sanitise(parts[-2]), base_name
    topic = section.topic if section.topic in (TXN_TOPIC, OFFSETS_TOPIC) else sanitise(stem)
    return f"{topic}-0", base_name


def _format_line_numbers(numbers: list[int]) -> str:
    more = len(numbers) - _SHOWN_LINES
    shown = ", ".join(map(str, numbers[:_SHOWN_LINES]))
    return f"line {shown}" + (f" and {more} more" if more > 0 else "")
