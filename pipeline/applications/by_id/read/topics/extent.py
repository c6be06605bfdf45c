"""Finds the offsets that a read_committed consumer receives, and why the copy may hold fewer than were written."""

import fnmatch
from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from pipeline.applications.by_id.read.topics.topic_partitions import TopicPartitions
from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts, is_unlisted
from pipeline.bronze.inputs.inventory import LOG
from pipeline.model.query import Query
from pipeline.settings.patterns import fits, suggest
from pipeline.settings.record_rules import Flow
from pipeline.silver.run import ActiveRun
from schemas.codes import INTERNAL_TOPICS

SEVERAL_COPIES = "the input contains several copies of the cluster. Audit one copy at a time"


class _StableOffset(NamedTuple):
    """The first offset of the oldest open transaction."""

    replica_id: int
    offset: int


_STABLE_OFFSETS = Query(
    _StableOffset,
    """SELECT replica_id, min(first_offset) AS offset FROM {partition_txn}
    WHERE is_open AND first_offset IS NOT NULL GROUP BY replica_id""",
    needs=("partition_txn",),
)


@dataclass(frozen=True)
class VisibleOffsets:
    """A range of offsets. Its length leaves out those that the service used itself and does not serve."""

    start: int
    stop: int
    skipped_count: int

    def __len__(self) -> int:
        return max(self.stop - self.start - self.skipped_count, 0)


@dataclass
class TopicExtent:
    """What the copy holds of a topic.

    Attributes:
        gaps: Why records may be missing from what is compared, each in one sentence.
        visible: For each replica to read, the offsets from its last hole to where a read_committed consumer stops.
        is_final: The brokers were stopped cleanly, or the fetch saw no `growing_topic`. So no record was still on its
            way.
        growing_topic: A topic of the rules that may have grown during the fetch: this one, or one that is linked to it.
        stop_count: How many of the gaps only say that consumers stop before the end of a log.
    """

    gaps: list[str]
    visible: dict[ReplicaFacts, VisibleOffsets] = field(default_factory=dict)
    is_final: bool = False
    growing_topic: str | None = None
    stop_count: int = 0

    @property
    def has_holes(self) -> bool:
        """Whether records other than the newest may be missing."""
        return len(self.gaps) > self.stop_count


def find_extents(run: ActiveRun) -> dict[str, TopicExtent]:
    """Returns the extent of each topic that a rule names or matches. The silver tables must be written."""
    copy = _Copy(run)
    user_topics = sorted(copy.partitions.topics.difference(INTERNAL_TOPICS))
    topics = {
        topic: None
        for pattern in run.config.gate.records.topics
        for topic in fnmatch.filter(user_topics, pattern) or [pattern]
    }
    copies = {replica.copy for replica in run.replicas if replica.topic in topics}
    if len(copies) > 1:
        return {topic: TopicExtent([SEVERAL_COPIES]) for topic in topics}
    extents = {topic: copy.find_extent(topic) for topic in topics}
    if list_notes(run.plan):
        growing = {
            replica.topic
            for replica in run.replicas
            if replica.topic in topics and not copy.logs[replica.replica_id].is_final
        }
        causes = {}
        if growing:
            graph = run.to_facts().get_topic_graph(min(copies))
            causes = graph.find_linked(growing, _list_links(run, topics))
        for topic, extent in extents.items():
            extent.is_final = topic not in causes
            extent.growing_topic = causes.get(topic)
    return extents


def _list_links(run: ActiveRun, topics: Collection[str]) -> Iterator[set[str]]:
    """Yields the topics that each rule compares."""
    for rule in run.config.gate.records.rules:
        if isinstance(rule, Flow):
            sides = (*rule.sources, *rule.targets)
            yield {topic for side in sides for topic in fnmatch.filter(topics, side.topic)}


class _Copy:
    """Indexes the input of a run once for all topics."""

    def __init__(self, run: ActiveRun) -> None:
        self.run = run
        facts = run.to_facts()
        self.logs = facts.copied_logs
        self.log_dirs = run.plan.log_dir_by_path
        self.planned = {replica.replica_id: replica for replica in run.plan.replicas}
        self.partitions = TopicPartitions(facts, ",".join(run.config.gate.records.topics))
        self.stable_offsets = {row.replica_id: row.offset for row in run.select(_STABLE_OFFSETS)}
        self.record_counts: Counter[int] = Counter()
        for segment in run.ingested.segments:
            self.record_counts[segment.replica_id] += segment.record_count
        self.missing = {
            (piece.log_dir_path, piece.topic, piece.partition): piece.what
            for piece in facts.missing_pieces
        }
        logs = {file.segment_id for file in run.plan.files if file.kind == "log"}
        self.unreadable = {
            row.replica_id
            for row in run.ingested.unreadable
            if row.segment_id in logs
            and row.reason not in ("torn_tail", "zero_tail")
            and not row.reason.startswith("sidecar")
        }

    def find_extent(self, topic: str) -> TopicExtent:
        replicas = [fact for fact in self.run.replicas if fact.topic == topic and fact.is_replayed]
        if obstacle := self._find_obstacle(topic, replicas):
            return TopicExtent([obstacle])
        extent = TopicExtent(list(self._find_absent_partitions(topic, replicas)))
        extent.is_final = all(self.logs[replica.replica_id].is_final for replica in replicas)
        for replica in sorted(replicas, key=lambda replica: replica.partition):
            if gap := self._find_missing_offsets(replica):
                extent.gaps.append(gap)
            end_offset, cause = min(self._list_limits(replica))
            extent.visible[replica] = VisibleOffsets(
                self._find_start_offset(replica), end_offset, replica.skipped_count
            )
            if end_offset < replica.log_end_offset:
                extent.stop_count += 1
                extent.gaps.append(
                    f"read_committed consumers of {topic}-{replica.partition} stop at offset {end_offset}: {cause}"
                )
        return extent

    def _find_obstacle(self, topic: str, replicas: list[ReplicaFacts]) -> str | None:
        """Returns the reason why no record of the topic can be compared, if there is one."""
        if topic not in self.partitions.topics:
            return f"the copy has no topic {topic}{suggest(topic, sorted(self.partitions.topics))}"
        if not fits(topic, self.run.config.selection.topics or "*"):
            return f"{topic} was not read, because --topics leaves it out"
        if not replicas:
            return f"the copy has no readable log of {topic}"
        if any(self.planned[replica.replica_id].source != LOG for replica in replicas):
            return (
                f"the input has {topic} only as a dump text. Comparing records needs its .log files"
            )
        if not all(self.logs[replica.replica_id].has_payloads for replica in replicas):
            return (
                f"{topic} was copied without payloads. Comparing records needs its "
                ".log files, or a copy made by fetch --payloads"
            )
        topic_ids = {fact.topic_id for fact in self.run.replicas if fact.topic == topic} - {None}
        if len(topic_ids) > 1:
            return (
                f"the copy mixes partitions of {topic} with those of a deleted topic of that name"
            )
        for replica in replicas:
            log_dir = self.log_dirs[replica.log_dir]
            if log_dir.is_clean_shutdown and is_unlisted(log_dir, topic, replica.partition):
                return (
                    f"{topic}-{replica.partition} is in the copy, but its broker no longer held it"
                )
        return None

    def _find_absent_partitions(self, topic: str, replicas: list[ReplicaFacts]) -> Iterator[str]:
        copied = {replica.partition for replica in replicas}
        for key in self.partitions.list_partitions(topic):
            if key.partition not in copied:
                yield f"the copy has no readable log of {topic}-{key.partition}"
        if not all(self.log_dirs[replica.log_dir].has_checkpoints for replica in replicas):
            yield (
                f"{topic} may have more partitions, because the copy has no "
                "replication-offset-checkpoint that lists them"
            )
        for other in self.partitions.list_topics_with_gaps():
            if other != topic:
                yield (
                    f"{topic} may have more partitions, because the copy lacks a "
                    f"broker that holds a part of {other}"
                )
                return

    def _find_start_offset(self, replica: ReplicaFacts) -> int:
        """A log with a record at every offset is whole, even if the cleaner has gone over it."""
        log = self.logs[replica.replica_id]
        is_dense = self.record_counts[replica.replica_id] == max(log.end_offset, log.complete_from)
        return 0 if is_dense and not log.deleted_below else log.complete_from

    def _find_missing_offsets(self, replica: ReplicaFacts) -> str | None:
        name = f"{replica.topic}-{replica.partition}"
        if replica.replica_id in self.unreadable:
            return f"{name} holds bytes that could not be read"
        missing = self.missing.get((replica.log_dir, replica.topic, replica.partition))
        start = self._find_start_offset(replica)
        if missing is None and start > 0:
            return (
                f"{name} is complete only from offset {start} on. Earlier records may have "
                "been removed by retention or compaction, or their segments were not copied"
            )
        return missing

    def _list_limits(self, replica: ReplicaFacts) -> Iterator[tuple[int, str]]:
        """Yields the offsets at which a consumer stops, each with its cause."""
        yield replica.log_end_offset, "the log ends there"
        if replica.replica_id in self.stable_offsets:
            yield self.stable_offsets[replica.replica_id], "a transaction is still open there"
        # The checkpoint of a running or killed broker is seconds behind and would hide the newest records.
        if self.log_dirs[replica.log_dir].is_clean_shutdown and replica.high_watermark is not None:
            partition = replica.topic, replica.partition
            offset = max(
                log_dir.high_watermarks.get(partition, 0) for log_dir in self.log_dirs.values()
            )
            yield offset, "later records are not known to be replicated (high watermark)"
