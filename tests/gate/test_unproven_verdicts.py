"""What unproven findings, and the doubts that stand for them, mean for the verdict."""

import pytest

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt, select_input_doubts
from pipeline.gate.policy import is_accepted_by, is_failing
from pipeline.gate.unproven import drop_excused, list_unproven_doubts
from pipeline.gold.certainty.advice import AUDIT_LOG_FILES
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.assumptions import Assumption
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.sections import Gate
from pipeline.settings.suppressions import Suppression
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import CERTAINTIES
from tests.gold.test_proofs import make_fault

NOTHING_FAILS = {"code": "*", "severity": "none"}
GATES = [
    Gate(),
    Gate(severity="critical"),
    Gate(severity="minor", certainty="consistent_with"),
    Gate(rules=[NOTHING_FAILS]),
    Gate(rules=[NOTHING_FAILS | {"topic": "scratch"}]),
    Gate(rules=[NOTHING_FAILS | {"topic": "other"}]),
]
OPEN = Assumption.SAME_TOPIC


def make(name, severity, certainty="consistent_with", **changes):
    assumes = OPEN.unless(certainty.startswith("proven"))
    values = {"status": "open", "topic": "scratch", "partition": 0, "assumes": assumes}
    return make_fault(name, severity=severity, certainty=certainty, **values | changes)


def passes(finding, gate, declarations=()):
    return not (is_failing(finding, gate) or list_unproven_doubts([finding], gate, declarations))


@pytest.mark.parametrize("gate", GATES)
@pytest.mark.parametrize("certainty", CERTAINTIES[1:])
def test_the_rules_hold_for_every_class(gate, certainty):
    for entry in (entry for detector in DETECTORS for entry in detector.classes):
        name = f"{entry.code}/{entry.name}"
        for severity in entry.severities:
            finding = make(name, severity, certainty)
            if_proven = entry.gate.severity_if_proven if certainty != "proven_if_complete" else None
            if passes(make(name, if_proven or severity, "proven"), gate):
                assert passes(finding, gate), name
            elif severity == "critical" or certainty == "proven_if_complete":
                assert not passes(finding, gate), name
            assert passes(make(name, severity, certainty, status="suppressed"), gate), name


def test_the_sign_of_a_critical_fault_keeps_a_lenient_gate_from_passing():
    assert not passes(make("duplicate_batch/epoch_overlap", "major"), Gate(severity="critical"))


def test_an_unproven_finding_of_an_undeclared_application_passes():
    assert passes(make("application_offsets/stale_owner", "major", group_id="g"), Gate())


@pytest.mark.parametrize("name", ["marker_audit/torn", "zombie_write/after_fence"])
@pytest.mark.parametrize(
    ("certainty", "step"),
    [("proven_if_complete", AUDIT_LOG_FILES), ("consistent_with", OPEN.value.how_to_settle)],
)
def test_a_partition_gets_one_doubt_that_says_what_settles_it(name, certainty, step):
    (doubt,) = list_unproven_doubts([make(name, "critical", certainty)] * 2, Gate())
    assert doubt.partitions == {("scratch", 0)}
    assert step.removesuffix(".") in doubt.message
    assert not select_input_doubts([doubt]), "`gate` has to decide it again"


def test_the_severity_of_the_proven_finding_counts():
    finding = make("application_offsets/overtaken", "info", group_id="g")
    declarations = [DeclaredApplication(group="g").model_dump(mode="json")]
    assert not passes(finding, Gate(), declarations)
    assert passes(finding, Gate(severity="critical"), declarations)


def test_a_suppression_of_the_proven_class_counts():
    entry = Suppression(
        code="declared_application",
        scope={"class": "missing_output", "group_id": "g"},
        reason="it drops test orders",
        owner="shop",
        expires="2030-01-01",
    )
    for label, is_accepted in (("missing_between_commits", True), ("extra_between_commits", False)):
        finding = make(f"declared_application/{label}", "major", group_id="g")
        assert is_accepted_by(entry, finding) == is_accepted


@pytest.mark.parametrize(
    ("topic", "rules", "stays"),
    [
        ("scratch", [], True),
        ("scratch", [NOTHING_FAILS | {"topic": "scratch"}], False),
        ("orders", [NOTHING_FAILS | {"topic": "scratch"}], True),
        ("scratch", [NOTHING_FAILS | {"code": "hanging_transaction"}], True),
        (OFFSETS_TOPIC, [NOTHING_FAILS], False),
        (
            OFFSETS_TOPIC,
            [{"code": "*", "topic": "orders", "severity": "major"}, NOTHING_FAILS],
            True,
        ),
    ],
)
def test_a_possible_hang_passes_only_where_a_hang_would(topic, rules, stays):
    hang = make_doubt(DoubtKind.MAY_HANG, "", topic, 0)
    others = [make_doubt(DoubtKind.DAMAGE, "", topic, 0), Doubt(DoubtKind.MAY_HANG, "")]
    assert drop_excused([hang, *others], [], [], Gate(rules=rules)) == [hang] * stays + others


def test_a_possibly_missed_marker_passes_only_where_a_missed_one_would():
    doubts = [make_doubt(DoubtKind.REPLICAS_MAY_DIFFER, "", "scratch", 0)]
    findings = [make("replica_divergence/missed_marker", "major")]
    assert drop_excused(doubts, findings, findings, Gate(severity="critical")) == doubts
    assert drop_excused(doubts, [], [], Gate(rules=[NOTHING_FAILS])) == doubts
    assert not drop_excused(doubts, findings, findings, Gate(rules=[NOTHING_FAILS]))
    assert not drop_excused(doubts, findings, [], Gate())
