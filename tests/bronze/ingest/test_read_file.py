"""One file becomes rows of the physical bronze table."""

import os

from pipeline.bronze.ingest import read_file, tasks
from pipeline.bronze.ingest.segment_stats import find_disjointed, merge_parts, resolve_overlaps
from pipeline.bronze.ingest.tasks import Task, list_tasks
from schemas import bronze
from tests.bronze.inputs.reading import list_reasons, plan_inputs, read_input, read_tasks
from tests.support import builders
from tests.support.builders import Rec
from tests.support.log_layout import LogDir, offset_index, snapshot, txn_index


def write_segment(root, batches, topic="orders"):
    LogDir(root).segment(topic, 0, batches)
    (task,) = list_tasks(plan_inputs(root))
    return task


def test_headers_keep_null_apart_from_minus_one(tmp_path):
    batches = [
        builders.batch(0, 2, producer_id=7, producer_epoch=1, base_sequence=5, transactional=True),
        builders.marker(2, producer_id=7, producer_epoch=1, coordinator_epoch=9),
        builders.batch(3, 0, last_offset_delta=1, delete_horizon_ms=77, timestamp_ms=-1),
    ]
    data, marker, emptied = read_tasks(write_segment(tmp_path, batches))["batch"]
    assert (data["producer_id"], data["base_sequence"], data["records_count"]) == (7, 5, 2)
    assert data["delete_horizon_ms"] is data["control_type"] is data["coordinator_epoch"] is None
    assert marker["is_control"]
    assert (marker["control_type"], marker["coordinator_epoch"]) == (1, 9)
    assert (emptied["producer_id"], emptied["records_count"]) == (-1, 0)
    assert (emptied["delete_horizon_ms"], emptied["max_timestamp_ms"]) == (77, None)


def test_the_scan_row_summarises_the_file(tmp_path):
    batches = [
        builders.batch(0, 2, timestamp_ms=50),
        builders.batch(5, 0, last_offset_delta=2, partition_leader_epoch=3),
        builders.marker(8, producer_id=1, timestamp_ms=900),
        builders.batch(9, 1, timestamp_ms=700, log_append_time=True),
    ]
    (scan,) = read_tasks(write_segment(tmp_path, batches))["scan"]
    assert (scan["first_offset"], scan["last_offset"]) == (0, 9)
    assert (scan["batch_count"], scan["record_count"], scan["marker_count"]) == (4, 4, 1)
    assert (scan["hole_end_offset"], scan["shortened_end_offset"]) == (5, 7)
    assert (scan["first_broker_ms"], scan["last_broker_ms"]) == (700, 700)
    assert scan["max_leader_epoch"] == 3
    assert scan["readable_bytes"] == scan["size_bytes"] == sum(map(len, batches))


def test_damage_names_its_neighbours(tmp_path):
    batches = [builders.batch(offset, 1) for offset in range(6)]
    batches[3] = batches[3][:-1] + bytes([batches[3][-1] ^ 1])
    rows = read_tasks(write_segment(tmp_path, [*batches, batches[0][:40]]))
    wrong, torn = rows["unreadable"]
    assert (wrong["reason"], wrong["after_offset"], wrong["next_offset"]) == ("crc", 2, 4)
    assert (torn["reason"], torn["after_offset"], torn["is_tail"]) == ("torn_tail", 5, True)
    assert [row["base_offset"] for row in rows["batch"]] == [0, 1, 2, 4, 5]
    assert rows["scan"][0]["hole_end_offset"] == 4


def test_coordinator_records_are_rows_and_their_batches_are_not(tmp_path):
    values = builders.txn_value(1, producer_id=5, partitions=[("b", 1), ("a", 2)], start_ms=10)
    batches = [
        builders.txn_entry(0, "id", values, partition_leader_epoch=2),
        builders.txn_entry(1, "id", None),
        builders.batch(2, [Rec(builders.txn_key("id"), b"\x00")]),
    ]
    task = write_segment(tmp_path, batches, "__transaction_state")
    rows = read_tasks(task)
    value, tombstone = rows["txn_state"]
    assert (value["transactional_id"], value["state"], value["start_ms"]) == ("id", 1, 10)
    assert value["partitions"] == "a\x002\x01b\x001"
    assert (value["partition_leader_epoch"], value["crc"] > 0) == (2, True)
    assert tombstone["value_version"] is tombstone["state"] is tombstone["start_ms"] is None
    assert list_reasons(rows) == ["bad_record"]
    assert "batch" not in rows
    assert len(read_tasks(task, headers_only=True)["batch"]) == 3


def test_group_records_and_transactional_commits(tmp_path):
    key, commit = builders.offset_key("g", "orders", 3), builders.offset_value(42, commit_ms=99)
    batches = [
        builders.batch(0, [Rec(key, commit)]),
        builders.batch(1, [Rec(key, None)], producer_id=4, base_sequence=0, transactional=True),
        builders.batch(2, [Rec(builders.group_key("g"), None)]),
        builders.batch(3, [Rec(builders.group_key("g", 999), b"")]),
        builders.marker(4, producer_id=4),
    ]
    task = write_segment(tmp_path, batches, "__consumer_offsets")
    rows = read_tasks(task)
    plain, deleted = rows["offset_commit"]
    assert (plain["committed_offset"], plain["commit_timestamp_ms"]) == (42, 99)
    assert (plain["is_transactional"], plain["producer_id"]) == (False, -1)
    assert (deleted["value_version"], deleted["committed_offset"]) == (None, None)
    assert (deleted["is_transactional"], deleted["producer_id"]) == (True, 4)
    assert [row["record_type"] for row in rows["group_metadata"]] == [2, 999]
    assert [row["base_offset"] for row in rows["batch"]] == [1, 4]


def test_sidecars_are_rows_and_broken_ones_are_damage(tmp_path):
    log_dir = LogDir(tmp_path)
    log_dir.sidecar("orders", 0, 10, "snapshot", snapshot([(7, 1, 5, 9, 2, 1000, 3, -1)]))
    log_dir.sidecar("orders", 0, 0, "txnindex", txn_index([(7, 1, 4, 5)]) + b"torn")
    log_dir.sidecar("orders", 0, 20, "snapshot", b"\x00\x01")
    rows = read_input(tmp_path)
    aborted, producer = rows["sidecar"]
    assert (aborted["entry_kind"], aborted["end_offset"]) == ("aborted_txn", 0)
    assert (producer["entry_kind"], producer["end_offset"]) == ("producer_snapshot", 10)
    assert (aborted["first_offset"], producer["current_txn_first_offset"]) == (1, None)
    assert list_reasons(rows) == ["sidecar_torn_tail"]


def test_a_sidecar_of_any_size_costs_no_memory(tmp_path):
    file = LogDir(tmp_path).sidecar("orders", 0, 10, "snapshot", b"")
    os.truncate(file, 1 << 40)
    (row,) = read_input(tmp_path)["unreadable"]
    assert row["reason"] == "sidecar_too_large"


def test_a_file_that_changed_or_vanished_is_a_row(tmp_path):
    task = write_segment(tmp_path, [builders.batch(0, 1)])
    with open(task.path, "ab") as stream:
        stream.write(builders.batch(1, 1))
    rows = read_tasks(task)
    assert [row["base_offset"] for row in rows["batch"]] == [0, 1]
    assert list_reasons(rows) == [read_file.CHANGED]
    os.unlink(task.path)
    rows = read_tasks(task)
    assert list_reasons(rows) == ["io"]
    assert rows["scan"][0]["batch_count"] == 0


def test_a_file_that_cannot_be_read_is_a_row(tmp_path):
    # A directory opens and does not read, whoever the user is.
    task = write_segment(tmp_path, [builders.batch(0, 1)])
    rows = read_tasks(task._replace(path=str(tmp_path)))
    assert {row["reason"] for row in rows["unreadable"]} == {"io"}


PART_BYTES = 300


def write_indexed_segment(root, is_wrong=False):
    """Writes records whose values are batches. A wrong index points into such a value."""
    quoted = builders.batch(1, 1)
    batches = [
        builders.batch(number, [Rec(b"k", quoted)], producer_id=number % 3) for number in range(40)
    ]
    log_dir = LogDir(root)
    log_dir.segment("orders", 0, batches)
    size = len(batches[0])
    inside = batches[0].index(quoted)
    entries = [
        (number, number * size + (inside if is_wrong and number == 20 else 0))
        for number in range(4, 40, 4)
    ]
    log_dir.sidecar("orders", 0, 0, "index", offset_index(entries))
    return plan_inputs(root)


def test_the_parts_of_a_split_file_give_the_same_rows_as_the_whole(tmp_path):
    plan = write_indexed_segment(tmp_path)
    parts = read_tasks(*list_tasks(plan, part_bytes=PART_BYTES))
    unsplit = {file.segment_id for file in plan.files}
    whole = read_tasks(*list_tasks(plan, whole=unsplit, part_bytes=PART_BYTES))
    assert len(parts["scan"]) > 4 * len(whole["scan"])
    assert parts["batch"] == whole["batch"]
    assert not find_disjointed(parts["scan"])
    (joined,), (plain,) = merge_parts(parts["scan"]), merge_parts(whole["scan"])
    assert [
        name for name in bronze.SEGMENT.names if getattr(joined, name) != getattr(plain, name)
    ] == []


def test_a_split_inside_a_record_is_detected(tmp_path):
    parts = list_tasks(write_indexed_segment(tmp_path, is_wrong=True), part_bytes=PART_BYTES)
    assert find_disjointed(read_tasks(*parts)["scan"]) == {parts[0].segment_id}


def test_a_useless_or_missing_index_splits_nothing(tmp_path):
    plan = write_indexed_segment(tmp_path)
    index = next(tmp_path.rglob("*.index"))
    index.write_bytes(offset_index([(offset, offset * 97) for offset in range(4, 40, 4)]))
    assert list_tasks(plan, part_bytes=PART_BYTES) == list_tasks(plan)
    index.unlink()
    assert list_tasks(plan, part_bytes=PART_BYTES) == list_tasks(plan)


def test_an_offset_counts_once(tmp_path):
    log_dir = LogDir(tmp_path)
    for first, last in ((0, 9), (3, 5), (8, 12), (13, 14)):
        log_dir.segment(
            "orders", 0, [builders.batch(number, 1) for number in range(first, last + 1)]
        )
    segments, keep_from = resolve_overlaps(merge_parts(read_input(tmp_path)["scan"]))
    by_base = {row.base_offset: row for row in segments}
    assert [by_base[base].is_superseded for base in (0, 3, 8, 13)] == [False, True, False, False]
    assert keep_from == {by_base[3].segment_id: 10, by_base[8].segment_id: 10}


def test_work_is_balanced_and_complete():
    template = Task("p", "number", "log", 0, 1, 2, "t", 0)
    all_tasks = [
        template._replace(base_offset=number, size=number * 1_000_000) for number in range(50)
    ]
    shares = tasks.balance_tasks(all_tasks, 6)
    assert sorted(task for share in shares for task in share) == sorted(all_tasks)
    loads = [sum(task.cost for task in share) for share in shares]
    assert max(loads) < sum(loads) / 6 + all_tasks[-1].cost
    logs = [
        template._replace(replica_id=number % 3 << 40, base_offset=-number) for number in range(9)
    ]
    assert [
        [(task.replica_id >> 40, task.base_offset) for task in share]
        for share in tasks.balance_tasks(logs, 3)
    ] == [[(first, -first - 6), (first, -first - 3), (first, -first)] for first in range(3)]
    assert tasks.balance_tasks([], 6) == []
    large = all_tasks[0]._replace(size=tasks.BIN_BYTES // 4, start=0, end=None)
    assert len(tasks.balance_tasks([large._replace(base_offset=n) for n in range(400)], 6)) == 100
