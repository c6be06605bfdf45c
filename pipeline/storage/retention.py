"""Reads how long the properties of a table ask to keep its old files and versions.

Delta on Spark accepts `90 days` and `INTERVAL 1 WEEK 3 DAYS` (`DeltaConfigs.parseCalendarInterval`). `deltalake` reads
only `interval NUMBER UNIT` correctly, and gives no error for other forms. Its vacuum, the tombstones of its checkpoints
and its cleanup of the log all depend on these properties.
"""

import math
import re
from collections.abc import Mapping
from fractions import Fraction

_PROPERTIES = ("delta.deletedFileRetentionDuration", "delta.logRetentionDuration")
_SECONDS: dict[str, int | Fraction] = {
    "week": 604_800,
    "day": 86_400,
    "hour": 3_600,
    "minute": 60,
    "second": 1,
    "millisecond": Fraction(1, 10**3),
    "microsecond": Fraction(1, 10**6),
}
_UNITS = "|".join(_SECONDS)
_TERM = re.compile(rf"\+?([0-9]{{1,18}}(?:\.[0-9]{{1,9}})?) ({_UNITS})s? ")
_PORTABLE = re.compile(rf"interval [0-9]+ ({_UNITS})s?")
_MAX_SECONDS = 10_000 * 366 * 86_400
"""`deltalake` subtracts a retention from the present time, which must not overflow."""


def list_unreadable(properties: Mapping[str, str]) -> dict[str, str]:
    """Returns the properties of retention whose duration is not known."""
    return {
        name: text
        for name, text in properties.items()
        if name in _PROPERTIES and not _respell(text)
    }


def list_respelt(properties: Mapping[str, str]) -> dict[str, str]:
    """Returns the properties that `deltalake` would misread, with the same durations in the form that it reads."""
    return {
        name: portable
        for name, text in properties.items()
        if name in _PROPERTIES and (portable := _respell(text)) and portable != text
    }


def _respell(text: str) -> str | None:
    """Returns a duration as `interval NUMBER UNIT`, or None if it cannot be read."""
    terms = " ".join(text.lower().split()).removeprefix("interval ") + " "
    if not re.fullmatch(f"(?:{_TERM.pattern})+", terms):
        return None
    seconds = math.ceil(
        sum(Fraction(count) * _SECONDS[unit] for count, unit in _TERM.findall(terms))
    )
    if seconds > _MAX_SECONDS:
        return None
    if _PORTABLE.fullmatch(text):
        return text
    unit = next(unit for unit in ("day", "hour", "second") if seconds % _SECONDS[unit] == 0)
    return f"interval {seconds // _SECONDS[unit]} {unit}s"
