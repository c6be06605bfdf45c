"""Counts and compares committed records in Spark. Only numbers and places reach the driver, never a hash."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np
from pyspark.sql import DataFrame

from pipeline.gate.records.extent import TopicExtent, find_extents
from pipeline.ingest.tasks import Task
from pipeline.settings.record_rules import SameKeys, Unique
from pipeline.silver.record_reader import hash_in_spark, list_record_tasks, read_chunks
from pipeline.silver.run import Run
from pipeline.storage import tables
from pipeline.text import format_count
from pipeline.wire.batch import CONTROL_COMMIT
from pipeline.wire.content import hash_parts
from pipeline.wire.errors import WireError
from schemas import silver
from schemas.codes import TransactionState

EXAMPLES = 20
"""How many records are named for each rule and kind of offence."""

_HASHED = (
    "topic string, partition int, replica_id bigint, producer_id bigint, producer_epoch int, "
    "is_transactional boolean, is_data boolean, offset bigint, is_tombstone boolean, "
    "key_hash binary, value_hash binary, record_hash binary"
)

# Epochs do not reveal a restart, as transaction version 2 raises them with every transaction. Only
# InitProducerId writes the state Empty.
_TRANSACTION_STARTS = f"""
WITH steps AS (
  SELECT copy, coordinator_partition, offset AS transaction_offset,
         count_if(state = {TransactionState.EMPTY:d}) OVER (
           PARTITION BY copy, coordinator_partition, transactional_id ORDER BY offset) AS init_count
  FROM {{steps}})
SELECT replica_id, producer_id, first_offset AS offset,
       struct(marker_type, marker_offset, transactional_id, init_count) AS started
FROM {{transactions}} LEFT JOIN steps USING (copy, coordinator_partition, transaction_offset)
WHERE is_transactional AND first_offset IS NOT NULL
"""

# A record belongs to the transaction that its producer started last in the partition.
_RECORDS = f"""
WITH assigned AS (
  SELECT *, IF(is_transactional, last(started, true) OVER (
           PARTITION BY replica_id, producer_id ORDER BY offset, started IS NULL
           ROWS UNBOUNDED PRECEDING), NULL) AS txn
  FROM {{rows}})
SELECT topic, is_tombstone, key_hash, value_hash, record_hash, txn.init_count,
       is_data AND (NOT is_transactional OR txn.marker_type <=> {CONTROL_COMMIT}) AS is_committed,
       is_data AND is_transactional AND txn.marker_type IS NULL AS is_undecided,
       struct(topic, partition, offset, producer_id, producer_epoch, txn.transactional_id, txn.marker_offset) AS place
FROM assigned WHERE started IS NULL
"""

_TOPIC_COUNTS = """
SELECT topic, count_if(NOT is_undecided) AS offsets, count_if(is_committed) AS records,
       count_if(is_committed AND is_tombstone) AS tombstones,
       count_if(is_committed AND key_hash IS NULL AND NOT is_tombstone) AS without_key
FROM {records} GROUP BY topic
"""

_OFFENCES = f"""
WITH compared AS (
  SELECT *, CASE part WHEN 'key' THEN key_hash WHEN 'value' THEN value_hash ELSE record_hash END AS digest
  FROM {{records}} JOIN {{sides}} USING (topic) WHERE is_committed),
grouped AS (
  SELECT *, count_if(is_target) OVER same AS in_target, count_if(NOT is_target) OVER same AS in_source,
         count_if(NOT is_target AND NOT is_tombstone) OVER same > 1 AS is_repeated_in_source,
         lag(IF(is_target AND NOT is_tombstone, struct(place, init_count), NULL)) OVER (
           PARTITION BY rule, digest ORDER BY is_target, place.partition, place.offset) AS previous
  FROM compared WHERE digest IS NOT NULL WINDOW same AS (PARTITION BY rule, digest)),
offences AS (
  SELECT *, CASE WHEN previous IS NOT NULL THEN 'repeated' WHEN in_target = 0 THEN 'missing'
                 WHEN has_source AND in_source = 0 THEN 'extra' END AS kind,
         IF(place.transactional_id = previous.place.transactional_id AND init_count != previous.init_count,
            place.transactional_id, NULL) AS restarted_id
  FROM grouped WHERE NOT is_tombstone),
numbered AS (
  SELECT *, row_number() OVER (PARTITION BY rule, kind, place.partition ORDER BY place.offset) AS number
  FROM offences WHERE kind IS NOT NULL)
SELECT rule, kind, count(DISTINCT digest) AS keys, count(*) AS records,
       count(restarted_id) AS after_restart, min(restarted_id) AS restarted_id,
       min(restarted_id) != max(restarted_id) AS has_other_restarts,
       count_if(place.producer_id != previous.place.producer_id) AS by_other_producer,
       count_if(is_repeated_in_source) AS repeated_in_source,
       slice(sort_array(collect_list(
         IF(number <= {EXAMPLES}, struct(place, previous.place AS other), NULL))), 1, {EXAMPLES}) AS examples
FROM numbered GROUP BY rule, kind
"""


class _Range(NamedTuple):
    """The offsets to read of one segment; the end is exclusive."""

    partition: int
    start_offset: int
    end_offset: int


def measure_records(run: Run) -> dict[str, Any]:
    """Returns `records` for the summary, from which a finished run can be judged again. Without rules it is absent.

    It holds the names of the `rules`, their `settings`, the counts and gaps of the `topics`, and under `comparisons`
    the `repeated`, `missing` and `extra` records of each rule, with examples.
    """
    rules = run.config.gate.records
    if not rules.rules:
        return {}
    extents = find_extents(run)
    comparisons: list[Unique | SameKeys] = [*rules.unique, *rules.same_keys]
    offences: dict[str, Any] = {rule.name: {} for rule in comparisons}
    counts: dict[str, dict[str, int]] = {}
    if any(extent.visible for extent in extents.values()):
        records = _read_records(run, extents).persist()
        try:
            for row in run.spark.sql(_TOPIC_COUNTS, records=records).collect():
                counts[row["topic"]] = row.asDict()
            for offence in _find_offences(run, records, comparisons) if comparisons else ():
                offences[offence.pop("rule")][offence.pop("kind")] = offence
        finally:
            records.unpersist()
    topics = {
        topic: _summarise_topic(topic, extent, counts.get(topic, {}))
        for topic, extent in extents.items()
    }
    names = [rule.name for rule in rules.rules]
    return {
        "records": {
            "rules": names,
            "settings": rules.model_dump(mode="json"),
            "topics": topics,
            "comparisons": offences,
        }
    }


def _read_records(run: Run, extents: Mapping[str, TopicExtent]) -> DataFrame:
    """Returns one row for each offset below the last stable offset, with the outcome of its transaction.

    Reading begins after the last hole: an ABORT marker in a hole would make aborted records look committed.
    """
    ends = {replica: end for extent in extents.values() for replica, end in extent.visible.items()}
    replicas = {replica.replica_id: replica for replica in ends}
    tasks, starts = list_record_tasks(run.plan, ends, run.ingested.keep_from, run.ingested.whole)
    ranges = {}
    for task in tasks:
        replica = replicas[task.replica_id]
        start_offset = max(starts[task.segment_id], ends[replica].start)
        ranges[task.segment_id] = _Range(replica.partition, start_offset, ends[replica].stop)
    hashed = hash_in_spark(run.spark, tasks, _hash_file, _HASHED, ranges)
    transactions = run.silver(silver.PARTITION_TXN)
    transaction_starts = run.spark.sql(
        _TRANSACTION_STARTS,
        transactions=transactions.filter(transactions["topic"].isin(list(extents))),
        steps=run.silver(silver.COORDINATOR_STEP),
    )
    return run.spark.sql(
        _RECORDS, rows=hashed.unionByName(transaction_starts, allowMissingColumns=True)
    )


def _hash_file(offsets: _Range, task: Task, hash_key: bytes) -> Iterator[tuple[Any, ...]]:
    """Yields rows of `_HASHED`. Markers get a row too, so that every offset can be accounted for."""
    partition, start_offset, end_offset = offsets
    for chunk in read_chunks(task):
        batches = chunk.arrays
        is_wanted = (batches.base_offset >= start_offset) & (batches.last_offset < end_offset)
        for index in np.flatnonzero(is_wanted).tolist():
            try:
                records = hash_parts(chunk.batch_bytes(index), hash_key)
            except WireError:
                continue  # `_summarise_topic` reports the offsets that have no row.
            header = (
                task.topic,
                partition,
                task.replica_id,
                int(batches.producer_id[index]),
                int(batches.producer_epoch[index]),
                bool(batches.is_transactional[index]),
                not batches.is_control[index],
            )
            yield from (header + record for record in records)


def _find_offences(
    run: Run, records: DataFrame, rules: list[Unique | SameKeys]
) -> list[dict[str, Any]]:
    rows = [
        (rule.name, topic, rule.by, topic == rule.topic, isinstance(rule, SameKeys))
        for rule in rules
        for topic in rule.topics
    ]
    ddl = "rule string, topic string, part string, is_target boolean, has_source boolean"
    sides = tables.make_local_frame(run.spark, rows, ddl).hint("broadcast")
    offences = run.spark.sql(_OFFENCES, records=records, sides=sides)
    return [row.asDict(recursive=True) for row in offences.collect()]


def _summarise_topic(topic: str, extent: TopicExtent, counts: Mapping[str, int]) -> dict[str, Any]:
    gaps = extent.gaps[:EXAMPLES]
    unread = sum(map(len, extent.visible.values())) - counts.get("offsets", 0)
    if unread and not gaps:
        gaps = [
            f"{format_count(abs(unread), 'record')} of {topic} could not "
            "be decoded (a message format before Kafka 0.11, "
            "a malformed or oversized batch, or a file that changed during the audit)"
        ]
    numbers = {name: counts.get(name, 0) for name in ("records", "tombstones", "without_key")}
    return {**numbers, "gaps": gaps, "is_final": extent.is_final}
