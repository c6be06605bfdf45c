"""What a running cluster said about its open transactions, and `visit.json`, in which a fetched copy keeps that."""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Literal

from pipeline.earlier_releases.sentences import find_named_partitions
from pipeline.model.redpanda import NO_OWNER_ON_REDPANDA, is_redpanda
from pipeline.wire.errors import WireError
from schemas.codes import INTERNAL_TOPICS, TWO_PHASE_TIMEOUT_MS

VISIT_FILE = "visit.json"
UNLISTED_ON_REDPANDA = (
    "no coordinator lists it as an ordinary transaction, and the audit does not know how Redpanda ends such a "
    "transaction. If it stays open, ask the operator of the cluster"
)
_LAST_EPOCH = 32767
_REBUILD_REPLICA = (
    "The transaction's records have already been deleted, so rebuild the replica. That hides no record. "
    "Use kafka-reassign-partitions.sh to remove that broker from the partition's replicas, and keep the "
    "leader. If fewer than min.insync.replicas would remain, add another broker in the same step. When "
    "the reassignment has finished, you can add the broker again."
)
_COMPARE_REPLICAS = (
    "The leader has not deleted that offset, so the two replicas may hold different records. Keep both, "
    "and compare them: run fetch with --all-replicas, and audit that copy."
)


@dataclass(frozen=True)
class Owner:
    """The transactional id that holds a producer id, as its coordinator described it. `state` is Kafka's name."""

    transactional_id: str
    producer_epoch: int
    state: str
    start_ms: int
    timeout_ms: int
    lists_partition: bool


@dataclass(frozen=True)
class OpenTransaction:
    """A partition transaction that was open, with one first offset, before and after the coordinators were asked.

    Attributes:
        broker: The leader that held it open.
        last_timestamp_ms: The time of its last batch, usually by the producer's clock.
        coordinator_epoch: That of the producer's last marker in the partition, or -1.
        owner: None without a doubt means that no transactional id holds the producer id.
        doubt: Why the answers do not show whether it hangs.
        hidden_since_ms: Set only with `--scope topics`, if the doubt is that an ACL may hide its owner, as for every
            transaction of another team. It was open by this time.
    """

    topic: str
    partition: int
    first_offset: int
    producer_id: int
    producer_epoch: int
    broker: int
    last_timestamp_ms: int
    coordinator_epoch: int
    log_start_offset: int
    high_watermark: int
    owner: Owner | None = None
    doubt: str | None = None
    hidden_since_ms: int | None = None

    @property
    def is_ordinary(self) -> bool:
        """Whether its coordinator lists the partition for the same producer epoch, and has an epoch left to end it."""
        if self.owner is None or not self.owner.lists_partition:
            return False
        return self.owner.producer_epoch == self.producer_epoch < _LAST_EPOCH

    def with_open_time(self, time_ms: int | None) -> OpenTransaction:
        """Takes another time by which it was open."""
        if self.hidden_since_ms is None or time_ms is None:
            return self
        return replace(self, hidden_since_ms=min(self.hidden_since_ms, time_ms))


@dataclass(frozen=True)
class FollowerTransaction:
    """A transaction that an in-sync follower holds open, although it has caught up with a leader that does not.

    Attributes:
        follower: The id of the follower's broker.
        is_deleted: Whether it begins before the leader's log start offset. If not, the two logs may differ.
    """

    topic: str
    partition: int
    first_offset: int
    producer_id: int
    transactional_id: str | None
    follower: int
    is_deleted: bool


@dataclass(frozen=True, order=True)
class UnstableOffset:
    """A group's offset for which its coordinator answers UNSTABLE_OFFSET_COMMIT.

    Attributes:
        offsets_partition: The group's partition of `__consumer_offsets`.
        broker: The coordinator.
    """

    group_id: str
    topic: str
    partition: int
    offsets_partition: int
    broker: int


@dataclass(frozen=True)
class VisitDoubt:
    """Something that a visit could not check.

    Attributes:
        partitions: The topic and number of every partition that it is about. The message may name only the first.
        is_about_followers: `describe_follower_transactions` made it.
    """

    message: str
    partitions: tuple[tuple[str, int], ...] = ()
    is_about_followers: bool = False


def describe_follower_transactions(
    transactions: Sequence[FollowerTransaction],
) -> Iterator[VisitDoubt]:
    """Yields the doubts of a visit about such transactions. Those that need the same steps share one."""
    places = defaultdict(list)
    for txn in transactions:
        owner = f", transactional id {txn.transactional_id}" if txn.transactional_id else ""
        places[txn.is_deleted].append(
            f"{txn.topic}-{txn.partition}@{txn.first_offset} on broker {txn.follower} "
            f"(producer {txn.producer_id}{owner})"
        )
    for is_deleted, names in places.items():
        message = (
            f"a transaction hangs on an in-sync follower, but not on the leader: {'; '.join(names)}. "
            "It blocks read_committed consumers that read from that broker, and all of them if that broker "
            "becomes the leader. Do not abort it: an abort goes to the leader, where it is not open. "
            + (_REBUILD_REPLICA if is_deleted else _COMPARE_REPLICAS)
        )
        keys = {(txn.topic, txn.partition) for txn in transactions if txn.is_deleted == is_deleted}
        yield VisitDoubt(message, tuple(sorted(keys)), is_about_followers=True)


@dataclass(frozen=True)
class Visit:
    """One look at a cluster.

    Attributes:
        transaction_version: The level of the feature `transaction.version`.
        examined: Topic -> partition -> an offset that it had reached before the visit. A transaction that began below
            that offset has ended or is among `open_transactions`.
        doubts: Why partitions were not examined, or may be hidden, and the text about `follower_transactions`.
        typed_doubts: The same doubts with their values. Earlier releases stored and read only `doubts`.
        notes: Limits of the visit. They name no topic, id or host, so redaction keeps them.
        sasl_mechanism: How the visit logged in, if it used SASL. Some logins cannot abort a transaction.
        may_miss_denied_topics: Whether an ACL could hide a selected topic without the visit noticing. `notes`
            says why, and what to do.
        unstable_offsets: The offsets that stayed unstable, although no commit was in progress.
        group_notes: Why some groups were not checked for that. None if the release did not ask any.
    """

    cluster_id: str | None
    brokers: tuple[int, ...] = ()
    transaction_version: int = 0
    examined: dict[str, dict[int, int]] = field(default_factory=dict)
    open_transactions: tuple[OpenTransaction, ...] = ()
    doubts: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    sasl_mechanism: str | None = None
    may_miss_denied_topics: bool = False
    follower_transactions: tuple[FollowerTransaction, ...] = ()
    typed_doubts: tuple[VisitDoubt, ...] = ()
    unstable_offsets: tuple[UnstableOffset, ...] = ()
    group_notes: tuple[str, ...] | None = None
    version: Literal[1] = 1

    @property
    def is_redpanda(self) -> bool:
        return is_redpanda(self.cluster_id)

    def keep_to_protocol(self) -> Visit:
        """Returns the visit without what proves a fault only in Kafka. On Redpanda, a seeming hang is a doubt."""
        if not self.is_redpanda:
            return self
        txns = (
            txn
            if txn.is_ordinary or txn.doubt
            else replace(txn, doubt=UNLISTED_ON_REDPANDA if txn.owner else NO_OWNER_ON_REDPANDA)
            for txn in self.open_transactions
            if txn.topic not in INTERNAL_TOPICS
        )
        return replace(self, open_transactions=tuple(txns), unstable_offsets=())

    @property
    def are_groups_checked(self) -> bool:
        return self.group_notes == () and not self.doubts

    @property
    def longest_timeout_ms(self) -> int:
        """The brokers allow at least the timeouts that they have granted."""
        timeouts = {txn.owner.timeout_ms for txn in self.open_transactions if txn.owner}
        return max(timeouts - {TWO_PHASE_TIMEOUT_MS}, default=0)

    def list_notes(self) -> list[str]:
        return [*self.notes, *(self.group_notes or ())]

    def list_doubts(self) -> tuple[VisitDoubt, ...]:
        return self.typed_doubts or tuple(
            VisitDoubt(text, find_named_partitions(text)) for text in self.doubts
        )

    def with_doubts(self, doubts: Iterable[VisitDoubt]) -> Visit:
        """Returns the visit with other doubts, in both of their forms."""
        typed = tuple(doubts)
        return replace(self, doubts=tuple(doubt.message for doubt in typed), typed_doubts=typed)

    def encode(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":")).encode()


def read_visit(data: bytes) -> Visit:
    """Decodes `visit.json`, or raises `WireError`."""
    from pydantic import TypeAdapter, ValidationError  # Most tasks never need it.

    try:
        return TypeAdapter(Visit).validate_json(data).keep_to_protocol()
    except ValidationError as error:
        if any(problem["loc"] == ("version",) for problem in error.errors()):
            raise WireError(
                "a newer version wrote it. Upgrade kafka-transaction-audit", "bad_version"
            ) from None
        raise WireError(
            "its content is not in the format that fetch writes. Run fetch again", "io"
        ) from None
