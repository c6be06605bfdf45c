"""Snapshots, indexes and leader epoch files that fit their log, and ones that do not."""

import pytest

from pipeline.detect import damaged_log, visibility
from pipeline.detect.common.broker_files import LogPlace
from pipeline.replay.index_check import IndexProblem
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from tests import builders, harness, log_layout
from tests.builders import ABORT, COMMIT, NOW_MS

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


@pytest.mark.parametrize(
    ("kept", "judged"),
    [(BATCHES, (4, 7, 12)), (BATCHES[1:], (7, 12)), (BATCHES[:3], (4, 7)), ([], ())],
    ids=["whole log", "start removed", "end not copied", "emptied by retention"],
)
def test_a_snapshot_is_compared_with_the_batches_that_are_left(kept, judged, tmp_path):
    log = log_layout.LogDir(tmp_path)
    for partition, (changed, fields) in enumerate(WRONG + ALLOWED):
        log.segment("t", partition, kept, base_offset=None if kept else 12)
        for end, entry in SNAPSHOTS.items():
            entries = [entry._replace(**fields) if end == changed else entry]
            log.sidecar("t", partition, end, "snapshot", log_layout.snapshot(entries))
    log.finish(clean=False)
    audit = harness.read(tmp_path)
    assert {(row.partition, row.first_offset) for row in damaged_log.find(audit)} == {
        (partition, end) for partition, (end, _) in enumerate(WRONG) if end in judged
    }
    if not kept:
        replica = audit.replicas[0]
        assert replica.history_start_offset == replica.log_end_offset == 12
        assert not replica.is_complete


@pytest.mark.parametrize(
    ("outcome", "entries", "cleaner_offset", "expected"),
    [
        (ABORT, [(1, 0, 3, 4)], 0, []),
        (ABORT, [], 0, [("aborted_exposed", 0)]),
        (ABORT, [], 4, []),
        (ABORT, [(1, 1, 3, 4)], 0, [("index_wrong", 1)]),
        (COMMIT, [(1, 0, 2, 3)], 0, [("committed_hidden", 0)]),
    ],
)
def test_a_txn_index_is_compared_with_the_markers(
    outcome, entries, cleaner_offset, expected, tmp_path
):
    """KAFKA-13727: the cleaner lost an entry whose records remained, or the ABORT marker before a COMMIT."""
    log = log_layout.LogDir(tmp_path)
    log.segment("t", 0, make_transaction(0, 0, outcome) + make_transaction(4, 3, ABORT))
    log.sidecar("t", 0, 0, "txnindex", log_layout.txn_index([*entries, (1, 4, 7, 8)]))
    log.cleaner_offsets["t", 0] = cleaner_offset
    log.finish()
    findings = visibility.find(harness.read(tmp_path))
    assert [(finding.label, finding.first_offset) for finding in findings] == expected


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
