"""Reads the history of each copy from its replicas of `__cluster_metadata`.

Every node holds the same log, so only the newest replica is read. Others fill in where it is damaged or begins later,
and a snapshot bridges what no replica has.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import attrgetter

from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files, map_here
from pipeline.bronze.inputs.inventory import TEXT, Replica, Skipped, SourceFile
from pipeline.bronze.inputs.log_ends import read_last_offset
from pipeline.bronze.inputs.stripped import scan_file
from pipeline.model.grouping import group_rows
from pipeline.replay.cluster_history import ClusterHistory
from pipeline.replay.controller import Controller
from pipeline.storage.files import describe_error, open_input
from pipeline.storage.places import is_forward_only
from pipeline.wire.batch import Damage
from pipeline.wire.internal_topics.cluster_metadata import MetadataPart, read_segment, read_snapshot
from schemas.codes import METADATA_TOPIC

_BYTES_WORTH_A_READ = 8 << 10
_TAILS = ("torn_tail", "zero_tail")


def read_histories(
    replicas: Iterable[Replica], files: Iterable[SourceFile], skipped: list[Skipped]
) -> dict[int, ClusterHistory]:
    """Returns the history of each copy that has one. Files that are not readable to their end go to `skipped`."""
    of_topic = (file for file in files if file.topic == METADATA_TOPIC)
    by_replica = group_rows(of_topic, attrgetter("replica_id"))
    copies: dict[int, dict[Replica, list[SourceFile]]] = defaultdict(dict)
    for replica in replicas:
        if replica.replica_id in by_replica and replica.source != TEXT:
            in_order = sorted(by_replica[replica.replica_id], key=attrgetter("base_offset"))
            copies[replica.copy][replica] = in_order
    histories = {}
    for copy, logs in copies.items():
        reader = _Reader(logs)
        history = reader.replay()
        skipped += reader.list_unused()
        if history.brokers or history.topics:
            histories[copy] = history
    return histories


class _Reader:
    """Decodes the files of one copy's replicas when they are needed, each at most once."""

    def __init__(self, logs: dict[Replica, list[SourceFile]]) -> None:
        self._stretches: dict[SourceFile, MetadataPart] = {}
        files = [file for log in logs.values() for file in log]
        # A snapshot at offset 0 holds what the directory was formatted with, not what the cluster decided.
        snapshots = [file for file in files if file.kind == "checkpoint" and file.base_offset]
        self._snapshots = sorted(snapshots, key=attrgetter("base_offset"))
        # Each step back in a compressed archive would unpack it again.
        self._decode(
            [file for file in snapshots + _select_segments(files) if is_forward_only(file.path)]
        )
        paths = [file.path for file in files]
        ranks = dict(zip(logs, map_here(lambda log: self._rank(*log), logs.items(), paths)))
        newest_first = sorted(logs, key=ranks.__getitem__, reverse=True)
        self._end_offset = ranks[newest_first[0]][1]
        self._logs = [_select_segments(logs[replica]) for replica in newest_first]
        self._decode(self._logs[0])

    def replay(self) -> ClusterHistory:
        controller = Controller()
        offset = 0
        until_ms = 0
        while True:
            if stretch := self._continue_log(offset):
                for entry in stretch.entries:
                    if offset <= entry.offset < stretch.end_offset:
                        controller.append(entry)
            elif stretch := self._find_snapshot_after(offset):
                controller.load(stretch)
            else:
                return controller.finish(until_ms)
            offset = stretch.end_offset
            until_ms = max(until_ms, stretch.last_timestamp_ms)

    def list_unused(self) -> list[Skipped]:
        unused = []
        for file, stretch in self._stretches.items():
            damage = stretch.damage
            if damage and (file.kind != "log" or damage.reason not in _TAILS):
                why = (
                    "a part of the cluster metadata that cannot be read at "
                    f"byte {damage.position}: {damage.detail}"
                )
                unused.append(Skipped(file.name, "not_replayed", why))
        return unused

    def _continue_log(self, offset: int) -> MetadataPart | None:
        """Returns the newest replica's segment that has an offset. An older replica may end uncommitted."""
        limit = self._end_offset
        for segments in self._logs if offset < limit else ():
            begun = [file for file in segments if file.base_offset <= offset]
            if begun and (stretch := self._read(begun[-1])).end_offset > offset:
                if stretch.end_offset <= limit:
                    return stretch
                times = (entry.timestamp_ms for entry in stretch.entries if entry.offset < limit)
                return MetadataPart(stretch.entries, limit, max(times, default=0))
            limit = min([limit, *(file.base_offset for file in segments[len(begun) :])])
        return None

    def _find_snapshot_after(self, offset: int) -> MetadataPart | None:
        later = (self._read(file) for file in self._snapshots if file.base_offset > offset)
        return next((snapshot for snapshot in later if snapshot.damage is None), None)

    def _rank(self, replica: Replica, files: list[SourceFile]) -> tuple[int, int]:
        """Returns the last epoch and the end offset of a replica. Raft uses the same pair to find the newest log."""
        if not (segments := _select_segments(files)):
            return -1, 0
        last = segments[-1]
        if last in self._stretches:
            end = self._stretches[last].end_offset
        else:
            indexes = {file.base_offset: file.path for file in files if file.kind == "index"}
            offset = read_last_offset(last.path, last.base_offset, indexes.get(last.base_offset))
            end = last.base_offset if offset is None else offset + 1
        epochs = (epoch for epoch, start in replica.leader_epochs if start < end)
        return max(epochs, default=-1), end

    def _read(self, file: SourceFile) -> MetadataPart:
        self._decode([file])
        return self._stretches[file]

    def _decode(self, files: Sequence[SourceFile]) -> None:
        new = sorted(set(files) - self._stretches.keys(), key=attrgetter("path"))
        parts = map_files(_read_file, new, _estimate_cost, attrgetter("path"))
        self._stretches |= zip(new, parts, strict=True)


def _select_segments(files: Iterable[SourceFile]) -> list[SourceFile]:
    return [file for file in files if file.kind == "log"]


def _estimate_cost(file: SourceFile) -> int:
    """A compressed archive is unpacked once if its files stay in one task."""
    if is_forward_only(file.path):
        return 0
    return estimate_cost(file.path) + file.size // _BYTES_WORTH_A_READ


def _read_file(file: SourceFile) -> MetadataPart:
    read = read_segment if file.kind == "log" else read_snapshot
    try:
        with open_input(file.path) as opened:
            return read(scan_file(opened), file.base_offset)
    except OSError as error:
        return MetadataPart([], 0, 0, Damage(0, file.size, *describe_error(error)))
