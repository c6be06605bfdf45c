"""Reads the ids in the topics of a producer, with the reader of the pipelines, and says how whole each log was."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.fates import ComparisonSign
from pipeline.applications.by_id.match.matching import count_tasks
from pipeline.applications.by_id.match.sends.sieve import RECORD
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.parcels import Batches, pack_events, unpack_candidates
from pipeline.applications.by_id.read.payloads.formats import Decoder, load_decoder
from pipeline.applications.by_id.read.topics.events import (
    OFFSETS,
    UNKNOWN_OUTCOME,
    DeliveryRule,
    Reading,
    Zone,
    is_in_tombstone,
    read_events,
)
from pipeline.applications.by_id.read.topics.hole_times import Holes
from pipeline.applications.by_id.read.topics.log_shares import read_transactions, share_logs
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.keys import Partition
from pipeline.model.query import Span
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_records
from pipeline.storage.tables.spark_reader import make_local_frame

_PARTS = 3
"""A log is read as its unbroken part, the compacted part that the earlier run has seen, and the other one."""
_READINGS = "reading int, log int, is_compacted boolean, stable_end bigint"


class PackedRecords(NamedTuple):
    """Parcels of `RECORD` for `task_count` tasks, and the rows of `silver.partition_txn` of their logs."""

    logs: Sequence[Log]
    readings: Sequence[Reading]
    parcels: DataFrame
    task_count: int
    transactions: DataFrame


class TopicRecords(NamedTuple):
    """The records in the output topics of a producer.

    Attributes:
        logs: The partitions. One starts later than in the copy if the broker has since removed its records, and is not
            intact if some of its records could not be read, or have an unknown outcome. These have no row.
        rows: One for each record that has passed the sieve. `log` is its position in `logs`, and its hashes are null
            if it has no id. `is_readable`, `is_open` and `is_aborted` say how its transaction stands. `is_certain`
            marks a readable record that can prove a repeat: it is no tombstone, and the log still shows that it was
            committed.
        read_candidates: Takes a column `offset`. It returns such rows for at least all records at these offsets, even
            for those that the sieve has dropped.
        holes: What the cleaner has removed from each partition.
        transactions: Their rows of `silver.partition_txn`.
        undecoded: Says which records have an id that cannot be read, if any.
        has_tombstones: Some records have no value, and the id is in the value.
    """

    logs: list[Log]
    rows: DataFrame
    read_candidates: Callable[[DataFrame], DataFrame]
    holes: Mapping[Partition, Holes]
    transactions: DataFrame
    undecoded: str | None
    has_tombstones: bool


class _Sign(NamedTuple):
    """The rows of one reading that are counts, or records without an id."""

    reading: int
    is_count: bool
    is_tombstone: bool | None
    remark: str | None
    weight: int
    first_offset: int
    last_offset: int


def read_topic_records(
    run: ActiveRun,
    entry: DeclaredApplication,
    logs: Sequence[Log],
    earlier: EarlierRun,
    hash_key: bytes,
) -> PackedRecords:
    """Reads the payloads now. Reading `n` is the unbroken part of log `n`, and the later ones are compacted parts.

    The offsets of a reading that are due are those after the last send that the earlier run has seen.
    """
    assert entry.by
    rule = DeliveryRule(
        bounds=(1, 1),
        identities={entry.by.output},
        tombstones=entry.tombstones,
        has_table=False,
        has_sends=True,
    )
    parts = [(log, range(log.start, log.end)) for log in logs]
    borders = [
        min(max(earlier.get_borders(log).seen_end, log.readable_start), log.start) for log in logs
    ]
    parts += [(log, range(log.readable_start, border)) for log, border in zip(logs, borders)]
    parts += [(log, range(border, log.start)) for log, border in zip(logs, borders)]
    new_starts = {key: state.due_offset for key, state in earlier.outputs.items()}
    readings = [
        Reading(
            number,
            LogWindow(
                log.replica_id,
                *log.key,
                read=offsets,
                due=range(new_starts.get(log.key, 0), log.end),
                by=entry.by.output,
                fields=tuple(field.output for field in entry.same),
            ),
            rule,
            rule_number=0,
            is_target=False,  # Only inputs give events for aborted records.
        )
        for number, (log, offsets) in enumerate(parts)
    ]
    transactions = read_transactions(run, readings, Span.HISTORY)
    decoders = list(map(load_decoder, run.config.gate.records.formats))
    # The size of the source is not known yet. Most have a row for each record.
    task_count = count_tasks(run, readings, sum(len(offsets) for _, offsets in parts))
    read = partial(_read_events, decoders, hash_key)
    parcels = pack_events(share_logs(run, readings, transactions), read, task_count)
    return PackedRecords(logs, readings, keep_records(parcels), task_count, transactions)


def describe_topic_records(
    run: ActiveRun, entry: DeclaredApplication, packed: PackedRecords, events: DataFrame
) -> TopicRecords:
    """Takes the rows of `RECORD` that have passed the sieve."""
    assert entry.by
    logs = packed.logs
    lacks_id = "remark IS NOT NULL"
    if not is_in_tombstone(entry.by.output):
        lacks_id += " OR is_tombstone"
    signs = _collect_signs(events.where(f"({lacks_id}) AND is_aborted IS NOT TRUE"))
    present_logs = _apply_signs(run, logs, signs)
    return TopicRecords(
        logs=present_logs,
        holes=_count_holes(packed, present_logs, signs),
        rows=_describe_records(events, logs, lacks_id),
        read_candidates=lambda offsets: _describe_records(
            unpack_candidates(packed.parcels, RECORD, offsets), logs, lacks_id
        ),
        transactions=packed.transactions,
        undecoded=_describe_undecoded(logs, signs),
        has_tombstones=any(sign.is_tombstone for sign in signs),
    )


def _read_events(decoders: Sequence[Decoder], hash_key: bytes, shares: Batches) -> Batches:
    for events in read_events(decoders, hash_key, shares):
        yield events.select(RECORD.names)


def _collect_signs(events: DataFrame) -> list[_Sign]:
    is_count = F.col("hash_high").isNull().alias("is_count")
    name = F.expr("if(hash_high IS NULL, remark, NULL)").alias("name")
    figures = F.min("remark"), F.sum("weight"), F.min("offset"), F.max("offset")
    totals = events.groupBy("reading", is_count, "is_tombstone", name).agg(*figures).drop("name")
    return list(map(_Sign._make, totals.collect()))


def _apply_signs(run: ActiveRun, logs: Sequence[Log], signs: Sequence[_Sign]) -> list[Log]:
    """Compares the offsets that were read with those of the copy, so that a vanished file does not look like a loss."""
    unread = Counter({replica.replica_id: -replica.skipped_count for replica in run.replicas})
    for log in logs:
        unread[log.replica_id] += log.end - log.start
    starts = {}
    for sign in signs:
        if sign.is_count and sign.reading < len(logs):
            log = logs[sign.reading]
            if sign.remark == OFFSETS:
                unread[log.replica_id] -= sign.weight
            elif sign.remark == ComparisonSign.GONE and not log.skips_offsets:
                starts[log.replica_id] = sign.last_offset + 1
    with_unknown = {sign.reading % len(logs) for sign in signs if sign.remark == UNKNOWN_OUTCOME}
    logs = [
        log._replace(is_intact=False) if number in with_unknown else log
        for number, log in enumerate(logs)
    ]
    return [
        log._replace(start=starts[log.replica_id])
        if log.replica_id in starts
        else log._replace(is_intact=log.is_intact and unread[log.replica_id] <= 0)
        for log in logs
    ]


def _count_holes(
    packed: PackedRecords, present_logs: Sequence[Log], signs: Sequence[_Sign]
) -> dict[Partition, Holes]:
    """If a log starts later than in the copy, its unbroken part has got holes since the headers were read."""
    unread = {reading.number: len(reading.window.read) for reading in packed.readings}
    for sign in signs:
        if sign.is_count and sign.remark == OFFSETS:
            unread[sign.reading] -= sign.weight
    holes = {}
    for number, (log, present) in enumerate(zip(packed.logs, present_logs, strict=True)):
        new_count, seen_count, unseen_count = (
            max(unread[number + part * len(present_logs)], 0) for part in range(_PARTS)
        )
        holes[log.key] = Holes(
            decided_count=seen_count,
            unseen_count=unseen_count + new_count * (present.start > log.start),
        )
    return holes


def _describe_undecoded(logs: Sequence[Log], signs: Sequence[_Sign]) -> str | None:
    undecoded = [sign for sign in signs if not (sign.is_count or sign.is_tombstone)]
    if not undecoded:
        return None
    first = min(undecoded, key=lambda sign: sign.reading)
    log = logs[first.reading % len(logs)]
    return f"the id of some records of {log.name} (first at offset {first.first_offset}) cannot be read: {first.remark}"


def _describe_records(events: DataFrame, logs: Sequence[Log], lacks_id: str) -> DataFrame:
    readings = [
        (number, number % len(logs), number >= len(logs), log.stable_end)
        for number, log in enumerate(_PARTS * list(logs))
    ]
    bounds = F.broadcast(make_local_frame(events.sparkSession, readings, _READINGS))
    return (
        events.where("hash_high IS NOT NULL")
        .join(bounds, "reading")
        .selectExpr(
            "log",
            "offset",
            "producer_id",
            "is_tombstone",
            "field_hashes",
            f"if({lacks_id}, NULL, hash_high) AS hash_high",
            f"if({lacks_id}, NULL, hash_low) AS hash_low",
            "NOT is_aborted AS is_readable",
            f"zone != {Zone.EARLIER} AS is_new",
            "NOT (is_aborted OR is_tombstone OR is_compacted AND is_transactional) AS is_certain",
            # After the first open transaction, an aborted record may still be sent again in an open one.
            "is_aborted AND offset >= stable_end AS is_open",
            "is_aborted AND offset < stable_end AS is_aborted",
        )
    )
