"""Decides until when the copied replicas of each partition were current.

A follower that is stopped or lags lacks records, however late its files are copied. Coordinator records and markers
are acknowledged only when all in-sync replicas have them (acks=all), so only such a replica can prove their absence.
`__cluster_metadata` names these replicas. Without that log, the copy has to hold every replica of the partition.
"""

from collections import defaultdict
from collections.abc import Container, Sequence
from functools import cached_property

from pipeline.bronze.coverage.files.clean_stops import Broker, identify_broker
from pipeline.bronze.coverage.replicas.placement import Placement
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import EXPORT, Plan
from pipeline.replay.cluster_history import PartitionState
from pipeline.replay.log_coverage import ALWAYS, NEVER
from schemas.codes import METADATA_TOPIC, TXN_TOPIC


class CurrentReplicas:
    """The replicas of one copy.

    Args:
        patience_ms: A broker whose files end so long before those of others may have been down.
    """

    def __init__(
        self, plan: Plan, copy: int, replicas: Sequence[ReplicaFacts], patience_ms: int
    ) -> None:
        self._history = plan.histories.get(copy)
        self._patience_ms = patience_ms
        self._log_dirs = {disk.path: disk for disk in plan.log_dirs if disk.copy == copy}
        self._folders = {folder.replica_id: folder for folder in plan.replicas}
        self._copied: dict[tuple[str, int], list[ReplicaFacts]] = defaultdict(list)
        self._newest_ms: dict[int | None, int] = defaultdict(lambda: NEVER)
        for replica in replicas:
            self._copied[replica.topic, replica.partition].append(replica)
            newest_ms = max(self._newest_ms[replica.broker_id], replica.read_until_ms or NEVER)
            self._newest_ms[replica.broker_id] = newest_ms
        self._stopped = {
            disk.broker_id for disk in self._log_dirs.values() if disk.is_clean_shutdown
        }
        end_offsets = {replica.replica_id: replica.log_end_offset for replica in replicas}
        self._placement = Placement(plan, copy, end_offsets)
        self._with_metadata = {log.broker_id for log in replicas if log.topic == METADATA_TOPIC}

    def find_until_ms(self, replica: ReplicaFacts, ignored: Container[int | None] = ()) -> int:
        """Returns the last time at which a copied replica of this one's partition had all acknowledged records.

        The replicas of `ignored` brokers do not count.
        """
        if self._is_from_leader(replica):
            return NEVER if replica.broker_id in ignored else ALWAYS
        brokers = {
            self._identify(peer)
            for peer in self._copied[replica.topic, replica.partition]
            # The replayed replica stands in for the others only if nothing shows that they had more.
            if peer.topic_id == replica.topic_id
            and peer.broker_id not in ignored
            and (peer == replica or not peer.is_end_missing or _is_covered(peer, replica))
        }
        return self._find(replica.topic, replica.partition, replica.topic_id, brokers)

    def find_listed_until_ms(self, topic: str, partition: int) -> int:
        """Returns the same for the brokers whose checkpoints list a partition, even without its folder."""
        if any(
            disk.fetch and disk.fetch.get_log(topic, partition) for disk in self._log_dirs.values()
        ):
            return ALWAYS
        return self._find(topic, partition, None, self._placement.holders[topic][partition])

    @cached_property
    def is_single_broker(self) -> bool:
        """Whether the copy has one broker, and nothing in it suggests another."""
        brokers = {identify_broker(disk) for disk in self._log_dirs.values()}
        if len(brokers) != 1:
            return False
        named = {name for _, name in brokers}
        for state in self._history.partitions if self._history else ():
            named.update(state.replicas)
        for disk in self._log_dirs.values():
            for logs in disk.fetch.logs.values() if disk.fetch else ():
                named.update(broker for log in logs.values() for broker in log.replicas)
        return len(named) == 1 and not self._placement.may_lack_brokers

    def _is_from_leader(self, replica: ReplicaFacts) -> bool:
        is_fetched = self._log_dirs[replica.log_dir].fetch is not None
        return is_fetched or self._folders[replica.replica_id].source == EXPORT

    def _identify(self, replica: ReplicaFacts) -> Broker:
        return identify_broker(self._log_dirs[replica.log_dir])

    def _find(self, topic: str, partition: int, topic_id: str | None, brokers: set[Broker]) -> int:
        ids = {name for _, name in brokers if isinstance(name, int)}
        states = self._history.list_states(topic, partition, topic_id) if self._history else []
        if self._history and states and ids:
            return self._read_history(states, ids, self._history.read_until_ms)
        if self._placement.may_lack_brokers or len(brokers) < self._placement.replica_counts[topic]:
            return NEVER
        # A broker that was stopped while others went on may have left its partitions to a broker that is not copied.
        if len(ids) == 1 and (topic == TXN_TOPIC or ids <= self._stopped):
            return self._find_alive_until(ids.pop(), max(self._newest_ms.values(), default=NEVER))
        return ALWAYS

    def _read_history(self, states: list[PartitionState], brokers: set[int], end_ms: int) -> int:
        """The metadata log may be stale itself. After its end, only all replicas together are known to be current."""
        last = states[-1]
        known_ms = ALWAYS if brokers >= set(last.replicas) else end_ms
        if last.leader is None and (known_ms == ALWAYS or brokers & {*last.isr, *last.elr}):
            return known_ms  # Nothing is written to an offline partition.
        until_ms = known_ms
        for state in reversed(states):
            if in_sync := brokers.intersection(state.isr):
                # A broker that runs follows the metadata log. If its own replica is behind, so are its other files.
                alive_ms = max(
                    self._find_alive_until(broker, end_ms)
                    if broker in self._with_metadata
                    else ALWAYS
                    for broker in in_sync
                )
                return min(state.timestamp_ms if until_ms == NEVER else until_ms, alive_ms)
            # A snapshot does not say since when its state held.
            until_ms = NEVER if state.is_snapshot else state.timestamp_ms
        return NEVER

    def _find_alive_until(self, broker_id: int, cluster_ms: int) -> int:
        newest_ms = self._newest_ms[broker_id]
        return newest_ms if newest_ms + self._patience_ms < cluster_ms else ALWAYS


def _is_covered(peer: ReplicaFacts, replayed: ReplicaFacts) -> bool:
    return peer.high_watermark is not None and peer.high_watermark <= replayed.log_end_offset
