"""Reads the ids in the topics of a producer, with the reader of the pipelines, and says how whole each log was."""

from collections.abc import Mapping, Sequence
from operator import attrgetter
from types import MappingProxyType
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.fates import ComparisonSign
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.topics.events import (
    OFFSETS,
    UNKNOWN_OUTCOME,
    DeliveryRule,
    Reading,
    Zone,
    is_in_tombstone,
)
from pipeline.applications.by_id.read.topics.hole_times import Holes
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame

_PARTS = 3
"""A log is read as its unbroken part, the compacted part that the earlier run has seen, and the other one."""
_READINGS = (
    "reader int, reading int, log int, is_compacted boolean, stable_end bigint, needs_value boolean"
)
_LACKS_ID = "remark IS NOT NULL OR is_tombstone AND needs_value"


class TopicReadings(NamedTuple):
    """What is read of the topics of one producer.

    Attributes:
        readings: Reading `n` is the unbroken part of log `n`, and the later ones are compacted parts.
        settled_times: Unless this is empty, the readings leave out the records of most sends of these times.
    """

    entry: DeclaredApplication
    logs: Sequence[Log]
    readings: Sequence[Reading]
    settled_times: range


class Sign(NamedTuple):
    """The rows of one reading that are counts, or records without an id."""

    reader: int
    reading: int
    is_count: bool
    is_tombstone: bool | None
    remark: str | None
    weight: int
    first_offset: int
    last_offset: int


class TopicRecords(NamedTuple):
    """What the read has shown about the output topics of a producer.

    Attributes:
        logs: The partitions. One starts later than in the copy if the broker has since removed its records, and is not
            intact if some of its records could not be read, or have an unknown outcome. These have no row.
        holes: What the cleaner has removed from each partition.
        undecoded: Says which records have an id that cannot be read, if any.
        has_tombstones: Some records have no value, and the id is in the value.
    """

    read: TopicReadings
    logs: list[Log]
    holes: Mapping[Partition, Holes]
    undecoded: str | None
    has_tombstones: bool


def list_readings(
    entry: DeclaredApplication,
    logs: Sequence[Log],
    earlier: EarlierRun,
    *,
    starts: Mapping[Partition, int] = MappingProxyType({}),
    settled_times: range = range(0),
) -> TopicReadings:
    """The offsets of a reading that are due are those after the last send that the earlier run has seen."""
    assert entry.by
    rule = DeliveryRule(
        bounds=(1, 1),
        identities={entry.by.output},
        tombstones=entry.tombstones,
        has_table=False,
        has_sends=True,
    )
    parts = [(log, range(max(log.start, starts.get(log.key, 0)), log.end)) for log in logs]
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
    return TopicReadings(entry, logs, readings, settled_times)


def place_events(events: DataFrame, producers: Mapping[int, TopicReadings]) -> DataFrame:
    """Takes rows of `RECORD` with their `reader`, and adds the columns of `_READINGS`."""
    readings = [
        (
            reader,
            number,
            number % len(logs),
            number >= len(logs),
            log.stable_end,
            not is_in_tombstone(own[number].window.by),
        )
        for reader, (_, logs, own, _) in producers.items()
        for number, log in enumerate(_PARTS * list(logs))
    ]
    bounds = F.broadcast(make_local_frame(events.sparkSession, readings, _READINGS))
    return events.join(bounds, ["reader", "reading"])


def collect_signs(events: DataFrame) -> Mapping[int, list[Sign]]:
    """Takes the rows of `place_events`, and returns the signs of each reader."""
    is_count = F.col("hash_high").isNull().alias("is_count")
    name = F.expr("if(hash_high IS NULL, remark, NULL)").alias("name")
    totals = (
        events.where(f"({_LACKS_ID}) AND is_aborted IS NOT TRUE")
        .groupBy("reader", "reading", is_count, "is_tombstone", name)
        .agg(F.min("remark"), F.sum("weight"), F.min("offset"), F.max("offset"))
        .drop("name")
    )
    return group_rows(map(Sign._make, totals.collect()), attrgetter("reader"))


def describe_topics(run: ActiveRun, read: TopicReadings, signs: Sequence[Sign]) -> TopicRecords:
    present_logs = _apply_signs(run, read, signs)
    return TopicRecords(
        read=read,
        logs=present_logs,
        holes=_count_holes(read, present_logs, signs),
        undecoded=_describe_undecoded(read.logs, signs),
        has_tombstones=any(sign.is_tombstone for sign in signs),
    )


def _apply_signs(run: ActiveRun, read: TopicReadings, signs: Sequence[Sign]) -> list[Log]:
    """Compares the offsets that were read with those of the copy, so that a vanished file does not look like a loss."""
    logs = read.logs
    replicas = run.to_facts().replica_by_id
    unread = {
        log.replica_id: len(reading.window.read) - replicas[log.replica_id].skipped_count
        for log, reading in zip(logs, read.readings)
    }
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
    read: TopicReadings, present_logs: Sequence[Log], signs: Sequence[Sign]
) -> dict[Partition, Holes]:
    """If a log starts later than in the copy, its unbroken part has got holes since the headers were read."""
    unread = {reading.number: len(reading.window.read) for reading in read.readings}
    for sign in signs:
        if sign.is_count and sign.remark == OFFSETS:
            unread[sign.reading] -= sign.weight
    holes = {}
    for number, (log, present) in enumerate(zip(read.logs, present_logs, strict=True)):
        new_count, seen_count, unseen_count = (
            max(unread[number + part * len(present_logs)], 0) for part in range(_PARTS)
        )
        holes[log.key] = Holes(
            decided_count=seen_count,
            unseen_count=unseen_count + new_count * (present.start > log.start),
        )
    return holes


def _describe_undecoded(logs: Sequence[Log], signs: Sequence[Sign]) -> str | None:
    undecoded = [sign for sign in signs if not (sign.is_count or sign.is_tombstone)]
    if not undecoded:
        return None
    first = min(undecoded, key=lambda sign: sign.reading)
    log = logs[first.reading % len(logs)]
    return f"the id of some records of {log.name} (first at offset {first.first_offset}) cannot be read: {first.remark}"


def describe_records(events: DataFrame) -> DataFrame:
    """Takes the rows of `place_events`, and returns those of records.

    `log` is the position in `TopicRecords.logs`, and the hashes are null if a record has no id. `is_readable`,
    `is_open` and `is_aborted` say how its transaction stands. `is_certain` marks a readable record that can prove a
    repeat: it is no tombstone, and the log still shows that it was committed.
    """
    return events.where("hash_high IS NOT NULL").selectExpr(
        "reader",
        "log",
        "offset",
        "producer_id",
        "is_tombstone",
        "field_hashes",
        f"if({_LACKS_ID}, NULL, hash_high) AS hash_high",
        f"if({_LACKS_ID}, NULL, hash_low) AS hash_low",
        "NOT is_aborted AS is_readable",
        f"zone != {Zone.EARLIER} AS is_new",
        "NOT (is_aborted OR is_tombstone OR is_compacted AND is_transactional) AS is_certain",
        # After the first open transaction, an aborted record may still be sent again in an open one.
        "is_aborted AND offset >= stable_end AS is_open",
        "is_aborted AND offset < stable_end AS is_aborted",
    )
