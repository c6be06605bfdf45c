"""A copy that is continued very often keeps few files, and survives a kill at any step."""

import itertools
import json
import shutil
from contextlib import contextmanager, suppress
from unittest import mock

import pytest

from pipeline.bronze.cluster.fetch import log as fetch_log
from pipeline.bronze.cluster.fetch import moves as fetch_moves
from pipeline.bronze.cluster.fetch import segments as fetch_segments
from pipeline.bronze.inputs.fetch_notes import LOG_STATE
from pipeline.bronze.inputs.stripped import scan_file
from pipeline.settings.config import Config
from pipeline.storage import store, workers
from tests.fetch.served import Log, Served
from tests.nights.series_replays import Replayed
from tests.support import builders
from tests.support.shared_fixtures import shared_fixture

ORDERS = ("orders", 0)
BATCH_BYTES = len(builders.batch(0, 1))


class Killed(BaseException):
    """Stands for `kill -9` between two changes of files."""


@contextmanager
def kill_after(change_count):
    numbers = itertools.count()

    def check():
        if next(numbers) >= change_count:
            raise Killed

    with mock.patch.object(store, "write_guards", [check]), suppress(Killed):
        yield


@pytest.fixture
def served():
    return Served({ORDERS: Log(settings={"cleanup.policy": "delete"})})


def grow(served):
    served[ORDERS].append(builders.batch(served[ORDERS].end, 1))
    return served


def read_offsets(root, broker=1):
    """Returns the offsets in each file of the partition, and fails on damage."""
    folder = store.join(str(root), f"broker-{broker}", "orders-0")
    names = [entry.name for entry in store.list_folder(folder) if ".log" in entry.name]
    files = [fetch_log._LoadedFile(store.join(folder, name)) for name in names]
    return [
        [offset for chunk in scan_file(file) for offset in chunk.arrays.base_offset.tolist()]
        for file in files
    ]


def fetch_without_joining(served, root, count):
    """Leaves a file for each fetch, as release 1.3.0 did."""
    with mock.patch.object(fetch_log, "SMALL_BYTES", 0):
        for _ in range(count):
            grow(served).fetch_into(root)
    address = store.join(str(root), "broker-1", "orders-0", LOG_STATE)
    state = json.loads(store.read_bytes(address))
    del state["open_offset"]
    store.write_bytes(address, json.dumps(state).encode())


@pytest.mark.parametrize("count", [5, pytest.param(200, marks=pytest.mark.slow)])
@pytest.mark.parametrize("has_payloads", [False, True])
def test_small_fetches_share_a_file(served, tmp_path, has_payloads, count):
    for _ in range(count):
        result = grow(served).fetch_into(tmp_path, cluster__payloads=has_payloads)
        assert result.fetched_bytes == BATCH_BYTES
    assert read_offsets(tmp_path) == [list(range(count))]


@pytest.mark.parametrize(
    ("limit", "has_payloads"), [("SMALL_BYTES", True), ("MAX_LOG_BYTES", False)]
)
def test_a_full_file_is_closed(served, tmp_path, monkeypatch, limit, has_payloads):
    monkeypatch.setattr(fetch_segments, limit, 2 * BATCH_BYTES)
    for _ in range(5):
        grow(served).fetch_into(tmp_path, cluster__payloads=has_payloads)
    assert read_offsets(tmp_path) == [[0, 1], [2, 3], [4]]


def test_retention_still_removes_files(served, tmp_path):
    for count in range(1, 12):
        served[ORDERS].start = max(count - 3, 0)
        grow(served).fetch_into(tmp_path)
    assert read_offsets(tmp_path) == [[6, 7, 8], [9, 10]]


def test_a_damaged_file_is_left_for_the_audit(served, tmp_path):
    fetch_without_joining(served, tmp_path, 4)
    (file,) = tmp_path.rglob("*2.log.headers")
    content = file.read_bytes()
    file.write_bytes(content[::-1])
    grow(served).fetch_into(tmp_path)
    file.write_bytes(file.read_bytes()[::-1])
    assert read_offsets(tmp_path) == [[0, 1], [2], [3, 4]]


@pytest.mark.parametrize("new_count", [0, 1])
def test_joining_may_be_killed_at_any_step(served, tmp_path, new_count):
    """Without a new batch in the next fetch, nothing overwrites the file that has grown."""
    fetch_without_joining(served, tmp_path / "earlier", 3)
    grow(served)
    for change_count in itertools.count():
        root = shutil.copytree(tmp_path / "earlier", tmp_path / str(change_count))
        with kill_after(change_count):
            served.fetch_into(root)
            break
        with mock.patch.object(served, "is_slow", lambda _, offset: offset >= 3 + new_count):
            assert served.fetch_into(root).fetched_bytes <= BATCH_BYTES
        offsets = list(itertools.chain(*read_offsets(root)))
        assert offsets in ([0, 1, 2, 3], list(range(3 + new_count)))
    assert change_count > 5
    assert read_offsets(root) == [[0, 1, 2, 3]]


@pytest.fixture
def bucket(monkeypatch):
    from tests.storage.servers import make_bucket, use_server
    from tests.support.s3_server import start_moto

    with start_moto() as endpoint:
        use_server(make_bucket(endpoint), monkeypatch)
        yield "s3://audits/copy"


@pytest.mark.slow
def test_a_move_in_an_object_store_may_be_killed_at_any_step(served, bucket):
    fetch_without_joining(served, bucket, 2)
    log = served[ORDERS]
    for change_count in itertools.count():
        former, log.leader = log.leader, 3 - log.leader
        folder, target = (f"{bucket}/broker-{broker}/orders-0" for broker in (former, log.leader))
        manifest = store.read_bytes(f"{bucket}/broker-{former}/copy.json")
        store.write_bytes(f"{bucket}/broker-{log.leader}/copy.json", manifest)
        with kill_after(change_count):
            fetch_moves.move_partitions(bucket, [fetch_moves.Move([folder], target)])
            break
        assert served.fetch_into(bucket).fetched_bytes == 0
        assert read_offsets(bucket, log.leader) == [[0], [1]]
        assert read_offsets(bucket, former) == []
    assert change_count > 4


@pytest.mark.slow
def test_the_driver_leaves_the_moves_to_tasks(served, bucket):
    copy_file = store.copy_file

    class Engine:
        def map(self, function, shares):
            with mock.patch.object(store, "copy_file", copy_file):
                return list(map(function, shares))

    grow(served).fetch_into(bucket)
    served[ORDERS].leader = 2
    with workers.use_engine(Engine()), mock.patch.object(store, "copy_file", None):
        assert served.fetch_into(bucket).fetched_bytes == 0


@shared_fixture
def nights(root):
    """The second night joins the files of an earlier release. The third has another leader."""
    served = Served({ORDERS: Log()})
    config = Config(incremental=True)
    fetch_without_joining(served, root, 5)
    nights = [Replayed(root, config)]
    for leader in (1, 2):
        served[ORDERS].leader = leader
        grow(served).fetch_into(root)
        nights.append(Replayed(root, config, nights[-1]))
    return nights


@pytest.mark.slow
def test_a_night_reads_only_what_a_file_has_gained(nights):
    assert [len(night.earlier) for night in nights] == [0, 1, 2]
    offsets = [sorted(night["batch"]["base_offset"].to_pylist()) for night in nights]
    assert offsets == [[0, 1, 2, 3, 4], [5], [6]]
    assert nights[-1].run.ingested.count_read_bytes() == BATCH_BYTES
