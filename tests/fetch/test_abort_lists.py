"""How a fetch asks for the aborted transactions, and keeps them in its copy."""

import itertools
import shutil

import pytest

from pipeline.bronze.cluster.fetch import log as fetch_log
from pipeline.bronze.cluster.fetch.again import FaultyLog, mark_outdated
from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.settings.config import Config
from pipeline.storage.files import read_bounded
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars import abort_lists
from tests.fetch.test_many_fetches import kill_after
from tests.fetch.transactions import ORDERS, serve, set_index, write_log

A = ord("a")


def read_lists(root):
    plan = build_plan([str(root)])
    assert plan.unread == plan.skipped == ()
    return [
        (row.broker_id, row.first_offset, row.last_offset, row.entries)
        for task in list_tasks(plan, [abort_lists.KIND])
        for row in abort_lists.read(read_bounded(task.path), task.noted_checksum)
    ]


def count_bytes(served):
    return sum(len(data) for _, data in served[ORDERS].batches)


def test_a_hang_is_fetched_once_and_without_a_list(tmp_path):
    served = serve("a a+ b a a-", [], stable=2, is_split=True)
    asked = []
    served.before_fetch = lambda key, offset: asked.append(offset)
    assert served.fetch_into(tmp_path).fetched_bytes == count_bytes(served)
    assert [row[3] for row in read_lists(tmp_path)] == [[], [], None, None, None]
    assert asked == [0, 1, 2, 2, 3, 4]


def test_lists_are_asked_for_again_when_the_stable_offset_has_moved(tmp_path):
    served = serve("a a a a+", [], stable=0, is_split=True)
    served.before_fetch = lambda key, offset: setattr(served[key], "stable", 4 if offset else 0)
    served.fetch_into(tmp_path)
    assert [row[3] for row in read_lists(tmp_path)] == [None, None, [], []]


@pytest.mark.parametrize(("slow_count", "entries"), [(1, []), (2, None)])
def test_slow_tiered_storage_costs_at_most_the_list(tmp_path, slow_count, entries):
    served = serve("a a+", [])
    numbers = itertools.count()
    served.is_slow = lambda key, offset: next(numbers) < slow_count
    served.fetch_into(tmp_path)
    assert read_lists(tmp_path) == [(1, 0, 1, entries)]


def test_a_list_names_the_broker_that_sent_it(tmp_path):
    served = serve("a a-", [], followers=(2,), preferred=2)
    log = served[ORDERS]
    set_index(log, [("a", 0, 1)], broker=2)
    served.fetch_into(tmp_path)
    log.leader, log.preferred = 3, None
    set_index(log, [], broker=3)
    write_log(log, "a a- a a+")
    served.fetch_into(tmp_path)
    assert read_lists(tmp_path) == [(2, 0, 1, [(A, 0)]), (3, 2, 3, [])]


@pytest.mark.parametrize("is_outdated", [False, True])
def test_lists_go_with_a_truncated_log(tmp_path, is_outdated):
    served = serve("a a-", [("a", 0, 1)])
    served.fetch_into(tmp_path)
    write_log(served[ORDERS], "a a a+", leader_epoch=1)
    set_index(served[ORDERS], [])
    mark_outdated(Config(read_all=is_outdated), str(tmp_path), ())
    assert served.fetch_into(tmp_path).logs[0].noticed.change == "truncated"
    assert read_lists(tmp_path) == [(1, 0, 2, [])]


def test_lists_go_with_their_segments(tmp_path, monkeypatch):
    monkeypatch.setattr(fetch_log, "SMALL_BYTES", 0)
    served = serve("a a+", [])
    served.fetch_into(tmp_path)
    write_log(served[ORDERS], "a a+ a a+")
    served.fetch_into(tmp_path)
    served[ORDERS].start = 2
    served.fetch_into(tmp_path)
    assert read_lists(tmp_path) == [(1, 2, 3, [])]


@pytest.mark.parametrize("is_outdated", [False, True])
@pytest.mark.parametrize("start", ["b! b!", "b b+"])
def test_a_fetch_may_be_killed_at_any_step(tmp_path, start, is_outdated):
    served = serve(start, [("a", 2, 3)], is_split=True)
    served.fetch_into(tmp_path / "first")
    mark_outdated(Config(read_all=is_outdated), str(tmp_path / "first"), ())
    write_log(served[ORDERS], f"{start} a a-")
    served.fetch_into(tmp_path / "whole")
    for change_count in itertools.count():
        root = shutil.copytree(tmp_path / "first", tmp_path / str(change_count))
        with kill_after(change_count):
            served.fetch_into(root)
            break
        served.fetch_into(root)
        assert read_lists(root) == read_lists(tmp_path / "whole")
    assert change_count > 4


def test_a_lost_file_is_noticed_and_fetched_again(tmp_path):
    served = serve("a a+", [])
    served.fetch_into(tmp_path)
    next(tmp_path.rglob("*.aborts")).unlink()
    assert build_plan([str(tmp_path)]).unread
    served.fetch_into(tmp_path)
    assert read_lists(tmp_path) == [(1, 0, 1, [])]


@pytest.mark.parametrize(("base_offset", "is_continued"), [(0, False), (0, True), (2, False)])
def test_the_file_of_another_partition_is_no_evidence(tmp_path, base_offset, is_continued):
    served = serve("a a- a a+", [("a", 0, 1)])
    served["other", 0] = serve("a a+ a a-", [("a", 2, 3)])[ORDERS]
    served.fetch_into(tmp_path)
    own, other = sorted(tmp_path.rglob("*.aborts"))
    misplaced = shutil.copy(other, own.with_stem(f"{base_offset:020d}"))
    if is_continued:
        write_log(served[ORDERS], "a a- a a+ a a+")
        served.fetch_into(tmp_path)
    tasks = {task.path: task for task in list_tasks(build_plan([str(tmp_path)]))}
    (rows,) = read_task(tasks[str(misplaced)])
    (detail,) = rows["detail"].to_pylist()
    assert "not the lists of aborted transactions that fetch stored" in detail

    misplaced.unlink()
    served.fetch_into(tmp_path)
    assert [row[3] for row in read_lists(tmp_path)] == [[(A, 0)], [(A, 2)]]


def test_only_the_marked_logs_are_fetched_again(tmp_path):
    served = serve("a a+", [])
    served["plain", 0] = serve("b! b!", [])[ORDERS]
    (topic_id,) = (
        log.state.topic_id
        for log in served.fetch_into(tmp_path).logs
        if log.task.partition.key == ORDERS
    )
    for config, faulty in (
        (Config(read_all=True), []),
        (Config(), [FaultyLog("a pseudonym", topic_id, 0)]),
        (Config(), [FaultyLog("orders", None, 0)]),
    ):
        mark_outdated(config, str(tmp_path), faulty)
        assert served.fetch_into(tmp_path).fetched_bytes == count_bytes(served)
        assert served.fetch_into(tmp_path).fetched_bytes == 0


def test_each_changed_or_missing_byte_is_noticed():
    data = abort_lists.AbortList(1, 2, 3, 4, [(5, 3)]).encode()
    for at in range(len(data)):
        for damaged in (data[:at] + bytes([data[at] ^ 128]) + data[at + 1 :], data[: at or 1]):
            with pytest.raises(WireError, match=f"byte {len(data)} "):
                abort_lists.read(data + damaged)
