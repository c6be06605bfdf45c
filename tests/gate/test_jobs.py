"""`gate`, `report` and `show` work on a finished run, without its logs and without Spark."""

import configparser
import json
import re
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import pytest

from jobs import cli
from pipeline.report.run_text import describe_verdict
from pipeline.report.words import mention_rest
from pipeline.storage.tables import stored
from tests.report.rendered import list_numbers
from tests.support.stored_output import finding
from tests.support.texts import has_facts


@pytest.fixture
def suppressions(tmp_path):
    """An option that suppresses the default finding."""
    file = tmp_path / "accepted.yaml"
    entry = "{code: hanging_transaction, scope: {topic: orders}, reason: r, owner: o, expires: 2026-11-26}"
    file.write_text(f"suppressions: [{entry}]")
    return f"--suppressions={file}"


def test_the_same_policy_changes_no_table(output):
    output.write(finding())
    for changed_tables in (["run"], []):
        with mock.patch.object(stored, "replace_rows", wraps=stored.replace_rows) as replace_rows:
            assert output.run("gate") == 1
        assert [call.args[1].name for call in replace_rows.mock_calls] == changed_tables


def test_a_milder_policy_passes_and_is_stored(output):
    output.write(finding(severity="major"), verdict="failed")
    assert output.run("gate", "--fail-on", "critical") == 0
    summary = output.read("summary.json")
    assert (summary["verdict"], summary["gate"]["severity"]) == ("passed", "critical")
    assert summary["judged_by"]["command_line"][0] == "spark-submit.sh"
    (run,) = stored.read_completed_runs(str(output.root))
    assert json.loads(run["summary"]) == summary


def test_a_finding_is_suppressed_until_the_entry_expires(output, suppressions):
    output.write(finding())
    assert output.run("gate", suppressions) == 0
    assert output.read_findings("status") == ["suppressed"]
    assert "suppressed" in output.read("report.html")
    assert output.run("gate", suppressions, now="2026-11-27T00:00:00Z") == 1
    assert output.read("summary.json")["suppressions"][0]["state"] == "expired"
    assert output.read_findings("status") == ["new"]


@pytest.mark.parametrize(
    ("severity", "partition", "exit_code"),
    [("critical", 0, 0), ("critical", 1, 1), ("major", 0, 1)],
)
def test_a_suppression_covers_consequences(output, suppressions, severity, partition, exit_code):
    pinned = finding(code="lso_pinned", partition=partition, **{"class": "pinned"})
    output.write(finding(severity=severity), pinned)
    assert output.run("gate", suppressions) == exit_code


def test_a_finding_of_the_previous_run_is_open_when_its_suppression_ends(output):
    output.write(finding(), run_id="20261125T020000Z-0123abcd")
    output.write(finding(status="suppressed"), sequence=2)
    assert output.run("gate") == 1
    assert output.read_findings("status") == ["open"]


def test_report_writes_the_same_files_again(output):
    output.write(finding())
    output.run("gate")
    files = {name: output.read(name) for name in ("report.html", "junit.xml", "summary.md")}
    for name in files:
        (output.folder / name).unlink()
    assert output.run("report") == 0
    assert {name: output.read(name) for name in files} == files
    assert output.run("report", "--html-assets", "dir") == 0
    assert "report.css" in output.read("report.html")


def test_all_outputs_show_the_same_count(output):
    output.write(*(finding(first_offset=number) for number in range(40)))
    assert output.run("gate", "--format", "json") == 1
    assert json.loads(output.stdout) == output.read("summary.json")
    assert output.read("summary.json")["gate"]["failing"] == 40
    page, notes = output.read("report.html"), output.read("summary.md")
    verdict = describe_verdict(output.read("summary.json"))
    assert list_numbers(verdict) == "40"
    assert verdict in page
    assert page.count('<details class="finding critical ') == 32
    assert "8 hanging_transaction/orphan_producer" in page
    assert verdict in notes
    assert mention_rest(8, "`findings.jsonl`")[0] in notes
    junit = ElementTree.fromstring(output.read("junit.xml"))
    failure = junit.find(".//testcase[@name='hanging_transaction']/failure")
    assert has_facts(failure.get("message"), "orders-0", 0, finding()["title"], 39)
    assert has_facts(failure.text.splitlines()[-1], 8, "hanging_transaction/orphan_producer")
    assert len(output.read("findings.jsonl").splitlines()) == 40


def test_all_outputs_count_a_cause_once(output):
    codes = ("lso_pinned", "hanging_transaction")
    output.write(*(finding(code=code, partition=number) for code in codes for number in (0, 1)))
    assert output.run("gate") == 1
    page, notes, summary = map(output.read, ("report.html", "summary.md", "summary.json"))
    assert list_numbers(describe_verdict(summary)) == "2"
    for text in (output.text, page, notes):
        assert describe_verdict(summary) in text
    assert (summary["gate"]["failing"], summary["gate"]["effects"]) == (4, 2)
    assert page.count('</h3>\n<details class="finding') == 2
    assert notes.count("- **CRITICAL**") == 2


def test_a_secret_in_the_command_line_is_in_no_file(output, monkeypatch):
    output.write()
    monkeypatch.setattr("sys.argv", ["jobs", "s3://user:hunter2@bucket", "token=hunter2"])
    assert output.run("gate") == 0
    assert "token=***" in str(output.read("summary.json")["judged_by"])
    for file in filter(Path.is_file, output.root.rglob("*")):
        assert b"hunter2" not in file.read_bytes(), file


def test_the_evidence_of_the_gate_marks_an_offset_of_another_topic(output):
    output.write(finding(code="committed_offset", group_id="g"))
    assert output.run("gate") == 1
    checks = {check["name"]: check for check in output.read("summary.json")["expectations"]}
    assert "orders-0 (__consumer_offsets offset 0): " in checks["gate.findings"]["evidence"][0]


def test_what_is_not_judged_never_passes_in_junit(output):
    output.summary["detectors"]["offset_race"] = "not attempted: needs x"
    output.write(could_not_judge=["orders-7 is absent"])
    assert output.run("gate") == 3
    root = ElementTree.fromstring(output.read("junit.xml"))
    tags = {case.get("name"): [child.tag for child in case] for case in root.iter("testcase")}
    assert tags["gate.coverage"] == ["error"]
    assert tags["offset_race"] == ["skipped"]
    assert tags["gate.freshness"] == ["skipped"]
    assert tags["hanging_transaction"] == []
    assert len(tags) == len(output.summary["detectors"]) + 21


def test_a_lost_proof_is_a_doubt_until_the_finding_is_suppressed(output, suppressions):
    unseen, reason = finding(status="not_seen"), "broker 2 is not in the copy"
    output.write(unseen, lost_proofs={unseen["finding_id"]: reason}, could_not_judge=[reason])
    assert output.run("gate") == 3
    assert output.run("gate", suppressions) == 0
    assert output.read_findings("status") == ["not_seen"]
    assert output.read("summary.json")["could_not_judge"] == []


@pytest.mark.parametrize(
    ("name", "exit_code"),
    [("declared_application/missing_between_commits", 3), ("consumer_history/lost_offset", 0)],
)
def test_an_unchecked_finding_prevents_a_pass_if_it_did_so_while_it_was_open(
    output, name, exit_code
):
    code, label = name.split("/")
    unseen = finding(status="not_seen", code=code, severity="major", certainty="consistent_with")
    unseen |= {"class": label, "group_id": "billing"}
    output.write(unseen, lost_proofs={unseen["finding_id"]: "no declaration"})
    assert output.run("gate") == exit_code


def test_a_rule_that_lets_a_finding_pass_is_named(output):
    output.write(finding())
    assert output.run("gate", conf="gate: {rules: [{code: hanging_*, severity: none}]}") == 0
    assert output.read("summary.json")["gate"]["excused"] == 1
    assert "gate.rules" in output.stdout.partition("\n\n")[0]
    assert output.run("gate", conf="gate: {rules: [{code: visibility, severity: none}]}") == 1
    assert "gate.rules" not in output.stdout.partition("\n\n")[0]


def test_show_prints_the_timeline(show):
    printed = show(finding()["finding_id"][:12])
    assert re.search(r"> 2026-11-26 02:00:00.000Z \D*orders-0\D+0\b", printed)
    assert re.search(r"Z +COMMIT \D*orders-0\D+1\b", printed)
    assert "payments-1: CompleteCommit" in printed
    assert all(len(line) <= 80 or "--start-offset" in line for line in printed.splitlines())


@pytest.fixture
def show(output):
    """Runs `show` on a run with two findings in orders-0 and one about an offset commit."""
    commit = {"group_id": "g", "partition": 1, "transactional_id": None, "first_offset": 0}
    findings = [
        finding(),
        finding(code="lso_pinned", severity="major", last_offset=None),
        finding(code="committed_offset", severity="minor", **commit),
    ]
    output.write(*findings, could_not_judge=["orders-7 is absent"])
    output.run("gate")

    def run_show(*what):
        assert output.run("show", *what) == 0
        return output.stdout

    return run_show


@pytest.mark.parametrize(
    "what",
    [["orders-0@0"], ["orders-0 offset 0"], ["orders-0", "at", "offset", "0"], ["payments-1"]],
)
def test_show_takes_a_place_and_an_id(show, what):
    printed, others = re.split(r"(?m)^(?=  [0-9a-f]{12}  )", show(*what), maxsplit=1)
    assert printed.startswith("WARNING " if what == ["payments-1"] else "COMMITTED ")
    assert re.search("(?m)^COMMITTED ", printed)
    assert "\n\nCRITICAL  hanging_transaction/orphan_producer  orders-0 offset 0" in printed
    assert "lso_pinned/orphan_producer\n" + " " * 26 + "orders-0 offset 0\n" in others
    assert "committed_offset" not in others


def test_a_place_without_a_finding_is_not_called_clean(show):
    # The commit's record is in __consumer_offsets, so its finding is not about this offset.
    printed = show("orders-1@0")
    assert printed.startswith("COMMITTED orders-1@0 ")
    assert re.search(r"> 2026-11-26 02:00:00.000Z \D*orders-1\D+0\b", printed)
    assert "report --details" in printed.splitlines()[-1]
    assert show("orders-1@99").startswith("UNWRITTEN ")


def test_show_takes_a_commit_as_its_finding_prints_it(show):
    printed = show("orders-1 (__consumer_offsets offset 0)")
    assert printed.startswith("MINOR     committed_offset/")


def test_show_alone_lists_the_findings(show):
    heading, *lines = show().splitlines()
    assert heading.endswith(": 3")
    severities = [line.split()[1] for line in lines if line.startswith("  ") and "/" in line]
    assert severities == ["critical", "major", "minor"]
    assert "report --details" in lines[-1]


@pytest.mark.parametrize(
    ("what", "count"),
    [("orders", 3), ("orders-0", 2), ("lso_pinned", 1)],
)
def test_show_lists_what_was_found_in_a_partition(show, what, count):
    lines = show(what).partition(f" {what}:\n")[2].partition("Declare")[0].splitlines()
    assert sum("/" in line for line in lines) == count


def test_show_refuses_an_unknown_name(show, output):
    for what, hint in (("orders-9@0", ""), ("payments-9", "payments-1"), ("Orders", "orders")):
        assert output.run("show", what) == 2
        assert f" {what}" in output.stderr
        assert repr(hint) in output.stderr or not hint


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["gate"], "--output "),
        (["report"], "--output "),
        (["gate", "--fail-on", "all"], "'all'"),
        (["gate", "--input", "x"], "--input"),
        (["report", "--fail-on", "major"], "--fail-on"),
    ],
)
def test_wrong_usage(tmp_path, capsys, arguments, message):
    assert cli.run([*arguments, "--output", str(tmp_path / "none")]) == 2
    assert message in capsys.readouterr().err


def test_the_version_is_that_of_the_package(capsys):
    parser = configparser.ConfigParser()
    parser.read(Path(__file__).resolve().parents[2] / "setup.cfg")
    assert cli.run(["--version"]) == 0
    assert capsys.readouterr().out == f"kafka-transaction-audit {parser['metadata']['version']}\n"
