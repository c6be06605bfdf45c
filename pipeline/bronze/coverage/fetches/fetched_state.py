"""Presents the topics, replicas and settings that a fetch noted in the form of a snapshot of `__cluster_metadata`.

It is one moment and has no past. So it is only stored and shown; no rule reads it as a history.
"""

from pipeline.bronze.inputs.inventory import LogDir, Plan
from pipeline.replay.cluster_history import ClusterHistory, PartitionState, Setting, Topic

NO_OFFSET = -1
"""The `offset` of a row that comes from a fetch and not from a record."""


def build_fetched_states(plan: Plan) -> dict[int, ClusterHistory]:
    """Returns the state of the cluster for each copy whose fetch noted it."""
    states = {}
    for copy in sorted({log_dir.copy for log_dir in plan.log_dirs if log_dir.fetch}):
        topic_ids = {row.topic: row.topic_id for row in plan.replicas if row.copy == copy}
        state = _build_state([disk for disk in plan.log_dirs if disk.copy == copy], topic_ids)
        if state.topics:
            states[copy] = state
    return states


def _build_state(log_dirs: list[LogDir], topic_ids: dict[str, str | None]) -> ClusterHistory:
    time_ms = max(disk.manifest.started_ms for disk in log_dirs if disk.manifest and disk.fetch)
    moment = NO_OFFSET, time_ms, True
    topics: dict[str, Topic] = {}
    partitions: dict[tuple[str, int], PartitionState] = {}
    settings: dict[tuple[str | None, int | None, str], str] = {}
    for log_dir in log_dirs:
        if not (notes := log_dir.fetch):
            continue
        for topic, logs in notes.logs.items():
            topic_id = topic_ids.get(topic) or topic  # Brokers before 2.8 have no topic ids.
            for number, log in logs.items():
                if log.replicas:
                    count = notes.partition_counts.get(topic, 0)
                    topics[topic] = Topic(*moment, topic, topic_id, count)
                    partitions[topic, number] = PartitionState(
                        *moment,
                        topic=topic,
                        topic_id=topic_id,
                        partition=number,
                        leader=log.leader,
                        leader_epoch=log.leader_epoch,
                        replicas=log.replicas,
                        isr=log.isr,
                    )
        for topic, values in notes.topic_settings.items():
            settings |= {(topic, None, name): value for name, value in values.items()}
        if log_dir.broker_id is not None:
            for name, value in notes.broker_settings.items():
                settings[None, log_dir.broker_id, name] = value
    return ClusterHistory(
        read_until_ms=time_ms,
        complete_since_ms=time_ms,
        topics=list(topics.values()),
        partitions=list(partitions.values()),
        settings=[Setting(*moment, *key, value) for key, value in settings.items()],
    )
