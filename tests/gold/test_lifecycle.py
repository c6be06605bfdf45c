"""What a second and a third audit make of a proof, after the coordinator's history was compacted."""

import shutil

import pytest

from pipeline.gold.lifecycle import Memory
from pipeline.report.examples import covers
from tests.detect.small import OTHER, STATE_TOPIC, TOPIC, start
from tests.support import harness, log_layout
from tests.support.builders import ABORT, COMMIT, EMPTY
from tests.support.following import follow
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
HANG, FAULT_OFFSET = "hanging_transaction", 4
CODES = (HANG, "lso_pinned", "marker_audit", "zombie_write")


def lost_commit(logs):
    logs.transaction(0, has_marker=False)


def lost_commit_of_two_batches(logs):
    lost_commit(logs)
    logs.write(5)


def lost_abort(logs):
    logs.transaction(0, kind=ABORT, has_marker=False)


def zombie(logs):
    logs.state(0, EMPTY, epoch=1)
    logs.write(5_000)
    logs.transaction(10_000, epoch=1)


def begin(fault):
    logs = start(1, OTHER, at=-60_000).commit_regularly(-50_000, -40_000, OTHER)
    fault(logs)
    return logs.commit_regularly(100_000, 200_000, OTHER, 20_000)


def compact(logs):
    logs.state(290_000, EMPTY, epoch=2)
    del logs.states[:-1]
    return logs.commit_regularly(300_000, 400_000, OTHER, 20_000)


def read(logs, root):
    logs.write_one_broker(root).finish()
    return harness.read(root)


def select(result, name):
    return [row for row in result.findings if name in (row.code, row.label)]


@shared_fixture
def after_hang(root, fault, event):
    logs = begin(fault)
    first = read(logs, root / "1")
    if event == "write":
        logs.write(250_000)
    elif event is not None:
        logs.mark(250_000, kind=event)
    later = read(compact(logs), root / "2")
    return follow(first, later, later, codes=CODES)[1:]


@pytest.mark.parametrize(
    ("fault", "event", "outcome", "has_abort"),
    [
        (lost_commit, None, "committed", False),
        (lost_commit, "write", "unknown", False),
        (lost_commit_of_two_batches, None, "unknown", False),
        (lost_abort, None, "not_committed", True),
        (lost_abort, "write", "unknown", True),
    ],
)
def test_an_outcome_holds_for_the_same_batches(after_hang, outcome, has_abort):
    for result in after_hang:
        (hang,) = select(result, HANG)
        assert (hang.status, hang.record_outcome) == ("open", outcome)
        actions = [command.split()[3] for command in hang.advice.commands]
        assert ("abort" in actions) == has_abort == ("describe" in actions)


@pytest.mark.parametrize(
    ("fault", "event", "is_torn"),
    [
        (lost_commit, COMMIT, False),
        (lost_commit, ABORT, True),
        (lost_commit_of_two_batches, ABORT, True),
        (lost_abort, ABORT, False),
        (lost_abort, COMMIT, True),
    ],
)
def test_only_the_right_marker_resolves_a_hang(after_hang, is_torn):
    second, third = after_hang
    states = {
        (row.status, row.end_reason) for row in select(second, HANG) + select(second, "pinned")
    }
    assert states == {("ended", "wrong_marker") if is_torn else ("resolved", "repaired")}
    for result, status in ((second, "new"), (third, "open")):
        torn = [(row.status, row.severity, row.certainty) for row in select(result, "torn")]
        assert torn == [(status, "critical", "proven")] * is_torn
    assert not select(third, HANG)
    assert all(covers(row, TOPIC, 0, FAULT_OFFSET) for row in select(third, "torn"))


@shared_fixture
def aborted_under_new_key(root, earlier_fault):
    (earlier,) = follow(read(begin(earlier_fault), root / "1"), codes=CODES)
    present = read(begin(lost_abort), root / "2")
    return follow(present, memory=Memory(other_keys=earlier.proofs), codes=CODES)[0]


@pytest.mark.parametrize(("earlier_fault", "has_abort"), [(lost_commit, False), (lost_abort, True)])
def test_a_commit_under_another_redaction_key_prevents_an_abort(aborted_under_new_key, has_abort):
    (hang,) = select(aborted_under_new_key, HANG)
    assert any(" abort " in command for command in hang.advice.commands) == has_abort


@shared_fixture
def without_compaction(root, fault, event):
    logs = begin(fault)
    first = read(logs, root / "1")
    logs.transaction(250_000, kind=event)
    later = read(logs.commit_regularly(300_000, 400_000, OTHER, 20_000), root / "2")
    logs.transaction(450_000, has_marker=False)
    logs.transaction(460_000)
    lost_again = read(logs.commit_regularly(500_000, 600_000, OTHER, 20_000), root / "3")
    return follow(first, later, later, lost_again, codes=CODES)


@pytest.mark.parametrize(
    ("fault", "event", "status"),
    [
        (lost_commit, COMMIT, "resolved"),
        (lost_commit, ABORT, "ended"),
        (lost_abort, ABORT, "resolved"),
    ],
)
def test_a_missing_marker_ends_with_its_hang_although_the_logs_still_show_it(
    without_compaction, status
):
    statuses = [[row.status for row in select(run, "missing")] for run in without_compaction]
    assert statuses == [["new"], [status], [], ["new"]]
    assert bool(select(without_compaction[2], "torn")) == (status == "ended")


def write_mishap(root, mishap):
    logs = begin(zombie)
    if mishap in ("older", "older topic", "truncated"):
        del logs.data[FAULT_OFFSET:], logs.states[8:]
    if not mishap.startswith("older"):
        compact(logs)
    log = log_layout.LogDir(root)
    log.segment(STATE_TOPIC, 0, logs.states)
    if mishap == "segment not copied":
        log.segment(TOPIC, 0, logs.data[:9]).unlink()
    kept = {
        "retention": logs.data[9:],
        "segment not copied": logs.data[9:],
        "stale": logs.data[:FAULT_OFFSET],
        "cleaned": logs.data[:FAULT_OFFSET] + logs.data[7:],
    }
    folder = log.segment(TOPIC, 0, kept.get(mishap, logs.data)).parent
    if mishap == "cleaned":
        log.cleaner_offsets[TOPIC, 0] = 9
    if mishap in ("recreated", "older topic"):
        (folder / "partition.metadata").write_bytes(log_layout.partition_metadata(TOPIC, 1))
    if mishap == "not copied":
        shutil.rmtree(folder)
    log.finish()


@shared_fixture
def after_zombie(root, mishap):
    write_mishap(root / "2", mishap)
    first, last = read(begin(zombie), root / "1"), read(compact(begin(zombie)), root / "3")
    return follow(first, harness.read(root / "2"), last, codes=CODES)[1:]


@pytest.mark.parametrize(
    ("mishap", "status", "reason"),
    [
        ("none", "open", None),
        ("segment not copied", "open", None),
        ("not copied", "not_seen", None),
        ("older", "not_seen", None),
        ("older topic", "not_seen", None),
        ("stale", "not_seen", None),
        ("retention", "ended", "records_gone"),
        ("cleaned", "ended", "records_gone"),
        ("truncated", "ended", "truncated"),
        ("recreated", "ended", "recreated"),
    ],
)
def test_a_proof_ends_only_with_evidence(after_zombie, status, reason):
    second, third = after_zombie
    (finding,) = select(second, "zombie_write")
    assert (finding.status, finding.end_reason, finding.proven_by) == (status, reason, "n0")
    assert (finding.finding_id in second.unchecked) == (status == "not_seen")
    assert [row.status for row in select(third, "zombie_write")] == ([] if reason else ["open"])


@shared_fixture
def after_older_copy(root):
    logs = begin(lost_commit)
    first, compacted = read(logs, root / "1"), read(compact(logs), root / "2")
    logs.transaction(500_000, epoch=2)
    repaired = read(logs, root / "3")
    return follow(first, repaired, repaired, compacted, codes=CODES)[-1]


def test_a_commit_is_remembered_after_the_hang_was_resolved(after_older_copy):
    assert [row.record_outcome for row in select(after_older_copy, HANG)] == ["committed"]
