"""`trace` applies the `where` of a pipeline, as the audit does."""

import json
import random

import pytest

from jobs import cli
from tests.applications.simulated import Broker, Producer
from tests.spark.audits import run_audit
from tests.support.builders import Rec

pytestmark = pytest.mark.slow
ORDERS, PAYMENTS = ("orders", 0), ("payments", 0)
EVENTS = [
    ("paid", b"placed"),
    ("paid", b"shipped"),
    ("old", b"shipped"),
    ("unpaid", b"placed"),
    ("unpaid", b"shipped"),
    ("last", b"placed"),
]
PAYER = {
    "group": "payer",
    "outputs": "payments",
    "outputs_per_input": 1,
    "by": "key",
    "where": "string(value) = 'placed'",
}


@pytest.fixture(scope="module")
def root(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("trace-where")
    broker = Broker(random.Random(0))
    broker.append(ORDERS, [Rec(order.encode(), kind) for order, kind in EVENTS])
    payments = {PAYMENTS: [Rec(b"paid", b"x"), Rec(b"last", b"x")]}
    Producer(broker, "payer").transact(payments, "payer", {ORDERS: len(EVENTS)})
    run_audit(spark, broker.write(root / "logs"), root / "output", applications=[PAYER])
    (root / "audit.yaml").write_text(json.dumps({"applications": [PAYER]}))
    return root


@pytest.mark.parametrize(
    ("order", "has_settings", "word", "name"),
    [
        ("paid", True, "ARRIVED", "orders-0@1"),
        ("old", True, "CLEAR", "orders-0@2"),
        ("unpaid", True, "LOST", "orders-0@4"),
        ("paid", False, "UNKNOWN", "--conf"),
        ("last", False, "ARRIVED", "payments"),
    ],
)
def test_an_excluded_record_needs_no_output(root, capsys, order, has_settings, word, name):
    settings = ["--conf", str(root / "audit.yaml")] if has_settings else []
    capsys.readouterr()
    assert cli.run(["trace", order, "--output", str(root / "output"), *settings]) == 0
    result = capsys.readouterr().out.partition("\n\n")[0]
    assert result.startswith(word)
    assert name in result
