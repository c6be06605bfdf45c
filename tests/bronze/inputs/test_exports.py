"""Exports of the internal topics: the same states and commits as the bytes, and no more findings."""

import base64
from operator import itemgetter

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import DeltaTable, write_deltalake

from pipeline.bronze.coverage import certainty_limits
from pipeline.bronze.ingest import read_export
from pipeline.bronze.inputs import exports, file_tasks
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import workers
from pipeline.wire import record
from pipeline.wire.batch import Batch
from pipeline.wire.log_dir import parse_name
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.bronze.inputs.reading import (
    LOG,
    identify_findings,
    list_reasons,
    plan_inputs,
    read_input,
    write_files,
)
from tests.support import builders, harness
from tests.support.builders import Rec, txn_entry, txn_key, txn_value
from tests.support.recordings import recording
from tests.support.segments import read_segment
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def exported(logs, topic):
    """Returns the rows that Spark's Kafka source would give. They have no markers and no batch headers."""
    rows = []
    for path in sorted(logs.rglob("*.log")):
        place = parse_name(path.parent.name)
        if place is None or place.topic != topic or place.suffix:
            continue
        data = path.read_bytes()
        for batch in read_segment(data):
            if isinstance(batch, Batch) and not batch.is_control:
                rows += [
                    {
                        "key": item.key, "value": item.value, "topic": topic,
                        "partition": place.partition, "offset": item.offset,
                        "timestamp": item.timestamp_ms * 1000, "timestampType": 0,
                    }
                    for item in record.decode_records(data[batch.position :][: batch.size_bytes])
                ]  # fmt: skip
    return rows


SCHEMA = pa.schema(
    [
        ("key", pa.binary()), ("value", pa.binary()), ("topic", pa.string()),
        ("partition", pa.int32()), ("offset", pa.int64()),
        ("timestamp", pa.timestamp("us", "UTC")), ("timestampType", pa.int32()),
    ]
)  # fmt: skip


def write_export(folder, rows, parts=2):
    folder.mkdir(parents=True)
    for number in range(parts):
        table = pa.Table.from_pylist(rows[number::parts], schema=SCHEMA)
        pq.write_table(table, folder / f"part-{number}.parquet")


@shared_fixture
def export_and_original(root, name):
    logs = recording(name) / "logs" / "broker-1"
    write_export(root / "export", exported(logs, TXN_TOPIC) + exported(logs, OFFSETS_TOPIC))
    export, original = harness.read(root), harness.read(logs)
    harness.detect_together(export, original)
    return export, original


@pytest.mark.full
@pytest.mark.parametrize("name", ["01", "02", "06", "10a", "19", "13a", "05c", "20a", "15a", "16a"])
def test_an_export_gives_the_states_of_its_logs_and_no_further_finding(export_and_original):
    export, original = export_and_original
    get_state = itemgetter("transactional_id", "offset", "state", "producer_id", "producer_epoch")
    assert set(map(get_state, export.steps)) == set(map(get_state, original.steps)) != set()
    assert certainty_limits.find_exported_copies(export.plan) == {0}
    assert {replica.source for replica in export.plan.replicas} == {"export"}
    expected = identify_findings(original.findings)
    # An export does not say who committed an offset. A rewind is then only info, and names no producer.
    anonymous = {(*key[:4], None, key[5]) for key in expected if key[1] == "regressed"}
    for row in export.findings:
        (key,) = identify_findings([row])
        assert key in expected or (row["severity"] == "info" and key in anonymous)


@pytest.fixture
def rows():
    return exported(recording("06") / "logs" / "broker-1", TXN_TOPIC)


def test_a_duplicate_record_counts_once(tmp_path, rows):
    write_export(tmp_path / "export", rows + rows)
    assert len(harness.read(tmp_path).states) == len(rows)


@pytest.mark.parametrize("partition_by", [None, ["topic", "partition"]])
def test_delta_gives_its_newest_version(tmp_path, partition_by, rows):
    write_deltalake(
        tmp_path / "table", pa.Table.from_pylist(rows, SCHEMA), partition_by=partition_by
    )
    log = tmp_path / "table" / "_delta_log"
    DeltaTable(tmp_path / "table").delete('"offset" = 0')
    audit = harness.read(tmp_path)
    assert len(audit.states) == sum(row["offset"] != 0 for row in rows)
    (log / f"{0:020d}.json").unlink()
    (unread,) = plan_inputs(tmp_path).unread
    assert unread.name == "table"


def test_other_parquet_is_foreign(tmp_path):
    pq.write_table(pa.table({"a": [1]}), tmp_path / "x.parquet")
    (tmp_path / "broken").mkdir()
    (tmp_path / "broken" / "y.parquet").write_bytes(b"PAR1")
    plan = plan_inputs(tmp_path)
    assert {file.reason for file in plan.skipped} == {"foreign"}
    assert not plan.replicas


@pytest.mark.parametrize("is_base64", [True, False])
def test_text_columns_must_be_base64(is_base64, tmp_path, rows):
    for row in rows:
        for name in ("key", "value"):
            raw = row[name]
            if isinstance(raw, bytes):
                text = base64.b64encode(raw) if is_base64 else raw
                row[name] = text.decode("utf-8", "replace")
    schema = SCHEMA.set(0, pa.field("key", pa.string())).set(1, pa.field("value", pa.string()))
    (tmp_path / "export").mkdir()
    pq.write_table(pa.Table.from_pylist(rows, schema=schema), tmp_path / "export" / "x.parquet")
    audit = harness.read(tmp_path)
    if is_base64:
        assert len(audit.states) == len(rows)
        assert audit.unreadable == []
    else:
        assert not audit.states
        assert {row.reason for row in audit.unreadable} == {"io"}
        assert "base64(" in audit.unreadable[0].explanation


@pytest.mark.parametrize(
    ("key", "value"),
    [(txn_key("a"), b"\0\2"), (b"\0\1\0\0", b""), (txn_key("a"), b"\0"), (None, txn_value())],
    ids=["newer version", "unknown type", "broken", "no key"],
)
def test_an_undecodable_record_means_the_same_as_in_a_log(tmp_path, key, value):
    before, after = (txn_entry(offset, "a", txn_value()) for offset in (0, 2))
    data = before + builders.batch(1, [Rec(key, value)]) + after
    logs = write_files(tmp_path / "logs", {f"{TXN_TOPIC}-0/{LOG}": data})
    write_export(tmp_path / "export", exported(logs, TXN_TOPIC))
    export, original = read_input(tmp_path / "export"), read_input(logs)
    assert list_reasons(export) == list_reasons(original) != []
    assert export["scan"][0]["hole_end_offset"] == original["scan"][0]["hole_end_offset"]


def test_a_partition_over_the_limit_is_not_judged(tmp_path, monkeypatch, rows):
    monkeypatch.setattr(read_export, "MAX_ROWS", 3)
    write_export(tmp_path / "export", rows)
    assert set(list_reasons(read_input(tmp_path))) == {"too_large"}


@pytest.mark.full
def test_tasks_list_the_partitions_of_a_large_export(spark, tmp_path, monkeypatch):
    logs = recording("02") / "logs" / "broker-1"
    rows = exported(logs, TXN_TOPIC) + exported(logs, OFFSETS_TOPIC)
    write_deltalake(tmp_path / "delta", pa.Table.from_pylist(rows, SCHEMA))
    write_export(tmp_path / "parquet", rows)
    write_export(tmp_path / "broken", rows)
    (tmp_path / "broken/part-1.parquet").write_bytes(b"PAR1")
    expected = plan_inputs(tmp_path)
    assert len(expected.replicas) == 2 * len(set(map(itemgetter("topic", "partition"), rows)))
    assert [file.name for file in expected.unread] == ["broken"]
    monkeypatch.setattr(file_tasks, "SHARE_COST", 1)
    monkeypatch.delattr(exports, "ds")  # The driver can no longer scan anything.
    monkeypatch.delattr(DeltaTable, "scan")
    with workers.use_engine(SparkTasks(spark)):
        assert plan_inputs(tmp_path) == expected
