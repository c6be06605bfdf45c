"""Says which brokers of a copy hold each partition, and whether that suggests brokers that were not copied."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import cached_property

from pipeline.bronze.coverage.files.clean_stops import Broker, identify_broker
from pipeline.bronze.inputs.inventory import Plan
from schemas.codes import TXN_TOPIC

MANY_PARTITIONS = 10
"""One broker of several holds so many consecutive partitions only if it holds all."""
_USUAL_REPLICAS = 3
"""The default of `transaction.state.log.replication.factor`."""


class Placement:
    """The replicas that the folders and checkpoints of one copy name.

    Args:
        end_offsets: Where each log that was read ends, by replica id.
    """

    def __init__(self, plan: Plan, copy: int, end_offsets: Mapping[int, int]) -> None:
        self._plan = plan
        self._end_offsets = end_offsets
        self._log_dirs = [disk for disk in plan.log_dirs if disk.copy == copy]
        self._logs = [
            log for log in plan.replicas if log.copy == copy and log.replica_id in end_offsets
        ]

    @cached_property
    def holders(self) -> dict[str, dict[int, set[Broker]]]:
        """The brokers that hold each partition."""
        holders: dict[str, dict[int, set[Broker]]] = defaultdict(lambda: defaultdict(set))
        for log in self._logs:
            log_dir = self._plan.log_dir_by_path[log.log_dir_path]
            holders[log.topic][log.partition].add(identify_broker(log_dir))
        for log_dir in self._log_dirs:
            for topic, partition in log_dir.high_watermarks:
                holders[topic][partition].add(identify_broker(log_dir))
        return holders

    @cached_property
    def replica_counts(self) -> dict[str, int]:
        """The replication factor of each topic is at least this."""
        return {topic: max(map(len, held.values())) for topic, held in self.holders.items()}

    @cached_property
    def lacks_brokers(self) -> bool:
        """Whether `__transaction_state`, which Kafka spreads evenly, shows that a broker or a disk was not copied."""
        holders = self.holders.get(TXN_TOPIC)
        if not holders:
            return False
        count = self.replica_counts[TXN_TOPIC]
        if any(len(holders.get(number, ())) < count for number in range(max(holders) + 1)):
            return True
        return self._has_each_broker_all and self._are_empty_logs_led == {True, False}

    @cached_property
    def may_lack_brokers(self) -> bool:
        """Whether the copy lacks brokers, or looks just as a part of a small cluster would."""
        if self.lacks_brokers:
            return True
        if len(self.holders.get(TXN_TOPIC, ())) < MANY_PARTITIONS or not self._has_each_broker_all:
            return False
        if self._are_empty_logs_led == {False}:
            # A broker that is catching up after a restart leads nothing. But the copy may also lack these files.
            has_epoch_files = any(folder.leader_epochs for folder in self._plan.replicas)
            return has_epoch_files and not any(disk.is_clean_shutdown for disk in self._log_dirs)
        return not self._are_empty_logs_led and self.replica_counts[TXN_TOPIC] < _USUAL_REPLICAS

    @property
    def _has_each_broker_all(self) -> bool:
        """Whether each broker has every partition of `__transaction_state`."""
        brokers: Iterable[set[Broker]] = self.holders[TXN_TOPIC].values()
        return len(set().union(*brokers)) <= self.replica_counts[TXN_TOPIC]

    @cached_property
    def _are_empty_logs_led(self) -> set[bool]:
        """The answers for the empty partitions of `__transaction_state`: is their leader in the copy?

        Only a leader notes its epoch in an empty log (Kafka: `Partition.makeLeader`).
        """
        logs = [log for log in self._logs if log.topic == TXN_TOPIC]
        filled = {log.partition for log in logs if self._end_offsets[log.replica_id]}
        led = {log.partition for log in logs if log.leader_epochs}
        return {log.partition in led for log in logs if log.partition not in filled}
