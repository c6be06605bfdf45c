"""What a task checks on its node. `tests/e2e/test_separate_hosts.py` has the same faults on a cluster."""

import ast
import errno
import socket

import pytest

from pipeline.model.errors import InputReadError, NodeError, StorageError
from pipeline.model.installation import ROOT
from pipeline.storage import files, nodes, store


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "0.log").write_bytes(b"batch")
    return tmp_path / "logs"


@pytest.fixture
def output(tmp_path, logs):
    """The output of a run whose tasks are watched."""
    reports = []
    with (
        nodes.share_folder("--output", str(tmp_path / "output")) as folder,
        nodes.repeat_failed_reads(lambda: reports),
        nodes.watch(nodes.Watch(nodes.share_inputs([str(logs)]), (folder,), reports.extend)),
    ):
        yield tmp_path / "output"
        reports.clear()


def read_or_skip(path):
    """Does what the readers of the input do."""
    try:
        with files.open_input(str(path)) as file:
            yield file.read_at(0, 5)
    except OSError:
        yield None


def run_task(function, argument):
    return list(nodes.watch_task(function)(argument))


def assert_named(error, path):
    node = nodes.identify_node()
    assert error.exit_code == 4
    assert node.host == socket.gethostname()
    assert str(node) in str(error)
    assert str(path) in str(error)


def test_a_local_run_checks_nothing():
    assert nodes.watch_task(read_or_skip) is read_or_skip


def test_a_healthy_node(logs, output):
    assert run_task(read_or_skip, logs / "0.log") == [b"batch"]
    store.write_bytes(str(output / "table"), b"")


@pytest.mark.parametrize("name", ["logs", "output"])
def test_an_empty_mount_point(tmp_path, logs, output, name):
    (tmp_path / name).rename(tmp_path / "hidden")
    (tmp_path / name).mkdir()
    with pytest.raises(NodeError) as raised:
        run_task(read_or_skip, logs / "0.log")
    assert_named(raised.value, tmp_path / name)


def test_a_file_that_nobody_can_read_is_a_fact_about_the_input(logs, output):
    assert run_task(read_or_skip, logs / "1.log") == [None]
    store.write_bytes(str(output / "table"), b"")


def test_a_file_that_only_the_driver_can_read_stops_the_next_write(logs, output):
    assert run_task(read_or_skip, logs / "1.log") == [None]
    (logs / "1.log").write_bytes(b"batch")
    with pytest.raises(InputReadError) as raised:
        store.write_bytes(str(output / "table"), b"")
    assert_named(raised.value.name_file(raised.value.path), logs / "1.log")
    assert not (output / "table").exists()


def write_to_full_disk(address):
    with store.reach(address):
        raise OSError(errno.ENOSPC, "Error writing bytes to file")
    yield


def test_a_full_disk_is_named_with_its_path(tmp_path):
    with pytest.raises(OSError, match="No space left on device") as raised:
        run_task(write_to_full_disk, str(tmp_path))
    assert raised.value.filename == str(tmp_path)


def test_a_full_disk_of_an_executor_is_named_with_its_node(output):
    with pytest.raises(NodeError, match="No space left on device") as raised:
        run_task(write_to_full_disk, str(output / "bronze"))
    assert_named(raised.value, output / "bronze")


def test_an_error_that_the_node_does_not_explain_stays_as_it_is(output):
    error = StorageError("a file is damaged")

    def fail(_):
        raise error
        yield

    with pytest.raises(StorageError) as raised:
        run_task(fail, None)
    assert raised.value is error


def test_the_tasks_that_read_shares_of_logs_are_watched():
    """`trace`, `affected_records` and the DataFrame functions run outside an audit, and have no watch."""
    readers = []
    for package in ("applications", "bronze", "run", "silver"):
        for module in (ROOT / "pipeline" / package).rglob("*.py"):
            text = module.read_text()
            if ".mapInArrow(" in text:
                names = {
                    node.id for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Name)
                }
                if names & {"pack_shares", "share_logs"}:
                    readers.append((module.name, "watch_task" in names))
    assert readers
    assert [name for name, is_watched in readers if not is_watched] == []
