"""Output without offsets before a restart, beside the correct histories that look similar."""

import random
from shutil import unpack_archive

import pytest

from pipeline.applications.by_count.declared_application import CountObstacle
from tests.applications.service_findings import judge
from tests.applications.simulated import OFFSETS, Broker, Service
from tests.defects.record import RECORDINGS
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.slow


def commit_only_output(app):
    """Writes the output of 4 records, and returns the positions after them."""
    app.feed(2)
    count, positions = app.poll("a")
    app.process("a", count, {})
    return positions


def restart(app):
    commit_only_output(app)
    app.start("a")


def takeover(app):
    commit_only_output(app)
    app.start("b")
    app.stop("a")


def offsets_follow(app):
    app.positions |= commit_only_output(app)
    app.run(2).start("a")


def offsets_follow_only_once(app):
    offsets_follow(app)
    restart(app.run(2))


def successor_knows_the_position(app):
    app.positions |= commit_only_output(app)
    app.start("a")


def timer(app):
    app.tick("a", with_offsets=False)
    app.run(2).tick("a", with_offsets=False)
    app.start("a")


def status_at_each_stop(app):
    app.choose_producer("a").transact({("status", 0): 4})
    app.start("a")


def compacted_commits(app):
    app.start("a")
    app.run(2).broker.compact(OFFSETS)


@shared_fixture
def findings(root, happen, transaction_version):
    app = Service(Broker(random.Random(1), transaction_version), "app").run(6)
    happen(app)
    return judge(harness.read(app.run(6).broker.write(root))).findings


@pytest.mark.parametrize(
    ("happen", "transaction_version", "is_reported"),
    [
        (restart, 0, True),
        (restart, 2, True),
        (takeover, 2, True),
        (offsets_follow_only_once, 2, True),
        (offsets_follow, 0, False),
        (successor_knows_the_position, 2, False),
        (timer, 2, False),
        (status_at_each_stop, 2, False),
        (compacted_commits, 2, False),
    ],
)
def test_only_output_that_was_written_again_is_named(
    findings, happen, transaction_version, is_reported
):
    reported = [
        (row.severity, row.record_count)
        for row in findings
        if row.label == "output_without_offsets"
    ]
    assert reported == ([("info", 4)] if is_reported else [])


@shared_fixture
def declared(root):
    unpack_archive(RECORDINGS / "kafka-18943" / "affected.tar.gz", root)
    declaration = {"group": "billing", "outputs": "invoices", "outputs_per_input": 1}
    return judge(harness.read(root / "logs"), [declaration])


def test_a_declared_count_of_streams_does_not_pass(declared):
    assert [row.label for row in declared.findings] == ["output_without_offsets"]
    assert declared.obstacles == {CountObstacle.OUTPUT_WITHOUT_OFFSETS}
    assert declared.decide_exit_code("billing") == 3
