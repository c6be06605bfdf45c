"""The audit never calls committed records "not committed", proves what it can, and lets no short copy pass.

AUDIT_OUTCOMES sets how many clusters are generated, and AUDIT_OUTCOME_SEED the first seed (0).
"""

import pytest

from pipeline.model.finding import Finding
from pipeline.settings.config import Config
from tests.property.aged_cluster import AgedCluster
from tests.property.outcome_properties import QUICK_AUDITS, Look, Violation, Way, list_seeds, report
from tests.property.simulated_client import SimulatedClient
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.doubts import list_doubts, list_unpassed_topics
from tests.support.score import is_alarm
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
CLUSTERS = choose_count(usual=20, large=800, variable="AUDIT_OUTCOMES")
KNOWN_FAULTS = {
    **dict.fromkeys(
        (233, 248),
        "without the metadata log and the leader, the time of the copy counts for a stale follower",
    ),
    **dict.fromkeys(
        (167, 769),
        "without the metadata log, a hang at the end of a quiet log can stay undecided",
    ),
}


def check_audit(cluster, way, audit):
    findings = list(map(Finding.from_row, audit.findings))
    has_passed = not list_doubts(audit) and not list_unpassed_topics(audit, findings)
    return list(Look(cluster, way, audit.findings, has_passed=has_passed).check())


@shared_fixture
def audited_directories(root, seed):
    cluster = AgedCluster(seed)
    config = Config(copy_started_ms=cluster.copy_started_ms)
    audit = harness.read(cluster.write_directories(root), config)
    return cluster, check_audit(cluster, Way.DIRECTORIES, audit)


@pytest.mark.parametrize("seed", list_seeds(QUICK_AUDITS, CLUSTERS, KNOWN_FAULTS))
def test_the_audit_of_log_directories_tells_the_truth_about_records(audited_directories):
    report(*audited_directories)


@shared_fixture
def audited_fetch(root, seed):
    cluster = AgedCluster(seed)
    client = SimulatedClient(cluster)
    exit_code = client.run_fetch(root)
    audit = harness.read(root)
    violations = check_audit(cluster, Way.FETCHED, audit)

    hidden = [
        str(hang) for hang in cluster.life.list_hangs() if hang.name[0] == cluster.hidden_topic
    ]
    if missing := [*client.list_short_logs(), *hidden]:
        if exit_code == 0:
            violations.append(Violation(Way.FETCHED, "a short copy is complete", str(missing)))
        if not list_doubts(audit):
            violations.append(Violation(Way.FETCHED, "a short copy raises no doubt", str(missing)))
    if exit_code != 0 and not cluster.hardships & {"hidden topic", "lasting empty answers"}:
        violations.append(Violation(Way.FETCHED, "a readable cluster is not fetched", ""))
    return cluster, violations


@pytest.mark.parametrize("seed", list_seeds(QUICK_AUDITS, CLUSTERS))
def test_the_audit_of_a_fetched_copy_tells_the_truth_about_records(audited_fetch):
    report(*audited_fetch)


@shared_fixture
def alarms_about_stale_follower(root, seed):
    cluster = AgedCluster(seed)
    findings = harness.find(
        cluster.write_directories(root), Config(copy_started_ms=cluster.copy_started_ms)
    )
    faults = cluster.life.list_faults()
    return [
        row
        for row in findings
        if is_alarm(row) and row["code"] in ("marker_audit", "hanging_transaction", "lso_pinned")
        if (row["producer_id"], (row["topic"], row["partition"])) not in faults
    ]


@pytest.mark.parametrize("seed", [233, 248])
def test_a_stale_follower_proves_nothing(alarms_about_stale_follower):
    assert {
        (row["certainty"], *row["open_assumptions"]) for row in alarms_about_stale_follower
    } == {("consistent_with", "copy_followed_marker")}
