"""How all reports write names, lists and times."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from pipeline.model.text import format_utc as format_utc
from pipeline.model.text import join_first

Row = dict[str, Any]
MAX_NAMED = 3
"""How many places or findings a sentence names. It counts the others."""
COMMAND = "Next"
"""The label of a line that is a command, and so is never wrapped."""


class Line(NamedTuple):
    """A statement with a label of at most nine characters."""

    label: str
    text: str


def join_some(names: Sequence[str], separator: str = ", ", total: int = 0) -> str:
    return join_first(names, MAX_NAMED, separator, total)


def shorten(lines: Sequence[str], limit: int, source: str = "findings.jsonl") -> list[str]:
    """Returns the first lines, and a last one that says how many more the source holds."""
    return [*lines[:limit], *mention_rest(len(lines) - limit, source)]


def mention_rest(count: int, source: str = "findings.jsonl") -> list[str]:
    """Returns the line that ends a list from which `count` entries were left out, if any were."""
    return [f"... and {count:,} more in {source}"] if count > 0 else []


def join_numbers(numbers: Iterable[int]) -> str:
    """Lists ascending numbers, with a range for more than three in a row: `1 to 12, 14`."""
    parts = []
    for _, pairs in groupby(enumerate(numbers), key=lambda pair: pair[1] - pair[0]):
        row = [str(number) for _, number in pairs]
        parts += [f"{row[0]} to {row[-1]}"] if row[MAX_NAMED:] else row
    return ", ".join(parts)


def name_partition(row: Mapping[str, Any]) -> str:
    """Returns `topic-partition`, which is also the name of its directory."""
    return f"{row['topic']}-{row['partition']}"


def spell_out(identifier: str) -> str:
    """Writes a value such as `not_seen` as words."""
    return identifier.replace("_", " ")


def format_instant(timestamp_ms: int) -> str:
    """Returns a time in UTC with its milliseconds."""
    text = format_utc(timestamp_ms)
    return f"{text[:-1]}.{timestamp_ms % 1000:03d}Z" if text.endswith("Z") else text


def format_period(first_ms: int | None, last_ms: int | None) -> str:
    """Returns `FIRST to LAST`, or one time if the other is unknown or the same."""
    times = (format_utc(time_ms) for time_ms in (first_ms, last_ms) if time_ms is not None)
    return " to ".join(dict.fromkeys(times))
