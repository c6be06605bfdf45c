"""Brings together the events with the same id, and counts them on each side. Rules and pipelines share this job."""

from collections.abc import Callable, Sequence
from functools import partial

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.sieve import EVENTS_PER_TASK, sift_events
from pipeline.applications.by_id.read.parcels import pack_events
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.applications.by_id.read.topics.events import (
    DeliveryRule,
    Reading,
    read_events,
    read_table_events,
)
from pipeline.applications.by_id.read.topics.log_shares import share_logs
from pipeline.applications.by_id.request import LogWindow
from pipeline.bronze.ingest.shares import count_cores
from pipeline.settings.record_rules import Flow
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame

TABLE = LogWindow(replica_id=-1, topic="", partition=-1, read=range(0), due=range(0))
"""The window in the reading of a table."""
TableReading = tuple[Reading, DataFrame]

_ID = "PARTITION BY hash_high, hash_low, rule"
_ORDER = "ORDER BY is_target, is_aborted, zone, reading, offset"
OF_ID = f"({_ID} {_ORDER})"
ALIKE = f"({_ID}, is_tombstone {_ORDER})"
ALL_ALIKE = (
    f"({_ID}, is_tombstone {_ORDER} ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)"
)

_READING = (
    "reading int, topic string, partition int, started_by bigint, counted_below bigint, "
    "hole_sign string, uncut_from bigint, needs_first_output boolean, older_below bigint, "
    "decided_below bigint, watched_start bigint, watched_end bigint, rule int, rule_kind string, is_target boolean, "
    "is_selective boolean, least bigint, most bigint, deduplicates boolean, is_by_content boolean"
)
_RARELY_SHARED = 10
"""An id still identifies an event if at most one input record in so many repeats one."""


def are_ids_shared(shared_count: int, input_count: int) -> bool:
    """Whether so many inputs repeat an id that it does not identify an event."""
    return shared_count * _RARELY_SHARED > input_count


def count_tasks(run: ActiveRun, readings: Sequence[Reading], table_row_count: int = 0) -> int:
    """Returns over how many tasks the events have to be spread."""
    event_count = sum(len(reading.window.read) for reading in readings if reading.rule)
    cores = count_cores(run.spark)
    return cores * ((event_count + table_row_count) // (cores * EVENTS_PER_TASK) + 1)


def pack_logs(
    run: ActiveRun,
    readings: Sequence[Reading],
    transactions: DataFrame,
    task_count: int,
    hash_key: bytes,
) -> DataFrame:
    """Returns parcels of `EVENT`. Each action on them reads the payloads again."""
    decoders = list(map(load_decoder, run.config.gate.records.formats))
    shares = share_logs(run, readings, transactions)
    return pack_events(shares, partial(read_events, decoders, hash_key), task_count)


def match_events(
    run: ActiveRun,
    readings: Sequence[Reading],
    parcels: DataFrame,
    task_count: int,
    tables: Sequence[TableReading] = (),
    select: Callable[[DataFrame], DataFrame] = lambda events: events,
) -> DataFrame:
    """Takes the logs' parcels. Returns the events that pass the sieve and `select`, with their reading's columns.

    `in_source`, `in_aborted` and `in_target` count the records with an event's id, and `number` is its position on
    its side. `source` is the first input with that id. A further window over `OF_ID` or `ALIKE` needs no shuffle.
    """
    for reading, row_hashes in tables:
        read = partial(read_table_events, reading)
        parcels = parcels.union(pack_events(row_hashes, read, task_count))
    has_pipeline = any(reading.is_pipeline_input for reading in readings)
    rules = make_local_frame(run.spark, list(map(_to_row, readings)), _READING)
    return (
        sift_events(parcels, task_count, keeps_first=has_pipeline)
        .repartition(task_count, "hash_high")
        .join(F.broadcast(rules), "reading")
        .transform(select)
        .selectExpr(
            "*",
            f"count_if(NOT is_target AND NOT is_aborted) OVER {ALL_ALIKE} AS in_source",
            f"count_if(is_aborted) OVER {ALL_ALIKE} AS in_aborted",
            f"count_if(is_target) OVER {ALL_ALIKE} AS in_target",
            f"first(struct(reading, offset, order_value)) OVER {ALL_ALIKE} AS source",
            f"row_number() OVER {ALIKE} AS position",
        )
        .selectExpr("*", "position - IF(is_target, in_source + in_aborted, 0) AS number")
    )


def _to_row(reading: Reading) -> tuple[object, ...]:
    rule = reading.rule
    window = reading.window
    place = (None,) * 3 if window is TABLE else (window.topic, window.partition, window.started_by)
    flow: tuple[object, ...] = (None,) * 4
    if isinstance(rule, Flow | DeliveryRule):
        # Records with equal values stand in for each other, so their number says everything.
        is_by_content = bool({"value", "record"}.intersection(window.by.split(",")))
        flow = (*rule.bounds, rule.deduplicates, is_by_content)
    return (
        reading.number,
        *place,
        window.counted_below,
        window.hole_sign and window.hole_sign.value,
        window.uncut_from,
        window.needs_first_output,
        window.older_below,
        window.decided_below,
        window.watched.start,
        window.watched.stop,
        reading.rule_number,
        rule and rule.kind,
        reading.is_target,
        reading.is_selective,
        *flow,
    )
