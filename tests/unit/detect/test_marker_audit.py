"""Markers that are missing, were sent again, end another transaction, or follow a downgrade."""

import pytest

from pipeline.replay.markers.reasons import Reason
from tests import harness
from tests.builders import ABORT, COMMIT, COMPLETE_COMMIT, EMPTY, ONGOING, PREPARE_COMMIT
from tests.unit.detect.small import (
    COMPLETE,
    HERE,
    OTHER,
    PREPARE,
    TAGS,
    Small,
    find_alarms,
    list_faults,
    list_findings,
    start,
)

MISSING, UNEXPECTED = "marker_audit/missing", "marker_audit/unexpected"
MANUAL, LATE_DATA = "manual_abort/manual_abort", "write_outside_transaction/after_completion"


@pytest.mark.parametrize(
    ("after_ms", "has_data", "expected"),
    [
        (200, False, set()),
        (900, False, set()),
        (2_500, False, {UNEXPECTED}),
        (200, True, {UNEXPECTED, LATE_DATA}),
    ],
)
def test_a_commit_right_after_an_equal_one_is_a_retry(after_ms, has_data, expected, tmp_path):
    logs = start(1).commit_regularly(0, 35_000)
    if has_data:
        logs.write(30_100)
    logs.mark(30_020 + after_ms)
    assert logs.commit_regularly(35_000, 60_000).audit(tmp_path) == expected


def make_slow_marker(*, has_late_data=False):
    """The cleaner removed a Prepare* of time 0. A marker comes five seconds later."""
    logs = Small()
    for at, kind in ((-9_000, EMPTY), (-8_000, ONGOING), (0, PREPARE_COMMIT)):
        logs.state(at, kind, is_cleaned=True)
    if not has_late_data:
        logs.write(-7_990)
    logs.state(100, EMPTY, OTHER)
    logs.transaction(3_000, OTHER)
    if has_late_data:
        logs.write(4_000)
    else:
        logs.state(5_100, COMPLETE_COMMIT)
    logs.mark(5_000)
    for at in range(10_000, 60_000, 5_000):
        logs.transaction(at)
        logs.transaction(at + 1_000, OTHER)
    return logs


def test_a_cleaned_prepare_explains_only_the_first_marker(tmp_path):
    logs = make_slow_marker()
    assert logs.audit(tmp_path / "first") == set()
    logs.mark(61_500)
    logs.transaction(70_000, OTHER)
    assert logs.audit(tmp_path / "later") == {UNEXPECTED}


def test_a_cleaned_prepare_does_not_explain_later_data(tmp_path):
    assert UNEXPECTED in make_slow_marker(has_late_data=True).audit(tmp_path)


def continue_and_audit(logs, root):
    logs.commit_regularly(60_000, 180_000, OTHER).write_one_broker(root).finish()
    return find_alarms(root)


@pytest.mark.parametrize("has_marker", [True, False])
@pytest.mark.parametrize("goes_on", [True, False])
def test_data_without_its_marker_is_no_zombie_write(has_marker, goes_on, tmp_path):
    """The marker of the next transaction ends the data of both."""
    logs = start(1, OTHER, at=-6_000).commit_regularly(-5_000, 0, OTHER)
    logs.transaction(0, version=2, has_marker=has_marker)
    if goes_on:
        logs.transaction(30_000, version=2, epoch=1)
    alarms = continue_and_audit(logs, tmp_path)
    if has_marker or goes_on:
        assert alarms == (set() if has_marker else {MISSING})
    else:
        assert alarms == {MISSING, "hanging_transaction/not_in_transaction", "lso_pinned/pinned"}
        transactions = harness.read(tmp_path).runs
        assert [row["reason_code"] for row in transactions if row["is_open"]] == [
            Reason.LOST_COMMIT
        ]


def test_data_after_its_marker_is_a_zombie_write(tmp_path):
    logs = start(1, OTHER, at=-6_000).commit_regularly(-5_000, 0, OTHER)
    logs.transaction(0, version=2)
    logs.write(25_000)
    logs.transaction(30_000, version=2, epoch=1)
    alarms = continue_and_audit(logs, tmp_path)
    assert "zombie_write/epoch_regressed" in alarms
    assert MISSING not in alarms


@pytest.mark.parametrize(("kind", "outcome"), [(COMMIT, "committed"), (ABORT, "not_committed")])
def test_the_first_transaction_of_a_partition_has_an_outcome(kind, outcome, tmp_path):
    """Nothing proves that the partition existed when its marker was due, so that is not reported."""
    logs = start(1)
    logs.transaction(0, kind=kind, has_marker=False)
    assert MISSING not in continue_and_audit(logs, tmp_path)
    assert list_findings(tmp_path, "hanging_transaction", "record_outcome") == [(outcome,)]


@pytest.mark.parametrize("after_ms", [100, 800, 5_000])
@pytest.mark.parametrize("has_marker", [True, False])
def test_a_manual_abort_is_not_taken_for_the_marker_of_a_commit(after_ms, has_marker, tmp_path):
    """It is the only marker of its coordinator epoch, so nothing shows the clock of its broker."""
    logs = start(1, OTHER, at=-90_000)
    logs.transaction(-60_000)
    logs.decide(0, lists=HERE)
    if has_marker:
        logs.mark(15)
    logs.mark(20 + after_ms, kind=ABORT, coordinator_epoch=1)
    logs.transaction(90_000, OTHER)
    logs.write_to(tmp_path)
    assert list_faults(tmp_path) == ([MANUAL] if has_marker else [MISSING, MANUAL])


@pytest.mark.parametrize(
    ("kind", "at", "has_data", "expected"),
    [
        (ABORT, 2_500, False, [MANUAL]),
        (ABORT, 2_500, True, [LATE_DATA, MANUAL]),
        (COMMIT, 500, False, []),
    ],
)
def test_a_second_marker_of_one_epoch_under_version_2(kind, at, has_data, expected, tmp_path):
    logs = start(1, version=1)
    logs.transaction(0, version=2)
    if has_data:
        logs.write(2_000, epoch=1)
    logs.mark(at, kind=kind, epoch=1)
    for epoch in range(1, 4):
        logs.transaction(20_000 * epoch, version=2, epoch=epoch)
    logs.write_to(tmp_path)
    assert list_faults(tmp_path) == expected
    resent = list_findings(tmp_path, "marker_audit", "class", "first_offset")
    assert resent == ([("duplicate", 2)] if kind == COMMIT else [])


NEXT = {"next": 450, "later": 3_000}
"""When the second transaction begins: within the clock skew of the first one's end, and beyond it."""


class History(Small):
    """One producer's transactions of 400 ms each, under one transaction.version."""

    def __init__(self, version):
        super().__init__()
        self.version = version
        self.epoch = 0
        self.state(-90_000, EMPTY, version=int(version > 0))
        self.state(-90_000, EMPTY, OTHER)
        self.end(-60_000, COMMIT)

    def begin(self, at):
        """Adds the partition and writes to it."""
        self.state(at, ONGOING, epoch=self.epoch, **TAGS[self.version])
        self.write(at + 2, epoch=self.epoch)

    def end(self, at, kind, *, late=None, has_rest=True, has_marker=True):
        """Appends a transaction. `late` is the outcome of the previous one's marker, which arrives in its middle."""
        self.begin(at)
        if late is not None:
            self.mark(at + 200, kind=late, epoch=self.epoch)
            if has_rest:
                self.write(at + 210, epoch=self.epoch)
        self.epoch += int(self.version == 2)
        self.state(at + 400, PREPARE[kind], epoch=self.epoch, **TAGS[self.version])
        if has_marker:
            self.mark(at + 405, kind=kind, epoch=self.epoch)
        self.state(at + 410, COMPLETE[kind], epoch=self.epoch, **TAGS[self.version])

    def list_torn(self, root):
        """Returns the alignment and the reason of each marker that is torn or unexpected."""
        self.commit_regularly(60_000, 120_000, OTHER).write_to(root)
        replayed = harness.read(root)
        runs = [run for run in replayed.runs if run["alignment"] in ("torn", "unexpected")]
        return [(run["alignment"], run["reason_code"]) for run in runs]


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("begins", NEXT)
@pytest.mark.parametrize("has_rest", [True, False])
@pytest.mark.parametrize(
    ("late", "kind"), [(COMMIT, ABORT), (ABORT, COMMIT), (COMMIT, COMMIT), (ABORT, ABORT)]
)
def test_a_resent_marker_in_the_next_transaction(late, kind, has_rest, begins, version, tmp_path):
    """KAFKA-19446: what it ends stays committed, or hidden, whatever the transaction's own marker says."""
    history = History(version)
    history.end(0, late)
    history.end(NEXT[begins], kind, late=late, has_rest=has_rest)
    history.end(30_000, COMMIT)
    assert history.list_torn(tmp_path) == ([("torn", Reason.LATE_COPY)] if late != kind else [])


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_a_marker_of_a_new_coordinator_where_nothing_is_open(kind, version, tmp_path):
    """After a failover markers are sent again: the next transaction waits for them, and is ended by none."""
    history = History(version)
    history.end(0, kind)
    history.mark(900, kind=kind, epoch=history.epoch, coordinator_epoch=1)
    history.end(3_000, 1 - kind)
    assert history.list_torn(tmp_path) == []


@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_a_resent_marker_in_a_transaction_that_is_still_open(kind, tmp_path):
    history = History(2)
    history.end(0, kind)
    history.begin(3_000)
    history.mark(3_200, kind=kind, epoch=history.epoch)
    assert history.list_torn(tmp_path) == [("unexpected", Reason.LATE_COPY)]


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("kind", [COMMIT, ABORT])
@pytest.mark.parametrize("own", [COMMIT, ABORT])
@pytest.mark.parametrize("is_first", [True, False], ids=["first in the partition", "later"])
def test_the_next_marker_ends_a_transaction_whose_marker_was_skipped(
    own, kind, version, is_first, tmp_path
):
    """KAFKA-20734: the coordinator skipped the marker, and another transaction of the producer ended meanwhile."""
    history = History(version)
    if is_first and version == 2:
        history.data.clear()
    history.end(0, own, has_marker=False)
    history.transaction(5_000, OTHER)
    history.end(20_000, kind)
    assert history.list_torn(tmp_path) == ([("torn", Reason.SKIPPED)] if own != kind else [])


def test_an_aborted_transaction_may_have_written_nothing(tmp_path):
    """Before version 2 only the time shows to which transaction a record belongs."""
    history = History(0)
    history.end(0, ABORT, has_marker=False)
    history.end(20_000, COMMIT)
    assert history.list_torn(tmp_path) == []


@pytest.mark.parametrize("is_lost", [False, True])
def test_transactions_keep_their_epoch_after_a_downgrade(is_lost, tmp_path):
    """Version 2 ends a transaction with the epoch that the next one has; without it nothing is bumped."""
    logs = start(1)
    for number in range(10):
        epoch, version = min(number, 5), 2 if number < 5 else 0
        has_marker = not (is_lost and number == 9)
        logs.transaction(5_000 * number, epoch=epoch, version=version, has_marker=has_marker)
    if is_lost:
        logs.transaction(100_000, 2)
    reported = logs.audit(tmp_path)
    assert ("marker_audit/missing" in reported) if is_lost else reported == set()


@pytest.mark.parametrize("outcome", [COMMIT, ABORT])
@pytest.mark.parametrize("is_torn", [False, True])
def test_a_client_goes_on_as_under_version_2(outcome, is_torn, tmp_path):
    """The version is lowered to 0 during the fourth transaction. A client only notices when it reconnects."""
    logs = start(1)
    for number in range(10):
        at, end = 5_000 * number, number + 1
        logs.state(at, ONGOING, epoch=number, **(TAGS[2] if number <= 3 else {}))
        logs.write(at + 2, epoch=number)
        logs.state(at + 10, PREPARE[outcome], epoch=end, **(TAGS[2] if number < 3 else {}))
        kind = outcome ^ (is_torn and number == 7)
        logs.mark(at + 15, kind=kind, epoch=end)
        logs.state(at + 20, COMPLETE[outcome], epoch=end, **(TAGS[2] if number < 3 else {}))
    assert logs.audit(tmp_path) == ({"marker_audit/wrong_outcome"} if is_torn else set())
