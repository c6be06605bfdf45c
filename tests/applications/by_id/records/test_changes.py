"""The forms in which Debezium writes a change."""

from datetime import UTC, datetime
from decimal import Decimal

import pytest

from pipeline.applications.by_id.read.payloads.identity import rank_column
from pipeline.applications.by_id.read.topics.changes import (
    ChangeKind,
    ChangeReader,
    KeyForm,
    classify_change,
    hash_ids,
    rank_versions,
)

DELETE = {"op": "d", "before": {"id": 1}, "after": None, "source": {"lsn": 7}, "ts_ms": 1}


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        (DELETE, ChangeKind.DELETE),
        ({"schema": {}, "payload": DELETE}, ChangeKind.DELETE),
        (DELETE | {"op": "r"}, ChangeKind.SNAPSHOT),
        ({"op": "t", "source": {"lsn": 7}}, ChangeKind.TRUNCATE),
        ({"id": 1, "__deleted": "true"}, ChangeKind.MARK),
        ({"schema": {}, "payload": None}, ChangeKind.MARK),
        ({"id": 1, "__deleted": "false"}, ChangeKind.WRITE),
        ({"id": 1, "op": "d", "source": "web"}, ChangeKind.WRITE),
        ({"id": 1, "payload": DELETE}, ChangeKind.WRITE),
        ({"id": 1, "__source_snapshot": "last"}, ChangeKind.SNAPSHOT),
        ({"id": 1, "__source_snapshot": "false"}, ChangeKind.WRITE),
        (["d"], ChangeKind.WRITE),
    ],
)
def test_the_kind_of_a_value(value, kind):
    assert classify_change(value)[0] is kind


def test_only_the_place_in_the_database_makes_another_change():
    again = DELETE | {"ts_ms": 2, "source": {"lsn": 7, "sequence": "[5, 7]", "version": "3.4"}}
    assert classify_change(again) == classify_change(DELETE)
    assert classify_change(DELETE | {"source": {"lsn": 8}}) != classify_change(DELETE)


def test_a_binlog_file_counts_by_its_number():
    files = ["db.1-bin.999999", b"db.1-bin.1000000", 7, "binlog"]
    versions, reasons = rank_versions([("file", files), ("pos", [900, 4, 5, 6])])
    assert versions == [[999_999, 900], [1_000_000, 4], [7, 5], None]
    assert list(reasons) == [3]


def test_the_fields_of_a_flattened_change_can_be_headers():
    record = {"topic": "t", "value": b'{"id": 3}', "headers": [("__op", b"r"), ("__lsn", b"7")]}
    (row,) = ChangeReader("", "header.__lsn", (), b"key").read([record]).to_pylist()
    assert (row["change_kind"], row["change_version"]) == (ChangeKind.SNAPSHOT, [7])
    assert row["change_has_source"]


@pytest.mark.parametrize(
    ("token", "cell", "form", "is_equal"),
    [
        (b'"1000.10"', Decimal("1000.10"), KeyForm.FRACTION, True),
        (b"1000.1", Decimal("1000.10"), KeyForm.FRACTION, True),
        (b"10.50", "10.50", KeyForm.TEXT, True),
        (b"10.0", 10, KeyForm.OTHER, True),
        (b'"1.10"', "1.1", KeyForm.TEXT, False),
    ],
)
def test_a_key_is_compared_as_its_table_holds_it(token, cell, form, is_equal):
    reader = ChangeReader("key.id", "", (), b"key", key_forms=[form])
    (row,) = reader.read([{"topic": "t", "key": b'{"id": %s}' % token}]).to_pylist()
    assert ([row["change_id"]] == hash_ids([[cell]], reader.by, b"key").values) == is_equal


def test_a_record_and_a_row_give_the_same_id_and_version():
    reader = ChangeReader("key.id,header.shop", "value.at", (), b"key")
    record = {"topic": "t", "key": b'{"id": 3}', "headers": [("shop", b"a"), ("shop", b"b")]}
    values = b'{"at": "2026-01-01T01:00:00+01:00"}', b"confidential"
    valid, torn = reader.read([record | {"value": value} for value in values]).to_pylist()
    assert [valid["change_id"]] == hash_ids([[Decimal(3)], ["b"]], reader.by, b"key").values
    assert valid["change_version"] == rank_column([datetime(2026, 1, 1, tzinfo=UTC)], "at").values
    assert (valid["change_problem"], torn["change_version"]) == (None, None)
    assert "JSON" in torn["change_problem"]
    assert "confidential" not in str(torn)
