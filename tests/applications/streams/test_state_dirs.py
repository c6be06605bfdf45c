"""Reading state directories, without Spark."""

import os
import shutil
import subprocess
import sys

import pytest

import kafka_transaction_audit as kta
from jobs import run as audit_job
from kafka_transaction_audit.runs import build_config
from pipeline.bronze.inputs import rocksdb
from pipeline.bronze.inputs.state_dirs import read_state_dirs
from pipeline.model.errors import UsageError
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.settings.config import Config
from schemas.streams import StoreKind, StoreStatus
from tests.applications.streams import state_recordings
from tests.applications.streams.state_recordings import (
    find_newest_table,
    write_checkpoint,
    write_store,
)

CHANGELOG = "wallets-counts-changelog"


@pytest.fixture(scope="module")
def recordings(tmp_path_factory):
    return state_recordings.unpack(tmp_path_factory.mktemp("recordings"))


@pytest.fixture
def task(recordings, tmp_path):
    """The only task of an instance of Kafka Streams 4.1, which a test may change."""
    application = shutil.copytree(recordings / "81a/state/wallets-a", tmp_path / "a") / "wallets"
    shutil.rmtree(application / "0_1")
    return application / "0_0"


def read(*folders):
    return read_state_dirs(list(map(str, folders)))


def read_statuses(task):
    return {store.store: store.status for store in read(task.parent)}


def test_a_checkpoint_gives_the_offset_and_the_tables_give_the_time(task):
    (store,) = read(task.parent)
    assert (store.instance, store.application, store.task) == ("a", "wallets", "0_0")
    assert (store.topic, store.partition, store.offset) == (CHANGELOG, 0, 35)
    assert (store.status, store.has_checkpoint) == (None, True)
    assert store.written_ms == 1798278574000  # The instance was closed in the next second.


def test_from_4_3_on_rocksdb_gives_the_offset(recordings):
    stores = {
        (store.application, store.store): store
        for store in read(recordings / "81b/state")
        if store.partition == 0
    }
    assert {key: (store.offset, store.status) for key, store in stores.items()} == {
        ("deposits", "counts"): (38, None),
        ("deposits", "recent"): (38, StoreStatus.SEGMENTED),
        ("refunds", "counts"): (68, None),
        ("returns", "counts"): (29, StoreStatus.WILL_BE_RESTORED),
    }
    assert not any(store.has_checkpoint for store in stores.values())


def test_no_byte_of_a_state_directory_changes(recordings):
    before = state_recordings.hash_tree(recordings)
    stores = [store for store in read(recordings) if store.kind is StoreKind.KEY_VALUE]
    for store in stores:
        with rocksdb.open_copy(store.path) as database:
            assert list(database.read_entries())
    assert len(stores) == 26
    assert state_recordings.hash_tree(recordings) == before


def test_instances_are_told_apart_and_read_once(recordings):
    state = recordings / "81a/state"
    stores = read(state / "packing-a", state / "packing-b/packing", state / "packing-a/packing")
    assert [store.instance for store in stores] == ["packing-a"] * 2 + ["packing-b"] * 2


def _cut(path, size):
    os.truncate(path, size if size >= 0 else path.stat().st_size + size)


def _cut_manifest_and_remove_table(store):
    _cut(next(store.glob("MANIFEST-*")), -5)
    find_newest_table(store).unlink()


FLAWS = {
    "table missing": (lambda store: find_newest_table(store).unlink(), StoreStatus.DAMAGED),
    "table cut": (lambda store: _cut(find_newest_table(store), 700), StoreStatus.DAMAGED),
    "no CURRENT": (lambda store: (store / "CURRENT").unlink(), StoreStatus.HALF_COPIED),
    "manifest cut": (_cut_manifest_and_remove_table, StoreStatus.HALF_COPIED),
    "table newer than the manifest": (
        lambda store: shutil.copy(find_newest_table(store), store / "000099.sst"),
        StoreStatus.HALF_COPIED,
    ),
    "store missing": (shutil.rmtree, StoreStatus.HALF_COPIED),
    "offset cut": (
        lambda store: _cut(store.parents[1] / ".checkpoint", -2),
        StoreStatus.DAMAGED_CHECKPOINT,
    ),
    "line missing": (
        lambda store: _cut(store.parents[1] / ".checkpoint", 4),
        StoreStatus.DAMAGED_CHECKPOINT,
    ),
}


@pytest.mark.parametrize("flaw", FLAWS)
def test_a_flawed_store_has_its_cause(task, flaw):
    change, status = FLAWS[flaw]
    change(task / "rocksdb/counts")
    assert read_statuses(task) == {"counts": status}


def test_damage_inside_a_table_is_an_error_without_the_words_of_rocksdb(task):
    state_recordings.damage_first_block(task / "rocksdb/counts")
    with (
        pytest.raises(rocksdb.StoreError) as caught,
        rocksdb.open_copy(str(task / "rocksdb/counts")) as database,
    ):
        list(database.read_entries())
    assert (str(caught.value), caught.value.__suppress_context__) == ("damaged", True)


def test_a_store_that_changes_while_it_is_read_is_an_error(task):
    store = task / "rocksdb/counts"
    with pytest.raises(rocksdb.StoreError, match="changed"), rocksdb.open_copy(str(store)):
        (store / "000099.sst").write_bytes(b"")


def test_a_directory_that_a_process_has_locked_is_not_opened(task):
    hold = "import fcntl, sys; file = open(sys.argv[1], 'a'); fcntl.lockf(file, fcntl.LOCK_EX); print(); input()"
    command = [sys.executable, "-u", "-c", hold, task.parent / ".lock"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        statuses = read_statuses(task)
        holder.communicate(b"\n")
    assert statuses == {"counts": StoreStatus.LOCKED}
    assert read_statuses(task) == {"counts": None}


def test_stores_that_cannot_be_compared_are_told_apart(task):
    write_store(task / "rocksdb/table", {b"k": b"v"})
    write_store(task / "rocksdb/headers", {b"k": b"v"}, "keyValueWithTimestampAndHeaders")
    write_store(task.parent / "global/rocksdb/rates", {b"k": b"v"})
    (task / "windows").mkdir()
    topics = (CHANGELOG, "customers", "wallets-headers-changelog", "wallets-windows-changelog")
    write_checkpoint(task, {(topic, 0): 3 for topic in topics})
    assert read_statuses(task) == {
        "counts": None,
        "table": StoreStatus.SOURCE_TOPIC,
        "headers": StoreStatus.UNKNOWN_FORMAT,
        "windows": StoreStatus.SEGMENTED,
        "rates": StoreStatus.GLOBAL_STORE,
    }


def test_an_unknown_offset_is_trusted_and_a_missing_one_is_not(task):
    write_checkpoint(task, {(CHANGELOG, 0): -4})
    (store,) = read(task.parent)
    assert (store.offset, store.status, store.has_checkpoint) == (None, None, True)
    (task / ".checkpoint").unlink()
    assert read_statuses(task) == {"counts": StoreStatus.WILL_BE_RESTORED}


def test_the_task_of_a_named_topology_is_found(task):
    moved = task.parent / "__east__/0_0"
    shutil.move(task, moved)
    write_checkpoint(moved, {("wallets-east-counts-changelog", 0): 35})
    (store,) = read(task.parent)
    assert (store.task, store.topic) == ("__east__/0_0", "wallets-east-counts-changelog")


def test_redaction_leaves_no_name(task):
    (store,) = read(task.parent)
    shown = repr(store.redact(Pseudonyms(b"key"))._replace(path=""))
    assert not [name for name in ("wallets", "counts", "'a'", store.process_id) if name in shown]


@pytest.mark.parametrize("name", ["missing", "81a/logs", "81a/truth.json"])
def test_a_wrong_path_is_refused_before_spark_starts(recordings, name):
    with pytest.raises(UsageError, match=f"--state-dir {recordings / name} "):
        kta.audit(recordings / "81a/logs", state_dirs=recordings / name)


def test_the_output_cannot_lie_in_a_state_directory(recordings):
    state = recordings / "81a/state"
    with pytest.raises(UsageError, match=r"--output .* --state-dir "):
        kta.audit(recordings / "81a/logs", state_dirs=[state], output=state / "output")


@pytest.mark.parametrize("stage", ["audit", "replay"])
def test_the_option_is_not_ignored_without_an_input(tmp_path, stage):
    config = Config(state_dirs=("state",), output=str(tmp_path), stage=stage)
    with pytest.raises(UsageError, match=r"--state-dir .*--input"):
        audit_job.run(config, "text", 0, (), given_options={"state_dirs"})


def test_the_setting_is_not_replaced_by_the_default_of_the_keyword():
    unset = dict.fromkeys(("bootstrap_servers", "command_config", "conf"))
    config = build_config("/logs", output="/out", settings={"state_dirs": "/a, /b"}, **unset)
    assert config.state_dirs == ("/a", "/b")


def test_a_giant_checkpoint_is_refused_and_not_called_damaged(task):
    write_checkpoint(task, {(f"wallets-{number}-changelog", 0): 5 for number in range(20_000)})
    assert read_statuses(task) == {"counts": StoreStatus.CHECKPOINT_TOO_LARGE}


@pytest.mark.parametrize("folder", ["wallets", "backup"])
@pytest.mark.parametrize(
    ("sources", "status"),
    [
        ([], StoreStatus.WILL_BE_RESTORED),
        (["counts"], StoreStatus.SOURCE_TOPIC),
        (["crm-changelog"], StoreStatus.SOURCE_TOPIC),
    ],
)
def test_a_changelog_belongs_to_one_store(task, folder, sources, status):
    write_store(task / "rocksdb/daily-counts", {b"k": b"v"})
    write_checkpoint(
        task, {(topic, 0): 3 for topic in ("wallets-daily-counts-changelog", *sources)}
    )
    renamed = task.parent.rename(task.parent.with_name(folder))
    assert read_statuses(renamed / task.name) == {"counts": status, "daily-counts": None}


def test_zlib_is_told_from_damage(tmp_path):
    store = state_recordings.unpack(tmp_path, state_recordings.CORRECT) / "zlib-store"

    def read_status():
        with pytest.raises(rocksdb.StoreError) as caught, rocksdb.open_copy(str(store)) as database:
            list(database.read_entries())
        return caught.value.status

    assert read_status() is StoreStatus.ZLIB_COMPRESSED
    for table in store.glob("*.sst"):
        table.write_bytes(b"\xff" * 20 + table.read_bytes()[20:])
    assert read_status() is StoreStatus.DAMAGED
