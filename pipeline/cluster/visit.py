"""Asks a running cluster which transactions are open and who owns them, in an order that needs no clock.

A coordinator lists a partition from before the first legal write until the marker is acknowledged. So a round asks
1. the leaders for their open transactions,
2. the coordinators for the owners,
3. the leaders again, and whether they and the coordinators are still the same.
What is open in 1 and 3 with the same first offset hangs if its owner does not list the partition in 2. Whatever is not
plainly legal is asked for again, and a hang counts only if two rounds in a row show it.
"""

from __future__ import annotations

import re
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import NamedTuple, TypeVar

from pipeline.cluster.client import Answers, Client
from pipeline.cluster.messages import (
    EARLIEST,
    LATEST,
    ActiveProducer,
    Metadata,
    Partition,
    Refusal,
    Resource,
    TopicPartition,
    Transaction,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.cluster.sasl import MSK_IAM
from pipeline.settings.patterns import fits, split
from pipeline.wire.log_dir import partition_for
from pipeline.wire.sidecars.visit_file import OpenTransaction, Owner, Visit
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_T = TypeVar("_T")
PAUSES_S = (0, 0.05, 0.25, 0.5, 1, 1.5)
"""The pause before each round. Together they outlast a leader change and the writing of markers."""
_THREADS = 16
_NAMED_PARTITIONS = 3
_MOST_COORDINATOR_PARTITIONS = 1000
"""A roll call covers so many partitions if their number is hidden."""
_UNUSED_ID, _UNUSED_TOPIC = "~audit-roll-call-", "0-0-audit-probe"
_FROM_WILDCARD = re.compile(r"[*?\[][^,]*")
_NOT_FOUND = "TRANSACTIONAL_ID_NOT_FOUND"


class _Doubt(NamedTuple):
    """Why something is not known, and whether another round may help. The cause names no topic and no id."""

    cause: str
    may_pass: bool = True


class _Owners(NamedTuple):
    """What the coordinators said: broker and state by producer id, and why a broker's list is missing."""

    by_producer: Mapping[int, list[tuple[int, Transaction]]]
    failure: _Doubt | None


_MOVED = _Doubt("its coordinator or producer changed while it was asked for")


def visit_cluster(
    client: Client, topics: str | None = None, ends: Mapping[TopicPartition, int] | None = None
) -> Visit:
    """Examines `__consumer_offsets` and the topics that fit some patterns, or all.

    Args:
        ends: The ends that a fetch has noted before this call.

    Raises:
        Unreachable: No broker can be reached. Lesser trouble is a doubt of the visit or of a transaction.
    """
    with ThreadPoolExecutor(_THREADS) as pool:
        visitor = _Visitor(client, pool)
        keys = [
            key
            for key in visitor.metadata.partitions
            if key.topic == OFFSETS_TOPIC
            or (key.topic != TXN_TOPIC and fits(key.topic, topics or "*"))
        ]
        doubts, notes = _find_hidden_topics(client, visitor.metadata, topics or "*")
        visitor.examine(keys)
    examined: dict[str, dict[int, int]] = defaultdict(dict)
    for key in keys:
        if key not in visitor.unexamined:
            examined[key.topic][key.partition] = (ends or {}).get(key, 0)
    dead_coordinators = {
        key: "there is no leader, so no coordinator"
        for key, partition in visitor.metadata.partitions.items()
        if key.topic == TXN_TOPIC and partition.leader is None
    }
    return Visit(
        cluster_id=visitor.metadata.cluster_id,
        brokers=tuple(sorted(visitor.metadata.brokers)),
        transaction_version=client.read_features().get("transaction.version", 0),
        examined=dict(examined),
        open_transactions=tuple(
            transaction for key in keys for transaction in visitor.open.get(key, ())
        ),
        doubts=(*_describe_unexamined(visitor.unexamined | dead_coordinators), *doubts),
        notes=tuple(notes),
        sasl_mechanism=client.connection.sasl.mechanism if client.connection.sasl else None,
    )


def _describe_unexamined(causes: Mapping[TopicPartition, str]) -> Iterator[str]:
    by_cause = defaultdict(list)
    for key in sorted(causes, key=lambda key: (key.topic.startswith("__"), key)):
        by_cause[causes[key]].append(str(key))
    for cause, names in by_cause.items():
        more = len(names) - _NAMED_PARTITIONS
        rest = f" and {more:,} more" if more > 0 else ""
        yield f"{', '.join(names[:_NAMED_PARTITIONS])}{rest}: {cause}"


def _find_hidden_topics(
    client: Client, metadata: Metadata, patterns: str
) -> tuple[list[str], list[str]]:
    """Returns doubts and notes. Metadata silently omits a topic without Describe, but refuses one that is named."""
    probes = {
        _FROM_WILDCARD.sub(_UNUSED_TOPIC, pattern): f"topics that fit {pattern} may be hidden"
        for pattern in split(patterns)
    }
    probes[OFFSETS_TOPIC] = f"{OFFSETS_TOPIC} is hidden, so offset commits were not checked"
    denied, notes = _list_denied_names(client, Resource.TOPIC), []
    if isinstance(denied, _Doubt):
        notes.append(f"a topic that a DENY rule hides would be missed: {denied.cause}")
    else:
        for name in denied:
            if name != TXN_TOPIC and fits(name, _FROM_WILDCARD.sub("*", patterns)):
                probes.setdefault(name, f"a DENY rule hides the topic or prefix {name}")
    doubts = [
        f"{probes[name]}: the rights Describe and Read are missing ({refusal.name})"
        for name, refusal in sorted(client.read_metadata(probes).refused_topics.items())
        if refusal.is_missing_right
    ]
    doubts += [
        f"{name}: the broker answered {refusal.name}"
        for name, refusal in metadata.refused_topics.items()
        if fits(name, patterns)
    ]
    return doubts, notes


def _list_denied_names(client: Client, resource: Resource) -> list[str] | _Doubt:
    if client.connection.sasl and client.connection.sasl.mechanism == MSK_IAM:
        return _Doubt("IAM policies cannot be read", may_pass=False)
    try:
        names = client.list_denied_names(resource)
    except UnsupportedRequest:
        return _Doubt("the cluster does not show its ACLs", may_pass=False)
    return _explain(names, "Describe on the cluster") if isinstance(names, Refusal) else names


def _explain(refusal: Refusal, right: str) -> _Doubt:
    if refusal.is_missing_right:
        return _Doubt(f"the right {right} is missing ({refusal.name})", may_pass=False)
    return _Doubt(f"the broker answered {refusal.name}")


class _Visitor:
    """The rounds of one visit.

    Attributes:
        open: For each partition, the transactions that were open at the first look and still are, oldest first.
        unexamined: The cause for each partition whose last round failed.
    """

    def __init__(self, client: Client, pool: ThreadPoolExecutor) -> None:
        self._client, self._pool = client, pool
        self.metadata = client.read_metadata()
        self.open: dict[TopicPartition, list[OpenTransaction]] = {}
        self.unexamined: dict[TopicPartition, str] = {}
        self._given_up: dict[int, _Doubt] = {}
        self._unreachable: dict[int, Unreachable] = {}
        self._has_reached_any = False
        self._again: set[TopicPartition] = set()
        self._suspicions: Counter[tuple[TopicPartition, int]] = Counter()

    def examine(self, keys: Collection[TopicPartition]) -> None:
        for number, pause_s in enumerate(PAUSES_S):
            if not keys:
                break
            time.sleep(pause_s)
            if number:
                self.metadata = self._read_metadata(keys)
            self._again = set()
            self._run_round(keys)
            keys = self._again
            if not self._has_reached_any and self._unreachable.keys() >= set(self.metadata.brokers):
                raise next(iter(self._unreachable.values()), Unreachable("no broker is live yet"))

    def _read_metadata(self, keys: Iterable[TopicPartition]) -> Metadata:
        return self._client.read_metadata({TXN_TOPIC, *(key.topic for key in keys)})

    def _run_round(self, keys: Collection[TopicPartition]) -> None:
        client = self._client
        before = self._ask_leaders(keys, client.describe_producers)
        for key in before.keys() & self.open.keys():
            watched = {transaction.first_offset for transaction in self.open[key]}
            before[key] = [producer for producer in before[key] if producer.first_offset in watched]
        busy = [key for key, producers in before.items() if producers]
        has_orphans = any(txn.owner is None for key in busy for txn in self.open.get(key, ()))
        roll = self._call_roll() if has_orphans else _MOVED
        owners = self._find_owners({txn.producer_id for key in busy for txn in before[key]})
        no_owner_doubt = roll if isinstance(roll, _Doubt) else self._check_roll(roll)
        after = self._ask_leaders(busy, client.describe_producers)
        ends = self._ask_leaders(after, partial(client.list_offsets, timestamp_ms=LATEST))
        # A follower answers DescribeProducers too. Only the leader of the same epoch answers this.
        starts = self._ask_leaders(
            [*ends, *(before.keys() - busy)], partial(client.list_offsets, timestamp_ms=EARLIEST)
        )
        later = self._read_metadata(()) if busy else self.metadata
        for key, start in starts.items():
            self.unexamined.pop(key, None)
            self.open[key] = []
            epochs = {producer.first_offset: producer.producer_epoch for producer in before[key]}
            for producer in sorted(after.get(key, ()), key=lambda producer: producer.first_offset):
                if producer.first_offset not in epochs:
                    continue
                owner, doubt = self._choose_owner(key, producer, owners, later)
                if owner is None:
                    doubt = owners.failure or no_owner_doubt
                if epochs[producer.first_offset] != producer.producer_epoch:
                    doubt = _MOVED
                transaction = OpenTransaction(
                    topic=key.topic,
                    partition=key.partition,
                    broker=self.metadata.partitions[key].leader or 0,
                    log_start_offset=start.offset,
                    high_watermark=ends[key].offset,
                    owner=owner,
                    **producer._asdict(),
                )
                self._note(key, transaction, doubt)

    def _note(
        self, key: TopicPartition, transaction: OpenTransaction, doubt: _Doubt | None
    ) -> None:
        """Keeps a transaction, and orders another round unless it is legal or enough rounds have shown its hang."""
        owner, identity = transaction.owner, (key, transaction.first_offset)
        rounds = 2
        if doubt is None and owner is not None and owner.lists_partition:
            bump = owner.producer_epoch - transaction.producer_epoch
            if owner.state != "Ongoing":
                doubt = _Doubt(f"its owner stays in {owner.state}, and the marker has not come")
            elif bump < 0:
                doubt = _Doubt("its coordinator knows only an older epoch of the producer")
            elif bump == 0:
                rounds = 0
            elif bump == 1:
                # To fence a producer, a coordinator raises the epoch before PrepareAbort is replicated.
                rounds = len(PAUSES_S)
                if self._unreachable or self._is_under_replicated(owner):
                    doubt = _Doubt("its coordinator may be aborting it, while a broker is down")
        self._suspicions[identity] = 0 if doubt or not rounds else self._suspicions[identity] + 1
        if self._suspicions[identity] < rounds:
            doubt = doubt or _MOVED
        if doubt and doubt.may_pass:
            self._again.add(key)
        self.open[key].append(replace(transaction, doubt=doubt.cause if doubt else None))

    def _is_under_replicated(self, owner: Owner) -> bool:
        log = self._find_coordinator_log(owner.transactional_id)
        return log is not None and len(log.in_sync_replicas) < len(log.replicas)

    def _count_coordinator_partitions(self) -> int:
        count = 0
        while (TXN_TOPIC, count) in self.metadata.partitions:
            count += 1
        return count

    def _find_coordinator_log(self, transactional_id: str) -> Partition | None:
        number = partition_for(transactional_id, self._count_coordinator_partitions() or 1)
        return self.metadata.partitions.get(TopicPartition(TXN_TOPIC, number))

    def _choose_owner(
        self, key: TopicPartition, producer: ActiveProducer, owners: _Owners, later: Metadata
    ) -> tuple[Owner | None, _Doubt | None]:
        """Returns the owner, and a doubt if a former coordinator may have answered."""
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
            return owner, _Doubt("several coordinators or transactional ids hold its producer id")
        log = self._find_coordinator_log(state.transactional_id)
        if log is None:
            return owner, None if owner.lists_partition else owners.failure
        is_current = log.leader == broker and later.partitions.get(log.key) == log
        return owner, None if is_current else _MOVED

    def _find_owners(self, producer_ids: Collection[int]) -> _Owners:
        def ask(broker: int) -> list[Transaction | Refusal]:
            ids = self._client.list_transactions(broker, producer_ids=producer_ids)
            if isinstance(ids, Refusal):
                return [ids]
            return list(self._client.describe_transactions(broker, ids).values()) if ids else []

        by_producer, failure = defaultdict(list), None
        brokers = self.metadata.brokers if producer_ids else ()
        for broker, states in self._ask_brokers(brokers, ask).items():
            if isinstance(states, _Doubt):
                failure = states._replace(cause=f"a coordinator is silent: {states.cause}")
                continue
            for state in states:
                if isinstance(state, Refusal):
                    failure = _explain(state, "Describe on its transactional id")
                else:
                    by_producer[state.producer_id].append((broker, state))
        return _Owners(by_producer, failure)

    def _call_roll(self) -> dict[str, int] | _Doubt:
        """Returns the coordinators of unused ids, one for each coordinator partition: their hashes are consecutive.

        ListTransactions is silent about ids without Describe, and about partitions without a coordinator.
        """
        count = self._count_coordinator_partitions() or _MOST_COORDINATOR_PARTITIONS
        ids = [_UNUSED_ID + chr(0x100 + number) for number in range(count)]
        # Brokers log each refusal, so one id tries the right first.
        if doubt := self._try_ids(ids[:1], "Describe on all transactional ids"):
            return doubt
        served = []
        for broker, answers in self._describe_everywhere(ids).items():
            if isinstance(answers, _Doubt):
                return answers
            served += [
                (name, broker)
                for name, answer in answers.items()
                if isinstance(answer, Transaction) or answer.name == _NOT_FOUND
            ]
        if len(dict(served)) < count:
            return _Doubt(f"a partition of {TXN_TOPIC} has no live coordinator")
        return dict(served) if len(served) == count else _MOVED

    def _check_roll(self, roll: dict[str, int]) -> _Doubt | None:
        """Says why a producer id that no coordinator has listed since a roll call may still have an owner."""
        if self._call_roll() != roll:
            return _MOVED
        denied = _list_denied_names(self._client, Resource.TRANSACTIONAL_ID)
        if isinstance(denied, _Doubt):
            return denied._replace(cause=f"a DENY rule could hide its owner, and {denied.cause}")
        return self._try_ids(denied, "Describe on transactional ids with a DENY rule")

    def _try_ids(self, ids: list[str], right: str) -> _Doubt | None:
        for answers in self._describe_everywhere(ids).values() if ids else ():
            if isinstance(answers, _Doubt):
                return answers
            for answer in answers.values():
                if isinstance(answer, Refusal) and answer.is_missing_right:
                    return _explain(answer, right)
        return None

    def _describe_everywhere(
        self, ids: list[str]
    ) -> dict[int, dict[str, Transaction | Refusal] | _Doubt]:
        return self._ask_brokers(
            self.metadata.brokers, lambda broker: self._client.describe_transactions(broker, ids)
        )

    def _ask_leaders(
        self, keys: Iterable[TopicPartition], ask: Callable[[int, list[Partition]], Answers[_T]]
    ) -> dict[TopicPartition, _T]:
        """Returns the answers without an error, and notes the other partitions as unexamined."""
        by_leader, results = defaultdict(list), {}
        for key in keys:
            partition = self.metadata.partitions.get(key)
            if partition is None or partition.leader is None:
                self._skip(key, _Doubt("there is no leader"))
            else:
                by_leader[partition.leader].append(partition)
        replies = self._ask_brokers(by_leader, lambda broker: ask(broker, by_leader[broker]))
        for broker, answers in replies.items():
            for key in (partition.key for partition in by_leader[broker]):
                if isinstance(answers, _Doubt):
                    self._skip(key, answers)
                elif isinstance(answer := answers.get(key, Refusal("nothing", True)), Refusal):
                    self._skip(key, _explain(answer, "Read on the topic"))
                else:
                    results[key] = answer
        return results

    def _skip(self, key: TopicPartition, doubt: _Doubt) -> None:
        self.unexamined[key] = doubt.cause
        if doubt.may_pass:
            self._again.add(key)

    def _ask_brokers(
        self, brokers: Collection[int], ask: Callable[[int], _T]
    ) -> dict[int, _T | _Doubt]:
        """Asks all at once. A broker that has cost a timeout is not asked again."""

        def try_broker(broker: int) -> _T | _Doubt:
            if broker in self._given_up:
                return self._given_up[broker]
            started = time.monotonic()
            try:
                answer = ask(broker)
            except UnsupportedRequest as error:
                return _Doubt(f"{error}; audit a copy of its logs", may_pass=False)
            except Unreachable as error:
                self._unreachable[broker] = error
                if time.monotonic() - started > 1:
                    self._given_up[broker] = _Doubt(str(error))
                return _Doubt(str(error))
            self._has_reached_any = True
            return answer

        return dict(zip(brokers, self._pool.map(try_broker, brokers), strict=True))
