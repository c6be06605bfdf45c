"""What the controllers decided, and when: topics, leaders, in-sync replicas, brokers, producer ids and settings.

Every `offset` is one of `__cluster_metadata`, and every time is of a controller's clock. What comes from a snapshot
`is_snapshot`: it held at that offset and time, and began at an unknown time before.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import NamedTuple

from pipeline.model.grouping import group_rows
from pipeline.wire.internal_topics.metadata_records import Brokers

CLEAN, ELIGIBLE, LAST_LEADER, UNCLEAN = "clean", "eligible", "last_leader", "unclean"
"""A new leader was in the ISR, was an eligible leader replica (KIP-966), was the last leader, or was none of these."""


class Topic(NamedTuple):
    offset: int
    timestamp_ms: int
    is_snapshot: bool
    topic: str
    topic_id: str
    partition_count: int = 0
    deleted_ms: int | None = None


class PartitionState(NamedTuple):
    """A partition from one record until the next.

    Attributes:
        leader: None while the partition is offline.
        elr: The eligible leader replicas: outside the ISR, but with all records below the high watermark.
        is_recovering: The leader has not yet confirmed that it took over after an election outside the ISR (KIP-704).
        election: How this record chose a new leader, or None if it chose none.
        previous_leader: The last broker that led before this record.
    """

    offset: int
    timestamp_ms: int
    is_snapshot: bool
    topic: str
    topic_id: str
    partition: int
    leader: int | None
    leader_epoch: int
    replicas: Brokers
    isr: Brokers
    elr: Brokers = ()
    is_recovering: bool = False
    election: str | None = None
    previous_leader: int | None = None


class BrokerState(NamedTuple):
    offset: int
    timestamp_ms: int
    is_snapshot: bool
    broker_id: int
    broker_epoch: int
    change: str
    is_fenced: bool


class ProducerIdBlock(NamedTuple):
    """Ids that a broker may give to producers. Without a broker: all ids of the time before a snapshot or migration."""

    offset: int
    timestamp_ms: int
    is_snapshot: bool
    broker_id: int | None
    first_producer_id: int
    last_producer_id: int


class Setting(NamedTuple):
    """A change of a topic's or a broker's setting, or with neither of the default. Without a value it was removed."""

    offset: int
    timestamp_ms: int
    is_snapshot: bool
    topic: str | None
    broker_id: int | None
    name: str
    value: str | None


@dataclass(frozen=True)
class ClusterHistory:
    """The history of one copy. Each list is in the order of the log.

    Attributes:
        read_until_ms: The time of the last record that was read. The log may be older than other files of the copy, so
            it says nothing about any later time.
        complete_since_ms: Every change after this time is known. It is 0 if the log is there from its first record.
    """

    read_until_ms: int = 0
    complete_since_ms: int = 0
    topics: list[Topic] = field(default_factory=list)
    partitions: list[PartitionState] = field(default_factory=list)
    brokers: list[BrokerState] = field(default_factory=list)
    producer_id_blocks: list[ProducerIdBlock] = field(default_factory=list)
    settings: list[Setting] = field(default_factory=list)

    @cached_property
    def live_topics(self) -> dict[str, Topic]:
        """The topics that exist at the end of the log, by name."""
        return {topic.topic: topic for topic in self.topics if topic.deleted_ms is None}

    @cached_property
    def _states(self) -> dict[tuple[str, int], list[PartitionState]]:
        return group_rows(self.partitions, lambda state: (state.topic_id, state.partition))

    def count_partitions(self, topic: str) -> int | None:
        """Returns the number of partitions at the end of the log, or None if it knows no such topic."""
        live = self.live_topics.get(topic)
        return None if live is None else live.partition_count or None

    def list_states(
        self, topic: str, partition: int, topic_id: str | None = None
    ) -> list[PartitionState]:
        """Returns the states of a partition, oldest first. Without an id, the topic is the one that exists last."""
        if topic_id is None and topic in self.live_topics:
            topic_id = self.live_topics[topic].topic_id
        return self._states.get((topic_id or "", partition), [])

    def list_last_states(self) -> list[PartitionState]:
        """Returns all partitions that exist at the end of the log."""
        live = {topic.topic_id for topic in self.live_topics.values()}
        return [states[-1] for (topic_id, _), states in self._states.items() if topic_id in live]

    def resolve_setting(self, name: str) -> dict[str, str]:
        """Returns the last value of a setting by topic id. The log knows nothing of `server.properties`."""
        values = {
            (row.topic, row.broker_id): row.value for row in self.settings if row.name == name
        }
        default = values.get((None, None))
        if any(
            topic is None and value not in (None, default) for (topic, _), value in values.items()
        ):
            default = None  # It depends on the broker.
        return {
            topic.topic_id: value
            for topic in self.live_topics.values()
            if (value := values.get((topic.topic, None)) or default)
        }

    def rename_topics(self, rename: Callable[[str], str]) -> ClusterHistory:
        return replace(
            self,
            topics=[topic._replace(topic=rename(topic.topic)) for topic in self.topics],
            partitions=[state._replace(topic=rename(state.topic)) for state in self.partitions],
            settings=[row._replace(topic=row.topic and rename(row.topic)) for row in self.settings],
        )
