"""Tells the replay of `__consumer_offsets` what the driver knows about each of its logs and about their cluster."""

from collections import defaultdict

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import EXPORT
from pipeline.replay.ownership import OffsetsLog
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import describe_logs
from schemas.codes import OFFSETS_TOPIC


def describe_offsets_logs(facts: Facts) -> dict[int, OffsetsLog]:
    """Describes the replayed replicas of `__consumer_offsets`, by replica id."""
    plan = facts.plan
    bounds: dict[int, dict[tuple[str, int], range]] = defaultdict(dict)
    until_ms = {}
    for (copy, topic, partition), log in describe_logs(facts).items():
        if log.has_true_end:
            until_ms[log.replica_id] = facts.coverage.partitions[
                copy, topic, partition
            ].observed_until_ms
        bounds[copy][topic, partition] = range(log.start_offset, log.end_offset)
    topic_ids: dict[int, dict[str, set[str]]] = defaultdict(dict)
    topics = [(replica.copy, replica.topic, replica.topic_id) for replica in plan.replicas]
    for copy, history in plan.histories.items():
        topics += [(copy, topic.topic, topic.topic_id) for topic in history.topics]
    for copy, topic, topic_id in topics:
        if topic_id:
            topic_ids[copy].setdefault(topic, set()).add(topic_id)
    logs = {replica.replica_id for replica in plan.replicas if replica.source != EXPORT}
    return {
        replica.replica_id: OffsetsLog(
            replica.history_start_offset
            if replica.replica_id in logs and not _has_lost_records(facts, replica)
            else 0,
            replica.replica_id in logs,
            topic_ids[replica.copy],
            bounds[replica.copy],
            replica.history_start_offset,
            until_ms=until_ms.get(replica.replica_id, 0),
        )
        for replica in facts.replicas
        if replica.is_replayed and replica.topic == OFFSETS_TOPIC
    }


def _has_lost_records(facts: Facts, replica: ReplicaFacts) -> bool:
    """Whether something other than the cleaner has removed records, which may have been the last of their keys."""
    is_damaged = replica.is_damaged or replica.has_unread_records
    is_start_deleted = facts.copied_logs[replica.replica_id].deleted_below > 0
    return is_damaged or replica.lacks_segment or is_start_deleted
