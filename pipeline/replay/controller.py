"""Replays the records of `__cluster_metadata` into a `ClusterHistory`.

Source: `MetadataDelta`, `MetadataBatchLoader`, `PartitionRegistration.merge`, `PartitionChangeBuilder.tryElection`,
`ProducerIdControlManager`.
"""

from collections import Counter, defaultdict
from dataclasses import replace
from typing import NamedTuple

from pipeline.replay.cluster_history import (
    CLEAN,
    ELIGIBLE,
    LAST_LEADER,
    UNCLEAN,
    BrokerState,
    ClusterHistory,
    PartitionState,
    ProducerIdBlock,
    Setting,
    Topic,
)
from pipeline.wire.internal_topics import metadata_records as records
from pipeline.wire.internal_topics.cluster_metadata import MetadataEntry, MetadataPart
from pipeline.wire.internal_topics.metadata_records import NO_LEADER, TransactionRecord

PRODUCER_ID_BLOCK_SIZE = 1000


class _Moment(NamedTuple):
    offset: int
    timestamp_ms: int
    is_snapshot: bool


class Controller:
    """Takes snapshots and records in the order of their offsets."""

    def __init__(self) -> None:
        self._history = ClusterHistory()
        self._topics: dict[str, Topic] = {}
        self._partitions: dict[tuple[str, int], PartitionState] = {}
        self._brokers: dict[int, BrokerState] = {}
        self._setting_names: dict[tuple[str | None, int | None], set[str]] = defaultdict(set)
        self._transaction: list[MetadataEntry] | None = None

    def load(self, snapshot: MetadataPart) -> None:
        """Continues from a snapshot. What it lacks was removed in the part of the log that is not there."""
        moment = _Moment(snapshot.end_offset - 1, snapshot.last_timestamp_ms, True)
        self._history = replace(self._history, complete_since_ms=moment.timestamp_ms)
        self._transaction = None
        earlier_settings = self._setting_names
        self._setting_names = defaultdict(set)
        kept = {
            entry.record.topic_id
            for entry in snapshot.entries
            if isinstance(entry.record, records.TopicRecord)
        }
        for topic_id, topic in self._topics.items():
            if topic_id not in kept and topic.deleted_ms is None:
                self._remove_topic(moment, topic)
        for entry in snapshot.entries:
            self._apply(moment, entry.record)
        for resource, names in earlier_settings.items():
            for name in sorted(names - self._setting_names[resource]):
                self._set(moment, records.ConfigRecord(*resource, name, None))
        for broker in self._brokers.values():
            if broker.offset < moment.offset and broker.change != "unregistered":
                identity = broker.broker_id, broker.broker_epoch
                self._change_broker(moment, records.BrokerRecord(*identity, "unregistered", True))

    def append(self, entry: MetadataEntry) -> None:
        """Takes the next record of the log. One inside a transaction counts only once that has ended."""
        due = []
        if isinstance(entry.record, TransactionRecord):
            due = self._transaction or [] if entry.record is TransactionRecord.END else []
            self._transaction = [] if entry.record is TransactionRecord.BEGIN else None
        elif self._transaction is None:
            due = [entry]
        else:
            self._transaction.append(entry)
        for offset, timestamp_ms, record in due:
            self._apply(_Moment(offset, timestamp_ms, False), record)

    def finish(self, read_until_ms: int) -> ClusterHistory:
        counts = Counter(topic_id for topic_id, _ in self._partitions)
        topics = [
            topic._replace(partition_count=counts[key]) for key, topic in self._topics.items()
        ]
        return replace(self._history, read_until_ms=read_until_ms, topics=topics)

    def _apply(self, moment: _Moment, record: records.MetadataRecord) -> None:
        match record:
            case records.PartitionChangeRecord():
                if state := self._partitions.get((record.topic_id, record.partition)):
                    self._add_state(_merge(state, record, moment))
            case records.PartitionRecord() if record.topic_id in self._topics:
                self._add_state(_build_state(self._topics[record.topic_id].topic, record, moment))
            case records.ClearElrRecord():
                for state in self._partitions.values():
                    if state.elr and record.topic in ("", state.topic):
                        change = records.PartitionChangeRecord(
                            state.partition, state.topic_id, elr=()
                        )
                        self._add_state(_merge(state, change, moment))
            case records.TopicRecord():
                self._topics.setdefault(record.topic_id, Topic(*moment, *record))
            case records.RemoveTopicRecord() if record.topic_id in self._topics:
                self._remove_topic(moment, self._topics[record.topic_id])
            case records.BrokerRecord():
                self._change_broker(moment, record)
            case records.ConfigRecord():
                self._set(moment, record)
            case records.ProducerIdsRecord() if record.next_producer_id > 0:
                self._history.producer_id_blocks.append(_build_block(record, moment))

    def _add_state(self, state: PartitionState) -> None:
        self._partitions[state.topic_id, state.partition] = state
        self._history.partitions.append(state)

    def _remove_topic(self, moment: _Moment, topic: Topic) -> None:
        self._topics[topic.topic_id] = topic._replace(deleted_ms=moment.timestamp_ms)
        for name in sorted(self._setting_names[topic.topic, None]):
            self._set(moment, records.ConfigRecord(topic.topic, None, name, None))

    def _change_broker(self, moment: _Moment, record: records.BrokerRecord) -> None:
        before = self._brokers.get(record.broker_id)
        was_fenced = before is None or before.is_fenced
        is_fenced = was_fenced if record.is_fenced is None else record.is_fenced
        state = BrokerState(
            *moment, record.broker_id, record.broker_epoch, record.change, is_fenced
        )
        self._brokers[record.broker_id] = state
        self._history.brokers.append(state)

    def _set(self, moment: _Moment, record: records.ConfigRecord) -> None:
        names = self._setting_names[record.topic, record.broker_id]
        if record.value is None:
            names.discard(record.name)
        else:
            names.add(record.name)
        self._history.settings.append(Setting._make((*moment, *record)))


def _build_block(record: records.ProducerIdsRecord, moment: _Moment) -> ProducerIdBlock:
    end = record.next_producer_id
    if moment.is_snapshot or record.broker_epoch < 0:
        return ProducerIdBlock(*moment, None, 0, end - 1)
    return ProducerIdBlock(*moment, record.broker_id, max(end - PRODUCER_ID_BLOCK_SIZE, 0), end - 1)


def _build_state(topic: str, record: records.PartitionRecord, moment: _Moment) -> PartitionState:
    return PartitionState(
        *moment,
        topic=topic,
        topic_id=record.topic_id,
        partition=record.partition,
        leader=None if record.leader == NO_LEADER else record.leader,
        leader_epoch=record.leader_epoch,
        replicas=record.replicas,
        isr=record.isr,
        elr=record.elr,
        is_recovering=record.is_recovering,
        # While a partition is offline, the controller keeps its last leader in this list.
        previous_leader=record.last_known_elr[0] if len(record.last_known_elr) == 1 else None,
    )


def _merge(
    before: PartitionState, change: records.PartitionChangeRecord, moment: _Moment
) -> PartitionState:
    leader = before.leader if change.leader is None else change.leader
    state = PartitionState(
        *moment,
        topic=before.topic,
        topic_id=before.topic_id,
        partition=before.partition,
        leader=None if leader == NO_LEADER else leader,
        leader_epoch=before.leader_epoch + (change.leader is not None),
        replicas=before.replicas if change.replicas is None else change.replicas,
        isr=before.isr if change.isr is None else change.isr,
        elr=before.elr if change.elr is None else change.elr,
        is_recovering=before.is_recovering
        if change.is_recovering is None
        else change.is_recovering,
        previous_leader=before.previous_leader if before.leader is None else before.leader,
    )
    if state.leader in (None, before.leader):
        return state
    return state._replace(election=_classify_election(before, state))


def _classify_election(before: PartitionState, after: PartitionState) -> str:
    if after.leader in before.isr:
        return CLEAN
    if after.leader in before.elr:
        return ELIGIBLE
    if before.leader is not None and not after.is_recovering:
        return CLEAN  # The record that completes a reassignment both adds a replica to the ISR and elects it.
    return LAST_LEADER if after.leader == after.previous_leader else UNCLEAN
