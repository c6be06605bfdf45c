"""`blocked` never calls committed records "not committed", and it proves what a complete history proves.

AUDIT_OUTCOMES sets how many clusters are generated, and AUDIT_OUTCOME_SEED the first seed (0).
"""

import pytest

from tests.property.aged_cluster import AgedCluster
from tests.property.outcome_properties import QUICK_VISITS, Look, Way, list_seeds, report
from tests.property.simulated_client import SimulatedClient
from tests.support.counts import choose_count

pytestmark = pytest.mark.slow
CLUSTERS = choose_count(usual=100, large=800, variable="AUDIT_OUTCOMES")


@pytest.mark.parametrize("seed", list_seeds(QUICK_VISITS, CLUSTERS))
def test_blocked_tells_the_truth_about_records(seed):
    cluster, violations = AgedCluster(seed), []
    for way in (Way.BLOCKED, Way.MARKERS):
        answer = SimulatedClient(cluster).run_blocked(read_markers=way is Way.MARKERS)
        look = Look(cluster, way, answer["findings"], has_passed=answer["verdict"] == "passed")
        violations += look.check()
    report(cluster, violations)
