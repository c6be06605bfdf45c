"""Which ids are equal, which are only alike, and which are different."""

from decimal import Decimal
from uuid import UUID

import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pipeline.applications.by_id.match import sieve
from pipeline.applications.by_id.read.payloads.formats import decode_json
from pipeline.applications.by_id.read.payloads.identity import (
    HASH_COLUMNS,
    Identities,
    hash_columns,
)
from pipeline.applications.by_id.read.payloads.spellings import adopt_ids, loosen, loosen_all
from pipeline.applications.by_id.read.topics.events import BALANCED, EVENT, SOURCE, TARGET
from pipeline.wire.record_arrays import locate_records
from tests.support.builders import Rec, batch

EVENT_ID = "0a1b2c3d-0000-4000-8000-00000000abcd"


def hash_id(value):
    parts = value if isinstance(value, tuple) else (value,)
    hashes, reasons = hash_columns(
        [[part] for part in parts], ",".join(["key.a"] * len(parts)), b"k"
    )
    assert not reasons
    return hashes[0].tolist()


def compare(first, second):
    (high, low, _), (other_high, other_low, _) = hash_id(first), hash_id(second)
    if high != other_high:
        return "different"
    return "equal" if low == other_low else "alike"


@pytest.mark.parametrize(
    ("first", "second", "result"),
    [
        (7, "7", "equal"),
        (7.0, b"7", "equal"),
        (Decimal("10.50"), 10.5, "equal"),
        (10**31, str(10**31), "equal"),
        (UUID(EVENT_ID), EVENT_ID, "equal"),
        (("aB", 7), (b"aB", "7"), "equal"),
        ("1.10", "1.1", "alike"),
        ("007", 7, "alike"),
        ("+7", "7.0", "alike"),
        ("1.0E7", 10**7, "alike"),
        ("0.10000000000000001", 0.1, "alike"),
        ("aB", "Ab", "alike"),
        ("É", "é", "alike"),
        (" a\t", "a\xa0", "alike"),
        (EVENT_ID.upper(), EVENT_ID, "alike"),
        (EVENT_ID.replace("-", ""), EVENT_ID, "alike"),
        (UUID(int=1).hex, UUID(int=1), "alike"),
        (("aB", "07"), ("ab", 7), "alike"),
        ("10", "1", "different"),
        ("-7", "7", "different"),
        ("1-23", "12-3", "different"),
        ("a b", "ab", "different"),
        (2**63, 2**63 + 1, "different"),
        (b"\0A", b"\0a", "different"),
        (b"\xffA", b"\xffa", "different"),
        (("a", "bc"), ("ab", "c"), "different"),
    ],
)
def test_two_ids(first, second, result):
    assert compare(first, second) == result


def read_json(*ids):
    (records,) = locate_records([(0, batch(0, [Rec(b'{"a": %s}' % own.encode()) for own in ids]))])
    return Identities(records, {"key": decode_json}, b"k")


def group_ids(tokens, cells):
    """Takes ids as JSON and as cells of a table. Returns for each the position of the first that equals it."""
    hashes = read_json(*tokens).hash("key.a").values.tolist() if tokens else []
    hashes += map(hash_id, cells)
    rows = pa.Table.from_pylist([dict(zip(HASH_COLUMNS, row, strict=True)) for row in hashes])
    ids = adopt_ids(rows, rows).drop_columns("hash_written").to_pylist()
    return list(map(ids.index, ids))


@pytest.mark.parametrize(
    ("tokens", "cells", "groups"),
    [
        (["10.0"], ["10.0"], [0, 0]),
        (["10.0"], ["10"], [0, 0]),
        (["10.0"], [10, Decimal("10.00")], [0, 0, 0]),
        (["10.50"], ["10.50"], [0, 0]),
        (["10.50"], [10.5], [0, 0]),
        (["1.0E7"], ["1.0E7"], [0, 0]),
        (["1234567890.123456789"], [Decimal("1234567890.123456789")], [0, 0]),
        (['"1000.10"'], [Decimal("1000.10")], [0, 0]),
        (['"1.10"', '"1.1"'], ["1.1", "1.10"], [0, 1, 1, 0]),
        (["1.10", "1.1"], ["1.1", "1.10"], [0, 1, 1, 0]),
        (["10.0"], ["10.00"], [0, 1]),
        ([], [("aB", 1.0), ("Ab", 1.0), ("aB", "1.0")], [0, 1, 0]),
        ([], [("1.0", Decimal("2.50")), (1.0, "2.50")], [0, 0]),
    ],
)
def test_equal_characters_and_equal_numbers_are_one_id(tokens, cells, groups):
    assert group_ids(tokens, cells) == groups


@pytest.mark.parametrize("wanted", [b"10.50", b"10.5"])
def test_a_number_is_found_by_its_characters_and_by_its_shortest_form(wanted):
    assert read_json("10.50", "7.0").read("key.a", (wanted,)).values == [(wanted,), (b"7",)]


@settings(derandomize=True, deadline=None, database=None, max_examples=300)
@given(
    st.lists(
        st.text("019.eE+- ", max_size=6).map(str.encode)
        | st.uuids().map(lambda value: value.hex.upper().encode())
        | st.binary(max_size=4)
    )
)
def test_the_loose_form_of_an_id_does_not_depend_on_its_neighbours(parts):
    assert loosen_all(parts) == list(map(loosen, parts))


@pytest.mark.parametrize(
    ("rows", "kept_count"),
    [
        ([(1, SOURCE), (1, TARGET)], 0),
        ([(1, SOURCE), (2, TARGET)], 2),
        ([(1, SOURCE), (1, TARGET), (2, TARGET)], 3),
        ([(1, BALANCED), (2, BALANCED)], 2),
    ],
)
def test_the_sieve_keeps_ids_that_are_only_alike(rows, kept_count):
    events = [{"hash_high": 9, "hash_low": low, "weight": weight} for low, weight in rows]
    sifted = sieve.drop_balanced(iter([pa.RecordBatch.from_pylist(events, EVENT)]))
    assert sum(map(len, sifted)) == kept_count
