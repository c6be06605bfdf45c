"""`gate` does not pass an output that lost what its audit stored, or whose newest audit did not finish."""

import pytest
from deltalake import DeltaTable

from pipeline.model.errors import AuditError
from pipeline.model.summary import count_findings
from pipeline.report.run_text import describe_verdict
from pipeline.storage import unfinished
from tests.gate.test_checkpoint import remove
from tests.support.stored_output import RUN_ID, finding, make_finding

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("new_values", [None, {"severity": "info"}, {"status": "resolved"}])
def test_changed_findings_are_not_judged(output, new_values):
    output.write(finding(), finding(severity="info", first_offset=5))
    assert output.run("gate") == 1
    table = DeltaTable(output.root / "gold/finding")
    if new_values:
        table.update(new_values=new_values)
    else:
        table.delete("severity = 'critical'")
    for _ in range(2):
        assert output.run("gate") == 4
        assert "gold/finding" in output.stderr
    assert output.read("summary.json")["verdict"] == "failed"
    assert output.read_findings("severity") == ["critical", "info"]
    table.restore(table.version() - 1)
    assert output.run("gate") == 1


def test_a_killed_repeat_of_the_run_is_named_as_the_cause(output):
    output.write(counts=count_findings([make_finding()]))
    unfinished.mark(str(output.root), RUN_ID)
    assert output.run("gate") == 4
    assert "has not finished" in output.stderr


@pytest.mark.parametrize("change", [{"title": None}, {"severity": "fatal"}, {"certainty": None}])
@pytest.mark.parametrize("job", ["gate", "report"])
def test_a_row_that_cannot_be_shown_is_named_as_changed(output, job, change):
    output.write(finding(**change))
    assert output.run(job) == 4
    assert "gold/finding" in output.stderr


@pytest.mark.parametrize("column", ["advice", "evidence"])
def test_judging_does_not_hide_a_null(output, column):
    output.write(finding(severity="info", **{column: None}))
    for _ in range(2):
        assert output.run("gate") == 4
        assert f"gold.finding.{column}" in output.text


def test_a_run_of_an_earlier_version_is_compared_with_its_counts(output):
    output.write(counts=count_findings([make_finding()]))
    assert output.run("gate") == 4


def test_an_unfinished_audit_is_unknown_unless_another_run_is_named(output):
    output.write()
    unfinished.mark(str(output.root), "later")
    assert output.run("gate") == 3
    assert output.read("summary.json")["verdict"] == "unknown"
    assert output.run("gate", "--run-id", RUN_ID) == 0
    unfinished.mark(str(output.root), RUN_ID)
    unfinished.mark(str(output.root))
    assert output.run("gate", "--run-id", RUN_ID) == 3


def test_a_finding_says_that_a_later_audit_has_not_finished(output):
    output.write(finding())
    assert output.run("gate") == 1
    unfinished.mark(str(output.root), "later")
    assert output.run("show", finding()["finding_id"]) == 0
    assert "A later audit has not finished" in output.text


def test_an_earlier_run_does_not_stand_in_for_a_deleted_one(output):
    output.write()
    output.write(finding(), sequence=2, run_id="later")
    assert output.run("gate") == 1
    DeltaTable(output.root / "gold/run").delete("run_id = 'later'")
    assert output.run("gate") == 4
    assert "later" in output.stderr


@pytest.mark.parametrize("findings", [(), (finding(),)])
def test_broken_tables_are_no_finding_about_kafka(output, findings):
    remove("batch")(output.tables)
    output.write(*findings)
    assert output.run("gate") == 4
    summary = output.read("summary.json")
    assert (summary["verdict"], summary["exit_code"]) == ("unknown", 4)
    assert output.text.startswith(f"UNKNOWN: {describe_verdict(summary)}")
    assert "bronze.row_counts" in output.text


def leave_trace(output):
    """Each real run has this file."""
    output.folder.mkdir(parents=True, exist_ok=True)
    (output.folder / "findings.jsonl").touch()


def test_an_audit_that_cannot_reach_the_cluster_keeps_the_old_run_from_passing(output, monkeypatch):
    def refuse(config):
        assert unfinished.is_marked(config.output)  # The build's timeout may kill it here.
        raise AuditError("no broker answers")

    monkeypatch.setattr("pipeline.bronze.cluster.fetch.audit_input.check_cluster", refuse)
    output.write()
    leave_trace(output)
    assert output.run("audit", "--bootstrap-server", "127.0.0.1:1") == 4
    assert output.run("gate") == 3
    assert output.read("summary.json")["has_unfinished_audit"]
    assert output.run("show", "orders-0") == 0
    assert output.stdout.startswith("Note")
    assert output.run("gate", "--run-id", RUN_ID) == 0


@pytest.mark.parametrize(
    ("arguments", "conf", "is_noted"),
    [
        (["audit", "--input", "missing"], None, True),
        (["ingest", "--input", "missing"], None, True),
        (["audit", "--bootstrap-server", ""], None, True),
        (["audit", "--input"], None, True),
        (["audit", "--input", "missing", "--unknown"], None, True),
        (["audit", "--input", "missing"], "gate: {severity: fatal}", True),
        (["audit"], "inputs: [", True),
        (["audit", "--inptu", "logs"], None, True),
        (["detect"], "gate: {severity: fatal}", False),
        (["gate", "--input", "missing"], None, False),
        (["gate"], "gate: {severity: fatal}", False),
    ],
)
def test_a_refused_audit_is_noted_in_an_output_with_results(output, arguments, conf, is_noted):
    assert output.run(*arguments, conf=conf) == 2
    assert not unfinished.is_marked(str(output.root))
    (output.root / "gold/run").mkdir(parents=True)
    assert output.run(*arguments, conf=conf) == 2
    assert not unfinished.is_marked(str(output.root))  # That folder may be the user's.
    leave_trace(output)
    assert output.run(*arguments, "--run-id", "build", conf=conf) == 2
    assert unfinished.list_runs(str(output.root)) == ["build"] * is_noted
