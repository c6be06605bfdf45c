"""Counts of real applications whose evidence the cleaner or Kafka Streams has removed."""

from pathlib import Path
from shutil import unpack_archive

import pytest

from jobs import cli
from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.declared_application import list_obstacles
from pipeline.settings.config import Config
from tests.spark.audits import run_audit
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
TESTS = Path(__file__).parents[1]
RECORDED = TESTS / "nights" / "recorded"
STREAMS = {
    "recordings/41a-streams-killed-3.9-tv0/logs": ("lab-kill", "s-out", 0),
    "recordings/43a-streams-zombie-timed-out-3.9-tv0/logs": ("lab-zombie", "s-out", 0),
    "recordings/44a-streams-event-time-3.9-tv0/logs": ("lab-time", "s-out", 0),
    "defects/recordings/kafka-17635/fixed.tar.gz": ("billing", "invoices", 0),
    "defects/recordings/kafka-17635/affected.tar.gz": ("billing", "invoices", 5),
}
"""The group, its sink, and the records that a consumer found to be lost."""


def declare(group, output, ratio=1):
    return [{"group": group, "outputs": output, "outputs_per_input": ratio}]


@shared_fixture
def counted(root, recording):
    group, output, _ = STREAMS[recording]
    logs = TESTS / recording
    if logs.is_file():
        unpack_archive(logs, root)
        logs = root / "logs"
    audit = harness.read(logs, Config(applications=declare(group, output)))
    (count,) = (
        row.declared for assessment in assess_applications(audit) for row in assessment.counts
    )
    return count, list(list_obstacles(audit))


@pytest.mark.parametrize("recording", STREAMS)
def test_streams_passes_unless_it_has_lost_records(counted, recording):
    count, obstacles = counted
    *_, lost = STREAMS[recording]
    (stretch,) = count.stretches
    assert stretch.input_records - stretch.output_records == lost
    assert bool(obstacles) == bool(lost), obstacles


def audit_nights(spark, folder, name, **settings):
    unpack_archive(RECORDED / f"{name}.tar.xz", folder)
    return [
        run_audit(spark, logs, folder / "output", run_id=logs.name, incremental=True, **settings)
        for logs in sorted(folder.glob("night-*"))
    ]


@pytest.mark.full
def test_a_right_count_stays_right(spark, tmp_path):
    """The cleaner of Kafka 4.3.0 removed commits of transactions that the third night counts again."""
    results = audit_nights(
        spark,
        tmp_path,
        "relay",
        applications=declare("invoicer", "invoices"),
        selection={"topics": "orders,invoices"},
    )
    assert [result.exit_code for result in results] == [0, 0, 0]
    stored = [
        (row["input_records"], row["output_records"])
        for result in results
        for row in result.summary["night"]["counted_stretches"]
        if row["run_id"] == "night-2"
    ]
    assert stored == [(234, 234)]


@pytest.mark.full
def test_running_streams_passes_only_with_its_true_declaration(spark, tmp_path, capsys):
    """These are two fetches of Kafka Streams 3.9.0, which was a few seconds behind its input."""
    results = audit_nights(
        spark, tmp_path, "repartition", applications=declare("counter", "counts")
    )
    assert [result.exit_code for result in results] == [0, 0]

    output = tmp_path / "wrong"
    result = run_audit(
        spark, tmp_path / "night-1", output, applications=declare("counter", "counts", 2)
    )
    assert result.exit_code == 3
    capsys.readouterr()
    cli.run(["show", "counter", "--output", str(output)])
    assert "CLEAR" not in capsys.readouterr().out
