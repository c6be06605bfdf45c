"""The setting `same`, for topics, tables and producers, over two nights that all cases share."""

import json
import random
from decimal import Decimal

import pytest

import kafka_transaction_audit as kta
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.by_id.sends.simulated_producers import OUTBOX, Sender
from tests.applications.simulated import Broker
from tests.support.builders import Rec

pytestmark = pytest.mark.slow

WRONG_AMOUNT = 987_654_321


class Payments(Pipeline):
    """The amount of an input is its offset plus 100. `changes` has the other values of some outputs, by their id."""

    def __init__(self, broker, name, kind, **settings):
        super().__init__(broker, name, kind, **{"same": ["value.amount", "value.note"]} | settings)
        self.changes, self.is_writing = {}, False

    def describe(self, record):
        fields = {"amount": 100 + record[2], "note": "paid" if record[2] % 2 else None}
        return fields | (self.changes.get(record[1:], {}) if self.is_writing else {})

    def _encode(self, record):
        fields = self.describe(record)
        value = fields.get("raw") or json.dumps(fields).encode()
        return Rec(self.identify(record).encode(), value)

    def work(self, *arguments, **options):
        self.is_writing = True
        super().work(*arguments, **options)
        self.is_writing = False

    def declare(self, spark, root):
        entry = super().declare(spark, root)
        if not self.outputs:
            self.is_writing = True
            rows = [
                (self.identify(record), Decimal(own["amount"]), own["note"])
                for record, own in zip(self.rows, map(self.describe, self.rows))
            ]
            self.is_writing = False
            table = spark.createDataFrame(rows, "key string, amount decimal(14,2), note string")
            table.createOrReplaceTempView(self.name)
        return entry


class SharedIds(Payments):
    def identify(self, record):
        return str(record[2] % 2)


class RareSharedId(Payments):
    def identify(self, record):
        return str((record[1], record[2] or 1))


class Outbox(Sender):
    def __init__(self, broker, name, changed):
        super().__init__(broker, name, OUTBOX, same=["value.payload"])
        self.changed, self.sources = changed, {}

    def write(self, *ids):
        payloads = ("other" if own in self.changed else f"payload of {own}" for own in ids)
        values = (json.dumps({"id": own, "payload": text}) for own, text in zip(ids, payloads))
        return self.broker.append(self.partition, [Rec(b"key", text.encode()) for text in values])

    def declare(self, spark, root):
        return super().declare(root)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("changed")


@pytest.fixture(scope="module")
def nights(spark, root):
    broker = Broker(random.Random(5))
    wrong = {"amount": WRONG_AMOUNT}
    own = {
        name: Payments(broker, name, kind, **settings)
        for name, kind, settings in [
            ("healthy", "transactional", {}),
            ("healthy_table", "ids", {}),
            ("topic", "plain", {}),
            ("table", "ids", {}),
            ("updated", "ids", {}),
            ("later", "plain", {}),
            ("withdrawn", "plain", {}),
            ("added", "plain", {"same": []}),
            ("misspelt", "plain", {"same": "value.amuont"}),
            ("other_unit", "plain", {}),
            ("unreadable", "plain", {}),
            ("expired", "ids", {}),
        ]
    }
    own["shared"] = SharedIds(broker, "shared", "plain")
    own["rarely_shared"] = RareSharedId(broker, "rarely_shared", "plain")
    own["topic"].changes = {(0, 1): wrong | {"note": None}, (1, 2): wrong}
    for name in ("table", "withdrawn", "added", "expired"):
        own[name].changes = {(0, 1): wrong}
    own["other_unit"].changes = {(part, at): wrong for part in (0, 1) for at in range(99)}
    own["unreadable"].changes = {(0, 1): {"raw": b"no JSON"}}
    for pipeline in own.values():
        pipeline.run(count=30 if pipeline.name == "rarely_shared" else 4)
    producers = [
        Outbox(broker, "outbox", {"b"}).send(*"abcdef"),
        Outbox(broker, "healthy_outbox", ()).send(*"abcdef"),
    ]

    def audit():
        broker.now_ms += 2 * MAX_DELAY_MS
        return Night(spark, root, [*own.values(), *producers], cluster_id=None)

    first = audit()
    own["table"].changes = {}
    own["updated"].changes = {(1, 0): wrong}
    own["later"].changes = {(part, at): wrong for part in (0, 1) for at in range(5, 99)}
    own["withdrawn"].settings["same"] = "value.note"
    own["added"].settings["same"] = "value.amount"
    broker.log_starts["expired-in", 0] = 4
    producers[0].delete_rows("b").send("g")
    for pipeline in own.values():
        pipeline.run(count=2)
    return first, audit()


def list_changes(night, name):
    return sorted(
        (row["status"], [place[1:] for place in row["records"]])
        for row in night.all_findings[name]
        if row["class"] == "changed"
    )


@pytest.mark.parametrize("name", ["healthy", "healthy_table", "healthy_outbox"])
def test_equal_values_of_other_types_pass(nights, name):
    for night in nights:
        assert not night.all_findings[name]
        assert not night.list_obstacles(name)
        assert night.count(name, "changed") == night.count(name, "unchecked") == 0


def test_each_field_has_a_finding_and_a_record_counts_once(nights):
    findings = {row["title"].split()[-1]: row for row in nights[0].all_findings["topic"]}
    assert findings["value.amount"]["records"] == [("topic-in", 0, 1), ("topic-in", 1, 2)]
    assert findings["value.note"]["records"] == [("topic-in", 0, 1)]
    assert {row["certainty"] for row in findings.values()} == {"proven"}
    assert [night.count("topic", "changed") for night in nights] == [2, 2]


@pytest.mark.parametrize(
    ("name", "first", "second"),
    [
        ("table", [("new", [(0, 1)])], "resolved"),
        ("expired", [("new", [(0, 1)])], "open"),
        ("outbox", [("new", [(0, 1)])], "open"),
        ("withdrawn", [("new", [(0, 1)])], "ended"),
        ("added", [], "new"),
        ("updated", [], "new"),
        ("later", [], "new"),
    ],
)
def test_only_a_corrected_row_or_a_withdrawn_field_ends_a_finding(nights, name, first, second):
    assert list_changes(nights[0], name) == first
    assert [status for status, _ in list_changes(nights[1], name)] == [second]


@pytest.mark.parametrize(
    ("name", "obstacle"),
    [
        ("misspelt", "no_match"),
        ("other_unit", "no_match"),
        ("unreadable", "not_decoded"),
        ("shared", "ambiguous"),
    ],
)
def test_a_field_that_proves_nothing_neither_accuses_nor_passes(nights, name, obstacle):
    for night in nights:
        assert night.list_obstacles(name) == {obstacle}
        assert not list_changes(night, name)


def test_an_id_with_several_values_counts_as_unchecked(nights):
    assert not nights[0].all_findings["rarely_shared"]
    assert not nights[0].list_obstacles("rarely_shared")
    assert nights[0].count("rarely_shared", "unchecked") == 2


def test_the_answers_name_the_change_and_no_file_has_the_value(nights, root, spark):
    run = kta.open_run(root / "output", spark=spark)
    finding = nights[1].findings["updated"]["changed"]
    assert [row.offset for row in run.affected_records(finding["finding_id"]).collect()] == [0]
    answers = run.show("updated"), run.trace(str(("updated-in", 1, 0)))
    shown = " ".join(word for answer in answers for word in str(answer).split())
    assert "0 repeated, 1 changed" in shown
    assert "CHANGED updated has delivered it with another value" in shown
    files = (path for path in (root / "output").rglob("*") if path.is_file())
    assert not [path for path in files if str(WRONG_AMOUNT).encode() in path.read_bytes()]
