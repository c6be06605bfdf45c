"""`lso_pinned`: an open transaction at which read_committed consumers and the cleaner stop.

Promise: The last stable offset follows the log as transactions end (KIP-98; Kafka: `UnifiedLog.lastStableOffset`).

Rule: The oldest open transaction of each partition is reported (`pinned`), with the records and bytes that wait, its
age, and the compaction that it blocks. If the transaction hangs, both findings have the same severity; otherwise this
one is `info`.

Normal: Every transaction pins while it is open; a copy of a running broker nearly always shows some.

Refuted by: The marker of the transaction, in a file that was copied later.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from operator import itemgetter

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, pick
from pipeline.detect.common.left_behind import find_left_behind
from pipeline.detect.common.open_transactions import (
    ENDS_WITH_MARKER,
    add_deadlines,
    advise_deciding,
    rate_open_transaction,
)
from pipeline.model.text import format_count, format_span, plural
from pipeline.silver.facts import Facts, Row, group_rows
from pipeline.silver.joins import Query
from pipeline.storage.grouping import Grouping
from schemas import bronze
from schemas.codes import OFFSETS_TOPIC
from schemas.table import Table

CODE = "lso_pinned"
CLASSES = {
    ("critical, or major, or info", "proven"): {
        "pinned": "the oldest open transaction of a partition; as severe as its own finding"
    }
}
FIXED_IN = "as hanging_transaction: 3.6 (KIP-890 verification), transaction.version 2 in 4.0"
_UNTIL = "Until it ends, more records wait behind it, and a compacted topic keeps growing."
_WAIT = (
    "Nothing yet: the transaction is not known to have passed its timeout. Wait for its deadline "
    "(transaction.timeout.ms) and audit a later copy. "
) + _UNTIL
END_IT = "End the transaction as its finding hanging_transaction of the same offset says. " + _UNTIL
_BATCH = ("base_offset", "last_offset", "records_count", "is_control", "position", "segment_id")
_OFFSETS_BEHIND = field("last_offset") - pc.max_element_wise(field("base_offset"), field("lso")) + 1
"""Of a batch that reaches across the last stable offset, only the later part counts."""
_RECORDS_BEHIND = pc.min_element_wise(field("records_count"), _OFFSETS_BEHIND, skip_nulls=False)
_BATCHES_BEHIND = Grouping(
    ["replica_id"],
    field("last_offset") >= field("lso"),
    {"records": pc.if_else(field("is_control").isin([True]), 0, _RECORDS_BEHIND)},
    sum=["records"],
    order=("base_offset", "segment_id", "position"),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition, about its oldest open transaction."""
    rows = [
        row
        for row in facts.unusual_transactions
        if row["is_open"] and row["first_offset"] is not None
    ]
    if not rows:
        return
    rows.sort(key=itemgetter("first_offset"))
    rows = add_deadlines(facts, rows)
    left_behind = find_left_behind(
        facts.list_readers, {row["transactional_id"] for row in rows if row["rescue"]}
    )
    for row in rows:
        if row["rescue"] and (overtaken := left_behind.get((row["copy"], row["transactional_id"]))):
            row["rescue"] = overtaken.advise()
    by_replica = group_rows(rows, "replica_id")
    # DeleteRecords or retention may have passed the beginning of the transaction.
    segments = group_rows(facts.segments, "replica_id")
    stable_offsets = {
        key: max(
            oldest["first_offset"],
            facts.replica_by_id[key].log_start_offset or 0,
            min(segment["base_offset"] for segment in segments[key]),
        )
        for key, (oldest, *_) in by_replica.items()
    }
    records, sizes = _measure_waiting(facts, stable_offsets)
    for key, (oldest, *younger) in by_replica.items():
        waiting = {"records": records.get(key, 0), "bytes": sizes.get(key), "younger": len(younger)}
        yield _describe_pin(facts, oldest | waiting, stable_offsets[key])


def _measure_waiting(
    facts: Facts, stable_offsets: Mapping[int, int]
) -> tuple[dict[int, int], dict[int, int]]:
    """Returns the records and the bytes from the last stable offset on, by replica.

    In `__consumer_offsets` only offset commits count as records. Bytes include markers.
    """
    replica_ids, offsets = pa.array(list(stable_offsets)), pa.array(list(stable_offsets.values()))

    def add_lso(rows: pa.Table) -> pa.Table:
        return rows.append_column("lso", offsets.take(pc.index_in(rows["replica_id"], replica_ids)))

    def select(table: Table, columns: Sequence[str], wanted: Collection[int]) -> Query:
        return Query(table, ("replica_id", *columns), only={"replica_id": wanted}, prepare=add_lso)

    (batches,) = facts.group(select(bronze.BATCH, _BATCH, stable_offsets), _BATCHES_BEHIND)
    offset_logs = [key for key in stable_offsets if facts.replica_by_id[key].topic == OFFSETS_TOPIC]
    commits = select(bronze.OFFSET_COMMIT, ["base_offset"], offset_logs)
    counts = facts.summarise(commits, ["replica_id"], where=field("base_offset") >= field("lso"))
    records = dict.fromkeys(offset_logs, 0) | {row["replica_id"]: row["count"] for row in counts}
    sizes = {}
    segments = group_rows(facts.segments, "replica_id")
    for batch in batches.to_pylist():
        replica_id = batch["replica_id"]
        records.setdefault(replica_id, batch["records_sum"] or 0)
        first = next(
            row for row in segments[replica_id] if row["segment_id"] == batch["segment_id"]
        )
        later = (row for row in segments[replica_id] if row["base_offset"] > first["base_offset"])
        sizes[replica_id] = (
            first["size_bytes"] - batch["position"] + sum(row["readable_bytes"] for row in later)
        )
    return records, sizes


def introduce_pin(row: Row, lso: int, log_end_offset: int) -> tuple[str, str]:
    """Returns the title, and the beginning of a sentence on who holds the last stable offset."""
    name = f"{row['topic']}-{row['partition']}"
    holder = (
        f"Producer {row['producer_id']} (transactional id {row['transactional_id'] or 'none'}) holds the last stable "
        f"offset at {lso}, the log ends at {log_end_offset}"
    )
    if lso > row["first_offset"]:
        holder += f" (its transaction began at {row['first_offset']}, the log starts at {lso})"
    if row["topic"] == OFFSETS_TOPIC:
        return f"an open transaction holds the last stable offset of {name} at {lso}", holder
    return f"read_committed consumers of {name} wait at offset {lso}", holder


def _explain_wait(row: Row, lso: int, log_end_offset: int) -> tuple[str, str]:
    """Returns the title, and a sentence on the records that consumers do not get or groups cannot fetch."""
    title, holder = introduce_pin(row, lso, log_end_offset)
    size = "" if row["bytes"] is None else f" and {format_count(row['bytes'], 'byte')}"
    if row["topic"] == OFFSETS_TOPIC:
        return (
            title,
            f"{holder}: {format_count(row['records'], 'offset commit')}{size} lie there. Offsets that are pending "
            "in it cannot be fetched with requireStable.",
        )
    return (
        title,
        f"{holder}: {format_count(row['records'], 'record')}{size} cannot be seen by read_committed consumers.",
    )


def _describe_pin(facts: Facts, row: Row, lso: int) -> Finding:
    replica = facts.replica_by_id[row["replica_id"]]
    severity, certainty = rate_open_transaction(row["judgement"])
    since_ms = row["after_ms"] if row["first_append_ms"] is None else row["first_append_ms"]
    until_ms = replica.read_until_ms or 0
    log = facts.coverage.partitions[replica.copy, replica.topic, replica.partition]
    if log.is_current and not (replica.may_end_early or replica.is_one_instant):
        until_ms = max(until_ms, facts.config.copy_started_ms or 0)
    title, *sentences = _explain_wait(row, lso, replica.log_end_offset)
    if since_ms is not None and until_ms > since_ms:
        sentences.append(f"It is open for at least {format_span(until_ms - since_ms)}.")
    sentences.append(row["deadline"])
    if younger := row["younger"]:
        words = plural(younger, "younger transaction is", "younger transactions are")
        sentences.append(f"{younger} {words} open behind it.")
    if replica.cleaner_offset is not None:
        sentences.append(
            f"Compaction is blocked: the cleaner reached offset {replica.cleaner_offset} and cannot pass {lso}."
        )
    if replica.local_log_start_offset is not None:
        sentences.append(
            f"Tiered storage copies no segment that reaches offset {lso}: these stay on the broker's disk."
        )
    return Finding(
        label="pinned",
        severity=severity,
        certainty=certainty,
        title=title,
        explanation=" ".join(sentences),
        advice=(row["rescue"] or advise_deciding(row) or _WAIT) if severity == "info" else END_IT,
        producer_epoch=row["max_epoch"],
        last_offset=replica.log_end_offset - 1,
        first_timestamp_ms=since_ms,
        last_timestamp_ms=replica.read_until_ms,
        places=[cite(row, "first_offset", "first batch of the open transaction")],
        **pick(
            row, "copy", "topic", "partition", "producer_id", "transactional_id", "first_offset"
        ),
    )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    refuted_by="the marker of the transaction, in a file that was copied later",
    ending=ENDS_WITH_MARKER,
)
