"""Divides the input into tasks, each a file or a part of a large one, and balances them over the cores."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.bronze.inputs.fetch_notes import FetchedLog
from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.inventory import Plan, SourceFile
from pipeline.model.grouping import group_rows
from pipeline.model.replica_ids import get_partition_hash
from pipeline.storage.files import open_input, read_bounded
from pipeline.storage.places import (
    PlaceKind,
    TextPlace,
    get_kind,
    get_reading_order,
    get_stream,
    is_forward_only,
)
from pipeline.wire.errors import WireError
from pipeline.wire.header import HEADER, MIN_LENGTH, read_header
from pipeline.wire.limits import DEFAULT_LIMITS, MIB
from pipeline.wire.sidecars.indexes import INDEX_LAYOUTS, read_index
from schemas.codes import METADATA_TOPIC

READ_KINDS = ("log", "snapshot", "txnindex", "aborts")
_FILE_COST_BYTES = 20_000
"""Opening a file costs as much as reading so many bytes."""
PART_BYTES = 32 * MIB
"""A segment of at least twice this size is split into parts of about this size."""
SHARES_PER_CORE = 3
"""Some bytes take longer to decode than others. With several shares for each core, the cores still finish together."""
BIN_BYTES = 256 * MIB
"""The work of one Spark task. Executors may register late, so their number says too little about a large input."""


class Task(NamedTuple):
    """A `SourceFile`, or a part of a large one, with all that its reader needs.

    Attributes:
        start: The position of its first batch.
        end: Batches that begin at or after this position belong to another task. None means the end of the file.
        indexes: The kind and the path of each index beside a log.
        snapshot: For the first part of `__cluster_metadata`, the path and offset of the oldest `.checkpoint`, which
            holds the state before the log.
        is_active: The copy has no newer segment of this log.
        fetch_payloads: See `Plan.payload_readers`. Only the tasks that read records have it.
        stored_offset: In an incremental audit, rows below this offset are left out. Earlier runs have them.
        earlier_scan: The scan row of the bytes before `start`, as JSON, if an earlier run has read them.
        noted_checksum: For an `.aborts` file, the checksum that `copy.json` has.
        reader_count: So many tasks share the rate limit for `fetch_payloads`.
        was_fetched_intact: A fetch wrote this file, and noted no `FetchedLog.has_broker_damage`.
        has_fixed_size: What was appended to the file after its first `size` bytes is ignored.
        keeps_all_checksums: The batches of `__cluster_metadata` keep their checksums. Set it only if no row is stored.
        skips_records: Only the rows of `bronze.batch` are needed, so the records of a log file are not decoded.
    """

    path: str
    name: str
    kind: str
    base_offset: int
    replica_id: int
    segment_id: int
    topic: str
    size: int
    start: int = 0
    end: int | None = None
    indexes: tuple[tuple[str, str], ...] = ()
    snapshot: tuple[str, int] | None = None
    is_active: bool = True
    is_stripped: bool = False
    fetch_payloads: Callable[[int, int], Iterator[bytes]] | None = None
    stored_offset: int = 0
    earlier_scan: str | None = None
    noted_checksum: int | None = None
    reader_count: int = 1
    was_fetched_intact: bool = False
    has_fixed_size: bool = False
    keeps_all_checksums: bool = False
    skips_records: bool = False

    @property
    def cost(self) -> int:
        """The amount of work, in bytes."""
        end = self.size if self.end is None else self.end
        return max(end - self.start, 0) + _FILE_COST_BYTES


def list_tasks(
    plan: Plan,
    kinds: Collection[str] = READ_KINDS,
    whole: Collection[int] = (),
    part_bytes: int = PART_BYTES,
    adjust: Callable[[Task], Task | None] = lambda task: task,
) -> list[Task]:
    """Lists the tasks for some kinds of files, by name and position. The segments in `whole` are not split.

    `adjust` gets the task of each whole file. It may move its start, or leave the file out.
    """
    indexes: dict[tuple[int, int], dict[str, str]] = {}
    newest: dict[int, int] = {}
    for file in plan.files:
        if file.kind == "log":
            newest[file.replica_id] = max(newest.get(file.replica_id, 0), file.base_offset)
        elif file.kind in INDEX_LAYOUTS and not is_forward_only(file.path):
            indexes.setdefault((file.replica_id, file.base_offset), {})[file.kind] = file.path
    snapshots = _find_oldest_snapshots(plan)
    fetched_logs = _find_fetched_logs(plan)
    checksums = _find_abort_checksums(plan, fetched_logs)
    intact = {replica_id for replica_id, log in fetched_logs.items() if not log.has_broker_damage}
    tasks: list[Task] = []
    large: list[Task] = []
    for file in plan.files:
        if file.kind not in kinds:
            continue
        beside = indexes.get((file.replica_id, file.base_offset), {}) if file.kind == "log" else {}
        task = Task(
            path=file.path,
            name=file.name,
            kind=file.kind,
            base_offset=file.base_offset,
            replica_id=file.replica_id,
            segment_id=file.segment_id,
            topic=file.topic,
            size=file.size,
            indexes=tuple(sorted(beside.items())),
            snapshot=snapshots.get(file.segment_id),
            is_active=file.base_offset >= newest.get(file.replica_id, 0),
            is_stripped=file.is_stripped,
            noted_checksum=checksums.get(file.segment_id),
            was_fetched_intact=file.replica_id in intact,
        )
        if get_kind(file.path) is PlaceKind.TEXT and file.segment_id not in whole:
            tasks += _split_text(task)
        elif (adjusted := adjust(task)) is not None:
            is_large = file.size - adjusted.start >= 2 * part_bytes and file.segment_id not in whole
            can_split = "index" in beside and not file.is_stripped
            (large if is_large and can_split else tasks).append(adjusted)
    # Replicas with the same bytes have different indexes. Only the same index gives them the same parts.
    shared = {(_get_place(log), log.size): dict(log.indexes)["index"] for log in large}
    for parts in map_files(
        lambda pair: _split_task(part_bytes, *pair),
        [(log, shared[_get_place(log), log.size]) for log in large],
        lambda pair: estimate_cost(pair[0].path, pair[0].size // part_bytes),
        lambda pair: pair[0].path,
    ):
        tasks += parts
    return sorted(tasks, key=lambda task: (task.name, task.path, task.start))


def _find_fetched_logs(plan: Plan) -> dict[int, FetchedLog]:
    """Returns what a fetch has noted of each replica, by replica id."""
    notes_by_path = {log_dir.path: log_dir.fetch for log_dir in plan.log_dirs}
    logs = {}
    for replica in plan.replicas:
        notes = notes_by_path.get(replica.log_dir_path)
        if notes and (log := notes.get_log(replica.topic, replica.partition)):
            logs[replica.replica_id] = log
    return logs


def _find_abort_checksums(plan: Plan, fetched_logs: Mapping[int, FetchedLog]) -> dict[int, int]:
    """Returns them by segment id. An `.aborts` file that the fetch did not write gets that of an empty one."""
    checksums = {}
    for file in plan.files:
        if file.kind != "aborts":
            continue
        log = fetched_logs.get(file.replica_id)
        if log and log.abort_checksums is not None:
            checksums[file.segment_id] = log.abort_checksums.get(file.base_offset, 0)
    return checksums


def _find_oldest_snapshots(plan: Plan) -> dict[int, tuple[str, int]]:
    """Returns the path and offset of the oldest snapshot of each metadata log, by the id of the log's first segment.

    From Kafka 4.4 on, a snapshot at offset 0 holds what the directory was formatted with, not what the cluster decided.
    """
    files = [file for file in plan.files if file.topic == METADATA_TOPIC]
    first_logs: dict[int, SourceFile] = {}
    snapshots: dict[int, tuple[str, int]] = {}
    for file in sorted(files, key=lambda file: file.base_offset):
        if file.kind == "log":
            first_logs.setdefault(file.replica_id, file)
        elif file.kind == "checkpoint" and file.base_offset and not is_forward_only(file.path):
            snapshots.setdefault(file.replica_id, (file.path, file.base_offset))
    return {log.segment_id: snapshots[key] for key, log in first_logs.items() if key in snapshots}


def _split_task(part_bytes: int, task: Task, index_path: str) -> list[Task]:
    """Splits a segment at positions from an `.index`.

    An index can be wrong, so an entry is used only if a batch header lies at its position. A header inside a record's
    value would pass too. Then the parts do not meet, and `read_segments` reads the file again in one piece.
    """
    starts = [task.start]
    try:
        data = read_bounded(index_path)
        index = read_index("index", data, task.base_offset)
        last_start = task.size - part_bytes // 2
        with open_input(task.path) as file:
            for offset, position in zip(index.offset.tolist(), index.value.tolist()):
                is_due = starts[-1] + part_bytes <= position <= last_start
                if is_due and _is_batch_start(file.read_at(position, HEADER.size), offset):
                    starts.append(position)
    except OSError, WireError:
        return [task]  # The reader of the whole file reports what is wrong.
    later = task._replace(snapshot=None, earlier_scan=None)
    return [
        (task if start == task.start else later)._replace(start=start, end=end)
        for start, end in zip(starts, [*starts[1:], None])
    ]


def _split_text(task: Task) -> Iterator[Task]:
    """Splits a section at its seams. If a seam lies inside a payload, the parts do not meet, as with a wrong index."""
    starts = list(TextPlace.decode(task.path).lines)
    for start, end in zip(starts, [*starts[1:], None]):
        yield task._replace(start=start, end=end)


def _is_batch_start(head: bytes, indexed_offset: int) -> bool:
    if len(head) < HEADER.size:
        return False
    header = read_header(head)
    has_valid_length = MIN_LENGTH <= header.batch_length <= DEFAULT_LIMITS.max_batch_bytes
    return header.magic == 2 and has_valid_length and 0 <= header.base_offset <= indexed_offset


def balance_tasks(tasks: Sequence[Task], count: int) -> list[list[Task]]:
    """Divides tasks into `count` shares of about equal work, or into more if each would exceed `BIN_BYTES`.

    A share is a range of partitions. So each log is stored in one piece and in its order, which makes it cheap for the
    replay to read. The same part of all replicas of a partition is read in a row, as `equal_parts` needs it.
    The files of a compressed archive stay together in their order, so that it is unpacked only once.
    """
    units = group_rows(tasks, lambda task: get_stream(task.path) or _get_place(task))
    in_order = sorted(
        (sorted(unit, key=lambda task: get_reading_order(task.path)) for unit in units.values()),
        key=lambda unit: _get_place(unit[0]),
    )
    total = sum_costs(tasks)
    count = max(count, total // BIN_BYTES)
    shares: dict[int, list[Task]] = {}
    done = 0
    for unit in in_order:
        cost = sum_costs(unit)
        shares.setdefault((done + cost // 2) * count // total, []).extend(unit)
        done += cost
    return sorted(shares.values(), key=sum_costs, reverse=True)


def _get_place(task: Task) -> tuple[int, int, str, int]:
    """Returns what the same part of all replicas of a partition has in common."""
    return get_partition_hash(task.replica_id), task.base_offset, task.kind, task.start


def sum_costs(tasks: Sequence[Task]) -> int:
    return sum(task.cost for task in tasks)
