"""Formats names, numbers and times for messages."""

import difflib
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from pipeline.model.escaping import sanitise as sanitise


def plural(count: int, singular: str, many: str = "") -> str:
    """Returns the singular or the plural for a number. The default plural adds an s."""
    return singular if count == 1 else many or f"{singular}s"


def format_count(count: int, singular: str, many: str = "") -> str:
    """Formats a number with its noun: `1 batch`, `2,000 batches`."""
    return f"{count:,} {plural(count, singular, many)}"


def join_first(items: Sequence[object], count: int, separator: str = ", ", total: int = 0) -> str:
    """Lists the first items and counts the others. `total` is the full count where `items` holds only the first."""
    rest = (total or len(items)) - count
    return separator.join(map(str, items[:count])) + (f" and {rest:,} more" if rest > 0 else "")


def format_value(value: object) -> str:
    """Formats a value that may be missing."""
    return "none" if value is None else str(value)


def is_one_offset(ranges: Sequence[tuple[int, int]]) -> bool:
    return len(ranges) == 1 and ranges[0][0] == ranges[0][1]


def format_offsets(ranges: Sequence[tuple[int, int]]) -> str:
    """Formats first and last offsets: `offset 3`, or `offsets 3..5, 9`."""
    parts = (str(first) if first == last else f"{first}..{last}" for first, last in ranges)
    return ("offset " if is_one_offset(ranges) else "offsets ") + ", ".join(parts)


def format_size(size_bytes: int) -> str:
    """Formats a number of bytes in a suitable unit."""
    for unit, size in (("TB", 10**12), ("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if size_bytes >= size:
            return f"{format_figure(size_bytes / size)} {unit}"
    return format_count(size_bytes, "byte")


def format_bound(amount: str, is_lower_bound: bool | None) -> str:
    """Returns a text such as `3 records`, or `at least 3 records`."""
    return f"at least {amount}" if is_lower_bound else amount


def format_span(milliseconds: float) -> str:
    """Formats a length of time in a suitable unit."""
    for unit, size in (("days", 86_400_000), ("h", 3_600_000), ("min", 60_000)):
        if milliseconds >= 2 * size:
            return f"{format_figure(milliseconds / size)} {unit}"
    return f"{milliseconds / 1000:.3g} s" if milliseconds >= 1000 else f"{milliseconds:.0f} ms"


def format_utc(timestamp_ms: int) -> str:
    """Returns a time in UTC, or the number itself if it is outside the calendar."""
    try:
        return datetime.fromtimestamp(timestamp_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%SZ")
    except OverflowError, ValueError, OSError:
        return f"{timestamp_ms} ms"


def format_figure(value: float) -> str:
    """Formats a number with three significant digits, or as a whole number from 1,000 on."""
    return f"{value:.3g}" if abs(value) < 999.5 else f"{value:,.0f}"


def suggest_nearest(word: str, candidates: list[str]) -> str:
    """Returns ` (did you mean 'x'?)` for a mistyped name, or nothing if no candidate is close."""
    return format_suggestion(find_nearest(word, candidates))


def find_nearest(word: str, candidates: Iterable[str]) -> str | None:
    return next(iter(difflib.get_close_matches(word, candidates, n=1, cutoff=0.5)), None)


def format_suggestion(name: str | None) -> str:
    return "" if name is None else f" (did you mean {name!r}?)"
