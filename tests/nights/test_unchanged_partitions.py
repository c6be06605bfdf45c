"""A night need not replay a partition without new batches, but it has to find there what a full audit finds.

In each story, `orders-0` gets its last batch on the first day. Only the coordinator and `clicks-0` go on.
"""

import json
from collections import Counter, defaultdict
from itertools import count

import pyarrow as pa
import pytest

from pipeline.settings.config import Config
from schemas.codes import TXN_TOPIC
from tests.nights.series_oracle import list_alarms
from tests.nights.series_replays import Replayed
from tests.nights.test_series_replays import short_overlap
from tests.support import builders as b
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture

__all__ = ["short_overlap"]
pytestmark = [pytest.mark.slow, pytest.mark.spark]
ORDERS, CLICKS, COORDINATOR = ("orders", 0), ("clicks", 0), (TXN_TOPIC, 0)
PRODUCER_IDS = {"billing": 7, "tracker": 8}
MINUTE_MS = 60_000


class Cluster:
    """One broker, which is stopped for each copy. Each batch of `orders-0` has its own segment."""

    def __init__(self):
        self.logs = defaultdict(list)
        self.sequences = Counter()
        self.minutes = count(b.NOW_MS, MINUTE_MS)
        self.orders_start = 0
        for name in PRODUCER_IDS:
            self.write_state(name, b.EMPTY, None, -1, b.NOW_MS)

    def write_state(self, name, state, logs, start_ms, ms):
        value = b.txn_value(
            state,
            producer_id=PRODUCER_IDS[name],
            partitions=logs,
            start_ms=start_ms,
            last_update_ms=ms,
        )
        log = self.logs[COORDINATOR]
        log.append(b.txn_entry(len(log), name, value, timestamp_ms=ms))

    def begin(self, name, log, *, has_data=True):
        ms = next(self.minutes)
        self.write_state(name, b.ONGOING, [log], ms, ms)
        if has_data:
            batch = b.batch(
                len(self.logs[log]),
                producer_id=PRODUCER_IDS[name],
                producer_epoch=0,
                base_sequence=self.sequences[name],
                transactional=True,
                timestamp_ms=ms,
            )
            self.logs[log].append(batch)
            self.sequences[name] += 1
        return ms

    def commit(self, name, log, start_ms, *, has_marker=True):
        ms = next(self.minutes)
        self.write_state(name, b.PREPARE_COMMIT, [log], start_ms, ms)
        if has_marker:
            offset = len(self.logs[log])
            self.logs[log].append(
                b.marker(offset, producer_id=PRODUCER_IDS[name], timestamp_ms=ms + 1)
            )
        self.write_state(name, b.COMPLETE_COMMIT, [], start_ms, ms + 2)

    def transact(self, name, log, times=1):
        for _ in range(times):
            self.commit(name, log, self.begin(name, log))

    def copy(self, root):
        log_dir = LogDir(root)
        for log in (CLICKS, COORDINATOR):
            log_dir.segment(*log, self.logs[log])
        for batch in self.logs[ORDERS][self.orders_start :]:
            log_dir.segment(*ORDERS, [batch])
        log_dir.finish()
        return root


def stay_quiet(cluster):
    yield
    yield
    yield


def pass_deadline(cluster):
    cluster.begin("billing", ORDERS)
    yield
    cluster.transact("tracker", CLICKS, 20)
    yield


def lose_commit_of_open_records(cluster):
    start_ms = cluster.begin("billing", ORDERS)
    yield
    cluster.commit("billing", ORDERS, start_ms, has_marker=False)
    cluster.transact("tracker", CLICKS, 20)
    yield


def lose_commit_in_quiet_partition(cluster):
    yield
    start_ms = cluster.begin("billing", ORDERS, has_data=False)
    cluster.commit("billing", ORDERS, start_ms, has_marker=False)
    cluster.transact("tracker", CLICKS, 20)
    yield
    cluster.transact("tracker", CLICKS, 20)
    yield


def move_start(cluster):
    yield
    cluster.orders_start = 4
    cluster.transact("tracker", CLICKS, 20)
    yield


STORIES = {
    stay_quiet: set(),
    pass_deadline: {"hang"},
    lose_commit_of_open_records: {"hang", "outcome", "missing"},
    lose_commit_in_quiet_partition: {"missing"},
    move_start: set(),
}


@shared_fixture
def audits(root, story):
    """The nights of a story, and a full audit of its last copy."""
    cluster = Cluster()
    cluster.transact("billing", ORDERS, 3)
    cluster.transact("tracker", CLICKS, 20)
    settings = {"transaction_state_partitions": 1}
    nights = [None]
    for number, _ in enumerate(story(cluster)):
        copy = cluster.copy(root / str(number))
        nights.append(Replayed(copy, Config(**settings, incremental=True), nights[-1]))
    return nights[1:], Replayed(copy, Config(**settings))


def read_state(night):
    """Returns the items of the state of `orders-0`: the packed rows by name, and what is JSON under None."""
    (replica,) = (log for log in night.run.replicas if log.topic == ORDERS[0])
    return {
        row["name"]: pa.ipc.open_stream(row["packed"]).read_all()
        if row["name"]
        else json.loads(row["state"])
        for row in night["producer_state"].to_pylist()
        if row["replica_id"] == replica.replica_id
    }


@pytest.mark.parametrize("story", STORIES)
def test_the_last_night_finds_what_a_full_audit_finds(audits, story):
    nights, full = audits
    assert nights[-1].run.to_facts().is_continued
    assert list_alarms(nights[0]) == set()
    assert list_alarms(nights[-1]) == list_alarms(full)
    assert {alarm.kind for alarm in list_alarms(full)} == STORIES[story]


@pytest.mark.parametrize("story", [stay_quiet])
def test_a_quiet_partition_keeps_its_state(audits):
    first, *later = map(read_state, audits[0])
    assert None in first
    assert first["txns"]["marker_offset"].to_pylist() == [1, 3, 5]
    assert later == [first, first]


@pytest.mark.parametrize("story", [pass_deadline, lose_commit_in_quiet_partition])
def test_a_partition_that_lacks_a_marker_is_not_quiet(audits):
    assert None not in read_state(audits[0][-1])


@pytest.mark.parametrize("story", [move_start])
def test_the_state_forgets_what_retention_has_removed(audits):
    offsets = [read_state(night)["txns"]["marker_offset"].to_pylist() for night in audits[0]]
    assert offsets == [[1, 3, 5], [5]]
