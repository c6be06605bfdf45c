"""KAFKA-17507 happens to three correct relays. Two teams follow the printed steps, and the third starts too early."""

import pytest

from jobs import cli
from pipeline import audit
from pipeline.model.finding import Finding
from pipeline.report.problems import find_problems
from pipeline.settings.config import Config
from tests.broker.conftest import run_lab
from tests.lab.lab import AUDIT_SETTINGS
from tests.lab.offset_race import Case, Damage, Relay, create_delays
from tests.spark.audits import list_findings

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark, pytest.mark.full]
CASES = {
    "billing": Case.COMMIT_DROPPED,
    "shipping": Case.ABORT_APPLIED,
    "invoices": Case.ABORT_APPLIED,
    "stock": Case.CALM,
}


@pytest.fixture
def delays(tmp_path):
    return create_delays(tmp_path / "delays")


@pytest.fixture
def lab(tmp_path, delays):
    yield from run_lab("3.9.0", tmp_path / "lab", {}, delays=delays)


def test_the_printed_steps_prevent_the_damage(spark, lab, delays, tmp_path, capsys):
    output = str(tmp_path / "output")

    def run_night(run_id):
        cluster = {"bootstrap_server": lab.cluster.bootstrap}
        settings = {"cluster": cluster, "output": output, "incremental": True, "run_id": run_id}
        result = audit.run(spark, Config.model_validate(settings | AUDIT_SETTINGS))
        return result.summary, list(map(Finding.from_row, list_findings(result)))

    relays = {group: Relay(lab, group) for group in CASES}
    for group, case in CASES.items():
        relays[group].run_into(case, delays)
    summary, findings = run_night("before")
    wrong = {row.group_id: row for row in findings if row.code == "served_offset"}
    assert summary["verdict"] == "failed"
    assert {
        group: (row.label, row.certainty, row.record_count) for group, row in wrong.items()
    } == {
        "billing": ("behind", "proven", 5),
        "shipping": ("ahead", "proven", 5),
        "invoices": ("ahead", "proven", 5),
    }
    assert all("KAFKA-17507" in str(row.advice) for row in wrong.values())
    capsys.readouterr()
    cli.run(["show", "shipping", "--output", output])
    assert capsys.readouterr().out.startswith("WARNING")

    assert relays["invoices"].finish() == Damage(lost=[80, 81, 82, 83, 84], repeated=[])
    lab.stop()
    lab.start()
    for group in ("billing", "shipping"):
        (command,) = wrong[group].advice.commands
        rows = map(str.split, lab.ask.run_line(command).splitlines())
        assert [group, f"{group}-in", "0", "80"] in [row[:4] for row in rows]
    summary, findings = run_night("after")
    reasons = {row.finding_id: row.end_reason for row in findings}
    assert {group: reasons[row.finding_id] for group, row in wrong.items()} == {
        "billing": "repaired",
        "shipping": "repaired",
        "invoices": "replaced",
    }
    (problem,) = find_problems(summary, findings)
    assert ("invoices", "possibly_used") in {(row.group_id, row.label) for row in problem.findings}
    assert relays["billing"].finish() == relays["shipping"].finish() == Damage([], [])
