"""During a fetch, the cleaner can remove a group's last commit in favour of one beyond the noted end."""

import pytest

from schemas.codes import OFFSETS_TOPIC
from tests.fetch.served import Log, Served
from tests.support import builders

OFFSETS, ORDERS = (OFFSETS_TOPIC, 0), ("orders", 0)


def write(served, count):
    for log in served.values():
        for _ in range(count):
            log.append(builders.batch(log.end, 1))


def list_ends(result):
    return {log.task.partition.key: log.state.end_offset for log in result.logs}


@pytest.fixture
def served():
    cluster = Served({OFFSETS: Log(), ORDERS: Log()})
    write(cluster, 2)
    return cluster


@pytest.mark.parametrize("is_continued", [False, True])
@pytest.mark.parametrize(("removed", "end"), [(None, 5), (3, 6), (4, 6)])
def test_after_a_compaction_all_logs_get_later_ends(served, tmp_path, is_continued, removed, end):
    if is_continued:
        served.fetch_into(tmp_path)
    write(served, 3)

    def commit_and_clean(key, offset):
        if served[OFFSETS].end == 5:
            write(served, 1)
            if removed:
                del served[OFFSETS].batches[removed]

    served.before_fetch = commit_and_clean
    result = served.fetch_into(tmp_path)
    assert list_ends(result) == {OFFSETS: end, ORDERS: end}
    changes = [log.noticed.change for log in result.logs if log.noticed.change]
    assert changes == (["compacted"] if is_continued and removed else [])


def test_a_fetch_ends_although_the_cleaner_is_always_ahead(served, tmp_path):
    def commit_and_clean(key, offset):
        write(served, 2)
        del served[OFFSETS].batches[:-1]

    served.before_fetch = commit_and_clean
    ends = list_ends(served.fetch_into(tmp_path))
    assert ends[OFFSETS] == ends[ORDERS] > 2
