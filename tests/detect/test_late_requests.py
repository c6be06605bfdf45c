"""Real clusters with late requests and with a slow clock, and the stored findings that release 1.7.0 had for them."""

from dataclasses import replace
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.detect import manual_abort
from pipeline.detect.markers.classes import MISSING, UNEXPECTED
from pipeline.detect.markers.clock_differences import find_clock_differences
from pipeline.detect.markers.empty_commits import find_empty_commits
from pipeline.earlier_releases import corrections
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, PROVEN
from pipeline.settings.config import Config
from tests.detect.given_facts import make_finding
from tests.detect.small import COMPLETE, PREPARE, Small, late_write, start
from tests.support import harness, log_layout
from tests.support.builders import ABORT, COMMIT, EMPTY, NOW_MS, ONGOING
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
FAULTS = Path(__file__).parents[1] / "faults"
REPEATS = {("orders", 0, 84), ("__consumer_offsets", 2, 236), ("credits", 0, 205)}


def read_fault(name, root):
    unpack_archive(FAULTS / name / "logs.tar.gz", root)
    return harness.read(root / "logs")


def store(finding_class, finding, **changes):
    return replace(finding, code=finding_class.code, label=finding_class.name, **changes)


def locate(finding):
    return finding.topic, finding.partition, finding.first_offset


@shared_fixture
def late(root):
    """The findings, and the places of those markers whose `unexpected` of an earlier release would be withdrawn."""
    audit = read_fault("late-requests", root)
    findings = audit.detect()
    stored = [store(UNEXPECTED, row) for row in findings if row.label in ("duplicate", "torn")]
    facts = replace(audit, earlier_findings=stored)
    return findings, {locate(row) for row in stored if corrections.is_corrected(facts, row)}


def test_late_requests_are_judged_by_their_effect(late):
    findings, withdrawn = late
    faults = [row for row in findings if row.code == "marker_audit" and row.severity != INFO]
    assert {
        (row.label, row.certainty, span.topic, span.first_offset, span.last_offset)
        for row in faults
        for span in row.ranges or [None]
    } == {("torn", PROVEN, "stock", 82, 82), ("split", "suspicion", "debits", 232, 232)}
    assert {locate(row) for row in findings if row.label == "duplicate"} >= REPEATS
    assert not any(row.code == manual_abort.CODE for row in findings)
    assert withdrawn >= REPEATS
    assert ("stock", 1, 83) not in withdrawn


@shared_fixture
def slow(root):
    audit = read_fault("slow-clock", root)
    (newest,) = (
        row
        for row in audit.expected_markers
        if (row["topic"], row["partition"], row["producer_id"], row["prepare_epoch"])
        == ("invoices", 1, 0, 53)
    )
    place = {"topic": "invoices", "partition": 1, "producer_id": 0}
    stored = make_finding(MISSING, **place, first_offset=newest["prepare_offset"])
    return (
        {row.label for row in audit.detect() if row.code == "marker_audit"},
        find_clock_differences(audit)[0],
        [
            corrections.is_corrected(audit, row)
            for row in (stored, replace(stored, first_offset=10**6))
        ],
    )


def test_a_slow_clock_proves_no_missing_marker(slow):
    labels, difference, is_withdrawn = slow
    assert labels <= {"duplicate"}
    assert 201_000 <= difference.sufficient_skew_ms <= 202_000
    assert is_withdrawn == [True, False]


@shared_fixture
def is_real_loss_withdrawn(root):
    logs = start(1).commit_regularly(0, 30_000)
    logs.transaction(30_000, has_marker=False)
    logs.commit_regularly(35_000, 60_000).write_to(root)
    audit = harness.read(root)
    (lost,) = (row for row in audit.detect() if row.is_of(MISSING))
    return corrections.is_corrected(audit, lost)


def test_a_real_loss_is_not_withdrawn(is_real_loss_withdrawn):
    assert not is_real_loss_withdrawn


@shared_fixture
def split_offsets(root, history):
    """A word is a transaction that adds its letters in order. A capital one gets no record, and `/` is a restart."""
    logs = {name: Small() for name in "abs"}
    epoch = 0
    logs["s"].state(-100, EMPTY)
    for number, word in enumerate(history.split()):
        at = 5_000 * number
        if word == "/":
            epoch += 1
            logs["s"].state(at, EMPTY, epoch=epoch)
            continue
        outcome = COMMIT if word[0] == "+" else ABORT
        lists = []
        for step, letter in enumerate(word[1:]):
            lists = [*lists, (letter.lower(), 0)]
            logs["s"].state(at + step, ONGOING, epoch=epoch, lists=lists, start_ms=NOW_MS + at)
            if letter.islower():
                logs[letter].write(at + step, epoch=epoch)
            logs[letter.lower()].mark(at + 15, kind=outcome, epoch=epoch)
        for delay, state in ((10, PREPARE), (20, COMPLETE)):
            logs["s"].state(
                at + delay, state[outcome], epoch=epoch, lists=lists, start_ms=NOW_MS + at
            )
    log = log_layout.LogDir(root)
    log.segment("__transaction_state", 0, logs["s"].states)
    for name in "ab":
        log.segment(name, 0, logs[name].data)
    log.finish()
    findings = find_empty_commits(harness.read(root))
    return [(span.topic, span.first_offset) for row in findings for span in row.ranges]


@pytest.mark.parametrize(
    ("history", "records"),
    [
        pytest.param("+ab " * 5 + "+aB / +ab", [("a", 10)], id="the client starts again"),
        pytest.param("+ab " * 5 + "+aB -A / +ab", [("a", 10)], id="it aborts first"),
        pytest.param("+ab " * 5 + "+aB +ab", [], id="its epoch commits again"),
        pytest.param("+ab " * 5 + "+Ba / +ab", [], id="it wrote after it had added the partition"),
        pytest.param("+ab " * 5 + "/ +aB / +ab", [], id="its epoch had no earlier commit"),
        pytest.param("+ab " * 5 + "-aB / +ab", [], id="an abort"),
        pytest.param("+ab " * 5 + "+B / +ab", [], id="nothing was committed"),
        pytest.param("+ab +aB " * 5 + "/ +ab", [], id="a habit"),
    ],
)
def test_a_commit_without_its_last_write_is_suspected(split_offsets, records):
    assert split_offsets == records


@shared_fixture
def hangs(root, is_dated, other_ahead_ms):
    """A late write in running brokers. Another partition may show a wrong clock."""
    logs = late_write(until_ms=300_000, log_append_time=True)
    if not is_dated:
        logs.data = []
        logs.write(5_000, log_append_time=True)
    logs.write_to(root, is_clean=False)
    other = Small()
    for at in range(10_000, 300_000, 20_000):
        other.mark(at + 15 + other_ahead_ms, 7)
    log = log_layout.LogDir(root, 3)
    log.segment("other", 0, other.data)
    log.finish(clean=False)
    config = Config(copy_started_ms=NOW_MS + 300_000, transaction_state_partitions=1)
    findings = harness.read(root, config).detect()
    return [tuple(row.assumes) for row in findings if row.code == "hanging_transaction"]


@pytest.mark.parametrize(
    ("is_dated", "other_ahead_ms", "assumptions"),
    [
        pytest.param(True, 0, [()], id="a marker shows both clocks"),
        pytest.param(False, 0, [], id="one correct clock says nothing about another"),
        pytest.param(True, 7_000, [(Assumption.CLOCKS_AGREE,)], id="another clock is wrong"),
    ],
)
def test_the_age_of_a_hang_needs_clocks_that_agree(hangs, assumptions):
    assert hangs == assumptions


@shared_fixture
def losses_after_repeat(root):
    logs = start(1).commit_regularly(0, 30_000)
    logs.mark(25_020)
    logs.transaction(30_000, has_marker=False)
    logs.commit_regularly(35_000, 60_000).write_to(root)
    return [list(row.assumes) for row in harness.read(root).detect() if row.is_of(MISSING)]


def test_a_repeat_does_not_stand_in_for_a_lost_marker(losses_after_repeat):
    """By order alone, the repeat could be that marker. So the loss is reported, but not proven."""
    assert losses_after_repeat == [[Assumption.MARKERS_ARE_OF_OTHERS]]
