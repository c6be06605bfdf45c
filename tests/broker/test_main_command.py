"""The README's command and the pytest fixture, against a real broker that has a duplicate and KAFKA-17507.

The race is not left to chance: the broker's scheduler is held until the relay has ended its next transaction.
"""

import pytest

from pipeline.model.installation import ROOT
from tests.broker.conftest import FAULTS, run_lab
from tests.e2e.processes import run_command
from tests.lab.clients import consume_offsets
from tests.lab.offset_race import Case, Relay, create_delays
from tests.support.score import is_alarm, read_findings

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.spark]
VERSION = "3.9.0"
"""KAFKA-17507 is fixed in 3.9.1."""


@pytest.fixture(scope="module")
def delays(tmp_path_factory):
    return create_delays(tmp_path_factory.mktemp("delays"))


@pytest.fixture(scope="module")
def lab(tmp_path_factory, delays):
    yield from run_lab(VERSION, tmp_path_factory.mktemp("lab"), FAULTS, delays=delays)


@pytest.fixture(scope="module")
def duplicate_offset(lab):
    offset = lab.write_duplicate(lab.create_topic("refunds", 1))
    assert consume_offsets(lab, "refunds", 0) == [0, 1, 2, offset, offset + 1, offset + 2]
    return offset


@pytest.fixture(scope="module")
def relay(lab, delays, duplicate_offset):
    """It runs after the duplicate, for which the broker has to forget all producers."""
    relay = Relay(lab, "shipping")
    committed_offset = relay.run_into(Case.ABORT_APPLIED, delays)
    assert (committed_offset, relay.fetch_served_offset()) == (80, 85)
    return relay


@pytest.fixture(scope="module")
def alarms(lab, relay, tmp_path_factory):
    """The findings above info, by their code."""
    output = tmp_path_factory.mktemp("audits")
    audit = run_command(
        ROOT / "spark-submit.sh", "--bootstrap-server", lab.cluster.bootstrap, "--output", output
    )
    assert audit.returncode == 1, audit.stdout + audit.stderr
    (summary,) = output.glob("runs/*/summary.json")
    rows = list(filter(is_alarm, read_findings(summary.parent)))
    assert sorted(row["code"] for row in rows) == ["duplicate_batch", "served_offset"]
    assert all(row["finding_id"][:12] in audit.stdout for row in rows)
    return {row["code"]: row for row in rows}


def test_the_command_finds_the_duplicate(alarms, duplicate_offset):
    finding = alarms["duplicate_batch"]
    assert (finding["topic"], finding["first_offset"]) == ("refunds", duplicate_offset)
    assert (finding["severity"], finding["certainty"]) == ("critical", "proven")


def test_the_command_predicts_the_loss_from_kafka_17507(alarms, relay):
    finding = alarms["served_offset"]
    assert finding["group_id"] == relay.group
    assert (finding["class"], finding["certainty"]) == ("ahead", "proven")
    assert "KAFKA-17507" in finding["advice"]
    assert finding["record_count"] == len(relay.finish().lost) == 5


def test_the_fixture_fails_a_test_for_the_duplicate(kafka_audit, spark, lab, duplicate_offset):
    run = kafka_audit(lab.cluster.bootstrap, topics="refunds", unique="refunds")
    with pytest.raises(AssertionError, match=r"^FAILED"):
        run.assert_passed()
    (finding,) = filter(is_alarm, run.findings.to_dict("records"))
    assert (finding["code"], finding["first_offset"]) == ("duplicate_batch", duplicate_offset)
    outcomes = {check["name"]: check["outcome"] for check in run.summary["expectations"]}
    assert outcomes["records.unique.refunds"] == "failed"
