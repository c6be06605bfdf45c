"""The forms in which Debezium writes a change."""

from datetime import UTC, datetime
from decimal import Decimal

import pytest

from pipeline.records.changes import ChangeKind, ChangeReader, classify_change, hash_ids
from pipeline.records.identity import rank_column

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
        (["d"], ChangeKind.WRITE),
    ],
)
def test_the_kind_of_a_value(value, kind):
    assert classify_change(value)[0] is kind


def test_only_the_place_in_the_database_makes_another_change():
    again = DELETE | {"ts_ms": 2, "source": {"lsn": 7, "sequence": "[5, 7]"}}
    assert classify_change(again) == classify_change(DELETE)
    assert classify_change(DELETE | {"source": {"lsn": 8}}) != classify_change(DELETE)


def test_a_record_and_a_row_give_the_same_id_and_version():
    reader = ChangeReader("key.id,header.shop", "value.at", (), b"key")
    record = {"topic": "t", "key": b'{"id": 3}', "headers": [("shop", b"a"), ("shop", b"b")]}
    values = b'{"at": "2026-01-01T01:00:00+01:00"}', b"confidential"
    valid, torn = reader.read([record | {"value": value} for value in values]).to_pylist()
    assert [valid["change_id"]] == hash_ids([[Decimal(3)], ["b"]], reader.by, b"key").values
    assert [valid["change_version"]] == rank_column([datetime(2026, 1, 1, tzinfo=UTC)], "at").values
    assert (valid["change_problem"], torn["change_version"]) == (None, None)
    assert "JSON" in torn["change_problem"]
    assert "confidential" not in str(torn)
