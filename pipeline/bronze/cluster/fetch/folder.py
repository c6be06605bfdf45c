"""The folder of a fetched copy: one log directory for each broker (docs/reference/copy-format.md)."""

import re
import threading
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from pipeline.bronze.cluster.fetch.log import LogCopy, LogTask
from pipeline.bronze.cluster.fetch.moves import Move, move_partitions
from pipeline.bronze.cluster.fetch.own_files import BROKER_FILES, PARTITION_FILES
from pipeline.bronze.cluster.messages import TopicPartition
from pipeline.bronze.inputs.fetch_notes import FetchNotes
from pipeline.bronze.inputs.manifest import read_manifest
from pipeline.bronze.inputs.metadata import HIGH_WATERMARKS, LOG_STARTS, META_PROPERTIES
from pipeline.collect import MANIFEST, format_manifest
from pipeline.model.errors import UsageError
from pipeline.storage import store, threads
from pipeline.wire.errors import WireError
from pipeline.wire.log_dir import parse_name
from pipeline.wire.sidecars.visit_file import VISIT_FILE, Visit

_BROKER = re.compile(r"broker-(0|[1-9][0-9]*)")


class CopyFolder:
    """A new or earlier copy.

    Raises:
        UsageError: The folder holds something else. A fetch removes files, so it works only among its own.
    """

    def __init__(self, root: str) -> None:
        self.root = root
        self.brokers: set[int] = set()
        self._cluster_ids: set[str] = set()
        self._holders: dict[TopicPartition, set[int]] = defaultdict(set)
        self._lock = threading.Lock()

        def read_entry(name: str) -> None:
            match = _BROKER.fullmatch(name)
            if not match or not self._read_broker(int(match[1])):
                raise UsageError(
                    f"the folder {root} contains {name}, which fetch did not write. Because fetch deletes files in "
                    "its folder, it needs an empty folder or the folder of an earlier fetch."
                )

        threads.map_requests(read_entry, _list_names(root), root)

    @property
    def topics(self) -> set[str]:
        return {key.topic for key in self._holders}

    def list_partition_folders(self) -> dict[str, TopicPartition]:
        return {
            self._locate(broker, str(key)): key
            for key, brokers in self._holders.items()
            for broker in brokers
        }

    def check_cluster(self, cluster_id: str | None) -> None:
        if others := self._cluster_ids - {str(cluster_id)}:
            raise UsageError(
                f"the folder {self.root} contains a copy of cluster {min(others)}, but these brokers "
                f"belong to cluster {cluster_id}. Use a separate folder for each cluster."
            )

    def begin(self, brokers: Iterable[int], cluster_id: str | None, started_ms: int) -> None:
        """Marks the copy as unfinished, so that no audit mixes logs of two fetches."""
        self.brokers.update(brokers)
        manifest = format_manifest(
            method="fetch",
            started_ms=started_ms,
            finished_ms=None,
            is_live=True,
            cluster_id=cluster_id,
            fetch={},
        )
        addresses = [self._locate(broker, MANIFEST) for broker in sorted(self.brokers)]
        threads.map_requests(
            lambda address: store.write_bytes(address, manifest), addresses, self.root
        )

    def remove_deleted(self, partition_counts: Mapping[str, int]) -> None:
        """Removes the partitions that these topics no longer have. Other topics stay for a later fetch."""
        folders = []
        for key in list(self._holders):
            if key.topic in partition_counts and key.partition >= partition_counts[key.topic]:
                folders += [self._locate(broker, str(key)) for broker in self._holders.pop(key)]
        self._remove_partitions(folders)

    def follow_leaders(self, tasks: Sequence[LogTask]) -> None:
        """Moves each partition to the broker that it is now fetched from, so that a new leader costs no traffic."""
        sources: dict[TopicPartition, set[int]] = defaultdict(set)
        for task in tasks:
            sources[task.partition.key].add(task.broker)
        moves = []
        for key, brokers in sources.items():
            if former_brokers := sorted(self._holders[key] - brokers):
                folders = [self._locate(broker, str(key)) for broker in former_brokers]
                # Replicas that are to be compared must each come from their own broker.
                target = self._locate(min(brokers), str(key)) if len(brokers) == 1 else None
                moves.append(Move(folders, target))
            self._holders[key] = brokers
        move_partitions(self.root, moves)

    def finish(
        self,
        broker: int,
        logs: Sequence[LogCopy],
        notes: FetchNotes,
        visit: Visit,
        period_ms: tuple[int, int],
    ) -> None:
        """Writes a broker's checkpoints, which list only what was fetched, and then its manifest."""
        if broker not in visit.brokers and not any(broker in ids for ids in self._holders.values()):
            self._remove_broker(broker)
            if not _list_names(self._locate(broker)):
                return
        cluster = f"cluster.id={visit.cluster_id}\n" if visit.cluster_id else ""
        by_key = {log.task.partition.key: log for log in logs}
        files = {
            META_PROPERTIES: f"version=1\nnode.id={broker}\n{cluster}".encode(),
            HIGH_WATERMARKS: _format_checkpoint(
                {key: log.next_offset for key, log in by_key.items()}
            ),
            LOG_STARTS: _format_checkpoint(
                {key: log.task.log_start_offset for key, log in by_key.items()}
            ),
            VISIT_FILE: visit.encode(),
        }
        sizes = {name: len(content) for name, content in files.items()}
        for key, log in by_key.items():
            sizes |= {f"{key}/{name}": size for name, size in log.state.list_files().items()}
        files[MANIFEST] = format_manifest(
            method="fetch",
            started_ms=period_ms[0],
            finished_ms=period_ms[1],
            is_live=True,
            files=sizes,
            cluster_id=visit.cluster_id,
            fetch=notes.to_stored(),
        )
        for name, content in files.items():
            store.write_bytes(self._locate(broker, name), content)

    def remove(self) -> None:
        """Removes the whole copy."""
        for name in _list_names(self.root):
            self._remove_broker(int(name.removeprefix("broker-")))

    def _remove_broker(self, broker: int) -> None:
        """The manifest goes last, because it shows that a fetch wrote the folder. It stays beside files of the user."""
        folder = self._locate(broker)
        self._remove_partitions(
            [store.join(folder, name) for name in filter(parse_name, _list_names(folder))]
        )
        store.remove_files(folder, BROKER_FILES)
        if _list_names(folder) in ([], [MANIFEST]):
            store.remove_files(folder, re.compile(re.escape(MANIFEST)))

    def _remove_partitions(self, folders: Sequence[str]) -> None:
        threads.map_requests(
            lambda folder: store.remove_files(folder, PARTITION_FILES), folders, self.root
        )

    def _locate(self, broker: int, *names: str) -> str:
        return store.join(self.root, f"broker-{broker}", *names)

    def _read_broker(self, broker: int) -> bool:
        """Returns whether the folder is empty or was written by a fetch."""
        if not (names := _list_names(self._locate(broker))):
            return True
        try:
            manifest = read_manifest(store.read_bytes(self._locate(broker, MANIFEST)))
        except FileNotFoundError:
            return False
        except WireError as error:
            cause = (
                error
                if error.reason == "bad_version"
                else "it is damaged, so this copy cannot be continued. Fetch into an empty folder."
            )
            raise UsageError(f"{self._locate(broker, MANIFEST)} cannot be read: {cause}") from None
        with self._lock:
            self.brokers.add(broker)
            self._cluster_ids.add(str(manifest.extra.get("cluster_id")))
            for parsed in filter(None, map(parse_name, names)):
                self._holders[TopicPartition(parsed.topic, parsed.partition)].add(broker)
        return manifest.method == "fetch"


def _list_names(folder: str) -> list[str]:
    names = (entry.name for entry in store.list_folder(folder))
    return [name for name in names if not name.startswith((".", "_lock", "lost+found"))]


def _format_checkpoint(offsets: Mapping[TopicPartition, int]) -> bytes:
    rows = (f"{key.topic} {key.partition} {offset}\n" for key, offset in sorted(offsets.items()))
    return f"0\n{len(offsets)}\n{''.join(rows)}".encode()
