"""When a stored proof of a zombie or of a wrong offset ends, and which advice waits until then."""

from dataclasses import replace
from types import SimpleNamespace

from pipeline.detect import served_offset, zombie_write
from pipeline.detect.common.rows import UNUSUAL_TXNS
from pipeline.detect.hanging_transaction import PREPARE_STUCK
from pipeline.detect.mixed_epochs import SHARED_MARKER
from pipeline.detect.served_offset import AHEAD, BEHIND, POSSIBLY_USED
from pipeline.detect.zombie_write import AFTER_FENCE, STALE_COORDINATOR
from pipeline.earlier_releases import corrections
from pipeline.gold.held_advice import wait_for_wrong_offsets
from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs import repairs
from pipeline.gold.proofs.endings import find_settled_epochs
from pipeline.gold.proofs.proof import RULE_VERSION, InputKind, Proof, ProvenOutcome
from pipeline.gold.proofs.repairs import find_repaired
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CRITICAL, PROVEN
from pipeline.replay.markers.outcome import Basis
from schemas.gold import Effect, EndReason
from tests.detect.given_facts import for_cases, give_results, make_facts, make_finding
from tests.detect.test_served_offset_use import (
    COMPACTED,
    EITHER_END,
    find_uses,
    give_later_run,
    make_earlier,
)
from tests.detect.test_zombie_rules import OPERATOR_ABORT, STALE_ABORT
from tests.gold import test_proofs
from tests.support.following import follow

night = test_proofs.night


def make_proof(finding, outcome=None):
    return Proof(
        finding=finding,
        is_proven=True,
        cluster_id="cluster",
        as_of_ms=100,
        input_kind=InputKind.FETCHED,
        records=(),
        outcome=outcome,
    )


@for_cases(
    ("finding_class", "txns", "is_corrected"),
    {
        "an operator's abort": (STALE_COORDINATOR, [OPERATOR_ABORT], True),
        "a coordinator's abort": (STALE_COORDINATOR, [STALE_ABORT], False),
        "the marker was not read": (STALE_COORDINATOR, [], False),
        "another topic": (STALE_COORDINATOR, [OPERATOR_ABORT._replace(topic="refunds")], False),
        "another partition": (STALE_COORDINATOR, [OPERATOR_ABORT._replace(partition=1)], False),
        "the next offset": (STALE_COORDINATOR, [OPERATOR_ABORT._replace(marker_offset=14)], False),
        "another class": (AFTER_FENCE, [OPERATOR_ABORT], False),
    },
)
def test_a_stale_marker_was_a_false_alarm_if_it_may_be_an_operators(
    finding_class, txns, is_corrected
):
    facts = make_facts(give_results({UNUSUAL_TXNS: txns}))
    finding = make_finding(finding_class, first_offset=13)
    assert corrections.is_corrected(facts, finding) == is_corrected


@for_cases(
    ("rule_version", "codes", "end_reason"),
    {
        "an earlier rule": (RULE_VERSION - 1, [zombie_write.CODE], EndReason.RULE_CORRECTED),
        "the present rule": (RULE_VERSION, [zombie_write.CODE], None),
        "the detector has not run": (RULE_VERSION - 1, [], None),
    },
)
def test_only_the_proof_of_an_earlier_rule_is_withdrawn(night, rule_version, codes, end_reason):
    fault = test_proofs.make_fault("zombie_write/stale_coordinator")
    (first,) = follow(night(1, fault))
    proofs = [replace(proof, rule_version=rule_version) for proof in first.proofs]
    select = give_results(
        {UNUSUAL_TXNS: [OPERATOR_ABORT._replace(marker_offset=fault.first_offset)]}
    )
    select.findings = []
    memory = Memory(proofs, {fault.finding_id: "new"})
    (second,) = follow(replace(night(2), select=select), memory=memory, codes=codes)
    assert [finding.end_reason for finding in second.findings] == [end_reason]


def make_hang(end_reason=EndReason.REPAIRED, basis=Basis.LOST_COMMIT):
    finding = make_finding(PREPARE_STUCK, first_offset=10, end_reason=end_reason)
    return make_proof(finding, basis and ProvenOutcome(basis, last_offset=11, epoch=4))


@for_cases(
    ("hang", "changes", "reason"),
    {
        "a repaired hang": (make_hang(), {}, EndReason.REPAIRED),
        "it still hangs": (make_hang(end_reason=None), {}, None),
        "it had no outcome": (make_hang(basis=None), {}, None),
        "its marker is unknown": (make_hang(EndReason.OUTCOME_UNKNOWN), {}, None),
        "a wrong marker": (make_hang(EndReason.WRONG_MARKER), {}, EndReason.REPLACED),
        "wrong for some records": (
            make_hang(EndReason.WRONG_MARKER, Basis.PARTLY_LOST_COMMIT),
            {},
            None,
        ),
        "assumed to be wrong": (
            make_hang(EndReason.WRONG_MARKER, Basis.COMMITTED_ELSEWHERE),
            {},
            None,
        ),
        "one earlier record": (make_hang(), {"first_offset": 9}, None),
        "one later record": (make_hang(), {"last_offset": 12}, None),
        "another topic": (make_hang(), {"topic": "refunds"}, None),
        "another partition": (make_hang(), {"partition": 1}, None),
        "another producer": (make_hang(), {"producer_id": 8}, None),
        "a zombie": (make_hang(), {"code": AFTER_FENCE.code, "label": AFTER_FENCE.name}, None),
    },
)
def test_mixed_epochs_end_with_the_hang_of_the_same_records(hang, changes, reason):
    finding = make_finding(SHARED_MARKER, first_offset=10, last_offset=11)
    proof = make_proof(replace(finding, **changes))
    assert list(find_settled_epochs([proof], [hang])) == ([(proof, reason)] if reason else [])


HAS_RUN = {served_offset.CODE: None}


@for_cases(
    ("as_of_ms", "unmet_needs", "cuts", "repaired"),
    {
        "logs of the same time": (100, HAS_RUN, {}, {AHEAD.name}),
        "older logs": (99, HAS_RUN, {}, set()),
        "the detector was skipped": (100, {served_offset.CODE: "no answers"}, {}, set()),
        "the detector is unknown": (100, {}, {}, set()),
        "a list was cut": (100, HAS_RUN, {UNUSUAL_TXNS: []}, set()),
    },
)
def test_only_a_run_that_would_find_a_wrong_offset_ends_it(as_of_ms, unmet_needs, cuts, repaired):
    logs = SimpleNamespace(facts=replace(give_later_run(), cuts=cuts), as_of_ms=as_of_ms)
    assert find_repaired(logs, [make_proof(make_earlier())], unmet_needs) == repaired


def test_each_kind_of_proof_is_checked_by_its_own_rule(monkeypatch):
    wrong_offset = make_earlier()
    served_abort = make_finding(AFTER_FENCE, finding_id="served abort")
    other = make_finding(AFTER_FENCE, finding_id="other")
    monkeypatch.setattr(repairs, "is_served", lambda finding: finding is served_abort)
    monkeypatch.setattr(repairs, "_is_repaired", lambda logs, proof: proof.finding is other)
    monkeypatch.setattr(
        repairs.served_extent, "find_repaired", lambda facts, rows: {row.finding_id for row in rows}
    )
    findings = [wrong_offset, served_abort, other]
    logs = SimpleNamespace(facts=give_later_run(), as_of_ms=100)
    repaired = find_repaired(logs, map(make_proof, findings), HAS_RUN | {other.code: None})
    assert repaired == {finding.finding_id for finding in findings}


def test_the_proof_of_a_forgotten_offset_still_shows_which_records_were_read(night):
    (first,) = follow(night(1, replace(EITHER_END, severity=CRITICAL, certainty=PROVEN)))
    (proof,) = first.proofs
    (use,) = find_uses(proof.finding, COMPACTED)
    assert [span.effect for span in use.ranges] == [Effect.REPEATED, Effect.LOST]


RESTART = Step("Restart the application.")
WRONG = make_finding(AHEAD, group_id="billing", status="open")
OF_GROUP = make_finding(POSSIBLY_USED, group_id="billing", advice=Advice(RESTART))
OF_PRODUCER = make_finding(PREPARE_STUCK, advice=Advice(RESTART))


@for_cases(
    ("wrong", "other", "has_warning", "has_steps"),
    {
        "the same group": (WRONG, OF_GROUP, True, False),
        "the offset is repaired": (replace(WRONG, status="resolved"), OF_GROUP, False, True),
        "the offset is gone": (replace(WRONG, label=POSSIBLY_USED.name), OF_GROUP, False, True),
        "an ended finding": (WRONG, replace(OF_GROUP, end_reason=EndReason.REPAIRED), False, True),
        "a second wrong offset": (WRONG, replace(OF_GROUP, label=BEHIND.name), False, True),
        "the same producer": (WRONG, OF_PRODUCER, True, True),
        "another producer": (WRONG, replace(OF_PRODUCER, producer_id=8), False, True),
        "no producers": (
            replace(WRONG, producer_id=None),
            replace(OF_PRODUCER, producer_id=None),
            False,
            True,
        ),
    },
)
def test_which_advice_waits_for_a_wrong_offset(wrong, other, has_warning, has_steps):
    _, held = wait_for_wrong_offsets([wrong, other])
    assert (wrong.finding_id in str(held.advice)) == has_warning
    assert (RESTART in held.advice.paragraphs) == has_steps
