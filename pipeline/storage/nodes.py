"""Keeps the fault of one node of a Spark cluster from passing for a fact about the input.

A node that lacks a mount would report files as unreadable, or write tables to its own disk. Executors can join at any
time, so each task checks its own node: pass the function of a task that opens files through `watch_task`. The driver
says what the tasks must see, with `watch`. A local run has no watch, and its tasks check nothing.
"""

import errno
import os
import pwd
import socket
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import NamedTuple

from pyarrow import ArrowException, fs

from pipeline.model.credentials import redact
from pipeline.model.errors import AuditError, InputReadError, NodeError, StorageError, UsageError
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.storage import failed_reads, files, store
from pipeline.storage.failed_reads import FailedRead

MARKER = ".executor-probe"
INPUT_UNREADABLE = "it is missing or unreadable there"
INPUT_REFUSED = "the storage refuses access or does not answer"
_ERRORS_OF_NODE = (errno.EACCES, errno.EROFS, errno.ENOSPC, errno.EDQUOT, errno.ESTALE)
_SAMPLED_NAMES = 16


class Node(NamedTuple):
    """The machine and the user of a process."""

    host: str
    user: str

    def __str__(self) -> str:
        return f"the executor on {self.host} (user {self.user})"


class SharedInput(NamedTuple):
    """An input that the driver can read. `names` are some of its entries, which an empty mount point lacks."""

    path: str
    names: tuple[str, ...]


class SharedFolder(NamedTuple):
    """A folder that tasks write to. `marker` is a file in it, which the driver keeps there meanwhile."""

    label: str
    marker: str

    @property
    def path(self) -> str:
        return store.parent(self.marker)

    def __str__(self) -> str:
        return f"{self.label} {self.path}"


class Watch(NamedTuple):
    """What each task checks. `report` takes the reads that have failed in a task to the driver."""

    inputs: tuple[SharedInput, ...] = ()
    folders: tuple[SharedFolder, ...] = ()
    report: Callable[[list[tuple[Node, FailedRead]]], None] | None = None


_watch: Watch | None = None


@contextmanager
def watch(expected: Watch) -> Iterator[None]:
    """Applies to the tasks that any thread plans inside the block."""
    global _watch
    outer = _watch
    _watch = expected
    try:
        yield
    finally:
        _watch = outer


@contextmanager
def watch_folder(label: str, folder: str) -> Iterator[None]:
    """Adds a folder to the watch, if there is one."""
    with ExitStack() as stack:
        if _watch is not None:
            shared = stack.enter_context(share_folder(label, folder))
            stack.enter_context(watch(_watch._replace(folders=(*_watch.folders, shared))))
        yield


@contextmanager
def share_folder(label: str, folder: str, marker_name: str = MARKER) -> Iterator[SharedFolder]:
    """Keeps a marker in a folder during the block. The default name is for a folder that no other run can use now."""
    shared = SharedFolder(label, store.join(folder, marker_name))
    store.write_bytes(shared.marker, b"")
    try:
        yield shared
    except BaseException:
        with suppress(AuditError, OSError):  # The first error says what is wrong.
            store.remove(shared.marker)
        raise
    store.remove(shared.marker)


def share_inputs(paths: Iterable[str]) -> tuple[SharedInput, ...]:
    """Takes absolute paths or addresses. An input that the driver cannot see either is left to the planning."""
    return tuple(
        SharedInput(path, tuple(os.listdir(path)[:_SAMPLED_NAMES]) if os.path.isdir(path) else ())
        for path in paths
        if _find_obstacle(SharedInput(path, ())) is None
    )


def watch_task[Argument, Item](
    function: Callable[[Argument], Iterator[Item]],
) -> Callable[[Argument], Iterator[Item]]:
    """Returns the function of a task, which raises `NodeError` if its node is at fault."""
    return function if _watch is None else partial(_run_task, _watch, function)


def _run_task[Argument, Item](
    expected: Watch, function: Callable[[Argument], Iterator[Item]], argument: Argument
) -> Iterator[Item]:
    _check_mounts(expected)
    with failed_reads.collect() as reads:
        try:
            yield from function(argument)
        except (OSError, AuditError) as error:
            _blame_node(expected, error)
            raise
    if reads and expected.report:
        node = identify_node()
        expected.report([(node, read) for read in dict.fromkeys(reads)])


def _blame_node(expected: Watch, error: OSError | AuditError) -> None:
    """Raises `NodeError` if the node explains the error of a task."""
    if isinstance(error, NodeError):
        return
    _check_mounts(expected)
    cause = error if isinstance(error, OSError) else error.__cause__
    if isinstance(cause, OSError) and cause.errno in _ERRORS_OF_NODE:
        raise NodeError(sanitise(f"{identify_node()} has failed: {cause}")) from None
    try:
        _check_stores(expected)
    except NodeError as fault:
        fault.is_transient = isinstance(error, StorageError) and error.is_transient
        raise


@contextmanager
def repeat_failed_reads(
    list_reports: Callable[[], Sequence[tuple[Node, FailedRead]]],
) -> Iterator[None]:
    """Raises `InputReadError` if the driver can read what a task could not.

    It looks before each write of the driver, so that no rows of such a task are ever committed.
    """
    failed_here: set[FailedRead] = set()

    def repeat_reads() -> None:
        for node, read in list_reports():
            if read not in failed_here and read.succeeds_here():
                cause = f'{node} got "{read.cause}", but the driver can read it. {_advise()}'
                raise InputReadError(sanitise(cause), sanitise(read.path))
            failed_here.add(read)

    store.write_guards.append(repeat_reads)
    try:
        yield
    except UsageError:
        repeat_reads()  # The planning may have refused the input because of these reads.
        raise
    finally:
        store.write_guards.remove(repeat_reads)


def identify_node() -> Node:
    try:
        user = pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:  # A container may run under any number.
        user = str(os.geteuid())
    return Node(socket.gethostname(), user)


def _check_mounts(expected: Watch) -> None:
    """A missing mount raises no error in a task. It can go away at any time, and is cheap to check."""
    for folder in expected.folders:
        if not store.is_remote(folder.path):
            _check_is_visible(folder)
    for shared in expected.inputs:
        if not store.is_remote(shared.path):
            _check_input(shared)


def _check_stores(expected: Watch) -> None:
    """A store that refuses a node raises an error in its task, so not every task needs these requests."""
    for folder in expected.folders:
        if store.is_remote(folder.path):
            _check_is_visible(folder)
            with _explain_failure("write to", folder):  # Its credentials may only allow reading.
                store.write_bytes(folder.marker, b"")
    for shared in expected.inputs:
        if store.is_remote(shared.path):
            _check_input(shared)


def _check_is_visible(folder: SharedFolder) -> None:
    with _explain_failure("reach", folder):
        is_visible = store.exists(folder.marker)
    if not is_visible:
        raise _make_error(f"does not see the driver's files in {folder}")


def try_access(expected: Watch, *, with_stores: bool) -> None:
    """Runs on an executor. On a disk, it leaves a folder with the name of its node for `check_trial_folders`."""
    _check_mounts(expected)
    if with_stores:
        _check_stores(expected)
    node = identify_node()
    for folder in expected.folders:
        if not store.is_remote(folder.path):
            with _explain_failure("write to", folder), suppress(FileExistsError):
                os.mkdir(f"{folder.marker}-{node.user}@{node.host}")


def check_trial_folders(folder: SharedFolder) -> None:
    """Removes them. Raises `NodeError` if the driver could not write into one, as it must for a commit."""
    if store.is_remote(folder.path):
        return
    refused = None
    for entry in store.list_folder(folder.path):
        path = store.join(folder.path, entry.name)
        if entry.is_folder and path.startswith(f"{folder.marker}-"):
            if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
                user, _, host = path.removeprefix(f"{folder.marker}-").rpartition("@")
                refused = Node(host, user)
            with suppress(PermissionError):  # In a folder such as /tmp, only its owner may.
                os.rmdir(path)
    if refused:
        driver = f"the driver (user {identify_node().user})"
        raise _make_error(f"makes folders in {folder} that {driver} cannot write to", refused)


@contextmanager
def _explain_failure(verb: str, folder: SharedFolder) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        cause = os.strerror(error.errno) if error.errno else str(error)
        raise _make_error(f"cannot {verb} {folder}: {cause}") from None
    except UsageError as error:
        raise _make_error(f"cannot {verb} {folder}: {error}") from None
    except StorageError as error:
        problem = f"cannot {verb} {folder}: {str(error).removeprefix(f'{folder.marker}: ')}"
        raise _make_error(problem, is_transient=error.is_transient) from None


def _check_input(shared: SharedInput) -> None:
    if obstacle := _find_obstacle(shared):
        raise _make_error(f"cannot reach --input {redact(shared.path)}: {obstacle}")


def _find_obstacle(shared: SharedInput) -> str | None:
    """Returns why this process cannot see an input, or None if it can."""
    if not store.is_remote(shared.path):
        if not os.access(shared.path, os.R_OK):
            return INPUT_UNREADABLE
        entries = [os.path.join(shared.path, name) for name in shared.names]
        if entries and not any(map(os.path.lexists, entries)):
            return "the folder lacks the driver's files there"
        return None
    try:
        system, key = files.open_file_system(shared.path)
        is_missing = system.get_file_info(key).type == fs.FileType.NotFound
    except UsageError as error:
        return str(error)
    except ArrowException, OSError, ValueError:
        # The library's message may repeat a secret of the address.
        return INPUT_REFUSED
    return "it is missing there" if is_missing else None


def _make_error(problem: str, node: Node | None = None, *, is_transient: bool = False) -> NodeError:
    text = sanitise(f"{node or identify_node()} {problem}").rstrip(".")
    return NodeError(f"{text}. {_advise()}", is_transient=is_transient)


def _advise() -> str:
    return (
        "Executors need the same folders and permissions as the driver, or their own access to "
        f"the object store. See {cite_page('guides/cluster.md')}."
    )
