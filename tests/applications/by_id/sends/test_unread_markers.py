"""If a copy has lost a marker, the next marker of the producer does not decide about the records before it."""

import random

import pytest

import kafka_transaction_audit as kta
from tests.applications.by_id.sends.simulated_producers import Sender, encode
from tests.applications.simulated import Broker, Producer
from tests.support.builders import ABORT
from tests.support.log_layout import segment_name

pytestmark = pytest.mark.slow


def write_logs(root):
    """In `orders`, a COMMIT follows an ABORT. In `payments`, a timeout follows a COMMIT. The first markers are at 1."""
    broker = Broker(random.Random(0), transaction_version=0)
    orders = Sender(broker, "orders")
    checkout = Producer(broker, "checkout")
    checkout.transact({orders.partition: [encode("refused")]}, outcome=ABORT)
    orders.note("refused", outcome="unknown")
    checkout.transact({orders.partition: [encode("fine")]})
    orders.note("fine", 2)
    payer = Producer(broker, "payer")
    payer.transact({("payments", 0): 1})
    payer.write_until_fenced(("payments", 0), 1, wait_ms=3_600_000)
    broker.write(root)
    return broker, orders


@pytest.fixture(scope="module", params=["whole", "flipped", "missing"])
def audited(request, spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("unread-markers")
    broker, orders = write_logs(root / "logs")
    for topic in ("orders", "payments"):
        first, marker, *later = (batch.content for batch in broker.logs[topic, 0])
        (segment,) = root.rglob(f"{topic}-0/*.log")
        if request.param == "flipped":
            segment.write_bytes(b"".join([first, marker[:-1], b"\xff", *later]))
        elif request.param == "missing":
            segment.write_bytes(first)
            segment.with_name(segment_name(2)).write_bytes(b"".join(later))
    settings = {"applications": [orders.declare(root)]}
    run = kta.audit(root / "logs", output=root / "output", settings=settings, spark=spark)
    return run, request.param == "whole"


def test_a_send_without_an_answer_is_neither_readable_nor_absent(audited):
    run, is_whole = audited
    (row,) = run.table("silver.delivery").to_dict("records")
    names = ("input_unacknowledged_count", "input_dropped_count", "unchecked_count")
    assert [row[name] for name in names] == ([0, 1, 0] if is_whole else [0, 0, 1])


def test_a_timeout_is_not_said_to_hide_committed_records(audited):
    run, is_whole = audited
    (finding,) = run.findings.query("`class` == 'timed_out'").to_dict("records")
    assert "offsets 0 to" not in finding["explanation"]
    assert ("offsets 2 to 2" in finding["explanation"]) == is_whole
    assert ("does not show" in finding["explanation"]) != is_whole


@pytest.mark.parametrize("name", ["payments-0", "payer"])
def test_an_answer_doubts_the_records_before_the_gap(audited, name):
    run, is_whole = audited
    assert ("may have another outcome" in " ".join(str(run.show(name)).split())) != is_whole
