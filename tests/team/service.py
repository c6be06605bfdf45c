"""A shared cluster in memory, which answers a team as Kafka, Confluent Cloud or Redpanda would."""

import struct
import uuid
from contextlib import contextmanager
from types import SimpleNamespace
from unittest import mock

from jobs import blocked
from pipeline.bronze.cluster import positions, topic_scope
from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.cluster.fetch import plan
from pipeline.bronze.cluster.messages import ActiveProducer, Refusal, TopicPartition, Transaction
from pipeline.bronze.cluster.visit import cluster as visit
from pipeline.model import attempts
from pipeline.settings.config import load
from pipeline.wire.log_dir import partition_for
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.fetch.coordinator import UNSTABLE
from tests.fetch.served import Log, Served
from tests.support import builders

ORDERS = TopicPartition("shop-orders", 0)
MINUTE_MS = 60_000
DENIED_GROUP = Refusal("GROUP_AUTHORIZATION_FAILED", False)


class SharedKafka(Served):
    """The team sees no internal topic and no transactional id. Waiting only moves `now_ms`."""

    hidden_topics = frozenset({OFFSETS_TOPIC, TXN_TOPIC, "warehouse"})
    settings_refusal = Refusal("TOPIC_AUTHORIZATION_FAILED", False)
    skipped_offsets = 0

    def __init__(self):
        super().__init__()
        self.now_ms = 1_790_000_000_000
        self.groups = {}
        self.open_transactions = {}
        self.write(ORDERS.topic, range(10))

    def write(self, topic, ids, *, is_open=False, ahead_ms=0):
        """Writes one transaction, each time with a new producer."""
        new_log = Log(topic_id=uuid.uuid4(), settings={"cleanup.policy": "delete"})
        log = self.setdefault((topic, 0), new_log)
        offset = log.end + self.skipped_offsets
        producer = {"producer_id": offset, "producer_epoch": 0}
        records = [builders.Rec(b"%d" % number, b"value") for number in ids]
        log.append(
            builders.batch(
                offset,
                records,
                base_sequence=0,
                transactional=True,
                timestamp_ms=self.now_ms + ahead_ms,
                **producer,
            )
        )
        if is_open:
            log.stable = offset
            self.open_transactions[topic] = [
                ActiveProducer(offset, 0, offset - self.skipped_offsets, self.now_ms, -1)
            ]
        else:
            log.append(builders.marker(log.end, timestamp_ms=self.now_ms, **producer))

    def relay(self, group, ids):
        """Writes some orders to the topic that is named like the group, and commits all."""
        self.write(group, ids)
        self.groups[group] = {ORDERS: self[ORDERS].end}

    def wait(self, seconds):
        self.now_ms += round(seconds * 1000)

    @contextmanager
    def serve(self):
        clock = SimpleNamespace(
            time_ns=lambda: self.now_ms * 1_000_000,
            monotonic=lambda: self.now_ms / 1000,
            sleep=lambda seconds: self.wait(seconds),
        )
        with (
            mock.patch.multiple(fetch, connect=lambda _: self, Client=lambda *_: self, time=clock),
            mock.patch.object(blocked, "Client", return_value=self),
            mock.patch.object(attempts, "time", clock),
            mock.patch.object(plan, "time", clock),
            mock.patch.object(positions, "time", clock),
            mock.patch.object(topic_scope, "time", clock),
            mock.patch.object(visit, "time", clock),
        ):
            yield

    def fetch_into(self, root, **settings):
        defaults = {"audit_scope": "topics", "cluster.payloads": True}
        with self.serve():
            return fetch.fetch_cluster(load(None, defaults | settings), str(root))

    def read_metadata(self, topics=None):
        metadata = super().read_metadata(topics or ())
        named = {
            key: row
            for key, row in metadata.partitions.items()
            if topics is None or key.topic in topics
        }
        return metadata._replace(partitions=named)

    def read_features(self):
        return {}

    def list_acl_patterns(self, resource):
        return Refusal("CLUSTER_AUTHORIZATION_FAILED", False)

    def list_offsets(self, broker, partitions, timestamp_ms, **options):
        return super().list_offsets(broker, partitions, timestamp_ms, **options)

    def describe_producers(self, broker, partitions):
        return {row.key: self.open_transactions.get(row.topic, []) for row in partitions}

    def list_transactions(self, broker, producer_ids):
        return []

    def describe_transactions(self, broker, ids):
        return dict.fromkeys(ids, Refusal("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", False))

    def list_groups(self, broker):
        return [group for group, answer in self.groups.items() if answer != DENIED_GROUP]

    def fetch_group_offsets(self, broker, groups):
        self.now_ms += 1
        return {group: self.groups.get(group, {}) for group in groups}


class ConfluentCloud(SharedKafka):
    """The internal topics do not seem to exist."""

    hidden_topics = frozenset()


class Redpanda(SharedKafka):
    """Follows Redpanda's source. The user may see everything, as in a test.

    Each transaction uses an offset that no consumer gets. There is no `__transaction_state`. `__consumer_offsets` is
    served, but a group lies in another partition than in Kafka, its members begin with a version, its committed offsets
    are in plain batches, and its pending ones are not served. A coordinator lists only data partitions.

    Attributes:
        describes_groups: Releases before 2025 refuse DescribeProducers for `__consumer_offsets`.
        owners: What the coordinator knows, by transactional id.
    """

    cluster_id = "redpanda.shared"
    hidden_topics = frozenset()
    settings_refusal = None
    skipped_offsets = 1
    describes_groups = True
    _GROUP_PARTITIONS = 3

    def __init__(self):
        super().__init__()
        self.owners = {}
        self._pending = {}
        for number in range(self._GROUP_PARTITIONS):
            self[OFFSETS_TOPIC, number] = Log(settings={"cleanup.policy": "compact"})

    def relay(self, group, ids):
        super().relay(group, ids)
        log = self[self._locate(group)]
        commit = builders.Rec(
            builders.offset_key(group, *ORDERS), builders.offset_value(self[ORDERS].end)
        )
        log.append(builders.batch(log.end, [self._make_group_record(group)]))
        log.append(builders.batch(log.end + 2, [commit]))

    def begin_relay(self, group, ids):
        """Leaves a healthy transaction open, which has written its output and sent its offsets."""
        self.write(group, ids, is_open=True)
        (producer,) = self.open_transactions[group]
        home = self._locate(group)
        self._pending[home] = [producer._replace(first_offset=self[home].end)]
        self.groups[group] = {ORDERS: UNSTABLE}
        self.owners[group] = Transaction(
            transactional_id=group,
            state="Ongoing",
            producer_id=producer.producer_id,
            producer_epoch=0,
            start_ms=self.now_ms,
            timeout_ms=MINUTE_MS,
            partitions=(TopicPartition(group, 0),),
        )

    def _locate(self, group):
        number = partition_for(group, self._GROUP_PARTITIONS) + 1
        return TopicPartition(OFFSETS_TOPIC, number % self._GROUP_PARTITIONS)

    def _make_group_record(self, group):
        text = builders.string
        member = (
            struct.pack(">h", 3) + text("member-1") + b"\xff\xff" + text("client") + text("host")
        )
        member += struct.pack(">iiii", 300_000, 45_000, 0, 0)
        value = struct.pack(">h", 3) + text("consumer") + struct.pack(">i", 1) + text("range")
        value += text("member-1") + struct.pack(">qi", self.now_ms, 1) + member
        return builders.Rec(builders.group_key(group), value)

    def list_acl_patterns(self, resource):
        return []

    def describe_producers(self, broker, partitions):
        answers = super().describe_producers(broker, partitions)
        refusal = None if self.describes_groups else Refusal("UNKNOWN_SERVER_ERROR", True)
        for key in answers:
            if key.topic == OFFSETS_TOPIC:
                answers[key] = refusal or self._pending.get(key, [])
        return answers

    def list_transactions(self, broker, producer_ids):
        return [name for name, owner in self.owners.items() if owner.producer_id in producer_ids]

    def describe_transactions(self, broker, ids):
        unknown = Refusal("TRANSACTIONAL_ID_NOT_FOUND", False)
        return {name: self.owners.get(name, unknown) for name in ids}


def declare_relay(group, **settings):
    return {"group": group, "outputs": group, "by": "key", "outputs_per_input": 1, **settings}
