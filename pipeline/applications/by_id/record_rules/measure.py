"""Counts and compares committed records in Spark. Only numbers and places reach the driver, never a hash."""

import fnmatch
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.matching import count_tasks, match_events, pack_logs
from pipeline.applications.by_id.read.topics.events import OFFSETS, Reading
from pipeline.applications.by_id.read.topics.extent import TopicExtent, find_extents
from pipeline.applications.by_id.read.topics.log_shares import read_transactions
from pipeline.applications.by_id.record_rules.conditions import Exclusions, find_exclusions
from pipeline.applications.by_id.record_rules.plan import (
    EXAMPLES,
    find_offences,
    list_transaction_starts,
)
from pipeline.applications.by_id.record_rules.relays import find_settled_input
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.query import Span
from pipeline.model.text import format_count
from pipeline.settings.record_rules import (
    Comparison,
    Count,
    Flow,
    Matches,
    Ordered,
    SameOrder,
    is_pattern,
    list_sides,
)
from pipeline.silver.record_reader import make_hash_key
from pipeline.silver.run import ActiveRun
from schemas import silver


def measure_records(run: ActiveRun) -> dict[str, Any]:
    """Returns `records` for the summary, from which a finished run can be judged again.

    It holds the names of the `rules`, their `settings`, the topics that their `patterns` match, the counts and gaps of
    the `topics`, and under `comparisons` the offences of each rule by kind, with examples. `conditions` says for each
    rule whose `where` could not be applied, why.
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
    readings = _list_readings(extents, comparisons, matches)
    exclusions = {
        number: find_exclusions(run, rule.where, _list_inputs(readings, number))
        for number, rule in enumerate(comparisons)
        if isinstance(rule, Flow) and rule.where
    }
    if readings:
        settled = find_settled_input(run, extents, comparisons, matches)
        for row in _build_plan(run, readings, exclusions, settled).collect():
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
        "conditions": {
            comparisons[number].name: own.doubt for number, own in exclusions.items() if own.doubt
        },
    }


def _list_readings(
    extents: Mapping[str, TopicExtent], rules: Sequence[Comparison], matches: Matches
) -> list[Reading]:
    def list_windows(topic: str, by: str = "") -> Iterator[LogWindow]:
        for replica, visible in extents[topic].visible.items():
            offsets = range(visible.start, visible.stop)
            yield LogWindow(replica.replica_id, topic, replica.partition, offsets, offsets, by=by)

    counted = (window for topic in extents for window in list_windows(topic))
    readings = [Reading(number, window) for number, window in enumerate(counted)]
    for rule_number, rule in enumerate(rules):
        for is_target, sides in zip((False, True), list_sides(rule, matches), strict=True):
            for window in (window for side in sides for window in list_windows(*side)):
                readings.append(Reading(len(readings), window, rule, rule_number, is_target))
    return readings


def _list_inputs(readings: Sequence[Reading], rule_number: int) -> list[LogWindow]:
    return [own.window for own in readings if own.rule_number == rule_number and not own.is_target]


def _drop_excluded(exclusions: Mapping[int, Exclusions], events: DataFrame) -> DataFrame:
    for number, (places, _) in exclusions.items():
        if places is not None:
            places = places.withColumn("rule", F.lit(number))
            events = events.join(places, ["rule", "topic", "partition", "offset"], "left_anti")
    return events


def _build_plan(
    run: ActiveRun,
    readings: Sequence[Reading],
    exclusions: Mapping[int, Exclusions],
    settled: DataFrame | None,
) -> DataFrame:
    transactions = read_transactions(run, readings, Span.RUN)
    task_count = count_tasks(run, readings)
    select = partial(_drop_excluded, exclusions)
    parcels = pack_logs(run, readings, transactions, task_count, make_hash_key())
    return find_offences(
        match_events(run, readings, parcels, task_count, select=select),
        list_transaction_starts(transactions, run.read(silver.COORDINATOR_STEP)),
        settled,
        task_count,
        has_order=any(isinstance(own.rule, Ordered | SameOrder) for own in readings),
    )


def _summarise_topic(topic: str, extent: TopicExtent, counts: Mapping[str, int]) -> dict[str, Any]:
    gaps = extent.gaps[:EXAMPLES]
    unread = sum(map(len, extent.visible.values())) - counts.get(OFFSETS, 0)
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
        "has_holes": extent.has_holes or bool(unread),
        "is_final": extent.is_final,
        "growing_topic": extent.growing_topic,
    }
