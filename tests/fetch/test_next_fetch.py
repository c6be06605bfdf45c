"""What a fetch keeps of an earlier one, and what happens if the cluster changes under it."""

import shutil
import time
from uuid import uuid4

import pytest

from pipeline.bronze.cluster.fetch import log as fetch_log
from pipeline.bronze.cluster.fetch.batches import NO_LEADER, LogChanged, explain_error
from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.coverage.fetches import fetched_copies
from pipeline.bronze.coverage.fetches.fetched_copies import describe_fetch
from pipeline.bronze.coverage.report import summarise_coverage
from pipeline.model.errors import AuditError, UsageError
from pipeline.storage import store
from schemas import bronze
from schemas.codes import TXN_TOPIC
from tests.fetch.served import Log, Served
from tests.support import builders, harness
from tests.support.doubts import list_doubts

pytestmark = [pytest.mark.spark, pytest.mark.slow]

ORDERS = ("orders", 0)
BATCH_BYTES = len(builders.batch(0, 2))


def _write(log, count, epoch=0):
    for _ in range(count):
        time_ms = builders.NOW_MS + 1000 * log.end
        log.append(builders.batch(log.end, 2, partition_leader_epoch=epoch, timestamp_ms=time_ms))
    return log


@pytest.fixture
def served(monkeypatch):
    """Each answer ends inside its third batch and becomes a segment."""
    monkeypatch.setattr(fetch_log, "_STORED_BYTES", 1)
    monkeypatch.setattr(fetch_log, "SMALL_BYTES", 0)
    cluster = Served({ORDERS: _write(Log(topic_id=uuid4()), 10)})
    cluster.answer_bytes = 3 * BATCH_BYTES - 1
    return cluster


def _check_copy(served, root, start=0):
    audit = harness.read(root)
    rows = audit.read_rows(bronze.BATCH)
    assert [(row["base_offset"], row["partition_leader_epoch"]) for row in rows] == [
        (batch.base_offset, batch.leader_epoch)
        for batch, _ in served[ORDERS].batches
        if batch.last_offset >= start
    ]
    assert (list_doubts(audit), audit.plan.skipped) == ([], ())
    return audit


def test_only_what_is_new_is_fetched_even_from_another_leader(served, tmp_path):
    assert served.fetch_into(tmp_path).fetched_bytes == 10 * BATCH_BYTES
    _write(served[ORDERS], 3, epoch=1).leader = 2
    assert served.fetch_into(tmp_path).fetched_bytes == 3 * BATCH_BYTES
    assert summarise_coverage(_check_copy(served, tmp_path))["brokers"] == [2]


@pytest.mark.parametrize("written_since", [0, 4, 9])
def test_truncation_is_noticed(served, tmp_path, written_since):
    served.fetch_into(tmp_path)
    del served[ORDERS].batches[6:]
    _write(served[ORDERS], written_since, epoch=1)
    logs = served.fetch_into(tmp_path).logs
    assert {log.task.partition.key: log.noticed.change for log in logs if log.noticed.change} == {
        ORDERS: "truncated"
    }
    assert "orders-0" in summarise_coverage(_check_copy(served, tmp_path))["fetched"][-1]


@pytest.mark.parametrize("removed", [9, 11])
def test_what_the_cleaner_overtook_is_fetched_anew(served, tmp_path, removed):
    served.fetch_into(tmp_path)
    _write(served[ORDERS], 4)
    del served[ORDERS].batches[removed], served[ORDERS].batches[1]
    assert served.fetch_into(tmp_path).logs[0].noticed.change == "compacted"
    _check_copy(served, tmp_path)


def test_the_copy_of_a_compacted_log_is_fetched_anew_when_it_has_doubled(
    served, tmp_path, monkeypatch
):
    monkeypatch.setattr(fetch_log, "MIN_RENEWED_BYTES", 0)
    fetches = []
    for _ in range(7):
        log = served.fetch_into(tmp_path).logs[0]
        fetches.append(
            (log.noticed.change, log.noticed.fetched_bytes // BATCH_BYTES, len(log.state.segments))
        )
        del _write(served[ORDERS], 6).batches[:-10]
    assert [fetch[:2] for fetch in fetches[1:]] == [(None, 6), (None, 6), ("doubled", 10)] * 2
    assert fetches[0][2] == fetches[-1][2]


def test_retention_shrinks_the_copy(served, tmp_path):
    served.fetch_into(tmp_path)
    for start in (9, 20):
        served[ORDERS].start = start
        assert served.fetch_into(tmp_path).fetched_bytes == 0
        _check_copy(served, tmp_path, start)


def test_retention_may_overtake_the_fetch(served, tmp_path):
    served.before_fetch = lambda key, offset: setattr(served[key], "start", 13 if offset else 0)
    served.fetch_into(tmp_path)
    assert _check_copy(served, tmp_path, 13).replicas[0].listed_start_offset == 13


@pytest.mark.parametrize("kept", [10, 2])
def test_a_new_leader_in_mid_fetch_has_to_have_the_same_log(served, tmp_path, kept):
    def elect(key, offset):
        if offset == 8 and served[key].leader == 1:
            del served[key].batches[kept:]
            _write(served[key], 10 - kept, epoch=1).leader = 2

    served.before_fetch = elect
    failures = served.fetch_into(tmp_path).notes[0].failures
    if kept == 10:
        _check_copy(served, tmp_path)
    else:
        assert failures == [LogChanged("truncated").to_failure(*ORDERS)]


def test_a_cut_is_no_log_start_and_is_filled_later(served, tmp_path):
    served[ORDERS].local_start = 4
    for settings, start, option in (
        ({"selection__since_ms": builders.NOW_MS + 12_000}, 12, "--since"),
        ({}, 4, "--tiered-storage"),
        ({"cluster__tiered_storage": True}, 0, None),
    ):
        notes = list(describe_fetch(served.fetch_into(tmp_path, **settings).notes))[1:]
        assert len(notes) == bool(option)
        assert all(
            fact in note for note in notes for fact in (option, "orders-0", f"offset {start}")
        )
        (replica,) = _check_copy(served, tmp_path, start).replicas
        assert (replica.listed_start_offset, replica.history_start_offset) == (0, start)
        assert replica.local_log_start_offset == (4 if start == 4 else None)


def test_a_partition_without_leader_is_kept_but_not_judged(served, tmp_path):
    served["orders", 1] = Log(leader=2)
    served.fetch_into(tmp_path)
    served[ORDERS].leader = None
    served.fetch_into(tmp_path)
    audit = harness.read(tmp_path)
    assert [replica.partition for replica in audit.replicas] == [1]
    (doubt,) = list_doubts(audit)
    assert "orders-0" in doubt
    assert explain_error(NO_LEADER).cause in doubt
    assert find_gaps(str(tmp_path))[0].what == doubt
    served[ORDERS].leader = 1
    assert served.fetch_into(tmp_path).fetched_bytes == 0
    shutil.rmtree(tmp_path / "broker-2")
    assert fetched_copies._REMOVED in list_doubts(harness.read(tmp_path))[0]


def test_a_missing_last_coordinator_makes_no_orphan(served, tmp_path):
    served[ORDERS].append(
        builders.batch(20, producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    )
    served |= {(TXN_TOPIC, number): Log() for number in range(12)}
    for leader in (1, None):
        served[TXN_TOPIC, 11].leader = leader
        served.fetch_into(tmp_path)
        assert ("orphan_producer" in {row["class"] for row in harness.find(tmp_path)}) == bool(
            leader
        )


def test_a_clock_that_is_ahead_does_not_date_the_copy(served, tmp_path, monkeypatch):
    monkeypatch.setattr(time, "time_ns", lambda: (builders.NOW_MS + 3_600_000) * 1_000_000)
    coordinator = served[TXN_TOPIC, 0] = Log()
    served.before_fetch = lambda *_: _write(coordinator, 1)
    assert not served.fetch_into(tmp_path).notes[0].are_coordinators_idle
    assert harness.read(tmp_path).config.copy_started_ms == builders.NOW_MS


@pytest.mark.parametrize("writes", range(1, 17))
def test_a_fetch_that_dies_at_any_write_is_continued(served, tmp_path, writes):
    left, write_bytes = list(range(writes)), store.write_bytes
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(store, "write_bytes", lambda *file: (left.pop(), write_bytes(*file)))
        with pytest.raises(IndexError):
            served.fetch_into(tmp_path)
    assert "copy.json" in " ".join(list_doubts(harness.read(tmp_path)))
    kept_segments = min(max(writes - 2, 0) // 2, 5)
    assert served.fetch_into(tmp_path).fetched_bytes == (10 - 2 * kept_segments) * BATCH_BYTES
    _check_copy(served, tmp_path)


def test_a_damaged_copy_is_repaired_and_payloads_go_when_no_longer_wanted(served, tmp_path):
    served.fetch_into(tmp_path, cluster__payloads=True)
    assert _check_copy(served, tmp_path).plan.replicas[0].has_payloads
    served.fetch_into(tmp_path)
    assert not list(tmp_path.rglob("*.log"))
    for pattern in ("*8.log.headers", "fetched.json"):
        next(tmp_path.rglob(pattern)).write_bytes(b"{")
        served.fetch_into(tmp_path)
        _check_copy(served, tmp_path)


def test_damage_on_the_broker_is_reported(served, tmp_path):
    batch, data = served[ORDERS].batches[4]
    served[ORDERS].batches[4] = batch, data[:-2] + b"??"
    served.fetch_into(tmp_path / "checksum")
    assert [row["code"] for row in harness.find_faults(tmp_path / "checksum")] == ["damaged_log"]
    served[ORDERS].batches[4] = batch, bytes(len(data))
    (failure,) = served.fetch_into(tmp_path / "zeros").notes[0].failures
    assert "offset 8" in failure.cause


def test_only_its_own_files_are_touched(served, tmp_path):
    for number, name in enumerate(("notes.txt", "broker-1/orders-0/00000000000000000000.log")):
        store.write_bytes(str(tmp_path / str(number) / name), b"kept")
        with pytest.raises(UsageError, match=name.partition("/")[0]):
            served.fetch_into(tmp_path / str(number))
    served.fetch_into(tmp_path / "copy")
    served.cluster_id = "other"
    with pytest.raises(UsageError, match=r"\bserved\b.*\bother\b"):
        served.fetch_into(tmp_path / "copy")
    served["../outside", 0] = Log()
    with pytest.raises(AuditError, match="--topics"):
        served.fetch_into(tmp_path / "hostile")


def test_the_copy_may_lie_on_an_object_store(served, monkeypatch):
    from tests.storage.servers import make_bucket, use_server
    from tests.support.s3_server import format_options, start_moto

    with start_moto() as endpoint:
        use_server(make_bucket(endpoint), monkeypatch)
        served.fetch_into("s3://audits/copy")
        _write(served[ORDERS], 1).leader = 2
        assert served.fetch_into("s3://audits/copy").fetched_bytes == BATCH_BYTES
        _check_copy(served, f"s3://audits/copy?{format_options(endpoint).lstrip('?')}")
