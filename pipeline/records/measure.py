"""Counts and compares committed records in Spark. Only numbers and places reach the driver, never a hash."""

from __future__ import annotations

import fnmatch
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.ingest.shares import count_cores, divide_tasks, pickle_as_rows, send_to_shares
from pipeline.ingest.tasks import Task
from pipeline.model.text import format_count
from pipeline.records.events import LogPart, Reading, read_events
from pipeline.records.extent import TopicExtent, find_extents
from pipeline.records.formats import load_decoder
from pipeline.records.plan import EXAMPLES, find_offences, list_transaction_starts
from pipeline.records.sieve import EVENTS_PER_TASK, sift_events
from pipeline.settings.record_rules import Comparison, Count, Matches, is_pattern, list_sides
from pipeline.silver.facts import group_rows
from pipeline.silver.record_reader import list_record_tasks, make_hash_key
from pipeline.silver.run import Run
from pipeline.tables.spark_reader import make_local_frame
from pipeline.wire.batch import CONTROL_COMMIT
from schemas import silver


def measure_records(run: Run) -> dict[str, Any]:
    """Returns `records` for the summary, from which a finished run can be judged again.

    It holds the names of the `rules`, their `settings`, the topics that their `patterns` match, the counts and gaps of
    the `topics`, and under `comparisons` the offences of each rule by kind, with examples.
    """
    rules = run.config.gate.records
    extents = find_extents(run)
    names = [name for name in extents if not is_pattern(name)]
    matches = {
        name: sorted(fnmatch.filter(names, name)) for name in rules.topics if is_pattern(name)
    }
    comparisons = [rule for rule in rules.expand(matches) if not isinstance(rule, Count)]
    offences: dict[str, Any] = {rule.name: {} for rule in comparisons}
    counts: dict[str, dict[str, int]] = defaultdict(dict)
    if any(extent.visible for extent in extents.values()):
        readings = _list_readings(extents, comparisons, matches)
        for row in _build_plan(run, extents, readings).collect():
            offence = row.asDict(recursive=True)
            number, kind, topic = map(offence.pop, ("rule", "kind", "of_topic"))
            if number < 0:
                counts[topic][kind] = offence["records"]
            elif topic is None:
                offences[comparisons[number].name][kind] = offence
            else:
                undecoded = offences[comparisons[number].name].setdefault(kind, {})
                undecoded[topic] = {name: offence[name] for name in ("records", "examples")}
    return {
        "rules": [rule.name for rule in rules.rules],
        "settings": rules.model_dump(mode="json"),
        "patterns": matches,
        "topics": {name: _summarise_topic(name, extents[name], counts[name]) for name in extents},
        "comparisons": offences,
    }


def _list_readings(
    topics: Iterable[str], rules: Sequence[Comparison], matches: Matches
) -> list[Reading]:
    readings = [Reading(number, topic) for number, topic in enumerate(topics)]
    for rule_number, rule in enumerate(rules):
        for is_target, sides in zip((False, True), list_sides(rule, matches), strict=True):
            for topic, by in sides:
                readings.append(
                    Reading(len(readings), topic, rule, rule_number, by=by, is_target=is_target)
                )
    return readings


def _build_plan(
    run: Run, extents: Mapping[str, TopicExtent], readings: Sequence[Reading]
) -> DataFrame:
    decoders = list(map(load_decoder, run.config.gate.records.formats))
    transactions = run.read(silver.PARTITION_TXN).filter(
        F.col("topic").isin(list(extents))
        & F.col("is_transactional")
        & F.col("first_offset").isNotNull()
    )
    event_count = sum(_count_offsets(extents[read.topic]) for read in readings if read.rule)
    cores = count_cores(run.spark)
    task_count = cores * (event_count // (cores * EVENTS_PER_TASK) + 1)
    shares = _send_shares(run, _divide_logs(run, extents, readings), transactions)
    events = sift_events(shares, partial(read_events, decoders, make_hash_key()), task_count)
    starts = list_transaction_starts(transactions, run.read(silver.COORDINATOR_STEP))
    return find_offences(events, readings, starts, task_count)


def _divide_logs(
    run: Run, extents: Mapping[str, TopicExtent], readings: Sequence[Reading]
) -> list[list[LogPart]]:
    """Reading begins after the last hole: an ABORT marker in a hole would make aborted records look committed."""
    visible = {key: span for extent in extents.values() for key, span in extent.visible.items()}
    replicas = {replica.replica_id: replica for replica in visible}
    by_topic = group_rows(readings, lambda reading: reading.topic)
    tasks, starts = list_record_tasks(run.plan, visible, run.ingested.keep_from, run.ingested.whole)

    def describe(task: Task) -> LogPart:
        replica = replicas[task.replica_id]
        offsets = range(max(starts[task.segment_id], visible[replica].start), visible[replica].stop)
        return LogPart(task, replica.partition, offsets, by_topic[task.topic])

    return [list(map(describe, share)) for share in divide_tasks(run.spark, tasks)]


def _send_shares(run: Run, shares: list[list[LogPart]], transactions: DataFrame) -> DataFrame:
    """Gives each task its files and the uncommitted transactions in them, so that no record waits for its outcome."""
    segments = {segment.segment_id: segment for segment in run.ingested.segments}
    spans = {
        (number, segment.replica_id, segment.first_offset, segment.last_offset)
        for number, share in enumerate(shares)
        for segment in (segments[part.task.segment_id] for part in share)
    }
    ddl = "share int, replica_id bigint, span_first bigint, span_last bigint"
    uncommitted = (
        transactions.filter(~F.col("marker_type").eqNullSafe(CONTROL_COMMIT))
        .join(F.broadcast(make_local_frame(run.spark, list(spans), ddl)), "replica_id")
        .filter("first_offset <= span_last AND last_offset >= span_first")
        .select("share", "replica_id", "producer_id", "first_offset", "last_offset")
    )
    rows = pickle_as_rows(run.spark, shares).unionByName(uncommitted, allowMissingColumns=True)
    return send_to_shares(rows, len(shares))


def _count_offsets(extent: TopicExtent) -> int:
    return sum(map(len, extent.visible.values()))


def _summarise_topic(topic: str, extent: TopicExtent, counts: Mapping[str, int]) -> dict[str, Any]:
    gaps = extent.gaps[:EXAMPLES]
    unread = _count_offsets(extent) - counts.get("offsets", 0)
    if unread and not gaps:
        gaps = [
            f"{format_count(abs(unread), 'record')} of {topic} could not be decoded. "
            "Possible causes are a message format from before Kafka 0.11, a malformed or "
            "oversized batch, or a file that changed during the audit"
        ]
    numbers = {name: counts.get(name, 0) for name in ("records", "tombstones", "without_key")}
    return {
        **numbers,
        "gaps": gaps,
        "is_final": extent.is_final,
        "growing_topic": extent.growing_topic,
    }
