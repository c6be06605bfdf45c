"""Asks after a fetch whether the leaders of its logs are still the same (`bronze/cluster/visit/leaders.py`)."""

from collections.abc import Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.messages import PartitionInfo, TopicPartition
from pipeline.bronze.cluster.visit.leaders import check_leaders
from pipeline.bronze.cluster.visit.requests import Requests


class FinalAnswers(NamedTuple):
    """What the cluster said after all logs were read.

    Attributes:
        ends: The answers of the leaders, without those that are known to be replaced.
        unconfirmed: The partitions of which a follower did not confirm the leader epoch.
    """

    ends: Mapping[TopicPartition, object]
    unconfirmed: set[TopicPartition]


def confirm_leaders(
    client: Client,
    partitions: Iterable[PartitionInfo],
    ends: Mapping[TopicPartition, object],
    live_brokers: Collection[int],
) -> FinalAnswers:
    """Takes the partitions as they were planned and the last answers of their leaders, and asks their followers."""
    with ThreadPoolExecutor() as pool:
        check = check_leaders(Requests(client, pool), partitions, live_brokers)
    current_ends = {key: ends[key] for key in ends.keys() - check.replaced}
    return FinalAnswers(current_ends, set(check.unconfirmed))
