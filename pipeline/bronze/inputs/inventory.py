"""Describes what an input holds, as plain values.

A `path` says where to read (`pipeline.storage.files`). A `name` is the path below the input root, safe to display.
"""

import hashlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from pipeline.bronze.inputs.fetch_notes import FetchNotes
from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.manifest import Manifest
from pipeline.bronze.inputs.store_folder import StoreFolder
from pipeline.replay.cluster_history import ClusterHistory
from pipeline.storage.files import open_input
from pipeline.storage.places import get_digest
from pipeline.wire.sidecars.visit_file import Visit

UNKNOWN_CLUSTER = "unknown"
LOG, TEXT, EXPORT = "log", "text", "export"
"""The sources of a replica: the broker's own files, the text that a tool printed, or an export."""
_LAST_BYTES = 128
"""The number of bytes at the end of a file that are compared to tell two versions of the same size apart."""
_CANONICAL_JSON = json.JSONEncoder(separators=(",", ":"))
Offsets = dict[tuple[str, int], int]
"""The content of an offset checkpoint, by topic and partition."""


class ListedFile(NamedTuple):
    """A regular file that was listed. It has `data` if it was read while its archive was listed."""

    path: str
    name: str
    size: int
    data: bytes | None = None
    is_stripped: bool = False
    text_name: str | None = None


@dataclass(frozen=True)
class LogDir:
    """One `log.dirs` entry of a broker, or the folder that stands for it.

    Attributes:
        broker_id: `node.id` or `broker.id`; None without a readable `meta.properties`.
        directory_id: `directory.id` (KIP-858).
        copy: The number of its copy; 0 unless a broker was copied several times.
        is_clean_shutdown: `.kafka_cleanshutdown` exists.
        has_checkpoints: `replication-offset-checkpoint`, which holds the high watermarks, could be read.
        stop_epoch: The epoch of the broker when it stopped. Old brokers do not write it.
        visit: What the cluster said about its open transactions while this copy was fetched.
        manifest: What `collect` or `fetch` noted, without its lists of files and problems.
    """

    path: str
    broker_id: int | None = None
    cluster_id: str | None = None
    directory_id: str | None = None
    copy: int = 0
    is_clean_shutdown: bool = False
    has_checkpoints: bool = False
    high_watermarks: Offsets = field(default_factory=dict)
    log_starts: Offsets = field(default_factory=dict)
    cleaner_offsets: Offsets = field(default_factory=dict)
    recovery_points: Offsets = field(default_factory=dict)
    name: str = "."
    stop_epoch: int | None = None
    visit: Visit | None = None
    manifest: Manifest | None = None

    @property
    def fetch(self) -> FetchNotes | None:
        """What `fetch` noted, if it wrote this directory."""
        return self.manifest.fetch if self.manifest else None


@dataclass(frozen=True, slots=True)
class Replica:
    """One partition directory.

    Attributes:
        replica_id: A hash of copy, cluster, broker, topic, topic id and partition. See `model.replica_ids`.
        suffix: Empty for the current directory. Those with `future`, `delete` or `stray` are never replayed.
        leader_epochs: The leader epochs and their start offsets, from `leader-epoch-checkpoint`.
        has_log: The directory holds a `.log` file.
        lost_segments: The base offsets of indexes whose `.log` is absent or has lost all its bytes, ascending.
        snapshot_offset: The offset in the name of the newest producer snapshot.
        has_payloads: Its records can be read: it is a log, and none of its segments is stripped.
        is_name_guessed: It is from a dump text that does not name its partition.
    """

    replica_id: int
    copy: int
    cluster_id: str
    broker_id: int | None
    log_dir_path: str
    topic: str
    topic_id: str | None
    partition: int
    suffix: str
    leader_epochs: tuple[tuple[int, int], ...] = ()
    name: str = ""
    source: str = LOG
    has_log: bool = True
    lost_segments: tuple[int, ...] = ()
    snapshot_offset: int | None = None
    has_payloads: bool = True
    is_name_guessed: bool = False


@dataclass(frozen=True, slots=True)
class SourceFile:
    """One file of a current replica.

    Attributes:
        kind: log, index, timeindex, snapshot, txnindex, checkpoint or aborts.
        size: Its size in bytes when it was listed.
        segment_id: A hash of replica, kind and base offset.
        is_stripped: It is a `.headers` file. Its name is that of the broker's file, its size is its own.
        text_name: The name of the dump text that shows it.
    """

    path: str
    name: str
    kind: str
    base_offset: int
    size: int
    replica_id: int
    segment_id: int
    topic: str
    is_stripped: bool = False
    text_name: str | None = None


class TextKind(StrEnum):
    """A text that was given in place of a whole dump."""

    FLAWED_DUMP = "flawed_dump"
    TOOL_TABLE = "tool_table"


@dataclass(frozen=True)
class Skipped:
    """A file or folder that is not read.

    Attributes:
        reason: foreign, not_replayed, io, too_deep, or the reason why its bytes cannot be decoded.
        detail: The reason in words.
        text_kind: What a text holds, if reports can name a next command for it.
    """

    name: str
    reason: str
    detail: str
    size: int = 0
    text_kind: TextKind | None = None


@dataclass(frozen=True)
class Plan:
    """The whole input.

    Attributes:
        roots: The inputs as the user named them, without secrets.
        log_dirs: Sorted by path.
        replicas: All partition directories, including those that are not replayed.
        skipped: The files that are not part of a current log.
        unread: The files that should have been read but could not be. An audit with such a file cannot pass.
        input_bytes: The total size of `files` below each root.
        histories: What `__cluster_metadata` says, for each copy that has it.
        payload_readers: In the audit of a running cluster, what fetches the whole batches of a file, by its path.
            It takes the first offset and `Task.reader_count`.
        stores: The Kafka Streams stores in the folders of `--state-dir`.
        working_folder: The folder to which `roots` are relative. It is None if none of them is.
    """

    roots: tuple[str, ...]
    cluster_id: str
    log_dirs: tuple[LogDir, ...]
    replicas: tuple[Replica, ...]
    files: tuple[SourceFile, ...]
    skipped: tuple[Skipped, ...]
    unread: tuple[Skipped, ...]
    input_bytes: tuple[int, ...] = ()
    histories: dict[int, ClusterHistory] = field(default_factory=dict)
    payload_readers: dict[str, Callable[[int, int], Iterator[bytes]]] = field(default_factory=dict)
    stores: tuple[StoreFolder, ...] = ()
    working_folder: str | None = None

    @cached_property
    def log_dir_by_path(self) -> dict[str, LogDir]:
        return {log_dir.path: log_dir for log_dir in self.log_dirs}

    @cached_property
    def is_redpanda(self) -> bool:
        """Whether the input was fetched from Redpanda, whatever `cluster_id` the settings give it."""
        return any(log_dir.visit and log_dir.visit.is_redpanda for log_dir in self.log_dirs)

    def list_replicas_of_text(self, name: str) -> list[Replica]:
        """Returns the replicas of which a dump text shows a file."""
        return list(self._replicas_by_text.get(name, {}).values())

    @cached_property
    def _replicas_by_text(self) -> dict[str, dict[int, Replica]]:
        replicas = {replica.replica_id: replica for replica in self.replicas}
        shown: dict[str, dict[int, Replica]] = {}
        for file in self.files:
            if file.text_name is not None:
                shown.setdefault(file.text_name, {})[file.replica_id] = replicas[file.replica_id]
        return shown

    def fingerprint(self) -> str:
        """Returns a hash of the names, sizes and last bytes of all files. Only the first call reads them."""
        return self._fingerprint

    @cached_property
    def _fingerprint(self) -> str:
        paths = (file.path for file in self.files if not get_digest(file.path))
        ends = map_files(_read_last_bytes, paths, estimate_cost)
        items = [(file.name, file.size, get_digest(file.path) or next(ends)) for file in self.files]
        digest = hashlib.sha256(json.dumps(sorted(items)).encode())
        for store in self.stores:
            digest.update(f"{store.version} {store.offset} {store.status}".encode())
        return digest.hexdigest()


def _read_last_bytes(path: str) -> str:
    try:
        with open_input(path) as file:
            return file.read_at(max(file.size - _LAST_BYTES, 0), _LAST_BYTES).hex()
    except OSError:
        return ""  # The ingest reports that the file is unreadable.


def compute_stable_id(*parts: object) -> int:
    """Returns a signed 64-bit hash of the canonical JSON of the parts."""
    text = _CANONICAL_JSON.encode(parts)
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big", signed=True)
