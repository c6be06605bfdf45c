"""Prints records in hexadecimal, whose schemas Confluent's serializers have registered at the given address.

Each record has the value 7 in `order.id`. This program runs in an environment of its own.
"""

import json
import sys
from importlib import import_module
from pathlib import Path

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from grpc_tools import protoc

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}
FIELDS = [{"name": "note", "type": "string", "default": ""}, {"name": "order", "type": ORDER}]
PROTO = """syntax = "proto3"; package shop;
message Order { string id = 1; }
message Bill {
    Order order = 1;
    map<string, string> tags = 2;
    message Line { Order order = 3; }
    message Tax { string rate = 1; }
}"""


def main(url):
    registry = SchemaRegistryClient({"url": url, "timeout": 120})
    for fields in (FIELDS[1:], FIELDS):
        schema = json.dumps({"type": "record", "name": "Sale", "fields": fields})
        serialize = AvroSerializer(registry, schema)
        print(serialize({"order": {"id": "7"}}, SerializationContext("sales", "value")).hex())
    Path("bill.proto").write_text(PROTO)
    protoc.main(["protoc", "-I.", "--python_out=.", "bill.proto"])
    sys.path.append(".")
    bill = import_module("bill_pb2").Bill
    for message in (bill, bill.Line):
        serialize = ProtobufSerializer(message, registry)
        print(serialize(message(order={"id": "7"}), SerializationContext("bills", "value")).hex())


if __name__ == "__main__":
    main(sys.argv[1])
