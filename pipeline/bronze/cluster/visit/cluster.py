"""Asks a running cluster which transactions are open and who owns them, in an order that needs no clock.

A coordinator lists a partition from before the first legal write until the marker is acknowledged. So a round asks
1. the leaders for their open transactions,
2. the coordinators for the owners,
3. the leaders again, and whether they and the coordinators are still the same,
4. their followers, whether they were replaced without knowing it (`leaders.py`).
A transaction hangs if the leader reports it as open with the same first offset in steps 1 and 3, and its coordinator
does not list the partition in step 2. Every transaction that is not clearly healthy is checked again, and a hang is
reported only if two rounds in a row show it.

`hidden.py` first checks that no topic is hidden, and `followers.py` afterwards asks the in-sync followers.
`groups.py` asks the group coordinators.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from pipeline.bronze.cluster.client import Answers, Client
from pipeline.bronze.cluster.messages import (
    ALL_NAMES,
    EARLIEST,
    LATEST,
    ActiveProducer,
    EpochOffset,
    Metadata,
    PartitionInfo,
    Refusal,
    Resource,
    TopicPartition,
    Transaction,
    Unreachable,
)
from pipeline.bronze.cluster.visit.followers import check_followers
from pipeline.bronze.cluster.visit.groups import GroupCheck, check_groups
from pipeline.bronze.cluster.visit.hidden import (
    check_selected_topics,
    choose_probes,
    find_hidden_topics,
    list_acl_patterns,
)
from pipeline.bronze.cluster.visit.leaders import check_leaders
from pipeline.bronze.cluster.visit.requests import Owners, Requests, VisitObstacle, explain_refusal
from pipeline.model.advice import ACL_WARNING, USE_TOPIC_SCOPE
from pipeline.model.attempts import pace_attempts
from pipeline.model.grouping import group_rows
from pipeline.model.redpanda import is_redpanda
from pipeline.model.text import join_first
from pipeline.settings.patterns import fits
from pipeline.wire.log_dir import partition_for
from pipeline.wire.sidecars.visit_file import (
    OpenTransaction,
    Owner,
    Visit,
    VisitDoubt,
    describe_follower_transactions,
)
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, TXN_TOPIC

PAUSES_S = (0.05, 0.25, 0.5, 1, 1.5)
"""The pauses between the rounds. Together they outlast a leader change and the writing of markers."""
_THREADS = 16
_NAMED_PARTITIONS = 3
_MOST_COORDINATOR_PARTITIONS = 1000
"""The number of coordinator partitions that `_call_roll` assumes if the cluster hides the real number."""
_UNUSED_ID = "~audit-roll-call-"
_NOT_FOUND = "TRANSACTIONAL_ID_NOT_FOUND"
_MOVED = VisitObstacle("its coordinator or its producer changed during the check")


def visit_cluster(
    client: Client,
    topics: str | None = None,
    ends: Mapping[TopicPartition, int] | None = None,
    unfetched: Collection[TopicPartition] = (),
    *,
    is_topic_scope: bool = False,
) -> Visit:
    """Examines `__consumer_offsets` and the topics that fit some patterns, or all.

    Args:
        ends: The ends that a fetch has noted before this call.
        unfetched: The partitions whose leaders did not answer that fetch. It reports them, so the visit does not.
        is_topic_scope: Leave out the internal topics, and all that the user cannot see.

    Raises:
        Unreachable: No broker can be reached. Any other failure becomes a doubt in the result.
    """
    with ThreadPoolExecutor(_THREADS) as pool:
        requests = Requests(client, pool)
        listing = client.read_metadata()
        check_names = check_selected_topics if is_topic_scope else find_hidden_topics
        hidden = check_names(requests, listing, topics or "*")
        partitions = {**hidden.partitions, **listing.partitions}
        visitor = _Visitor(requests, listing._replace(partitions=partitions), is_topic_scope)
        keys = _choose_partitions(partitions, topics or "*", is_topic_scope=is_topic_scope)
        visitor.examine(keys)
        examined_keys = [key for key in keys if key not in visitor.unexamined]
        replicated = [key for key in examined_keys if len(partitions[key].replicas) > 1]
        followers = check_followers(requests, replicated, PAUSES_S)
        groups = GroupCheck() if is_topic_scope else check_groups(requests, partitions, keys)
    examined: dict[str, dict[int, int]] = defaultdict(dict)
    for key in examined_keys:
        examined[key.topic][key.partition] = (ends or {}).get(key, 0)
    unexamined = {key: cause for key, cause in visitor.unexamined.items() if key not in unfetched}
    if not is_topic_scope:
        unexamined |= _find_dead_coordinators(visitor.metadata)
    visit = Visit(
        cluster_id=visitor.metadata.cluster_id,
        brokers=tuple(sorted(visitor.metadata.brokers)),
        transaction_version=client.read_features().get("transaction.version", 0),
        examined=dict(examined),
        open_transactions=tuple(
            transaction for key in keys for transaction in visitor.open.get(key, ())
        ),
        notes=(*hidden.notes, *followers.notes),
        may_miss_denied_topics=hidden.may_miss_denied_topics,
        follower_transactions=followers.transactions,
        unstable_offsets=tuple(groups.unstable),
        group_notes=None if is_topic_scope else tuple(groups.list_notes()),
        sasl_mechanism=client.connection.sasl.mechanism if client.connection.sasl else None,
    )
    return visit.keep_to_protocol().with_doubts(
        [
            *describe_follower_transactions(followers.transactions),
            *_describe_unexamined(unexamined),
            *_describe_unexamined(followers.unexamined),
            *map(VisitDoubt, hidden.doubts),
            *groups.doubts,
        ]
    )


def _choose_partitions(
    keys: Iterable[TopicPartition], patterns: str, *, is_topic_scope: bool
) -> list[TopicPartition]:
    return [
        key
        for key in sorted(keys)
        if (key.topic == OFFSETS_TOPIC and not is_topic_scope)
        or (key.topic not in INTERNAL_TOPICS and fits(key.topic, patterns))
    ]


def _find_dead_coordinators(metadata: Metadata) -> dict[TopicPartition, str]:
    return {
        key: "the partition has no leader, so its transactional ids have no coordinator"
        for key, partition in metadata.partitions.items()
        if key.topic == TXN_TOPIC and partition.leader is None
    }


def _describe_unexamined(causes: Mapping[TopicPartition, str]) -> Iterator[VisitDoubt]:
    in_order = sorted(causes, key=lambda key: (key.topic.startswith("__"), key))
    for cause, keys in group_rows(in_order, causes.__getitem__).items():
        yield VisitDoubt(f"{join_first(keys, _NAMED_PARTITIONS)}: {cause}", tuple(keys))


class _RoundAnswers(NamedTuple):
    """What the brokers have said in one round.

    Attributes:
        before, after: The open transactions in steps 1 and 3.
        no_owner_obstacle: Why a producer id that no coordinator lists may still have an owner.
        starts: It has only the partitions whose leader has answered every request.
        later: The coordinators at the end of the round.
    """

    before: Mapping[TopicPartition, list[ActiveProducer]]
    owners: Owners
    no_owner_obstacle: VisitObstacle | None
    after: Mapping[TopicPartition, list[ActiveProducer]]
    ends: Mapping[TopicPartition, EpochOffset]
    starts: Mapping[TopicPartition, EpochOffset]
    later: Metadata

    @property
    def may_hide_owners(self) -> bool:
        """Only a missing permission outlasts the rounds."""
        obstacle = self.no_owner_obstacle
        return obstacle is not None and not obstacle.may_pass and not self.owners.failure


class _Visitor:
    """The rounds of one visit.

    Attributes:
        open: For each partition, the transactions that were open at the first look and still are, oldest first.
        unexamined: The cause for each partition whose last round failed.
    """

    def __init__(self, requests: Requests, metadata: Metadata, is_topic_scope: bool) -> None:
        self._is_topic_scope = is_topic_scope
        self._requests = requests
        self._client = requests.client
        self.metadata = metadata
        self.open: dict[TopicPartition, list[OpenTransaction]] = {}
        self.unexamined: dict[TopicPartition, str] = {}
        self._again: set[TopicPartition] = set()
        self._suspicions: Counter[tuple[TopicPartition, int]] = Counter()

    def examine(self, keys: Collection[TopicPartition]) -> None:
        if not keys:
            return
        for number in pace_attempts(PAUSES_S):
            if number:
                self.metadata = self._read_metadata(keys)
            self._again = set()
            answers = self._ask_round(keys)
            for key in answers.starts:
                self._note_partition(key, answers)
            self._confirm_leaders(answers.starts)
            keys = self._again
            unreachable = self._requests.unreachable
            if not self._requests.has_reached_any and unreachable.keys() >= set(
                self.metadata.brokers
            ):
                raise next(
                    iter(unreachable.values()),
                    Unreachable("the cluster reports no live broker. It may still be starting."),
                )
            if not keys:
                break

    def _read_metadata(self, keys: Iterable[TopicPartition]) -> Metadata:
        return self._client.read_metadata({TXN_TOPIC, *(key.topic for key in keys)})

    def _ask_round(self, keys: Collection[TopicPartition]) -> _RoundAnswers:
        client = self._client
        before = self._ask_for_watched(keys)
        busy = [key for key, producers in before.items() if producers]
        has_orphans = any(txn.owner is None for key in busy for txn in self.open.get(key, ()))
        roll = self._call_roll() if has_orphans else _MOVED
        producer_ids = {txn.producer_id for key in busy for txn in before[key]}
        owners = self._requests.find_owners(self.metadata.brokers, producer_ids)
        no_owner_obstacle = roll if isinstance(roll, VisitObstacle) else self._check_roll(roll)
        after = self._ask_leaders(busy, client.describe_producers)
        ends = self._ask_leaders(after, partial(client.list_offsets, timestamp_ms=LATEST))
        # A follower answers DescribeProducers too. Only the leader of the same epoch answers this.
        starts = self._ask_leaders(
            [*ends, *(before.keys() - busy)], partial(client.list_offsets, timestamp_ms=EARLIEST)
        )
        later = self._read_metadata(()) if busy else self.metadata
        return _RoundAnswers(
            before=before,
            owners=owners,
            no_owner_obstacle=no_owner_obstacle,
            after=after,
            ends=ends,
            starts=starts,
            later=later,
        )

    def _note_partition(self, key: TopicPartition, answers: _RoundAnswers) -> None:
        """Keeps the transactions that were open at the same offset in steps 1 and 3."""
        self.unexamined.pop(key, None)
        self.open[key] = []
        epochs = {
            producer.first_offset: producer.producer_epoch for producer in answers.before[key]
        }
        for producer in sorted(
            answers.after.get(key, ()), key=lambda producer: producer.first_offset
        ):
            if producer.first_offset not in epochs:
                continue
            owner, obstacle = self._choose_owner(key, producer, answers.owners, answers.later)
            if owner is None:
                obstacle = answers.owners.failure or answers.no_owner_obstacle
            if epochs[producer.first_offset] != producer.producer_epoch:
                obstacle = _MOVED
            transaction = OpenTransaction(
                topic=key.topic,
                partition=key.partition,
                broker=self.metadata.partitions[key].leader or 0,
                log_start_offset=answers.starts[key].offset,
                high_watermark=answers.ends[key].offset,
                owner=owner,
                **producer._asdict(),
            )
            if self._is_topic_scope and answers.may_hide_owners and owner is None:
                now_ms = time.time_ns() // 1_000_000
                transaction = replace(transaction, hidden_since_ms=now_ms)
            self._note(key, transaction, obstacle)

    def _confirm_leaders(self, keys: Iterable[TopicPartition]) -> None:
        """Gives a seeming hang a doubt, unless the followers confirm its leader and its coordinator."""
        if is_redpanda(self.metadata.cluster_id):
            return  # Its followers do not answer, and its answers never prove a hang.
        sources = {
            txn: self._list_sources(txn)
            for key in keys
            for txn in self.open[key]
            if not (txn.is_ordinary or txn.doubt)
        }
        partitions = (partition for roles in sources.values() for partition in roles.values())
        unconfirmed = check_leaders(self._requests, partitions, self.metadata.brokers).unconfirmed
        for txn, roles in sources.items():
            role = next((role for role in roles if roles[role].key in unconfirmed), None)
            if role is None:
                continue
            follower, obstacle = unconfirmed[roles[role].key]
            doubt = (
                f"its {role} on broker {roles[role].leader} may have been replaced, because the follower on broker "
                f"{follower} did not confirm it: {obstacle.cause}"
            )
            key = TopicPartition(txn.topic, txn.partition)
            self.open[key][self.open[key].index(txn)] = replace(txn, doubt=doubt)
            self._again.add(key)

    def _list_sources(self, txn: OpenTransaction) -> dict[str, PartitionInfo]:
        """Returns the partitions whose leaders have answered about a transaction, by the role of that leader."""
        sources = {"leader": self.metadata.partitions[TopicPartition(txn.topic, txn.partition)]}
        if txn.owner and (log := self._find_coordinator_log(txn.owner.transactional_id)):
            sources["coordinator"] = log
        return sources

    def _ask_for_watched(
        self, keys: Collection[TopicPartition]
    ) -> dict[TopicPartition, list[ActiveProducer]]:
        """Returns the open transactions. Where an earlier round has looked, only those that it saw count."""
        by_partition = self._ask_leaders(keys, self._client.describe_producers)
        for key in by_partition.keys() & self.open.keys():
            watched = {transaction.first_offset for transaction in self.open[key]}
            by_partition[key] = [
                producer for producer in by_partition[key] if producer.first_offset in watched
            ]
        return by_partition

    def _note(
        self, key: TopicPartition, transaction: OpenTransaction, obstacle: VisitObstacle | None
    ) -> None:
        """Keeps a transaction, and orders another round unless it is legal or enough rounds have shown its hang."""
        owner = transaction.owner
        identity = (key, transaction.first_offset)
        rounds = 2
        if obstacle is None and owner is not None and owner.lists_partition:
            bump = owner.producer_epoch - transaction.producer_epoch
            if owner.state != "Ongoing":
                obstacle = VisitObstacle(
                    f"its transactional id stays in the state {owner.state}, and the marker has not arrived"
                )
            elif bump < 0:
                obstacle = VisitObstacle(
                    "its coordinator knows only an older epoch of the producer"
                )
            elif bump == 0:
                rounds = 0
            elif bump == 1:
                # To fence a producer, a coordinator raises the epoch before PrepareAbort is replicated.
                rounds = len(PAUSES_S) + 1
                if self._requests.unreachable or self._is_under_replicated(owner):
                    obstacle = VisitObstacle(
                        "its coordinator may be aborting it, while a broker is down"
                    )
        self._suspicions[identity] = 0 if obstacle or not rounds else self._suspicions[identity] + 1
        if self._suspicions[identity] < rounds:
            obstacle = obstacle or _MOVED
        if obstacle and obstacle.may_pass:
            self._again.add(key)
        self.open[key].append(replace(transaction, doubt=obstacle.cause if obstacle else None))

    def _is_under_replicated(self, owner: Owner) -> bool:
        log = self._find_coordinator_log(owner.transactional_id)
        return log is not None and len(log.in_sync_replicas) < len(log.replicas)

    def _count_coordinator_partitions(self) -> int:
        count = 0
        while (TXN_TOPIC, count) in self.metadata.partitions:
            count += 1
        return count

    def _find_coordinator_log(self, transactional_id: str) -> PartitionInfo | None:
        number = partition_for(transactional_id, self._count_coordinator_partitions() or 1)
        return self.metadata.partitions.get(TopicPartition(TXN_TOPIC, number))

    def _choose_owner(
        self, key: TopicPartition, producer: ActiveProducer, owners: Owners, later: Metadata
    ) -> tuple[Owner | None, VisitObstacle | None]:
        """Returns the owner, and an obstacle if a former coordinator may have answered."""
        answers = owners.by_producer.get(producer.producer_id)
        if not answers:
            return None, None
        broker, state = max(answers, key=lambda answer: key in answer[1].partitions)
        owner = Owner(
            transactional_id=state.transactional_id,
            producer_epoch=state.producer_epoch,
            state=state.state,
            start_ms=state.start_ms,
            timeout_ms=state.timeout_ms,
            lists_partition=key in state.partitions,
        )
        if len(answers) > 1:
            return owner, VisitObstacle(
                "several coordinators or transactional ids hold its producer id"
            )
        log = self._find_coordinator_log(state.transactional_id)
        if log is None:
            return owner, None if owner.lists_partition else owners.failure
        is_current = log.leader == broker and later.partitions.get(log.key) == log
        return owner, None if is_current else _MOVED

    def _call_roll(self) -> dict[str, int] | VisitObstacle:
        """Checks that every partition of `__transaction_state` has a coordinator, and returns the broker by probe id.

        ListTransactions silently leaves out partitions without a coordinator, and ids that the user may not describe.
        So this describes one unused transactional id for each partition. Consecutive hashes cover all partitions.
        """
        count = self._count_coordinator_partitions() or _MOST_COORDINATOR_PARTITIONS
        ids = [_UNUSED_ID + chr(0x100 + number) for number in range(count)]
        # Brokers log each refusal, so one id tries the permission first.
        if obstacle := self._try_ids(
            ids[:1], "Describe on all transactional ids (the resource `*`)"
        ):
            return obstacle
        served = []
        for broker, answers in self._describe_everywhere(ids).items():
            if isinstance(answers, VisitObstacle):
                return answers
            served += [
                (name, broker)
                for name, answer in answers.items()
                if isinstance(answer, Transaction) or answer.name == _NOT_FOUND
            ]
        if len(dict(served)) < count:
            return VisitObstacle(f"a partition of {TXN_TOPIC} has no live coordinator")
        return dict(served) if len(served) == count else _MOVED

    def _check_roll(self, roll: dict[str, int]) -> VisitObstacle | None:
        """Says why a producer id that no coordinator has listed since a roll call may still have an owner."""
        if self._call_roll() != roll:
            return _MOVED
        patterns = list_acl_patterns(self._client, Resource.TRANSACTIONAL_ID)
        if isinstance(patterns, VisitObstacle):
            return patterns._replace(
                cause="an ACL could hide its transactional id. The ACLs could "
                f"not be checked, because {patterns.cause}"
            )
        probes = sorted(choose_probes({ALL_NAMES, *patterns}))
        return self._try_ids(
            probes, "Describe on some transactional ids that have an ALLOW or DENY rule"
        )

    def _try_ids(self, ids: list[str], permission: str) -> VisitObstacle | None:
        for answers in self._describe_everywhere(ids).values():
            if isinstance(answers, VisitObstacle):
                return answers
            for answer in answers.values():
                if isinstance(answer, Refusal) and answer.is_missing_right:
                    obstacle = explain_refusal(answer, permission)
                    return obstacle._replace(
                        cause=f"its transactional id may be hidden: {obstacle.cause}. {ACL_WARNING}"
                    )
        return None

    def _describe_everywhere(
        self, ids: list[str]
    ) -> dict[int, dict[str, Transaction | Refusal] | VisitObstacle]:
        return self._requests.ask_brokers(
            self.metadata.brokers, lambda broker: self._client.describe_transactions(broker, ids)
        )

    def _ask_leaders[Answer](
        self,
        keys: Iterable[TopicPartition],
        ask: Callable[[int, list[PartitionInfo]], Answers[Answer]],
    ) -> dict[TopicPartition, Answer]:
        """Returns the answers without an error, and notes the other partitions as unexamined."""
        leaders = []
        for key in keys:
            partition = self.metadata.partitions.get(key)
            if partition is None or partition.leader is None:
                self._skip(key, VisitObstacle("the partition has no leader"))
            else:
                leaders.append((partition.leader, partition))
        answers, failures = self._requests.ask_replicas(leaders, ask)
        for (_, key), obstacle in failures.items():
            self._skip(key, obstacle)
        return {key: answer for (_, key), answer in answers.items()}

    def _skip(self, key: TopicPartition, obstacle: VisitObstacle) -> None:
        self.unexamined[key] = obstacle.cause
        if key.topic == OFFSETS_TOPIC and obstacle.refusal and obstacle.refusal.is_missing_right:
            self.unexamined[key] += f". {USE_TOPIC_SCOPE}"
        if obstacle.may_pass:
            self._again.add(key)
