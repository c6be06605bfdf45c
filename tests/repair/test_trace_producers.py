"""`trace` and `run.trace` begin with the producer's own record of a send, and list the ids of its findings."""

import random
from types import SimpleNamespace

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.model.errors import UsageError
from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender, encode
from tests.applications.simulated import Broker, Producer
from tests.support.builders import ABORT

pytestmark = pytest.mark.slow


class Relay(Sender):
    """Its outbox is a DataFrame, whose ids are numbers."""

    def __init__(self, broker, name, spark):
        super().__init__(broker, name, OUTBOX)
        self.spark = spark

    def declare(self, root):
        rows = [(row["id"], row["time"]) for row in self.rows]
        table = self.spark.createDataFrame(rows, "id bigint, time bigint")
        return super().declare(root) | {"sent": {"table": table, "time": "time"}}


@pytest.fixture(scope="module")
def shop(spark, tmp_path_factory):
    """`billing` copies the topic `orders` to `invoices`, but for one record."""
    root = tmp_path_factory.mktemp("producers")
    broker = Broker(random.Random(0))
    orders = Sender(broker, "orders").send("fine").lose_tail("cut-1", "cut-2")
    orders.send("twice", "unbilled", "later").write("twice")
    orders.transact("overlooked", marker=ABORT)
    orders.drop("timed out", outcome="unknown").send("unanswered", outcome="unknown")
    orders.send("refused", outcome="failed")
    billed = ["fine", "twice", "later", "twice", "unanswered", "refused"]
    Producer(broker, "billing").transact(
        {("invoices", 0): list(map(encode, billed))},
        "billing",
        {orders.partition: broker.get_end(orders.partition)},
    )
    relay = Relay(broker, "events", spark).send(1).drop(2).send(3)
    broker.now_ms += 3_600_000
    orders.drop("new").drop("on its way", outcome="unknown")
    billing = {"group": "billing", "outputs": "invoices", "by": "value.id", "outputs_per_input": 1}
    pipeline = SimpleNamespace(declare=lambda root: billing)
    audit = Audit(spark, root, [orders, relay, pipeline])
    (cut,) = (row for row in audit.findings["orders"] if row["record_count"] == 2)
    return SimpleNamespace(root=root, run=audit.run, orders=orders, cut_id=cut["finding_id"])


@pytest.fixture(autouse=True)
def wide_terminal(monkeypatch):
    monkeypatch.setenv("COLUMNS", "1000")


def list_results(answer):
    """Returns the first words of the first answer."""
    words = (line.partition(" ")[0] for line in str(answer).partition("\n\n")[0].splitlines())
    return [word for word in words if word.isupper()]


def list_ids(shop, capsys, exit_code):
    assert cli.run(["trace", "--finding", shop.cut_id, "--output", shop.run.output]) == exit_code
    return capsys.readouterr().out.splitlines()


@pytest.mark.parametrize(
    ("event_id", "results", "names"),
    [
        ("fine", ["ARRIVED", "ARRIVED"], ["orders.csv", "orders-0@0", "invoices-0@0"]),
        ("twice", ["REPEATED", "WARNING"], ["orders-0@1", "orders-0@4"]),
        ("unbilled", ["LOST", "ARRIVED"], ["billing", "orders-0@2"]),
        ("overlooked", ["LOST", "ABORTED"], ["orders-0@5"]),
        ("timed out", ["UNSENT"], []),
        ("refused", ["WARNING", "ARRIVED"], []),
        ("new", ["PENDING"], []),
        ("on its way", ["UNKNOWN"], []),
        (2, ["LOST"], ["events"]),
    ],
)
def test_the_answer_begins_with_the_place_of_the_fault(shop, event_id, results, names):
    answer = shop.run.trace(event_id)
    assert list_results(answer) == results
    assert all(name in str(answer) for name in names)


def test_a_lost_send_has_its_line_its_offset_and_its_finding(shop, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    answer = str(shop.run.trace("cut-2"))
    assert list_results(answer) == ["LOST"]
    names = ("line 4", "orders-0@2", f'run.show("{shop.cut_id[:12]}")')
    assert all(name in " ".join(answer.split()) for name in names)
    assert all(len(line) <= 80 for line in answer.splitlines() if str(shop.root) not in line)


def test_a_source_that_cannot_be_read_does_not_look_clean(shop, spark):
    """Nothing stores the DataFrame of the outbox."""
    opened = kta.open_run(shop.run.output, spark=spark)
    assert list_results(opened.trace("fine")) == ["UNKNOWN", "ARRIVED", "ARRIVED"]


def test_a_send_is_not_called_pending_if_its_topic_cannot_be_read(shop, tmp_path):
    logs = shop.orders.broker.write(tmp_path / "logs")
    for segment in logs.rglob("orders-0/*.log"):
        segment.write_bytes(segment.read_bytes()[:-10])
    answer = shop.run.trace("new", logs)
    assert set(list_results(answer)) == {"UNKNOWN"}
    assert "damaged" in str(answer)


def test_the_ids_of_a_loss_come_from_the_source(shop, capsys):
    assert list_ids(shop, capsys, 0) == ["cut-1", "cut-2"]


def test_a_source_that_has_deleted_a_row_says_so(shop, capsys, monkeypatch):
    monkeypatch.setattr(shop.orders, "rows", shop.orders.rows)
    try:
        shop.orders.delete_rows("cut-1").declare(shop.root)
        assert list_ids(shop, capsys, 3) == ["cut-2"]
        assert list_results(shop.run.trace("cut-1")) == ["UNKNOWN"]
    finally:
        monkeypatch.undo()
        shop.orders.declare(shop.root)


@pytest.mark.parametrize("event_id", ["", None, 1.5, ("a", "b"), ()])
def test_what_cannot_be_an_id_is_refused(shop, event_id):
    with pytest.raises(UsageError):
        shop.run.trace(event_id)
