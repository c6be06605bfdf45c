"""Hangs whose first batch is deleted, hangs that one copy cannot decide, and aborts of live transactions."""

import pytest

from pipeline.detect.hangs.open_transactions import ALL_BROKERS, GIVE_COPY_TIME, SECOND_COPY
from pipeline.settings.config import Config
from tests.detect.small import (
    COMPLETE,
    OTHER,
    PREPARE,
    STATE_TOPIC,
    TAGS,
    TOPIC,
    find_alarms,
    list_findings,
    start,
)
from tests.support import builders, harness, log_layout
from tests.support.builders import ABORT, COMMIT, NOW_MS, ONGOING
from tests.support.doubts import list_doubts
from tests.support.following import follow
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

STARTED = Config(copy_started_ms=NOW_MS + 100_000)


def write_cut(root, *, has_second_batch=False, is_aborted=False, snapshots=((4, 2),)):
    """A hang begins at offset 2, and all below offset 4 is deleted. A snapshot is its offset and what it holds open."""
    logs = start(1, OTHER)
    logs.transaction(0, OTHER, ABORT)
    logs.write(1_000, OTHER)
    logs.data.append(builders.batch(3))
    if has_second_batch:
        logs.write(2_000, OTHER)
    logs.commit_regularly(5_000, 100_000)
    if is_aborted:
        logs.mark(99_000, OTHER, ABORT)
    del logs.data[:4]
    log = logs.write_one_broker(root)
    for offset, first_offset in snapshots:
        entry = OTHER, 0, 1, 2, 0, NOW_MS, 0, first_offset
        log.sidecar(TOPIC, 0, offset, "snapshot", log_layout.snapshot([entry]))
    log.finish(clean=False)
    return harness.read(root, STARTED)


def select_hangs(audit):
    return [row for row in audit.findings if row["code"] == "hanging_transaction"]


@shared_fixture
def hang_without_first_offset(root, has_batch):
    first = write_cut(root / "open", has_second_batch=has_batch)
    later = [
        write_cut(root / str(is_aborted), has_second_batch=has_batch, is_aborted=is_aborted)
        for is_aborted in (False, True)
    ]
    harness.detect_together(first, *later)
    (hang,) = select_hangs(first)

    def follow_up(audit):
        resolved = [
            row
            for row in follow(first, audit)[-1].findings
            if (row.code, row.status) == (hang["code"], "resolved")
        ]
        return select_hangs(audit), resolved

    return hang, map_together(follow_up, later)


@pytest.mark.parametrize(
    ("has_batch", "label"), [(False, "snapshot_only"), (True, "not_in_transaction")]
)
def test_a_hang_keeps_its_deleted_first_offset_until_it_is_resolved(
    hang_without_first_offset, label
):
    hang, later_audits = hang_without_first_offset
    assert (hang["class"], hang["severity"], hang["first_offset"]) == (label, "critical", 2)
    assert "--start-offset 2" in hang["advice"]
    for is_aborted, (hangs, resolved) in zip((False, True), later_audits):
        assert bool(hangs) != is_aborted
        assert bool(resolved) == is_aborted


@shared_fixture
def hangs_of_ignored_snapshot(root, snapshots):
    return select_hangs(write_cut(root, snapshots=snapshots))


@pytest.mark.parametrize(
    "snapshots", [[(4, 2), (6, -1)], [(3, 2)]], ids=["superseded", "before a hole"]
)
def test_a_snapshot_that_a_broker_would_not_load_proves_nothing(hangs_of_ignored_snapshot):
    assert hangs_of_ignored_snapshot == []


@shared_fixture
def undecided_transaction(root, has_markers, config, partition):
    logs = start(1)
    logs.write(0)
    for at in range(1_000, 100_000, 5_000) if has_markers else ():
        logs.mark(at, OTHER, ABORT)
    log = log_layout.LogDir(root)
    log.segment(TOPIC, 0, logs.data)
    log.segment(STATE_TOPIC, partition, logs.states)
    log.finish(clean=False, high_watermarks={(TOPIC, 0): 0})
    audit = harness.read(root, config)
    return list_doubts(audit), audit.findings


@pytest.mark.parametrize(
    ("has_markers", "config", "partition", "step"),
    [
        (False, STARTED, 0, SECOND_COPY),
        (True, None, 0, GIVE_COPY_TIME),
        (True, STARTED, 3, ALL_BROKERS),
    ],
)
def test_an_undecided_transaction_is_named_with_the_deciding_step(undecided_transaction, step):
    doubts, findings = undecided_transaction
    (doubt,) = (text for text in doubts if "orders-0@0" in text)
    (pin,) = (row for row in findings if row["code"] == "lso_pinned")
    assert step in doubt
    assert step in pin["advice"]


@shared_fixture
def alarms_after_abort_by_hand(root, outcome, aborted_ms, has_history, version):
    logs, tags, bump = start(1), TAGS[version], int(version == 2)
    if has_history:
        logs.transaction(0, version=version)
    epoch = bump * has_history
    logs.state(10_000, ONGOING, epoch=epoch, **tags)
    logs.write(10_002, epoch=epoch)
    logs.mark(aborted_ms, kind=ABORT, epoch=epoch)
    logs.state(50_000, PREPARE[outcome], epoch=epoch + bump, **tags)
    logs.mark(50_005, kind=outcome, epoch=epoch + bump)
    logs.state(50_010, COMPLETE[outcome], epoch=epoch + bump, **tags)
    logs.write_one_broker(root).finish(clean=False)
    return map_together(
        lambda started_ms: find_alarms(root, copy_started_ms=started_ms),
        (None, STARTED.copy_started_ms),
    )


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("has_history", [False, True])
@pytest.mark.parametrize("aborted_ms", [10_300, 30_000, 49_550, 49_998])
@pytest.mark.parametrize("outcome", [COMMIT, ABORT])
def test_an_abort_by_hand_tears_a_commit_of_an_idle_coordinator(
    alarms_after_abort_by_hand, outcome
):
    for alarms in alarms_after_abort_by_hand:
        assert alarms == ({"marker_audit/torn"} if outcome == COMMIT else set())


@shared_fixture
def torn_by_quick_aborts(root, version, outcome, aborted_epochs):
    """Each record of `aborted_epochs` is aborted within the clock skew of the start of the transaction of epoch 1."""
    logs, tags, last_epoch = start(1), TAGS[version], 1 + (version == 2)
    logs.state(10_000, ONGOING, epoch=1, **tags)
    for number, epoch in enumerate(aborted_epochs):
        logs.write(10_002 + 200 * number, epoch=epoch)
        logs.mark(10_100 + 200 * number, kind=ABORT, epoch=epoch)
    logs.write(15_000, epoch=1)
    logs.state(20_000, PREPARE[outcome], epoch=last_epoch, **tags)
    logs.mark(20_005, kind=outcome, epoch=last_epoch)
    logs.state(20_010, COMPLETE[outcome], epoch=last_epoch, **tags)
    logs.write_one_broker(root).finish()
    findings = harness.find_with("marker_audit", root)
    return {row["first_offset"]: row["certainty"] for row in findings if row["class"] == "torn"}


@pytest.mark.parametrize(
    ("version", "outcome", "aborted_epochs", "markers"),
    [
        pytest.param(2, COMMIT, (1,), {1: "proven"}, id="one abort"),
        pytest.param(2, COMMIT, (1, 1), {1: "proven", 3: "proven"}, id="two aborts"),
        pytest.param(2, ABORT, (1,), {}, id="the producer aborts too"),
        pytest.param(2, COMMIT, (0,), {}, id="a hang of an older epoch"),
        pytest.param(0, COMMIT, (1,), {1: "consistent_with"}, id="maybe a hang of the same epoch"),
    ],
)
def test_under_version_2_the_epochs_prove_a_quick_wrong_abort(torn_by_quick_aborts, markers):
    assert torn_by_quick_aborts == markers


@shared_fixture
def torn_after_upgrade(root):
    """A late write of version 0 is aborted, and the first transaction of version 2 has the same epoch."""
    logs = start(1)
    logs.transaction(0, kind=ABORT)
    logs.write(5_000)
    logs.mark(49_900, kind=ABORT)
    logs.transaction(50_000, version=2)
    logs.write_one_broker(root).finish()
    return [row for row in harness.find_with("marker_audit", root) if row["class"] == "torn"]


def test_an_epoch_that_an_older_version_shares_proves_no_wrong_abort(torn_after_upgrade):
    assert torn_after_upgrade == []


@shared_fixture
def alarms_after_abort_of_hang(root):
    logs = start(1)
    logs.write(0)
    logs.mark(49_900, kind=ABORT)
    logs.transaction(50_000)
    logs.write_one_broker(root).finish(clean=False)
    return find_alarms(root)


def test_the_abort_of_a_hang_does_not_tear_the_next_transaction(alarms_after_abort_of_hang):
    assert "marker_audit/torn" not in alarms_after_abort_of_hang


@shared_fixture
def classes_of_later_markers(root, later_ms, is_cut, is_complete):
    logs = start(1)
    logs.transaction(0)
    logs.transaction(100)
    if not is_complete:
        logs.states.pop()
    for at, kind in enumerate((ABORT, COMMIT, COMMIT)):
        logs.write(later_ms + 10 * at)
        logs.mark(later_ms + 10 * at + 5, kind=kind)
    del logs.data[: 4 * is_cut]
    logs.write_one_broker(root).finish(clean=False)
    return list_findings(root, "marker_audit", "class")


@pytest.mark.parametrize("is_complete", [False, True])
@pytest.mark.parametrize("is_cut", [False, True])
@pytest.mark.parametrize("later_ms", [1_060, 1_098, 60_000])
def test_markers_after_the_copied_coordinator_log_are_not_those_of_its_last_transaction(
    classes_of_later_markers,
):
    """The last marker within that log fits two transactions, or retention took it. An ABORT and two COMMITs follow."""
    assert set(classes_of_later_markers) <= {("ambiguous",)}
