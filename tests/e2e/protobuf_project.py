"""The test of an application that writes Protobuf. `test_lowest_versions.py` copies and runs it."""

import os

from confluent_kafka import Producer

SCHEMA = """
syntax = "proto3";
import "google/protobuf/timestamp.proto";
import "google/type/money.proto";
message Invoice {
  int32 invoice_id = 1;
  int32 order_id = 2;
  google.type.Money total = 3;
  google.protobuf.Timestamp time = 4;
}
"""
INVOICE_ID_TAG, ORDER_ID_TAG = 0x08, 0x10


def test_a_second_invoice_for_an_order_is_found(kafka_audit, tmp_path):
    servers = os.environ["BOOTSTRAP_SERVERS"]
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "billing"})
    producer.init_transactions()
    producer.begin_transaction()
    for invoice_id, order_id in ((1, 7), (2, 8), (3, 7)):
        producer.produce("invoices", bytes([INVOICE_ID_TAG, invoice_id, ORDER_ID_TAG, order_id]))
    producer.commit_transaction()
    schema = tmp_path / "invoice.proto"
    schema.write_text(SCHEMA)

    def audit_unique(field):
        rule = {"topic": "invoices", "by": field}
        return kafka_audit(servers, unique=rule, formats={"schema": schema})

    audit_unique("value.invoice_id").assert_passed()
    checks = audit_unique("value.order_id").summary["expectations"]
    failed = [check["name"] for check in checks if check["outcome"] == "failed"]
    assert failed == ["records.unique.invoices:by_value.order_id"]
