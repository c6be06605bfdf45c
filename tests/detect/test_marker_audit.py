"""Markers that are missing, were sent again, end another transaction, or follow a downgrade."""

from functools import partial

import pytest

from pipeline.replay.markers.reasons import Reason
from tests.detect.small import (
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
from tests.support import harness
from tests.support.builders import ABORT, COMMIT, COMPLETE_COMMIT, EMPTY, ONGOING, PREPARE_COMMIT
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together, run_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

MISSING, UNEXPECTED = "marker_audit/missing", "marker_audit/unexpected"
MANUAL, LATE_DATA = "manual_abort/manual_abort", "write_outside_transaction/after_completion"


@shared_fixture
def alarms_of_second_commit(root, after_ms, has_data):
    logs = start(1).commit_regularly(0, 35_000)
    if has_data:
        logs.write(30_100)
    logs.mark(30_020 + after_ms)
    return logs.commit_regularly(35_000, 60_000).audit(root)


@pytest.mark.parametrize(
    ("after_ms", "has_data", "expected"),
    [
        (200, False, set()),
        (900, False, set()),
        (2_500, False, set()),
        (200, True, {UNEXPECTED, LATE_DATA}),
    ],
)
def test_a_commit_after_an_equal_one_is_a_repeat_unless_it_ends_records(
    alarms_of_second_commit, expected
):
    assert alarms_of_second_commit == expected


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


@shared_fixture
def alarms_of_slow_markers(root):
    logs = make_slow_marker()
    logs.write_to(root / "first")
    logs.write(61_400)
    logs.mark(61_500)
    logs.transaction(70_000, OTHER)
    logs.write_to(root / "later")
    return map_together(find_alarms, (root / "first", root / "later"))


def test_a_cleaned_prepare_explains_only_the_first_marker(alarms_of_slow_markers):
    first, later = alarms_of_slow_markers
    assert first == set()
    assert later == {UNEXPECTED}


@shared_fixture
def alarms_of_late_data(root):
    return make_slow_marker(has_late_data=True).audit(root)


def test_a_cleaned_prepare_does_not_explain_later_data(alarms_of_late_data):
    assert UNEXPECTED in alarms_of_late_data


def continue_and_write(logs, root):
    logs.commit_regularly(60_000, 180_000, OTHER).write_one_broker(root).finish()


@shared_fixture
def audit_without_marker(root, has_marker, goes_on):
    logs = start(1, OTHER, at=-6_000).commit_regularly(-5_000, 0, OTHER)
    logs.transaction(0, version=2, has_marker=has_marker)
    if goes_on:
        logs.transaction(30_000, version=2, epoch=1)
    continue_and_write(logs, root)
    return run_together([partial(find_alarms, root), lambda: harness.read(root).runs])


@pytest.mark.parametrize("has_marker", [True, False])
@pytest.mark.parametrize("goes_on", [True, False])
def test_data_without_its_marker_is_no_zombie_write(audit_without_marker, has_marker, goes_on):
    """The marker of the next transaction ends the data of both."""
    alarms, transactions = audit_without_marker
    if has_marker or goes_on:
        assert alarms == (set() if has_marker else {MISSING})
    else:
        assert alarms == {MISSING, "hanging_transaction/not_in_transaction", "lso_pinned/pinned"}
        assert [row["reason_code"] for row in transactions if row["is_open"]] == [
            Reason.LOST_COMMIT
        ]


@shared_fixture
def alarms_of_data_after_marker(root):
    logs = start(1, OTHER, at=-6_000).commit_regularly(-5_000, 0, OTHER)
    logs.transaction(0, version=2)
    logs.write(25_000)
    logs.transaction(30_000, version=2, epoch=1)
    continue_and_write(logs, root)
    return find_alarms(root)


def test_data_after_its_marker_is_a_zombie_write(alarms_of_data_after_marker):
    assert "zombie_write/epoch_regressed" in alarms_of_data_after_marker
    assert MISSING not in alarms_of_data_after_marker


@shared_fixture
def first_transaction(root, kind):
    logs = start(1)
    logs.transaction(0, kind=kind, has_marker=False)
    continue_and_write(logs, root)
    list_outcomes = partial(list_findings, root, "hanging_transaction", "record_outcome")
    return run_together([partial(find_alarms, root), list_outcomes])


@pytest.mark.parametrize(("kind", "outcome"), [(COMMIT, "committed"), (ABORT, "not_committed")])
def test_the_first_transaction_of_a_partition_has_an_outcome(first_transaction, outcome):
    """Nothing proves that the partition existed when its marker was due, so that is not reported."""
    alarms, outcomes = first_transaction
    assert MISSING not in alarms
    assert outcomes == [(outcome,)]


@shared_fixture
def faults_of_manual_abort(root, after_ms, has_marker):
    logs = start(1, OTHER, at=-90_000)
    logs.transaction(-60_000)
    logs.decide(0, lists=HERE)
    if has_marker:
        logs.mark(15)
    logs.mark(20 + after_ms, kind=ABORT, coordinator_epoch=1)
    logs.transaction(90_000, OTHER)
    logs.write_to(root)
    return list_faults(root)


@pytest.mark.parametrize("after_ms", [100, 800, 5_000])
@pytest.mark.parametrize("has_marker", [True, False])
def test_a_manual_abort_is_not_taken_for_the_marker_of_a_commit(faults_of_manual_abort, has_marker):
    """It is the only marker of its coordinator epoch, so nothing shows the clock of its broker."""
    assert faults_of_manual_abort == ([MANUAL] if has_marker else [MISSING, MANUAL])


def test_an_abort_that_only_its_time_calls_an_operators_is_no_sign_of_a_wrong_clock(tmp_path):
    """By their order, the second ABORT may repeat the first, and the operator's may be the coordinator's."""
    logs = start(1, OTHER, at=-90_000)
    logs.transaction(0, kind=ABORT)
    logs.transaction(10_000)
    logs.state(20_000, ONGOING)
    logs.state(20_010, PREPARE[ABORT])
    logs.mark(20_015, kind=ABORT)
    logs.state(20_020, COMPLETE[ABORT])
    logs.write(25_000)
    logs.commit_regularly(30_000, 1_200_000, OTHER, every_ms=60_000)
    logs.mark(1_200_000, kind=ABORT)
    logs.commit_regularly(1_230_000, 1_500_000, OTHER, every_ms=60_000)
    logs.write_to(tmp_path)
    found = [(row["class"], row["certainty"]) for row in harness.find_faults(tmp_path)]
    assert found == [("manual_abort", "consistent_with")]


@shared_fixture
def second_marker(root, kind, at, has_data):
    logs = start(1, version=1)
    logs.transaction(0, version=2)
    if has_data:
        logs.write(2_000, epoch=1)
    logs.mark(at, kind=kind, epoch=1)
    for epoch in range(1, 4):
        logs.transaction(20_000 * epoch, version=2, epoch=epoch)
    logs.write_to(root)
    list_resent = partial(list_findings, root, "marker_audit", "class", "first_offset")
    return run_together([partial(list_faults, root), list_resent])


@pytest.mark.parametrize(
    ("kind", "at", "has_data", "expected"),
    [
        (ABORT, 2_500, False, [MANUAL]),
        (ABORT, 2_500, True, [LATE_DATA, MANUAL]),
        (COMMIT, 500, False, []),
    ],
)
def test_a_second_marker_of_one_epoch_under_version_2(second_marker, kind, expected):
    faults, resent = second_marker
    assert faults == expected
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


@shared_fixture
def torn_by_resent_marker(root, late, kind, has_rest, begins, version):
    history = History(version)
    history.end(0, late)
    history.end(NEXT[begins], kind, late=late, has_rest=has_rest)
    history.end(30_000, COMMIT)
    return history.list_torn(root)


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("begins", NEXT)
@pytest.mark.parametrize("has_rest", [True, False])
@pytest.mark.parametrize(
    ("late", "kind"), [(COMMIT, ABORT), (ABORT, COMMIT), (COMMIT, COMMIT), (ABORT, ABORT)]
)
def test_a_resent_marker_in_the_next_transaction(torn_by_resent_marker, late, kind):
    """KAFKA-19446: what it ends stays committed, or hidden, whatever the transaction's own marker says."""
    assert torn_by_resent_marker == ([("torn", Reason.LATE_COPY)] if late != kind else [])


@shared_fixture
def torn_after_failover(root, kind, version):
    history = History(version)
    history.end(0, kind)
    history.mark(900, kind=kind, epoch=history.epoch, coordinator_epoch=1)
    history.end(3_000, 1 - kind)
    return history.list_torn(root)


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_a_marker_of_a_new_coordinator_where_nothing_is_open(torn_after_failover):
    """After a failover markers are sent again: the next transaction waits for them, and is ended by none."""
    assert torn_after_failover == []


@shared_fixture
def torn_while_open(root, kind):
    history = History(2)
    history.end(0, kind)
    history.begin(3_000)
    history.mark(3_200, kind=kind, epoch=history.epoch)
    return history.list_torn(root)


@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_a_resent_marker_in_a_transaction_that_is_still_open(torn_while_open):
    assert torn_while_open == [("unexpected", Reason.LATE_COPY)]


@shared_fixture
def torn_by_next_marker(root, own, kind, version, is_first):
    history = History(version)
    if is_first and version == 2:
        history.data.clear()
    history.end(0, own, has_marker=False)
    history.transaction(5_000, OTHER)
    history.end(20_000, kind)
    return history.list_torn(root)


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("kind", [COMMIT, ABORT])
@pytest.mark.parametrize("own", [COMMIT, ABORT])
@pytest.mark.parametrize("is_first", [True, False], ids=["first in the partition", "later"])
def test_the_next_marker_ends_a_transaction_whose_marker_was_skipped(
    torn_by_next_marker, own, kind
):
    """KAFKA-20734: the coordinator skipped the marker, and another transaction of the producer ended meanwhile."""
    assert torn_by_next_marker == ([("torn", Reason.SKIPPED)] if own != kind else [])


@shared_fixture
def torn_after_empty_abort(root):
    history = History(0)
    history.end(0, ABORT, has_marker=False)
    history.end(20_000, COMMIT)
    return history.list_torn(root)


def test_an_aborted_transaction_may_have_written_nothing(torn_after_empty_abort):
    """Before version 2 only the time shows to which transaction a record belongs."""
    assert torn_after_empty_abort == []


@shared_fixture
def alarms_after_downgrade(root, is_lost):
    logs = start(1)
    for number in range(10):
        epoch, version = min(number, 5), 2 if number < 5 else 0
        has_marker = not (is_lost and number == 9)
        logs.transaction(5_000 * number, epoch=epoch, version=version, has_marker=has_marker)
    if is_lost:
        logs.transaction(100_000, 2)
    return logs.audit(root)


@pytest.mark.parametrize("is_lost", [False, True])
def test_transactions_keep_their_epoch_after_a_downgrade(alarms_after_downgrade, is_lost):
    """Version 2 ends a transaction with the epoch that the next one has; without it nothing is bumped."""
    assert (
        ("marker_audit/missing" in alarms_after_downgrade)
        if is_lost
        else alarms_after_downgrade == set()
    )


@shared_fixture
def alarms_of_unaware_client(root, outcome, is_torn):
    logs = start(1)
    for number in range(10):
        at, end = 5_000 * number, number + 1
        logs.state(at, ONGOING, epoch=number, **(TAGS[2] if number <= 3 else {}))
        logs.write(at + 2, epoch=number)
        logs.state(at + 10, PREPARE[outcome], epoch=end, **(TAGS[2] if number < 3 else {}))
        kind = outcome ^ (is_torn and number == 7)
        logs.mark(at + 15, kind=kind, epoch=end)
        logs.state(at + 20, COMPLETE[outcome], epoch=end, **(TAGS[2] if number < 3 else {}))
    return logs.audit(root)


@pytest.mark.parametrize("outcome", [COMMIT, ABORT])
@pytest.mark.parametrize("is_torn", [False, True])
def test_a_client_goes_on_as_under_version_2(alarms_of_unaware_client, is_torn):
    """The version is lowered to 0 during the fourth transaction. A client only notices when it reconnects."""
    assert alarms_of_unaware_client == ({"marker_audit/wrong_outcome"} if is_torn else set())
