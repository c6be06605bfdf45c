"""What the reports, `show` and a series of nights say about a replica that has missed a marker."""

from shutil import unpack_archive

import pytest

from jobs import cli
from tests.replicas.cleaners import RECORDINGS
from tests.replicas.written import Case, write_case
from tests.spark.audits import list_findings, run_audit

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("wrong-leader")


@pytest.fixture(scope="module")
def result(spark, root):
    unpack_archive(RECORDINGS / "java-client.tar.gz", root)
    return run_audit(spark, root / "fetched", root / "output")


def test_the_hang_of_a_wrong_leader_refers_to_its_missed_marker(result):
    by_code = {row["code"]: row for row in list_findings(result) if row["topic"] == "limits"}
    missed = by_code["replica_divergence"]
    assert missed["advice"].startswith("Do not abort by hand.")
    assert missed["finding_id"][:12] in by_code["hanging_transaction"]["advice"]
    assert not any("abort --topic" in row["advice"] for row in by_code.values())


def test_the_summary_says_on_which_broker_consumers_wait(result):
    assert "broker 2" in result.summary["overview"]["waiting"]


@pytest.mark.usefixtures("result")
@pytest.mark.parametrize(
    ("question", "label", "names_broker"),
    [
        ("balances-0@3", "DIFFERS", True),
        ("limits-0@0", "DIFFERS", True),
        ("limits-0@1", "WRITTEN", True),
        ("limits-0", "BLOCKED", True),
        ("profiles-0@1", "REMOVED", True),
        ("rates-0@1", "COMMITTED", False),
    ],
)
def test_show_names_the_broker_that_differs(root, capsys, question, label, names_broker):
    assert cli.run(["show", question, "--output", str(root / "output")]) == 0
    words = " ".join(capsys.readouterr().out.splitlines()[:6]).split()
    assert words[0] == label
    assert ("broker 2" in " ".join(words).lower()) == names_broker


@pytest.mark.full
def test_a_night_finds_a_follower_that_has_caught_up_from_a_compacted_log(spark, tmp_path):
    nights = []
    for number, follower in enumerate(["xxxx", "xxxx", "xxxx.xxx"]):
        logs = write_case(tmp_path / f"logs-{number}", Case("dCddAdCp", ["xx...xxx", follower]))
        nights.append(
            run_audit(spark, logs, tmp_path / "output", incremental=True, run_id=f"n{number}")
        )
    missed = [
        [
            (row["first_offset"], row["certainty"])
            for row in list_findings(night)
            if row["class"] == "missed_marker"
        ]
        for night in nights
    ]
    assert missed == [[], [], [(2, "proven")]]
    assert "--read-all" in nights[1].summary["detectors"]["replica_divergence"]
