"""Which values of a field of `same` are equal, and which settings name such fields."""

from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import numpy as np
import pyarrow as pa
import pytest
from pydantic import ValidationError

from pipeline.applications.by_id.read.payloads.field_hashes import UNREADABLE, hash_fields
from pipeline.applications.by_id.read.payloads.formats import JsonNumber
from pipeline.applications.by_id.read.payloads.identity import Values
from pipeline.applications.by_id.read.sends.file_values import BadValue, read_fields
from pipeline.settings.applications import DeclaredApplication, read_stored_application

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)
EQUAL_VALUES = [
    [None, "", "  ", b""],
    [0, 0.0, "-0.00", Decimal("0E-8")],
    [10, 10.0, "10.00", b"10", Decimal("10.0"), JsonNumber("1e1")],
    [10.1, "10.10", Decimal("10.100"), float(np.float32(10.1)), JsonNumber("10.10")],
    [1100000.25, Decimal("1100000.25")],
    [1100000.2],
    [1234567.125, Decimal("1234567.125")],
    [2**63 + 1, str(2**63 + 1), Decimal(2**63 + 1)],
    [2**63],
    [7],
    ["007"],
    ["EUR", "EUR ", b"EUR"],
    ["eur"],
    ["null"],
    [True, "true", "TRUE"],
    [1],
    [NOON, NOON.replace(tzinfo=None), "2026-05-04T14:00:00+02:00", "2026-05-04 12:00:00.000Z"],
    ["2026-05-04T12:00:00.001Z"],
    ["2026-05-04T12:00 or later"],
    ["0001-01-01T00:00:00+14:00"],
    [date(2026, 5, 4), "2026-05-04"],
    [UUID(int=255), str(UUID(int=255))],
    [{"a": 1, "b": None, "c": [1.0]}, {"c": ["1"], "a": Decimal(1)}],
    [[1, 2]],
    [[2, 1]],
    [b"\xff\x00"],
]
PIPELINE = {"group": "g", "outputs": "out", "outputs_per_input": 1, "by": "key"}


def hash_values(values):
    return [own for (own,) in hash_fields([Values(values, {})], b"key").to_pylist()]


def test_values_are_equal_exactly_within_their_group():
    hashes = [set(hash_values(group)) for group in EQUAL_VALUES]
    assert [group for group, own in zip(EQUAL_VALUES, hashes) if len(own) > 1] == []
    assert len(set().union(*hashes)) == len(EQUAL_VALUES)


def test_swapped_fields_differ_and_an_unreadable_one_is_marked():
    columns = [Values([1, 2, None], {2: "why"}), Values([2, 1, 3], {})]
    first, second, third = hash_fields(columns, b"key").to_pylist()
    assert set(first).isdisjoint(second)
    assert third[0] == UNREADABLE


def test_a_file_has_its_own_words_for_null_and_no_commas_in_numbers():
    cells = pa.array(["NULL", "\\N", "none", "a,1"])
    assert read_fields(cells).to_pylist() == [None, None, "none", "a,1"]
    with pytest.raises(BadValue, match="a number with a comma"):
        read_fields(pa.array(["10", "10,50"]))


@pytest.mark.parametrize(
    ("settings", "names"),
    [
        ({"same": "value.a, value.b"}, ["value.a", "value.b"]),
        ({"same": {"input": "value.a", "output": "key"}}, ["value.a (key in the output)"]),
        (
            {"outputs": {"table": "t"}, "same": ["value.a", {"input": "value.b", "output": "c"}]},
            ["value.a", "value.b (c in the output)"],
        ),
    ],
)
def test_fields_are_written_like_ids_and_start_no_new_comparison(settings, names):
    entry = DeclaredApplication.model_validate(PIPELINE | settings)
    without = DeclaredApplication.model_validate(PIPELINE | settings | {"same": []})
    assert entry.field_names == names
    assert entry.format_declaration() == without.format_declaration()
    assert read_stored_application(entry.model_dump(mode="json")).same == entry.same


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"same": "amount"}, "value.FIELD"),
        ({"by": None}, "same needs by"),
        ({"outputs": {"table": "t"}, "upserts": True}, "upserts"),
        ({"same": [f"value.f{number}" for number in range(33)]}, "at most 32"),
    ],
)
def test_fields_that_cannot_be_compared_are_refused(settings, message):
    entry = PIPELINE | {"same": "value.a"} | settings
    with pytest.raises(ValidationError, match=message):
        DeclaredApplication.model_validate({key: value for key, value in entry.items() if value})
