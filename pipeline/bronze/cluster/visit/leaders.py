"""Asks the followers of a partition whether its leader is still the leader.

A leader that is cut off from the controller does not learn that it was replaced. It goes on to report its old end and
its open transactions, while the coordinators send their markers to its successor. That successor was one of its
followers, and refuses a request with the old leader epoch (KIP-320). The same holds for a coordinator, which is the
leader of a partition of `__transaction_state`.

Tests: `tests/property/test_former_leaders.py`, `tests/fetch/test_fetch_order.py`.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from pipeline.bronze.cluster.messages import LATEST, PartitionInfo, TopicPartition
from pipeline.bronze.cluster.visit.requests import Requests, VisitObstacle


class LeaderCheck(NamedTuple):
    """The partitions whose leaders may be former ones.

    Attributes:
        unconfirmed: For each of them, a follower that did not confirm the leader epoch, and why.
        replaced: Those of them of which a follower knows a later epoch.
    """

    unconfirmed: dict[TopicPartition, tuple[int, VisitObstacle]]
    replaced: set[TopicPartition]


def check_leaders(
    requests: Requests, partitions: Iterable[PartitionInfo], live_brokers: Collection[int]
) -> LeaderCheck:
    """Takes partitions whose leaders have answered, and asks their followers.

    Every in-sync follower has to confirm the epoch. Another one on a live broker counts only if it knows a later
    epoch, as after an unclean election.
    """
    followers = [
        (broker, partition)
        for partition in dict.fromkeys(partitions)
        for broker in partition.replicas
        if broker != partition.leader
        and (broker in partition.in_sync_replicas or broker in live_brokers)
    ]
    _, failures = requests.ask_replicas(
        followers,
        lambda broker, logs: requests.client.list_offsets(broker, logs, LATEST, any_replica=True),
    )
    check = LeaderCheck({}, set())
    for broker, partition in followers:
        if (obstacle := failures.get((broker, partition.key))) is None:
            continue
        is_replaced = bool(obstacle.refusal and obstacle.refusal.name == "FENCED_LEADER_EPOCH")
        if is_replaced:
            check.replaced.add(partition.key)
        if is_replaced or broker in partition.in_sync_replicas:
            check.unconfirmed[partition.key] = broker, obstacle
    return check
