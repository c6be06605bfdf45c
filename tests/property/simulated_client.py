"""Answers for an `AgedCluster` in place of a `Client`, and runs the jobs `fetch` and `blocked` against it."""

import base64
import io
import json
import threading
import time
import uuid
from collections import Counter
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest import mock

from jobs import blocked
from jobs import fetch as fetch_job
from pipeline.bronze.cluster.connection import Address, load_connection
from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.cluster.messages import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    AclPattern,
    ActiveProducer,
    Configs,
    EpochOffset,
    Fetched,
    Metadata,
    PartitionInfo,
    Refusal,
    Resource,
    TopicPartition,
    Transaction,
)
from pipeline.settings.config import load
from pipeline.wire.log_dir import partition_for
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from tests.property.aged_cluster import DENIED, DENIED_SECRETLY, NOT_ALLOWED, AgedCluster
from tests.property.broker_model import PARTITIONS
from tests.support import log_layout

_ADDRESS = "never-dialled.invalid:1"
_STATES = ("Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort")
_FORBIDDEN = Refusal("TOPIC_AUTHORIZATION_FAILED", is_retriable=False)
_UNKNOWN = Refusal("UNKNOWN_TOPIC_OR_PARTITION", is_retriable=True)
_NOT_LEADER = Refusal("NOT_LEADER_OR_FOLLOWER", is_retriable=True)


class SimulatedClient:
    """One job's view of a cluster in which nothing moves. A stale replica is out of sync, but it answers."""

    connection = load_connection(_ADDRESS)
    throttled_ms = 0

    def __init__(self, cluster: AgedCluster) -> None:
        self._cluster, self._life = cluster, cluster.life
        self._answer_bytes = (300, 1_000, 1 << 20)[cluster.seed % 3]
        self._empty_counts: Counter[TopicPartition] = Counter()
        self._sent: set[tuple[TopicPartition, int]] = set()

    # -- the jobs -----------------------------------------------------------------------------

    def run_fetch(self, root: Path) -> int:
        """Returns the exit code. The model has no memory of the group coordinators, so they are not asked."""
        config = self._configure({"output": str(root)})
        with (
            self._stand_in(fetch),
            mock.patch("os.fsync"),
            mock.patch.object(fetch.ServedOffsets, "ask_before_reading"),
        ):
            return fetch_job.run(config, "json", wait_s=0)

    def run_blocked(self, *, read_markers: bool) -> dict:
        """Returns the JSON answer."""
        config = self._configure({"cluster.read_markers": read_markers})
        with self._stand_in(blocked) as output:
            exit_code = blocked.run(config, "json")
        answer = json.loads(output.getvalue())
        assert answer["exit_code"] == exit_code
        return answer

    def list_short_logs(self) -> list[TopicPartition]:
        """Returns the visible partitions of which some batch was never sent."""
        return [
            name
            for name in self._life.partitions
            if not self._is_hidden(name[0])
            and any(
                (name, row[0]) not in self._sent for row in self._cluster.get_leader(name).batches
            )
        ]

    def _configure(self, settings: dict):
        common = {"cluster.bootstrap_server": _ADDRESS, "now_ms": self._life.now}
        return load(None, common | settings)

    @contextmanager
    def _stand_in(self, module):
        """A pause takes no time. It only moves the monotonic clock of its thread."""
        slept, monotonic, now_ms = threading.local(), time.monotonic, self._life.now

        def sleep(seconds: float) -> None:
            slept.seconds = getattr(slept, "seconds", 0) + seconds

        clock = {
            "sleep": sleep,
            "monotonic": lambda: monotonic() + getattr(slept, "seconds", 0),
            "time_ns": lambda: now_ms * 1_000_000,
        }
        with (
            mock.patch.object(module, "Client", return_value=self),
            mock.patch.multiple(time, **clock),
            redirect_stderr(io.StringIO()),
            redirect_stdout(io.StringIO()) as output,
        ):
            yield output

    # -- the requests -------------------------------------------------------------------------

    def __enter__(self):
        return self

    def close(self, *_) -> None:
        """There is no connection to close."""

    __exit__ = close

    def read_metadata(self, topics=None):
        existing = {topic for topic, _ in self._life.partitions}
        named = existing if topics is None else set(topics)
        refusals = {
            topic: _FORBIDDEN if self._is_hidden(topic) else _UNKNOWN
            for topic in named
            if self._is_hidden(topic) or topic not in existing
        }
        partitions = {
            TopicPartition(*name): self._describe_partition(name)
            for name in sorted(self._life.partitions)
            if name[0] in named - refusals.keys()
        }
        brokers = dict.fromkeys(
            range(1, self._life.brokers + 1), Address("never-dialled.invalid", 1)
        )
        cluster_id = log_layout.topic_id("model")
        return Metadata(cluster_id, brokers, partitions, {} if topics is None else refusals)

    def read_features(self):
        return {"transaction.version": self._life.version}

    def list_offsets(
        self, broker, partitions, timestamp_ms, *, read_committed=False, any_replica=False
    ):
        def find(partition, log):
            if broker != partition.leader and not any_replica:
                return _NOT_LEADER
            end = log.stable_offset if read_committed else log.end
            special = {LATEST: end, EARLIEST: log.start, EARLIEST_LOCAL: log.start}
            assert timestamp_ms >= 0 or timestamp_ms in special
            times = ((row[0], row[1].time_ms) for row in log.batches if not row[1].is_emptied)
            later = (offset for offset, time_ms in times if time_ms >= timestamp_ms)
            return EpochOffset(special.get(timestamp_ms, next(later, -1)), 0)

        return self._ask_replicas(broker, partitions, find)

    def fetch(
        self,
        broker,
        offsets,
        *,
        max_bytes=1 << 20,
        partition_max_bytes=1 << 20,
        read_committed=False,
    ):
        def read(partition, log):
            if not log.start <= offsets[partition] <= log.end:
                return Refusal("OFFSET_OUT_OF_RANGE", is_retriable=False)
            size = min(max_bytes, partition_max_bytes, self._answer_bytes)
            offset = offsets[partition]
            end = log.stable_offset if read_committed else log.end
            records = self._read_log(partition.key, log, offset, end, size)
            aborts = log.list_aborts(offset) if read_committed else None
            return Fetched(records, log.start, log.stable_offset, log.end, None, aborts)

        return self._ask_replicas(broker, offsets, read)

    def describe_producers(self, broker, partitions):
        def describe(_, log):
            return [
                ActiveProducer(producer_id, epoch, first_offset, time_ms, coordinator_epoch)
                for producer_id, epoch, *_, time_ms, coordinator_epoch, first_offset in log.open_producers
            ]

        return self._ask_replicas(broker, partitions, describe)

    def list_transactions(self, broker, *, producer_ids=(), states=()):
        producer_ids, states = set(producer_ids), set(states)
        return [
            name
            for name, txn in self._life.transactions.items()
            if txn.home.leader == broker
            and (not producer_ids or txn.producer_id in producer_ids)
            and (not states or _STATES[txn.state] in states)
        ]

    def describe_transactions(self, broker, transactional_ids):
        def describe(name):
            if self._life.partitions[TXN_TOPIC, partition_for(name, PARTITIONS)].leader != broker:
                return Refusal("NOT_COORDINATOR", is_retriable=True)
            if (txn := self._life.transactions.get(name)) is None:
                return Refusal("TRANSACTIONAL_ID_NOT_FOUND", is_retriable=False)
            visible = (
                TopicPartition(*key) for key in txn.partitions if not self._is_hidden(key[0])
            )
            return Transaction(
                transactional_id=name,
                producer_id=txn.producer_id,
                producer_epoch=txn.epoch,
                state=_STATES[txn.state],
                start_ms=txn.start_ms,
                timeout_ms=txn.timeout_ms,
                partitions=tuple(visible),
            )

        return {name: describe(name) for name in transactional_ids}

    def list_groups(self, broker):
        return [f"group-{owner}" for owner in self._life.story] if broker == 1 else []

    def fetch_group_offsets(self, broker, groups):
        """The model has no memory of the group coordinator."""
        return {group: {} for group in groups}

    def list_acl_patterns(self, resource):
        cluster = self._cluster
        if cluster.hidden_by == DENIED_SECRETLY:
            return Refusal("CLUSTER_AUTHORIZATION_FAILED", is_retriable=False)
        is_denied = resource is Resource.TOPIC and cluster.hidden_by == DENIED
        return [AclPattern(cluster.hidden_topic, is_prefix=False)] if is_denied else []

    def describe_topic_configs(self, topics, keys):
        def describe(topic):
            is_compacted = topic in self._cluster.compacted_topics
            settings = {
                "cleanup.policy": "compact" if is_compacted else "delete",
                "delete.retention.ms": "100" if self._cluster.purges else "86400000",
                "message.timestamp.type": "CreateTime",
                "min.insync.replicas": "1",
                "remote.storage.enable": "false",
                "unclean.leader.election.enable": "false",
            }
            return Configs({key: settings[key] for key in keys if key in settings})

        refusals = self.read_metadata(topics).refused_topics
        return {topic: refusals.get(topic) or describe(topic) for topic in topics}

    def describe_broker_configs(self, broker, keys):
        settings = {"transaction.partition.verification.enable": "false"}
        return Configs({key: settings[key] for key in keys if key in settings})

    def read_log_sizes(self, broker):
        return {
            TopicPartition(*name): sum(len(data) for *_, data in log.batches)
            for (holder, name), log in self._cluster.replicas.items()
            if holder == broker
        }

    def _is_hidden(self, topic: str) -> bool:
        """Without a rule that allows all topics, names that do not exist are refused too."""
        cluster = self._cluster
        is_foreign = topic not in INTERNAL_TOPICS and (topic, 0) not in self._life.partitions
        return topic == cluster.hidden_topic or (is_foreign and cluster.hidden_by == NOT_ALLOWED)

    def _describe_partition(self, name) -> PartitionInfo:
        partition, logs, now_ms = (
            self._life.partitions[name],
            self._cluster.replicas,
            self._life.now,
        )
        topic_id = uuid.UUID(bytes=base64.urlsafe_b64decode(log_layout.topic_id(name[0]) + "=="))
        replicas = tuple(partition.replicas)
        in_sync = tuple(node for node in replicas if logs[node, name].in_sync_until_ms == now_ms)
        return PartitionInfo(*name, topic_id, partition.leader, 0, replicas, in_sync)

    def _ask_replicas(self, broker, partitions, answer):
        def ask(partition):
            if self._is_hidden(partition.topic):
                return _FORBIDDEN
            log = self._cluster.replicas.get((broker, partition.key))
            return _NOT_LEADER if log is None else answer(partition, log)

        return {partition.key: ask(partition) for partition in partitions}

    def _read_log(self, name, log, offset: int, end: int, size: int) -> bytes:
        """The first batch is whole, and the last one may be cut. An answer ends where the empty answers begin."""
        rows = [row for row in log.batches if row[0] + row[1].count > offset and row[0] < end]
        slow_offset, count = self._cluster.empty_answers.get(name, (0, 0))
        if self._empty_counts[name] < count:
            rows = [row for row in rows if row[0] < slow_offset]
            self._empty_counts[name] += not rows
        records = b""
        for base_offset, _, data in rows:
            if records and len(records) + len(data) > size:
                return (records + data)[: max(size, len(records))]
            records += data
            self._sent.add((name, base_offset))
        return records
