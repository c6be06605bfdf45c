"""Decides which offsets of which replicas a fetch reads."""

import time
import uuid
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property
from itertools import repeat

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.fetch import batches as fetch_batches
from pipeline.bronze.cluster.fetch.batches import NO_LEADER, BatchReader, NotFetched, explain_error
from pipeline.bronze.cluster.fetch.log import LogCopy, LogTask
from pipeline.bronze.cluster.fetch.settings import ClusterSettings, read_settings
from pipeline.bronze.cluster.messages import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    Metadata,
    PartitionInfo,
    Refusal,
    TopicPartition,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.visit.cluster import visit_cluster
from pipeline.bronze.inputs.fetch_notes import Failure
from pipeline.model.attempts import pace_attempts
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.redpanda import is_redpanda
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_unmatched, fits, split, suggest
from pipeline.wire.log_dir import TOPIC_NAME
from pipeline.wire.sidecars.visit_file import Visit
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, TXN_TOPIC

Offsets = dict[TopicPartition, int]
CONTEXT_OFFSETS = 1000
"""--since also fetches this many offsets before an open transaction, to include its producer's previous marker."""
_SETTLING_PAUSES_S = (0.1, 0.2, 0.7, 2, 2)


def _reach_cluster(client: Client) -> Metadata:
    """Returns all metadata. Raises `Unreachable` if no broker answers at its advertised address."""
    metadata = client.read_metadata()
    with ThreadPoolExecutor(len(metadata.brokers) or 1) as pool:
        attempts = [
            pool.submit(client.list_offsets, broker, [], LATEST) for broker in metadata.brokers
        ]
    if attempts and all(attempt.exception() for attempt in attempts):
        attempts[0].result()
    return metadata


class Planner:
    """Asks the leaders for offsets.

    Args:
        known_topics: Those of an earlier fetch. Metadata shows a missing right only for a topic that is named.

    Attributes:
        metadata: The cluster at the beginning.
        failures: What cannot be fetched. It is not asked for again.
        absent_topics: Those that were asked for by name and do not exist.
    """

    def __init__(self, client: Client, config: Config, known_topics: Collection[str]) -> None:
        self._client = client
        self._config = config
        self.metadata = _reach_cluster(client)
        self._partitions = {
            key: partition
            for key, partition in self.metadata.partitions.items()
            if self.is_wanted(key.topic)
        }
        self.partition_counts = Counter(key.topic for key in self._partitions)
        # They become names of folders.
        if not all(map(TOPIC_NAME.fullmatch, self.partition_counts)):
            raise AuditError(
                "the cluster lists a topic whose name contains characters that Kafka does "
                "not allow. Nothing was fetched, because topic names become folder names. "
                "Use --topics to select only the other topics."
            )
        patterns = config.selection.topics or ""
        named = {TXN_TOPIC, OFFSETS_TOPIC, *known_topics, *split(patterns)}
        named.update(config.gate.records.topics)
        visible = {key.topic for key in self.metadata.partitions}
        self.absent_topics: set[str] = set()
        self.failures: list[Failure] = []
        self._asked_topics = visible | self.metadata.refused_topics.keys()
        self._note_refusals(self.metadata.refused_topics)
        self.ask_for_topics(named)
        names = visible | {failure.topic for failure in self.failures}
        unmatched = patterns and find_unmatched(patterns, names)
        if unmatched and not config.is_topic_scope:  # There, the visit makes it a doubt.
            raise UsageError(
                f"--topics {unmatched} matches no topic that this user is "
                f"allowed to describe{suggest(unmatched, names)}"
            )

    def ask_for_topics(self, topics: Iterable[str]) -> None:
        """Asks by name for the topics that the cluster did not list, to tell hidden ones from deleted ones."""
        if not (names := sorted(filter(TOPIC_NAME.fullmatch, set(topics) - self._asked_topics))):
            return
        self._asked_topics.update(names)
        try:
            self._note_refusals(self._client.read_metadata(names).refused_topics)
        except Unreachable as error:
            wanted = filter(self.is_wanted, names)
            self.failures += [explain_error(error).to_failure(name, None) for name in wanted]

    def _note_refusals(self, refusals: Mapping[str, Refusal]) -> None:
        for topic, refusal in sorted(refusals.items()):
            if refusal.name == "UNKNOWN_TOPIC_OR_PARTITION":
                self.absent_topics.add(topic)
            elif self.is_wanted(topic):
                self.failures.append(explain_error(refusal).to_failure(topic, None))

    @cached_property
    def settings(self) -> ClusterSettings:
        brokers = () if self._config.is_topic_scope else self.metadata.brokers
        return read_settings(self._client, sorted(self.partition_counts), brokers)

    def settle_outputs(self) -> Offsets:
        """Returns the ends that the pipelines' outputs have now, after a short wait for the transactions below them.

        Without the coordinators' logs, only these ends show that a later open transaction hides no due output.
        """
        topics = {topic for entry in self._config.pipelines for topic in entry.output_topics}
        ends = self.list_offsets([key for key in self._partitions if key.topic in topics], LATEST)
        for _ in pace_attempts(_SETTLING_PAUSES_S):
            stable = self.list_offsets(ends, LATEST, read_committed=True)
            if all(offset >= ends[key] for key, offset in stable.items()):
                break
        return ends

    @property
    def may_be_redpanda(self) -> bool:
        """Whether holes may be the offsets that Redpanda skips. This suspicion must not switch off any check."""
        return is_redpanda(self.metadata.cluster_id) or TXN_TOPIC in self.absent_topics

    def plan(self) -> tuple[list[LogTask], Visit]:
        """Notes the ends and visits the cluster.

        The order makes the copy consistent. What a coordinator had completed has its markers in it, what a group had
        committed has its records in it, and what is open at the end of a log begins at or after the stable offset.
        """
        settings = self._config.cluster
        since_ms = self._config.selection.since_ms
        cuttable = [key for key in self._partitions if self._may_cut(key.topic)]
        stable = self.list_offsets(cuttable, LATEST, read_committed=True)
        ends = self._list_ends()
        unfetched = {
            TopicPartition(failure.topic, failure.partition)
            for failure in self.failures
            if failure.partition is not None
        }
        visit = visit_cluster(
            self._client,
            self._config.selection.topics,
            ends,
            unfetched,
            is_topic_scope=self._config.is_topic_scope,
        )
        log_starts = self.list_offsets(ends, EARLIEST)
        readable = (
            log_starts if settings.tiered_storage else self.list_offsets(ends, EARLIEST_LOCAL)
        )
        cuts: Offsets = {}
        if since_ms is not None:
            cuttable = [
                key
                for key in readable.keys() & cuttable
                # To look up a time before the local log, the broker would read tiered storage.
                if readable[key] <= log_starts[key]
                or self._begins_before(key, readable[key], ends[key], since_ms)
            ]
            cuts = self._find_cuts(cuttable, since_ms, stable, ends)
        planned_ms = time.time_ns() // 1_000_000
        plan_id = uuid.uuid4().hex
        tasks = [
            LogTask(
                partition=partition,
                broker=broker,
                log_start_offset=min(log_starts[key], ends[key]),
                readable_offset=min(max(log_starts[key], readable[key]), ends[key]),
                start_offset=min(max(log_starts[key], readable[key], cuts.get(key, 0)), ends[key]),
                noted_offset=ends[key],
                end_offset=ends[key],
                has_payloads=settings.payloads and key.topic not in INTERNAL_TOPICS,
                is_compared=settings.all_replicas and len(partition.in_sync_replicas) > 1,
                may_skip_offsets=self._may_skip_offsets(key.topic),
                may_be_compacted=self.settings.may_be_compacted(key.topic),
                planned_ms=planned_ms,
                plan_id=plan_id,
            )
            for key, partition in self._partitions.items()
            for broker in self._choose_brokers(partition)
        ]
        return tasks, visit

    def _list_ends(self) -> Offsets:
        """Asks for the transaction coordinators first, then for the group coordinators, and then for the data."""
        ends: Offsets = {}
        for topic in (TXN_TOPIC, OFFSETS_TOPIC):
            ends |= self.list_offsets(
                [key for key in self._partitions if key.topic == topic], LATEST
            )
        ends |= self.list_offsets(self._partitions.keys() - ends.keys(), LATEST)
        return ends

    def _find_cuts(
        self, keys: Iterable[TopicPartition], since_ms: int, stable: Offsets, ends: Offsets
    ) -> Offsets:
        """Returns where each log reaches a time, or an earlier offset if an open transaction needs that."""
        cuts: Offsets = {}
        for key, offset in self.list_offsets(keys, max(since_ms, 0)).items():
            cuts[key] = ends[key] if offset < 0 else offset
            if stable[key] < ends[key]:
                cuts[key] = min(cuts[key], stable[key] - CONTEXT_OFFSETS)
        return cuts

    def _choose_brokers(self, partition: PartitionInfo) -> list[int]:
        followers = partition.in_sync_replicas if self._config.cluster.all_replicas else ()
        return [
            broker
            for broker in partition.replicas
            if broker == partition.leader or broker in followers
        ]

    def list_offsets(
        self, keys: Iterable[TopicPartition], timestamp_ms: int, *, read_committed: bool = False
    ) -> Offsets:
        """Returns the offsets of those partitions whose leader answers in time. The others join `failures`."""
        offsets: Offsets = {}
        pending = self._partitions.keys() & keys
        errors: dict[TopicPartition, NotFetched] = {}
        pauses_s = repeat(fetch_batches.RETRY_PAUSE_S)
        for attempt in pace_attempts(pauses_s, fetch_batches.PATIENCE_S):
            if attempt:
                self._refresh(pending)
            for key, answer in self.ask_leaders(pending, timestamp_ms, read_committed).items():
                if isinstance(answer, int):
                    offsets[key] = answer
                elif answer.may_pass:
                    errors[key] = answer
                else:
                    self._leave_out(key, answer)
            pending = (pending - offsets.keys()) & self._partitions.keys()
            if not pending:
                break
        for key, error in errors.items():
            if key in pending:
                self._leave_out(key, error)
        return offsets

    def _leave_out(self, key: TopicPartition, error: NotFetched) -> None:
        self.failures.append(error.to_failure(*key))
        del self._partitions[key]

    def ask_leaders(
        self, keys: Iterable[TopicPartition], timestamp_ms: int, read_committed: bool = False
    ) -> dict[TopicPartition, int | NotFetched]:
        """Makes one attempt."""
        partitions = [self._partitions[key] for key in sorted(self._partitions.keys() & keys)]
        answers = fetch_batches.ask_leaders(
            self._client, partitions, timestamp_ms, read_committed=read_committed
        )
        for partition in partitions:
            answers.setdefault(partition.key, explain_error(NO_LEADER))
        return answers

    def estimate_bytes(self, logs: Sequence[LogCopy]) -> list[int] | None:
        """Returns how much each log has left to fetch, or None without the permission to ask for sizes."""
        sizes: dict[int, Offsets] = {}
        for broker in {log.task.broker for log in logs}:
            try:
                answer = self._client.read_log_sizes(broker)
            except Unreachable, UnsupportedRequest:
                return None
            if isinstance(answer, Refusal) or not answer:
                return None
            sizes[broker] = answer
        local_starts = self.ask_leaders(self._partitions, EARLIEST_LOCAL)
        estimates = []
        for log in logs:
            key = log.task.partition.key
            end = log.task.end_offset
            start = local_starts.get(key)
            on_disk = end - (start if isinstance(start, int) else log.task.readable_offset)
            size = sizes[log.task.broker].get(key, 0)
            estimates.append(size * (end - log.next_offset) // max(on_disk, 1))
        return estimates

    def is_wanted(self, topic: str) -> bool:
        return self._config.reads_topic(topic)

    def _may_skip_offsets(self, topic: str) -> bool:
        """In Kafka, a hole may be from a time when the topic was compacted."""
        return self.may_be_redpanda and not self.settings.may_be_compacted(topic)

    def _may_cut(self, topic: str) -> bool:
        """An old record of an internal topic may be the present state, and rules on records need all records."""
        return (
            self._config.selection.since_ms is not None
            and topic not in INTERNAL_TOPICS
            and not fits(topic, ",".join(self._config.gate.records.topics))
        )

    def _begins_before(self, key: TopicPartition, start: int, end: int, time_ms: int) -> bool:
        reader = BatchReader(self._client, self._config.cluster.max_bytes_per_second)
        with suppress(NotFetched):  # The fetch of the partition reports it.
            for piece in reader.read(self._partitions[key], start, end):
                return piece.batches[0].timestamp_ms < time_ms
        return False

    def _refresh(self, keys: Collection[TopicPartition]) -> None:
        with suppress(Unreachable):  # The next attempt reports it.
            current = self._client.read_metadata({key.topic for key in keys}).partitions
            for key in current.keys() & keys:
                if current[key].topic_id == self._partitions[key].topic_id:
                    self._partitions[key] = current[key]
