"""The rules about proofs that need no query. The detectors' findings are given."""

from dataclasses import replace
from itertools import product

import pytest

from pipeline.applications.by_count.classes import OVERTAKEN
from pipeline.applications.by_position import spark_checkpoint
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.fetch_notes import Failure, FetchNotes
from pipeline.bronze.inputs.manifest import Manifest
from pipeline.bronze.inputs.plan import build_plan
from pipeline.detect.common.detector import FindingClass
from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs import repairs
from pipeline.gold.registry.detectors import BY_CODE, DETECTORS, MODULES
from pipeline.model.finding import Evidence, Finding
from pipeline.replay.cluster_history import ClusterHistory, Topic
from pipeline.replay.log_coverage import Coverage, Tolerances
from pipeline.replay.markers.outcome import Basis, RecordOutcome, combine_outcomes
from pipeline.run.stages import finding_passes
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.visit_file import Visit
from tests.support import builders
from tests.support.following import follow
from tests.support.log_layout import LogDir
from tests.support.stored_output import make_finding


@pytest.fixture
def night(tmp_path, monkeypatch):
    """Makes the facts of a run at some time, in which the detectors find the given findings."""
    log = LogDir(tmp_path)
    log.segment("orders", 0, [builders.batch(0, 100)])
    plan = build_plan([str(log.finish())])
    (folder,) = plan.replicas
    monkeypatch.setattr(finding_passes, "detect", lambda facts, *_: facts.select.findings)

    def make(time_ms, *findings, ratio=1, **fields):
        def select(*_, **__):
            return iter(())

        select.findings = list(findings)
        replica = ReplicaFacts(**dict.fromkeys(ReplicaFacts._fields))._replace(
            replica_id=folder.replica_id, copy=0, topic="orders", partition=0, broker_id=1, is_replayed=True,
            log_dir=folder.log_dir_path, history_start_offset=0, log_end_offset=100, max_leader_epoch=0,
            read_until_ms=time_ms,
        )._replace(**fields)  # fmt: skip
        declared = [{"group": "g", "outputs": "orders", "outputs_per_input": ratio}] * bool(ratio)
        segment = Segment(1, folder.replica_id, "", 0, first_offset=0, last_offset=99)
        coverage = Coverage({}, {}, {}, Tolerances())
        return Facts(
            plan, Config(applications=declared), [replica], [segment], [], {}, coverage, {}, select
        )

    return make


def make_fault(name, **fields):
    code, label = name.split("/")
    return replace(
        make_finding(),
        **{"code": code, "label": label, "finding_id": label, "first_offset": 5, "last_offset": 5}
        | fields,
    )


def make_loss(count=2, since_ms=1, offset=10, label="missing_output"):
    return make_fault(
        f"declared_application/{label}", severity="major", group_id="g", partition=None, producer_id=None,
        first_offset=None, record_count=count, extent=count, first_timestamp_ms=since_ms,
        last_timestamp_ms=since_ms + 10, evidence=(Evidence(1, None, None, offset, ""),),
    )  # fmt: skip


def list_states(*nights, memory=None):
    return {
        row.label: row.end_reason or row.status
        for row in follow(*nights, memory=memory)[-1].findings
    }


@pytest.mark.parametrize(
    ("later", "extent"),
    [
        (make_loss(), 2),
        (make_loss(offset=20), 2),
        (make_loss(1, since_ms=5), 2),
        (make_loss(1, offset=5), 2),
        (make_loss(3, offset=20), 3),
        (make_loss(2, since_ms=5, offset=20), 3),
        (make_loss(1, since_ms=50, offset=20), 3),
        (make_loss(4, since_ms=50, offset=20), 6),
        (make_loss(0, since_ms=50, label="counted"), 2),
    ],
)
def test_the_extent_grows_only_with_new_damage(night, later, extent):
    for result in follow(night(1, make_loss()), night(2, later), night(3, later), night(4))[1:]:
        assert [(row.status, row.extent) for row in result.findings] == [("open", extent)]


@pytest.mark.parametrize(
    ("changes", "state"),
    [
        ({"ratio": 2}, "declaration_changed"),
        ({"ratio": None}, "not_seen"),
        ({"listed_start_offset": 99}, "open"),
        ({"listed_start_offset": 100}, "open"),
    ],
)
def test_a_loss_lasts_as_long_as_its_declaration_whatever_retention_deletes(night, changes, state):
    grown = night(2, make_loss(), log_end_offset=200)
    assert list_states(night(1, make_loss()), grown, night(3, **changes)) == {
        "missing_output": state
    }


@pytest.mark.parametrize("certainty", ["proven", "consistent_with"])
def test_each_run_without_the_declaration_says_that_it_cannot_check_the_loss(night, certainty):
    loss = replace(make_loss(), certainty=certainty)
    _, *undeclared, declared = follow(
        night(1, loss), night(2, ratio=None), night(3, ratio=None), night(4, loss)
    )
    for result in undeclared:
        assert "--conf" in result.unchecked[loss.finding_id]
    assert [row.status for row in declared.findings] == ["open"]
    assert not declared.unchecked


def test_a_corrected_rule_ends_its_finding_without_the_old_advice(night):
    (first,) = follow(night(1, make_loss(9)))
    memory = Memory([replace(proof, rule_version=0) for proof in first.proofs])
    (ended,) = follow(night(2), memory=memory)[0].findings
    assert (ended.status, ended.end_reason) == ("ended", "rule_corrected")
    assert str(make_loss().advice) not in str(ended.advice)
    assert [row.extent for row in follow(night(2, make_loss()), memory=memory)[0].findings] == [2]


@pytest.mark.parametrize(
    ("before", "now", "offset", "states"),
    [
        ("torn", "wrong_outcome", 5, {"torn": "open"}),
        ("duplicate", "unexpected", 5, {"duplicate": "open"}),
        ("torn", "wrong_outcome", 6, {"torn": "open", "wrong_outcome": "new"}),
        ("wrong_outcome", "torn", 5, {"wrong_outcome": "replaced", "torn": "new"}),
    ],
)
def test_the_more_exact_class_of_a_marker_stays(night, before, now, offset, states):
    later = make_fault(f"marker_audit/{now}", first_offset=offset)
    assert list_states(night(1, make_fault(f"marker_audit/{before}")), night(2, later)) == states


@pytest.mark.parametrize(
    "changes", [{"finding_id": "other", "transactional_id": None}, {"certainty": "consistent_with"}]
)
def test_a_run_that_knows_less_keeps_the_id_and_the_certainty(night, changes):
    fault = make_fault("marker_audit/torn")
    (finding,) = follow(night(1, fault), night(2, replace(fault, **changes)))[1].findings
    assert (finding.finding_id, finding.certainty, finding.status) == ("torn", "proven", "open")


@pytest.mark.parametrize(
    ("time_ms", "changes", "state"),
    [
        (6, {}, "repaired"),
        (4, {}, "open"),
        (6, {"is_damaged": True}, "open"),
        (6, {"broker_id": 2}, "not_seen"),
    ],
)
def test_only_a_later_copy_of_the_same_file_shows_a_repair(night, time_ms, changes, state):
    fault = make_fault("damaged_log/crc", evidence=(Evidence(1, "file", 0, 5, ""),))
    assert list_states(night(5, fault), night(time_ms, **changes)) == {"crc": state}


def test_a_run_without_the_store_keeps_its_finding_but_not_its_steps(night):
    fault = replace(make_loss(label="store_differs"), code="streams_state")
    (finding,) = follow(night(1, fault), night(2, listed_start_offset=100))[1].findings
    assert finding.status == "open"
    assert "--state-dir" in str(finding.advice)


def test_a_suspicion_that_a_night_has_dropped_does_not_return(night, monkeypatch):
    monkeypatch.setattr(repairs, "is_out_of_sight", lambda logs, _: logs.as_of_ms == 3)
    first = night(1, make_fault("write_outside_transaction/swallowed", certainty="suspicion"))
    assert list_states(first, night(3)) == {"swallowed": "open"}
    assert list_states(first, night(2), night(3)) == {"swallowed": "not_seen"}


def list_states_without_topic(night, **plan):
    first = night(5, make_fault("duplicate_batch/exact"))
    return list_states(first, replace(night(0), replicas=[], plan=replace(first.plan, **plan)))


@pytest.mark.parametrize(
    ("until_ms", "deleted_ms", "state"),
    [(9, 8, "topic_deleted"), (9, None, "not_seen"), (4, 3, "not_seen")],
)
def test_the_metadata_log_shows_a_deleted_topic(night, until_ms, deleted_ms, state):
    history = ClusterHistory(until_ms, topics=[Topic(0, 0, False, "orders", "id", 1, deleted_ms)])
    assert list_states_without_topic(night, histories={0: history}) == {"exact": state}


@pytest.mark.parametrize(
    ("time_ms", "notes", "visit", "state"),
    [
        (9, {}, {}, "topic_deleted"),
        (4, {}, {}, "not_seen"),
        (9, {"topics": "pay*"}, {}, "not_seen"),
        (9, {"partition_counts": {"orders": 1}}, {}, "not_seen"),
        (9, {"failures": [Failure(topic="orders", partition=None, cause="")]}, {}, "not_seen"),
        (9, {}, {"doubts": ("ACLs hide orders and orders-2",)}, "not_seen"),
        (9, {}, {"may_miss_denied_topics": True}, "not_seen"),
    ],
)
def test_a_fetch_shows_a_deleted_topic_only_if_nothing_was_hidden(
    night, time_ms, notes, visit, state
):
    manifest = Manifest.model_construct(started_ms=time_ms, fetch=FetchNotes(**notes))
    disk = replace(night(0).plan.log_dirs[0], manifest=manifest, visit=Visit("c", **visit))
    assert list_states_without_topic(night, log_dirs=(disk,)) == {"exact": state}


def test_memory_never_makes_an_abort_easier():
    stored = [basis for basis in Basis if basis.points_to_commit or basis.outcome != "unknown"]
    for earlier, present, is_same in product(stored, Basis, (False, True)):
        result = combine_outcomes(earlier, present, has_same_batches=is_same)
        if present.points_to_commit or earlier in (Basis.LOST_COMMIT, Basis.PARTLY_LOST_COMMIT):
            assert result.points_to_commit
        if result.outcome is RecordOutcome.NOT_COMMITTED:
            assert result is present or (result is earlier and is_same)
        if {earlier.outcome, present.outcome} == {"committed", "not_committed"}:
            assert result is Basis.CONTRADICTED


def test_each_declared_class_is_listed_by_its_detector():
    for detector in DETECTORS:
        assert {entry.code for entry in detector.classes} == {detector.code}
        for value in vars(MODULES[detector.code]).values():
            if isinstance(value, FindingClass):
                assert value in BY_CODE[value.code].classes


def test_classes_of_the_same_name_are_told_apart():
    finding = Finding(code="spark_checkpoint", label="overtaken", title="", explanation="")
    assert finding.is_of(OVERTAKEN, spark_checkpoint.OVERTAKEN)
    assert not finding.is_of(OVERTAKEN, spark_checkpoint.RECREATED)
