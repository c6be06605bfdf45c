"""Holds five nights of an operated cluster against what its clients were told. See `tests/lab/operations`.

`operations.tar.xz` is the recording of seed 6. Another test records a new one, by default with a random seed.
"""

import os
import shutil
from dataclasses import replace
from pathlib import Path
from shutil import unpack_archive

import pytest

from jobs import cli
from pipeline.report.problems import find_problems
from pipeline.run.verdict import rejudge
from tests.lab.operations.judge import (
    AuditedNight,
    Kind,
    audit_night,
    audit_nights,
    check_trial,
    judge_nights,
)
from tests.lab.operations.record import record
from tests.lab.operations.schedule import HEALTHY_DAYS
from tests.lab.operations.sequel import repair_hang, truncate_again
from tests.lab.operations.truth import Recording

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.timeout(2400)]


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    folder = tmp_path_factory.mktemp("operations")
    unpack_archive(Path(__file__).with_name("operations.tar.xz"), folder)
    return Recording(folder)


@pytest.fixture(scope="module")
def output(spark, recording):
    audit_nights(recording, recording.folder / "output")
    return recording.folder / "output"


@pytest.fixture(params=[HEALTHY_DAYS, -1], ids=["damage", "night after"])
def damaged(request, recording, output):
    return AuditedNight(recording, recording.nights[request.param], output)


def test_the_stored_trial(recording, output):
    check_trial(recording)
    violations = judge_nights(recording, output)
    assert not violations, "\n".join(violations)


@pytest.mark.full
@pytest.mark.broker
@pytest.mark.usefixtures("spark")
def test_a_new_trial(tmp_path):
    seed = int(os.environ.get("BROKER_TRIAL_SEED") or 1)
    print(f"BROKER_TRIAL_SEED={seed}")
    record(seed, tmp_path / "lab", tmp_path / "recording")
    new = Recording(tmp_path / "recording")
    check_trial(new)
    audit_nights(new, tmp_path / "output")
    violations = judge_nights(new, tmp_path / "output")
    assert not violations, "\n".join(violations)


def test_the_checks_notice_a_silent_audit(damaged):
    damaged.findings, damaged.unchecked = [], {}
    assert set(map(damaged.classify, damaged.damage)) == {Kind.MISSED, Kind.NO_TRACE}


def test_the_checks_notice_a_range_that_is_wrongly_called_exact(damaged):
    damaged.findings = [
        replace(row, ranges=[span._replace(is_exact=True) for span in row.ranges])
        for row in damaged.findings
    ]
    assert damaged.list_violations()


def test_a_marker_elsewhere_stands_in_for_a_compacted_decision(damaged):
    """The previous night saw these transactions open, and `receipts` has their markers."""
    torn = [record for record in damaged.damage if record.topic in ("credits", "debits")]
    assert set(map(damaged.classify, torn)) == {Kind.IN_PROBLEM}
    (hang,) = (row for row in damaged.findings if row.code == "hanging_transaction")
    assert not any("abort --topic" in (command or "") for _, command in hang.advice.to_pieces())


def test_show_does_not_call_unchecked_transactions_clear(output, capsys):
    assert cli.run(["show", "payouts", "--output", str(output / "audit")]) == 0
    words = capsys.readouterr().out.split()
    assert words[0] == "UNBLOCKED"
    assert "Unchecked" in words


def test_ordinary_open_transactions_are_not_listed_beside_the_hang(damaged):
    waiting = damaged.summary["overview"]["waiting"]
    open_topics = {row.topic for row in damaged.findings if row.code == "lso_pinned"}
    assert {topic for topic in open_topics if f"{topic}-" in waiting} == {"refunds"}


def test_the_note_about_lagging_replicas_names_their_broker(output):
    (note,) = rejudge.load(str(output / "audit"), "night-3").summary["coverage"]["fetch_limits"]
    assert "broker 3" in note


@pytest.mark.full
def test_one_accept_leads_back_to_a_passing_night(recording, output, tmp_path):
    own = shutil.copytree(output, tmp_path / "output")
    worst, last = recording.nights[HEALTHY_DAYS], recording.nights[-1]
    accepted = f"--suppressions={tmp_path / 'accepted.yaml'}"
    options = [f"--output={own / 'audit'}", accepted]

    def list_failing(night):
        run = rejudge.load(str(own / "audit"), night.copy.name)
        problems = find_problems(run.summary, run.findings)
        return [(row.first.code, row.first.topic) for row in problems if row.is_failing]

    assert ("replica_divergence", "readings") in list_failing(worst)
    terms = ["--reason=sent again", "--owner=operations", "--expires=2999-01-01"]
    assert cli.run(["accept", "--all", f"--run-id={worst.copy.name}", *terms, *options]) == 1
    assert list_failing(worst) == [("hanging_transaction", "refunds")]
    repaired = repair_hang(last, tmp_path / "repaired")
    assert audit_night(repaired, own, accepted) == 0, (own / "repaired.txt").read_text()
    damaged_again = truncate_again(repaired, tmp_path / "damaged")
    assert audit_night(damaged_again, own, accepted) == 1
    assert list_failing(damaged_again) == [("replica_divergence", "readings")]
