"""Snapshots, indexes and leader epoch files that do not fit their log, and segments that are missing."""

import pytest

from pipeline.bronze.coverage.files.gaps import find_segment_gaps
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import LogDir, Plan
from pipeline.detect import damaged_log, visibility
from pipeline.detect.files.broker_files import LogPlace
from pipeline.replay.index_check import IndexProblem
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from tests.support import builders, harness, log_layout
from tests.support.builders import ABORT, COMMIT, NOW_MS
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.spark

PLACE = LogPlace(0, "t", 0, 1, 0, 0, 100, True, None, False)
RUNNING = PLACE._replace(is_stopped=False)


def make_transaction(offset, sequence, outcome=COMMIT, marker_epoch=0):
    """Returns a batch of three records of producer 1, and its marker."""
    producer = {"producer_id": 1, "producer_epoch": 0, "transactional": True}
    marker = {"producer_epoch": marker_epoch, "coordinator_epoch": 3, "timestamp_ms": NOW_MS + 5}
    return [
        builders.batch(offset, 3, base_sequence=sequence, **producer),
        builders.marker(offset + 3, outcome, **marker),
    ]


BATCHES = [*make_transaction(0, 0), *make_transaction(4, 3), *make_transaction(8, 6, ABORT, 1)]
SNAPSHOTS = {
    4: SnapshotEntry(1, 0, 2, 2, 2, NOW_MS + 5, 3, -1),
    7: SnapshotEntry(1, 0, 5, 6, 2, NOW_MS, 3, 4),
    12: SnapshotEntry(1, 1, -1, -1, 0, NOW_MS + 5, 3, -1),  # A marker raised the epoch.
}
ALLOWED = [
    (4, {}),
    (4, {"last_offset": 3, "offset_delta": 0}),
    (4, {"timestamp_ms": NOW_MS}),
    (4, {"timestamp_ms": -1, "coordinator_epoch": -1}),
]
WRONG = [
    (4, {"last_sequence": 6}),
    (4, {"producer_epoch": 1}),
    (4, {"last_offset": 1}),
    (4, {"offset_delta": 1}),
    (4, {"timestamp_ms": NOW_MS + 1}),
    (4, {"coordinator_epoch": 4}),
    (4, {"current_txn_first_offset": 0}),
    (7, {"current_txn_first_offset": -1}),
    (12, {"last_sequence": 8}),
]


@shared_fixture
def snapshot_audit(root, kept):
    log = log_layout.LogDir(root)
    for partition, (changed, fields) in enumerate(WRONG + ALLOWED):
        log.segment("t", partition, kept, base_offset=None if kept else 12)
        for end, entry in SNAPSHOTS.items():
            entries = [entry._replace(**fields) if end == changed else entry]
            log.sidecar("t", partition, end, "snapshot", log_layout.snapshot(entries))
    log.finish(clean=False)
    audit = harness.read(root)
    return audit, list(damaged_log.find(audit))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kept", "judged"),
    [(BATCHES, (4, 7, 12)), (BATCHES[1:], (7, 12)), (BATCHES[:3], (4, 7)), ([], ())],
    ids=["whole log", "start removed", "end not copied", "emptied by retention"],
)
def test_a_snapshot_is_compared_with_the_batches_that_are_left(snapshot_audit, kept, judged):
    audit, findings = snapshot_audit
    assert {(row.partition, row.first_offset) for row in findings} == {
        (partition, end) for partition, (end, _) in enumerate(WRONG) if end in judged
    }
    if not kept:
        replica = audit.replicas[0]
        assert replica.history_start_offset == replica.log_end_offset == 12
        assert not replica.is_complete


@shared_fixture
def index_findings(root, outcome, entries, cleaner_offset):
    log = log_layout.LogDir(root)
    log.segment("t", 0, make_transaction(0, 0, outcome) + make_transaction(4, 3, ABORT))
    log.sidecar("t", 0, 0, "txnindex", log_layout.txn_index([*entries, (1, 4, 7, 8)]))
    log.cleaner_offsets["t", 0] = cleaner_offset
    log.finish()
    return list(visibility.find(harness.read(root)))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outcome", "entries", "cleaner_offset", "expected"),
    [
        (ABORT, [(1, 0, 3, 4)], 0, []),
        (ABORT, [], 0, [("aborted_exposed", 0)]),
        (ABORT, [], 4, [("aborted_exposed", 0)]),
        (ABORT, [(1, 1, 3, 4)], 0, [("index_wrong", 1)]),
        (COMMIT, [(1, 0, 2, 3)], 0, [("committed_hidden", 0)]),
    ],
)
def test_a_txn_index_is_compared_with_the_markers(index_findings, expected):
    """KAFKA-13727: the cleaner lost an entry whose records remained, or the ABORT marker before a COMMIT."""
    assert [(finding.label, finding.first_offset) for finding in index_findings] == expected


@pytest.mark.parametrize(
    ("place", "in_log", "is_wrong"),
    [
        (PLACE, [(0, 0), (2, 40)], False),
        (PLACE, [(0, 0), (2, 45)], False),
        (PLACE, [(2, 39)], True),
        (PLACE, [(1, 30)], True),
        (PLACE, [(3, 60)], True),
        (RUNNING, [(3, 60)], False),
    ],
)
def test_leader_epochs_are_compared_with_their_checkpoint(place, in_log, is_wrong):
    assert any(damaged_log.check_leader_epochs(place, [(0, 0), (2, 40)], in_log)) == is_wrong
    assert not any(damaged_log.check_leader_epochs(place, [], in_log))


@pytest.mark.parametrize(
    ("place", "severity"),
    [
        (PLACE, "major"),
        (RUNNING, "info"),
        (RUNNING._replace(recovery_point=90), "major"),
        (RUNNING._replace(recovery_point=20), "info"),
        (RUNNING._replace(recovery_point=90, is_cleaned=True), "info"),
    ],
)
def test_a_wrong_index_is_major_only_where_it_has_to_agree(place, severity):
    findings = damaged_log.check_indexes(place, "t-0/0.log", [IndexProblem("index", 1, 30, 7, 0)])
    assert [finding.severity for finding in findings] == [severity]


REPLICA = ReplicaFacts(
    replica_id=1, copy=0, topic="orders", partition=0, topic_id=None, broker_id=1, log_dir="/logs",
    is_replayed=True, is_one_instant=True, history_start_offset=0, listed_start_offset=None,
    local_log_start_offset=None, cleaner_offset=None, high_watermark=None, log_end_offset=40,
    max_leader_epoch=0, first_broker_ms=None, read_until_ms=None, frontier_ms=None, is_complete=False, is_damaged=False,
)  # fmt: skip
STOPPED = LogDir("/logs", is_clean_shutdown=True)


def make_segment(number, base, first, last, **fields):
    segment = Segment(number, 1, "", base, first_offset=first, last_offset=last, max_leader_epoch=0)
    return segment._replace(**fields)


FIRST, LAST = make_segment(1, 0, 0, 9), make_segment(3, 20, 20, 39)
CASES = {
    "lost": ([FIRST, LAST], {}, [(9, 20, False)]),
    "none lost": ([FIRST, make_segment(2, 10, 10, 19), LAST], {}, []),
    "the first ones removed by retention": ([LAST], {}, []),
    "copied from a running broker": ([FIRST, LAST], {"log_dir": LogDir("/logs")}, [(9, 20, True)]),
    "below the log start": ([FIRST, LAST], {"listed_start_offset": 20}, []),
    "partly below the log start": ([FIRST, LAST], {"listed_start_offset": 15}, [(9, 20, False)]),
    "the cleaner was there": (
        [FIRST, LAST],
        {"log_dir": LogDir("/logs", is_clean_shutdown=True, cleaner_offsets={("orders", 5): 3})}, [],
    ),
    "the cleaner was elsewhere": (
        [FIRST, LAST],
        {"log_dir": LogDir("/logs", is_clean_shutdown=True, cleaner_offsets={("other", 0): 3})},
        [(9, 20, False)],
    ),
    "a hole inside a segment": ([make_segment(1, 0, 0, 9, hole_end_offset=5), LAST], {}, []),
    "a shortened batch": ([FIRST, make_segment(3, 20, 20, 39, shortened_end_offset=30)], {}, []),
    "an internal topic": ([FIRST, LAST], {"topic": "__consumer_offsets"}, []),
    "damage at its edge": ([FIRST, LAST], {"unreadable": [Unreadable(1, 1, 0, "", 9, "crc", "", 9, None, True)]}, []),
    "the first batch of a segment was removed": ([FIRST, make_segment(3, 10, 20, 39)], {}, []),
    "old message sets": ([make_segment(1, 0, 0, 9, max_leader_epoch=None), LAST], {}, []),
    "a superseded segment bridges nothing": (
        [FIRST, make_segment(2, 5, 5, 9, is_superseded=True), LAST], {}, [(9, 20, False)],
    ),
    "an empty segment": ([FIRST, make_segment(2, 10, None, -1), LAST], {}, [(9, 20, False)]),
}  # fmt: skip


@pytest.mark.parametrize("name", CASES)
def test_only_a_segment_that_was_lost_is_a_gap(name):
    segments, overrides, wanted = CASES[name]
    facts = dict(overrides)
    log_dir, unreadable = facts.pop("log_dir", STOPPED), facts.pop("unreadable", [])
    plan = Plan((), "cluster", (log_dir,), (), (), (), ())
    gaps = find_segment_gaps(plan, [REPLICA._replace(**facts)], segments, unreadable)
    assert [
        (gap.last_offset, gap.segment.base_offset, gap.is_running_copy) for gap in gaps
    ] == wanted


@shared_fixture
def explanations_of_regression(root, batch_offset):
    log = log_layout.LogDir(root)
    offsets = (0, 1, 2, batch_offset, 3, 4)
    log.segment("t", 0, [builders.batch(offset, 1) for offset in offsets])
    log.finish()
    return [finding.explanation for finding in damaged_log.find(harness.read(root))]


@pytest.mark.slow
@pytest.mark.parametrize(("batch_offset", "is_twice"), [(2, True), (0, False)])
def test_a_known_defect_is_named_for_an_offset_that_occurs_twice(
    explanations_of_regression, is_twice
):
    (explanation,) = explanations_of_regression
    assert ("KAFKA-7866" in explanation) == is_twice
