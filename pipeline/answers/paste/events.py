"""Turns a pasted text into log events, and puts them in the order in which they were logged."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

from pipeline.answers.paste.characters import clean_text, unescape
from pipeline.answers.paste.exports import unpack_exports
from pipeline.answers.paste.lines import (
    MIN_WIDTH,
    Line,
    find_event_time,
    has_header,
    is_stack_trace,
    split_lines,
)
from pipeline.answers.paste.progress import ReportedBatch, take_progress
from pipeline.answers.paste.times import DAY_S, TIME_OF_DAY, LogTime
from pipeline.answers.texts.tool_tables import Cells, read_rows
from pipeline.model.grouping import group_rows

_DUMP_LINE = re.compile(
    r"\b(?:baseOffset|offset): \d+ (?:lastOffset|position|producerId|count|CreateTime|LogAppendTime|endTxnMarker): "
)
_LOST_BREAK = re.compile(
    r" (?=\[?\d{4}-\d\d-\d\d[T ][\d:.,]{8,}\S{0,7} +(?:\[[^\]]{1,200}\] +)?(?:DEBUG|INFO|WARN|ERROR) )(?<=.{80})"
)
"""A web form, or a shell variable without quotes, puts all events into one line."""
_TIME_AND_METHOD = re.compile(r"\w{3} \d\d, \d{4} \d\d?:\d\d:\d\d [AP]M [\w.$]+(?: [\w$<>]+)?")
_LEVEL_AND_MESSAGE = re.compile(r"[A-Z]+: ")
"""The two lines that java.util.logging writes for an event."""
_BLANKS = re.compile(r"[ \t]+")
_NUMBER = re.compile(r"\d+\b(?![-:/])")
_SENTENCE = re.compile(r"\[?[A-Z][a-z]+:? |\[\w+[ =]|[-\t]|\d+\. ")
_MAX_TRACE_DELAY_S = 1
"""A collector gives each line of a stack trace a time of its own."""
_MAJORITY = 9
"""Threads log slightly out of order. A log has a direction if so many steps follow it for each that does not."""


class LogEvent(NamedTuple):
    """One message with its stack trace, or a text that is no log.

    Attributes:
        lines: A line that was wrapped is one line again.
        source: The pod, container or file, if the paste names it.
        sequence: Orders the events of one source that have the same time. It is 0 if their order is not known,
            and negative if the newest event was pasted first.
    """

    lines: tuple[str, ...]
    source: str = ""
    time: LogTime | None = None
    sequence: int = 0

    @property
    def text(self) -> str:
        return " ".join(self.lines)

    @property
    def log(self) -> tuple[str, str | None]:
        """Only events of the same log have an order."""
        return self.source, self.time.clock if self.time else None

    def is_before(self, other: LogEvent) -> bool:
        """Whether the paste shows that this event was logged first."""
        if self.time is None or other.time is None or self.log != other.log:
            return False
        return (self.time, self.sequence) < (other.time, other.sequence)


@dataclass(frozen=True)
class Paste:
    """All that a text holds.

    Attributes:
        events: The oldest first, as far as `LogEvent.is_before` can tell, and otherwise in the order of the text.
        rows: The rows of tables of Kafka's tools.
        dump_lines: The lines of kafka-dump-log.sh.
        batches: The offsets in the progress reports of Spark jobs. The events no longer have them.
        has_incomplete_report: Some offsets of such a report could not be read.
    """

    events: Sequence[LogEvent]
    rows: Sequence[Cells] = ()
    dump_lines: Sequence[str] = ()
    batches: Sequence[ReportedBatch] = ()
    has_incomplete_report: bool = False

    @cached_property
    def lines(self) -> list[str]:
        """The lines of all events, each once."""
        return list(dict.fromkeys(line for event in self.events for line in event.lines))

    @cached_property
    def text(self) -> str:
        """Has one event in each line."""
        return "\n".join(event.text for event in self.events)

    @cached_property
    def words(self) -> list[str]:
        """All that could be a name, each once."""
        cells = [cell for row in self.rows for cell in row.values()]
        return list_words(" ".join([*self.lines, *cells, *self.dump_lines]))


def list_words(text: str) -> list[str]:
    distinct = " ".join(dict.fromkeys(text.split()))
    return list(dict.fromkeys(word.rstrip(".") for word in re.findall(r"[\w.-]+", distinct)))


def read_paste(text: str) -> Paste:
    """Reads a log, a ticket or the output of a tool, in any of the forms of `docs/reference/answers.md`."""
    text, progress = take_progress(text)
    lines = list(_clean_lines(unpack_exports(split_lines(text))))
    rows = read_rows(line.text for line in lines)
    dump_lines = []
    log_lines = []
    for index, line in enumerate(lines):
        if _is_dump(line.text):
            dump_lines.append(line.text)
        elif index not in rows:
            log_lines.append(line)
    events = map(_build_event, _group_lines(log_lines))
    return Paste(_sort_events(events), list(rows.values()), dump_lines, *progress)


def _clean_lines(lines: Iterable[Line]) -> Iterator[Line]:
    for line in lines:
        first, *rest = _LOST_BREAK.sub("\n", clean_text(unescape(line.text))).split("\n")
        yield line if first == line.text else line._replace(text=first)
        yield from (Line(text, text) for text in rest)


def _is_dump(text: str) -> bool:
    return text.startswith("Dumping ") or ("ffset: " in text and bool(_DUMP_LINE.search(text)))


def _group_lines(lines: Iterable[Line]) -> list[list[Line]]:
    """Returns the lines of each event. Those of several sources may alternate."""
    groups: list[list[Line]] = []
    open_groups: dict[str, list[Line]] = {}
    source = ""
    for line in lines:
        is_start = has_header(line.text) and not _is_second_line(open_groups.get(line.source), line)
        if line.is_record or is_start:
            source = line.source
        if not is_start and source in open_groups and _belongs_to(open_groups[source][0], line):
            open_groups[source].append(line)
        elif line.text.strip() or line.fields:
            open_groups[source] = [line]
            groups.append(open_groups[source])
    return groups


def _is_second_line(group: Sequence[Line] | None, line: Line) -> bool:
    return bool(
        group and _LEVEL_AND_MESSAGE.match(line.text) and _TIME_AND_METHOD.fullmatch(group[-1].text)
    )


def _belongs_to(first: Line, line: Line) -> bool:
    """Whether a line without a header continues the event that begins with `first`."""
    if not line.is_record:
        return True
    if line.fields and not line.text:
        return False
    if (
        first.time
        and line.time
        and not 0 <= line.time.seconds - first.time.seconds <= _MAX_TRACE_DELAY_S
    ):
        return False
    return is_stack_trace(line.text) or has_header(first.text)


def _build_event(group: Sequence[Line]) -> LogEvent:
    first = group[0]
    lines = _unwrap(group)
    own_fields, *later_fields = dict.fromkeys(line.fields for line in group)
    lines[0] += f" {clean_text(own_fields)}"
    lines += map(clean_text, later_fields)
    return LogEvent(
        tuple(filter(None, map(_squeeze_blanks, lines))), first.source, find_event_time(first)
    )


def _squeeze_blanks(text: str) -> str:
    return (_BLANKS.sub(" ", text) if "  " in text or "\t" in text else text).strip()


def _unwrap(group: Sequence[Line]) -> list[str]:
    """Joins the lines that were wrapped between two words, or after a hyphen."""
    if len(group) == 1:
        return [group[0].text]
    # A single long word may exceed the width.
    width = max((len(line.original) for line in group if " " in line.text.strip()), default=0)
    is_log = group[0].is_record or has_header(group[0].text)
    lines = [[group[0].text.strip()]]
    for previous, line in pairwise(group):
        if not _is_wrapped(previous, line, width, is_log=is_log):
            lines.append([])
        elif not re.fullmatch(r"\w-", previous.text[-2:]):
            lines[-1].append(" ")
        lines[-1].append(line.text.strip())
    return ["".join(parts) for parts in lines]


def _is_wrapped(previous: Line, line: Line, width: int, *, is_log: bool) -> bool:
    """Whether a line is the rest of the previous one, in which its first word had no room."""
    if line.is_record or is_stack_trace(line.text):
        return False
    before = previous.text.strip()
    word = line.text.strip().partition(" ")[0]
    if before.endswith(("offset", "offsets", "epoch", "partition")) and _NUMBER.match(word):
        return True
    # With a proportional font, the lines differ in length.
    has_room = len(previous.original) + len(word) < max(width, MIN_WIDTH) * 0.8
    is_list = word == before.partition(" ")[0]
    is_new_sentence = (
        not is_log and _SENTENCE.match(line.text) and not before.endswith((":", ",", "]", "-"))
    )
    return not (has_room or is_list or is_new_sentence)


def _sort_events(events: Iterable[LogEvent]) -> list[LogEvent]:
    logs = group_rows(events, lambda event: event.log)
    return [event for log in logs.values() for event in _sort_log(log)]


def _sort_log(events: list[LogEvent]) -> list[LogEvent]:
    """Events of the same time follow the direction of the others, if these have one."""
    times = list(_count_days(event.time for event in events if event.time))
    if not times:
        return events
    forward = sum(first < second for first, second in pairwise(times))
    backward = sum(first > second for first, second in pairwise(times))
    direction = 0
    if forward > _MAJORITY * backward:
        direction = 1
    elif backward > _MAJORITY * forward:
        direction = -1
    numbered = [
        LogEvent(event.lines, event.source, time, direction * number)
        for number, (event, time) in enumerate(zip(events, times), 1)
    ]
    return sorted(numbered, key=lambda event: (event.time, event.sequence))


def _count_days(times: Iterable[LogTime]) -> Iterator[LogTime]:
    """A time without a date is put on the day that brings it closest to the previous one."""
    previous = None
    for time in times:
        days = 0
        if previous and time.clock == TIME_OF_DAY:
            days = round((previous.seconds - time.seconds) / DAY_S)
        previous = LogTime(time.clock, time.seconds + days * DAY_S)
        yield previous
