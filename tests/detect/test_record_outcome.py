"""Whether the records of a hang were committed, the advice that follows from it, and the audit after that advice."""

from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect.hangs.advice import OUTCOME_UNKNOWN, STOP_BEFORE_ABORT, STOP_PRODUCER
from pipeline.gold.registry.extents import list_doubts
from tests.detect.small import OTHER, STATE_TOPIC, TAGS, TOPIC, start
from tests.support import builders, harness, log_layout
from tests.support.builders import ABORT, EMPTY, NOW_MS, ONGOING
from tests.support.following import follow
from tests.support.score import find_mismatches, read_expectation
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

FAULTS = Path(__file__).parents[1] / "faults"
CHECK_AND_ABORT = ["describe", "abort", "abort"]
"""The second abort is for old brokers, which these logs do not exclude."""
ACCUSATIONS = ("zombie_write", "write_outside_transaction")


def list_actions(hang):
    commands = [step["command"].split() for step in hang["advice_steps"] if step["command"]]
    actions = {"kafka-console-consumer.sh": "save", "./spark-submit.sh": "blocked"}
    return [actions.get(words[0], words[3]) for words in commands]


def select_hangs(findings):
    return [row for row in findings if row["code"] == "hanging_transaction"]


def begin(version=0):
    """Another producer has written markers, so the partition existed before producer 1 came."""
    return start(1, OTHER, at=-60_000, **TAGS[version]).commit_regularly(-50_000, -10_000, OTHER)


def finish(logs, root):
    logs.commit_regularly(100_000, 200_000, OTHER).write_one_broker(root).finish()
    return harness.read(root)


def compact(logs):
    """Removes all records of the coordinator so far but the last, as the cleaner may."""
    del logs.states[:-1]


def late_write(logs):
    logs.transaction(0)
    logs.write(5_000)


def late_write_after_two_quick_commits(logs):
    logs.transaction(0)
    logs.transaction(300)
    logs.write(5_000)


def zombie(logs):
    late_write(logs)
    logs.state(6_000, EMPTY, epoch=1)


def lost_abort(logs):
    logs.transaction(0, kind=ABORT, has_marker=False)


def lost_commit(logs):
    logs.transaction(0, has_marker=False)


def lost_commit_of_version_2(logs):
    logs.transaction(0, version=2, has_marker=False)
    logs.write(5)


def two_lost_commits_of_version_2(logs):
    logs.transaction(0, version=2, has_marker=False)
    logs.transaction(5_000, version=2, epoch=1, has_marker=False)


def lost_commit_then_late_write(logs):
    lost_commit(logs)
    logs.write(5_000)


def lost_commit_then_lost_abort(logs):
    logs.transaction(0, version=2, has_marker=False)
    logs.transaction(5_000, kind=ABORT, version=2, epoch=1, has_marker=False)


def lost_commit_ended_by_the_next_then_late_write(logs):
    lost_commit(logs)
    logs.transaction(5_000)
    logs.write(10_000)


def lost_commit_of_a_replaced_producer_id(logs):
    lost_commit(logs)
    value = builders.txn_value(EMPTY, producer_id=99, producer_epoch=0)
    logs.states.append(
        builders.txn_entry(logs.state_end, "writer-1", value, timestamp_ms=NOW_MS + 5_000)
    )
    logs.state_end += 1


def compacted_lost_commit(logs):
    lost_commit_of_version_2(logs)
    logs.state(6_000, EMPTY, epoch=2)
    compact(logs)


def surviving_completion(logs):
    lost_commit_of_version_2(logs)
    compact(logs)


def decision_of_a_newer_broker(logs):
    lost_commit(logs)
    for position in (-3, -2):
        offset, value = logs.state_end + position, b"\x00\x09" + bytes(40)
        logs.states[position] = builders.txn_entry(offset, "writer-1", value, timestamp_ms=NOW_MS)


def surviving_decision(logs):
    lost_commit_of_version_2(logs)
    del logs.states[:-2]


def compacted_zombie(logs):
    zombie(logs)
    compact(logs)


def zombie_after_compaction(logs):
    logs.transaction(-8_000)
    compact(logs)
    logs.transaction(-4_000)
    zombie(logs)


def zombie_whose_owner_lists_the_partition(logs):
    zombie(logs)
    logs.state(199_000, ONGOING, epoch=1, timeout_ms=900_000)


@shared_fixture
def audit_of_hang(root, history):
    logs = begin()
    history(logs)
    audit = finish(logs, root)
    return audit.findings, audit.runs


@pytest.mark.parametrize(
    ("history", "basis", "actions", "accusation"),
    [
        (late_write, "no_transaction", CHECK_AND_ABORT, "write_outside_transaction"),
        (late_write_after_two_quick_commits, "no_transaction", CHECK_AND_ABORT, ...),
        (zombie, "no_transaction", CHECK_AND_ABORT, "zombie_write"),
        (zombie_after_compaction, "no_transaction", CHECK_AND_ABORT, "zombie_write"),
        (lost_commit_ended_by_the_next_then_late_write, "markers_unknown", ["save", *CHECK_AND_ABORT], None),
        (lost_abort, "no_commit", CHECK_AND_ABORT, None),
        (lost_commit, "lost_commit", ["save"], None),
        (lost_commit_of_version_2, "lost_commit", ["save"], None),
        (two_lost_commits_of_version_2, "lost_commit", ["save"], None),
        (surviving_decision, "lost_commit", ["save"], None),
        (lost_commit_of_a_replaced_producer_id, "lost_commit", ["save", *CHECK_AND_ABORT], None),
        (lost_commit_then_late_write, "partly_lost_commit", ["save"], None),
        (lost_commit_then_lost_abort, "partly_lost_commit", ["save"], None),
        (surviving_completion, "signs_of_lost_commit", ["save"], None),
        (decision_of_a_newer_broker, "history_not_read", ["save", *CHECK_AND_ABORT], None),
        (compacted_lost_commit, "history_cut", ["save", *CHECK_AND_ABORT], None),
        (compacted_zombie, "history_cut", ["save", *CHECK_AND_ABORT], None),
        (zombie_whose_owner_lists_the_partition, None, [], "zombie_write"),
    ],
)  # fmt: skip
def test_the_advice_follows_from_what_is_proven(audit_of_hang, basis, actions, accusation):
    findings, runs = audit_of_hang
    (hang,) = select_hangs(findings)
    (row,) = (row for row in runs if row["is_open"])
    outcomes = {
        "no_transaction": "not_committed",
        "no_commit": "not_committed",
        "lost_commit": "committed",
        None: None,
    }
    assert (row["outcome_basis"], hang["record_outcome"]) == (basis, outcomes.get(basis, "unknown"))
    assert list_actions(hang) == actions
    assert hang["advice"].startswith(OUTCOME_UNKNOWN.partition("{")[0]) == (
        hang["record_outcome"] == "unknown"
    )
    is_choice = hang["record_outcome"] == "unknown" and "abort" in actions
    assert (STOP_BEFORE_ABORT.format(records="records") in hang["advice"]) == is_choice
    if accusation is not ...:
        accused = [row["code"] for row in findings if row["code"] in ACCUSATIONS]
        assert accused == ([accusation] if accusation else [])


def repeated_marker(logs):
    logs.transaction(-3_000)
    logs.mark(-2_970)
    lost_commit(logs)


def marker_that_fits_two_commits(logs):
    logs.transaction(0)
    logs.transaction(300, has_marker=False)


def marker_of_a_cleaned_decision(logs):
    logs.state(-10_010, ONGOING)
    logs.write(-10_005)
    logs.state(-10_000, builders.PREPARE_COMMIT)
    logs.state(-9_000, EMPTY, OTHER)
    compact(logs)
    logs.mark(-20)
    logs.state(-15, builders.COMPLETE_COMMIT)
    lost_commit(logs)


def marker_from_a_clock_that_is_ahead(logs):
    logs.transaction(0, has_marker=False)
    logs.mark(1_515)
    logs.transaction(100, has_marker=False)


def commit_without_its_decision(logs):
    logs.state(0, ONGOING)
    logs.write(2)
    logs.state(20, builders.COMPLETE_COMMIT)


@shared_fixture
def findings_of_misleading_history(root, history):
    logs = start(1, OTHER, at=-60_000)
    history(logs)
    return finish(logs, root).findings


@pytest.mark.parametrize(
    "history",
    [
        repeated_marker,
        marker_that_fits_two_commits,
        marker_of_a_cleaned_decision,
        marker_from_a_clock_that_is_ahead,
        commit_without_its_decision,
    ],
)
def test_a_lost_commit_in_a_misleading_history_is_not_accused(findings_of_misleading_history):
    (hang,) = select_hangs(findings_of_misleading_history)
    assert hang["record_outcome"] in ("committed", "unknown")
    assert not [row for row in findings_of_misleading_history if row["code"] in ACCUSATIONS]


def list_statuses(before, audit):
    """Returns the status of each finding above info in a second audit into the same output."""
    findings = follow(before, audit)[-1].findings
    return {(row.code, row.status) for row in findings if row.severity != "info"}


RESOLVED = {("hanging_transaction", "resolved"), ("lso_pinned", "resolved")}


def abort_by_hand(logs):
    logs.mark(210_000, kind=ABORT)


def restart_and_abort(logs):
    logs.state(205_000, EMPTY, epoch=1)
    abort_by_hand(logs)


def commit_again(logs):
    logs.state(205_000, EMPTY, epoch=2, **TAGS[2])
    logs.transaction(210_000, epoch=2, version=2)


def restart(logs):
    logs.state(205_000, EMPTY, epoch=1)


@shared_fixture
def statuses_after_action(root, history, action):
    logs = begin()
    history(logs)
    before = finish(logs, root / "before")
    action(logs)
    logs.commit_regularly(220_000, 300_000, OTHER).write_one_broker(root / "after").finish()
    return list_statuses(before, harness.read(root / "after"))


@pytest.mark.parametrize(
    ("history", "action", "statuses"),
    [
        (late_write, abort_by_hand, RESOLVED | {("write_outside_transaction", "open")}),
        (late_write, restart_and_abort, RESOLVED | {("write_outside_transaction", "open")}),
        (zombie, abort_by_hand, RESOLVED | {("zombie_write", "open")}),
        (lost_abort, abort_by_hand, RESOLVED | {("marker_audit", "resolved")}),
        (lost_commit_of_version_2, commit_again, RESOLVED | {("marker_audit", "resolved")}),
        (surviving_completion, commit_again, RESOLVED),
        (compacted_lost_commit, abort_by_hand, RESOLVED),
        (late_write, restart, {(code, "open") for code in ("hanging_transaction", "lso_pinned", ACCUSATIONS[1])}),
    ],
)  # fmt: skip
def test_following_the_advice_raises_no_new_finding(statuses_after_action, statuses):
    assert statuses_after_action == statuses


@pytest.mark.parametrize(("history", "action"), [(compacted_lost_commit, commit_again)])
def test_a_later_commit_does_not_settle_an_unknown_outcome(statuses_after_action):
    """The logs are the same if the application has committed a zombie's records without anybody choosing that."""
    assert statuses_after_action == RESOLVED | {("mixed_epochs", "new")}


@pytest.mark.parametrize(
    ("history", "action"), [(lost_commit_of_a_replaced_producer_id, abort_by_hand)]
)
def test_an_unavoidable_abort_of_committed_records_is_still_a_loss(statuses_after_action):
    assert statuses_after_action >= {("hanging_transaction", "ended"), ("marker_audit", "new")}


@shared_fixture
def findings_after_wrong_abort(root):
    logs = begin()
    lost_commit(logs)
    logs.mark(50_000, kind=ABORT)
    return finish(logs, root).findings


def test_an_abort_against_the_advice_tears_the_transaction(findings_after_wrong_abort):
    assert {
        row["class"] for row in findings_after_wrong_abort if row["severity"] == "critical"
    } == {"torn"}


@shared_fixture
def statuses_after_retention(root, is_aborted, has_snapshot):
    logs = begin()
    lost_abort(logs)
    before = finish(logs, root / "before")
    (offset,) = (row["first_offset"] for row in before.runs if row["is_open"])
    if is_aborted:
        abort_by_hand(logs)
    cut = len(logs.data)
    logs.commit_regularly(220_000, 300_000, OTHER)
    log = log_layout.LogDir(root / "after")
    log.segment(TOPIC, 0, logs.data[cut:])
    log.segment(STATE_TOPIC, 0, logs.states)
    if has_snapshot:
        entry = (1, 0, 0, offset, 0, NOW_MS, -1, -1 if is_aborted else offset)
        file = log.partition(TOPIC, 0) / log_layout.segment_name(cut, "snapshot")
        file.write_bytes(log_layout.snapshot([entry]))
    log.finish()
    return list_statuses(before, harness.read(root / "after"))


@pytest.mark.parametrize(
    ("is_aborted", "has_snapshot", "status"),
    [(True, True, "ended"), (False, True, "open"), (True, False, "not_seen")],
)
def test_a_hang_whose_records_and_marker_are_deleted(statuses_after_retention, status):
    assert {("hanging_transaction", status), ("lso_pinned", status)} <= statuses_after_retention


@shared_fixture
def audit_with_stale_follower(root):
    logs = begin()
    lost_abort(logs)
    stale = log_layout.LogDir(root, 2)
    stale.segment(TOPIC, 0, logs.data)
    stale.finish()
    logs.mark(25, kind=ABORT)
    logs.commit_regularly(100_000, 200_000, OTHER)
    leader = log_layout.LogDir(root, 1)
    leader.segment(TOPIC, 0, [], base_offset=len(logs.data))
    leader.segment(STATE_TOPIC, 0, logs.states)
    leader.finish(high_watermarks={(TOPIC, 0): len(logs.data)})
    return harness.read(root)


def test_a_stale_follower_does_not_revive_a_transaction_that_retention_deleted(
    audit_with_stale_follower,
):
    (replayed,) = audit_with_stale_follower.list_replayed(TOPIC)
    assert replayed.broker_id == 1


def read_fault(name, folder, night="logs"):
    unpack_archive(FAULTS / name / f"{night}.tar.gz", folder)
    return harness.read(folder / night)


@shared_fixture
def findings_of_real_lost_commit(root):
    return read_fault("blocked-aborts-a-commit", root).findings


def test_a_real_lost_commit_gets_no_abort(findings_of_real_lost_commit):
    (hang,) = select_hangs(findings_of_real_lost_commit)
    assert (hang["record_outcome"], list_actions(hang)) == ("committed", ["save"])


@shared_fixture
def findings_after_real_compaction(root):
    name = "compacted-commit-called-zombie"
    return name, read_fault(name, root).findings


def test_real_lost_commits_are_no_zombies_after_compaction(findings_after_real_compaction):
    name, findings = findings_after_real_compaction
    assert find_mismatches(findings, read_expectation(FAULTS / name)) == []
    hangs = {
        row["topic"]: (row["record_outcome"], list_actions(row)) for row in select_hangs(findings)
    }
    # Both have a COMMIT marker in receipts-0, but only the first follows another commit of version 2.
    assert hangs == {
        "payments": ("committed", ["save"]),
        "refunds": ("unknown", ["save", "describe", "abort"]),
    }


@shared_fixture
def findings_of_kafka_2_8(root):
    return read_fault("check-fails-on-2.8", root).findings


def test_kafka_2_8_gets_a_check_that_it_can_answer(findings_of_kafka_2_8):
    hangs = select_hangs(findings_of_kafka_2_8)
    assert [STOP_PRODUCER in hang["advice"] for hang in hangs] == [True, True]


@shared_fixture
def nights_of_real_zombie(root):
    first = read_fault("abort-makes-new-critical", root, "night-1")
    second = read_fault("abort-makes-new-critical", root, "night-2")
    return list_statuses(first, second), first.findings


def test_a_real_zombie_keeps_its_finding_after_the_abort(nights_of_real_zombie):
    statuses, findings = nights_of_real_zombie
    (hang,) = select_hangs(findings)
    assert (hang["record_outcome"], list_actions(hang)) == ("not_committed", ["describe", "abort"])
    assert statuses == RESOLVED | {("zombie_write", "open")}


@shared_fixture
def nights_of_old_protocol(root):
    nights = [read_fault("lost-commit-old-protocol", root, f"night-{number}") for number in (1, 2)]
    return follow(*nights, codes={"hanging_transaction", "marker_audit"})


def test_an_abort_after_a_lost_commit_is_reported_although_no_hang_was_proven(
    nights_of_old_protocol,
):
    first, second = nights_of_old_protocol
    at_risk = [row for row in first.findings if row.label == "lost_commit"]
    assert sorted(row.topic for row in at_risk) == ["fares", "tolls"]
    assert [list_actions(row.to_row()) for row in at_risk] == [["save"], ["save"]]

    (torn,) = [row for row in second.findings if row.topic == "fares" and row.status == "new"]
    assert (torn.label, torn.severity) == ("torn", "critical")
    assert [(span.first_offset, span.last_offset, span.effect) for span in torn.ranges] == [
        (5, 7, "lost")
    ]
    assert {row.status for row in second.findings if row.topic == "tolls"} == {"resolved"}


@shared_fixture
def may_hang_after_compaction(root):
    """The partitions in which the second night doubts a transaction: by itself, and after the first night."""
    nights = [read_fault("lost-commit-old-protocol", root, f"night-{number}") for number in (1, 2)]
    _, second = follow(*nights, codes={"hanging_transaction"})
    return [
        [
            doubt.partitions
            for doubt in list_doubts(nights[1], findings)
            if doubt.kind is DoubtKind.MAY_HANG
        ]
        for findings in ([], second.findings)
    ]


def test_a_hang_that_an_earlier_night_has_proven_is_no_doubt(may_hang_after_compaction):
    assert may_hang_after_compaction == [[{("tickets", 1)}], []]
