"""An id that has the same characters in a record and in a file or table has arrived, whatever its types are."""

import random
from types import SimpleNamespace

import pytest

from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender
from tests.applications.simulated import Broker, Producer
from tests.support.builders import Rec

pytestmark = pytest.mark.slow
AMOUNTS = ("17.25", "18.0", "10.50", "19.75")


def encode_number(text):
    return Rec(b"key", b'{"id": %s}' % text.encode())


class NumberSender(Sender):
    """Its records have numbers, and its file has their characters."""

    def write(self, *ids):
        return self.broker.append(self.partition, list(map(encode_number, ids)))


def copy_to_table(spark, broker, name, tokens, cells, column_type, **settings):
    partition = name, 0
    Producer(broker, name).transact({partition: list(map(encode_number, tokens))})
    broker.commit(name, {partition: broker.get_end(partition)})
    rows = spark.createDataFrame([(cell,) for cell in cells], "id string")
    table = rows.selectExpr(f"CAST(id AS {column_type}) AS id")
    entry = {"group": name, "outputs": {"table": table}, "by": "value.id", "outputs_per_input": 1}
    return SimpleNamespace(declare=lambda root: entry | settings)


@pytest.fixture(scope="module")
def shop(spark, tmp_path_factory):
    broker, root = Broker(random.Random(1)), tmp_path_factory.mktemp("characters")
    prices = ("1000.25", "1000.10", "1000.00", "1000.75")
    late = NumberSender(broker, "late", OUTBOX).send("1.5").drop("2.0", "3.0").send("4.5")
    texts = [f'"{price}"' for price in prices]
    declared = [
        NumberSender(broker, "amounts", OUTBOX).send(*AMOUNTS),
        Sender(broker, "spaces", OUTBOX).send("a", "b ", " c", "d"),
        Sender(broker, "versions", OUTBOX).send("1.1", "1.10", "aB", "Ab"),
        late,
        copy_to_table(spark, broker, "prices", texts, prices, "decimal(12,2)"),
        copy_to_table(spark, broker, "upserted", texts, prices, "decimal(12,2)", upserts=True),
        copy_to_table(spark, broker, "readings", AMOUNTS, AMOUNTS, "string"),
    ]
    broker.now_ms += 3_600_000
    return SimpleNamespace(audit=Audit(spark, root, declared), late=late, root=root)


@pytest.mark.parametrize(
    "name", ["amounts", "spaces", "versions", "prices", "upserted", "readings"]
)
def test_all_records_have_arrived(shop, name):
    assert (shop.audit.list_faults(name), shop.audit.count(name)) == ([], {"arrived": 4})


def test_a_send_that_has_arrived_since_is_not_sent_again(shop):
    assert shop.audit.list_faults("late") == [("lost", 2)]
    shop.late.write("2.0")
    logs = shop.late.broker.write(shop.root / "later", is_running=True)
    (finding,) = shop.audit.findings["late"]
    with pytest.warns(UserWarning, match=" 2 "):
        rows = shop.audit.run.affected_records(finding["finding_id"], logs)
    assert [row.id for row in rows.collect()] == ["3.0"]


def test_trace_finds_a_number_by_its_characters(shop):
    assert "amounts-0@2" in str(shop.audit.run.trace("10.50"))
