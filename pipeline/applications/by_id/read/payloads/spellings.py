"""Says which ids are alike: they differ only in letter case, in spaces around them, or in the form of a number or UUID.

`hash_high` is made of an id's loose form, so ids that are alike meet in one task. `hash_low` tells them apart.

No single hash can say which ids are equal: the number `1.10` equals the number `1.1` and the text `"1.10"`, but that
text does not equal `"1.1"`. So `hash_low` of a number is made of its value. If the number is written otherwise,
`hash_written` is made of these characters. Where the ids meet, `adopt_ids` makes those with equal characters one.
"""

import re
from collections.abc import Sequence
from decimal import Decimal
from uuid import UUID

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.wire.arrays import Array

_MAX_ID_BYTES = 256
"""A longer text is a payload. Its loose form would take more time than its hash."""
_NUMBER = re.compile(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)(e[+-]?[0-9]{1,3})?")
_UUID_WITHOUT_DASHES = re.compile("[0-9a-f]{32}")
_NEEDS_MORE_THAN_LOWER_CASE = (
    r"[^!-~]|^(\+[0-9]+|-?0[0-9]+|[+-]?[0-9]*[.eE][0-9eE+-]*|[0-9a-fA-F]{32})$"
)


def format_number(number: Decimal) -> str:
    """Returns its digits without an exponent, and without the last zeros of a fraction."""
    digits = f"{number:f}"
    return digits.rstrip("0").rstrip(".") if "." in digits else digits


def loosen(part: bytes) -> bytes:
    """Returns the loose form of one part of an id. Bytes that are no text stay as they are."""
    if len(part) > _MAX_ID_BYTES and len(stripped := part.strip()) > _MAX_ID_BYTES:
        return stripped
    text = part.decode(errors="surrogateescape").strip().casefold()
    if not text.isprintable():
        return part
    if _NUMBER.fullmatch(text) and not _UUID_WITHOUT_DASHES.fullmatch(text):
        text = format_number(Decimal(text))
        if "." in text:  # One side may have rounded it to a double.
            text = format_number(Decimal(repr(float(text))))
    return (str(UUID(text)) if _UUID_WITHOUT_DASHES.fullmatch(text) else text).encode()


def loosen_all(parts: Sequence[bytes]) -> list[bytes]:
    """Gives the results of `loosen`, which most ids need not call."""
    if max(map(len, parts), default=0) > _MAX_ID_BYTES:
        return list(map(loosen, parts))
    loose = list(map(bytes.lower, parts))
    is_unusual = pc.match_substring_regex(pa.array(parts, pa.binary()), _NEEDS_MORE_THAN_LOWER_CASE)
    for row in pc.indices_nonzero(is_unusual).to_pylist():
        loose[row] = loosen(parts[row])
    return loose


def adopt_ids(rows: pa.Table, partners: pa.Table) -> pa.Table:
    """Gives each row the `hash_low` of a partner that has its characters, in either of the partner's forms."""
    if not any(_get_hashes(side, "hash_written").any() for side in (rows, partners)):
        return rows
    # A text keeps its id and a number follows it, so that two texts never become one id.
    partners = partners.select(["hash_high", "hash_low", "hash_written"])
    partners = partners.take(np.argsort(_get_hashes(partners, "hash_written") != 0, kind="stable"))
    forms = np.concatenate([_hash_characters(partners), _hash_values(partners)])
    places = pc.index_in(pa.array(_hash_characters(rows)), pa.array(forms))
    adopted = pa.chunked_array(partners["hash_low"].chunks * 2, pa.int64()).take(places)
    hash_low = pc.if_else(rows["hash_low"].is_valid(), pc.coalesce(adopted, rows["hash_low"]), None)
    return rows.set_column(rows.schema.get_field_index("hash_low"), "hash_low", hash_low)


def _get_hashes(rows: pa.Table, name: str) -> Array:
    return np.asarray(rows[name].fill_null(0))


def _hash_values(rows: pa.Table) -> Array:
    return np.asarray(_get_hashes(rows, "hash_high") ^ _get_hashes(rows, "hash_low"))


def _hash_characters(rows: pa.Table) -> Array:
    written = _get_hashes(rows, "hash_written")
    return np.where(written == 0, _hash_values(rows), _get_hashes(rows, "hash_high") ^ written)


def find_mixed(groups: Array, hash_low: Array) -> Array:
    """Takes the number of each row's group, counted from 0. Returns for each group whether it has several ids."""
    one_of_group = np.zeros(groups.max(initial=-1) + 1, np.int64)
    one_of_group[groups] = hash_low
    is_mixed = np.zeros(len(one_of_group), np.bool_)
    is_mixed[groups[hash_low != one_of_group[groups]]] = True
    return is_mixed
