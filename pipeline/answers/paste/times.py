"""Reads the time of a log line. Only a time with a date and a zone can be compared with Kafka's logs."""

import re
from datetime import date
from typing import NamedTuple

DAY_S = 86_400
TIME_OF_DAY = "time of day"
"""The clock of times without a date."""
_UTC = "UTC"
_LOCAL = "local"
_DATE_LENGTH = 24
_TIME = re.compile(
    r"(?P<hour>\d\d?):(?P<minute>\d\d):(?P<second>\d\d)(?!:\d\d\b)(?:[.,:](?P<fraction>\d{1,9})(?![\d/]|-\d\d-))?"
    r"(?: ?(?P<half>[AP]M)\b)?(?P<zone>Z| UTC| ?(?P<zone_hours>[+-]\d\d):?(?P<zone_minutes>\d\d)\b)?",
    re.ASCII,
)
_ISO_DATE = re.compile(r"(\d{4})[-/.](\d\d)[-/.](\d\d)[T ,;_\t]{1,2}$", re.ASCII)
_OTHER_DATE = re.compile(
    r"(?:\d\d?[-/. ](?:\d\d?|[A-Z][a-z]{2})[-/. ]\d{2,4}|[A-Z][a-z]{2} +\d\d?(?:,? \d{4})?|\b\d\d-\d\d)[ ,@:T]+$"
)
_EPOCH = re.compile(r"(?:%\d\|)?(\d{10})(?:\.(\d{1,9})|((?:\d{3}){0,3}))\b", re.ASCII)
"""Seconds, milliseconds, microseconds or nanoseconds. librdkafka puts its level before them."""


class LogTime(NamedTuple):
    """Two times can be compared only if they have the same `clock`.

    A date such as 01/02/03 has several readings, so each date that is not in ISO order is a clock of its own.
    """

    clock: str
    seconds: float

    @property
    def unix_ms(self) -> int | None:
        return round(self.seconds * 1000) if self.clock == _UTC else None


def find_time(text: str) -> LogTime | None:
    """Returns the first time in a text. A Unix time counts only at the beginning."""
    if epoch := _EPOCH.match(text):
        return LogTime(_UTC, float(f"{epoch[1]}.{epoch[2] or epoch[3]}"))
    match = _TIME.search(text)
    if match is None:
        return None
    hour = int(match["hour"])
    if match["half"]:
        hour = hour % 12 + (12 if match["half"] == "PM" else 0)
    seconds = (
        hour * 3600
        + int(match["minute"]) * 60
        + float(f"{match['second']}.{match['fraction'] or 0}")
    )
    if match["zone_hours"]:
        shift_s = abs(int(match["zone_hours"])) * 3600 + int(match["zone_minutes"]) * 60
        seconds += shift_s if match["zone_hours"].startswith("-") else -shift_s

    before = text[max(match.start() - _DATE_LENGTH, 0) : match.start()]
    if day := _ISO_DATE.search(before):
        try:
            days = (date(*map(int, day.groups())) - date(1970, 1, 1)).days
        except ValueError:
            return None
        return LogTime(_UTC if match["zone"] else _LOCAL, days * DAY_S + seconds)
    day = _OTHER_DATE.search(before)
    return LogTime(day[0] if day else TIME_OF_DAY, seconds)
