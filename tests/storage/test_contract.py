"""What `pipeline.storage.store` promises, on every kind of store. No test starts Spark."""

import re
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache
from unittest.mock import Mock

import pytest
from deltalake.exceptions import CommitFailedError
from deltalake.table import TableAlterer

from jobs import cli, doctor, lock
from pipeline.bronze.inputs import remote
from pipeline.bronze.inputs.plan import build_plan
from pipeline.bronze.inputs.spark_checkpoint import (
    CheckpointProblem,
    UnreadableCheckpoint,
    read_checkpoint,
)
from pipeline.model.errors import OutputLocked, StorageError, UsageError
from pipeline.run.expiry import expire_runs
from pipeline.run.steps.run_state import hide_private_parts
from pipeline.storage import clients, commits, files, lease, store
from pipeline.storage.failures import FailureCause
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from tests.e2e.processes import run_module
from tests.storage import released, stores
from tests.storage.servers import reserve_closed_port
from tests.storage.test_object_store import THING
from tests.support import builders
from tests.support.spark_checkpoints import write_checkpoint

NEEDS_COMPILER = (pytest.mark.slow, pytest.mark.full)
MARKS = {"local": (), "google": NEEDS_COMPILER, "hdfs": NEEDS_COMPILER}


def on(*kinds):
    parameters = [pytest.param(kind, marks=MARKS.get(kind, pytest.mark.slow)) for kind in kinds]
    return pytest.mark.parametrize("kind", parameters)


on_all = on(*stores.STARTERS)
on_remote = on("s3", "azure", "google", "hdfs")


@pytest.fixture(scope="module")
def start_once(tmp_path_factory):
    with ExitStack() as stack:
        yield cache(
            lambda kind: stack.enter_context(stores.STARTERS[kind](tmp_path_factory.mktemp(kind)))
        )


@pytest.fixture
def server(kind, start_once, monkeypatch):
    running = start_once(kind)
    running.use(monkeypatch)
    return running


@pytest.fixture
def root(server):
    return f"{server.root}/{uuid.uuid4().hex}"


def list_names(folder):
    return [entry.name for entry in store.list_folder(folder)]


@on_all
def test_what_is_missing(root):
    assert not store.exists(root)
    assert store.list_folder(root) == []
    store.remove(f"{root}/file")
    store.remove_folder(f"{root}/folder")
    with pytest.raises(FileNotFoundError):
        store.read_bytes(f"{root}/file")
    with pytest.raises(FileNotFoundError):
        list(store.read_lines(f"{root}/file"))


@on("azure")
def test_azure_is_not_asked_to_delete_a_missing_file(root, monkeypatch):
    """Arrow's client sometimes loses the answer to that request, and then fails after long waits."""
    system, path = store.locate(f"{root}/file")
    watched = Mock(wraps=system)
    monkeypatch.setattr(store, "locate", lambda address: (watched, path))
    store.remove(f"{root}/file")
    watched.delete_file.assert_not_called()
    store.write_bytes(f"{root}/file", b"1")
    store.remove(f"{root}/file")
    assert not store.exists(f"{root}/file")


@on_all
def test_a_file_is_replaced_and_may_be_empty(root):
    file = f"{root}/a/run_id=1/file.gz"
    for text in ("", "first\nsecond\n", "x" * (6 << 20), "short", ""):
        store.write_bytes(file, text.encode())
        assert store.exists(file)
        assert store.read_text(file) == text
        assert list(store.read_lines(file)) == text.splitlines(keepends=True)
    assert list_names(store.parent(file)) == ["file.gz"]


@on_all
def test_a_file_is_never_half_written(root):
    """What a reader can see during a write is what a killed writer would leave."""
    file = f"{root}/file"
    store.write_bytes(file, b"content")
    system, path = store.locate(file)
    sizes = set()
    with ThreadPoolExecutor(1) as pool:
        writes = [pool.submit(store.write_bytes, file, b"content") for _ in range(10)]
        while not sizes or not writes[-1].done():
            sizes.add(system.get_file_info(path).size)
    assert not any(write.exception() for write in writes)
    assert sizes == {7}


@on_all
def test_a_listing_has_files_and_folders(root):
    for name in ("a/file", "a/.hidden", "a/run_id=1/deeper/file", "ab/file"):
        store.write_bytes(f"{root}/{name}", b"123")
    hidden, file, folder = store.list_folder(f"{root}/a/")
    assert hidden.name == ".hidden"
    assert (file.name, file.is_folder, file.size_bytes) == ("file", False, 3)
    assert file.modified_ns == pytest.approx(time.time_ns(), rel=0.001)
    assert (folder.name, folder.is_folder) == ("run_id=1", True)
    assert store.exists(f"{root}/a/run_id=1")
    assert not store.exists(f"{root}/a/run")
    assert store.list_folder(f"{root}/a/file") == []
    assert root.rpartition("/")[2] in list_names(store.parent(root))


@on_all
def test_a_removal_spares_the_neighbours(root):
    for name in ("a/file", "a/deeper/file", "ab/file", "ab/file2"):
        store.write_bytes(f"{root}/{name}", b"1")
    store.remove_folder(f"{root}/a")
    store.remove(f"{root}/ab/file")
    assert not store.exists(f"{root}/a")
    assert list_names(root) == ["ab"]
    assert list_names(f"{root}/ab") == ["file2"]


@on_all
def test_a_file_is_copied(root):
    for content in (b"", b"new"):
        store.write_bytes(f"{root}/a/file", content)
        store.copy_file(f"{root}/a/file", f"{root}/b/file")
        assert store.read_bytes(f"{root}/a/file") == store.read_bytes(f"{root}/b/file") == content


@on_all
def test_a_table_is_written_read_and_cleaned(root):
    for run_id, name in (("monday", "a"), ("tuesday", "b"), ("tuesday", "c")):
        stored.replace_rows([(name,)], THING, root, run_id)
    commits.remove_runs(stored.locate(THING, root), ["monday"])
    commits.vacuum(stored.locate(THING, root))
    assert stored.list_runs(THING, root) == {"tuesday"}
    assert RunTables(root, "tuesday").read(THING).to_pylist() == [{"name": "c"}]


@on_all
def test_one_of_several_runs_gets_the_lock(root):
    def try_lock(stack):
        try:
            stack.enter_context(lock.hold(root))
        except OutputLocked:
            return False
        return True

    for _ in range(2):
        with ExitStack() as stack, ThreadPoolExecutor(2) as pool:
            assert sum(pool.map(try_lock, [stack] * 2)) == 1
            assert lock.is_held(root)
        assert not lock.is_held(root)


@on_all
def test_doctor_accepts_the_store_and_leaves_no_file(root, monkeypatch, tmp_path):
    monkeypatch.setattr(doctor, "_check_java", lambda: "Java is not started here")
    assert cli.run(["doctor", "--output", root]) == 0
    stores.download(root, tmp_path / "left")  # SeaweedFS can keep empty folders.
    assert not any(path.is_file() for path in tmp_path.rglob("*"))


@on_remote
def test_an_input_is_listed_and_read(root):
    store.write_files(f"{root}/broker-1", {"empty": [], "file": ["123"]})
    contents = {
        f"{folder}/{name}": files.read_bounded(place)
        for folder, name, place, _ in remote.list_files(root)
    }
    assert contents == {"broker-1/empty": b"", "broker-1/file": b"123"}
    with pytest.raises(UsageError, match=remote.NOT_FOUND):
        remote.list_files(f"{root}/missing")


@on_remote
def test_a_later_step_can_read_the_input_again(root):
    store.write_bytes(f"{root}/broker-1/orders-0/{0:020d}.log", builders.batch(0, 2))
    (segment,) = hide_private_parts(build_plan([root]), is_redacted=False).files
    assert files.read_bounded(segment.path) == builders.batch(0, 2)


@on_all
def test_a_checkpoint_is_read(root, tmp_path):
    with pytest.raises(UnreadableCheckpoint) as raised:
        read_checkpoint(root)
    assert raised.value.problem is CheckpointProblem.NOT_FOUND
    write_checkpoint(tmp_path, {"orders": {0: 5}}, [(1000, {"orders": {0: 9}})])
    stores.upload(tmp_path, root)
    checkpoint = read_checkpoint(root)
    assert checkpoint.start_offsets == {("orders", 0): 5}
    assert checkpoint.position == {("orders", 0): 9}


@on_remote
@pytest.mark.full
def test_stored_runs_are_shown_and_expire(root, tmp_path):
    released.upload(tmp_path, root)
    finding_id = next(iter(released.read_statuses(root, "wednesday")))
    assert expire_runs(root, 1) == {"monday", "tuesday"}
    assert list_names(f"{root}/runs/monday") == []
    assert cli.run(["show", finding_id, "--output", root]) == 0


@on("s3", "azure", "google")
def test_a_missing_bucket_is_named(root):
    with (
        pytest.raises(StorageError, match=FailureCause.NO_BUCKET.value),
        lock.hold(root.replace("//audits", "//absent")),
    ):
        pass


@on_remote
@pytest.mark.full
@pytest.mark.parametrize(
    "operation", [store.exists, store.list_folder, store.remove, store.remove_folder]
)
def test_a_store_that_is_down_does_not_look_empty(server, root, operation, monkeypatch, tmp_path):
    monkeypatch.setattr(clients, "ATTEMPTS", 1)
    monkeypatch.setattr(clients, "TIMEOUT_S", 1)
    with reserve_closed_port() as url:

        def redirect(text):
            return re.sub(r"127\.0\.0\.1:\d+", url.removeprefix("http://"), text)

        for name, value in server.variables.items():
            monkeypatch.setenv(name, redirect(value))
        if account := server.variables.get("GOOGLE_SERVICE_ACCOUNT"):
            (tmp_path / "account.json").write_text(redirect(store.read_text(account)))
            monkeypatch.setenv("GOOGLE_SERVICE_ACCOUNT", str(tmp_path / "account.json"))
        with pytest.raises(StorageError):
            operation(redirect(root))
        if operation is store.list_folder:
            with pytest.raises(UsageError) as raised:
                remote.list_files(redirect(root))
            assert remote.NOT_FOUND not in str(raised.value)


@on("azure")
@pytest.mark.parametrize("variable", ["KEY", "SAS_TOKEN", "CONNECTION_STRING"])
def test_the_usual_variables_of_azure(server, root, variable, monkeypatch):
    values = {
        "KEY": stores.AZURE_KEY,
        "SAS_TOKEN": stores.make_sas_token(),
        "CONNECTION_STRING": f"AccountName={stores.AZURE_ACCOUNT};AccountKey={stores.AZURE_KEY};",
    }
    monkeypatch.setenv(f"AZURE_STORAGE_{variable}", values[variable])
    monkeypatch.delenv("AZURE_STORAGE_ACCOUNT_KEY")
    if variable == "CONNECTION_STRING":
        root = root.replace(server.root, "abfs://audits")
    elif variable == "KEY":
        root = root.replace("abfss:", "wasbs:").replace(".dfs.", ".blob.")
    stored.replace_rows([("a",)], THING, root, "monday")
    store.write_bytes(f"{root}/gold/file", b"1")
    assert RunTables(root, "monday").read(THING).to_pylist() == [{"name": "a"}]
    store.remove_folder(f"{root}/gold")
    assert list_names(root) == []


@on("azure")
@pytest.mark.parametrize("permissions", ["rl", "racwl"], ids=["no write", "no delete"])
def test_doctor_notices_a_missing_permission(root, permissions, monkeypatch, capsys):
    token = stores.make_sas_token(permissions)
    monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", token)
    monkeypatch.delenv("AZURE_STORAGE_ACCOUNT_KEY")
    assert cli.run(["doctor", "--output", root]) == 2
    printed = "".join(capsys.readouterr())
    assert "AZURE_STORAGE_SAS_TOKEN" in printed
    assert token.rpartition("=")[2] not in printed


@on("hdfs")
def test_a_missing_libhdfs_is_named(root):
    doctor_run = run_module(
        "jobs", "doctor", "--input", root, "--output", root, ARROW_LIBHDFS_DIR=""
    )
    assert doctor_run.returncode == 2
    assert (doctor_run.stdout + doctor_run.stderr).count("libhdfs.so") == 2


@on("hdfs")
def test_hdfs_without_its_settings_is_not_the_local_disk(server, tmp_path):
    jars = server.variables["CLASSPATH"].partition(":")[2]
    doctor_run = run_module("jobs", "doctor", "--output", f"hdfs://{tmp_path}/a", CLASSPATH=jars)
    assert doctor_run.returncode == 2
    assert "fs.defaultFS" in doctor_run.stdout
    assert not any(tmp_path.iterdir())


@on("azure")
def test_a_store_that_cannot_renew_a_lock_is_refused(root, monkeypatch, capsys):
    monkeypatch.setattr(doctor, "_check_java", lambda: "Java is not started here")
    assert cli.run(["doctor", "--output", root]) == 0
    monkeypatch.setattr(
        TableAlterer, "set_table_description", Mock(side_effect=CommitFailedError("conflict"))
    )
    assert cli.run(["doctor", "--output", root]) == 2
    assert "a lock could not be taken" in "".join(capsys.readouterr())
    with pytest.raises(StorageError), lock.hold(root):
        pass
    assert not lock.is_held(root)


@on("azure")
def test_a_failed_release_gets_a_warning(root, monkeypatch, recwarn):
    with lock.hold(root):
        monkeypatch.delenv("AZURE_STORAGE_ACCOUNT_KEY")
        monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", stores.make_sas_token("rl"))
    assert f"{lease.DURATION_S:.0f} s" in str(recwarn.pop(UserWarning).message)
    assert lock.is_held(root)


@on("azure")
def test_both_libraries_take_an_address_of_another_cloud(root):
    """The variable of the endpoint still leads to the local server."""
    root = root.replace("core.windows.net", "core.usgovcloudapi.net")
    with lock.hold(root):
        stored.replace_rows([("a",)], THING, root, "monday")
    assert RunTables(root, "monday").read(THING).to_pylist() == [{"name": "a"}]
