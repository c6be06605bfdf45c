"""Describes what prevents a verdict on a dump text."""

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import NamedTuple

from pipeline.bronze.inputs.input_check import WANTED
from pipeline.bronze.inputs.inventory import TextKind
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, join_first
from pipeline.wire.dump_text.lines import KLOG, OTHER, is_continuation, read_line
from pipeline.wire.dump_text.section import (
    EDITED,
    ELIDED,
    GARBLED,
    LOST_LETTERS,
    NO_DECODER,
    NO_LOG,
    OTHER_TOOL,
    TOOL_FAILED,
    NotRead,
)
from pipeline.wire.dump_text.shortened import DUMP_COMMAND, describe_transactions
from pipeline.wire.dump_text.tools import parse_tool_output
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_LINE_START_BYTES = 4096
_SHOWN_LINES = 8
SHOWN_TRANSACTIONS = 3
_BROKEN = "bad_record"
_FLAWS = {
    ELIDED: "showing that text was left out",
    EDITED: "with values that no broker writes",
    GARBLED: "with an unknown prefix, encoding or line ending, or filled with zeros",
    _BROKEN: "with missing or contradictory values",
}
WRAPPED = "lines that a terminal or a mail program seems to have wrapped"
_LINE_BREAKS = (
    "If it is unchanged, an id or the name of a header may contain a line break. "
    "Then audit the .log files instead"
)
_ADVICE = f"The audit needs {WANTED}"
DECODERS = {TXN_TOPIC: "--transaction-log-decoder", OFFSETS_TOPIC: "--offsets-decoder"}


class Flaw(NamedTuple):
    """Something that prevents a verdict on a text. The fields are those of `Skipped`."""

    reason: str
    detail: str
    text_kind: TextKind | None = None


class FlawedLines(NamedTuple):
    """How many lines were not read for a reason, and the numbers of the first ones."""

    reason: str
    total: int
    numbers: list[int]

    def format_numbers(self) -> str:
        return f"(line {join_first(self.numbers, len(self.numbers), total=self.total)})"


def tally_flaws(rows: Iterable[NotRead]) -> list[FlawedLines]:
    """Counts a line once for each reason."""
    lines = dict.fromkeys((row.reason, row.line) for row in rows)
    return merge_flaws(FlawedLines(reason, 1, [line]) for reason, line in lines)


def merge_flaws(tallies: Iterable[FlawedLines]) -> list[FlawedLines]:
    """Returns one tally for each reason."""
    return [
        FlawedLines(
            reason,
            sum(tally.total for tally in own),
            sorted(number for tally in own for number in tally.numbers)[:_SHOWN_LINES],
        )
        for reason, own in group_rows(tallies, lambda tally: tally.reason).items()
    ]


def describe_flaws(
    tallies: list[FlawedLines],
    text: bytes = b"",
    *,
    console_counts: Iterable[tuple[str, int]] = (),
    has_dump: bool = True,
) -> list[Flaw]:
    """Describes the lines that were not read. With the whole `text` of a small file, it also says what they show."""
    flaws = [_describe_console_output(topic, count) for topic, count in console_counts]
    flaws += [
        _describe_other_tool(text, tally, has_dump)
        for tally in tallies
        if tally.reason == OTHER_TOOL
    ]
    return [*_describe_dump_lines(text, tallies), *flaws] if has_dump or not flaws else flaws


def describe_failed_command(first_lines: list[int], line_count: int) -> Flaw:
    """Describes so many lines with the errors of a dump command, of which the first are given."""
    where = FlawedLines(TOOL_FAILED, line_count, first_lines[:_SHOWN_LINES]).format_numbers()
    return Flaw(
        TOOL_FAILED,
        f"signs that a dump command failed, which may have ended the dump early {where}. Fix the cause and dump the "
        "file again. If the log is damaged, audit the .log file itself",
    )


def describe_missing_log(open_txns: list[str], count: int) -> Flaw:
    """Describes producer snapshots with so many open transactions, of which the first are given."""
    listed = _format_transactions(open_txns, count)
    return Flaw(
        NO_LOG, f"a producer snapshot, but not the log of its partition. {listed}. {_ADVICE}"
    )


def read_line_starts(text: bytes) -> Iterator[str]:
    """Yields enough of each line to recognise the tool and the transaction."""
    return (line[:_LINE_START_BYTES].decode("utf-8", "replace") for line in text.split(b"\n"))


def _describe_dump_lines(text: bytes, tallies: list[FlawedLines]) -> Iterator[Flaw]:
    for tally in tallies:
        reason, total, numbers = tally
        where = tally.format_numbers()
        if reason == _BROKEN and _is_wrapped(text, set(numbers)):
            yield Flaw(
                reason,
                f"{WRAPPED} {where}. Paste them again without the line breaks, or use the original file",
            )
        elif reason == TOOL_FAILED:
            yield describe_failed_command(numbers, total)
        elif reason == NO_DECODER:
            options = " and ".join(f"{topic} with {option}" for topic, option in DECODERS.items())
            yield Flaw(
                reason,
                f"{format_count(total, 'record')} of an internal topic as raw bytes {where}. Dump {options}",
            )
        elif reason == LOST_LETTERS:
            yield Flaw(
                reason,
                f"names of groups or transactional ids that were not printed in UTF-8 {where}, so different names "
                "may look alike. Dump again with a UTF-8 locale, such as LC_ALL=C.UTF-8",
            )
        elif reason in _FLAWS:
            detail = f"{format_count(total, 'line')} {_FLAWS[reason]} {where}"
            if reason == _BROKEN and (shown := describe_transactions(read_line_starts(text))):
                detail += (
                    f". The text shows these transactions: {join_first(shown, SHOWN_TRANSACTIONS)}"
                )
            detail += f". Audit the complete, unchanged output of {DUMP_COMMAND}"
            if reason == _BROKEN:
                detail += f". {_LINE_BREAKS}"
            yield Flaw(reason, detail, TextKind.FLAWED_DUMP)


def _is_wrapped(text: bytes, broken_lines: set[int]) -> bool:
    """Returns whether a broken line continues in the next one. Line numbers begin at 1."""
    lines = [line.rstrip("\r") for line in read_line_starts(text)]
    widths = list(map(len, lines))
    width = max(widths)
    is_common_width = widths.count(width) > 1
    return any(
        is_continuation(following)
        or (is_common_width and len(line) == width and read_line(following).kind == OTHER)
        for number, (line, following) in enumerate(pairwise(lines), 1)
        if number in broken_lines
    )


def _describe_console_output(topic: str, count: int) -> Flaw:
    lines = f"{format_count(count, 'line')} from a console consumer, which prints no offsets"
    advice = (
        f"Audit the output of this command for {topic} instead: "
        f"kafka-dump-log.sh {DECODERS[topic]} --files FILE"
    )
    return Flaw("no_offsets", f"{lines}. {advice}")


def _describe_other_tool(text: bytes, tally: FlawedLines, has_dump: bool) -> Flaw:
    """Says which other tools printed a text, and names the open transactions that they list."""
    output = parse_tool_output(read_line_starts(text))
    tools = " and ".join(output.tools) or "another tool"
    content = ""
    if output.open_txns:
        content = f". {_format_transactions(output.open_txns, len(output.open_txns))}"
    elif output.idle:
        content = f". It lists {format_count(output.idle, 'producer')} and no open transaction"
    kind = TextKind.TOOL_TABLE if set(output.tools) - {KLOG} else None
    if has_dump:
        return Flaw(
            OTHER_TOOL,
            f"output of {tools} {tally.format_numbers()}, which the audit cannot check{content}",
            kind,
        )
    return Flaw(
        OTHER_TOOL,
        f"the output of {tools}, which the audit cannot check{content}. "
        f"Read this file yourself, and leave it out of the input. {_ADVICE}",
        kind,
    )


def _format_transactions(first: list[str], count: int) -> str:
    named = join_first(first, min(len(first), SHOWN_TRANSACTIONS), total=count)
    return f"It lists {format_count(count, 'open transaction')}: {named}"
