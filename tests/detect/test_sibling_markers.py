"""Transactions whose decisions the cleaner has removed, so that only their markers are left to compare."""

from collections import Counter

import pytest

from pipeline.gate.unproven import list_unproven_doubts
from pipeline.model.assumptions import Assumption
from pipeline.settings.sections import Gate
from schemas.codes import TXN_TOPIC
from tests.support import builders, harness
from tests.support.builders import ABORT, COMMIT, NOW_MS
from tests.support.following import follow
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

CASES = {
    "lost COMMIT": ("d0 C1 d1 d1 d2 A3", "d1 C2", [("lost", 2, 3, True)]),
    "lost ABORT": ("d0 C1 d1 d2 C3", "d1 A2", [("aborted", 2, 2, True)]),
    "two lost markers": ("d0 C1 d1 d2 d3 A4", "d1 C2", [("lost", 2, 2, True)]),
    "aborted by hand": ("d0 C1 d1 A1 C2", "d1 C2", [("lost", 2, 2, True)]),
    "aborted by hand, and continued": ("d0 C1 d1 A1 d1 C2", "d0 C1", [("lost", 2, 2, True)]),
    "hang of a commit": ("d0 C1 d1 d1", "d1 C2", ["committed"]),
    "hang of a commit and of more": ("d0 C1 d1 d2", "d1 C2", ["unknown"]),
    "hang of an abort": ("d0 C1 d1", "d1 A2", ["unknown"]),
    "the next marker has the same outcome": ("d0 C1 d1 d2 C3", "d1 C2", []),
    "healthy": ("d0 C1 d1 A2 d2 C3", "d1 A2 d2 C3", []),
    "version 1": ("d0 C0 d0 A0 d0 A1", "d0 C0 d1 C1", []),
    "upgrade within an epoch": ("d0 A0", "d0 C1 d1 C2", []),
    "timeout of an older client": ("d0 C1 d2 C2 d2 A2", "d2 A3", []),
    "marker in a hole": ("d0 C1 d1 .2 d2 A3", "d1 C2", []),
}
"""Two partitions of one producer, and what is found. Each batch is data, a COMMIT, an ABORT or gone, with its epoch."""


def build_batches(history):
    sequences = Counter()
    for offset, (kind, epoch) in enumerate(history.split()):
        fields = {"producer_id": 7, "producer_epoch": int(epoch), "timestamp_ms": NOW_MS + offset}
        if kind == "d":
            yield builders.batch(
                offset, 1, base_sequence=sequences[epoch], transactional=True, **fields
            )
            sequences[epoch] += 1
        elif kind != ".":
            yield builders.marker(offset, COMMIT if kind == "C" else ABORT, **fields)


def build_decision(listed):
    """The commit of epoch 1 in the `listed` partitions, if there are any."""
    if not listed:
        return
    partitions = [("orders", partition) for partition in listed]
    steps = {38: (builders.PREPARE_COMMIT, partitions), 39: (builders.COMPLETE_COMMIT, [])}
    for offset, (state, named) in steps.items():
        value = builders.txn_value(
            state,
            producer_id=7,
            producer_epoch=2,
            partitions=named,
            last_update_ms=NOW_MS,
            version=1,
            client_transaction_version=2,
        )
        yield builders.txn_entry(offset, "writer", value, timestamp_ms=NOW_MS + 1)


def read_histories(root, histories, listed=()):
    disk = LogDir(root, 1)
    for partition, history in enumerate(histories):
        disk.segment("orders", partition, list(build_batches(history)))
    later_ms = NOW_MS + 3_600_000
    last = builders.txn_value(
        builders.EMPTY, producer_id=7, producer_epoch=9, last_update_ms=later_ms
    )
    entry = builders.txn_entry(40, "writer", last, timestamp_ms=later_ms)
    disk.segment(TXN_TOPIC, 0, [*build_decision(listed), entry], base_offset=0)
    disk.finish()
    return harness.read(root)


@shared_fixture
def findings(root, case, listed):
    (result,) = follow(
        read_histories(root, CASES[case][:2], listed), codes=["marker_audit", "hanging_transaction"]
    )
    return result.findings


@pytest.mark.parametrize("listed", [()])
@pytest.mark.parametrize("case", CASES)
def test_markers_of_one_epoch_are_compared(findings, case):
    torn = [
        (span.effect, span.first_offset, span.last_offset, span.is_exact)
        for finding in findings
        if finding.label == "torn"
        for span in finding.ranges
    ]
    outcomes = [row.record_outcome for row in findings if row.code == "hanging_transaction"]
    assert torn + outcomes == CASES[case][2]
    assert {finding.partition for finding in findings} <= {0}
    assumed = {assumption for finding in findings for assumption in finding.assumes}
    assert (Assumption.OUTCOME_AS_ELSEWHERE in assumed) == case.startswith("hang of a commit")
    assert (Assumption.PARTITION_WAS_ADDED in assumed) == ("lost" in case)


@pytest.mark.parametrize("listed", [(0, 1), (1,)])
@pytest.mark.parametrize("case", ["lost COMMIT", "hang of a commit"])
def test_a_decision_that_is_left_must_list_the_partition(findings, listed):
    is_committed = any(row.label == "torn" or row.record_outcome == "committed" for row in findings)
    assert is_committed == (0 in listed)


@shared_fixture
def nights_without_witness(root, ending):
    """Only the first night has the other partition's marker."""
    nights = (["d0 C1 d1", "d1 C2"], ["d0 C1 d1"], *[[f"d0 C1 d1 {ending}"]] * 2)
    audits = [read_histories(root / str(number), logs) for number, logs in enumerate(nights)]
    results = follow(*audits, codes=["marker_audit", "hanging_transaction", "mixed_epochs"])
    return [
        {row.label: list(row.assumes) for row in result.findings if not row.end_reason}
        for result in results
    ]


@pytest.mark.parametrize(
    ("ending", "expected"),
    [
        ("d2 C3", {}),
        ("d2 A3", {"torn": [Assumption.PARTITION_WAS_ADDED], "shared_marker": []}),
        ("d2 d3 C4", {"shared_marker": []}),
    ],
)
def test_each_night_carries_the_assumption(nights_without_witness, expected):
    hang = {"epoch_mismatch": [Assumption.OUTCOME_AS_ELSEWHERE]}
    assert nights_without_witness == [hang, hang, expected, expected]


REPAIRED = ("d0 C1 d1 d2 C3", "d1 C2")
EXCUSES = {
    "the same commit": (REPAIRED, "major"),
    "another outcome": (("d0 C1 d1 d2 C3", "d1 A2"), "critical"),
    "no earlier commit under version 2": (("d0 C0 d1 d2 C3", "d1 C2"), "critical"),
    "a commit that kept the epoch": (("d0 C1 d1 d2 C3", "d1 C1 d1 C2"), "critical"),
    "an abort that kept the epoch": (("d0 C1 d1 d2 C3", "d1 A1 d1 C2"), "critical"),
    "a write after its own marker": (("d0 C1 C2 d1 d2 C3", "d1 C2"), "critical"),
    "a further epoch": (("d0 C1 d1 d2 d3 C4", "d1 C2"), "critical"),
    "the same abort": (("d0 C1 d1 d2 A3", "d1 A2"), "major"),
    "an abort that may have fenced an older client": (("d0 C1 d2 d3 A4", "d2 A3"), "critical"),
}


@shared_fixture
def shared_markers(root, histories):
    (result,) = follow(read_histories(root, histories), codes=["mixed_epochs"])
    return result.findings


@pytest.mark.parametrize(("histories", "severity"), EXCUSES.values(), ids=list(EXCUSES))
def test_another_marker_excuses_only_an_epoch_that_is_one_transaction(shared_markers, severity):
    (finding,) = shared_markers
    assert finding.severity == severity
    assert (finding.certainty == "proven") == (severity == "critical")
    assert bool(list_unproven_doubts([finding], Gate())) == (severity == "major")


@shared_fixture
def runs_around_witness(root):
    alone = read_histories(root / "alone", REPAIRED[:1])
    return follow(alone, read_histories(root / "both", REPAIRED), alone, codes=["mixed_epochs"])


def test_an_excuse_corrects_a_stored_proof_and_outlasts_its_marker(runs_around_witness):
    states = [(row.severity, row.status) for run in runs_around_witness for row in run.findings]
    assert states == [("critical", "new"), ("major", "open"), ("major", "open")]
