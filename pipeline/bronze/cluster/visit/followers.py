"""Finds transactions that an in-sync follower holds open although its leader does not.

A replica that is created after the records of a hanging transaction were deleted never learns of that transaction. If
it becomes the leader, the hang remains on the older replicas only. A follower that has not yet copied a marker looks
the same, so a round asks in this order:
1. the followers for their open transactions. Unless one is open, that is the only request;
2. the leaders and coordinators. If either has a transaction of that producer in the partition, a marker will end
   both, or the check of the leaders reports it;
3. the leaders for their log ends, which are therefore after any marker;
4. the followers for their log ends, and again for their open transactions.
What is still open on a follower that has reached the leader's log end of step 3 has no marker.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from pipeline.bronze.cluster.client import Answers
from pipeline.bronze.cluster.messages import (
    EARLIEST,
    LATEST,
    Metadata,
    PartitionInfo,
    TopicPartition,
)
from pipeline.bronze.cluster.visit.requests import ReplicaKey, Requests, VisitObstacle
from pipeline.bronze.inputs.fetch_notes import describe_lagging_replicas
from pipeline.model.attempts import pace_attempts
from pipeline.wire.sidecars.visit_file import FollowerTransaction

_NOT_LEADER = "NOT_LEADER_FOR_PARTITION"
LAGS = VisitObstacle(
    "it has an open transaction that the leader does not have, but it is "
    "behind the leader and may still receive the marker"
)


class FollowerCheck(NamedTuple):
    """The result of asking the followers.

    Attributes:
        unexamined: Why a follower of a partition could not be checked.
    """

    transactions: tuple[FollowerTransaction, ...]
    unexamined: dict[TopicPartition, str]
    notes: tuple[str, ...]


class _Suspect(NamedTuple):
    """A transaction that was open on a follower."""

    broker: int
    key: TopicPartition
    producer_id: int
    first_offset: int

    @property
    def replica(self) -> ReplicaKey:
        return self.broker, self.key


def check_followers(
    requests: Requests, keys: Collection[TopicPartition], pauses_s: Sequence[float]
) -> FollowerCheck:
    """Examines the in-sync followers of some partitions, in rounds with these pauses between them."""
    rounds = _FollowerRounds(requests, most_rounds=len(pauses_s) + 1)
    if keys:
        for _ in pace_attempts(pauses_s):
            keys = rounds.run(keys)
            if not keys:
                break
    failures = rounds.failures
    errors = {obstacle.refusal and obstacle.refusal.name for obstacle in failures.values()}
    if errors == {_NOT_LEADER} and not rounds.has_answers:  # Redpanda answers only on leaders.
        note = "only leaders were checked, because this cluster does not describe the producers of followers."
        return FollowerCheck((), {}, (note,))
    unexamined = {
        key: f"the in-sync follower on broker {broker} was not checked: {obstacle.cause}"
        for (broker, key), obstacle in failures.items()
    }
    transactions = tuple(txn for _, txn in sorted(rounds.transactions.items()))
    notes = []
    if lagging := [broker for brokers in rounds.lagging_brokers.values() for broker in brokers]:
        notes.append(describe_lagging_replicas(len(lagging), lagging))
    return FollowerCheck(transactions, unexamined, tuple(notes))


class _FollowerRounds:
    """Asks round by round. For each partition, `transactions` and `failures` are the result of its last round."""

    def __init__(self, requests: Requests, most_rounds: int) -> None:
        self._requests = requests
        self._client = requests.client
        self._most_rounds = most_rounds
        self.transactions: dict[_Suspect, FollowerTransaction] = {}
        self.failures: dict[ReplicaKey, VisitObstacle] = {}
        self.has_answers = False
        self.lagging_brokers: dict[TopicPartition, set[int]] = {}
        self._metadata = Metadata(None, {}, {}, {})
        self._again: set[TopicPartition] = set()
        self._first_looks: dict[ReplicaKey, set[_Suspect]] = {}
        self._leader_ends: dict[tuple[_Suspect, int], int] = {}
        self._sightings: Counter[tuple[_Suspect, int]] = Counter()

    def run(self, keys: Collection[TopicPartition]) -> set[TopicPartition]:
        """Runs one round, and returns the partitions that need another."""
        keys = set(keys)
        self._metadata = metadata = self._client.read_metadata({key.topic for key in keys})
        self._again = set()
        self.failures = {at: why for at, why in self.failures.items() if at[1] not in keys}
        self.transactions = {at: txn for at, txn in self.transactions.items() if at.key not in keys}
        self.lagging_brokers |= {
            key: set(partition.replicas) - set(partition.in_sync_replicas)
            for key, partition in metadata.partitions.items()
            if key in keys
        }
        followers = [
            (broker, key)
            for key, partition in metadata.partitions.items()
            if key in keys and partition.leader is not None
            for broker in partition.in_sync_replicas
            if broker != partition.leader and broker in metadata.brokers
        ]
        if suspects := self._list_open(followers):
            self._check(suspects)
        return self._again

    def _list_open(self, followers: Iterable[ReplicaKey]) -> set[_Suspect]:
        """Returns the transactions that have been open since their follower first answered. Newer ones are ignored."""
        suspects = set()
        answers = self._ask_followers(followers, self._client.describe_producers)
        for replica, producers in answers.items():
            now = {_Suspect(*replica, row.producer_id, row.first_offset) for row in producers}
            suspects |= now & self._first_looks.setdefault(replica, now)
        self.has_answers |= bool(answers)
        return suspects

    def _check(self, suspects: set[_Suspect]) -> None:
        on_leader = self._ask_leaders(suspects, self._client.describe_producers)
        suspects = {
            suspect
            for suspect in suspects
            if suspect.key in on_leader
            and all(row.producer_id != suspect.producer_id for row in on_leader[suspect.key])
        }
        producer_ids = {suspect.producer_id for suspect in suspects}
        owners = self._requests.find_owners(self._metadata.brokers, producer_ids).by_producer
        suspects = {
            suspect
            for suspect in suspects
            if not any(
                suspect.key in txn.partitions for _, txn in owners.get(suspect.producer_id, ())
            )
        }
        list_log_ends = partial(self._client.list_offsets, timestamp_ms=LATEST, any_replica=True)
        ends = self._ask_leaders(suspects, list_log_ends)
        starts = self._ask_leaders(
            suspects, partial(self._client.list_offsets, timestamp_ms=EARLIEST)
        )
        followers = {row.replica for row in suspects if row.key in ends and row.key in starts}
        reached = self._ask_followers(followers, list_log_ends)
        for suspect in suspects & self._list_open(reached):
            key = suspect.key
            partition = self._metadata.partitions[suspect.key]
            identity = suspect, partition.leader_epoch
            is_deleted = suspect.first_offset < starts[key].offset
            # The first end stays the target, because a follower of a busy partition is always a little behind.
            if reached[suspect.replica].offset < self._leader_ends.setdefault(
                identity, ends[key].offset
            ):
                self._again.add(key)
                if is_deleted:  # Otherwise the leader has the first batch, so it has a marker too.
                    self._fail(suspect.replica, LAGS)
                continue
            self._sightings[identity] += 1
            # After a leader change, a follower needs a moment to cut off batches that the new leader never had.
            if self._sightings[identity] < (2 if is_deleted else self._most_rounds):
                self._again.add(key)
            states = owners.get(suspect.producer_id)
            self.transactions[suspect] = FollowerTransaction(
                topic=key.topic,
                partition=key.partition,
                first_offset=suspect.first_offset,
                producer_id=suspect.producer_id,
                transactional_id=states[0][1].transactional_id if states else None,
                follower=suspect.broker,
                is_deleted=is_deleted,
            )

    def _ask_followers[Answer](
        self,
        followers: Iterable[ReplicaKey],
        ask: Callable[[int, list[PartitionInfo]], Answers[Answer]],
    ) -> dict[ReplicaKey, Answer]:
        replicas = [(broker, self._metadata.partitions[key]) for broker, key in followers]
        answers, failures = self._requests.ask_replicas(replicas, ask)
        for replica, obstacle in failures.items():
            self._fail(replica, obstacle)
        return answers

    def _ask_leaders[Answer](
        self,
        suspects: Collection[_Suspect],
        ask: Callable[[int, list[PartitionInfo]], Answers[Answer]],
    ) -> dict[TopicPartition, Answer]:
        partitions = {self._metadata.partitions[suspect.key] for suspect in suspects}
        leaders = [(row.leader, row) for row in partitions if row.leader is not None]
        answers, failures = self._requests.ask_replicas(leaders, ask)
        by_key = {key: obstacle for (_, key), obstacle in failures.items()}
        for suspect in suspects:
            if obstacle := by_key.get(suspect.key):
                cause = f"when its leader was asked, {obstacle.cause}"
                self._fail(suspect.replica, obstacle._replace(cause=cause))
        return {key: answer for (_, key), answer in answers.items()}

    def _fail(self, replica: ReplicaKey, obstacle: VisitObstacle) -> None:
        self.failures[replica] = obstacle
        if obstacle.may_pass:
            self._again.add(replica[1])
