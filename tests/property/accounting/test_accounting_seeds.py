"""The seeds of CI cover the simulation, and each law refuses an audit that is wrong in its way."""

from collections import Counter
from dataclasses import replace

import pytest

from pipeline.model.finding import MAJOR, PROVEN, Finding
from tests.property.accounting import laws
from tests.property.accounting.cluster import MAX_ASKED_SYSTEMS, Cluster, Night
from tests.property.accounting.plans import MODES, Fault, Hardship, Style, draw_plan
from tests.property.accounting.seeds import CI_NIGHT_COUNT, CI_SEEDS, divide, divide_fresh
from tests.property.accounting.verdicts import Verdict

PLANS = list(map(draw_plan, CI_SEEDS))
CAN_HIDE_A_FAULT = {
    Hardship.RETENTION,
    Hardship.SHORT_RETENTION,
    Hardship.QUIET_PARTITION,
    Hardship.COMPACTED_INPUT,
    Hardship.COMPACTED_OUTPUT,
    Hardship.SHORT_TEST,
    Hardship.FOREIGN_TRANSACTION,
    Hardship.LATE_RELAY,
    Hardship.TIMES_AHEAD,
    Hardship.TIMES_BEHIND,
    Hardship.PACKED_TIMES,
    Hardship.STOPPED_EXPORT,
    Hardship.REPEATED_IDS,
    Hardship.RECREATED_TABLE,
    Hardship.RELAY_REPEATS,
    Hardship.EXPIRING_STALL,
}
CAN_CAUSE_AN_ALARM = {
    Hardship.RETENTION,
    Hardship.COMPACTED_OUTPUT,
    Hardship.PURGED_OUTBOX,
    Hardship.OTHER_WRITERS,
    Hardship.BACKLOG,
    Hardship.OLD_ROWS,
    Hardship.LATE_READER,
    Hardship.BUFFERED_OUTPUT,
}
CAN_END_A_FINDING = {
    Hardship.RETENTION,
    Hardship.RENAMED_FILE,
    Hardship.MOVED_TABLE,
    Hardship.DAMAGED_MARKER,
}


@pytest.fixture(scope="module")
def unaudited(tmp_path_factory):
    """The trials of CI, each with the truths of its nights."""
    pairs = []
    for seeds in divide(CI_SEEDS):
        cluster = Cluster(list(map(draw_plan, seeds)), tmp_path_factory.mktemp("unaudited"))
        pairs += zip(cluster.trials, zip(*map(cluster.live, range(CI_NIGHT_COUNT))), strict=True)
    return pairs


def say(lost_count=0, **counts):
    """Returns the verdict of an audit that proves so many lost records."""
    loss = Finding(
        label="lost",
        title="",
        explanation="",
        code="delivery",
        severity=MAJOR,
        certainty=PROVEN,
        status="open",
    )
    findings = [replace(loss, record_count=lost_count)] if lost_count else []
    return Verdict(findings, [], Counter(lost=lost_count, **counts))


def find_refusals(unaudited, law, audit):
    """Returns the hardships of the seeds in which a law refuses an audit, which is a function of night and truth."""
    hardships = set()
    for trial, truths in unaudited:
        nights = [Night(truth, audit(number, truth)) for number, truth in enumerate(truths)]
        if any(law(trial._replace(nights=nights))):
            hardships |= trial.plan.hardships
    return hardships


def test_ci_has_each_hardship_style_and_fault():
    assert {hardship for plan in PLANS for hardship in plan.hardships} == set(Hardship)
    assert {plan.styles[0] for plan in PLANS} == set(Style)
    assert {plan.fault for plan in PLANS if plan.fault_day < CI_NIGHT_COUNT} == set(Fault)


def test_ci_has_both_sides_of_each_mode_and_asks_about_records():
    assert all(len(set(values)) == 2 for values in zip(*(plan.mode for plan in PLANS)))
    assert min(map(len, divide(CI_SEEDS))) <= MAX_ASKED_SYSTEMS


def test_a_fresh_set_has_each_seed_once_and_each_mode_and_hardship():
    seeds = [seed for cluster in divide_fresh(5_000, 1_000) for seed in cluster]
    plans = list(map(draw_plan, seeds))
    assert sorted(seeds) == list(range(5_000, 6_000))
    assert {plan.mode for plan in plans} == set(MODES)
    assert {hardship for plan in plans for hardship in plan.hardships} == set(Hardship)


@pytest.mark.parametrize(
    ("law", "audit", "hardships"),
    [
        (laws.a_pass_hides_no_loss, lambda *_: say(), CAN_HIDE_A_FAULT),
        (laws.a_proof_is_true, lambda _, truth: say(truth.ever_lost_count + 1), set(Hardship)),
        (laws.a_healthy_system_passes, lambda *_: say(1), CAN_CAUSE_AN_ALARM),
        (
            laws.only_a_repair_ends_a_finding,
            lambda night, truth: say(0 if night else truth.lost_count),
            CAN_END_A_FINDING,
        ),
        (
            laws.all_answers_agree,
            lambda _, truth: say(input_arrived=truth.arrived_count + 1),
            {Hardship.DAMAGED_MARKER},
        ),
    ],
    ids=["always passes", "exaggerates", "always fails", "forgets", "counts too many"],
)
def test_a_law_refuses_a_wrong_audit_in_spite_of_each_hardship(unaudited, law, audit, hardships):
    assert hardships - find_refusals(unaudited, law, audit) == set()


def test_the_truth_demands_no_loss_that_is_none(unaudited):
    for trial, truths in unaudited:
        for truth in truths:
            assert max(truth.inexcusable_count, truth.unkept_count) <= truth.lost_count, trial.plan
