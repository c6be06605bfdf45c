"""Queries and changes a live cluster, through the admin API and Kafka's own tools."""

import re
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from kafka import KafkaAdminClient, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType
from kafka.protocol.admin import ElectionType
from kafka.protocol.consumer.offsets import IsolationLevel, OffsetSpec

from tests.lab.blocked import run_blocked
from tests.lab.broker import Cluster
from tests.lab.program import run_tool

_MAIN_CLASSES = {
    "kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-consumer-groups.sh": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-features.sh": "org.apache.kafka.tools.FeatureCommand",
    "kafka-streams-groups.sh": "org.apache.kafka.tools.streams.StreamsGroupCommand",
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "kafka-transactions.sh": "org.apache.kafka.tools.TransactionsCommand",
}
_COMMAND = re.compile(r"(?:kafka-[a-z-]+|\./spark-submit)\.sh .*?(?=;| \(|\)|\. |\.?$)")


def find_commands(advice: str) -> list[str]:
    """Returns the commands in the advice of a finding, exactly as they are printed."""
    return _COMMAND.findall(advice)


class Hanging(NamedTuple):
    """A row of `kafka-transactions find-hanging`."""

    topic: str
    partition: int
    producer_id: int
    producer_epoch: int
    start_offset: int


class Ends(NamedTuple):
    """How far consumers can read a partition."""

    read_committed: int
    read_uncommitted: int


class Starts(NamedTuple):
    """The log start offset, and the first offset on the leader's own disk (KIP-405)."""

    log: int
    local_log: int


class Questions:
    """An admin's connection to a running cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._admin = KafkaAdminClient(bootstrap_servers=cluster.bootstrap)

    def close(self) -> None:
        self._admin.close()

    def create(self, topic: str, partitions: int = 2, **settings: str) -> None:
        """Makes a topic, on all brokers."""
        named = {name.replace("_", "."): value for name, value in settings.items()}
        options = {
            "num_partitions": partitions,
            "replication_factor": len(self._cluster.brokers),
            "configs": named,
        }
        self._admin.create_topics({topic: options}, wait_for_metadata=True)

    def create_placed(self, topic: str, nodes: Sequence[int]) -> None:
        """Makes a topic with a partition of one replica on each of these brokers."""
        options = {"assignments": {at: [node] for at, node in enumerate(nodes)},
                   "configs": {"min.insync.replicas": "1"}}  # fmt: skip
        self._admin.create_topics({topic: options}, wait_for_metadata=True)

    def create_replicated(self, topic: str, nodes: Sequence[int]) -> None:
        """Makes a topic with one partition on these brokers, each of which may be its only replica in sync."""
        options = {"assignments": {0: list(nodes)}, "configs": {"min.insync.replicas": "1"}}
        self._admin.create_topics({topic: options}, wait_for_metadata=True)

    def elect_unclean(self, topics: Sequence[str]) -> None:
        """Asks for an unclean election in partition 0 of each topic. It has no effect while no replica is up."""
        partitions = {topic: [0] for topic in topics}
        self._admin.elect_leaders(ElectionType.UNCLEAN, partitions, raise_errors=False)

    def configure(self, **settings: str) -> None:
        """Sets dynamic settings of all brokers, including settings that they do not list."""
        named = {name.replace("_", "."): value for name, value in settings.items()}
        nodes = [str(broker.node) for broker in self._cluster.brokers]
        self._admin.alter_configs(
            [ConfigResource(ConfigResourceType.BROKER, node, named) for node in nodes],
            raise_on_unknown=False,
        )

    def configure_topic(self, topic: str, **settings: str) -> None:
        """Sets the settings of a topic, an internal one too."""
        named = {name.replace("_", "."): value for name, value in settings.items()}
        self._admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, named)])

    def delete(self, topic: str) -> None:
        self._admin.delete_topics([topic])

    def move_to_disks(self, disks: Mapping[tuple[str, int], Path], node: int) -> None:
        """Moves replicas of a broker to other log directories (AlterReplicaLogDirs, KIP-113)."""
        asked = {(*place, node): str(disk) for place, disk in disks.items()}
        self._admin.alter_replica_log_dirs(asked)

    def reassign(self, replicas: Mapping[tuple[str, int], list[int] | None]) -> list[str | None]:
        """Reassigns partitions (KIP-455), and returns the error of each, or None. The target None cancels a move."""
        asked = {TopicPartition(*place): nodes for place, nodes in replicas.items()}
        response = self._admin.alter_partition_reassignments(asked)
        return [None if error is None else error.__name__ for error in response.values()]

    def list_reassignments(self) -> set[tuple[str, int]]:
        """Returns the partitions whose replicas are moving."""
        return {
            (place.topic, place.partition) for place in self._admin.list_partition_reassignments()
        }

    def delete_group(self, group: str) -> None:
        """DeleteGroups."""
        self._admin.delete_groups([group])

    def delete_offset(self, group: str, topic: str, partition: int) -> None:
        """OffsetDelete."""
        self._admin.delete_group_offsets(group, [TopicPartition(topic, partition)])

    def delete_records(self, topic: str, partition: int) -> None:
        """DeleteRecords up to the high watermark."""
        self._admin.delete_records({TopicPartition(topic, partition): -1})

    def grow(self, topic: str, partitions: int) -> None:
        """Gives a topic more partitions."""
        self._admin.create_partitions({topic: partitions})

    def fetch_ends(self, topic: str, partition: int) -> Ends:
        """Returns the last stable offset and high watermark."""
        place = TopicPartition(topic, partition)
        offsets = [
            self._admin.list_partition_offsets({place: OffsetSpec.LATEST}, isolation_level=level)
            for level in (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED)
        ]
        return Ends(*(answer[place].offset for answer in offsets))

    def fetch_starts(self, topic: str, partition: int) -> Starts:
        place = TopicPartition(topic, partition)
        specs = (OffsetSpec.EARLIEST, OffsetSpec.EARLIEST_LOCAL)
        offsets = [
            self._admin.list_partition_offsets({place: spec})[place].offset for spec in specs
        ]
        return Starts(*offsets)

    def fetch_open_transactions(self, topic: str, partition: int) -> set[tuple[int, int]]:
        """Returns the producer id and first offset of each, as the partition's leader holds them."""
        place = TopicPartition(topic, partition)
        producers = self._admin.describe_producers([place])[place].active_producers
        return {
            (producer.producer_id, producer.current_transaction_start_offset)
            for producer in producers
            if producer.current_transaction_start_offset >= 0
        }

    def count_producers(self, topic: str, partition: int) -> int:
        """Counts the producers that the partition's leader remembers."""
        place = TopicPartition(topic, partition)
        return len(self._admin.describe_producers([place])[place].active_producers)

    def fetch_state(self, transactional_id: str) -> str:
        """Returns the id's state at its coordinator, such as Ongoing or CompleteAbort."""
        response = self._admin.describe_transactions([transactional_id])[transactional_id]
        return str(response.state.value)

    def fetch_offsets(self, group: str) -> dict[tuple[str, int], int]:
        """Returns what a group has committed."""
        response = self._admin.list_group_offsets({group: None})[group]
        return {(place.topic, place.partition): commit.offset for place, commit in response.items()}

    def find_hanging(self) -> set[Hanging]:
        """`kafka-transactions find-hanging` on each broker, whatever the age."""
        hanging = set()
        for broker in self._cluster.brokers:
            table = self.run_line(
                "kafka-transactions.sh --bootstrap-server <host:port> find-hanging "
                f"--broker-id {broker.node} --max-transaction-timeout 0"
            )
            for line in table.splitlines()[1:]:
                topic, partition, producer_id, epoch, _, start, *_ = line.split()
                hanging.add(
                    Hanging(topic, int(partition), int(producer_id), int(epoch), int(start))
                )
        return hanging

    def abort(self, topic: str, partition: int, start_offset: int) -> None:
        self.run_line(
            "kafka-transactions.sh --bootstrap-server <host:port> abort "
            f"--topic {topic} --partition {partition} --start-offset {start_offset}"
        )

    def run_line(self, line: str, jars: Path | None = None) -> str:
        """Runs a line as an operator would paste it, with the cluster's own tools unless `jars` has others."""
        script, *arguments = shlex.split(line.replace("<host:port>", self._cluster.bootstrap))
        if arguments[0] == "blocked":
            return run_blocked(*arguments[1:]).out
        assert arguments[:2] == ["--bootstrap-server", self._cluster.bootstrap], line
        return run_tool(jars or self._cluster.jars, _MAIN_CLASSES[script], arguments)
