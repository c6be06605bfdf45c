"""Finds the stores in the folders of `--state-dir`, and reads how far each has applied its changelog.

The layout is that of Kafka's `StateDirectory`:

    APPLICATION/kafka-streams-process-metadata
    APPLICATION/TASK/.checkpoint              up to 4.2; from 4.3 on, RocksDB holds the offsets (KIP-1035)
    APPLICATION/TASK/rocksdb/STORE/           a key-value store
    APPLICATION/TASK/STORE/STORE.START_MS/    one segment of a window or session store
"""

import errno
import json
import os
import re
import uuid
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from pipeline.bronze.inputs import rocksdb
from pipeline.bronze.inputs.file_tasks import map_files
from pipeline.bronze.inputs.input_check import resolve_local_path
from pipeline.bronze.inputs.inventory import Offsets
from pipeline.bronze.inputs.rocksdb import StoreError
from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX, StoreFolder
from pipeline.model.address import parse_address
from pipeline.model.credentials import redact
from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise
from pipeline.storage import failed_reads
from pipeline.storage.files import read_bounded
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars.checkpoints import read_offset_checkpoint
from schemas.streams import StoreKind, StoreStatus

_PROCESS_FILE = "kafka-streams-process-metadata"
_CHECKPOINT = ".checkpoint"
_GLOBAL = "global"
_KEY_VALUE_FOLDER = "rocksdb"
_TASK = re.compile(r"[0-9]{1,9}_([0-9]{1,9})")
_NAMED_TOPOLOGY = re.compile(r"__.+__")
_OFFSET_KEY = re.compile(rb"([a-zA-Z0-9._-]+)-([0-9]{1,9})")
_CHECKPOINT_FAILURES = (StoreStatus.DAMAGED_CHECKPOINT, StoreStatus.CHECKPOINT_TOO_LARGE)
_CLOSED = bytes(8)
_KNOWN_FAMILIES = {rocksdb.PLAIN, rocksdb.TIMESTAMPED, rocksdb.OFFSETS}
_MAX_CHECKPOINT_BYTES = 256 << 10
"""That is room for about a thousand stores in one task."""
_OWN_FILE = re.compile(r"\.checkpoint.*|\.lock|.+\.position")
_TASK_COST = 50
"""Opening the stores of a task costs as much as this many small reads."""


class _Opened(NamedTuple):
    """What the databases of one store say about themselves. `offsets` is None before Kafka 4.3."""

    families: set[str]
    offsets: Offsets | None
    is_marked_open: bool


def read_state_dirs(paths: Sequence[str]) -> tuple[StoreFolder, ...]:
    """Returns all stores below some folders. One that cannot be read has its cause as `status`.

    Raises:
        UsageError: See `find_applications`.
    """
    if not paths:
        return ()
    folders = sorted({folder for path in paths for folder in find_applications(path)})
    root = os.path.commonpath([os.path.realpath(resolve_local_path(path)) for path in paths])
    tasks = [task for folder in folders for task in _list_tasks(folder, root)]
    stores = map_files(_read_task, tasks, lambda _: _TASK_COST)
    return tuple(store for of_task in stores for store in of_task)


def find_applications(path: str) -> list[str]:
    """Returns the state directory of each application and instance in a folder, at any depth.

    Raises:
        UsageError: The folder cannot be listed, or holds no state directory.
    """
    shown = sanitise(redact(path))
    root = os.path.realpath(resolve_local_path(path))
    if parse_address(path).is_remote or os.path.isfile(root):
        raise UsageError(
            f"--state-dir {shown} is not a folder on this machine. Download or "
            "unpack it first, and pass the resulting folder."
        )

    def refuse(error: OSError) -> None:
        if os.path.basename(error.filename) != "lost+found":
            name = shown if error.filename == root else sanitise(error.filename)
            raise UsageError(f"--state-dir {name} cannot be read: {error.strerror}")

    applications = []
    seen = set()
    for folder, subfolders, files in os.walk(root, onerror=refuse, followlinks=True):
        real_folder = os.path.realpath(folder)
        if real_folder in seen:
            subfolders.clear()
        elif _PROCESS_FILE in files or any(_holds_state(folder, name) for name in subfolders):
            applications.append(folder)
            subfolders.clear()
        seen.add(real_folder)
        subfolders.sort()
    if not applications:
        raise UsageError(
            f"--state-dir {shown} contains no Kafka Streams state. Pass the folder that the "
            "application's setting state.dir names, or a folder that contains copies of it."
        )
    return applications


def _holds_state(folder: str, name: str) -> bool:
    return bool(_TASK.fullmatch(name)) and any(
        os.path.exists(os.path.join(folder, name, part))
        for part in (_CHECKPOINT, _KEY_VALUE_FOLDER)
    )


def _list_tasks(folder: str, root: str) -> Iterator[StoreFolder]:
    """Yields for each task what its stores have in common. `path` is the task's folder."""
    parent, application = os.path.split(folder)
    is_below_root = parent.startswith(os.path.join(root, ""))
    instance = os.path.relpath(parent, root) if is_below_root else os.path.basename(parent)
    common = StoreFolder(
        application=sanitise(application),
        instance=sanitise(instance),
        process_id=_read_process_id(folder),
        task=".",
        status=StoreStatus.LOCKED if _is_locked(folder) else None,
    )
    try:
        names = _list_folders(folder)
        for topology in filter(_NAMED_TOPOLOGY.fullmatch, tuple(names)):
            names += [f"{topology}/{name}" for name in _list_folders(f"{folder}/{topology}")]
    except OSError:
        yield common._replace(status=StoreStatus.UNREADABLE)
        return
    for name in names:
        if (task := _TASK.fullmatch(os.path.basename(name))) or name == _GLOBAL:
            yield common._replace(
                task=sanitise(name),
                path=os.path.join(folder, name),
                partition=int(task[1]) if task else None,
                status=common.status if task else StoreStatus.GLOBAL_STORE,
            )


def _list_folders(folder: str) -> list[str]:
    with os.scandir(folder) as entries:
        return sorted(entry.name for entry in entries if entry.is_dir())


def _read_process_id(folder: str) -> str | None:
    """Without a readable id, the instance counts as one that the logs do not know."""
    try:
        fields = json.loads(read_bounded(os.path.join(folder, _PROCESS_FILE)))
        return str(uuid.UUID(str(fields["processId"])))
    except OSError, WireError, ValueError, LookupError, TypeError, RecursionError:
        return None


def _is_locked(folder: str) -> bool:
    """Asks whether Kafka Streams holds its lock. Taking the lock could keep the application from starting."""
    try:
        descriptor = os.open(os.path.join(folder, ".lock"), os.O_RDONLY | os.O_NONBLOCK)
    except OSError:
        return False
    try:
        os.lockf(descriptor, os.F_TEST, 0)
    except OSError as error:
        return error.errno in (errno.EACCES, errno.EAGAIN)
    finally:
        os.close(descriptor)
    return False


def _read_task(task: StoreFolder) -> list[StoreFolder]:
    if not task.path:
        return [task]
    try:
        databases = _list_databases(task.path)
    except OSError:
        failed_reads.note_tree(task.path)
        return [task._replace(path="", status=StoreStatus.UNREADABLE)]
    checkpoint: Offsets = {}
    if task.status is None:
        try:
            checkpoint = _read_checkpoints(task.path)
        except StoreError as error:
            task = task._replace(status=error.status)
    stores = [
        _read_store(
            task._replace(store=sanitise(name), kind=kind), folders, checkpoint, databases.keys()
        )
        for name, (kind, folders) in databases.items()
    ]
    named = {store.topic for store in stores}
    prefix = f"{_find_prefix(task, databases, checkpoint)}-"
    has_source = any(store.status is StoreStatus.SOURCE_TOPIC for store in stores)
    for (topic, _), offset in checkpoint.items():
        may_be_own = topic.endswith(CHANGELOG_SUFFIX) and (
            topic.startswith(prefix) or not has_source
        )
        if may_be_own and topic not in named and offset >= 0:
            name = topic.removesuffix(CHANGELOG_SUFFIX).removeprefix(prefix)
            absent = task._replace(path="", status=StoreStatus.HALF_COPIED, is_absent=True)
            stores.append(absent._replace(store=name, topic=topic, offset=offset))
    if not stores and task.status in _CHECKPOINT_FAILURES:
        return [task._replace(path="")]
    return stores


def _list_databases(task: str) -> dict[str, tuple[StoreKind, list[str]]]:
    """Returns the kind and the databases of each store. A window store may have no segment.

    Any other file or broken link counts as a store too, so that nobody is told to delete it with the task.
    """
    databases: dict[str, tuple[StoreKind, list[str]]] = {}
    for parent in filter(os.path.isdir, (task, os.path.join(task, _KEY_VALUE_FOLDER))):
        for name in set(os.listdir(parent)) - set(_list_folders(parent)):
            if not _OWN_FILE.fullmatch(name):
                is_file = os.path.exists(path := os.path.join(parent, name))
                databases[name] = (
                    (StoreKind.UNKNOWN, []) if is_file else (StoreKind.KEY_VALUE, [path])
                )
    for name in _list_folders(task):
        folder = os.path.join(task, name)
        inner = {part: os.path.join(folder, part) for part in _list_folders(folder)}
        if name == _KEY_VALUE_FOLDER:
            databases |= {store: (StoreKind.KEY_VALUE, [path]) for store, path in inner.items()}
        elif segments := [path for part, path in inner.items() if part.startswith(f"{name}.")]:
            databases[name] = StoreKind.SEGMENTED, segments
        else:
            databases[name] = StoreKind.UNKNOWN if os.listdir(folder) else StoreKind.SEGMENTED, []
    return databases


def _read_checkpoints(task: str) -> Offsets:
    """Reads `.checkpoint`, and the files `.checkpoint_STORE` that 4.3 writes for stores outside RocksDB."""
    offsets: Offsets = {}
    try:
        paths = [
            os.path.join(task, name)
            for name in sorted(os.listdir(task))
            if name.partition("_")[0] == _CHECKPOINT and not name.endswith(".tmp")
        ]
        if sum(map(os.path.getsize, paths)) > _MAX_CHECKPOINT_BYTES:
            raise StoreError(StoreStatus.CHECKPOINT_TOO_LARGE)
        for content in map(read_bounded, paths):
            if not content.endswith(b"\n"):  # The last offset may have lost digits.
                raise StoreError(StoreStatus.DAMAGED_CHECKPOINT)
            offsets |= read_offset_checkpoint(content)
    except OSError:
        failed_reads.note_tree(task)
        raise StoreError(StoreStatus.UNREADABLE) from None
    except WireError:
        raise StoreError(StoreStatus.DAMAGED_CHECKPOINT) from None
    return offsets


def _read_store(
    store: StoreFolder, databases: list[str], checkpoint: Offsets, names: Collection[str]
) -> StoreFolder:
    """`names` are those of all stores that share the checkpoint."""
    store = store._replace(path=databases[0] if store.kind is StoreKind.KEY_VALUE else "")
    if store.status is StoreStatus.GLOBAL_STORE:
        return store
    store = _name_changelog(store, _find_prefix(store, names, checkpoint))
    if store.status is not None:
        return store
    try:
        version = "".join(map(rocksdb.compute_version, databases[-1:]))
        times = [time for folder in databases for time in rocksdb.read_write_times(folder)]
        opened = _open_databases(databases)
    except StoreError as error:
        return store._replace(status=error.status)
    if None not in times and (times_ms := [time for time in times if time]):
        store = store._replace(first_written_ms=min(times_ms), written_ms=max(times_ms))
    offsets = checkpoint
    if opened.offsets is not None:
        offsets = opened.offsets
        names = [store.store or ""]
    prefix = _find_prefix(store, names, offsets)
    store = _name_changelog(store, prefix)
    changelogs = {f"{prefix}-{name}{CHANGELOG_SUFFIX}" for name in names}
    offset = offsets.get((store.topic or "", store.partition or 0))
    return store._replace(
        version=version,
        offset=None if offset is None or offset < 0 else offset,
        has_checkpoint=opened.offsets is None and offset is not None,
        status=_explain_exclusion(store, opened, offsets, changelogs),
    )


def _find_prefix(task: StoreFolder, names: Collection[str], offsets: Offsets) -> str:
    """Returns what the changelogs of some stores begin with. They share it, so no two stores get the same topic.

    It is not the folder's name in a named topology or a renamed copy. `ChangelogOwners` checks it against the logs.
    """
    topics = [topic for topic, _ in offsets if topic.endswith(CHANGELOG_SUFFIX)]
    if not task.has_named_topology and any(
        topic.startswith(f"{task.application}-") for topic in topics
    ):
        return task.application
    endings = [f"-{name}{CHANGELOG_SUFFIX}" for name in names]
    counts = Counter(
        topic.removesuffix(ending)
        for topic in topics
        for ending in endings
        if topic.endswith(ending)
    )
    return min(counts, key=lambda prefix: (-counts[prefix], len(prefix)), default=task.application)


def _name_changelog(store: StoreFolder, prefix: str) -> StoreFolder:
    is_expected = prefix == store.application or store.has_named_topology
    return store._replace(
        topic=f"{prefix}-{store.store}{CHANGELOG_SUFFIX}",
        topic_prefix=None if is_expected else prefix,
    )


def _explain_exclusion(
    store: StoreFolder, opened: _Opened, offsets: Offsets, changelogs: set[str]
) -> StoreStatus | None:
    if (store.topic, store.partition) not in offsets:
        has_source = any(topic not in changelogs for topic, _ in offsets)
        return StoreStatus.SOURCE_TOPIC if has_source else StoreStatus.WILL_BE_RESTORED
    if opened.is_marked_open:
        return StoreStatus.WILL_BE_RESTORED
    if store.kind is StoreKind.SEGMENTED:
        return StoreStatus.SEGMENTED
    is_known = store.kind is StoreKind.KEY_VALUE and opened.families <= _KNOWN_FAMILIES
    return None if is_known else StoreStatus.UNKNOWN_FORMAT


def _open_databases(databases: list[str]) -> _Opened:
    """Reads the column family `offsets` (Kafka: `AbstractColumnFamilyAccessor`). Of segments, the lowest counts."""
    families: set[str] = set()
    offsets: Offsets = {}
    is_marked_open = False
    for folder in databases:
        with rocksdb.open_copy(folder) as database:
            families.update(database.families)
            for key, value in database.read_family(rocksdb.OFFSETS):
                if key == b"status":
                    is_marked_open |= value != _CLOSED
                elif (match := _OFFSET_KEY.fullmatch(key)) and len(value) == len(_CLOSED):
                    partition = match[1].decode(), int(match[2])
                    offset = int.from_bytes(value, "big", signed=True)
                    offsets[partition] = min(offset, offsets.get(partition, offset))
    return _Opened(families, offsets if rocksdb.OFFSETS in families else None, is_marked_open)
