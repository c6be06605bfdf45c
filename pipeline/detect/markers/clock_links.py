"""Says which logs of a copy are shown to have clocks that agree.

Markers link the clock of their leader with that of their coordinator, if the whole range of differences that they allow
is small (`replay/markers/clock_bounds.py`). Logs with the same leader share a clock. For example, a transaction that
writes to `invoices-0` and commits offsets links both of these leaders with its coordinator, and so with each other.
Each link allows a difference of about `clock_skew_ms`.

Tests: `tests/gold/registry/test_application_clocks.py`.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.query import Query
from pipeline.replay.markers.clock import COMMIT_ALLOWANCE_MS
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.silver.facts import Facts
from schemas.codes import TXN_TOPIC


class _Leader(NamedTuple):
    copy: int
    topic: str
    partition: int
    leader_epoch: int | None


class _Broker(NamedTuple):
    copy: int
    broker_id: int


class _MarkerLink(NamedTuple):
    copy: int
    topic: str
    partition: int
    marker_leader_epoch: int | None
    coordinator_partition: int
    marker_coordinator_epoch: int | None


_Clock = _Leader | _Broker
_MARKER_LINKS = Query(
    _MarkerLink,
    f"""SELECT copy, topic, partition, marker_leader_epoch, coordinator_partition, marker_coordinator_epoch
    FROM {{partition_txn}}
    JOIN (SELECT copy, topic, partition, marker_offset, prepare_ms, complete_ms FROM {{transaction_partition}})
        USING (copy, topic, partition, marker_offset)
    WHERE alignment = '{MarkerAlignment.ALIGNED}' AND clock_ahead_ms IS NULL
    GROUP BY ALL
    HAVING min(marker_ms - prepare_ms) <= :limit_ms AND min(complete_ms - marker_ms) <= :limit_ms""",
    needs=("partition_txn", "transaction_partition"),
)


class ClockLinks:
    """The clocks of a run, in groups that agree."""

    def __init__(self, facts: Facts) -> None:
        neighbours: dict[_Clock, set[_Clock]] = defaultdict(set)
        for first, second in (*_link_by_markers(facts), *_link_to_brokers(facts)):
            neighbours[first].add(second)
            neighbours[second].add(first)
        self._group_of: dict[_Clock, _Clock] = {}
        for start in neighbours:
            pending = [start]
            while pending:
                clock = pending.pop()
                if clock not in self._group_of:
                    self._group_of[clock] = start
                    pending += neighbours[clock]

    def do_agree(self, first: ReplicaFacts, second: ReplicaFacts) -> bool:
        """Whether the clocks of the last leaders of two logs are linked."""
        leaders = (_Leader(*log.key, log.max_leader_epoch) for log in (first, second))
        return len({self._group_of.get(leader, leader) for leader in leaders}) == 1


def _link_by_markers(facts: Facts) -> Iterator[tuple[_Clock, _Clock]]:
    limit_ms = facts.config.clock_skew_ms + COMMIT_ALLOWANCE_MS
    for row in facts.select(_MARKER_LINKS, limit_ms=limit_ms):
        yield (
            _Leader(row.copy, row.topic, row.partition, row.marker_leader_epoch),
            _Leader(row.copy, TXN_TOPIC, row.coordinator_partition, row.marker_coordinator_epoch),
        )


def _link_to_brokers(facts: Facts) -> Iterator[tuple[_Clock, _Clock]]:
    """Yields the leaders whose broker is named by the metadata log or by a fetch, or holds the only replica."""
    for log in facts.replayed_logs.values():
        history = facts.plan.histories.get(log.copy)
        brokers: dict[int | None, int | None] = {}
        if history:
            states = history.list_states(log.topic, log.partition, log.topic_id)
            brokers = {state.leader_epoch: state.leader for state in states}
        elif fetched := facts.get_fetched_log(log):
            brokers = {fetched.leader_epoch: fetched.leader}
        elif log.is_current and len(facts.replicas_by_partition[log.key]) == 1:
            brokers = {log.max_leader_epoch: log.broker_id}
        for leader_epoch, broker_id in brokers.items():
            if broker_id is not None:
                yield _Leader(*log.key, leader_epoch), _Broker(log.copy, broker_id)
