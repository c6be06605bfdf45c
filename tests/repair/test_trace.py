"""`trace` follows an id through the pipelines of a stored run, and lists the ids of a finding."""

import json
import random
import re
from types import SimpleNamespace

import pytest

from jobs import cli
from pipeline.repair.trace.logs import format_exact_id
from pipeline.storage.tables.spark_reader import make_local_frame
from tests.applications.simulated import Broker, Producer
from tests.spark.audits import run_audit
from tests.support.builders import ABORT, Rec
from tests.support.texts import has_facts

ORDERS, INVOICES, LETTERS = ("orders", 0), ("invoices", 0), ("letters", 0)
SENT = [f"ORD-{number}" for number in range(20)]
LOST, REPEATED, NOT_IN_TABLE, DEAD = "ORD-3", "ORD-5", "ORD-7", "ORD-9"


def make_orders(ids):
    return [Rec(b"customer", json.dumps({"id": order}).encode()) for order in ids]


@pytest.fixture(scope="module")
def shop(spark, tmp_path_factory):
    """`billing` copies `orders` to `invoices`. From there, `lake` writes ids to a table, and `archive` offsets."""
    root = tmp_path_factory.mktemp("shop")
    broker = Broker(random.Random(0))
    checkout = Producer(broker, "checkout")
    checkout.transact({ORDERS: make_orders(SENT)})
    checkout.transact({ORDERS: make_orders(["ORD-aborted"])}, outcome=ABORT)
    billed = [*(order for order in SENT if order not in (LOST, DEAD)), REPEATED]
    outputs = {
        INVOICES: [Rec(order.encode(), b"x") for order in billed],
        LETTERS: make_orders([DEAD]),
    }
    Producer(broker, "billing").transact(outputs, "billing", {ORDERS: broker.get_end(ORDERS)})
    for group in ("lake", "archive"):
        broker.commit(group, {INVOICES: broker.get_end(INVOICES)})
    broker.now_ms += 3_600_000
    checkout.transact({ORDERS: make_orders(["ORD-new"])})
    rows = [(order, 0, offset) for offset, order in enumerate(billed)]
    table = make_local_frame(spark, rows, "key string, partition int, offset bigint")
    table.where(f"key != '{NOT_IN_TABLE}'").createOrReplaceTempView("traced_lake")
    table.createOrReplaceTempView("traced_archive")
    applications = [
        {"group": "lake", "outputs": {"table": "traced_lake"}, "by": "key"},
        {
            "group": "archive",
            "outputs": {"table": "traced_archive", "partition": "partition", "offset": "offset"},
        },
        {
            "group": "billing",
            "outputs": "invoices",
            "dead_letters": "letters",
            "by": {"input": "value.id", "output": "key"},
        },
    ]
    result = run_audit(
        spark,
        broker.write(root / "logs"),
        root / "output",
        copy_started_ms=broker.now_ms,
        applications=[entry | {"outputs_per_input": 1} for entry in applications],
    )
    findings = {
        (row.group_id, row.label): row.finding_id
        for row in result.findings
        if row.code == "delivery"
    }
    return SimpleNamespace(root=root, broker=broker, findings=findings)


@pytest.fixture
def ask(shop, capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "1000")

    def ask(*arguments, command="trace", exit_code=0):
        capsys.readouterr()
        code = cli.run([command, *map(str, arguments), "--output", str(shop.root / "output")])
        printed = capsys.readouterr()
        assert code == exit_code, printed
        return printed

    return ask


def list_results(printed):
    """Returns the first words of the first answer."""
    words = (line.partition(" ")[0] for line in printed.out.partition("\n\n")[0].splitlines())
    return [word for word in words if word.isupper()]


def test_a_lost_id_begins_with_the_pipeline_that_lost_it(ask, shop):
    before = {path: path.stat().st_mtime_ns for path in (shop.root / "output").rglob("*")}
    printed = ask(LOST)
    assert list_results(printed) == ["LOST"]
    first = printed.out.partition("Next")[0]
    assert all(
        name in first for name in ("billing", "orders-0@3", shop.findings["billing", "lost"][:12])
    )
    assert {path: path.stat().st_mtime_ns for path in (shop.root / "output").rglob("*")} == before


def test_the_ids_of_a_finding_are_all_that_is_printed(ask, shop):
    assert ask("--finding", shop.findings["billing", "lost"][:8]).out == f"{LOST}\n"


def test_show_leads_to_trace(ask):
    assert "trace --output" in " ".join(ask(LOST, command="show", exit_code=2).err.split())


@pytest.mark.parametrize(
    "arguments", [(), ("a", "b"), ("a", "--by", "nothing"), ("--finding", "ffffffff")]
)
def test_a_wrong_question_is_refused(ask, arguments):
    assert not ask(*arguments, exit_code=2).out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("order", "results", "names"),
    [
        ("ORD-1", ["ARRIVED"] * 3, ["orders-0@1", "invoices-0@1", "archive, lake", "checkout"]),
        (REPEATED, ["REPEATED", "WARNING", "WARNING"], ["invoices-0@4", "invoices-0@18"]),
        (NOT_IN_TABLE, ["LOST", "ARRIVED", "ARRIVED"], ["traced_lake"]),
        (DEAD, ["WARNING"], ["letters-0@0"]),
        ("ORD-aborted", ["ABORTED"], ["orders-0@21"]),
        ("ORD-new", ["PENDING"], ["orders-0@23", "offset 23"]),
        ("ORD-99", ["ABSENT"], ["value.id"]),
    ],
)
def test_each_pipeline_has_a_result_and_the_worst_comes_first(ask, order, results, names):
    printed = ask(order)
    assert list_results(printed) == results
    assert all(name in " ".join(printed.out.split()) for name in names)


@pytest.mark.slow
def test_a_repeat_is_listed_by_the_id_of_the_output(ask, shop):
    assert ask("--finding", shop.findings["billing", "repeated"]).out == f"{REPEATED}\n"


@pytest.mark.slow
def test_a_source_that_has_lost_the_records_says_so(ask, shop, tmp_path, monkeypatch):
    monkeypatch.setitem(shop.broker.log_starts, ORDERS, 21)
    later = shop.broker.write(tmp_path / "later")
    assert list_results(ask(LOST, "--input", later)) == ["UNKNOWN"]
    printed = ask("--finding", shop.findings["billing", "lost"], "--input", later, exit_code=4)
    assert (printed.out, "orders-0" in printed.err) == ("", True)


@pytest.mark.slow
def test_a_topic_that_has_lost_records_is_not_said_to_lack_the_id(ask, shop, tmp_path, monkeypatch):
    """Without the order and its invoice, only the table of `lake` has a sign of the id."""
    monkeypatch.setitem(shop.broker.log_starts, ORDERS, 21)
    monkeypatch.setitem(shop.broker.log_starts, INVOICES, 19)
    printed = ask("ORD-1", "--input", shop.broker.write(tmp_path / "later"))
    _, whole, partly = printed.out.split("Elsewhere")
    assert ("letters" in whole, "orders" in whole) == (True, False)
    assert has_facts(partly, "orders", 21)


@pytest.mark.slow
def test_a_table_is_asked_as_it_is_now(ask, spark):
    rows = spark.table("traced_lake")
    try:
        rows.union(
            make_local_frame(spark, [(NOT_IN_TABLE, 0, 0)], "a string, b int, c bigint")
        ).createOrReplaceTempView("traced_lake")
        assert list_results(ask(NOT_IN_TABLE))[0] == "WARNING"
        spark.catalog.dropTempView("traced_lake")
        assert list_results(ask("ORD-1"))[0] == "UNKNOWN"
    finally:
        rows.createOrReplaceTempView("traced_lake")


@pytest.fixture(scope="module")
def broken_shop(spark, tmp_path_factory):
    """One partition has lost its last marker. In the other, an ABORT marker is damaged, and a COMMIT follows it."""
    root = tmp_path_factory.mktemp("broken-shop")
    broker = Broker(random.Random(0))
    cut, damaged = ORDERS, ("orders", 1)
    checkout = Producer(broker, "checkout")
    checkout.transact({damaged: make_orders(["ORD-damaged"])}, outcome=ABORT)
    checkout.transact({damaged: make_orders(["ORD-after"]), cut: make_orders(["ORD-before"])})
    checkout.transact({cut: make_orders(["ORD-cut"])})
    billed = {INVOICES: [Rec(order, b"x") for order in (b"ORD-after", b"ORD-before")]}
    Producer(broker, "billing").transact(billed, "billing", {cut: 2, damaged: 4})
    broker.write(root / "whole")
    marker = broker.logs[damaged][1]
    broker.logs[damaged][1] = marker._replace(content=marker.content[:-1] + b"\xff")
    (segment,) = broker.write(root / "logs").rglob("orders-0/*.log")
    segment.write_bytes(segment.read_bytes().removesuffix(broker.logs[cut][-1].content))
    billing = {
        "group": "billing",
        "outputs": "invoices",
        "by": {"input": "value.id", "output": "key"},
        "outputs_per_input": 1,
    }
    for name in ("logs", "whole"):
        run_audit(spark, root / name, root / f"output-{name}", applications=[billing])
    return root


@pytest.mark.slow
@pytest.mark.parametrize("audited", ["logs", "whole"])
@pytest.mark.parametrize(
    ("order", "source", "is_committed"),
    [
        ("ORD-cut", "logs", False),
        ("ORD-damaged", "logs", False),
        ("ORD-before", "logs", True),
        ("ORD-after", "logs", True),
        ("ORD-cut", "whole", True),
    ],
)
def test_an_outcome_is_unknown_if_its_marker_may_be_unread(
    broken_shop, capsys, audited, order, source, is_committed
):
    capsys.readouterr()
    places = [
        "--output",
        str(broken_shop / f"output-{audited}"),
        "--input",
        str(broken_shop / source),
    ]
    assert cli.run(["trace", order, *places]) == 0
    printed = capsys.readouterr()
    assert ("was committed" in " ".join(printed.out.partition("Topic")[2].split())) == is_committed
    assert is_committed or list_results(printed)[-1] == "UNKNOWN"


def test_a_program_can_read_the_ids_of_a_finding_back():
    parts = (rb"a\x09", b"a\t", b"\\\n", rb"C:\orders", "a\u200cb".encode(), b"\xff")
    printed = format_exact_id(parts).encode().split(b"\t")
    read = (re.sub(rb"\\x(..)", lambda match: bytes.fromhex(match[1]), part) for part in printed)
    assert tuple(read) == parts
