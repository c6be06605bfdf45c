"""What is asked of brokers and what they answer, as plain values that can be pickled."""

import base64
from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple
from uuid import UUID

from pipeline.bronze.cluster.connection import Address
from pipeline.model.errors import AuditError, UsageError

LATEST = -1
EARLIEST = -2
EARLIEST_LOCAL = -4
"""The special times of ListOffsets."""


class Unreachable(AuditError):
    """A broker cannot be reached, or its connection broke. Another attempt may succeed."""


class LoginFailed(UsageError):
    """TLS or SASL failed. Another attempt with the same settings will fail too."""


class UnsupportedRequest(UsageError):
    """A broker is too old for a request, or a service does not offer it."""


class Resource(Enum):
    """A type of resource in ACLs."""

    TOPIC = 2
    TRANSACTIONAL_ID = 5


class AclPattern(NamedTuple):
    """The names that an ACL applies to. The wildcard resource `*` is the empty prefix."""

    name: str
    is_prefix: bool

    def __str__(self) -> str:
        return f"{self.name}*" if self.is_prefix else self.name


ALL_NAMES = AclPattern("", is_prefix=True)


class Refusal(NamedTuple):
    """An error code in an answer, such as TOPIC_AUTHORIZATION_FAILED."""

    name: str
    is_retriable: bool

    @property
    def is_missing_right(self) -> bool:
        return self.name.endswith("AUTHORIZATION_FAILED")


class ListedGroup(NamedTuple):
    """`state` is empty before version 4 of ListGroups."""

    protocol_type: str
    state: str


class Configs(NamedTuple):
    """The settings that are in effect for a topic or a broker.

    Attributes:
        inherited: The names whose value comes from the broker or is a default. None if the cluster does not say.
    """

    values: dict[str, str]
    inherited: frozenset[str] | None = None


class TopicPartition(NamedTuple):
    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


class PartitionInfo(NamedTuple):
    """A partition as Metadata shows it. Requests carry its leader epoch, so a former leader refuses them."""

    topic: str
    partition: int
    topic_id: UUID | None
    leader: int | None
    leader_epoch: int
    replicas: tuple[int, ...]
    in_sync_replicas: tuple[int, ...]

    @property
    def key(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)

    def format_topic_id(self) -> str | None:
        """Returns the topic id as Kafka prints it."""
        uuid = self.topic_id
        return base64.urlsafe_b64encode(uuid.bytes).decode().rstrip("=") if uuid else None


class Metadata(NamedTuple):
    """The live brokers and the partitions. Topics without Describe are left out unless they were named."""

    cluster_id: str | None
    brokers: Mapping[int, Address]
    partitions: Mapping[TopicPartition, PartitionInfo]
    refused_topics: Mapping[str, Refusal]


class EpochOffset(NamedTuple):
    """An offset with its leader epoch. Both are -1 if there is none."""

    offset: int
    leader_epoch: int


class Fetched(NamedTuple):
    """Bytes of a log. They may begin before the offset asked for, and end inside a batch.

    A leader with a replica selector (KIP-392) may send no bytes and name a `preferred_read_replica` instead.
    `aborted_transactions` has producer ids with first offsets. It is None unless the broker listed them for
    read_committed.
    """

    records: bytes
    log_start_offset: int
    last_stable_offset: int
    high_watermark: int
    preferred_read_replica: int | None = None
    aborted_transactions: list[tuple[int, int]] | None = None


class ActiveProducer(NamedTuple):
    """A producer with an open transaction in one partition (DescribeProducers)."""

    producer_id: int
    producer_epoch: int
    first_offset: int
    last_timestamp_ms: int
    coordinator_epoch: int


class Transaction(NamedTuple):
    """The present state of a transactional id at its coordinator (DescribeTransactions)."""

    transactional_id: str
    producer_id: int
    producer_epoch: int
    state: str
    start_ms: int
    timeout_ms: int
    partitions: tuple[TopicPartition, ...]
