"""The laws for declared producers, pipelines and counts, on simulated systems that know the truth.

CI plays two nights of fixed seeds, and `make reliability` three nights of 1,000 others. These variables choose a set:

    AUDIT_SEED_COUNT=100 AUDIT_FIRST_SEED=5000     so many seeds in a row
    AUDIT_SEEDS=17,203                             exactly these, as a failure prints them
    AUDIT_NIGHTS=2                                 the number of nights

`plans` says what a seed means, `system` plays it, `truth` takes stock, `cluster` audits it, and `laws` compares.
"""

import os

import pytest

from tests.property.accounting.cluster import Cluster
from tests.property.accounting.laws import LAWS, describe_breaches
from tests.property.accounting.plans import draw_plan
from tests.property.accounting.seeds import CI_NIGHT_COUNT, CI_SEEDS, divide, divide_fresh
from tests.support.counts import choose_count

pytestmark = pytest.mark.slow


def choose_clusters():
    """Returns the seeds of each cluster, and the number of nights."""
    if named := os.environ.get("AUDIT_SEEDS"):
        return divide(map(int, named.split(","))), 3
    if count := choose_count(usual=0, large=1_000, variable="AUDIT_SEED_COUNT"):
        return divide_fresh(int(os.environ.get("AUDIT_FIRST_SEED", 0)), count), 3
    return divide(CI_SEEDS), CI_NIGHT_COUNT


def to_param(seeds):
    """Each cluster is a group of pytest-xdist, so that the workers share a large set."""
    name = f"{draw_plan(seeds[0]).mode}-{seeds[0]}"
    return pytest.param(seeds, id=name, marks=pytest.mark.xdist_group(name))


CLUSTERS, NIGHT_COUNT = choose_clusters()


@pytest.fixture(scope="module", params=list(map(to_param, CLUSTERS)))
def trials(request, spark, tmp_path_factory):
    cluster = Cluster(list(map(draw_plan, request.param)), tmp_path_factory.mktemp("accounting"))
    cluster.audit_nights(spark, int(os.environ.get("AUDIT_NIGHTS", NIGHT_COUNT)))
    return cluster.trials


@pytest.mark.parametrize("law", LAWS)
def test_a_law_holds(trials, law):
    if breaches := describe_breaches(law, trials):
        pytest.fail(breaches, pytrace=False)
