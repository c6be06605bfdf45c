"""Lives of the model with markers that come again late, and with clocks that are up to ten minutes ahead or behind."""

import random

import pytest

from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.finding import INFO, PROVEN
from pipeline.settings.config import Config
from tests.property import model_output
from tests.property.model_clients import MAX_SHIFT_MS, network_life
from tests.property.model_faults import drop_any_marker
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.score import format_finding, is_alarm
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.slow, pytest.mark.spark]
QUICK = 3
SEEDS = [
    pytest.param(seed, marks=[] if seed < QUICK else [pytest.mark.full])
    for seed in range(choose_count(usual=24, large=600, variable="AUDIT_HISTORIES"))
]
SUFFICIENT = Config(clock_skew_ms=2 * MAX_SHIFT_MS + 1_000)


def audit_any_copy(seed, root):
    """Stopped brokers, a crash image or running brokers. For every second seed, the true start of the copy is set."""
    model, rng = network_life(seed), random.Random(seed)
    copy = (
        model_output.at_once(model),
        model_output.at_once(model, model.now - rng.randint(90_000, 118_000), is_clean=False),
        model_output.while_running(model, rng, until_ms=model.now - 100_000),
    )[seed % 3]
    model_output.write(model, copy, root, rng=rng)
    started_ms = min(copy.moments.values()) if seed % 2 else None
    return harness.read(root, Config(copy_started_ms=started_ms))


def audit_stopped(seed, root, *, has_lost_marker):
    model = network_life(seed)
    if has_lost_marker:
        drop_any_marker(model)
    model_output.write(model, model_output.at_once(model), root, rng=random.Random(seed))
    return harness.read(root, SUFFICIENT)


def list_obstacles(audit):
    """Returns the alarms and the doubts."""
    alarms = [format_finding(row) for row in audit.findings if is_alarm(row)]
    doubts = (doubt for detector in DETECTORS for doubt in detector.coverage.list_doubts(audit))
    return [*alarms, *map(str, doubts)]


@shared_fixture
def proven_faults(root, seed):
    return [
        format_finding(row)
        for row in audit_any_copy(seed, root).findings
        if row["certainty"] == PROVEN and row["severity"] != INFO and is_alarm(row)
    ]


@pytest.mark.parametrize("seed", SEEDS)
def test_nothing_is_proven_without_damage(proven_faults):
    assert proven_faults == []


@shared_fixture
def obstacles(root, seed):
    return list_obstacles(audit_stopped(seed, root, has_lost_marker=False))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_healthy_life_passes_with_a_sufficient_skew(obstacles):
    assert obstacles == []


@shared_fixture
def classes_after_loss(root, seed):
    findings = audit_stopped(seed, root, has_lost_marker=True).findings
    return {f"{row['code']}/{row['class']}" for row in findings if is_alarm(row)}


@pytest.mark.parametrize("seed", SEEDS)
def test_no_lost_marker_passes_with_that_skew(classes_after_loss):
    """Even an unproven finding of this class keeps a run from passing."""
    assert "marker_audit/missing" in classes_after_loss
