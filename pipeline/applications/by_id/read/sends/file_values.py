"""Turns the cells of a file of sends into ids, numbers, outcomes and times."""

from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

ACKNOWLEDGED = "acknowledged"
UNKNOWN = "unknown"
_OUTCOMES = (ACKNOWLEDGED, "failed", UNKNOWN)
_NULL_WORDS = ("null", "none", "nan", "\\n")
"""As databases, Python and pandas write a missing value."""
_NUMBER = r"^[+-]?\d{1,19}(\.\d+)?([eE][+-]?\d{1,2})?$"
EPOCH_RANGES = {
    per_second: range(10**9 * per_second, 5 * 10**9 * per_second)
    for per_second in (1, 10**3, 10**6, 10**9)
}
"""The numbers that are times, by their units in a second. From 2001 to 2128, the size of a number shows its unit.

A number up to 0 says that the time is not known. Any other one is refused, in a file and in a table.
"""
_SPELLED_TIME = (
    r"(?i)^(?P<year>\d{4})[-/.]?(?P<month>\d\d)[-/.]?(?P<day>\d\d)[T _]+"
    r"(?P<hour>\d\d):?(?P<minute>\d\d):?(?P<second>\d\d)(?:[.,](?P<fraction>\d{1,3})\d*)?"
    r" ?(?P<utc>Z|UTC|GMT)?(?P<shift>[+-]\d\d(?::?\d\d)?)?(?: ?\[[\w/+-]+\])?$"
)
_YEAR_LAST = r"^\d\d?[-/.]\d\d?[-/.]\d\d"
_ROUNDED_TIME = r"^\d([.,]\d{1,5})?E\+\d+$"
_ROUNDED = "a number that a spreadsheet has rounded. Export the file again, and do not save it with a spreadsheet"
_TIME_ADVICE = "Write times like 2025-03-04T05:06:07Z, or as milliseconds since 1970"
NOT_A_TIME = "a number that is not a time since 1970"


class BadValue(Exception):
    """A cell cannot be read. `row` counts from 0, and `problem` does not quote the cell."""

    def __init__(self, row: int, problem: str) -> None:
        super().__init__(row, problem)
        self.row = row
        self.problem = problem


class Times(NamedTuple):
    """A time without a zone is read as if it were in UTC."""

    epoch_ms: pa.Array
    has_zone: bool


def read_texts(cells: pa.Array) -> pa.Array:
    """Returns text without the spaces around it, and null for an empty one. Other types stay as they are."""
    if not _is_text(cells):
        return cells
    texts = pc.utf8_trim_whitespace(cells.cast(pa.string()))
    return _drop_where(texts, pc.equal(texts, ""))


def read_ids(cells: pa.Array) -> pa.Array:
    """A word for a missing value, or an id that a spreadsheet has rounded, would seem to be a lost send."""
    if not _is_text(cells):
        return cells
    _refuse_rounded(cells)
    return _drop_null_words(cells)


def read_fields(cells: pa.Array) -> pa.Array:
    """Takes a column of `same`, in which a word such as "none" may be a value."""
    if not _is_text(cells):
        return cells
    _refuse_rounded(cells)
    _refuse(
        pc.match_substring_regex(cells, r"^[+-]?\d[\d.]*,\d[\d,.]*$"),
        "a number with a comma, which may mark either its fraction or its thousands. Write numbers like 1234.5",
    )
    return _drop_where(cells, pc.is_in(cells, pa.array(["NULL", "\\N"])))


def _refuse_rounded(cells: pa.Array) -> None:
    if pc.any(pc.match_substring(cells, "+")).as_py():
        _refuse(pc.match_substring_regex(cells, r"^\d([.,]\d+)?[Ee]\+\d+$"), _ROUNDED)


def restore_spaces(ids: pa.Array, cells: pa.Array) -> pa.Array:
    """Takes the result of `read_ids`, and the cells from which `read_texts` has taken the spaces."""
    if not _is_text(cells):
        return ids
    cells = _drop_where(cells.cast(pa.string()), ids.is_null())
    return ids if cells.equals(ids) else cells


def read_outcomes(cells: pa.Array) -> pa.Array:
    outcomes = pc.ascii_lower(cells.cast(pa.string()))
    is_known = pc.is_in(outcomes, pa.array(_OUTCOMES))
    _refuse(pc.invert(is_known), f"none of the words {', '.join(_OUTCOMES)}")
    return outcomes


def read_numbers(cells: pa.Array) -> pa.Array:
    """Returns partitions or offsets. Kafka's clients give a negative number if they do not know one."""
    try:
        numbers = cells.cast(pa.int64())
    except pa.ArrowInvalid:
        # pandas writes 12.0 if the column has an empty cell.
        texts = _drop_null_words(cells.cast(pa.string()))
        problem = "something other than a whole number. If it is not known, leave the cell empty"
        _refuse(pc.invert(pc.match_substring_regex(texts, _NUMBER)), problem)
        floats = texts.cast(pa.float64())
        is_exact = pc.and_(pc.equal(floats, pc.floor(floats)), pc.less(pc.abs(floats), 2.0**53))
        _refuse(pc.invert(is_exact), problem)
        numbers = floats.cast(pa.int64())
    return _drop_where(numbers, pc.less(numbers, 0))


def read_times(cells: pa.Array) -> Times:
    """Takes timestamps, numbers since 1970 in any unit, and dates that begin with the year."""
    if pa.types.is_timestamp(cells.type):
        return Times(_to_epoch_ms(cells), cells.type.tz is not None)
    texts = cells.cast(pa.string())
    # Arrow is slow to refuse a whole column, so the first cells choose the way.
    if _can_cast(texts[:10], pa.timestamp("us", "UTC")):
        try:
            return Times(_to_epoch_ms(texts.cast(pa.timestamp("us", "UTC"))), has_zone=True)
        except pa.ArrowInvalid:
            pass  # The code below reads more spellings, and finds the cell that has none of them.
    texts = _drop_null_words(texts)
    _refuse(pc.match_substring_regex(texts, _ROUNDED_TIME), _ROUNDED)
    is_number = pc.match_substring_regex(texts, _NUMBER)
    numbers = _read_epoch_numbers(_drop_where(texts, pc.invert(is_number)))
    spelled = _read_spelled_times(_drop_where(texts, is_number))
    return Times(pc.coalesce(numbers, spelled.epoch_ms), spelled.has_zone)


def _read_epoch_numbers(texts: pa.Array) -> pa.Array:
    numbers = texts.cast(pa.float64()).to_numpy(zero_copy_only=False)
    epoch_ms = np.full(len(numbers), np.nan)
    for per_second, times in EPOCH_RANGES.items():
        is_inside = (numbers >= times.start) & (numbers < times.stop)
        epoch_ms = np.where(is_inside, numbers * (1000 / per_second), epoch_ms)
    is_wrong = np.isnan(epoch_ms) & (numbers > 0)
    _refuse(pa.array(is_wrong), f"{NOT_A_TIME}. {_TIME_ADVICE}")
    # Without the rounding, the float for 0.123 s could become 122 ms.
    return pa.array(np.floor(epoch_ms.round(3)), from_pandas=True).cast(pa.int64())


def _read_spelled_times(texts: pa.Array) -> Times:
    parts = pc.extract_regex(texts, _SPELLED_TIME)
    is_wrong = pc.and_(pc.is_valid(texts), pc.is_null(parts))
    if pc.any(is_wrong).as_py():
        # Also on the 13th of a month: otherwise an export that works today would fail on the 1st.
        _refuse(
            pc.match_substring_regex(texts, _YEAR_LAST),
            f"a date that may begin with the day or with the month. {_TIME_ADVICE}",
        )
        _refuse(
            is_wrong, f"something other than a date with hours, minutes and seconds. {_TIME_ADVICE}"
        )
    year, month, day, hour, minute, second, fraction, utc, shift = parts.flatten()
    has_shift = pc.not_equal(shift, "")
    date = pc.binary_join_element_wise(year, month, day, "-")
    clock = pc.binary_join_element_wise(hour, minute, second, ":")
    ending = (pc.utf8_rpad(fraction, 3, "0"), pc.if_else(has_shift, shift, "Z"))
    iso = pc.binary_join_element_wise(date, "T", clock, ".", *ending, "")
    moment = pa.timestamp("ms", "UTC")
    if not _can_cast(iso, moment):
        raise BadValue(_find_uncastable(iso, moment), "a date or a time that does not exist")
    has_zone = pc.all(pc.or_(has_shift, pc.not_equal(utc, "")), min_count=0).as_py()
    return Times(_to_epoch_ms(iso.cast(moment)), has_zone)


def decode_texts(cells: pa.Array) -> pa.Array:
    """Takes the bytes of a text file."""
    if not _can_cast(cells, pa.string()):
        raise BadValue(
            _find_uncastable(cells, pa.string()), "text that is not UTF-8. Save the file as UTF-8"
        )
    return cells.cast(pa.string())


def _to_epoch_ms(moments: pa.Array) -> pa.Array:
    return moments.cast(pa.timestamp("ms", moments.type.tz), safe=False).cast(pa.int64())


def _is_text(cells: pa.Array) -> bool:
    return bool(pa.types.is_string(cells.type) or pa.types.is_large_string(cells.type))


def _can_cast(cells: pa.Array, target: pa.DataType) -> bool:
    try:
        cells.cast(target)
    except pa.ArrowInvalid:
        return False
    return True


def _find_uncastable(cells: pa.Array, target: pa.DataType) -> int:
    return next(row for row in range(len(cells)) if not _can_cast(cells[row : row + 1], target))


def _drop_null_words(texts: pa.Array) -> pa.Array:
    return _drop_where(texts, pc.is_in(pc.ascii_lower(texts), pa.array(_NULL_WORDS)))


def _drop_where(cells: pa.Array, condition: pa.Array) -> pa.Array:
    if not pc.any(condition).as_py():
        return cells
    return pc.if_else(condition, pa.scalar(None, cells.type), cells)


def _refuse(is_wrong: pa.Array, problem: str) -> None:
    if pc.any(is_wrong).as_py():
        raise BadValue(pc.index(is_wrong, True).as_py(), problem)
