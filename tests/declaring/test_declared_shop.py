"""`doctor`, `trace` and a record rule on a shop whose ledger is in a database. Spark has the driver of Derby."""

import json

import pytest

from jobs import cli
from tests.declaring.shop import ORDER_COUNT, PLACED, SECRET, UNPAID, UNSENT, write_shop
from tests.spark.audits import list_findings, run_audit

pytestmark = pytest.mark.slow
CHANGED = 7
PASSWORD = "password-of-the-shop"
DATABASE = {
    "name": "shop_db",
    "url": "jdbc:derby:memory:shop;create=true",
    "user": "SHOP",
    "password_variable": "SHOP_PASSWORD",
    "driver": "org.apache.derby.iapi.jdbc.AutoloadedDriver",
}
PRODUCER = {
    "producer": "relay",
    "sent": {"file": "outbox.csv", "time": "time"},
    "outputs": "orders",
    "by": {"input": "id", "output": "value.meta.eventId"},
}
PAYER = {
    "group": "payer",
    "outputs": "payments",
    "by": {"input": "value.order.id", "output": "value.order_id"},
    "where": PLACED,
}
LEDGER = {
    "group": "ledger",
    "outputs": {"table": "shop_db.SHOP.ledger"},
    "by": "value.order_id",
    "outputs_per_input": 1,
    "same": [{"input": "value.cents", "output": "booked"}],
}
RULE = {"from": "chooser-in", "to": "chooser-out", "by": "value.id"}
CONDITIONS = {
    "string(value) LIKE '%paid%'": ("passed", "that where selects"),
    "string(value) LIKE '%paid%' OR offset = 25": ("failed", "1 id of chooser-in"),
    "string(value) LIKE '%paid%' AND offset != 5": ("failed", "1 id of chooser-out"),
    "get_json_object(string(value), '$.typo') = 'paid'": ("unknown", "selects no input"),
    "int(string(value)) > 0": ("unknown", "cannot be evaluated"),
}


def write_settings(root, *applications, **others):
    file = root / "audit.yaml"
    file.write_text(json.dumps({"applications": applications, "databases": [DATABASE]} | others))
    return str(file)


@pytest.fixture(scope="module")
def root(spark, tmp_path_factory):
    root = write_shop(tmp_path_factory.mktemp("shop"))
    spark._jvm.System.setProperty("derby.stream.error.file", str(root / "derby.log"))
    numbers = set(range(ORDER_COUNT)) - {UNSENT, UNPAID}
    rows = [(f"ORD-{number}", 1000 + number + (number == CHANGED)) for number in numbers]
    spark.createDataFrame(rows, "order_id string, booked long").write.jdbc(
        DATABASE["url"],
        '"ledger"',
        properties={"user": "SHOP", "createTableColumnTypes": "order_id VARCHAR(20)"},
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOP_PASSWORD", PASSWORD)
        yield root


@pytest.fixture(scope="module")
def result(spark, root):
    producer = PRODUCER | {"sent": PRODUCER["sent"] | {"file": str(root / "outbox.csv")}}
    rules = [RULE | {"where": where} for where in CONDITIONS]
    settings = {
        "applications": [producer, PAYER, LEDGER],
        "gate": {"records": {"same_keys": rules}},
    }
    return run_audit(spark, root / "logs", root / "output", databases=[DATABASE], **settings)


def test_the_audit_finds_the_database_and_stores_nothing_of_it(root, result):
    faults = {
        (row["group_id"], row["class"], row["record_count"])
        for row in list_findings(result)
        if row["code"] == "delivery" and row["severity"] != "info"
    }
    assert faults == {("relay", "lost", 1), ("payer", "lost", 1), ("ledger", "changed", 1)}
    stored = b"".join(file.read_bytes() for file in (root / "output").rglob("*") if file.is_file())
    assert not [text for text in (PASSWORD, "jdbc:", "%paid%") if text.encode() in stored]


def test_a_record_rule_needs_an_output_for_exactly_the_selected_input(result):
    checks = [row for row in result.summary["expectations"] if row["name"].startswith("records.")]
    for check, (outcome, text) in zip(checks, CONDITIONS.values(), strict=True):
        assert check["outcome"] == outcome, check
        assert text in check["evidence"][0]


def trace(capsys, root, *arguments):
    settings = write_settings(root, PRODUCER, PAYER, LEDGER)
    capsys.readouterr()
    code = cli.run(["trace", *arguments, "--output", str(root / "output"), "--conf", settings])
    out, err = capsys.readouterr()
    return code, " ".join((out.partition("\n\n")[0] or err).split())


@pytest.mark.parametrize(
    ("arguments", "beginning", "part"),
    [
        ([f"ORD-{UNSENT}"], "UNKNOWN This id was not found in the column id of", "--field"),
        ([f"ORD-{UNSENT}", "--field", "order_id"], f"LOST Id P-{UNSENT}: ", "producer relay"),
        ([f"P-{UNPAID}"], f"LOST Id ORD-{UNPAID}: payer", "ARRIVED The send of producer relay"),
        ([f"P-{CHANGED}"], f"CHANGED Id ORD-{CHANGED}: ledger", "payer has delivered it"),
        ([f"S-{CHANGED}"], "ARRIVED The send", "CLEAR The declaration of payer excludes"),
        (["1003", "--field", "order.cents"], "ARRIVED", "Id ORD-3: ledger has delivered it"),
    ],
)
def test_trace_follows_the_id_of_a_ticket(capsys, root, result, arguments, beginning, part):
    code, text = trace(capsys, root, *arguments)
    assert code == 0
    assert text.startswith(beginning)
    assert part in text


def test_a_misspelt_field_is_no_absence(capsys, root, result):
    code, text = trace(capsys, root, "ORD-3", "--field", "oder_id")
    assert (code, "value.oder_id" in text) == (2, True)


def doctor(capsys, root, *applications, **others):
    settings = write_settings(root, *applications, **others)
    capsys.readouterr()
    arguments = [
        "--input",
        str(root / "logs"),
        "--output",
        str(root / "unused"),
        "--conf",
        settings,
    ]
    code = cli.run(["doctor", *arguments])
    out, err = capsys.readouterr()
    assert not (root / "unused").exists()
    assert SECRET not in out + err
    assert PASSWORD not in out + err
    return code, " ".join((out + err).split())


def test_doctor_accepts_right_declarations(capsys, root):
    code, text = doctor(capsys, root, PRODUCER, PAYER, LEDGER)
    assert (code, text.count("of these ids are in")) == (0, 3), text
    assert "where selects 39 of 49 records" in text


@pytest.mark.parametrize(
    ("entry", "code", "part"),
    [
        (PAYER | {"group": "payr", "inputs": "orders"}, 3, "no commit of it"),
        (PAYER | {"outputs": "paymnts"}, 2, "no topic paymnts (did you mean 'payments'?)"),
        (PAYER | {"by": "value.order.id"}, 2, "no id in 38 of 38 records of payments"),
        (PAYER | {"by": {"input": "key", "output": "value.order_id"}}, 3, "has only 1 value"),
        (PAYER | {"where": PLACED.replace("type", "tpe")}, 2, "where is null"),
        (PAYER | {"where": PLACED.lower()}, 3, "where selects none"),
        (PAYER | {"where": "valu = 1"}, 2, "Spark refuses this condition"),
        (PAYER | {"same": "value.cents"}, 3, "same finds no value.cents in 39 records of orders"),
        (LEDGER | {"outputs": {"table": "shop_db.SHOP.ledgr"}}, 2, "ledgr is not in"),
        (LEDGER | {"same": "value.cents"}, 2, "has no column cents"),
        (LEDGER | {"by": {"input": "value.order_id", "output": "booked"}}, 3, "none of these 38"),
        (PRODUCER | {"sent": {"file": "absent.csv"}}, 2, "absent.csv"),
        ({"checkpoint": "./absent"}, 2, "its checkpoint cannot be used"),
    ],
)
def test_doctor_names_a_mistake(capsys, root, entry, code, part):
    answer = doctor(capsys, root, entry)
    assert (answer[0], part in answer[1]) == (code, True), answer


@pytest.mark.parametrize(
    ("changes", "part"),
    [
        ({"password_variable": "UNSET_PASSWORD"}, "UNSET_PASSWORD is not set"),
        ({"password_variable": PASSWORD}, "not the password itself"),
        ({"password": PASSWORD}, "password_variable"),
        ({"url": f"jdbc:postgresql://host/shop?password={PASSWORD}"}, "url holds a password"),
        ({"url": f"jdbc:oracle:thin:shop/{PASSWORD}@host"}, "url holds a password"),
        ({"name": "other", "jar": "absent.jar"}, "absent.jar does not exist"),
        ({"url": "jdbc:derby:memory:other"}, "already has a catalog"),
    ],
)
def test_a_wrong_database_is_refused_without_its_password(capsys, root, result, changes, part):
    code, text = doctor(capsys, root, LEDGER, databases=[DATABASE | changes])
    assert (code, part in text) == (2, True), text
