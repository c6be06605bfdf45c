"""Serves logs from memory in place of a `Client`, for histories that a test cannot wait for on real brokers."""

import base64
import uuid
from dataclasses import dataclass, field
from types import MappingProxyType
from unittest import mock

from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.fetch import batches as fetch_batches
from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.cluster.fetch import offsets as fetch_offsets
from pipeline.bronze.cluster.fetch import plan as fetch_plan
from pipeline.bronze.cluster.fetch.batches import split_batches
from pipeline.bronze.cluster.messages import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    Configs,
    EpochOffset,
    Fetched,
    Metadata,
    PartitionInfo,
    Refusal,
    TopicPartition,
    UnsupportedRequest,
)
from pipeline.settings.config import load
from pipeline.storage.files import read_bounded
from pipeline.wire.sidecars import txn_index
from pipeline.wire.sidecars.visit_file import Visit
from schemas.codes import INTERNAL_TOPICS, METADATA_TOPIC


@dataclass
class Log:
    """`batches` holds each batch's identity and bytes. `cleaned_end` outlasts the removal of the last ones.

    `indexes` has for each broker the producer id, first offset and marker offset of its aborted transactions. A broker
    without an index sends no list.
    """

    leader: int | None = 1
    topic_id: uuid.UUID | None = None
    start: int = 0
    local_start: int = 0
    stable: int | None = None
    batches: list = field(default_factory=list)
    cleaned_end: int = 0
    followers: tuple = ()
    preferred: int | None = None
    settings: dict = field(default_factory=dict)
    indexes: dict = field(default_factory=dict)

    @property
    def end(self):
        end = self.batches[-1][0].last_offset + 1 if self.batches else 0
        return max(end, self.start, self.cleaned_end)

    def append(self, data):
        start = 0
        for batch, end in split_batches(data):
            self.batches.append((batch, data[start:end]))
            start = end
        return self


class Served(dict):
    """Logs by topic and partition. The visit sees nothing, so the fetched batches alone decide."""

    connection = load_connection("never-dialled.invalid:1")
    cluster_id = "served"
    answer_bytes = 1 << 20
    hidden_topics = frozenset()
    visit_notes = ()
    transaction_version = 0
    may_miss_denied_topics = False
    broker_settings = MappingProxyType({})
    settings_refusal = None
    throttled_ms = 0

    def is_slow(self, key, offset):
        """A test replaces this to get empty answers, as after a slow read of tiered storage."""

    def before_fetch(self, key, offset):
        """A test replaces this to change the cluster in mid-fetch."""

    def fetch_into(self, root, **settings):
        config = load(None, {name.replace("__", "."): settings[name] for name in settings})
        visit = Visit(
            self.cluster_id,
            tuple(self.read_metadata().brokers),
            transaction_version=self.transaction_version,
            notes=self.visit_notes,
            may_miss_denied_topics=self.may_miss_denied_topics,
        )
        with (
            mock.patch.multiple(fetch, connect=lambda _: self, Client=lambda *_: self, QUIET_S=0),
            mock.patch.multiple(fetch_batches, PATIENCE_S=0.05, RETRY_PAUSE_S=0.01),
            mock.patch.object(fetch_plan, "visit_cluster", return_value=visit),
            mock.patch.object(fetch_offsets, "PAUSE_S", 0),
            mock.patch("os.fsync"),
        ):
            return fetch.fetch_cluster(config, str(root))

    def __enter__(self):
        return self

    def close(self, *_):
        pass

    __exit__ = close

    def read_metadata(self, topics=()):
        partitions = {
            TopicPartition(*key): PartitionInfo(
                *key, log.topic_id, log.leader, 0, replicas, replicas
            )
            for key, log in self.items()
            for replicas in [(log.leader, *log.followers)]
        }
        brokers = dict.fromkeys(
            {id_ for row in partitions.values() for id_ in row.replicas} - {None}
        )
        unknown = set(topics) - {topic for topic, _ in self}
        refusals = dict.fromkeys(unknown, Refusal("UNKNOWN_TOPIC_OR_PARTITION", True))
        for topic in unknown & self.hidden_topics:
            refusals[topic] = Refusal("TOPIC_AUTHORIZATION_FAILED", False)
        return Metadata(self.cluster_id, brokers, partitions, refusals)

    def describe_topic_configs(self, topics, keys):
        settings = {topic: log.settings for (topic, _), log in self.items()}
        return {topic: self.settings_refusal or Configs(settings[topic]) for topic in topics}

    def describe_broker_configs(self, broker, keys):
        return self.settings_refusal or Configs(self.broker_settings)

    def list_acl_patterns(self, resource):
        return Refusal("SECURITY_DISABLED", False)

    def fetch_group_offsets(self, broker, groups):
        raise UnsupportedRequest("these logs have no group coordinator")

    def read_log_sizes(self, broker):
        return {key: sum(len(data) for _, data in log.batches) for key, log in self.items()}

    def list_offsets(self, broker, partitions, time_ms, read_committed=False, any_replica=False):
        def find(log):
            end = log.stable if read_committed and log.stable is not None else log.end
            special = {LATEST: end, EARLIEST: log.start, EARLIEST_LOCAL: log.local_start}
            later = (batch.base_offset for batch, _ in log.batches if batch.timestamp_ms >= time_ms)
            return special.get(time_ms, next(later, -1))

        return {row.key: EpochOffset(find(self[row.key]), 0) for row in partitions}

    def fetch(self, broker, offsets, max_bytes, partition_max_bytes, read_committed=False):
        ((partition, offset),) = offsets.items()
        self.before_fetch(partition.key, offset)
        log = self[partition.key]
        if broker not in (log.leader, *log.followers):
            return {partition.key: Refusal("NOT_LEADER_OR_FOLLOWER", True)}
        if not log.start <= offset <= log.end:
            return {partition.key: Refusal("OFFSET_OUT_OF_RANGE", False)}
        if (preferred := log.preferred if broker == log.leader else None) or self.is_slow(
            partition.key, offset
        ):
            return {partition.key: Fetched(b"", log.start, log.end, log.end, preferred)}
        stable = log.end if log.stable is None else log.stable
        end = stable if read_committed else log.end
        rest = [data for batch, data in log.batches if offset <= batch.last_offset < end] or [b""]
        records = b"".join(rest)[: max(min(max_bytes, self.answer_bytes), len(rest[0]))]
        aborts = None
        if read_committed and broker in log.indexes:
            # A broker's offset index is sparse, so it also lists transactions that begin after the records.
            aborts = [
                (producer, first) for producer, first, last in log.indexes[broker] if last >= offset
            ]
        return {partition.key: Fetched(records, log.start, stable, log.end, None, aborts)}


def serve_disks(audit):
    """Serves the replayed replicas of a `harness.Audit`."""
    served = Served()
    served.cluster_id = audit.plan.cluster_id
    for log_dir in audit.plan.log_dirs:
        for key, high_watermark in log_dir.high_watermarks.items():
            if key[0] in INTERNAL_TOPICS:  # Recordings leave out empty partitions.
                served[key] = Log(None if high_watermark else log_dir.broker_id)
    for replica in audit.replicas:
        if not replica.is_replayed or replica.topic == METADATA_TOPIC:
            continue
        files = [file for file in audit.plan.files if file.replica_id == replica.replica_id]
        segments = sorted((file.base_offset, file.path) for file in files if file.kind == "log")
        log = served[replica.topic, replica.partition] = Log(replica.broker_id)
        log.local_start = segments[0][0]
        log.start = (
            log.local_start if replica.listed_start_offset is None else replica.listed_start_offset
        )
        if replica.topic_id:
            log.topic_id = uuid.UUID(bytes=base64.urlsafe_b64decode(replica.topic_id + "=="))
        for _, path in segments:
            log.append(read_bounded(path))
        indexes = (read_bounded(file.path) for file in files if file.kind == "txnindex")
        log.indexes[replica.broker_id] = [
            (entry.producer_id, entry.first_offset, entry.last_offset)
            for data in indexes
            for entry in txn_index.read(data)[0]
        ]
        opened = [
            row for row in audit.runs if row["is_open"] and row["replica_id"] == replica.replica_id
        ]
        log.stable = min((row["first_offset"] or 0 for row in opened), default=None)
    return served
