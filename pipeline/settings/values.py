"""The types of settings. They accept values as people write them, and refuse ambiguous ones with an example."""

import os
import re
import reprlib
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, ValidationInfo

from pipeline.model.address import parse_address
from pipeline.model.text import sanitise
from pipeline.settings.patterns import find_unmatched, suggest

EMPTY = "the value is empty. Give this setting a value, or leave it out."
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_DIGITS_OF_UNITS = {10: 10**9, 13: 10**6, 16: 10**3, 19: 1}
"""The unit of a Unix time in nanoseconds, by its number of digits. This holds from 2001 to 2286."""
_YEAR_FIRST = re.compile(r"\A(\d{4})[-/.](\d{1,2})[-/.](\d{1,2})(?!\d)")
_DAY_FIRST = re.compile(r"\A(\d{1,2})\.(\d{1,2})\.(\d{4})(?!\d)")
_OFFSET = re.compile(r"(?<=\d) ?(?:(Z|UTC|GMT)|([+-]\d\d(?::?\d\d)?))\Z", re.IGNORECASE)
_SPAN = re.compile(
    r"(\d[\d_]*) ?(?:(ms|milliseconds?)|(s|sec|seconds?)|(m|min|minutes?)|(h|hours?)|(d|days?))?",
    re.IGNORECASE,
)
_UNITS_MS = {1: 1, 2: 1, 3: 1_000, 4: 60_000, 5: 3_600_000, 6: 86_400_000}
"""The unit for the last matching group of `_SPAN`."""
MAX_SPAN_MS = 10**15
_MAX_WHOLE = 2**63 - 1
_OTHER_BASES = ("0x", "0b")
_VERSION = re.compile(
    r"(?:kafka_2\.1\d-|kafka |0\.\d+\.\d+-kafka-)?v?([0-9]{1,4}(?:\.[0-9]{1,4}){1,3})"
    r"(?:\.x|-[a-z][\w.-]*| \(.*)?",
    re.IGNORECASE,
)
_FIRST_OF_CONFLUENT = 5
"""A major version this high belongs to Confluent Platform, not to Apache Kafka."""


class EmptyValue(ValueError):
    """A setting is an empty text."""


def parse_time(text: str) -> int:
    """Converts a date and time, also as `date` prints it, or a Unix time to milliseconds since 1970.

    Raises:
        ValueError: It is not a time, or it has no time zone and would mean another moment on another machine.
    """
    words = " ".join(text.split())
    if words == "0":  # It means the same in every unit.
        return 0
    if words.isdecimal() and len(words) in _DIGITS_OF_UNITS:
        return int(words) * _DIGITS_OF_UNITS[len(words)] // 10**6
    moment = _read_moment(words)
    if moment is None:
        raise ValueError(
            f"{sanitise(text)!r} is not a valid time. Write it like this: 2026-11-26T02:10:00Z"
        )
    if moment.tzinfo is None:
        in_utc = f"{moment.isoformat()}Z"
        raise ValueError(
            f"the time {sanitise(text)!r} has no time zone. Add Z or an offset "
            f"such as +01:00. If you mean UTC, write {in_utc}"
        )
    return (moment - _EPOCH) // timedelta(milliseconds=1)


def parse_day(text: str) -> date:
    """Parses a date without a time of day, or raises `ValueError`."""
    words = text.strip()
    moment = None if ":" in words or "T" in words else _read_moment(words)
    if moment is None:
        raise ValueError(f"{sanitise(text)!r} is not a valid date. Write it like this: 2027-01-31")
    return moment.date()


def _read_moment(text: str) -> datetime | None:
    """Parses the forms of date and time that have only one meaning. Returns None for any other text."""
    date_first = _DAY_FIRST.sub(r"\3-\2-\1", text)
    date_first = _YEAR_FIRST.sub(lambda at: f"{at[1]}-{at[2]:0>2}-{at[3]:0>2}", date_first)
    if ":" in text or "T" in text:  # The end of a date alone looks like an offset.
        date_first = _OFFSET.sub(lambda zone: "Z" if zone[1] else zone[2], date_first)
    for read in (datetime.fromisoformat, parsedate_to_datetime):
        try:
            return read(date_first)
        except ValueError, IndexError, TypeError, OverflowError:
            continue
    return None


def _parse_whole(text: str) -> int:
    """Unlike pydantic, this refuses `1.000`, which means a thousand in many countries."""
    try:
        number = int(text, 0 if text.startswith(_OTHER_BASES) else 10)
    except ValueError:
        raise ValueError(
            f"a whole number is expected, such as 1000, not {reprlib.repr(text)}"
        ) from None
    if abs(number) > _MAX_WHOLE:
        raise ValueError(f"{number} is too large")
    return number


def _parse_span(text: str) -> int:
    if text.startswith(_OTHER_BASES):
        text = str(_parse_whole(text))
    match = _SPAN.fullmatch(text.strip())
    if match is None:
        raise ValueError(
            f"{text!r} is not a valid duration. Write milliseconds, such as 30000, or "
            "a number with a unit, such as 30s, 10min or 24h."
        )
    span_ms = int(match[1]) * _UNITS_MS[match.lastindex or 1]
    if span_ms > MAX_SPAN_MS:
        raise ValueError(f"the duration {text} is too long")
    return span_ms


def _parse_size(text: str) -> int:
    match = re.fullmatch(r"([0-9_]+) ?([KMG]?)B?", text.strip().upper())
    if match is None:
        raise ValueError(f"a number of bytes is expected, such as 50000000 or 50M, not {text!r}")
    return _parse_whole(match[1]) * {"": 1, "K": 10**3, "M": 10**6, "G": 10**9}[match[2]]


def _parse_version(text: str) -> str:
    """Returns a version of Apache Kafka without what packagers add to it."""
    match = _VERSION.fullmatch(text.strip())
    if match is None:
        raise ValueError("this is not a Kafka version. Write it like this: 3.9.1")
    if int(match[1].partition(".")[0]) >= _FIRST_OF_CONFLUENT:
        raise ValueError(
            f"there is no Apache Kafka {match[1]}. If you use Confluent Platform, give the Kafka version "
            "that it contains. For example, Confluent Platform 7.5 contains Kafka 3.5."
        )
    return match[1]


def _refuse_empty(text: str) -> str:
    if not text.strip():
        raise EmptyValue(EMPTY)
    return text


def _parse_path(text: str) -> str:
    """Expands `~`, which a shell does not do in `--output=~/audits`."""
    return os.path.expanduser(_refuse_empty(text))


def parse_target(text: str) -> str:
    """Checks where to publish. A folder becomes absolute, because Spark may run in another folder."""
    if "/" not in text:
        split_schema_name(_refuse_empty(text))
        return text
    if "${" in text:
        raise ValueError(
            "the name of the folder cannot contain ${, which Spark takes for a variable"
        )
    has_scheme = bool(parse_address(text).scheme)
    return text.removesuffix("/") if has_scheme else os.path.abspath(_parse_path(text))


def split_schema_name(text: str) -> list[str]:
    """Splits a name such as `main.audit` at its dots. As in SQL, a part may stand in backticks."""
    parts = re.findall(r"`(?:[^`]|``)+`|[^.`]+", text)
    if ".".join(parts) != text:
        raise ValueError(
            "write a schema as NAME or CATALOG.NAME, and a folder with a /, such as ./lakehouse"
        )
    return [part[1:-1].replace("``", "`") if part[0] == "`" else part for part in parts]


def quote_name(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


def quote_parts(name: str) -> str:
    """Quotes each part of a name such as `main.audit`."""
    return ".".join(map(quote_name, split_schema_name(name)))


def _split_inputs(texts: tuple[str, ...]) -> tuple[str, ...]:
    """Splits paths at commas, except in addresses and in names that exist."""
    paths = []
    for text in texts:
        is_single = "://" in text or parse_address(text).is_remote or os.path.lexists(text)
        paths += [text] if is_single else [path.strip() for path in text.split(",")]
    return tuple(map(_parse_path, paths))


def _normalise_choice(value: Any) -> Any:
    if isinstance(value, list | tuple):
        raise ValueError("one word is expected, not a list")
    return "_".join(value.lower().split()) if isinstance(value, str) else value


def _join_patterns(value: Any) -> Any:
    texts = value if isinstance(value, list | tuple) else [value]
    if texts and all(isinstance(text, str) for text in texts):
        return ",".join(map(_refuse_empty, texts))
    return value


def _refuse_switch(patterns: str) -> str:
    if patterns.lower() in ("true", "false", "yes", "no", "on", "off"):
        raise ValueError('names or patterns of topics are expected, such as [clicks, "metrics-*"]')
    return patterns


def _wrap_in_list(value: Any) -> Any:
    """Accepts a single entry without brackets, and texts with commas between them."""
    if isinstance(value, str):
        return [word.strip() for word in _refuse_empty(value).split(",")]
    return [value] if isinstance(value, dict) else value


def _check_code(code: str, info: ValidationInfo) -> str:
    """Refuses an unknown detector, which would silently have no effect. The context holds the codes that exist."""
    if info.context and code not in info.context:
        raise ValueError(f"there is no detector {code!r}{suggest(code, info.context)}")
    return code


def _check_code_patterns(patterns: str, info: ValidationInfo) -> str:
    if unmatched := find_unmatched(patterns, info.context or ()):
        _check_code(unmatched, info)
    return patterns


def require_format(pattern: str, message: str) -> AfterValidator:
    """Returns a validator that refuses a text with this message unless it matches a regular expression."""

    def check(text: str) -> str:
        if not re.fullmatch(pattern, text):
            raise ValueError(message)
        return text

    return AfterValidator(check)


def _convert_text(parse: Callable[[str], Any]) -> BeforeValidator:
    return BeforeValidator(lambda value: parse(value) if isinstance(value, str) else value)


def _convert_path(value: Any) -> Any:
    """A Python program may give a `Path` where a settings file has text."""
    return os.fspath(value) if isinstance(value, os.PathLike) else value


Time = Annotated[int, _convert_text(parse_time)]
Whole = Annotated[int, _convert_text(_parse_whole)]
Milliseconds = Annotated[int, _convert_text(_parse_span)]
Bytes = Annotated[int, _convert_text(_parse_size)]
Text = Annotated[str, _convert_text(_refuse_empty)]
FilePath = Annotated[str, BeforeValidator(_convert_path), AfterValidator(_parse_path)]
Target = Annotated[str, AfterValidator(parse_target)]
Inputs = Annotated[
    tuple[str, ...], _convert_text(lambda text: [text]), AfterValidator(_split_inputs)
]
Version = Annotated[str, AfterValidator(_parse_version)]
Patterns = Annotated[str, BeforeValidator(_join_patterns)]
TopicPatterns = Annotated[Patterns, AfterValidator(_refuse_switch)]
DetectorCode = Annotated[Text, AfterValidator(_check_code)]
DetectorPatterns = Annotated[Patterns, AfterValidator(_check_code_patterns)]
WebAddress = Annotated[
    str,
    AfterValidator(lambda text: text.strip().rstrip("/")),
    require_format(
        r"https?://[A-Za-z0-9._~:/-]+[A-Za-z0-9]",
        "this is not a valid web address. Write it like this: https://git.example/audit/docs",
    ),
]
ANY_CASE = BeforeValidator(_normalise_choice)
AS_LIST = BeforeValidator(_wrap_in_list)
