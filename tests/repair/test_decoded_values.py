"""The records of a finding come with their decoded values, if the settings have the schema."""

import io
import json

import fastavro
import pytest

import kafka_transaction_audit as kta
from pipeline.applications.by_id.read.payloads.formats import NOT_AVRO, load_decoder
from pipeline.repair.decoded_values import decode_value
from pipeline.settings.record_rules import Format
from tests.support.builders import Rec, batch
from tests.support.log_layout import LogDir

ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [
        {"name": "id", "type": "string"},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "token", "type": "bytes"},
    ],
}
DECODED = {"id": "größe", "at": "1970-01-01T00:00:01Z", "token": "AAE="}


def encode(at=1000):
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, ORDER, {"id": "größe", "at": at, "token": b"\0\1"})
    return stream.getvalue()


@pytest.fixture
def avro(tmp_path):
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    return {"topic": "orders", "schema": str(tmp_path / "order.avsc")}


def test_a_value_without_a_form_in_json_gets_a_reason(avro):
    decode = load_decoder(Format.model_validate(avro)).decode
    text, reason = decode_value(decode, encode(at=2**62))
    assert text is None
    assert "no form in JSON" in reason


def test_protobuf_keeps_its_names_and_its_zeros(tmp_path):
    file = tmp_path / "order.proto"
    file.write_text('syntax = "proto3"; message Order { string order_id = 1; int32 cents = 2; }')
    decode = load_decoder(Format.model_validate({"schema": str(file)})).decode
    text, _ = decode_value(decode, b"\x0a\x01a")
    assert json.loads(text) == {"order_id": "a", "cents": 0}


@pytest.mark.slow
def test_a_run_decodes_the_records_of_its_finding(spark, tmp_path, avro):
    records = [Rec(b"k", encode()), Rec(b"k", b"\xff"), Rec(b"k", None)]
    writer = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0}
    log = LogDir(tmp_path / "logs")
    log.segment("orders", 0, [batch(0, records, **writer), batch(3, records, **writer)])
    settings = {"gate.records.formats": [avro]}
    run = kta.audit(log.finish(), output=tmp_path / "output", settings=settings, spark=spark)
    (finding_id,) = run.findings.query("code == 'duplicate_batch'").finding_id

    order, broken, tombstone = run.affected_records(finding_id).collect()
    assert (order.value, json.loads(order.decoded_value)) == (encode(), DECODED)
    assert (broken.decoded_value, broken.decode_error) == (None, NOT_AVRO)
    assert (tombstone.decoded_value, tombstone.decode_error) == (None, None)

    opened = kta.open_run(run.output, spark=spark)
    assert "decoded_value" not in opened.affected_records(finding_id).columns
    assert "decoded_value" in opened.affected_records(finding_id, settings=settings).columns
