"""For every recording, the replay agrees with the snapshots and transaction indexes that the brokers wrote."""

import pytest

from pipeline.wire.sidecars import producer_snapshot, txn_index
from tests.differential.replicas import list_replicas
from tests.support.recordings import all_recordings

pytestmark = pytest.mark.slow

FOLDERS = pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
MARKER_SETS_OFFSET = ("0.11",)
MARKER_KEEPS_TIME = ("1.1.1", "2.0.1", "2.3.1")
INDEXES_EMPTY_ABORTS = (*MARKER_SETS_OFFSET, *MARKER_KEEPS_TIME, "2.5.1")


def is_made_by(recording, versions):
    return any(f"-{version}" in recording.name for version in versions)


@FOLDERS
def test_producer_state_equals_each_snapshot(folder):
    for replica in list_replicas(folder):
        for offset, content in replica.read_files("snapshot"):
            snapshot, history = producer_snapshot.read(content), replica.replay(offset)
            assert set(history.open_offsets) <= {entry.producer_id for entry in snapshot}
            for entry in snapshot:
                if not 0 <= entry.last_offset < replica.history_start:
                    check_entry(folder, entry, history.describe_producer(entry.producer_id))


def check_entry(folder, entry, replayed):
    if is_made_by(folder, MARKER_SETS_OFFSET):
        assert entry.last_offset >= replayed.last_offset
        assert entry.offset_delta in (replayed.offset_delta, 0)
        entry = entry._replace(last_offset=replayed.last_offset, offset_delta=replayed.offset_delta)
    if is_made_by(folder, MARKER_KEEPS_TIME):
        assert entry.timestamp_ms <= replayed.timestamp_ms
        assert entry.coordinator_epoch in (replayed.coordinator_epoch, -1)
        entry = entry._replace(
            timestamp_ms=replayed.timestamp_ms, coordinator_epoch=replayed.coordinator_epoch
        )
    assert entry == replayed


@FOLDERS
def test_aborted_ranges_equal_the_transaction_index(folder):
    for replica in list_replicas(folder):
        indexed = [
            entry[1:]
            for _, content in replica.read_files("txnindex")
            for entry in txn_index.read(content)[0]
            if entry.first_offset != entry.last_offset
            or not is_made_by(folder, INDEXES_EMPTY_ABORTS)
        ]
        replayed = replica.replay(replica.log_end_offset).list_aborted()
        assert set(replayed) <= set(indexed), replica.folder
        assert [entry for entry in indexed if entry[2] >= replica.history_start] == [
            entry for entry in replayed if entry[2] >= replica.history_start
        ], replica.folder


def test_some_histories_are_complete():
    """The tests above would check nothing if every history counted as cut."""
    replicas = [replica for folder in all_recordings()[:5] for replica in list_replicas(folder)]
    assert sum(replica.history_start == 0 and bool(replica.batches) for replica in replicas) > 4
