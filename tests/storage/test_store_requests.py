"""How many requests go to S3, whether they overlap, and what happens if some fail."""

import re
import threading
import uuid
from contextlib import closing, contextmanager, suppress
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pytest
from moto.server import DomainDispatcherApplication

from jobs import lock
from pipeline.bronze.ingest.bronze import read_details
from pipeline.bronze.inputs.plan import build_plan
from pipeline.gate.profile import build_profile
from pipeline.model.errors import StorageError
from pipeline.model.query import Query
from pipeline.publishing.rows import read_publication
from pipeline.run import expiry
from pipeline.storage import cache, clients, commits, data_files, parquet, store
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.tables import spark_reader, stored
from pipeline.storage.tables.packed import PackedList
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.scan import are_sound
from schemas import bronze
from tests.storage import released, servers
from tests.support import s3_server

pytestmark = pytest.mark.slow


class Traffic:
    """Notes the first line of each request, and passes it to `on_request`."""

    def __init__(self):
        self.lines = []
        self.on_request = lambda line: False

    def note(self, data):
        if request := re.match(rb"[A-Z]+ \S+(?= HTTP)", data):
            self.lines.append(request[0].decode())
            return self.on_request(request[0].decode())
        return False

    def find(self, pattern):
        return [line for line in self.lines if re.search(pattern, line)]

    @contextmanager
    def expect_overlap(self, pattern):
        """Holds matching requests until four are waiting."""
        has_met = threading.Event()
        barrier = threading.Barrier(4, has_met.set, timeout=20)

        def hold(line):
            if re.search(pattern, line) and not has_met.is_set():
                with suppress(threading.BrokenBarrierError):
                    barrier.wait()
                barrier.abort()

        self.on_request = hold
        yield
        assert has_met.is_set()


@pytest.fixture(scope="module")
def endpoint():
    with s3_server.start_moto() as endpoint:
        yield servers.make_bucket(endpoint)


@pytest.fixture
def traffic(endpoint, monkeypatch):
    traffic = Traffic()
    with servers.start_proxy(endpoint, traffic.note) as traffic.url:
        servers.use_server(traffic.url.removeprefix("http://"), monkeypatch)
        yield traffic


@pytest.fixture
def output(traffic):
    return f"s3://audits/{uuid.uuid4().hex}"


def write_replicas(output, count=6, kind="batch", offsets=(0,), run_id="r"):
    """Commits one file for each replica."""
    folders = {bronze.ENTRY.name: stored.locate(bronze.ENTRY, output)}
    files = []
    for replica_id in range(count):
        row = {"kind": kind, "replica_id": replica_id, "segment_id": replica_id, "detail": "{}"}
        rows = [row | {"base_offset": offset} for offset in offsets]
        batch = pa.RecordBatch.from_pylist(rows, build_arrow_schema(bronze.ENTRY))
        files += parquet.write([(bronze.ENTRY, batch)], folders, f"run_id={run_id}")
    stored.commit_files(files, bronze.ENTRY, output, run_id)
    return stored.list_files(bronze.ENTRY, output, run_id)


def read_offsets(output):
    tables = RunTables(output, "r", is_being_written=True)
    return tables.read(bronze.BATCH, ["base_offset"])[0].to_pylist()


def test_a_command_fetches_a_file_once_and_the_next_one_again(output, traffic):
    (file,) = write_replicas(output, 1)
    with commits.remember_listings():
        assert read_offsets(output) == read_offsets(output) == [0]
    assert len(traffic.find(r"(HEAD|GET) .*parquet")) == 2
    assert data_files.are_readable([file])  # As in a task, whose process keeps the bytes.
    for damage in (bytes(file.size_bytes), b"short"):
        store.write_bytes(file.address, damage)
        with pytest.raises(StorageError, match=file.address):
            read_offsets(output)
    store.remove(file.address)
    with commits.remember_listings(), pytest.raises(StorageError, match=file.address):
        read_offsets(output)


def test_a_file_may_be_larger_than_the_cache(output, traffic, monkeypatch):
    monkeypatch.setattr(data_files, "BLOCK_BYTES", 5_000)
    monkeypatch.setattr(cache, "MAX_BYTES", 15_000)
    offsets = np.random.default_rng(1).integers(0, 1 << 60, 4_000).tolist()
    write_replicas(output, 1, offsets=offsets)
    with commits.remember_listings():
        for _ in range(2):
            traffic.lines.clear()
            assert read_offsets(output) == offsets
            assert traffic.find("GET .*parquet")


def test_a_commit_knows_what_the_log_will_say(output, traffic):
    def list_files():
        return sorted(
            file._replace(command_id="") for file in stored.list_files(bronze.ENTRY, output)
        )

    with commits.remember_listings():
        for run_id in ("r", "other", "r", "deleted"):
            write_replicas(output, 2, run_id=run_id)
        with commits.open_table(stored.locate(bronze.ENTRY, output)) as table:
            table.delete("run_id = 'deleted'")
        write_replicas(output, 1)
        traffic.lines.clear()
        remembered = list_files()
        assert not traffic.lines
    assert len(remembered) == 3
    assert remembered == list_files()


def test_the_driver_reads_files_side_by_side(output, traffic):
    files = write_replicas(output, kind="scan")
    with traffic.expect_overlap("GET .*parquet"):
        assert len(list(read_details(output, "r", "scan"))) == 5  # The id 0 is no replica.
    with traffic.expect_overlap("GET .*parquet"):
        assert are_sound(files)
    write_replicas(output)
    with traffic.expect_overlap("GET .*parquet"):
        assert len(read_offsets(output)) == 6


def test_one_listing_finds_a_missing_file(output, traffic):
    files = write_replicas(output)
    traffic.lines.clear()
    assert data_files.are_present(files)
    assert len(traffic.lines) == 1
    store.remove(files[3].address)
    assert not data_files.are_present(files)


def test_planning_reads_an_input_side_by_side(endpoint, traffic):
    address = s3_server.upload_recording(endpoint, servers.KEY, servers.SECRET)
    with traffic.expect_overlap("GET .*leader-epoch-checkpoint"):
        build_plan([address.replace(endpoint, traffic.url.removeprefix("http://"))])


def test_gate_and_expiry_of_a_stored_output(output, traffic, tmp_path, monkeypatch):
    def count_batches():
        with commits.remember_listings():
            return build_profile(RunTables(output, "wednesday")).tables[bronze.BATCH].rows

    released.refuse_spark(monkeypatch)
    released.upload(tmp_path, output)
    with traffic.expect_overlap("GET .*entry/run.*parquet|GET .*silver/.*run.*parquet"):
        count = count_batches()
    fetched = traffic.find("GET .*part-.*parquet")
    assert len(fetched) == len(set(fetched))
    with commits.open_table(stored.locate(bronze.ENTRY, output)) as table:
        table.delete("kind = 'batch' AND base_offset = 0")
    assert 0 < count_batches() < count
    with commits.remember_listings(), traffic.expect_overlap("PUT (?!.*gold/run/).*json"):
        assert "monday" in expiry.expire_runs(output, keep_runs=1)
    assert stored.list_runs(bronze.ENTRY, output) == {"wednesday"}


def test_a_publication_fetches_each_file_once(output, traffic, tmp_path):
    released.upload(tmp_path, output)
    assert read_publication(output, None).findings
    fetched = traffic.find("GET .*part-.*parquet")
    assert len(fetched) == len(set(fetched)) > 0


class Found(NamedTuple):
    replica_id: int


def test_a_query_reads_only_the_files_of_its_replicas(spark, output, traffic):
    query = Query(
        Found,
        "SELECT replica_id FROM {batch} WHERE :logs",
        needs=(),
        inputs={"logs": "replica_id bigint"},
    )
    write_replicas(output)
    with closing(RunQueries(spark, RunTables(output, "r"))) as queries:
        for logs in ([(0,), (5,)], [(2,)]):
            traffic.lines.clear()
            assert sorted(queries.select(query, logs=logs)) == logs
            assert len(traffic.find("GET .*parquet")) == len(logs)


def test_spark_knows_the_size_of_what_tasks_read(spark, tmp_path):
    files = write_replicas(str(tmp_path))
    scan = RunTables(str(tmp_path), "r").scan(bronze.BATCH, only={"base_offset": [0]})
    large = scan.parts[0]._replace(files=[file._replace(row_count=200_000) for file in files])
    rows = spark_reader.to_frame(spark, scan._replace(parts=[large]))
    assert sorted(row.replica_id for row in rows.collect()) == list(range(6))
    assert rows._jdf.queryExecution().optimizedPlan().stats().sizeInBytes() >= 8 * 6 * 200_000


def test_packed_files_keep_their_numbers():
    files = [commits.DataFile(str(number), {}, None, number) for number in range(200)]
    packed = PackedList(files)
    assert [packed[number] for number in range(200)] == files


def refuse(patch, pattern, status, count):
    """Answers the next matching requests with an error. Returns a list with an item for each that is still due."""
    serve = DomainDispatcherApplication.__call__
    due = [status] * count

    def answer(server, request, respond):
        if not (due and re.search(pattern, f"{request['REQUEST_METHOD']} {request['RAW_URI']}")):
            return serve(server, request, respond)
        request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0))
        respond(due.pop(), [("Content-Type", "application/xml")])
        return [f"<Error><Code>{status[4:]}</Code></Error>".encode()]

    patch.setattr(DomainDispatcherApplication, "__call__", answer)
    return due


@pytest.mark.parametrize(
    "pattern",
    [
        "GET .*parquet",
        *(
            pytest.param(pattern, marks=pytest.mark.full)
            for pattern in (
                "HEAD .*parquet",
                "PUT .*parquet",
                "PUT .*json",
                "GET .*json",
                "list-type",
            )
        ),
    ],
)
def test_a_short_failure_does_no_harm(output, monkeypatch, pattern):
    due = refuse(monkeypatch, pattern, "503 SlowDown", count=7)
    write_replicas(output, 1)
    assert (read_offsets(output), due) == ([0], [])


@pytest.mark.parametrize("has_arrived", [False, True])
@pytest.mark.parametrize("commit", [r"entry\S+0\.json", r"entry\S+1\.json", r"_lock\S+1\.json"])
def test_a_commit_is_repeated_after_a_reset(output, endpoint, monkeypatch, commit, has_arrived):
    monkeypatch.setattr(commits, "_PAUSE_S", 0)
    due = [True]

    def should_break(data):
        if not (due and re.match(rf"PUT \S+{commit}".encode(), data)):
            return False
        due.clear()
        if not has_arrived:
            raise ConnectionResetError
        return True

    with servers.start_proxy(endpoint, should_break, resets=True) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url)
        with lock.hold(output), commits.remember_listings():
            for offset in (1, 2):
                write_replicas(output, 1, offsets=[offset])
        assert (read_offsets(output), due) == ([2], [])


@pytest.mark.parametrize("pattern", ["PUT .*parquet", "PUT .*json", "list-type"])
def test_a_wrong_secret_is_not_tried_again(output, monkeypatch, pattern):
    due = refuse(monkeypatch, pattern, "403 SignatureDoesNotMatch", count=2)
    with pytest.raises(StorageError) as raised:
        write_replicas(output, 1)
    assert due
    assert not raised.value.is_transient


def test_a_store_that_stays_down_is_not_taken_for_damage(output, monkeypatch):
    monkeypatch.setattr(clients, "ATTEMPTS", 1)
    files = write_replicas(output, 2)
    refuse(monkeypatch, "parquet", "503 SlowDown", count=100)
    with pytest.raises(StorageError) as raised:
        are_sound(files)
    assert raised.value.is_transient
