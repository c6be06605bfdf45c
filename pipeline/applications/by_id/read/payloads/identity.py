"""Takes from records what `by` and `per` name, and hashes it with a key that is made for one run.

A number, a text and a header with the same characters are the same id, so an id may change its format on the way.
A hash has two halves. Ids are equal if both halves are, and alike (see `spellings`) if only the first ones are.
"""

from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from hashlib import blake2b
from typing import Any, NamedTuple
from uuid import UUID

import numpy as np
from pandas.util import hash_array

from pipeline.applications.by_id.read.payloads.formats import (
    Decode,
    JsonNumber,
    Undecodable,
    decode_json_with_digits,
)
from pipeline.applications.by_id.read.payloads.spellings import format_number, loosen_all
from pipeline.wire.arrays import Array
from pipeline.wire.errors import WireError
from pipeline.wire.record_arrays import RecordArrays, find_header

Reasons = dict[int, str]
"""Why a record has no id, by its row."""
Written = Mapping[int, bytes]
"""The characters of one part of the ids, by row, where they may differ from the form that is compared."""
HASH_COLUMNS = ("hash_high", "hash_low", "hash_written")
_FRACTIONS = frozenset({float, JsonNumber, Decimal})
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_EXACT_FLOATS = 2**53
_BETWEEN_PARTS = b"\0"
_DECODED_AT_ONCE = 64
"""With many decoded records in memory, Python's garbage collector takes as long as the decoding."""
_DECODED_BYTES = 1 << 20
"""Decoded records take many times their size, so large ones are decoded one by one."""


class Values(NamedTuple):
    """One value for each record. That of a row in `reasons` means nothing."""

    values: Any
    reasons: Reasons


class Identities:
    """The ids of some records. Each id is hashed once, and a record is decoded once for all `expected` ids."""

    def __init__(
        self,
        records: RecordArrays,
        decoders: Mapping[str, Decode],
        hash_key: bytes,
        expected: Sequence[str] = (),
    ) -> None:
        self.records = records
        self.decoders = decoders
        self.hash_key = hash_key
        self.parts = {part for identity in expected for part in identity.split(",")}
        self.fields: dict[str, Values] = {}
        self.hashed: dict[str, Values] = {}

    def hash(self, identity: str) -> Values:
        """Returns the `HASH_COLUMNS` of each record. The last is 0 for most ids."""
        if identity not in self.hashed:
            columns = [self._read_part(part) for part in identity.split(",")]
            written = [self._spell_part(part) for part in identity.split(",")]
            self.hashed[identity] = _hash_parts(columns, written, identity, self.hash_key)
        return self.hashed[identity]

    def read(self, identity: str, wanted: tuple[bytes, ...] = ()) -> Values:
        """Returns a tuple for each record, with the bytes of each part of its id.

        A number has its shortest form, unless it is written with the characters of the `wanted` id.
        """
        columns = [self._read_part(part) for part in identity.split(",")]
        reasons = {row: why for column in columns for row, why in column.reasons.items()}
        ids = list(zip(*(column.values for column in columns)))
        written = [self._spell_part(part) for part in identity.split(",")]
        for row in set().union(*written):
            if _respell(ids[row], written, row) == wanted:
                ids[row] = wanted
        return Values(ids, reasons)

    def read_ranks(self, part: str) -> Values:
        """Returns a whole number or a time of each record as a 64-bit number."""
        ranks, reasons = _convert(self._read_part(part), partial(_to_rank, part))
        return Values(np.array([rank or 0 for rank in ranks], np.int64), reasons)

    def read_values(self, part: str) -> Values:
        """Returns a part of each record as it was decoded. It is None if the record lacks it."""
        place, _, name = part.partition(".")
        if place == "header":
            headers = Values(self.records.list_headers(), {})
            return _convert(headers, partial(_find_header, name.encode()))
        if not name:
            return Values(self._read_part(part).values, {})
        if part not in self.fields:
            self.parts.add(part)
            self._decode_fields(place)
        return self.fields[part]

    def _read_part(self, part: str) -> Values:
        place, _, name = part.partition(".")
        if place == "record":
            return Values(self.records.list_contents(), {})
        if place == "header":
            headers = Values(self.records.list_headers(), {})
            return _convert(headers, partial(_read_header, name.encode()))
        if not name:
            return self._read_bytes(place)
        return _format_values(part, self.read_values(part))

    def _spell_part(self, part: str) -> Written:
        """Call it after `_read_part`."""
        return _spell_numbers(self.fields[part].values) if part in self.fields else {}

    def _decode_fields(self, place: str) -> None:
        payloads, reasons = self._read_bytes(place)
        fields = {part: Values([], reasons) for part in self.parts if part.startswith(f"{place}.")}
        for start, piece in _split_payloads(payloads):
            nulls = (
                {row: reasons[start + row] for row, data in enumerate(piece) if data is None}
                if reasons
                else {}
            )
            documents, failures = _convert(Values(piece, nulls), self.decoders[place])
            reasons.update((start + row, why) for row, why in failures.items())
            for part, field in fields.items():
                field.values.extend(pick_field(documents, piece, part))
        self.fields |= fields

    def _read_bytes(self, place: str) -> Values:
        records = self.records
        sizes: Array = records.key_size if place == "key" else records.value_size
        reasons = dict.fromkeys(np.flatnonzero(sizes < 0).tolist(), f"it has no {place}")
        return Values(records.list_keys() if place == "key" else records.list_values(), reasons)


def _split_payloads(payloads: list[bytes | None]) -> Iterator[tuple[int, list[bytes | None]]]:
    """Yields the payloads that are decoded together, with the row of the first."""
    for start in range(0, len(payloads), _DECODED_AT_ONCE):
        piece = payloads[start : start + _DECODED_AT_ONCE]
        if sum(map(len, filter(None, piece))) <= _DECODED_BYTES:
            yield start, piece
        else:
            yield from ((row, [payload]) for row, payload in enumerate(piece, start))


def hash_columns(
    columns: Sequence[Sequence[object]],
    identity: str,
    hash_key: bytes,
    written: Sequence[Written] = (),
) -> Values:
    """Hashes a table's values, one column for each part of `identity`, like the same values in records.

    Args:
        written: For each column, the texts of a CSV file that have lost their spaces.
    """
    parts = [
        _format_values(part, Values(column, {}))
        for part, column in zip(identity.split(","), columns, strict=True)
    ]
    numbers = list(map(_spell_numbers, columns))
    return _hash_parts(parts, written if any(written) else numbers, identity, hash_key)


def format_row(values: Sequence[object], identity: str) -> tuple[bytes, ...]:
    """Returns the id of a table's row as `Identities.read` returns that of a record. Spark 3 gives a `bytearray`."""
    return tuple(
        _format_value(part, bytes(value) if isinstance(value, bytearray) else value)
        for part, value in zip(identity.split(","), values, strict=True)
    )


def rank_column(column: Sequence[object], part: str) -> Values:
    """Returns each whole number or time as a 64-bit number, and None for any other value."""
    return _convert(_format_values(part, Values(column, {})), partial(_to_rank, part))


def _hash_parts(
    columns: Sequence[Values], written: Sequence[Written], identity: str, hash_key: bytes
) -> Values:
    reasons = {row: why for column in columns for row, why in column.reasons.items()}
    parts = [[part or b"" for part in column.values] for column in columns]
    ids, loose_ids = parts[0], loosen_all(parts[0])
    if parts[1:]:
        ids = list(map(_BETWEEN_PARTS.join, zip(*parts)))
        loose_rows = zip(loose_ids, *map(loosen_all, parts[1:]))
        loose_ids = [repr(row).encode() for row in loose_rows]
    if "." in identity and not all(parts[0]):
        # Protobuf reads a text that was never set as an empty one.
        empty = (row for row, own in enumerate(zip(*parts)) if not any(own))
        reasons = dict.fromkeys(empty, f"{identity} is empty") | reasons
    high_key, low_key = _derive_keys(hash_key)
    hash_low = _hash_all(ids, low_key)
    hash_written = np.zeros_like(hash_low)
    respelled = {
        row: _BETWEEN_PARTS.join(_respell([part[row] for part in parts], written, row))
        for row in set().union(*written)
    }
    if respelled := {row: own for row, own in respelled.items() if own != ids[row]}:
        hash_written[list(respelled)] = _hash_all(list(respelled.values()), low_key)
    hash_high = _hash_all(loose_ids, high_key)
    return Values(np.column_stack([hash_high, hash_low, hash_written]), reasons)


def _derive_keys(hash_key: bytes) -> tuple[str, str]:
    """Each is a text of 16 bytes, as pandas takes it."""
    characters = b64encode(blake2b(hash_key, digest_size=24).digest()).decode()
    return characters[:16], characters[16:]


def _hash_all(ids: list[bytes], key: str) -> Array:
    """This is SipHash, which is made for keyed hashes of short texts. pandas computes it without a loop in Python."""
    hashes: Array = hash_array(np.array(ids, object), hash_key=key, categorize=False)
    return hashes.view(np.int64)


def spell_number(number: float | Decimal) -> str:
    """Returns the characters with which a record or a table shows a number."""
    if isinstance(number, JsonNumber):
        return number.text
    return f"{number:f}" if isinstance(number, Decimal) else repr(number)


def _spell_numbers(values: Sequence[Any]) -> Written:
    if _FRACTIONS.isdisjoint(map(type, values)):
        return {}
    return {
        row: spell_number(value).encode()
        for row, value in enumerate(values)
        if type(value) in _FRACTIONS
    }


def _respell(parts: Sequence[bytes], written: Sequence[Written], row: int) -> tuple[bytes, ...]:
    return tuple(own.get(row, part) for own, part in zip(written, parts, strict=True))


def _convert(column: Values, function: Callable[[Any], object]) -> Values:
    if not column.reasons:
        with suppress(Undecodable):  # The loop below notes which values fail, and why.
            return Values(list(map(function, column.values)), {})
    values: list[object] = []
    reasons = dict(column.reasons)
    for row, value in enumerate(column.values):
        try:
            values.append(None if row in reasons else function(value))
        except Undecodable as error:
            values.append(None)
            reasons[row] = str(error)
    return Values(values, reasons)


def _find_header(name: bytes, headers: bytes) -> bytes | None:
    try:
        return find_header(headers, name)
    except WireError as error:
        raise Undecodable(str(error)) from None


def _read_header(name: bytes, headers: bytes) -> bytes:
    value = _find_header(name, headers)
    if value is None:
        raise Undecodable(f"it has no header.{name.decode()}")
    return value


def pick_field(documents: list[Any], payloads: Sequence[Any], part: str) -> list[Any]:
    """Takes decoded records and their bytes. A float of JSON keeps its characters."""
    values = _follow_path(documents, part)
    if float in map(type, values):
        for row, value in enumerate(values):
            if type(value) is float:
                (number,) = _follow_path([decode_json_with_digits(payloads[row])], part)
                values[row] = number if number == value else value
    return values


def _follow_path(values: list[Any], part: str) -> list[Any]:
    for name in part.split(".")[1:]:
        values = [
            value.get(name) if type(value) is dict else _get_member(value, name) for value in values
        ]
    return values


def _format_values(part: str, column: Values) -> Values:
    """A column of only texts or only whole numbers needs no call of a Python function for each value."""
    types = set(map(type, column.values))
    if types == {str}:
        return _convert(column, str.encode)
    return _convert(column, b"%d".__mod__ if types == {int} else partial(_format_value, part))


def _format_value(part: str, value: Any) -> bytes:
    if type(value) is str:
        return value.encode()
    if value is None:
        raise Undecodable(f"it has no {part}")
    if isinstance(value, int | UUID):
        return str(value).lower().encode()
    if isinstance(value, bytes):
        return value
    if isinstance(value, Decimal) or (isinstance(value, float) and abs(value) < _EXACT_FLOATS):
        return format_number(Decimal(str(value))).encode()
    if isinstance(value, date | time):
        return value.isoformat().encode()
    if hasattr(value, "ToDatetime"):  # google.protobuf.Timestamp
        return b"%d" % (value.seconds * 10**9 + value.nanos)
    raise Undecodable(
        f"{part} cannot be used as an id, because it is not a single text or an exact number"
    )


def _get_member(value: Any, name: str) -> object:
    """Returns a field of a Protobuf message or an element of a list, or None."""
    if hasattr(value, "DESCRIPTOR"):
        field = value.DESCRIPTOR.fields_by_name.get(name)
        is_set = field is not None and (not field.has_presence or value.HasField(name))
        return getattr(value, name) if is_set else None
    is_list = isinstance(value, Sequence) and not isinstance(value, str | bytes)
    return value[int(name)] if is_list and name.isdecimal() and int(name) < len(value) else None


def _to_rank(part: str, text: bytes) -> int:
    try:
        if text.removeprefix(b"-").isdigit():
            return int(np.int64(int(text)))
        moment = datetime.fromisoformat(text.decode())
        return (moment.replace(tzinfo=moment.tzinfo or UTC) - _EPOCH) // timedelta(microseconds=1)
    except ValueError, OverflowError:
        raise Undecodable(f"{part} is not a whole number or an ISO time") from None
