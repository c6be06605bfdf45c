"""Hashes the fields that `same` names, so that a value has one hash in a record, a table and a file.

    10, 10.0, "10.00" and Decimal("10.0")            are equal
    "2026-05-04T12:00:00+02:00" and that timestamp   are equal
    null, a missing field and ""                     are equal, and differ from 0
    "007" and 7, "EUR" and "eur"                     differ

Tests: `tests/applications/by_id/records/test_field_hashes.py`.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from hashlib import blake2b
from typing import Any

import numpy as np
import pyarrow as pa

from pipeline.applications.by_id.read.payloads.identity import Values, spell_number
from pipeline.applications.by_id.read.payloads.spellings import format_number

FIELD_HASHES = pa.list_(pa.int64())
"""One hash for each field of a record or a row."""
NO_VALUE = 0
UNREADABLE = -(2**63)
"""The record cannot be decoded. No hash is lower."""
_NUMBER = re.compile(r"[+-]?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]{1,3})?")
_TIME = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}")
_BOOLEANS = {"True": "true", "TRUE": "true", "False": "false", "FALSE": "false"}
_FLOAT_DIGITS = 9
"""So many digits identify each number of 32 bits."""
_FLOATS_WITH_FRACTIONS = 2**23


def hash_fields(columns: Sequence[Values], hash_key: bytes) -> pa.Array:
    """Takes the values of each field, and returns `FIELD_HASHES`."""
    hashes = np.column_stack(
        [_hash_column(column, b"%b%d:" % (hash_key, at)) for at, column in enumerate(columns)]
    )
    offsets = np.arange(0, hashes.size + 1, len(columns), dtype=np.int32)
    return pa.ListArray.from_arrays(offsets, hashes.ravel())


def hash_field_columns(batch: pa.RecordBatch, hash_key: bytes) -> pa.Array:
    """Does the same for the columns that `name_field_column` names. Without any, the hashes are null."""
    names = [name for name in batch.schema.names if name.startswith("field")]
    if not names:
        return pa.nulls(len(batch), FIELD_HASHES)
    values = (batch[name].to_pylist(maps_as_pydicts="lossy") for name in names)
    return hash_fields([Values(column, {}) for column in values], hash_key)


def name_field_column(number: int) -> str:
    return f"field{number}"


def _hash_column(column: Values, prefix: bytes) -> np.ndarray:
    digests = [
        blake2b(prefix + text.encode(errors="surrogateescape"), digest_size=8).digest()
        if text
        else NO_VALUE.to_bytes(8)
        for text in map(spell_value, column.values)
    ]
    hashes = np.frombuffer(b"".join(digests), "<i8").copy()
    hashes[list(column.reasons)] = UNREADABLE
    return hashes


def spell_value(value: Any) -> str:
    """Returns the same text for equal values. It is empty for no value."""
    match value:
        case str():
            return _spell_text(value.strip())
        case None:
            return ""
        case int():
            return str(value).lower()
        case float() | Decimal():
            return _spell_text(spell_number(value))
        case bytes() | bytearray():
            return _spell_text(value.decode(errors="surrogateescape").strip())
        case datetime():
            return _spell_time(value)
        case Mapping():
            members = sorted((str(name), spell_value(member)) for name, member in value.items())
            return repr([(name, text) for name, text in members if text])
        case Sequence():
            return repr(list(map(spell_value, value)))
    if hasattr(value, "ToDatetime"):  # google.protobuf.Timestamp
        return _spell_time(value.ToDatetime())
    if hasattr(value, "ListFields"):  # any other message of Protobuf
        return spell_value({field.name: member for field, member in value.ListFields()})
    return str(value)  # A UUID, a date or a time of day


def _spell_text(text: str) -> str:
    """A CSV file, a header and JSON without a schema hold numbers and times as text."""
    if _NUMBER.fullmatch(text):
        return _spell_number(Decimal(text))
    if _TIME.match(text):
        with suppress(ValueError):  # It only begins like a time.
            return _spell_time(datetime.fromisoformat(text))
    return _BOOLEANS.get(text, text)


def _spell_number(number: Decimal) -> str:
    """A whole number is exact. One side may hold a fraction as a double, or as a float of 32 bits."""
    if number == number.to_integral_value():
        return format_number(number) if number else "0"
    double = float(number)
    number = Decimal(repr(double))
    is_long = len(number.as_tuple().digits) > _FLOAT_DIGITS
    if is_long and abs(double) < _FLOATS_WITH_FRACTIONS and float(np.float32(double)) == double:
        number = Decimal(str(np.float32(double)))
    return format_number(number)


def _spell_time(moment: datetime) -> str:
    """A time without a zone counts as UTC. A difference to 1970 cannot overflow, as a conversion could."""
    return f"time {moment.replace(tzinfo=moment.tzinfo or UTC) - datetime.fromtimestamp(0, UTC)}"
