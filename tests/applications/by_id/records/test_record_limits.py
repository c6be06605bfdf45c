"""One record can neither crash the process that decodes it nor exhaust its memory."""

import io
import json
from functools import reduce

import fastavro
import pytest

from pipeline.applications.by_id.read.payloads import identity, record_limits
from pipeline.applications.by_id.read.payloads.avro_schemas import OutOfRange
from pipeline.applications.by_id.read.payloads.formats import (
    NOT_AVRO,
    AvroSchema,
    ProtobufSchema,
    Undecodable,
    decode_json,
)
from pipeline.applications.by_id.read.payloads.proto_files import compile_texts
from pipeline.applications.by_id.read.payloads.record_limits import (
    MAX_AVRO_DEPTH,
    MAX_DEPTH,
    MAX_EMPTY_ITEMS,
    TOO_DEEP,
    TOO_MANY,
    TOO_MANY_EMPTY,
)
from pipeline.settings.record_rules import Format
from tests.support.builders import varint

SETTINGS = Format.model_validate({"topic": "orders", "schema": "orders.avsc"})


def record(name, **fields):
    listed = [{"name": field, "type": schema} for field, schema in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


def array(items):
    return {"type": "array", "items": items}


def decode_avro(schema, data):
    return AvroSchema([json.dumps(schema)]).build_decoder(SETTINGS, has_id=False)(data)


def find_refusal(decode, *arguments):
    try:
        decode(*arguments)
    except Undecodable as error:
        return str(error).partition(". If")[0]
    return None


NODE = record("Node", next=["null", "Node"])
HUGE = varint(2**40)
AVRO = {
    "at the depth": (NODE, b"\2" * (MAX_AVRO_DEPTH - 1) + b"\0", None),
    "too deep": (NODE, b"\2" * MAX_AVRO_DEPTH + b"\0", TOO_DEEP),
    "deep in arrays": (record("Tree", of=array("Tree")), b"\2" * 10_000, TOO_DEEP),
    "deep in maps": (
        record("Tree", of={"type": "map", "values": "Tree"}),
        b"\2\0" * 10_000,
        TOO_DEEP,
    ),
    "a deep schema": (
        reduce(lambda inner, level: record(f"L{level}", next=["null", inner]), range(110), "int"),
        b"\2" * 111,
        TOO_DEEP,
    ),
    "contains itself": (record("Loop", next="Loop"), b"", TOO_DEEP),
    "some nulls": (array("null"), varint(MAX_EMPTY_ITEMS) + b"\0", None),
    "nulls": (array("null"), HUGE + b"\0", TOO_MANY_EMPTY),
    "a block with a size": (array("null"), varint(-(2**40)) + b"\0\0", TOO_MANY_EMPTY),
    "many short arrays": (
        array(array("null")),
        varint(99) + b"\x7e\0" * 99 + b"\0",
        TOO_MANY_EMPTY,
    ),
    "empty records": (record("A", one=record("B"), all=array("B")), HUGE, TOO_MANY_EMPTY),
    "missing items": (array({"type": "fixed", "name": "F", "size": 2}), HUGE, NOT_AVRO),
    "missing booleans": (array("boolean"), HUGE, NOT_AVRO),
    "a missing text": ("string", HUGE, NOT_AVRO),
}


@pytest.mark.parametrize("case", AVRO)
def test_avro(case):
    schema, data, refusal = AVRO[case]
    assert find_refusal(decode_avro, schema, data) == refusal


def test_a_fixed_type_without_bytes_is_refused():
    with pytest.raises(ValueError, match=r"Avro schema.*fixed size"):
        decode_avro(array({"type": "fixed", "name": "F", "size": 0}), HUGE)


def test_the_check_follows_every_avro_type():
    schema = record(
        "shop.All",
        a="boolean",
        b=array("long"),
        c="float",
        d={"type": "map", "values": ["double", "string"]},
        e={"type": "enum", "name": "E", "symbols": ["X", "Y"]},
        f={"type": "fixed", "name": "F", "size": 3},
        g={"type": "bytes"},
        h=array("F"),
        next=["null", "All"],
    )
    value = None
    for _ in range(3):
        value = {"a": True, "b": [-(2**63), 300], "c": 0.5, "d": {"k": 0.25, "l": "ä"}, "e": "Y",
                 "f": b"\xff" * 3, "g": b"\x80", "h": [b"abc"], "next": value}  # fmt: skip
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, schema, value)
    assert decode_avro(schema, stream.getvalue()) == value


def test_a_huge_decimal_is_not_converted():
    schema = {"type": "bytes", "logicalType": "decimal", "precision": 9}
    assert isinstance(decode_avro(schema, varint(2000) + b"\1" * 2000), OutOfRange)


@pytest.fixture(scope="module")
def decode_protobuf():
    text = 'syntax = "proto3"; message A { repeated A all = 1; repeated int64 ids = 2; bytes blob = 3; }'
    return ProtobufSchema(compile_texts((("a.proto", text),))).build_decoder(SETTINGS, False)


def sized(tag, data):
    size = len(data)
    return bytes([tag, size & 0x7F | 0x80, size >> 7]) + data


@pytest.mark.parametrize(("count", "refusal"), [(90, None), (110, TOO_MANY)])
def test_the_number_of_values(count, refusal, decode_protobuf, monkeypatch):
    monkeypatch.setattr(record_limits, "MAX_VALUES", 100)
    items = array(record("Item", a="null", b="boolean"))
    assert find_refusal(decode_avro, items, varint(count // 3) + bytes(count // 3 + 1)) == refusal
    assert find_refusal(decode_json, json.dumps([0] * count).encode()) == refusal
    assert find_refusal(decode_protobuf, sized(0x0A, b"\x0a\0" * count)) == refusal
    assert find_refusal(decode_protobuf, sized(0x12, bytes(8 * count))) == refusal


def test_one_long_value_is_no_problem(decode_protobuf, monkeypatch):
    monkeypatch.setattr(record_limits, "MAX_VALUES", 100)
    text = b"x" * 5000
    assert decode_avro("bytes", varint(5000) + text) == text
    assert decode_json(b'"%s"' % text) == text.decode()
    assert decode_protobuf(sized(0x1A, text)).blob == text


def test_deep_json_and_protobuf(decode_protobuf):
    assert find_refusal(decode_json, b"[" * MAX_DEPTH + b"]" * MAX_DEPTH) is None
    assert find_refusal(decode_json, b"[" * 10_000 + b"]" * 10_000) == TOO_DEEP
    message = b""
    for depth in range(1, 102):
        message = sized(0x0A, message)
        assert (find_refusal(decode_protobuf, message) is None) == (depth <= 100)


def test_large_records_are_decoded_one_by_one():
    payloads = [b"x"] * 64 + [bytes(1 << 20), None, b"x"]
    pieces = [(start, len(piece)) for start, piece in identity._split_payloads(payloads)]
    assert pieces == [(0, 64), (64, 1), (65, 1), (66, 1)]


NULLS = varint(2 * MAX_EMPTY_ITEMS) + b"\0"
NAMED_LIKE_TYPES = {
    "map": ({"type": "map", "values": array("null")}, b"\2\2k" + NULLS + b"\0"),
    "array": (array("null"), NULLS),
    "string": ({"type": "map", "values": array("null")}, b"\2\2\0" + NULLS + b"\0"),
    "null": (array("null"), NULLS),
}


@pytest.mark.parametrize("name", NAMED_LIKE_TYPES)
def test_a_record_with_the_name_of_a_type_does_not_hide_that_type(name):
    later_type, data = NAMED_LIKE_TYPES[name]
    schema = record("Event", first=record(name, x="int"), later=later_type)
    assert find_refusal(decode_avro, schema, b"\0" + data) == TOO_MANY_EMPTY


EXTENDED = {
    "an extension": (
        "message A { extensions 4 to 9; } extend A { optional Items items = 4; }",
        lambda items: sized(0x22, items),
    ),
    "an extension inside another message": (
        "message A { extensions 4 to 9; message B { extend A { optional Items items = 4; } } }",
        lambda items: sized(0x22, items),
    ),
    "a message set": (
        "message A { option message_set_wire_format = true; extensions 4 to max; }"
        "extend A { optional Items items = 4; }",
        lambda items: b"\x0b\x10\x04" + sized(0x1A, items) + b"\x0c",
    ),
}


@pytest.mark.parametrize("case", EXTENDED)
@pytest.mark.parametrize(("count", "refusal"), [(20, None), (60, TOO_MANY)])
def test_the_values_in_extensions_count(case, count, refusal, monkeypatch):
    monkeypatch.setattr(record_limits, "MAX_VALUES", 150)
    declaration, wrap = EXTENDED[case]
    fields = "".join(f"optional string f{number} = {number};" for number in range(1, 17))
    types = f"message Items {{ repeated Wide item = 1; }} message Wide {{ {fields} }}"
    schema = ProtobufSchema(
        compile_texts((("a.proto", f'syntax = "proto2"; {declaration} {types}'),))
    )
    decode = schema.build_decoder(SETTINGS.model_copy(update={"message": "A"}), False)
    if refusal and case == "a message set":
        refusal = record_limits.TOO_LONG_SET
    assert find_refusal(decode, wrap(b"\x0a\0" * count)) == refusal
