"""The recording of a real MirrorMaker 2, compared in Spark. `tests/lab/mirror/scenario.py` says what happened."""

from collections import Counter
from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from tests.lab.mirror.truth import check_run, read_seen


@pytest.fixture
def recording(tmp_path):
    unpack_archive(Path(__file__).with_name("mirror-maker.tar.xz"), tmp_path)
    return tmp_path


def compare(spark, recording, source):
    run = kta.mirror(
        recording / source, recording / "target", output=recording / "output", spark=spark
    )
    faults = check_run(run, read_seen(recording, source), read_seen(recording, "target"))
    return run, Counter((effect, topic) for effect, topic, _ in faults)


def test_the_findings_equal_what_consumers_saw(spark, recording):
    run, counts = compare(spark, recording, "source")
    assert counts == {
        ("aborted", "east.fares"): 90,
        ("repeated", "east.fares"): 120,
        ("repeated", "committed.rides"): 120,
    }
    assert run.summary["failover"]["lag"] == 20
    assert not run.summary["could_not_judge"]
    assert "clicks-0" in run.summary["not_checked"][0]
    assert "Unchecked clicks-0" in run.show("clicks").text
    guide = Path(__file__).parents[2].joinpath("docs/guides/mirror.md").read_text()
    screen = repr(run).partition("\nPROBLEM")[0].replace("FILE, AS OF THE COPY", "RESUME FILE")
    assert screen in guide.replace("failover now", "failover")
    with pytest.raises(AssertionError, match=r"east\.fares"):
        run.assert_passed()


@pytest.mark.slow
def test_an_earlier_copy_proves_what_retention_took(spark, recording, capsys):
    run, counts = compare(spark, recording, "earlier-source")
    assert counts["lost", "clicks"] == 40
    query = "select sum(lost_count) as lost from gold_mirror_partition where run_id = :run_id"
    assert cli.run(["sql", query, "--output", run.output]) == 0
    assert capsys.readouterr().out.split() == ["lost", "40"]
