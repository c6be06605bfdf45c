"""One short life of each transaction version with late requests and wrong clocks, against what its client was told."""

from pathlib import Path
from typing import NamedTuple

import pytest

from pipeline.detect.markers.clock_differences import find_clock_differences
from pipeline.model.finding import INFO, PROVEN
from pipeline.settings.config import Config
from tests.lab.copying import copy
from tests.lab.fetching import run_fetch
from tests.lab.network.life import IDS, SHIFTS_S, run_network_life
from tests.support import harness
from tests.support.score import format_finding, is_alarm
from tests.support.shared_spark import map_together

pytestmark = [
    pytest.mark.broker,
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.full,
    pytest.mark.timeout(900),
]
SPREAD_MS = 1_000 * (max(SHIFTS_S) - min(SHIFTS_S))


class Life(NamedTuple):
    """`healthy` are copies of the running brokers from before the late commit request."""

    has_version_2: bool
    healthy: list[tuple[Path, int | None]]
    stopped: Path
    damage: set[tuple[str, int]]


@pytest.fixture(scope="module", params=["3.9.1", "4.3.1"], ids=["version-0", "version-2"])
def life(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("network")
    with run_network_life(request.param, folder / "lab") as running:
        cluster = running.lab.cluster
        running.work(8)
        for transactional_id in IDS:
            running.repeat_marker_late(transactional_id)
        running.pause_broker(3)
        with running.working():
            run_fetch(folder / "fetched", "--bootstrap-server", cluster.bootstrap)
            started_ms = copy(cluster, folder / "running", pause_s=0.05)
        assert running.find_damage() == set()
        running.repeat_commit_late(IDS[0])
        running.work(4)
        running.lab.wait_for_state(IDS[-1], "CompleteCommit")
        damage = running.find_damage()
        running.lab.stop()
        copy(cluster, folder / "stopped")
    healthy = [(folder / "fetched", None), (folder / "running", started_ms)]
    return Life(cluster.bumps, healthy, folder / "stopped", damage)


def test_nothing_is_proven_before_the_damage(life):
    def list_proven(healthy):
        findings = harness.find(healthy[0], Config(copy_started_ms=healthy[1]))
        alarms = filter(is_alarm, findings)
        return [format_finding(row) for row in alarms if row["certainty"] == PROVEN]

    assert map_together(list_proven, life.healthy) == [[], []]


def test_the_named_skew_finds_the_damage_and_nothing_else(life):
    (difference,) = find_clock_differences(harness.read(life.stopped)).values()
    assert abs(abs(difference.ahead_ms) - SPREAD_MS) < 1_000
    audit = harness.read(life.stopped, Config(clock_skew_ms=difference.sufficient_skew_ms))
    assert find_clock_differences(audit) == {}
    findings = [row for row in audit.detect() if row.code in ("marker_audit", "manual_abort")]
    repeats = [row for row in findings if row.label == "duplicate" and row.topic == "credits"]
    assert {row.transactional_id for row in repeats} == set(IDS)
    named = {
        (span.topic, offset)
        for finding in findings
        if finding.severity != INFO
        for span in finding.ranges
        for offset in range(span.first_offset, span.last_offset + 1)
    }
    assert named == life.damage
    # Under version 2, the epoch of the late request shows which transaction it is for.
    expected = [] if life.has_version_2 else ["split"]
    assert [row["class"] for row in audit.findings if is_alarm(row)] == expected
