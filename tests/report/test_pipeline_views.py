"""Spark jobs, deliveries, blocked inputs and suggested declarations in the views of applications."""

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.report.applications.deliveries import read_deliveries
from pipeline.report.applications.view import State
from pipeline.settings.config import Config
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas.applications import TRANSACTION_INPUT
from schemas.delivery import DELIVERY
from schemas.spark_jobs import SPARK_JOB
from tests.report.rendered import render_screen
from tests.report.test_applications import (
    make_service,
    make_topic,
    read_file,
    read_views,
    run_job,
    to_text,
    write_run,
)
from tests.run.test_latest import parse_metrics
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, row, summary
from tests.support.texts import has_facts

pytestmark = pytest.mark.slow
JOB, TABLE = "/checkpoints/orders", "/lake/<i>orders"
DECLARED = [
    {"checkpoint": JOB, "outputs": {"table": TABLE}, "by": "key", "outputs_per_input": 1},
    {"group": "relay", "outputs": "copies", "by": "key", "outputs_per_input": 1},
]


def count_delivery(night, partition, **changed):
    values = {"group_id": JOB, "output": TABLE, "is_table": True, "table_version": 40 + night}
    values |= {
        "topic": "orders",
        "partition": partition,
        "copied_ms": START_MS + night * 86_400_000,
    }
    values |= {"arrived_count": 600 * night, "pending_count": 15, "repeated_count": 0}
    return row(DELIVERY, **values | {"lost_count": 4 * (night > 2)} | changed)


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    """The second night could not read the table, and the third finds a loss. `relay` is only partly checked."""
    root = str(tmp_path_factory.mktemp("pipelines"))
    declared = [
        entry.model_dump(mode="json") for entry in Config(applications=DECLARED).applications
    ]
    position = row(
        SPARK_JOB, group_id=JOB, status="within_log", topic="orders", partition=0, batch_id=9,
        batch_ms=START_MS, committed_offset=3700, record_count=3620, is_exact=True, lag_count=18,
    )  # fmt: skip
    relay = {"group_id": "relay", "output": "copies", "is_table": False, "obstacle": "not_copied"}
    for night, run_id in enumerate(("first", "second", RUN_ID), 1):
        about = summary(run_id=run_id, declared_applications=declared)
        stored_output.write(root, stored_output.tables(), about, night, run_id)
        counts = [count_delivery(night, 0), count_delivery(night, 1), count_delivery(1, 0, **relay)]
        if night == 2:
            counts = [row(DELIVERY, group_id=JOB, output=TABLE, obstacle="no_table")]
        for table, rows in ((DELIVERY, counts), (SPARK_JOB, [position])):
            stored.replace_rows(
                [[*map(item.get, table.names)] for item in rows], table, root, run_id
            )
    assert cli.run(["gate", "--output", root]) == 0
    return root


def test_each_view_has_the_counts_of_a_job(output, capsys):
    shown, page = run_job(capsys, output, "show", f"{JOB}/"), read_file(output, "report.html")
    cell = kta.open_run(output).application(JOB)._repr_html_()
    for text in (shown, to_text(page), to_text(cell)):
        assert has_facts(text, "3,620", 18, 43, "3,600", 30, 8)
        assert TABLE in text
    assert has_facts(shown, 3700, "1,200")
    assert TABLE not in page + cell
    assert max(len(line) for line in shown.splitlines() if not line.startswith("Next")) <= 80


def test_the_history_ends_with_the_run_and_has_no_zero_for_the_unknown(output):
    rows = kta.open_run(output).deliveries.query("group_id == @JOB")
    assert list(rows.lost.fillna(-1)) == [0, -1, 8]
    assert list(rows.is_complete) == [True, False, True]
    (first,) = read_deliveries(RunTables(output, "first"))[JOB]
    assert [run.run_id for run in first.runs] == ["first"]


def test_a_table_leads_to_its_writer(output, capsys):
    assert run_job(capsys, output, "show", JOB) in run_job(capsys, output, "show", f"{TABLE}/")


def test_the_summary_adds_up_the_selected_pipelines(output):
    run = summary(declared_applications=DECLARED)
    assert "Pipelines only partly checked: 4,200 arrived, 45 pending" in render_screen(
        run, [], output
    )
    text = render_screen(run | {"selection": {"group": JOB}}, [], output)
    assert "Pipelines 3,600 arrived, 30 pending, 8 lost, 0 repeated" in text
    assert "show applications" in text


@pytest.mark.parametrize(("arrived_count", "text"), [(50, "50 records"), (49, "40 to 50 records")])
def test_an_input_is_exact_if_all_of_it_has_arrived(tmp_path, arrived_count, text):
    topics = [make_topic("relay", "input", "orders", 40, initial_count=10)]
    root = write_run(tmp_path, group_topic=topics)
    count = count_delivery(1, 0, group_id="relay", output="copies", is_table=False, pending_count=0)
    count["arrived_count"] = arrived_count
    stored.replace_rows([[*map(count.get, DELIVERY.names)]], DELIVERY, root, RUN_ID)
    entry = Config(applications=DECLARED).applications[1].model_dump(mode="json")
    (flow,) = read_views(root, about=summary(declared_applications=[entry]))["relay"].inputs
    assert flow.format_records() == text


def test_the_input_includes_what_an_earlier_checkpoint_has_passed(tmp_path):
    position = row(SPARK_JOB, group_id=JOB, topic="orders", record_count=10, is_exact=True)
    root = write_run(tmp_path)
    for table, item in ((SPARK_JOB, position), (DELIVERY, count_delivery(3, 0))):
        stored.replace_rows([[*map(item.get, table.names)]], table, root, RUN_ID)
    entry = Config(applications=DECLARED).applications[0].model_dump(mode="json")
    (flow,) = read_views(root, about=summary(declared_applications=[entry]))[JOB].inputs
    assert flow.format_records() == "at least 1,804 records"


def test_an_output_topic_includes_the_outputs_of_pending_records(tmp_path):
    relay = {"group_id": "relay", "output": "copies", "is_table": False, "table_version": None}
    item = count_delivery(0, 0, output_matched_count=12, **relay)
    root = write_run(tmp_path)
    stored.replace_rows([[*map(item.get, DELIVERY.names)]], DELIVERY, root, RUN_ID)
    entry = Config(applications=DECLARED).applications[1].model_dump(mode="json")
    (flow,) = read_views(root, about=summary(declared_applications=[entry]))["relay"].outputs
    assert flow.format_records() == "at least 12 records"


def test_the_gauges(output):
    metrics = parse_metrics(read_file(output, "metrics.prom"))
    expected = {
        f"lag_records {JOB} orders": 18,
        f"delivery_records {JOB} {TABLE} lost": 8,
        f"delivery_records {JOB} {TABLE} repeated": 0,
        f"delivery_checked {JOB} {TABLE}": 1,
        "delivery_records relay copies arrived": 600,
        "delivery_records relay copies lost": None,
        "state relay unchecked": 1,
        "delivery_checked relay copies": 0,
    }
    assert {name: metrics.get(f"application_{name}") for name in expected} == expected


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    passed = row(
        TRANSACTION_INPUT, group_id="007", topic="inputs", committed_offset=9, is_latest=True
    )
    topics = [item for name in ("tidy", "007", "loop") for item in make_service(name)]
    topics.append(make_topic("loop", "output", "inputs", 5))
    return write_run(
        tmp_path_factory.mktemp("services"), group_topic=topics, transaction_input=[passed]
    )


@pytest.mark.parametrize(
    ("topic", "severity", "blocked"),
    [
        ("inputs", "critical", {"tidy", "loop"}),
        ("inputs", "info", set()),
        ("outputs", "critical", set()),
    ],
)
def test_a_hang_blocks_those_who_have_not_passed_it(services, topic, severity, blocked):
    pin = stored_output.finding(code="lso_pinned", topic=topic, severity=severity)
    views = read_views(services, [pin])
    assert {name for name in views if views[name].state is State.BLOCKED} == blocked


def test_an_undeclared_group_leads_to_init(services):
    assert read_views(services)["007"].declaration.command.endswith(" --group 007")


def test_that_command_names_no_pseudonym(services):
    view = read_views(services, about=summary(redaction={}))["tidy"]
    assert view.declaration.command.endswith("init --bootstrap-server <host:port>")
