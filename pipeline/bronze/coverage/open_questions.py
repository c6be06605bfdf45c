"""Lists the questions that a copy cannot answer, because the file with the answer was not copied.

They are not findings, but a run that did not mention them would look clean.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, Protocol

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.replicas.absent_partitions import find_absent_partitions
from pipeline.bronze.coverage.replicas.missing_brokers import find_missing_brokers
from pipeline.bronze.coverage.report import ReadLogs, find_as_of_ms
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query, Span
from pipeline.model.summary import parse_summary
from pipeline.model.text import format_count, join_first, plural
from pipeline.replay.coordinator.transaction_state import PREPARE
from pipeline.replay.markers.labels import MarkerStatus
from pipeline.settings.patterns import fits
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.codes import INTERNAL_TOPICS

_NAMED = 3
_LISTED = Query(
    PartitionKey,
    "SELECT DISTINCT copy, topic, partition FROM {transaction_partition}",
    needs=("transaction_partition",),
    span=Span.NIGHTS,
)


class AwaitedMarker(Protocol):
    """A row of `silver.transaction_partition`."""

    @property
    def topic(self) -> str: ...
    @property
    def partition(self) -> int: ...
    @property
    def state(self) -> int: ...
    @property
    def status(self) -> str: ...
    @property
    def prepare_ms(self) -> int | None: ...


def list_questions(
    facts: ReadLogs, markers: Iterable[AwaitedMarker], earlier: Sequence[dict[str, Any]]
) -> list[Doubt]:
    """Returns one doubt for each open question.

    Args:
        markers: They include those of all transactions that are decided but not complete.
        earlier: The completed runs, oldest first.
    """
    config = facts.config
    as_of_ms = find_as_of_ms(facts)
    patience_ms = config.marker_grace_ms + config.clock_skew_ms
    lost = list(_describe_lost_brokers(facts, earlier))
    doubts = [
        *_describe_incomplete(markers, None if as_of_ms is None else as_of_ms - patience_ms),
        *(lost or find_missing_brokers(facts.plan, config.selection.topics).gaps),
    ]
    named = {key for doubt in doubts for key in doubt.partitions}
    return [*doubts, *_describe_absent(facts, named)]


def _describe_absent(facts: ReadLogs, named: set[tuple[str, int]]) -> Iterator[Doubt]:
    """Names the partitions that each copy lacks, except those that other doubts have named."""

    def list_transactional(copy: int) -> list[tuple[str, int]]:
        return [(row.topic, row.partition) for row in facts.select(_LISTED) if row.copy == copy]

    end_offsets = {replica.replica_id: replica.log_end_offset for replica in facts.replicas}
    for copy in sorted({replica.copy for replica in facts.replicas}):
        if doubt := find_absent_partitions(
            facts.plan,
            copy,
            end_offsets,
            list_transactional=partial(list_transactional, copy),
            is_wanted=facts.config.reads_topic,
            named_elsewhere=named,
        ):
            yield doubt


def _describe_incomplete(
    markers: Iterable[AwaitedMarker], before_ms: int | None
) -> Iterator[Doubt]:
    """Names the absent partitions of transactions that were decided before a time, but never completed."""
    counts = Counter(
        (f"{marker.topic}-{marker.partition}", marker.topic, marker.partition)
        for marker in markers
        if marker.state in PREPARE
        and marker.status == MarkerStatus.NOT_COPIED
        and (before_ms is None or marker.prepare_ms is None or marker.prepare_ms < before_ms)
    )
    for (name, topic, partition), count in sorted(counts.items()):
        message = (
            f"{name} is not in the copy. The coordinator decided to commit or abort "
            f"{format_count(count, 'transaction')} with this partition, "
            f"but never completed {plural(count, 'it', 'them')}"
        )
        yield make_doubt(DoubtKind.ABSENT_PARTITION, message, topic, partition)


def _describe_lost_brokers(facts: ReadLogs, earlier: Sequence[dict[str, Any]]) -> Iterator[Doubt]:
    """Names the brokers of earlier runs that are absent now, if no other broker in the copy has their partitions.

    A run with `--topics` is ignored, because it does not show all partitions of its brokers.
    """
    brokers = {
        log_dir.broker_id for log_dir in facts.plan.log_dirs if log_dir.broker_id is not None
    }
    copied = {(replica.topic, replica.partition) for replica in facts.plan.replicas}
    if not brokers:
        return
    topics = facts.config.selection.topics or "*"
    for before in reversed(earlier):
        summary = parse_summary(before["summary"])
        if summary["input"].get("only_some_topics"):
            continue
        earlier_brokers = set(summary["coverage"]["brokers"])
        for broker in sorted(earlier_brokers - brokers):
            brokers.add(broker)
            columns = ("topic", "partition")
            only = {"broker_id": [broker]}
            tables = RunTables(facts.config.output, before["run_id"]).allow_lost()
            replicas = tables.read(silver.REPLICA, columns, only)
            partitions = set(map(itemgetter(*columns), replicas.to_pylist()))
            missing = [
                (topic, partition)
                for topic, partition in sorted(partitions - copied)
                if topic in INTERNAL_TOPICS or fits(topic, topics)
            ]
            if missing:
                names = [f"{topic}-{partition}" for topic, partition in missing]
                message = (
                    f"broker {broker} is not in the copy, although it was in run {before['run_id']}. No other broker "
                    f"has {join_first(names, _NAMED)}"
                )
                yield Doubt(DoubtKind.MISSING_BROKER, message, frozenset(missing))
