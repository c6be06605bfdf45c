"""Whatever brokers and stale replicas a copy has: no abort of a legal transaction, and no pass with a hang.

AUDIT_CLUSTERS sets how many clusters are generated (40).
"""

import os
import random

import pytest

from pipeline.coverage.doubts import MAY_HANG
from pipeline.gold.coverage_report import list_doubts
from pipeline.settings.config import Config
from tests import harness
from tests.builders import NOW_MS
from tests.property.replicated_cluster import FIRST_COPY_MS, SECOND_COPY_MS, ReplicatedCluster
from tests.score import format_finding, is_alarm

pytestmark = pytest.mark.slow
CLUSTERS = int(os.environ.get("AUDIT_CLUSTERS", "40"))
STARTED = Config(copy_started_ms=NOW_MS + FIRST_COPY_MS)


def list_aborts(audit):
    return {
        (row["topic"], row["first_offset"])
        for row in audit.findings
        if " abort --topic " in row["advice"]
    }


@pytest.mark.parametrize("seed", range(CLUSTERS))
def test_no_legal_transaction_is_aborted_and_no_hang_passes(seed, tmp_path):
    rng = random.Random(seed)
    cluster = ReplicatedCluster(rng)
    brokers = rng.sample(cluster.brokers, rng.randint(1, len(cluster.brokers)))
    for at in (FIRST_COPY_MS, SECOND_COPY_MS)[: rng.choice([1, 1, 2])]:
        cases = cluster.copy(tmp_path / str(at), brokers, at, is_ordered=rng.random() < 0.5)
    audit = harness.read(tmp_path, STARTED if rng.random() < 0.7 else None)
    hangs = {(case.topic, case.offset) for case in cases if case.hangs}
    assert list_aborts(audit) <= hangs
    culprits = {case.producer_id for case in cases if case.hangs}
    alarms = [row for row in audit.findings if is_alarm(row) and row["producer_id"] not in culprits]
    assert list(map(format_finding, alarms)) == []
    doubts = " ".join(text for text in list_doubts(audit) if text.startswith(MAY_HANG))
    for topic, offset in hangs - list_aborts(audit):
        assert f"{topic}-0@{offset}" in doubts


@pytest.mark.parametrize("seed", range(CLUSTERS // 5))
def test_two_copies_of_all_brokers_find_every_hang(seed, tmp_path):
    """Without the metadata log, nothing shows that a stopped broker leads no partition."""
    cluster = ReplicatedCluster(random.Random(seed))
    for at in (FIRST_COPY_MS, SECOND_COPY_MS):
        cluster.copy(tmp_path / str(at), cluster.brokers, at, is_ordered=True)
    config = None if cluster.has_metadata else Config(copy_started_ms=NOW_MS + SECOND_COPY_MS)
    hangs = {(case.topic, case.offset) for case in cluster.cases if case.hangs}
    assert list_aborts(harness.read(tmp_path, config)) == hangs


@pytest.mark.parametrize("seed", range(CLUSTERS // 5))
def test_a_healthy_cluster_that_is_copied_in_order_passes(seed, tmp_path):
    cluster = ReplicatedCluster(random.Random(seed), is_healthy=True)
    cluster.copy(tmp_path, cluster.brokers, FIRST_COPY_MS, is_ordered=True)
    audit = harness.read(tmp_path, STARTED)
    assert [format_finding(row) for row in audit.findings if is_alarm(row)] == []
    assert list_doubts(audit) == []
