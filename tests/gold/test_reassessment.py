"""Stored findings follow the declaration of their group, and proofs of 1.3.0 get their assumptions."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pipeline.gold.findings import run_detector
from pipeline.gold.lifecycle import Memory
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.group_tool import GroupTool
from pipeline.settings.config import Config
from tests.gold import test_proofs
from tests.gold.test_proofs import make_fault, make_loss
from tests.support.following import follow

night = test_proofs.night


def declare(facts, group):
    return replace(facts, config=Config(applications=[{"group": group}]))


def make_group_fault(name, **fields):
    usual = {"severity": "major", "group_id": "g", "producer_id": None, "first_timestamp_ms": None}
    return make_fault(name, **usual | fields)


def store_as_earlier_release(facts):
    (result,) = follow(facts)
    proofs = [replace(proof, rule_version=1) for proof in result.proofs]
    return Memory(proofs, {proof.finding_id: "new" for proof in proofs})


def list_ratings(*nights, memory=None):
    results = follow(*nights, memory=memory)
    return [
        (row.status, row.certainty, *row.assumes) for result in results for row in result.findings
    ]


@pytest.mark.parametrize("name", ["consumer_history/skipped", "application_offsets/overtaken"])
def test_a_stored_skip_is_proven_while_its_group_is_declared(night, name):
    memory = store_as_earlier_release(declare(night(1, make_group_fault(name)), "other"))
    nights = [declare(night(2), group) for group in ("other", "other", "g", "other")]
    unproven = "open", "consistent_with", Assumption.COMMITS_ARE_POSITION
    assert list_ratings(*nights, memory=memory) == [
        unproven,
        unproven,
        ("open", "proven"),
        unproven,
    ]


@pytest.mark.parametrize(
    ("name", "assumption"),
    [
        ("consumer_history/skipped", Assumption.TIMESTAMP_IS_ARRIVAL),
        ("spark_checkpoint/beyond_end", Assumption.OFFSETS_PRECEDE_BATCH),
        ("streams_state/changelog_trimmed", Assumption.OLD_ENTRIES_ARE_NEEDED),
    ],
)
def test_an_old_proof_with_an_assumption_stays_open_until_a_run_proves_it(night, name, assumption):
    fault = make_group_fault(name, first_timestamp_ms=1, last_timestamp_ms=2)
    memory = store_as_earlier_release(night(1, fault))
    ratings = list_ratings(night(2), night(3), night(4, fault), night(5), memory=memory)
    assert ratings == [("open", "consistent_with", assumption)] * 2 + [("open", "proven")] * 2


def test_a_stored_skip_loses_its_reset_when_a_run_makes_it_unproven(night):
    reset = GroupTool("g", None).restore_offset("orders", 0, 5)
    advice = Advice(Step("Stop the consumers."), Step("Move the group back:"), reset)
    skip = make_group_fault("consumer_history/skipped", advice=advice)
    results = follow(
        declare(night(1, skip), "g"), declare(night(2), "g"), declare(night(3), "other")
    )
    _, (proven,), (unproven,) = (result.findings for result in results)
    assert (proven.certainty, proven.advice.commands) == ("proven", [reset.command])
    assert (unproven.certainty, unproven.advice.commands) == ("consistent_with", [])
    assert unproven.advice.paragraphs[0] == advice.paragraphs[0]
    assert Assumption.COMMITS_ARE_POSITION.value.how_to_settle in str(unproven.advice)


def add_retry_topic(facts):
    edges = [
        SimpleNamespace(copy=0, group_id="g", role="output", topic="retries"),
        SimpleNamespace(copy=0, group_id="retrier", role="input", topic="retries"),
        SimpleNamespace(copy=0, group_id="retrier", role="output", topic="orders"),
    ]

    def select(query, **_):
        return iter(edges if query.needs == ("group_topic",) else ())

    select.findings = facts.select.findings
    return replace(facts, select=select)


def test_an_old_loss_stays_proven_unless_the_group_has_a_retry_topic(night):
    memory = store_as_earlier_release(night(1, make_loss(9)))
    assert list_ratings(night(2), memory=memory) == [("open", "proven")]
    unproven = "open", "consistent_with", Assumption.OUTPUT_FOLLOWS_INPUT
    assert list_ratings(add_retry_topic(night(2)), night(3), memory=memory) == [unproven] * 2


def test_a_new_proof_does_not_add_to_an_old_count_that_may_be_false(night):
    memory = store_as_earlier_release(night(1, make_loss(9)))
    nights = map(add_retry_topic, [night(2, make_loss(1)), night(3)])
    (loss,) = follow(*nights, memory=memory)[-1].findings
    assert (loss.certainty, loss.extent) == ("proven", 1)


@pytest.mark.parametrize(
    ("name", "assumption"),
    [
        ("hanging_transaction/snapshot_only", Assumption.TRANSACTION_HANGS),
        ("lso_pinned/pinned", Assumption.NO_UNREAD_MARKER),
        ("marker_audit/torn", Assumption.COMMIT_INCLUDED_RECORDS),
        ("slow_transaction/long_running", Assumption.NO_CLOCK_JUMP),
        ("sequence_gap/lost", Assumption.SEQUENCES_BEGAN_IN_LOG),
        ("content_duplicate/resent", Assumption.NO_INTENDED_REPEAT),
        ("replica_divergence/missed_marker", Assumption.REPLICA_MISSED_MARKER),
        ("replica_divergence/records_on_one_replica", Assumption.COPY_HAS_WHOLE_REPLICA),
    ],
)
def test_an_unproven_finding_about_brokers_does_not_last_like_a_proof(night, name, assumption):
    """Release 1.4.0 stored the same finding without its assumption."""
    fault = make_fault(name, assumes=[assumption])
    fault = fault.apply_assumptions(get_class(fault).certainty, "")
    results = follow(night(1, replace(fault, assumes=())), night(2, fault))
    proofs = [proof for result in results for proof in result.proofs]
    assert [(proof.is_lasting, *proof.finding.assumes) for proof in proofs] == [
        (False,),
        (False, assumption),
    ]


@pytest.mark.parametrize("assumes", [(), (Assumption.REPLICA_MISSED_MARKER,)])
def test_a_stored_finding_stays_unproven_if_its_detector_repeats_it(night, assumes):
    stored = make_fault(
        "replica_divergence/missed_marker", certainty="consistent_with", assumes=assumes
    )
    detector = get_detector(stored.code)._replace(find=lambda facts: [stored])
    assert list(run_detector(detector, night(1))) == [stored]


def test_a_run_without_settings_takes_no_proof_from_a_skip(night):
    skip = make_group_fault("consumer_history/skipped")
    ratings = list_ratings(declare(night(1, skip), "g"), night(2, ratio=None))
    assert ratings == [("new", "proven"), ("open", "proven")]


def test_a_run_without_settings_cannot_check_an_overtaken_group(night):
    proven = make_group_fault("application_offsets/overtaken")
    undeclared = night(2, proven.add_assumptions(Assumption.COMMITS_ARE_POSITION), ratio=None)
    *_, later = follow(night(1, proven), undeclared, undeclared)
    assert [(row.status, row.certainty) for row in later.findings] == [("not_seen", "proven")]
    assert list(later.unchecked) == [proven.finding_id]
