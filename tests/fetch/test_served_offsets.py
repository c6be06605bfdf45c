"""`served_offset`, from the coordinator's answers to the end of its findings."""

import uuid
from dataclasses import replace

import pytest

from pipeline.bronze.cluster.messages import Refusal
from pipeline.bronze.inputs.plan import build_plan
from pipeline.detect import served_offset
from pipeline.detect.served_offsets.comparison import count_uncompared_offsets
from pipeline.detect.served_offsets.coordinators import count_unasked_logs
from pipeline.gold.held_advice import wait_for_wrong_offsets
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.report.causes import find_effects
from pipeline.settings.config import Config
from tests.fetch.coordinator import ORDERS, UNSTABLE, Coordinated
from tests.fetch.served import Log
from tests.support import builders, harness
from tests.support.following import follow
from tests.support.shared_fixtures import shared_fixture

ODD_NAME = "a\x1b[2J'; ü $(x)\n"


def read(cluster, folder, config=None):
    cluster.fetch_into(folder)
    return harness.read(folder, config)


def detect(*audits):
    return [result.findings for result in follow(*audits, codes={served_offset.CODE})]


def list_ranges(finding):
    return [(span.first_offset, span.last_offset, span.record_count) for span in finding.ranges]


def two_commits_lost(cluster):
    cluster.transact(80)
    cluster.serve(70)


def abort_applied(cluster):
    cluster.transact(80)
    cluster.abort(85)
    cluster.serve(85)


def commit_dropped(cluster):
    cluster.abort(80)
    cluster.transact(80)
    cluster.serve(75)


def one_commit_lost(cluster):
    cluster.serve(70)


def plain_commit_lost_on_kafka_4(cluster):
    cluster.transaction_version = 2
    cluster.write_commit(80)


def invented(cluster):
    cluster.abort(85)
    cluster.serve(90)


def offset_forgotten(cluster):
    cluster.serve(None)


def group_forgotten(cluster):
    cluster.memory.clear()


def make_hole(cluster):
    cluster.write_other_group()
    cluster.clean(cluster.log.end - 1)


def dropped_in_busy_compacted_log(cluster):
    commit_dropped(cluster)
    make_hole(cluster)
    cluster.after_answer = dict.fromkeys((1, 2, 3), cluster.write_other_group)


def forgotten_in_compacted_log(cluster):
    make_hole(cluster)
    cluster.serve(None)


@shared_fixture
def outcome(root, story):
    cluster = Coordinated()
    story(cluster)
    audit = read(cluster, root)
    return detect(audit)[0], count_unasked_logs(audit) + count_uncompared_offsets(audit)


EITHER_END = [(0, 74, None), (75, 99, None)]


@pytest.mark.parametrize(
    ("story", "label", "ranges", "is_race"),
    [
        (two_commits_lost, "behind", [(70, 79, 10)], True),
        (abort_applied, "ahead", [(80, 84, 5)], True),
        (commit_dropped, "behind", [(75, 79, 5)], True),
        (dropped_in_busy_compacted_log, "behind", [(75, 79, 5)], True),
        (one_commit_lost, "behind", [(70, 74, 5)], False),
        (plain_commit_lost_on_kafka_4, "behind", [(75, 79, 5)], False),
        (invented, "ahead", [(75, 89, 15)], False),
        (offset_forgotten, "forgotten", EITHER_END, False),
        (group_forgotten, "forgotten", EITHER_END, False),
        (forgotten_in_compacted_log, "forgotten", EITHER_END, False),
    ],
)
def test_a_lasting_difference_is_proven_with_its_records(outcome, label, ranges, is_race):
    (finding,), _ = outcome
    assert (finding.label, finding.severity, finding.certainty) == (label, "critical", "proven")
    assert list_ranges(finding) == ranges
    assert {span.effect for span in finding.ranges} == {"at_risk"}
    assert ("KAFKA-17507" in str(finding.advice)) == is_race


def healthy(cluster):
    cluster.abort(80)


def commit_between_answers(cluster):
    cluster.after_answer[1] = lambda: cluster.transact(80)


def commit_after_answers(cluster):
    cluster.after_answer[2] = lambda: cluster.commit(80)


def marker_after_answers(cluster):
    cluster.begin(80)
    cluster.after_answer[2] = cluster.end


def applied_late(cluster):
    cluster.serve(70)
    cluster.after_answer[1] = lambda: cluster.serve(75)


def unstable(cluster):
    cluster.serve(UNSTABLE)


def not_replicated(cluster):
    """The new coordinator answers with a commit that the fetch cannot read yet."""
    cluster.serve(80)
    list_offsets = cluster.list_offsets

    def list_with_tail(*arguments, any_replica=False, **options):
        ends = list_offsets(*arguments, **options)
        return {key: end._replace(offset=end.offset + any_replica) for key, end in ends.items()}

    cluster.list_offsets = list_with_tail


def moved(cluster):
    cluster.serve(None)
    cluster.after_answer[2] = lambda: cluster.reload(75)


def loading(cluster):
    cluster.memory["billing"] = Refusal("COORDINATOR_LOAD_IN_PROGRESS", True)


def not_loading_yet(cluster):
    cluster.memory.clear()
    cluster.refusal = Refusal("NOT_COORDINATOR", True)


def expired(cluster):
    cluster.commit(None)


def expiring(cluster):
    """The old coordinator forgets an offset before it writes the tombstone."""
    cluster.serve(None)
    cluster.after_answer[2] = lambda: cluster.commit(None)


def given_up(cluster):
    cluster.commit(-1)


def topic_deleted(cluster):
    del cluster[ORDERS]
    cluster.serve(None)


def topic_created_again(cluster):
    cluster[ORDERS] = Log(topic_id=uuid.uuid4()).append(builders.batch(0, 10))
    cluster.serve(None)


def topic_hidden(cluster):
    topic_deleted(cluster)
    cluster.hidden_topics = {ORDERS.topic}


def cleaned_during_fetch(cluster):
    """The fetch has read the commit of 75. The cleaner has removed that of 80, because the group went on."""
    cluster.transact(80)
    cluster.clean(cluster.log.end - 2)
    cluster.before_fetch = lambda *_: cluster.transact(85)


def repeated_and_cleaned_during_fetch(cluster):
    cluster.commit(80)
    cluster.clean(cluster.log.end - 1)
    cluster.before_fetch = lambda *_: cluster.commit(80)


def group_denied(cluster):
    cluster.deny_group()


def group_hidden(cluster):
    cluster.memory.clear()
    cluster.list_acl_patterns = lambda _: Refusal("CLUSTER_AUTHORIZATION_FAILED", False)


@pytest.mark.parametrize(
    "story", [healthy, expired, expiring, given_up, topic_deleted, topic_hidden]
)
def test_a_correct_coordinator_is_quiet(outcome):
    assert outcome == ([], 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    "story",
    [
        commit_between_answers,
        commit_after_answers,
        marker_after_answers,
        applied_late,
        unstable,
        not_replicated,
        moved,
        loading,
        not_loading_yet,
        topic_created_again,
        cleaned_during_fetch,
        repeated_and_cleaned_during_fetch,
        group_denied,
        group_hidden,
    ],
)
def test_answers_that_prove_nothing_are_not_checked(outcome):
    assert outcome == ([], 1)


def replication_timed_out(cluster):
    cluster.write_commit(80)


@pytest.mark.parametrize("story", [replication_timed_out])
def test_a_plain_commit_that_may_have_timed_out_gives_no_proof(outcome):
    (finding,), _ = outcome
    assert (finding.assumes, finding.certainty) == (
        (Assumption.COMMIT_WAS_CONFIRMED,),
        "consistent_with",
    )


@shared_fixture
def on_kafka_4(root, story):
    cluster = Coordinated()
    story(cluster)
    return detect(read(cluster, root, Config(kafka_version="4.1.0")))[0]


@pytest.mark.slow
@pytest.mark.parametrize("story", [replication_timed_out, commit_dropped])
def test_the_new_coordinator_is_held_to_every_commit_and_has_no_race(on_kafka_4):
    (finding,) = on_kafka_4
    assert finding.certainty == "proven"
    assert "KAFKA-17507" not in str(finding.advice)


def tombstone_compacted(cluster):
    cluster.commit(None)
    cluster.clean(0)


@shared_fixture
def after_second_fetch(root, story):
    cluster = Coordinated()
    make_hole(cluster)
    cluster.fetch_into(root)
    story(cluster)
    return detect(read(cluster, root))[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("story", "certainties"), [(tombstone_compacted, []), (offset_forgotten, ["consistent_with"])]
)
def test_a_commit_that_only_an_earlier_fetch_saw_proves_no_forgotten_offset(
    after_second_fetch, certainties
):
    assert [finding.certainty for finding in after_second_fetch] == certainties


@shared_fixture
def after_aborted_first_commit(root):
    cluster = Coordinated(offsets=())
    cluster.abort(5)
    cluster.serve(5)
    return detect(read(cluster, root))[0]


@pytest.mark.slow
def test_an_aborted_offset_must_not_be_served_to_a_group_without_one(after_aborted_first_commit):
    (finding,) = after_aborted_first_commit
    assert (finding.label, list_ranges(finding)) == ("ahead", [(0, 4, None)])


@shared_fixture
def redacted(root):
    cluster = Coordinated()
    commit_dropped(cluster)
    cluster.fetch_into(root)
    audit = harness.prepare(*harness.decode(root, Pseudonyms(bytes(32), None, [])))
    return detect(audit)[0], audit.plan.log_dirs


@pytest.mark.slow
def test_redacted_answers_are_compared(redacted):
    (finding,), log_dirs = redacted
    assert finding.label == "behind"
    assert "billing" not in repr((finding, log_dirs))


@shared_fixture
def later_nights(root, fault, events):
    """Returns the findings of the two runs after the one that found the fault."""
    cluster = Coordinated(ODD_NAME)
    fault(cluster)
    first = read(cluster, root / "first")
    for name, *offsets in map(str.split, events.split(", ")):
        getattr(cluster, name)(*map(int, offsets))
    return detect(first, read(cluster, root / "second"), read(cluster, root / "third"))[1:]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "events"),
    [
        (abort_applied, "leave, reload 80"),
        (abort_applied, "leave, commit 80"),
        (commit_dropped, "transact 85"),
        (group_forgotten, "leave, reload 75"),
    ],
)
def test_a_wrong_offset_that_no_member_asked_for_ends_as_repaired(later_nights):
    assert [[row.status for row in night] for night in later_nights] == [["resolved"], []]
    assert not later_nights[0][0].ranges


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "events", "effects"),
    [
        (abort_applied, "leave, join, transact 90", ["lost"]),
        (abort_applied, "transact 90", ["lost"]),
        (abort_applied, "leave, join, reload 80", ["lost"]),
        (commit_dropped, "leave, join, reload 80, transact 80", ["repeated"]),
        (commit_dropped, "leave, transact 80", ["repeated"]),
        (commit_dropped, "leave, join, transact 80, clean 0, transact 85", ["repeated"]),
        (offset_forgotten, "leave, join, transact 100", ["lost", "repeated"]),
        (abort_applied, "leave, join, leave, reload 80", []),
        (abort_applied, "leave, reload 80, join, transact 85", []),
        (abort_applied, "leave, delete_group", []),
    ],
)
def test_a_wrong_offset_that_a_member_may_have_used_is_not_repaired(later_nights, effects):
    second, (lasting,) = later_nights
    assert {row.end_reason for row in second} == {"replaced", None}
    assert (lasting.label, lasting.status) == ("possibly_used", "open")
    assert lasting.assumes == (Assumption.MEMBER_USED_OFFSET,)
    assert lasting.severity == ("major" if effects else "info")
    assert [span.effect for span in lasting.ranges] == effects


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "events"),
    [(abort_applied, "leave"), (abort_applied, "deny_group"), (group_forgotten, "leave")],
)
def test_the_finding_stays_until_a_run_sees_that_the_offset_is_gone(later_nights):
    for night in later_nights:
        assert [(row.severity, row.status) for row in night] == [("critical", "open")]


def test_groups_are_asked_in_batches(tmp_path):
    cluster = Coordinated()
    cluster.memory = {f"group-{number}": {ORDERS: number} for number in range(1000)}
    (notes,) = cluster.fetch_into(tmp_path).notes
    assert notes.served_offsets[0].groups["group-999"] == {"orders": {0: (999, 999, 999)}}
    assert len(cluster.requests) == 3 * 10 + 2


def test_changed_answers_are_no_evidence(tmp_path):
    Coordinated().fetch_into(tmp_path)
    assert not build_plan([str(tmp_path)]).unread
    (file,) = tmp_path.rglob("copy.json")
    file.write_text(file.read_text().replace("billing", "cilling"))
    plan = build_plan([str(tmp_path)])
    assert "served_offsets has a wrong checksum" in plan.unread[0].detail
    assert plan.log_dirs[0].fetch is None


def make_finding(kind, **columns):
    code, label = kind.split("/")
    defaults = {"group_id": "billing", "severity": "major", "status": "new", "finding_id": label}
    advice = Advice(Step("Restart it."))
    return Finding(
        code=code, label=label, title="", explanation="", advice=advice, **defaults | columns
    )


def test_no_other_finding_tells_the_user_to_start_the_group():
    wrong = make_finding("served_offset/ahead", producer_id=7)
    stuck = make_finding("consumer_history/stuck_partition")
    other = replace(stuck, group_id="stock")
    hang = make_finding("hanging_transaction/orphan_producer", group_id=None, producer_id=7)
    held = wait_for_wrong_offsets([wrong, stuck, other, hang])
    assert ["Restart it." in str(row.advice) for row in held] == [True, False, True, True]
    assert [wrong.finding_id in str(row.advice) for row in held] == [False, True, False, True]
    assert wait_for_wrong_offsets([replace(wrong, status="resolved"), stuck])[1] == stuck


def test_a_used_offset_and_its_damage_are_one_problem():
    used = make_finding("served_offset/possibly_used")
    lost = make_finding("delivery/lost")
    assert find_effects([used, lost]) == {used.finding_id: lost.finding_id}
    assert find_effects([used, replace(lost, group_id="stock")]) == {}
