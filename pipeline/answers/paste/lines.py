"""Splits a text into lines, and takes off what mail programs and log collectors put before each line."""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from textwrap import dedent
from typing import NamedTuple

from pipeline.answers.paste.characters import remove_terminal_codes
from pipeline.answers.paste.times import LogTime, find_time

MIN_WIDTH = 40
"""No text is wrapped at fewer columns."""
_HEADER_LENGTH = 200
_USUAL_WIDTHS = (80, 100, 120, 132, 160)
_LEVEL = r"(?:TRACE|DEBUG|INFO|WARN|WARNING|ERROR|FATAL|SEVERE)\b"
_ISO_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)"
_HEADER = re.compile(
    rf"\d{{13}}\b|.{{0,40}}?(?:\d:\d\d:\d\d|%\d\||\blevel=|\b{_LEVEL})|.{{0,150}}?\d[T ]\d\d:\d\d:\d\d"
)
_STACK_TRACE = re.compile(
    r"\s*(?:at [\w.$/<>]+\(|Caused by: |Suppressed: |\.\.\. \d+ |Traceback \(|File \")"
    r"|(?:org|java|com|io|kafka)\.[\w.$]+(?:Exception|Error)\b"
)
_CLEAR_START = re.compile(rf"\[?(?:[\d/-]{{8,10}}[T ])?\d\d:\d\d:\d\d|%\d\||\[?{_LEVEL}|\[?\{{\"")
_LEADING_TIME = re.compile(r"\[?\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.,]\d")
_TIME_FIELD = re.compile(
    r"""(?:\{'|(?:msg|message|level)=).*[ {]'?(?:@?timestamp|time|ts|asctime)(?:="?|': ')"""
    r"(?P<time>\d{4}-\d\d-\d\d[T ]\d\d:\d\d:[\d.,:Z+-]+)"
)
"""In logfmt and in a dictionary that Python has printed, the time may follow the message."""
_FILE_HEADING = re.compile(r"==> (.+) <==")
_QUOTE = re.compile(r"^ ?(?:> ?)+", re.MULTILINE)
_PARTIAL_LINE = re.compile(rf"{_ISO_TIME} std(?:out|err) P ")
"""A container runtime divides a long line, and marks all parts but the last."""
_PREFIXES = (
    rf"\[(?P<source>pod/[^\]\s]+)\] (?:(?P<time>{_ISO_TIME}) )?",  # kubectl logs --prefix
    rf"(?P<source>[a-z][\w.-]*) +\|(?: |$)(?:(?P<time>{_ISO_TIME}) )?",  # docker compose logs
    rf"(?P<time>[A-Z][a-z]{{2}} [ \d]\d [\d:.]{{8,15}}|{_ISO_TIME}) (?P<source>\S+ [\w.@/-]+\[\d+\]): ",  # journalctl
    rf"(?P<time>{_ISO_TIME})[ \t](?:std(?:out|err) [FP] )?",  # --timestamps, and the files of a container runtime
    r"(?P<source>[a-z][a-z\d-]*-[a-z\d]{8,10}-[a-z\d]{5} [a-z\d-]+) ",  # stern
    r"(?P<source>[\w./-]+\.(?:log|out|json))[\w.-]*:(?:\d+:(?!\d\d:\d\d[^:]))?",  # grep
)
_PREFIX_PATTERNS = tuple(map(re.compile, _PREFIXES))


class Line(NamedTuple):
    """A line, with what its collector has noted about it.

    Attributes:
        original: The line as it was shown, with its prefix.
        source: The pod, container or file.
        is_record: It begins a record of JSON or CSV, or has a prefix. So it is not the rest of a wrapped line.
        fields: The level and the other fields of its record, as `name="value"`.
    """

    text: str
    original: str = ""
    source: str = ""
    time: LogTime | None = None
    is_record: bool = False
    fields: str = ""


def has_header(text: str) -> bool:
    """Whether a line has the time or the level with which a logger marks a new event."""
    return not is_stack_trace(text) and bool(_HEADER.match(text) or _TIME_FIELD.match(text))


def find_event_time(line: Line) -> LogTime | None:
    """A collector's time is that of the arrival. So the logger's own counts, if it has a date and a fraction."""
    if line.time is None:
        if field := _TIME_FIELD.match(line.text):
            return find_time(field["time"])
        return find_time(line.text[:_HEADER_LENGTH]) if has_header(line.text) else None
    own = find_time(line.text) if _LEADING_TIME.match(line.text) else None
    return own or line.time


def is_stack_trace(text: str) -> bool:
    return bool(_STACK_TRACE.match(text))


def split_lines(text: str) -> list[Line]:
    """Returns the lines without their prefixes. A line that was cut at a fixed column is whole again."""
    rows = dedent(_QUOTE.sub("", remove_terminal_codes(text))).replace("\r\r\n", "\n").splitlines()
    rows = list(_join_partial_lines(_join_cut_rows(rows)))
    lines = list(map(_take_prefix, rows))
    # The first cell of a table can look like the name of a container.
    sources = {""}
    for line in lines:
        if line.source not in sources and (line.time or _begins_log_line(line.text)):
            sources.add(line.source)
    lines = [line if line.source in sources else Line(row, row) for line, row in zip(lines, rows)]
    return list(_take_file_headings(lines))


def _take_file_headings(lines: Sequence[Line]) -> Iterator[Line]:
    """Given several files, `tail` and `head` name each one above its lines."""
    file = ""
    for line in lines:
        if heading := _FILE_HEADING.fullmatch(line.text):
            file = heading[1]
        yield line._replace(source=file) if file and not line.source else line


def _begins_log_line(text: str) -> bool:
    return text.startswith(("{", "[")) or has_header(text) or is_stack_trace(text)


def _take_prefix(row: str) -> Line:
    for pattern in _PREFIX_PATTERNS:
        if match := pattern.match(row):
            parts = match.groupdict("")
            time = find_time(parts.get("time", ""))
            return Line(row[match.end() :], row, parts.get("source", ""), time, is_record=True)
    return Line(row, row)


def _join_partial_lines(rows: Sequence[str]) -> Iterator[str]:
    parts: list[str] = []
    for row in rows:
        parts.append(_take_prefix(row).text if parts else row)
        if not _PARTIAL_LINE.match(row):
            yield "".join(parts)
            parts = []
    if parts:
        yield "".join(parts)


def _join_cut_rows(rows: Sequence[str]) -> Sequence[str]:
    """A terminal cuts at its last column, even inside a number. Copying may drop a blank in that column."""
    cuts = _find_cuts(rows)
    if not cuts:
        return rows
    width = max(len(rows[index]) for index in cuts)
    return "".join(
        row.ljust(width) if index in cuts else f"{row}\n" for index, row in enumerate(rows)
    ).splitlines()


def _find_cuts(rows: Sequence[str]) -> set[int]:
    """Returns the rows that continue in the next one, unless the text is wrapped between words or not at all."""
    continued = [
        (index, row, following)
        for index, (row, following) in enumerate(pairwise(rows))
        if following and not _is_clear_start(following)
    ]
    width = max((len(row) for _, row, _ in continued if _begins_log_line(row)), default=0)
    if width < MIN_WIDTH:
        return set()
    cuts = set()
    word_wraps = 0
    for index, row, following in continued:
        has_room = len(row) + len(following.partition(" ")[0]) < width
        if has_room:
            continue
        if len(row) < width - 1:
            word_wraps += 1
        elif len(row) <= width and (index - 1 in cuts or _begins_log_line(row)):
            cuts.add(index)
    # Repetitions of one message have the same length without any wrapping.
    full_rows = {re.sub(r"\d", "0", rows[index]) for index in cuts if len(rows[index]) == width}
    is_terminal = width in _USUAL_WIDTHS or width > max(_USUAL_WIDTHS)
    is_regular = len(full_rows) >= (2 if is_terminal else 3)
    return cuts if is_regular and len(cuts) > 4 * word_wraps else set()


def _is_clear_start(row: str) -> bool:
    return bool(_CLEAR_START.match(row)) or is_stack_trace(row) or _take_prefix(row).is_record
