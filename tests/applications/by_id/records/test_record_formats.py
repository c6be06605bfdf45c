"""From the bytes of a batch to the id of an event, without Spark."""

import base64
import io
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import fastavro
import pyarrow as pa
import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from hypothesis import given, settings
from hypothesis import strategies as st

from pipeline.applications.by_id.match import sieve
from pipeline.applications.by_id.read.payloads.formats import (
    AUTH_VARIABLE,
    NO_SCHEMA_ID,
    NOT_AVRO,
    NOT_JSON,
    NOT_PROTOBUF,
    OTHER_MESSAGE,
    Decoder,
    decode_json,
    load_decoder,
)
from pipeline.applications.by_id.read.payloads.identity import Identities
from pipeline.applications.by_id.read.payloads.proto_files import compile_texts
from pipeline.applications.by_id.read.payloads.record_limits import TOO_DEEP
from pipeline.applications.by_id.read.topics.events import EVENT
from pipeline.gate.own_suites import load_suites
from pipeline.model.errors import ConfigError
from pipeline.settings.record_rules import Format
from pipeline.settings.sections import Suite
from pipeline.wire.record_arrays import find_header, locate_records
from tests.support.builders import Rec, batch, varint

INNER = {"type": "record", "name": "Id", "fields": [{"name": "id", "type": ["null", "string"]}]}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "order", "type": INNER}]}
PROTO = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message Order { string id = 1; google.protobuf.Timestamp at = 2; }
message Invoice { message Line { Order order = 1; } }"""
REFERENCE = [{"name": "shop/shop.proto", "subject": "shop/shop.proto", "version": 1}]
REGISTRY = {
    "/schemas/ids/1": {
        "schema": json.dumps(ORDER | {"fields": [{"name": "order", "type": "Id"}]}),
        "references": [{"name": "Id", "subject": "id", "version": 2}],
    },
    "/subjects/id/versions/2": {"schema": json.dumps(INNER)},
    "/schemas/ids/2": {
        "schemaType": "PROTOBUF",
        "schema": 'syntax = "proto3"; import "shop/shop.proto"; message Paid { shop.Order order = 1; }',
        "references": REFERENCE,
    },
    "/subjects/shop%2Fshop.proto/versions/1": {"schemaType": "PROTOBUF", "schema": PROTO},
    "/schemas/ids/3": {"schemaType": "JSON", "schema": "{}"},
}


def frame(schema_id, data):
    return b"\0" + schema_id.to_bytes(4) + data


def encode_avro(text):
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, ORDER, {"order": {"id": text}})
    return stream.getvalue()


def encode_proto(text, depth=1):
    data = text.encode()
    for _ in range(depth):
        data = bytes([0x0A, len(data)]) + data
    return data


def read_ids(values, by="value.order.id", key=b"7", **entry):
    """Returns for each value whether its id equals the key, or why it has none."""
    decode = load_decoder(Format.model_validate(entry)).decode if entry else decode_json
    (records,) = locate_records([(0, batch(0, [Rec(key, value) for value in values]))])
    ids = Identities(records, {"value": decode}, b"secret")
    hashes, reasons = ids.hash(by)
    is_equal = (hashes == ids.hash("key").values)[:, :2].all(axis=1).tolist()
    return [reasons.get(row, answer) for row, answer in enumerate(is_equal)]


PARTS = st.none() | st.binary(max_size=9) | st.sampled_from([56, 64, 8185, 9000]).map(bytes)
HEADERS = st.lists(st.tuples(st.sampled_from(["id", "idx"]), PARTS), max_size=3).map(tuple)


@settings(derandomize=True, deadline=None, database=None, max_examples=60)
@given(
    st.lists(st.builds(Rec, PARTS, PARTS, st.integers(0, 2**62), HEADERS, st.none()), min_size=1)
)
def test_records_are_located_as_they_were_written(written):
    too_long_key = batch(0, [Rec(b"key")]).replace(b"\x06key", b"\x7ekey")
    (records,) = locate_records(enumerate([too_long_key, batch(0, written), b"torn"]))
    assert records.list_keys() == [record.key for record in written]
    assert records.list_values() == [record.value for record in written]
    assert records.offset_delta.tolist() == list(range(len(written)))
    headers = [find_header(data, b"id") for data in records.list_headers()]
    assert headers == [dict(record.headers).get("id") for record in written]


@pytest.mark.parametrize(("limit", "kept"), [(100, [2, 3, 3, 4]), (3, [-1, -1, 2, 3, 3, 4, 5])])
def test_the_sieve_drops_only_ids_that_it_saw_whole(monkeypatch, limit, kept):
    monkeypatch.setattr(sieve, "MAX_HELD_EVENTS", limit)
    rows = [(-1, 2), (3, 5), (2, 2), (-1, 3), (5, 5), (3, 5), (4, 5, "not JSON")]
    names = ("hash_high", "weight", "remark")
    events = (pa.RecordBatch.from_pylist([dict(zip(names, row))], EVENT) for row in rows)
    sifted = pa.Table.from_batches(sieve.drop_balanced(events))
    assert sorted(sifted["hash_high"].to_pylist()) == kept


class Naming:
    """Equals any reason for a missing id that contains all of these names."""

    def __init__(self, *names):
        self.names = names

    def __eq__(self, reason):
        return isinstance(reason, str) and all(name in reason for name in self.names)

    def __hash__(self):
        return hash(self.names)


def test_ids_in_json():
    answers = {
        b'{"id": 7}': True,
        b'{"id": "7"}': True,
        frame(9, b'{"id": 7.0}'): True,
        b'{"id": 70.0}': False,
        b'{"id": null}': Naming("value.id"),
        b"[7]": Naming("value.id"),
        b'{"id": ""}': Naming("value.id"),
        b'{"id": {}}': Naming("value.id"),
        b"[7": NOT_JSON,
        b"[" * 100_000: TOO_DEEP,
    }
    assert read_ids(answers, "value.id") == list(answers.values())
    assert read_ids([b"[1, 7]", b"[7]"], "value.1") == [True, Naming("value.1")]


def test_ids_in_avro(tmp_path):
    file, plain = tmp_path / "1.avsc", encode_avro("7")
    file.write_text(json.dumps(ORDER))
    assert read_ids([plain, encode_avro(None), plain[:-1], frame(1, plain)], schema=str(file)) == [
        True,
        Naming("value.order.id"),
        NOT_AVRO,
        Naming(NOT_AVRO, "framing: confluent"),
    ]
    assert read_ids([frame(5, plain)], schema=str(file), framing="confluent") == [True]
    assert read_ids([frame(1, plain), frame(5, plain), plain], schema=str(tmp_path)) == [
        True,
        Naming(" 5"),
        NO_SCHEMA_ID,
    ]


def test_ids_in_protobuf(tmp_path):
    file, line = tmp_path / "shop.proto", encode_proto("7", depth=2)
    file.write_text(PROTO)
    values = [line, frame(1, b"\x04\x02\x00" + line), b"", line[:-1]]
    assert read_ids(values, schema=str(file), message="shop.Invoice.Line") == [
        True,
        True,
        Naming("value.order.id"),
        NOT_PROTOBUF,
    ]


SWAPPED_FIELDS = """syntax = "proto3";
message Order { string id = 1; string customer = 2; }
message Invoice { string customer = 1; string id = 2; }
message Refund { string customer = 1; string id = 2; }"""
INVOICE = b"\x0a\x01c\x12\x017"


def name_message(name):
    """As Apicurio's `ProtobufSerializer.writeRef` does."""
    reference = encode_proto(name)
    return bytes([len(reference)]) + reference


@pytest.mark.parametrize(
    ("value", "answer"),
    [
        (frame(1, name_message("Invoice") + INVOICE), True),
        (frame(1, name_message("Refund") + INVOICE), True),
        (frame(1, name_message("Order") + encode_proto("7")), True),
        (frame(1, name_message("Invoice") + b"\x02\x02" + INVOICE), True),
        (b"\0" + (1).to_bytes(8) + name_message("Invoice") + INVOICE, True),
        (name_message("Invoice") + INVOICE, True),
        (frame(1, name_message("Invoice")), Naming("value.id")),
        (frame(1, name_message("Unknown") + INVOICE), NOT_PROTOBUF),
        (frame(1, b"\x01" + INVOICE), NOT_PROTOBUF),
        (frame(1, b"\x02\x02" + INVOICE), True),
        (frame(1, b"\0" + INVOICE), OTHER_MESSAGE),
    ],
)
@pytest.mark.parametrize("framing", ["plain", "confluent"])
def test_only_its_name_makes_a_record_another_message_than_the_declared_one(
    tmp_path, value, answer, framing
):
    (file := tmp_path / "shop.proto").write_text(SWAPPED_FIELDS)
    entry = {"schema": str(file), "message": "Invoice", "framing": framing}
    assert read_ids([value], "value.id", **entry) == [answer]


def test_a_nested_text_is_not_taken_for_the_name_of_a_message(tmp_path):
    (file := tmp_path / "shop.proto").write_text(PROTO)
    value = frame(1, b"\x04\x02\x00" + encode_proto("Order", depth=2))
    assert read_ids([value], key=b"Order", schema=str(file)) == [True]


def test_the_schema_with_its_id_shows_the_message_of_a_record(tmp_path):
    (tmp_path / "1.proto").write_text(SWAPPED_FIELDS)
    values = [frame(1, name_message("Invoice") + INVOICE), frame(1, b"\0" + encode_proto("7"))]
    assert read_ids(values, "value.id", schema=str(tmp_path), message="Invoice") == [True, True]


def test_schemas_from_a_registry(monkeypatch):
    asked = []

    class Registry(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            is_known = (
                self.headers["Authorization"] == "Basic " + base64.b64encode(b"me:a:b").decode()
            )
            self.send_response((200 if self.path in REGISTRY else 404) if is_known else 401)
            self.end_headers()
            self.wfile.write(json.dumps(REGISTRY.get(self.path)).encode())

    payloads = [encode_avro("7"), b"\0" + encode_proto("7", depth=2), b'{"order": {"id": 7}}', b""]
    values = [frame(number, data) for number, data in enumerate(payloads, 1)]
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with HTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}"
        monkeypatch.setenv(AUTH_VARIABLE, "me:a:b")
        expected = [True, True, True, Naming(" 4", "404")]
        assert read_ids(values * 2, registry=address) == expected * 2
        assert len(asked) == len(set(asked))
        monkeypatch.setenv(AUTH_VARIABLE, "me:wrong")
        assert read_ids(values, registry=address)[0] == Naming("401", AUTH_VARIABLE)
        server.shutdown()
        monkeypatch.setattr("pipeline.applications.by_id.read.payloads.formats._TIMEOUT_S", 0.05)
        assert read_ids(values, registry=address)[0] == Naming("Timeout")


def make_proto_case(text, record_hex="000a0161"):
    schema = {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; {text}'}
    return {"registry": {"schemas/ids/1": schema}, "record_hex": record_hex}


def make_avro_case(field, data, *, is_reference=False):
    fields = [{"name": "id", "type": "string"}, {"name": "x", **field}]
    answer = {"schema": json.dumps({"type": "record", "name": "C", "fields": fields})}
    registry = {"schemas/ids/1": answer}
    if is_reference:
        references = [{"name": "C", "subject": "c", "version": 1}]
        by_name = {"schema": '"C"', "references": references}
        registry = {"schemas/ids/1": by_name, "subjects/c/versions/1": answer}
    return {"registry": registry, "record_hex": "0261" + data.hex()}


NESTED = "message N { int32 n = 1; } message O { string id = 1; }"
DATE = {"type": "int", "logicalType": "date"}
CASES = json.loads((Path(__file__).parents[3] / "faults/registry-schemas/cases.json").read_text()) | {
    "second-after-map": make_proto_case(
        f"message M {{ map<string, string> tags = 1; {NESTED} }}", "0400020a0161"
    ),
    "after-printed-entry": make_proto_case(
        "message M { repeated TagsEntry tags = 1; message TagsEntry {\n  option map_entry = true;\n"
        f" string key = 1; string value = 2; }} {NESTED} }}",
        "0400040a0161",
    ),
    "numbered-by-its-class": make_proto_case(
        "message M { map<string, string> tags = 1; message O { string id = 1; } }", "0400020a0161"
    ),
    "options-without-import": make_proto_case(
        'message M { string id = 1 [(confluent.field_meta) = { params: [{ key: "a", value: "b" }] }]; }'
    ),
    "known-types": make_proto_case(
        'import "confluent/type/decimal.proto"; import "google/type/datetime.proto"; '
        "message M { string id = 1; confluent.type.Decimal d = 2; google.type.DateTime t = 3; }"
    ),
    "name-of-a-reference": make_avro_case({"type": "int"}, b"\0", is_reference=True),
    "far-date-in-a-list": make_avro_case(
        {"type": ["null", {"type": "array", "items": DATE}]},
        b"\2\2" + varint(2**31 - 1) + b"\0",
        is_reference=True,
    ),
    "wrong-default": make_avro_case({"type": "string", "default": None}, b"\0"),
    "decimal-without-precision": make_avro_case(
        {"type": {"type": "bytes", "logicalType": "decimal"}}, b"\2\1"
    ),
}  # fmt: skip


def read_case(case, monkeypatch, by="value.id", **entry):
    """Returns whether the id of the case's record is "a", or why it has none."""
    monkeypatch.setattr(Decoder, "_ask_registry", lambda _, path: case["registry"][path])
    value = frame(1, bytes.fromhex(case["record_hex"]))
    return read_ids([value], by, key=b"a", **entry or {"registry": "http://registry.invalid"})[0]


@pytest.mark.parametrize("name", CASES)
def test_schemas_as_a_registry_serves_them(name, monkeypatch):
    assert read_case(CASES[name], monkeypatch) is True


@pytest.mark.parametrize("name", ["map-entry", "google-type", "second-after-map"])
def test_such_a_schema_in_a_folder(name, tmp_path, monkeypatch):
    (tmp_path / "1.proto").write_text(CASES[name]["registry"]["schemas/ids/1"]["schema"])
    assert read_case(CASES[name], monkeypatch, schema=str(tmp_path)) is True


def test_a_source_file_is_numbered_as_its_class_and_finds_imports_above(tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/other.proto").write_text('syntax = "proto3"; message Other {}')
    text = f'import "shop/other.proto"; message M {{ map<string, Other> tags = 1; {NESTED} message P {{}} }}'
    (file := tmp_path / "shop/m.proto").write_text(f'syntax = "proto3"; {text}')
    assert read_case(make_proto_case(text, "0400040a0161"), monkeypatch, schema=str(file)) is True


def test_a_rule_on_a_logical_type_gets_the_converted_value_or_none(monkeypatch):
    assert read_case(CASES["far-timestamp"], monkeypatch, "value.x") == Naming("value.x")
    case = make_avro_case({"type": DATE}, varint(1))
    monkeypatch.setattr(Decoder, "_ask_registry", lambda _, path: case["registry"][path])
    value = frame(1, bytes.fromhex(case["record_hex"]))
    assert read_ids([value], "value.x", key=b"1970-01-02", registry="http://registry.invalid") == [
        True
    ]


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("a.avsc", "Avro"),
        ("a.proto", "a.proto:1:1"),
        ("a.desc", "FileDescriptorSet"),
        ("a", r"\.avsc"),
    ],
)
def test_a_file_that_is_no_schema_is_refused(tmp_path, name, words):
    (tmp_path / name).write_text("nonsense")
    with pytest.raises(ConfigError, match=f"{name}: .*{words}"):
        load_decoder(Format(schema=str(tmp_path / name)))


@pytest.mark.parametrize(
    ("expectations", "words"),
    [
        ("[", "line 1 column"),
        ("[]", "'expectations'"),
        ('[{"type": "expect_nothing"}]', " 1: .*expect_nothing"),
        ('[{"expectation_type": "expect_column_to_exist"}]', " 1: .*column"),
        ('[{"type": "x", "kwargs": {"column": "group_id", "regex": "a"}}]', "redact: true"),
    ],
)
def test_a_suite_that_cannot_run_is_refused(tmp_path, expectations, words):
    (tmp_path / "a.json").write_text(f'{{"expectations": {expectations}}}')
    with pytest.raises(ConfigError, match=f"a.json: .*{words}"):
        load_suites([Suite(table="gold.finding", file=str(tmp_path / "a.json"))], is_redacted=True)


@pytest.mark.parametrize("compiled", ["paid.proto", "shop/shop.proto"])
def test_a_registry_may_return_descriptors_beside_texts(monkeypatch, compiled):
    paths = {
        "shop/shop.proto": "/subjects/shop%2Fshop.proto/versions/1",
        "paid.proto": "/schemas/ids/2",
    }
    texts = tuple((name, REGISTRY[path]["schema"]) for name, path in paths.items())
    files = {file.name: file for file in FileDescriptorSet.FromString(compile_texts(texts)).file}
    encoded = base64.b64encode(files[compiled].SerializeToString()).decode()
    answers = REGISTRY | {
        paths[compiled]: REGISTRY[paths[compiled]] | {"schema": encoded},
        "/schemas/ids/3": {"schemaType": "PROTOBUF", "schema": "garbage"},
    }
    monkeypatch.setattr(Decoder, "_ask_registry", lambda _, path: answers[f"/{path}"])
    values = [frame(schema_id, b"\0" + encode_proto("7", depth=2)) for schema_id in (2, 3)]
    assert read_ids(values, registry="http://registry.invalid") == [True, Naming("3.proto")]
