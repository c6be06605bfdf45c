"""Writes replicas of one history from which different batches were removed."""

from typing import NamedTuple

from schemas.codes import TXN_TOPIC
from tests.support import builders, log_layout, metadata_records
from tests.support.builders import ABORT, COMMIT, NOW_MS

TOPIC = "t"
PRODUCER_ID = 7
STEP_MS = 10_000


class Replica(NamedTuple):
    """What one broker has.

    Attributes:
        kept: A character for each offset: `x` has the batch, `e` only its header, and `.` nothing. A `|` begins a
            new file, and a space is an offset before the log start.
        open_offset: Adds a snapshot at the start of the last file, or the end of the only one. It is the first
            offset of the open transaction or -1.
        aborted: The first offset and the marker of an entry in `.txnindex`.
    """

    kept: str
    cleaner_offset: int | None = None
    high_watermark: int | None = None
    open_offset: int | None = None
    aborted: tuple[int, int] | None = None
    leader_epoch: int = 0


class Case(NamedTuple):
    """One partition.

    Attributes:
        history: A character for each offset: `d` is transactional data, `C` and `A` are its markers, `p` is a plain
            record, `t` a tombstone, and `r` is data that has the timestamp of the first batch.
        leaders: Adds `__cluster_metadata`, in which these brokers have led the partition.
    """

    history: str
    replicas: list[Replica | str]
    version: int = 2
    has_coordinator: bool = True
    is_stopped: bool = True
    client_ahead_ms: int = 0
    leaders: tuple[int, ...] = ()


def build_batch(case, offset, replica, *, is_empty):
    kind = case.history[offset]
    before = case.history[:offset].replace("A", "C").replace("r", "d")
    epoch = before.count("C") if case.version == 2 else 0
    sequence = (before.rpartition("C")[2] if case.version == 2 else before).count("d")
    fields = {
        "timestamp_ms": NOW_MS + STEP_MS * (case.history.index("d") if kind == "r" else offset),
        "partition_leader_epoch": replica.leader_epoch,
    }
    if kind == "p":
        return builders.batch(offset, **fields)
    if kind == "t":
        return builders.batch(
            offset, [builders.Rec(b"k", None)], delete_horizon_ms=NOW_MS, **fields
        )
    fields["producer_id"] = PRODUCER_ID
    if kind in "dr":
        fields["timestamp_ms"] += case.client_ahead_ms
        count = 0 if is_empty else 1
        return builders.batch(
            offset,
            count,
            producer_epoch=epoch,
            base_sequence=sequence,
            transactional=True,
            **fields,
        )
    fields["producer_epoch"] = epoch + (case.version == 2)
    if is_empty:
        return builders.batch(offset, 0, transactional=True, control=True, **fields)
    return builders.marker(offset, COMMIT if kind == "C" else ABORT, **fields)


def build_coordinator_log(case):
    ends = {
        "C": (builders.PREPARE_COMMIT, builders.COMPLETE_COMMIT),
        "A": (builders.PREPARE_ABORT, builders.COMPLETE_ABORT),
    }
    batches = []
    epoch = 0
    start_ms = -1

    def append(state, time_ms, partitions=()):
        value = builders.txn_value(
            state,
            producer_id=PRODUCER_ID,
            producer_epoch=epoch,
            timeout_ms=900_000,
            partitions=partitions,
            last_update_ms=time_ms,
            start_ms=start_ms,
            version=1,
            client_transaction_version=case.version,
        )
        batches.append(builders.txn_entry(len(batches), "writer", value, timestamp_ms=time_ms))

    append(builders.EMPTY, NOW_MS - STEP_MS)
    for offset, kind in enumerate(case.history):
        time_ms = NOW_MS + STEP_MS * offset
        if kind in "dr" and start_ms < 0:
            start_ms = time_ms - 5
            append(builders.ONGOING, start_ms, [(TOPIC, 0)])
        elif kind in ends:
            epoch += case.version == 2
            prepare, complete = ends[kind]
            append(prepare, time_ms - 5, [(TOPIC, 0)])
            append(complete, time_ms + 5)
            start_ms = -1
    return batches if case.has_coordinator else batches[-1:]


def write_leaders(root, leaders):
    topic_id = log_layout.topic_id(TOPIC)
    replicas = list(dict.fromkeys([*leaders, 1, 2]))
    records = [
        metadata_records.topic(TOPIC, topic_id),
        metadata_records.partition(0, replicas, topic_id),
        *(metadata_records.change(0, topic_id, leader=leader) for leader in leaders[1:]),
    ]
    metadata_records.write_segment(root, records)


def write_case(root, case):
    if case.leaders:
        write_leaders(root, case.leaders)
    for broker_id, entry in enumerate(case.replicas, 1):
        replica = Replica(entry) if isinstance(entry, str) else entry
        disk = log_layout.LogDir(root, broker_id)
        disk.segment(TXN_TOPIC, 0, build_coordinator_log(case), base_offset=0)
        end = replica.kept.count(" ")
        for segment in replica.kept.strip().split("|"):
            batches = [
                build_batch(case, offset, replica, is_empty=mark == "e")
                for offset, mark in enumerate(segment, end)
                if mark != "."
            ]
            disk.segment(TOPIC, 0, batches, base_offset=end)
            end += len(segment)
        if replica.cleaner_offset:
            disk.cleaner_offsets[TOPIC, 0] = replica.cleaner_offset
        if replica.open_offset is not None:
            state = (PRODUCER_ID, 0, 0, case.history.index("d"), 0, NOW_MS, 0, replica.open_offset)
            offset = end - len(segment) if "|" in replica.kept else end
            disk.sidecar(TOPIC, 0, offset, "snapshot", log_layout.snapshot([state]))
        if replica.aborted:
            index = log_layout.txn_index([(PRODUCER_ID, *replica.aborted, end)])
            disk.sidecar(TOPIC, 0, 0, "txnindex", index)
        disk.finish(
            clean=case.is_stopped, high_watermarks={(TOPIC, 0): replica.high_watermark or end}
        )
    return root
