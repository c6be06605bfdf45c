"""Applications on real frameworks, each with a true declaration: no false proof, and advice that fits the client."""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from jobs import cli
from pipeline import audit
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.questions import answer
from pipeline.applications.by_count.declared.count_proofs import Behaviour
from pipeline.bronze.coverage.doubts import read_doubts
from pipeline.detect.slow_transaction import FIND_STOP
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from tests.applications.service_findings import judge
from tests.applications.true_records import check_ranges
from tests.support import harness
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.slow, pytest.mark.spark]

FOLDER = Path(__file__).parent / "frameworks"
TRUTH = json.loads((FOLDER / "truth.json").read_text())
APPLICATIONS = {entry["group"]: entry for entry in TRUTH["applications"] + TRUTH["notRequired"]}
FILTERS = ("tolls", "screening", "metering")


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    folder = tmp_path_factory.mktemp("frameworks")
    unpack_archive(FOLDER / "logs.tar.xz", folder)
    return folder


@pytest.fixture(scope="module")
def result(spark, root):
    declarations = [
        {
            "group": group,
            "outputs": list(outputs),
            "outputs_per_input": {"max": 1} if group in FILTERS else 1,
        }
        for group, entry in APPLICATIONS.items()
        if (outputs := entry["measured"]["outputs"])
    ]
    config = Config(
        inputs=(str(root / "logs"),), output=str(root / "out"), applications=declarations
    )
    return audit.run(spark, config)


@pytest.fixture(scope="module")
def show(result, root):
    copies = open_copies(
        RunTables(str(root / "out"), result.run_id), result.summary, result.findings
    )
    return lambda name: {fact.label: fact.text for fact in answer(copies, name)[0].facts}


def get_finding(result, group, label):
    return next(row for row in result.findings if (row.group_id, row.label) == (group, label))


def test_each_proof_equals_what_was_measured(result):
    proofs = {
        (row.group_id, row.label): row.record_count
        for row in result.findings
        if row.group_id
        and row.certainty == "proven"
        and row.severity != "info"
        and row.label != "regressed"
    }
    measured = {
        (group, label): count
        for group, entry in APPLICATIONS.items()
        if group
        not in (
            "labels",
            "vouchers",
            "loyalty",
        )  # No transaction links their input to their output.
        for label, count in (
            ("missing_output", entry["measured"]["lost"]),
            ("extra_output", entry["measured"]["doubled"] + entry["measured"]["fromAbortedInput"]),
        )
        if count
    }
    assert proofs == measured


def test_a_wrong_count_names_its_records_and_its_cause(result, root):
    for finding in result.findings:
        if finding.label in ("missing_output", "extra_output"):
            check_ranges(root / "logs", finding)
    advice = str(get_finding(result, "payroll", "extra_output").advice)
    assert "read_committed" in advice
    assert "groupMetadata" not in advice


@pytest.mark.full
def test_exactly_the_faulty_applications_are_found_without_a_declaration(root):
    alarms = judge(harness.read(root / "logs")).list_alarms()
    assert sorted((row.group_id, row.label, row.record_count) for row in alarms) == [
        ("bookings", "beside_transaction", 4),
        ("dunning", "skipped_after_abort", 3),
        ("exports", "stale_owner", 2),
        ("loyalty", "outside_transaction", 4),
        ("parcels", "skipped_after_abort", 7),
        ("payroll", "read_aborted_input", 15),
        ("reviews", "without_plus_one", 6),
        ("thumbnails", "stale_owner", 2),
        ("vouchers", "outside_transaction", 3),
    ]
    for finding in alarms:
        check_ranges(root / "logs", finding)


def test_the_view_of_a_group_has_the_lost_offsets(result, root, capsys):
    assert cli.run(["show", "bookings", "--output", str(root / "out")]) == 0
    assert "bookings-in-0 offsets 27..30" in capsys.readouterr().out


def test_plain_output_is_named_and_does_not_pass(result):
    (doubt,) = (doubt for doubt in read_doubts(result.summary) if doubt.group_id == "labels")
    assert "labels-out" in doubt.message
    assert "100" in find_numbers(doubt.message)


@pytest.mark.parametrize("group", ["sensors", "profiles", "scoring", "balances"])
def test_a_correct_application_is_counted(result, group):
    assert get_finding(result, group, "counted")
    assert group not in {doubt.group_id for doubt in read_doubts(result.summary)}


def test_an_assigned_changelog_needs_no_commit(result):
    assert "no_commit" not in {finding.label for finding in result.findings}


def test_offsets_of_a_former_input_can_be_deleted(result, show):
    (command,) = get_finding(result, "profiles", "former_input").advice.commands
    assert "--delete-offsets --topic profiles-side --group profiles" in command
    assert "CLEAR" in show("profiles")


def test_the_form_of_an_id_does_not_name_the_framework(result, show):
    for group in ("thumbnails", "checkout", "invoicing"):
        text = " ".join(show(group).values())
        assert "Streams" not in text
        assert "Flink" not in text
    assert "Kafka Streams" in show("screening")["Timeouts"]
    assert get_finding(result, "thumbnails", "stale_owner").record_count == 2


def test_an_id_belongs_to_the_group_whose_offsets_it_commits(result, show):
    assert "30" in find_numbers(show("dunning")["In all"])
    assert "dunning-tx0-0" in show("dunning")["Ids"]
    assert "sensors" in show("sensors")["Timeouts"]
    (timeout,) = (
        row for row in result.findings if (row.label, row.application) == ("timed_out", "sensors")
    )
    assert timeout.transactional_id.startswith("e3d682ea")


def test_advice_fits_the_client(result):
    assert "KafkaJS" in str(get_finding(result, "exports", "stale_owner").advice)
    assert "KafkaTransactionManager" in str(
        get_finding(result, "vouchers", "outside_transaction").advice
    )
    assert "enable.auto.commit=false" in str(get_finding(result, "bookings", "mixed").advice)
    for group in ("invoicing", "checkout", "screening", "sensors"):
        (advice,) = {
            str(row.advice)
            for row in result.findings
            if row.label == "timed_out" and group in row.title
        }
        assert FIND_STOP.text in advice
        assert "transaction.timeout.ms" not in advice


def test_output_of_a_parallel_consumer_may_be_ahead_of_its_offset(tmp_path):
    unpack_archive(FOLDER / "parallel-consumer.tar.xz", tmp_path)
    declaration = {"group": "grading", "outputs": "grading-out", "outputs_per_input": 1}
    judged = judge(harness.read(tmp_path / "logs"), [declaration])
    assert (judged.list_alarms(), judged.obstacles) == ([], {Behaviour.OUTPUT_AHEAD})
