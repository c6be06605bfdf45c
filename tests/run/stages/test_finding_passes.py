"""The advice is fitted after all other passes, and none of them takes away a step that saves records."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pipeline.gold.broker_advice import fit_to_brokers
from pipeline.gold.held_advice import wait_for_missed_markers, wait_for_wrong_offsets
from pipeline.gold.proofs.advice import recall_advice
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Place
from pipeline.run.stages import finding_passes
from schemas.gold import Effect
from tests.gold import test_proofs
from tests.gold.certainty.test_fitted_advice import LOST_COMMIT, describe_hang, list_steps
from tests.gold.test_proofs import make_fault
from tests.gold.test_recalled_advice import make_proof
from tests.support.following import follow
from tests.support.safe_advice import is_safe

night = test_proofs.night
SAVE = Step("Save the records.", cases=("Check the file.",), saves_records=True)
REBUILD = Step("Rebuild the replica on broker 2.", is_irreversible=True)


def test_a_lost_commit_after_a_missed_marker_keeps_the_steps_that_save_its_records():
    lost = replace(describe_hang(LOST_COMMIT), places=[Place("orders", 0, 16, "open")])
    missed = make_fault(
        "replica_divergence/missed_marker",
        producer_id=lost.producer_id,
        topic="orders",
        partition=0,
        advice=Advice(REBUILD),
        places=[Place("orders", 0, 2, "open")],
        ranges=[AffectedRange.from_offsets("orders", 0, 2, 2, Effect.BLOCKED)],
    )
    held, _ = wait_for_missed_markers([lost, missed])
    assert list_steps(held) == ["save", "commit", "other", "other"]
    assert missed.finding_id[:12] in str(held.advice)
    assert is_safe(held)


def wait_for_offset(finding):
    wrong = make_fault("served_offset/ahead", group_id="g", status="new")
    return wait_for_wrong_offsets([replace(finding, group_id="g"), wrong])[0].advice


def fit_to_redpanda(finding):
    facts = SimpleNamespace(plan=SimpleNamespace(is_redpanda=True))
    return fit_to_brokers(facts, [finding])[0].advice


def recall_hang(finding):
    return recall_advice(make_proof().with_finding(advice=finding.advice))


def recall_store(finding):
    proof = make_proof(code="streams_state", label="store_differs")
    return recall_advice(proof.with_finding(advice=finding.advice))


@pytest.mark.parametrize(
    "change",
    [
        wait_for_offset,
        fit_to_redpanda,
        recall_hang,
        recall_store,
        pytest.param(
            lambda finding: finding_passes._fit(replace(finding, certainty="suspicion")).advice,
            id="fitting",
        ),
    ],
)
def test_a_pass_that_replaces_steps_keeps_those_that_save_records(change):
    advice = change(make_fault("visibility/aborted_exposed", advice=Advice(REBUILD, SAVE)))
    assert REBUILD not in advice.paragraphs
    assert advice.select_saving() == Advice(SAVE)


def test_a_step_that_a_late_pass_adds_is_fitted_too(night, monkeypatch):
    def add_rebuild(findings):
        return [replace(row, advice=Advice(row.advice, REBUILD)) for row in findings]

    monkeypatch.setattr(finding_passes, "wait_for_wrong_offsets", add_rebuild)
    unproven = make_fault("marker_audit/split", certainty="suspicion", advice=Advice(SAVE))
    assert not is_safe(add_rebuild([unproven])[0])
    for result in follow(night(1, unproven), night(2)):
        (finding,) = result.findings
        assert is_safe(finding)


def test_the_proof_of_an_unproven_finding_stores_no_step_that_cannot_be_undone(night):
    unproven = make_fault("marker_audit/split", certainty="suspicion", advice=Advice(REBUILD))
    (proof,) = follow(night(1, unproven))[0].proofs
    assert is_safe(proof.finding)


def test_the_guard_notices_a_step_in_words_whose_mark_was_forgotten():
    forgotten = Advice(REBUILD._replace(is_irreversible=False))
    assert not is_safe(make_fault("marker_audit/split", certainty="suspicion", advice=forgotten))
