"""Explains what happened to the record at one offset."""

from __future__ import annotations

from collections.abc import Iterator

import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.partitions import (
    describe_high_watermark,
    find_contradiction,
    find_replicated_end,
    name_marker,
)
from pipeline.answers.record_ledger import describe_consumers, describe_inputs
from pipeline.answers.transactions import (
    OUTCOMES,
    describe_end,
    describe_open,
    describe_timeout_effect,
    list_ways_out,
    name_offsets,
    name_owner,
)
from pipeline.model.text import format_count
from pipeline.report.words import Line, Row, name_partition
from schemas import bronze, silver
from schemas.codes import INTERNAL_TOPICS, ControlType


def find_batch(copy: CopyTables, replica: Row, offset: int) -> Row | None:
    """Returns the batch whose range of offsets includes this one."""
    includes = (pc.field("base_offset") <= offset) & (pc.field("last_offset") >= offset)
    return next(copy.read(bronze.BATCH, includes, replica_id=[replica["replica_id"]]), None)


def answer_record(copy: CopyTables, replica: Row, offset: int) -> Iterator[Line]:
    """Says what happened to the record at an offset. The label of the first line is the outcome."""
    place = f"{name_partition(replica)}@{offset}"
    log_start = replica["log_start_offset"] or 0
    batch = find_batch(copy, replica, offset)
    if offset < log_start:
        yield Line(
            "REMOVED",
            f"{place} was removed by retention or DeleteRecords: the log starts at offset {log_start}.",
        )
        yield from describe_consumers(copy, replica, offset)
    elif batch is None:
        label, text = _explain_absence(copy, replica, offset)
        yield Line(label, f"{place} {text}")
    elif batch["is_control"]:
        yield Line(
            "MARKER", f"{place} is {name_marker(batch)}, not a record. No consumer receives it."
        )
        if ended := find_partition_txn(copy, batch):
            end = describe_end(copy, ended)
            yield Line("Ended", f"The transaction of {name_owner(copy, ended)} was {end}")
    elif batch["records_count"] == 0:
        yield Line("REMOVED", f"{place} was removed by compaction; only its batch header is left.")
    else:
        if batch["is_transactional"]:
            yield from _describe_transactional(copy, replica, batch, offset)
        else:
            producer_id = batch["producer_id"]
            writer = "" if producer_id in (None, -1) else f" by producer {producer_id}"
            yield Line("WRITTEN", f"{place} was written{writer} without a transaction.")
            yield _describe_readers(copy, replica, batch, offset)
            yield from describe_consumers(copy, replica, offset)
        if _is_compacted(batch):
            yield Line(
                "Note",
                f"Compaction left {format_count(batch['records_count'], 'record')} of offsets {batch['base_offset']} "
                f"to {batch['last_offset']}. The batch header does not show whether this is one of them.",
            )
    yield from find_contradiction(copy, replica)


def _is_compacted(batch: Row) -> bool:
    count = batch["records_count"]
    return count is not None and 0 <= count <= batch["last_offset"] - batch["base_offset"]


def _explain_absence(copy: CopyTables, replica: Row, offset: int) -> Line:
    """Says why no batch holds an offset; the text follows the place."""
    if offset >= replica["log_end_offset"]:
        return _explain_beyond_end(copy, replica, offset)
    if offset < (replica["local_log_start_offset"] or 0):
        return Line("UNKNOWN", "is older than the local log, and tiered storage was not read.")
    if replica["topic"] in INTERNAL_TOPICS:
        return Line("INTERNAL", "is in a log of Kafka itself. Ask for a transactional id or group.")
    if replica["is_damaged"]:
        return Line("UNKNOWN", "is in no batch that could be read, and the log is damaged.")
    if offset < (replica["cleaner_offset"] or 0):
        return Line(
            "REMOVED",
            f"is not in the log, which was compacted up to offset {replica['cleaner_offset']}. Compaction removes "
            "aborted records and older values of a key alike, so the outcome is unknown.",
        )
    first = copy.first_offsets[replica["replica_id"]]
    if offset < first:
        return Line(
            "UNKNOWN",
            f"is before the copied log, which begins at offset {first}. Retention or compaction removed it, or "
            "its segment was not copied.",
        )
    return Line("UNKNOWN", "is in a gap of the log: it was compacted, or a segment was not copied.")


def _explain_beyond_end(copy: CopyTables, replica: Row, offset: int) -> Line:
    beyond = f"is beyond the end of the copied log (log end offset {replica['log_end_offset']})."
    if offset < (replica["high_watermark"] or 0):
        return Line(
            "UNKNOWN",
            f"{beyond} It was written, because the high watermark is {replica['high_watermark']}. Copy "
            f"{name_partition(replica)} again.",
        )
    for other in copy.replicas:
        if name_partition(other) == name_partition(replica) and offset < other["log_end_offset"]:
            return Line("UNKNOWN", f"{beyond} An outdated replica in {other['log_dir']} is longer.")
    if replica["is_damaged"]:
        return Line("UNKNOWN", f"{beyond} The log is damaged and may have been longer.")
    if replica["is_one_instant"]:
        return Line(
            "UNWRITTEN",
            f"{beyond} The copied brokers did not have it when they stopped or were fetched.",
        )
    return Line("UNKNOWN", f"{beyond} It was never written, or it is newer than this copy.")


def find_partition_txn(copy: CopyTables, batch: Row) -> Row | None:
    """Returns the partition transaction that a data batch belongs to, or that a marker ends."""
    offset, marker = batch["base_offset"], pc.field("marker_offset")
    includes = (pc.field("first_offset") <= offset) & (marker.is_null() | (marker > offset))
    rows = copy.read(
        silver.PARTITION_TXN,
        marker == offset if batch["is_control"] else includes,
        replica_id=[batch["replica_id"]],
        producer_id=[batch["producer_id"]],
    )
    return next(rows, None)


def _describe_transactional(
    copy: CopyTables, replica: Row, batch: Row, offset: int
) -> Iterator[Line]:
    place = f"{name_partition(replica)}@{offset}"
    partition_txn = find_partition_txn(copy, batch)
    if partition_txn is None or _may_lack_marker(copy, replica, batch, partition_txn):
        yield Line(
            "UNKNOWN",
            f"{place} was written in a transaction of producer {batch['producer_id']}. A later part of the log "
            "is missing or unreadable, and its marker may be in that part.",
        )
        return
    marker_type = partition_txn["marker_type"]
    if partition_txn["is_open"]:
        yield Line("OPEN", f"{place} belongs to {describe_open(copy, partition_txn)}")
        yield Line("Readers", "read_committed consumers do not receive it while it is open.")
    else:
        transaction = copy.find_transaction(partition_txn)
        yield Line(
            OUTCOMES.get(marker_type, "unknown").upper(),
            f"{place} belongs to a transaction of {name_owner(copy, partition_txn)}. "
            f"It was {describe_end(copy, partition_txn)}",
        )
        if marker_type == ControlType.COMMIT:
            yield _describe_readers(copy, replica, batch, offset)
        elif marker_type == ControlType.ABORT:
            text = (
                "read_committed consumers skip aborted records; read_uncommitted ones receive them."
            )
            if transaction and transaction["cause"] == "timeout":
                text += describe_timeout_effect(
                    copy.find_application(transaction["transactional_id"])
                )
            yield Line("Readers", text)
    yield Line(
        "Records",
        f"In this partition, the transaction has {format_count(partition_txn['record_count'], 'record')} "
        f"within {name_offsets(partition_txn)} "
        f"(producer {partition_txn['producer_id']}, epoch {partition_txn['max_epoch']}).",
    )
    yield from describe_inputs(copy, partition_txn)
    if marker_type == ControlType.COMMIT:
        yield from describe_consumers(copy, replica, offset)
    yield from list_ways_out(copy, [partition_txn])


def _may_lack_marker(copy: CopyTables, replica: Row, batch: Row, partition_txn: Row) -> bool:
    """Whether offsets are missing between a batch and the next marker that was read of its producer.

    Gaps that the cleaner made do not count: it keeps a marker as long as a record of its transaction is left.
    """
    start = batch["last_offset"] + 1
    end = partition_txn["marker_offset"] or replica["log_end_offset"]
    if not replica["is_damaged"]:
        start = max(start, replica["cleaner_offset"] or 0)
        end = min(end, replica["history_start_offset"])
    missing = end - start
    if missing > 0:
        between = (pc.field("base_offset") >= start) & (pc.field("base_offset") < end)
        for piece in copy.scan(bronze.BATCH, between, replica_id=[replica["replica_id"]]):
            deltas = pc.subtract(piece["last_offset"], piece["base_offset"])
            missing -= pc.sum(deltas, min_count=0).as_py() + piece.num_rows
    return bool(missing > 0)


def _describe_readers(copy: CopyTables, replica: Row, batch: Row, offset: int) -> Line:
    """Says whether consumers can read a record that is committed or needs no commit."""
    blocker = copy.blockers.get((replica["topic"], replica["partition"]))
    if blocker is not None and blocker["last_stable_offset"] <= offset:
        return Line(
            "Readers",
            f"read_committed consumers cannot read it yet. They wait at offset {blocker['last_stable_offset']} "
            f"for {describe_open(copy, blocker)}",
        )
    if offset >= find_replicated_end(copy, replica):
        return Line("Readers", f"It may not be readable yet. {describe_high_watermark(replica)}")
    condition = " if compaction kept it" if _is_compacted(batch) else ""
    return Line("Readers", f"read_committed consumers can read it{condition}.")
