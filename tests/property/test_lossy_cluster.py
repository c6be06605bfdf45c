"""The seeds of `make test-long` hold every case for which the tests of record outcomes have a rule."""

import pytest

from schemas.codes import OFFSETS_TOPIC
from tests.property.aged_cluster import HARDSHIPS, AgedCluster
from tests.property.outcome_properties import QUICK_AUDITS, RARE_SEEDS, Proof, Way, find_proof
from tests.support.builders import ABORT, COMMIT


@pytest.fixture(scope="module")
def clusters():
    return [AgedCluster(seed) for seed in (*range(QUICK_AUDITS), *RARE_SEEDS)]


def list_hangs(clusters):
    return [(cluster, hang) for cluster in clusters for hang in cluster.life.list_hangs()]


@pytest.mark.parametrize("way", Way)
def test_each_way_has_to_reach_each_of_its_proofs(way, clusters):
    proofs = {find_proof(cluster, hang, way) for cluster, hang in list_hangs(clusters)}
    assert proofs == {None, *([Proof.NEVER_LISTED] if way is Way.BLOCKED else Proof)}


def test_each_hardship_meets_a_lost_commit(clusters):
    hardships = {
        hardship
        for cluster, hang in list_hangs(clusters)
        if any(write.is_committed for write in hang.writes)
        for hardship in cluster.hardships
    }
    assert hardships == set(HARDSHIPS)


def test_each_kind_of_hang_occurs(clusters):
    hangs = list_hangs(clusters)
    fates = [
        {write.attempt and write.attempt.outcome for write in hang.writes} for _, hang in hangs
    ]
    assert all(fate in fates for fate in ({COMMIT}, {ABORT}, {None}, {COMMIT, None}))
    assert {hang.session.version for _, hang in hangs} == {0, 1, 2}
    assert any(hang.name[0] == OFFSETS_TOPIC for _, hang in hangs)
    assert any(hang.name[0] == cluster.hidden_topic for cluster, hang in hangs)
    assert any(cluster.life.find_owner(hang.session) is None for cluster, hang in hangs)
    assert any(
        hang.writes[0].offset < cluster.get_leader(hang.name).start for cluster, hang in hangs
    )
    assert any(not cluster.life.list_faults() for cluster in clusters)
