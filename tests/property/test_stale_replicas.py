"""Whatever brokers and stale replicas a copy has: no abort of a legal transaction, and no pass with a hang.

AUDIT_CLUSTERS sets how many clusters are generated.
"""

import random

import pytest

from pipeline.bronze.coverage.doubts import MAY_HANG
from pipeline.settings.config import Config
from tests.property.replicated_cluster import FIRST_COPY_MS, SECOND_COPY_MS, ReplicatedCluster
from tests.support import harness
from tests.support.builders import NOW_MS
from tests.support.counts import choose_count
from tests.support.doubts import list_doubts
from tests.support.score import format_finding, is_alarm
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
CLUSTERS = choose_count(usual=5, large=40, variable="AUDIT_CLUSTERS")
STARTED = Config(copy_started_ms=NOW_MS + FIRST_COPY_MS)


def list_aborts(audit):
    return {
        (row["topic"], row["first_offset"])
        for row in audit.findings
        if " abort --topic " in row["advice"]
    }


@shared_fixture
def random_copy(root, seed):
    rng = random.Random(seed)
    cluster = ReplicatedCluster(rng)
    brokers = rng.sample(cluster.brokers, rng.randint(1, len(cluster.brokers)))
    for at in (FIRST_COPY_MS, SECOND_COPY_MS)[: rng.choice([1, 1, 2])]:
        cases = cluster.copy(root / str(at), brokers, at, is_ordered=rng.random() < 0.5)
    audit = harness.read(root, STARTED if rng.random() < 0.7 else None)
    return cases, list_aborts(audit), audit.findings, list_doubts(audit)


@pytest.mark.parametrize("seed", range(CLUSTERS))
def test_no_legal_transaction_is_aborted_and_no_hang_passes(random_copy):
    cases, aborts, findings, all_doubts = random_copy
    hangs = {(case.topic, case.offset) for case in cases if case.hangs}
    assert aborts <= hangs
    culprits = {case.producer_id for case in cases if case.hangs}
    alarms = [row for row in findings if is_alarm(row) and row["producer_id"] not in culprits]
    assert list(map(format_finding, alarms)) == []
    doubts = " ".join(text for text in all_doubts if text.startswith(MAY_HANG))
    for topic, offset in hangs - aborts:
        assert f"{topic}-0@{offset}" in doubts


@shared_fixture
def aborts_of_two_copies(root, seed):
    cluster = ReplicatedCluster(random.Random(seed))
    for at in (FIRST_COPY_MS, SECOND_COPY_MS):
        cluster.copy(root / str(at), cluster.brokers, at, is_ordered=True)
    config = None if cluster.has_metadata else Config(copy_started_ms=NOW_MS + SECOND_COPY_MS)
    return cluster, list_aborts(harness.read(root, config))


@pytest.mark.parametrize("seed", range(CLUSTERS // 5))
def test_two_copies_of_all_brokers_find_every_hang(aborts_of_two_copies):
    """Without the metadata log, nothing shows that a stopped broker leads no partition."""
    cluster, aborts = aborts_of_two_copies
    hangs = {(case.topic, case.offset) for case in cluster.cases if case.hangs}
    assert aborts == hangs


@shared_fixture
def healthy_copy(root, seed):
    cluster = ReplicatedCluster(random.Random(seed), is_healthy=True)
    cluster.copy(root, cluster.brokers, FIRST_COPY_MS, is_ordered=True)
    audit = harness.read(root, STARTED)
    return audit.findings, list_doubts(audit)


@pytest.mark.parametrize("seed", range(CLUSTERS // 5))
def test_a_healthy_cluster_that_is_copied_in_order_passes(healthy_copy):
    findings, doubts = healthy_copy
    assert [format_finding(row) for row in findings if is_alarm(row)] == []
    assert doubts == []
