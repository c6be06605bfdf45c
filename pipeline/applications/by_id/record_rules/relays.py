"""Finds the input whose output cannot be on its way, although the topics of a record rule still grow.

A relay commits its input offsets and its output in one transaction. If the copy has all that a committed transaction
wrote, then what is missing of its input is lost. That holds only if events have no other way into the output.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.topics.extent import TopicExtent
from pipeline.applications.by_id.record_rules.suite import SETTLED
from pipeline.model.query import Span
from pipeline.settings.record_rules import Comparison, FanOut, Matches, SameKeys, list_sides
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas import applications, bronze
from schemas.applications import InputReason, LedgerOutcome

_TRANSACTION = ["copy", "producer_id", "transaction_key"]
_IS_COMMITTED = f"outcome = '{LedgerOutcome.COMMITTED}'"
_FLOW = "rule int, sources array<string>, targets array<string>, direct_writers array<string>"


class _Flow(NamedTuple):
    """The topics of a rule, and the groups that have no detour in which its events could wait."""

    rule: int
    sources: list[str]
    targets: list[str]
    direct_writers: list[str]


def find_settled_input(
    run: ActiveRun,
    extents: Mapping[str, TopicExtent],
    rules: Sequence[Comparison],
    matches: Matches,
) -> DataFrame | None:
    """Returns disjoint ranges of input offsets for each rule, or None if no rule can use any."""
    flows = list(_list_flows(run, extents, rules, matches))
    if not flows or not run.tables.scan(applications.TRANSACTION_LEDGER, Span.HISTORY).files:
        return None
    commits = run.read(applications.TRANSACTION_INPUT, span=Span.HISTORY)
    outputs = run.read(applications.TRANSACTION_OUTPUT, span=Span.HISTORY).filter(_IS_COMMITTED)
    logs = _list_logs(run, extents)
    plain_topics = (
        run.read(bronze.BATCH, ("replica_id", "is_transactional", "is_control"))
        .filter("is_transactional IS NOT TRUE AND is_control IS NOT TRUE")
        .join(logs, "replica_id")
        .select("topic")
    )
    relays = _find_relays(make_local_frame(run.spark, flows, _FLOW), commits, outputs, plain_topics)
    hidden = outputs.join(logs, ["topic", "partition"]).filter("last_offset >= stop")
    complete = (
        run.read(applications.TRANSACTION_LEDGER, span=Span.HISTORY)
        .filter(f"{_IS_COMMITTED} AND output_records IS NOT NULL")
        .join(hidden, _TRANSACTION, "anti")
    )
    return _merge_commits(commits.join(F.broadcast(relays), ["group_id", "topic"]), complete)


def _list_flows(
    run: ActiveRun,
    extents: Mapping[str, TopicExtent],
    rules: Sequence[Comparison],
    matches: Matches,
) -> Iterator[_Flow]:
    """Yields the rules whose targets lack nothing but perhaps their newest records."""
    facts = run.to_facts()
    sides = [[[side.topic for side in end] for end in list_sides(rule, matches)] for rule in rules]
    for number, (sources, targets) in enumerate(sides):
        has_holes = any(extents[topic].has_holes for topic in targets)
        may_grow = any(extents[topic].gaps or not extents[topic].is_final for topic in targets)
        if isinstance(rules[number], SameKeys | FanOut) and may_grow and not has_holes:
            # A topic that any rule compares with the same sources is an output, and not a detour.
            outputs = {
                topic for read, written in sides if {*read} & {*sources} for topic in written
            }
            copy = next(log.copy for log in run.replicas if log.topic in targets)
            direct_writers = facts.get_topic_graph(copy).list_direct_writers(outputs)
            yield _Flow(number, sources, targets, direct_writers)


def _find_relays(
    flows: DataFrame, commits: DataFrame, outputs: DataFrame, plain_topics: DataFrame
) -> DataFrame:
    """Returns the only group that copies a source topic of a rule, if nothing but relays writes the targets."""
    readers = commits.select("producer_id", "group_id", F.col("topic").alias("input")).distinct()
    writers = (
        outputs.filter("record_count > 0")
        .select("producer_id", "topic")
        .unionByName(plain_topics, allowMissingColumns=True)
        .distinct()
        .join(readers, "producer_id", "left")
        .groupBy("group_id")
        .agg(F.collect_set("input").alias("inputs"), F.collect_set("topic").alias("outputs"))
    )
    is_relay = """group_id IS NOT NULL AND size(array_except(inputs, sources)) = 0
                  AND array_contains(direct_writers, group_id)"""
    return (
        writers.join(F.broadcast(flows), F.arrays_overlap("outputs", "targets"))
        .withColumn("has_only_relays", F.expr(f"bool_and({is_relay}) OVER (PARTITION BY rule)"))
        .filter("has_only_relays")
        .select("rule", "group_id", F.explode("inputs").alias("topic"))
        .groupBy("rule", "topic")
        .agg(F.expr("IF(count(*) = 1, min(group_id), NULL) AS group_id"))
    )


def _list_logs(run: ActiveRun, extents: Mapping[str, TopicExtent]) -> DataFrame:
    """Returns the logs of the rules, each with the offset at which the compared records end."""
    rows = [
        (replica.replica_id, topic, replica.partition, visible.stop)
        for topic, extent in extents.items()
        for replica, visible in extent.visible.items()
    ]
    ddl = "replica_id bigint, topic string, partition int, stop bigint"
    return F.broadcast(make_local_frame(run.spark, rows, ddl))


def _merge_commits(commits: DataFrame, complete: DataFrame) -> DataFrame:
    """A group that was moved back reads its input again, so the ranges end at its present offset."""
    of_log = "PARTITION BY rule, topic, partition"
    in_order = f"{of_log} ORDER BY start, stop"
    start = f"""CASE WHEN count_reason = '{InputReason.FIRST_COMMIT}' THEN 0
        WHEN count_reason IS NULL OR count_reason = '{InputReason.BELOW_LOG_START}' THEN first_offset END"""
    return (
        commits.filter(_IS_COMMITTED)
        .selectExpr(
            "*",
            f"{start} AS start",
            f"least(committed_offset, max_by(committed_offset, record_offset) OVER ({of_log})) AS stop",
        )
        .filter("start < stop")
        .join(complete, _TRANSACTION, "semi")
        .selectExpr(
            "*",
            f"max(stop) OVER ({in_order} ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS reached",
        )
        .selectExpr("*", f"count_if(start > reached) OVER ({in_order}) AS run")
        .groupBy("rule", "topic", "partition", "run")
        .agg(F.min("start").alias("start"), F.max("stop").alias("stop"))
        .select(F.struct("rule", "topic", "partition", "start", "stop").alias("settled"))
    )


def mark_settled(offences: DataFrame, settled: DataFrame) -> DataFrame:
    """Puts `SETTLED` before the kind of each offence that is a lack of output for settled input."""
    is_settled = """rule = settled.rule AND topic = settled.topic AND partition = settled.partition
        AND offset >= settled.start AND offset < settled.stop
        AND kind IN ('missing', 'too_few', 'missing_tombstone') AND (in_target = 0 OR in_source = 1)"""
    return (
        offences.join(settled, F.expr(is_settled), "left")
        .withColumn("kind", F.expr(f"IF(settled IS NULL, kind, concat('{SETTLED}', kind))"))
        .drop("settled")
    )
