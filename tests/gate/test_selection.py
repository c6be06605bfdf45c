"""A selection that matches nothing is refused. One that matches something without findings passes."""

import json
import re
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, store_doubts
from pipeline.model.errors import AuditError
from pipeline.report.run_text import describe_selection
from pipeline.storage import unfinished
from pipeline.storage.tables import stored
from schemas import bronze, silver
from tests.support.log_layout import LogDir
from tests.support.stored_output import START_MS, finding, row
from tests.support.texts import has_parts

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def write_run(output):
    """A run with a critical finding in orders; payments, refunds-1 and the group billing are healthy."""
    tables = output.tables
    tables["replica"].append(row(silver.REPLICA, replica_id=9, topic="payments", broker_id=1))
    (owner,) = [step for step in tables["coordinator"] if step["kind"] == "owner"]
    tables["coordinator"].append(owner | {"producer_id": 8, "transactional_id": "refunds-1"})
    record = row(bronze.ENTRY, kind="group_metadata", detail=json.dumps({"group_id": "billing"}))
    tables["entry"].append(record)
    output.write(finding())


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--topics", "orders, paymnets"], "--topics paymnets ... 'payments'"),
        (["--topics", "Orders"], "--topics Orders ... 'orders'"),
        (["--topics", "orders", "--topics", "x"], "--topics x "),
        (["--topics", "^orders.*$"], "--topics ^orders.*$ ... 'orders'"),
        (["--topics", ""], "'--topics'"),
        (["--transactional-id", "payment-1"], "--transactional-id payment-1 ... 'payments-1'"),
        (["--group", "biling"], "--group biling ... 'billing'"),
        (["--producer-id", "1_000"], "--producer-id 1000 "),
        (["--since", "2026-11-27T02:10Z", "--until", "2026-11-26T02:10Z"], "since ... until"),
        (["--since", "2026-11-27T02:10Z"], "2026-11-26 02:00:02Z"),
        (["--until", "2026-11-25T02:10Z"], "2026-11-26 02:00:00Z"),
        (["--topics", "payments", "--transactional-id", "payments-1"], "--topics, --transactional-id: "),
    ],
)  # fmt: skip
@pytest.mark.parametrize("job", ["gate", "report"])
def test_what_selects_nothing_is_refused(output, job, arguments, message):
    assert output.run(job, *arguments) == 2
    assert has_parts(output.stderr, message)


@pytest.mark.parametrize(
    ("arguments", "code", "selected"),
    [
        (["--topics", "payments"], 0, "topics payments"),
        (["--topics", "payments", "--topics", "orders"], 1, "topics payments,orders"),
        (["--transactional-id", "refunds-*"], 0, "transactional id refunds-*"),
        (["--group", "billing"], 0, "group billing"),
        (["--producer-id", "8", "--since", "1795658401"], 0, "producer id 8, since 2026-11-26 02:00:01Z"),
        ([], 1, ""),
    ],
)  # fmt: skip
def test_the_verdict_names_the_selection(output, arguments, code, selected):
    assert output.run("gate", *arguments) == code
    page = output.read("report.html")
    assert describe_selection(output.read("summary.json")) == selected
    assert selected in " ".join(output.stdout.partition("\n\n")[0].split())
    assert (f"<strong>{selected}</strong>" in page) is bool(selected)
    assert (f"`{selected}`." in output.read("summary.md")) is bool(selected)
    properties = ElementTree.parse(output.folder / "junit.xml").findall(
        ".//property[@name='selection']"
    )
    assert {entry.get("value") for entry in properties} == {selected or "everything"}
    assert bool(output.read("summary.json")["selection"]) is bool(selected)


def test_a_run_of_some_topics_stays_limited_to_them(output):
    output.summary["input"]["topics"] = "orders"
    output.tables["replica"].pop()
    output.write()
    assert output.run("gate") == 0
    assert "topics orders" in output.text
    assert output.run("gate", "--topics", "payments") == 2


def test_topics_that_the_audit_left_out_do_not_pass(output):
    output.summary["input"]["topics"] = "payments"
    output.write()
    assert output.run("gate", "--topics", "*") == 0
    assert re.search(r"topics \* .*payments", output.text)
    assert output.run("gate", "--topics", "__transaction_state") == 0
    for option in ("--topics=refunds", "--topics=payments,*ion*", "--transactional-id=payments-1"):
        assert output.run("gate", option) == 2
        assert re.search(r"--topics payments\b(?!,\*)", output.stderr)


def test_since_keeps_what_has_not_ended(output):
    def make_old(name, **columns):
        code, label = name.split("/")
        return finding(code=code, last_timestamp_ms=START_MS, **{"class": label}, **columns)

    ongoing = [
        make_old("hanging_transaction/orphan_producer"),
        make_old("write_outside_transaction/after_completion"),
        make_old("lso_pinned/pinned", partition=1),
        make_old("committed_offset/blocked", partition=2),
        make_old("marker_audit/missing", partition=3),
        make_old("hanging_transaction/prepare_stuck", partition=4, status="not_seen"),
    ]
    ended = [
        make_old("hanging_transaction/past_deadline", partition=5, status="resolved"),
        make_old("write_outside_transaction/partition_not_added", partition=5),
        make_old("committed_offset/regressed", partition=6),
    ]
    output.write(*ongoing, *ended)
    assert output.run("gate", "--since", "2026-11-26T02:00:01Z") == 1
    assert set(output.read_findings("class")) == {entry["class"] for entry in ongoing}


@pytest.mark.parametrize(
    "settings",
    [
        "gate: {severity: info, certainty: suspicion, max_copy_age_ms: 1, require: [visibility]}",
        "gate: {rules: [{topic: orders, severity: none}], records: {unique: orders}}",
        "selection: {topics: payments}",
        "selection: {transactional_id: refunds-1, producer_id: 8}",
        "selection: {group: billing, since_ms: 1795658401000, until_ms: 1795658402000}",
    ],
)
def test_report_changes_no_verdict(output, settings):
    def read_files():
        return {file.name: file.read_text() for file in output.folder.iterdir()}

    def read_verdicts():
        cases = ElementTree.parse(output.folder / "junit.xml").iter("testcase")
        return read_files()["summary.json"], [ElementTree.tostring(case) for case in cases]

    assert output.run("gate", conf=settings) in (0, 1, 3)
    files = read_files()
    assert output.run("report") == 0
    assert read_files() == files
    assert output.run("gate") == 1
    verdicts = read_verdicts()
    assert output.run("report", conf=settings) == 0
    assert read_verdicts() == verdicts


def test_a_later_audit_that_did_not_finish_is_named(output, monkeypatch):
    monkeypatch.setattr("jobs.run._with_spark", Mock(side_effect=KeyboardInterrupt))
    logs = output.root / "logs"
    LogDir(logs).segment("orders", 0, [])
    assert output.run("audit", "--input", str(logs)) == 4
    for is_unfinished in (True, False):
        for job, code in (("report", 0), ("gate", 1)):
            assert output.run(job) == code
            first_lines = output.stdout.partition("\n\n")[0]
            assert (output.folder.name in first_lines) is is_unfinished
        unfinished.clear(str(output.root))


def test_report_says_that_it_shows_less_than_was_judged(output):
    assert output.run("report", "--topics", "payments") == 0
    page = output.read("report.html")
    assert re.search('class="overview note">.*topics payments', page)


def test_a_misspelt_rule_is_refused_and_a_rule_for_another_cluster_is_noted(output):
    for topic in ("paymnets*", "Payments", "payment"):
        assert output.run("gate", conf=f"gate: {{rules: [{{topic: '{topic}'}}]}}") == 2
        assert has_parts(output.stderr, f"rules.0.topic: {topic} ... 'payments'")
    assert output.run("gate", conf="gate: {rules: [{topic: 'scratch-*'}]}") == 1
    assert re.search(r"(?m)^Note .*scratch-\*", output.stdout)


def test_matching_names_are_found_beyond_the_names_kept_for_hints(output, monkeypatch):
    monkeypatch.setattr("pipeline.run.verdict.selection._NAMES_FOR_HINTS", 1)
    assert output.run("gate", "--topics", "orders,pay*", "--producer-id", "7") == 1


def test_a_broker_of_the_previous_run_that_is_missing_is_named(output):
    output.summary["coverage"] |= {"missing_brokers": [2, 3], "missing_since_run": "r1"}
    output.write()
    assert output.run("gate") == 0
    assert re.search(r"(?m)^Note .* 2, 3.* r1", output.stdout)


TEAM_SELECTIONS = [
    ["--group", "billing"],
    ["--topics", "payments"],
    ["--transactional-id", "refunds-1"],
    ["--producer-id", "8", "--since", "1795658401"],
]


def read_cluster_results(output) -> list[str]:
    """Returns the metrics and some answers of `show`."""
    texts = [output.read("metrics.prom"), output.read("../latest/metrics.prom")]
    for question in ([], ["orders"], ["applications"], [finding()["finding_id"][:12]]):
        assert output.run("show", *question) == 0
        texts.append(output.stdout)
    return texts


def test_the_gates_of_teams_change_neither_answers_nor_metrics(output):
    assert output.run("gate") == 1
    results = read_cluster_results(output)
    for selection in (*TEAM_SELECTIONS, TEAM_SELECTIONS[-1]):
        assert output.run("gate", *selection) == 0
        assert output.read_findings("code") == []
        assert read_cluster_results(output) == results
    assert output.run("report") == 0
    assert read_cluster_results(output) == results


def test_an_uncounted_application_concerns_only_its_own_group(output):
    for group, code in (("billing", 3), ("shipping", 0)):
        doubt = Doubt(DoubtKind.UNCOUNTED_APPLICATION, "not counted", group_id=group)
        output.write(**store_doubts([doubt]))
        assert output.run("gate", "--group", "billing") == code
        assert output.run("gate") == 3


def test_a_team_gate_that_dies_after_its_statuses_changes_no_answer(output, monkeypatch):
    entry = {"code": finding()["code"], "scope": {"topic": "orders"}, "expires": "2027-01-31"}
    file = output.root / "accepted.yaml"
    file.write_text(json.dumps({"suppressions": [entry | {"reason": "known", "owner": "shop"}]}))
    assert output.run("gate") == 1
    results, replace_rows = read_cluster_results(output), stored.replace_rows

    def die_after_findings(rows, table, *arguments, **options):
        replace_rows(rows, table, *arguments, **options)
        if table.name == "finding":
            raise AuditError("killed")

    with monkeypatch.context() as patch:
        patch.setattr(stored, "replace_rows", die_after_findings)
        assert output.run("gate", "--topics", "orders", "--suppressions", str(file)) == 4
    assert output.run("gate", "--group", "billing") == 0
    assert read_cluster_results(output) == results


def test_gate_does_not_pass_after_an_audit_with_a_misspelt_option(output):
    output.write()
    assert output.run("gate") == 0
    assert output.run("audit", "--inptu", "logs") == 2
    assert output.run("gate") == 3


def test_only_a_gate_without_its_own_selection_suppresses_for_the_cluster(output):
    entry = {"code": finding()["code"], "scope": {"topic": "orders"}, "expires": "2027-01-31"}
    file = output.root / "accepted.yaml"
    file.write_text(json.dumps({"suppressions": [entry | {"reason": "known", "owner": "shop"}]}))
    assert output.run("gate") == 1
    results = read_cluster_results(output)
    for options, code in ((["--suppressions", str(file)], 0), ([], 1)):
        assert output.run("gate", "--topics", "orders", *options) == code
        assert read_cluster_results(output) == results
    assert output.run("gate", "--suppressions", str(file)) == 0
    assert 'verdict="passed"} 1' in output.read("../latest/metrics.prom")


def test_the_selection_of_the_audit_limits_metrics_and_lists_but_no_answer(output):
    output.write(finding(), selection={"group": "billing"}, verdict="failed")
    assert output.run("gate", "--group", "billing") == 0
    metrics, _, listing, about_orders, *_ = read_cluster_results(output)
    assert 'verdict="passed"} 1' in metrics
    assert finding()["finding_id"][:12] not in listing
    assert finding()["finding_id"][:12] in about_orders
