"""Flink jobs that share a transactional id prefix, beside single jobs that recover."""

import random
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.detect import fencing_storm
from pipeline.gold.findings import run_detector
from schemas.gold import Effect
from tests.applications.simulated import Broker, Producer
from tests.support import harness
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]

# A number commits that checkpoint, `3x` is fenced instead, and a bar is a pause of one day.
SHARED = {
    "lagging": "1 2 3 4x 1 4 2 5",
    "slow": "1 2 3 4 5 6 7x 1 2 3 7 4 5",
    "fighting": "1 2 3x 1 3x 3x 4x 3",
}
SINGLE = {
    "recovering": "1 2x 2 3x 4x 3 4 5x 5 6x 6",
    "looping": "1 2x 2x 2x 2x 2 3",
    "restored": "1 2 3 4x 2 3 4x 2 3 4 5x 5",
    "redeployed": "1 2 3x 2 3 | 4 5 6x 5 6",
    "pooled": "0 1 0 2x 2 1 3x 3 2",
    "busy": "1 2 1 3x 3 2" + " 1 2 3" * 4,
    "unfenced": "1 2 3 1 4 2 5",
    "unordered": "3 1 4x 4 2 6 5",
}


def run_sink(broker, prefix, history, producers, group=None):
    for word in history.split():
        if word == "|":
            broker.now_ms += 86_400_000
            continue
        name = f"{prefix}-0-{word.rstrip('x')}"
        if name not in producers:
            producers[name] = Producer(broker, name)
        producer = producers[name]
        producer.start()
        if word.endswith("x"):
            producer.write_until_fenced((prefix, 0), 2)
        else:
            producer.transact({(prefix, 0): 2}, group, {("in", 0): 0} if group else None)


def find_fences(root):
    return list(run_detector(fencing_storm.DETECTOR, harness.read(root)))


@shared_fixture
def simulated(root):
    broker = Broker(random.Random(1), transaction_version=0)
    for prefix, history in (SHARED | SINGLE).items():
        run_sink(broker, prefix, history, {})
    run_sink(broker, "consuming", SHARED["lagging"], {}, group="app")
    return find_fences(broker.write(root))


def test_only_two_jobs_that_both_go_on_may_have_lost_records(simulated):
    losses = [(row.topic, len(row.ranges)) for row in simulated if row.severity == "major"]
    assert sorted(losses) == sorted((name, text.count("x")) for name, text in SHARED.items())
    (loop,) = (row for row in simulated if row.transactional_id.partition("-")[0] not in SHARED)
    assert (loop.transactional_id, loop.ranges) == ("looping-0-2", ())
    assert fencing_storm.IF_FLINK in str(loop.advice)


@shared_fixture
def recorded(root):
    unpack_archive(Path(__file__).parents[1] / "frameworks/quiet-faults.tar.xz", root)
    return find_fences(root)


def test_the_ranges_of_two_real_jobs_hold_all_that_they_lost(recorded):
    (finding,) = (row for row in recorded if row.ranges)
    assert set(map(fencing_storm.DETECTOR.report.get_cause_key, recorded)) == {"load_test_1"}
    assert finding.extent == 145
    assert (finding.severity, finding.certainty) == ("major", "consistent_with")
    assert has_facts(finding.title, "load_test_1", 145)
    offsets = {(span.first_offset, span.last_offset) for span in finding.ranges}
    assert offsets >= {(39, 56), (84, 104), (209, 243)}
    assert {(span.effect, span.is_exact) for span in finding.ranges} == {(Effect.LOST, False)}


@shared_fixture
def of_restored_job():
    return find_fences(
        Path(__file__).parents[2] / "recordings/64a-flink-restored-too-late-4.1-tv2/logs"
    )


def test_a_real_job_that_was_restored_has_no_finding(of_restored_job):
    assert of_restored_job == []
