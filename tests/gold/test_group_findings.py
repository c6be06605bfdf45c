"""How long the findings of a group last. The detectors' findings are given."""

from dataclasses import replace

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind, make_doubt, select_for_groups
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.plan import build_plan
from pipeline.gold.lifecycle import Memory
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Place
from pipeline.replay.log_coverage import Coverage, Tolerances
from pipeline.run.stages import finding_passes
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from tests.gold.test_proofs import list_states, make_fault
from tests.support import builders, following
from tests.support.following import follow
from tests.support.log_layout import LogDir


@pytest.fixture
def night(tmp_path, monkeypatch):
    """Makes the facts of a run. `orders` holds the 100 offsets from `start`."""
    log = LogDir(tmp_path)
    for topic in ("orders", OFFSETS_TOPIC):
        log.segment(topic, 0, [builders.batch(0, 100)])
    plan = build_plan([str(log.finish())])
    monkeypatch.setattr(finding_passes, "detect", lambda facts, *_: facts.select.findings)
    codes = ("application_offsets", "consumer_history")
    monkeypatch.setattr(following, "find_unmet_needs", lambda _: dict.fromkeys(codes))

    def make(*findings, start=0, is_compacted=False, topics=None):
        def select(*_, **__):
            return iter(())

        select.findings = list(findings)
        bounds = {OFFSETS_TOPIC: {"history_start_offset": 90 * is_compacted, "log_end_offset": 100}}
        if topics is None:
            bounds["orders"] = {
                "history_start_offset": start,
                "listed_start_offset": start,
                "log_end_offset": start + 100,
            }
        replicas = [
            ReplicaFacts(**dict.fromkeys(ReplicaFacts._fields))._replace(
                replica_id=folder.replica_id, copy=0, topic=folder.topic, partition=0, broker_id=1,
                is_replayed=True, log_dir=folder.log_dir_path, max_leader_epoch=0, read_until_ms=1,
                **bounds[folder.topic],
            )
            for folder in plan.replicas
            if folder.topic in bounds
        ]  # fmt: skip
        segments = [
            Segment(number, row.replica_id, "", 0, first_offset=0, last_offset=99)
            for number, row in enumerate(replicas)
        ]
        config = Config(selection={"topics": topics}, applications=[{"group": "g"}])
        coverage = Coverage({}, {}, {}, Tolerances())
        return Facts(plan, config, replicas, segments, [], {}, coverage, {}, select)

    return make


def make_damage(name, first=10, last=19, **fields):
    defaults = {
        "group_id": "g", "producer_id": None, "first_offset": None, "partition": None, "severity": "minor",
        "places": [Place(OFFSETS_TOPIC, 0, 5, "commit")],
        "ranges": [AffectedRange.from_offsets("orders", 0, first, last, Effect.LOST)],
    }  # fmt: skip
    return make_fault(name, **defaults | fields)


LOSS = make_damage("application_offsets/short_at_restart", certainty="suspicion")
OVERTAKEN = make_damage("application_offsets/overtaken", record_count=10, extent=10)
SKIP = make_damage("consumer_history/skipped", severity="major", partition=0, first_offset=10)


@pytest.mark.parametrize(
    ("later", "state"),
    [
        ({}, "not_found_again"),
        ({"is_compacted": True}, "open"),
        ({"is_compacted": True, "start": 19}, "open"),
        ({"is_compacted": True, "start": 20}, "records_gone"),
        ({"is_compacted": True, "topics": "other"}, "not_seen"),
    ],
)
def test_an_unproven_loss_outlasts_its_commits(night, later, state):
    assert list_states(night(LOSS), night(**later)) == {LOSS.label: state}


def test_so_does_one_that_an_earlier_release_tied_to_its_commit(night):
    (proof,) = follow(night(LOSS))[0].proofs
    stored = replace(proof, records=proof.records[:1], rule_version=1)
    memory = Memory([stored], {proof.finding_id: "new"})
    assert list_states(night(is_compacted=True), memory=memory) == {LOSS.label: "open"}


def test_a_night_with_other_topics_changes_nothing(night):
    partial = night(SKIP, is_compacted=True, topics="other")
    states = list_states(night(LOSS, OVERTAKEN), partial, night(is_compacted=True))
    assert states == {LOSS.label: "open", OVERTAKEN.label: "open"}


def test_an_ended_finding_stays_ended(night):
    nights = [night(OVERTAKEN, SKIP), night(OVERTAKEN, start=100)]
    assert list_states(*nights)[SKIP.label] == "records_gone"
    nights += [night(OVERTAKEN, start=100), night(OVERTAKEN, SKIP, start=100)]
    assert list_states(*nights) == {OVERTAKEN.label: "open"}
    quiet = [night(start=200, is_compacted=True)] * 2
    assert follow(*nights, *quiet)[-1].proofs == []


def test_new_damage_under_an_ended_id_is_reported(night):
    later = make_damage("application_offsets/short_at_restart", 50, 59, certainty="suspicion")
    logs = {"start": 20, "is_compacted": True}
    assert list_states(night(LOSS), night(**logs), night(later, **logs)) == {LOSS.label: "new"}


@pytest.mark.parametrize(("start", "state"), [(19, "open"), (20, "records_gone")])
def test_a_stored_proof_without_records_can_end(night, start, state):
    (proof,) = follow(night(SKIP))[0].proofs
    memory = Memory([replace(proof, records=(), rule_version=1)], {proof.finding_id: "not_seen"})
    assert list_states(night(start=start), memory=memory) == {SKIP.label: state}


def test_a_partition_that_has_caught_up_is_no_longer_stuck(night):
    stuck = make_damage("consumer_history/stuck_partition", certainty="consistent_with")
    assert list_states(night(stuck), night()) == {stuck.label: "not_found_again"}


def test_input_that_is_deleted_in_two_nights_has_one_count(night):
    later = make_damage("application_offsets/overtaken", 40, 46, record_count=7, extent=7)
    nights = [night(OVERTAKEN, start=20), night(later, start=47), night(later, start=47)]
    for result in follow(*nights)[1:]:
        (finding,) = result.findings
        assert sum(span.offset_count for span in finding.ranges) == finding.record_count == 17
        assert finding.title.startswith("17 ")


def test_a_group_is_not_held_up_by_gaps_in_other_topics():
    gaps = [make_doubt(DoubtKind.RETENTION_GAP, "", topic, 0) for topic in ("orders", "clicks")]
    assert select_for_groups(gaps, "mailer", ["orders"]) == gaps[:1]
    assert select_for_groups(gaps, "mailer", []) == gaps
    assert select_for_groups(gaps, None, ["orders"]) == gaps


def test_an_ended_skip_does_not_come_back_as_a_possible_one(night):
    lesser = replace(SKIP, label="possible_skip", finding_id="lesser", severity="info", ranges=())
    nights = [night(SKIP, lesser), *[night(lesser, start=100)] * 3]
    assert list_states(*nights[:2]) == {SKIP.label: "records_gone"}
    assert list_states(*nights) == {}
