"""Sends the requests of a visit to many brokers at once, and turns each failure into a reason that can be printed."""

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from pipeline.bronze.cluster.client import Answers, Client
from pipeline.bronze.cluster.messages import (
    PartitionInfo,
    Refusal,
    TopicPartition,
    Transaction,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.model.grouping import group_values
from pipeline.model.manual import cite_page

ReplicaKey = tuple[int, TopicPartition]
"""A broker, and a partition that it stores."""


class VisitObstacle(NamedTuple):
    """Why something is not known, and whether another round may help. The cause names no topic and no id."""

    cause: str
    may_pass: bool = True
    refusal: Refusal | None = None


class Owners(NamedTuple):
    """What the coordinators said: broker and state by producer id, and why a broker's list is missing."""

    by_producer: Mapping[int, list[tuple[int, Transaction]]]
    failure: VisitObstacle | None


def explain_refusal(refusal: Refusal, permission: str) -> VisitObstacle:
    """Names the permission that the request needs, if the broker refused it for that reason."""
    if refusal.is_missing_right:
        return VisitObstacle(
            f"the permission {permission} is missing ({refusal.name})", False, refusal
        )
    return VisitObstacle(f"the broker answered with the error {refusal.name}", True, refusal)


class Requests:
    """The requests of one visit.

    Attributes:
        unreachable: The brokers that have failed to answer at least once.
    """

    def __init__(self, client: Client, pool: ThreadPoolExecutor) -> None:
        self.client = client
        self._pool = pool
        self.unreachable: dict[int, Unreachable] = {}
        self.has_reached_any = False
        self._given_up: dict[int, VisitObstacle] = {}

    def ask_brokers[Answer](
        self, brokers: Collection[int], ask: Callable[[int], Answer]
    ) -> dict[int, Answer | VisitObstacle]:
        """Asks all at once. A broker that has timed out once is not asked again."""

        def try_broker(broker: int) -> Answer | VisitObstacle:
            if broker in self._given_up:
                return self._given_up[broker]
            started = time.monotonic()
            try:
                answer = ask(broker)
            except UnsupportedRequest as error:
                return VisitObstacle(
                    f"{error}. If you run this broker yourself, audit a copy of its log directories. For a service "
                    f"such as Azure Event Hubs, {cite_page('guides/fetch.md')} says what can be checked",
                    may_pass=False,
                )
            except Unreachable as error:
                self.unreachable[broker] = error
                if time.monotonic() - started > 1:
                    self._given_up[broker] = VisitObstacle(str(error))
                return VisitObstacle(str(error))
            self.has_reached_any = True
            return answer

        return dict(zip(brokers, self._pool.map(try_broker, brokers), strict=True))

    def ask_replicas[Answer](
        self,
        replicas: Iterable[tuple[int, PartitionInfo]],
        ask: Callable[[int, list[PartitionInfo]], Answers[Answer]],
    ) -> tuple[dict[ReplicaKey, Answer], dict[ReplicaKey, VisitObstacle]]:
        """Sends one request to each broker, and returns the answers and the failures."""
        by_broker = group_values(replicas)
        results = {}
        failures = {}
        replies = self.ask_brokers(by_broker, lambda broker: ask(broker, by_broker[broker]))
        for broker, answers in replies.items():
            for key in (partition.key for partition in by_broker[broker]):
                if isinstance(answers, VisitObstacle):
                    failures[broker, key] = answers
                elif isinstance(answer := answers.get(key, Refusal("nothing", True)), Refusal):
                    failures[broker, key] = explain_refusal(answer, "Read on the topic")
                else:
                    results[broker, key] = answer
        return results, failures

    def find_owners(self, brokers: Collection[int], producer_ids: Collection[int]) -> Owners:
        """Asks the coordinators on some brokers for the transactional ids that hold some producer ids."""

        def ask(broker: int) -> list[Transaction | Refusal]:
            ids = self.client.list_transactions(broker, producer_ids=producer_ids)
            if isinstance(ids, Refusal):
                return [ids]
            return list(self.client.describe_transactions(broker, ids).values()) if ids else []

        by_producer = defaultdict(list)
        failure = None
        for broker, states in self.ask_brokers(brokers if producer_ids else (), ask).items():
            if isinstance(states, VisitObstacle):
                failure = states._replace(
                    cause=f"a transaction coordinator could not be asked: {states.cause}"
                )
                continue
            for state in states:
                if isinstance(state, Refusal):
                    failure = explain_refusal(state, "Describe on its transactional id")
                else:
                    by_producer[state.producer_id].append((broker, state))
        return Owners(by_producer, failure)
