"""What an earlier run read from a large segment is used only while the segment is unchanged."""

import pytest

from pipeline.ingest import segment_cache
from pipeline.ingest.segment_cache import READ_AGAIN_EVERY, UNUSED_MS
from pipeline.ingest.tasks import list_tasks
from tests.inputs.reading import group_by_kind, plan_inputs, read_tasks, write_files
from tests.support.builders import ABORT, COMMIT, Rec, batch, marker
from tests.support.log_layout import LogDir, offset_index

NOW_MS = 1_800_000_000_000
RECORDS = [Rec(value=bytes(300_000))]
DATA = [batch(offset, RECORDS, producer_id=7, transactional=True) for offset in range(19)]
BATCHES = [*DATA, marker(19, COMMIT, producer_id=7)]


def write_segment(root, batches=BATCHES, topic="orders"):
    (task,) = list_tasks(plan_inputs(LogDir(root).segment(topic, 0, batches).parent))
    return task


def is_cached(cache, task):
    """Reads through the cache, checks that the rows are right, and returns whether they were cached."""
    rows = group_by_kind(cache.read(task))
    (scan,) = rows["scan"]
    assert rows | {"scan": [scan | {"kept_bytes": 0}]} == read_tasks(task)
    assert scan["kept_bytes"] in (0, task.size)
    return bool(scan["kept_bytes"])


@pytest.fixture
def cache(tmp_path):
    """A cache in which it is no part's turn to be read again."""
    return segment_cache.open_cache(str(tmp_path), 0, NOW_MS)._replace(turn=-1)


@pytest.fixture
def cached_task(tmp_path, cache):
    task = write_segment(tmp_path)
    assert [is_cached(cache, task), is_cached(cache, task)] == [False, True]
    return task


CHANGES = {
    "longer": [*BATCHES, marker(20)],
    "shorter": DATA,
    "another end": [*DATA, marker(19, ABORT, producer_id=7)],
    "another beginning": [batch(0, RECORDS), *BATCHES[1:]],
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_changed_segment_is_read_again(tmp_path, cache, cached_task, change):
    assert not is_cached(cache, write_segment(tmp_path, CHANGES[change]))


def test_a_segment_with_a_changed_index_is_read_again(tmp_path, cache, cached_task):
    LogDir(tmp_path).sidecar("orders", 0, 0, "index", offset_index([(1, len(DATA[0]))]))
    task = write_segment(tmp_path)
    assert [is_cached(cache, task), is_cached(cache, task)] == [False, True]


def test_corruption_in_the_middle_is_found_in_its_turn_and_ever_after(tmp_path, cached_task):
    with open(cached_task.path, "r+b") as file:
        file.seek(cached_task.size // 2)
        file.write(b"rot")
    turns = range(2 * READ_AGAIN_EVERY)
    caches = [segment_cache.open_cache(str(tmp_path), turn, NOW_MS) for turn in turns]
    is_found = ["unreadable" in group_by_kind(cache.read(cached_task)) for cache in caches]
    assert is_found.index(True) < READ_AGAIN_EVERY
    assert is_found == sorted(is_found)


NEVER_CACHED = {
    "internal topic": (BATCHES, "__consumer_offsets"),
    "cleaned": ([*BATCHES, batch(20, 0, last_offset_delta=1)], "orders"),
    "torn": ([*BATCHES, bytes([1]) * 100], "orders"),
    "small": (BATCHES[-4:], "orders"),
}


@pytest.mark.parametrize("case", NEVER_CACHED)
def test_some_segments_are_read_every_time(tmp_path, cache, case):
    task = write_segment(tmp_path, *NEVER_CACHED[case])
    assert [is_cached(cache, task), is_cached(cache, task)] == [False, False]


def test_a_broken_entry_is_replaced(tmp_path, cache, cached_task):
    (entry,) = (tmp_path / segment_cache.FOLDER).iterdir()
    data = entry.read_bytes()
    for broken in (data[: len(data) // 2], b"", data[:60] + bytes([data[60] ^ 1]) + data[61:]):
        entry.write_bytes(broken)
        assert [is_cached(cache, cached_task), is_cached(cache, cached_task)] == [False, True]


def test_unused_and_unfinished_entries_are_removed(tmp_path, cache, cached_task):
    assert is_cached(cache._replace(now_ms=NOW_MS + UNUSED_MS), cached_task)
    folder = write_files(tmp_path / segment_cache.FOLDER, {".unfinished": b""})
    for later_ms, count in ((2 * UNUSED_MS, 1), (2 * UNUSED_MS + 1, 0)):
        cache._replace(now_ms=NOW_MS + later_ms).forget()
        assert len(list(folder.iterdir())) == count


def test_a_cache_that_cannot_be_written_does_not_stop_the_run(tmp_path, cache):
    (tmp_path / "bronze").write_text("no folder")
    assert not is_cached(cache, write_segment(tmp_path))
