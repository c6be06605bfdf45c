"""Moves the only partition of a topic between brokers, as an operator does."""

import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from kafka import KafkaAdminClient
from kafka.protocol.metadata import MetadataRequest

from tests.lab.broker import HOST
from tests.lab.lab import Lab, wait_until
from tests.lab.proxy import Api, Hold, Proxy
from tests.lab.raw import Raw

PATIENT_REPLICAS = {
    "auto.leader.rebalance.enable": "false",
    "replica.lag.time.max.ms": 120_000,
    "replica.socket.timeout.ms": 120_000,
    "broker.session.timeout.ms": 60_000,
}
"""With these settings, only the scenario changes a leader or an ISR, even on a slow machine."""
_PREFERRED_ELECTION = 0


def move_leader(lab: Lab, topic: str, replicas: list[int]) -> None:
    assign_replicas(lab, topic, replicas)
    elect_first_replica(lab, topic)


def assign_replicas(lab: Lab, topic: str, replicas: list[int]) -> None:
    """Even a new order makes the coordinator of each follower resign once more."""
    assert lab.ask.reassign({(topic, 0): replicas}) == [None]
    wait_until(lambda: all(view.replica_nodes == replicas for view in _fetch_views(lab, topic)))
    lab.wait_for_reassignments()
    time.sleep(1)  # A broker tells its clients before its coordinators.


def elect_first_replica(lab: Lab, topic: str) -> None:
    """Asks for a clean election, and waits until all brokers know the result."""
    with closing(KafkaAdminClient(bootstrap_servers=lab.cluster.bootstrap)) as admin:
        admin.elect_leaders(_PREFERRED_ELECTION, {topic: [0]})
    wait_until(
        lambda: all(view.leader_id == view.replica_nodes[0] for view in _fetch_views(lab, topic))
    )


def hold_follower(proxy: Proxy, node: int) -> Hold:
    """Holds the next Fetch request that a broker sends to a leader."""
    return proxy.hold(Api.FETCH, f"broker-{node}-fetcher")


def measure_log(lab: Lab, topic: str, node: int) -> int:
    """Returns the bytes of a replica, including those above the high watermark."""
    folder = lab.cluster.brokers[node - 1].disks["."] / f"{topic}-0"
    return sum(segment.stat().st_size for segment in folder.glob("*.log"))


def _fetch_views(lab: Lab, topic: str) -> Iterator[Any]:
    """Yields the partition's metadata from each broker."""
    for broker in lab.cluster.brokers:
        with Raw(HOST, broker.port) as raw:
            (metadata,) = raw.ask(MetadataRequest[4](topics=[(topic,)])).topics
        yield from metadata.partitions
