"""Makes the notes and the doubts that a fetch stores beside the logs."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from pipeline.bronze.cluster.fetch.leaders import FinalAnswers
from pipeline.bronze.cluster.fetch.log import LogCopy
from pipeline.bronze.cluster.fetch.plan import Planner
from pipeline.bronze.cluster.fetch.settings import ClusterSettings
from pipeline.bronze.cluster.messages import TopicPartition
from pipeline.bronze.cluster.topic_scope import TopicScope
from pipeline.bronze.inputs.fetch_notes import Cut, FetchedLog, FetchNotes
from pipeline.bronze.inputs.served_offsets import CoordinatorAnswers
from pipeline.model.advice import ACL_WARNING
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import Visit, VisitDoubt
from schemas.codes import TXN_TOPIC

_MAY_HIDE_TOPICS = (
    "the copy may lack a topic that an ACL hides from this user. This user cannot list the "
    f"ACLs, and {TXN_TOPIC} does not name every topic that transactions have used. Grant "
    f"Describe on the cluster, or list the topics by name in --topics. {ACL_WARNING}."
)


def note_cluster(
    config: Config, planner: Planner, logs: Sequence[LogCopy], scope: TopicScope | None
) -> FetchNotes:
    failures = [*planner.failures, *(log.failure for log in logs if log.failure)]
    if scope:
        failures += scope.list_missed_inputs()
    coordinators = [log for log in logs if log.task.partition.topic == TXN_TOPIC]
    return FetchNotes(
        topics=config.selection.topics,
        partition_counts=planner.partition_counts,
        failures=failures,
        limits=planner.settings.limits,
        are_coordinators_idle=bool(coordinators)
        and all(failure.topic != TXN_TOPIC for failure in failures)
        and all(log.state.end_offset == log.task.noted_offset for log in coordinators),
        is_throttled=any(log.noticed.is_throttled for log in logs),
        is_topic_scope=scope is not None,
        positions=scope.positions if scope else {},
        absent_topics=sorted(planner.absent_topics) if scope else [],
    )


def note_broker(
    notes: FetchNotes,
    broker: int,
    log_notes: dict[str, dict[int, FetchedLog]],
    settings: ClusterSettings,
    served_offsets: dict[int, CoordinatorAnswers],
) -> FetchNotes:
    """Adds the logs, settings and answers of one broker to the notes about the cluster."""
    topics = sorted(log_notes.keys() & settings.by_topic.keys())
    own_notes = {
        "logs": log_notes,
        "topic_settings": {topic: settings.by_topic[topic] for topic in topics},
        "inherited_settings": {
            topic: names
            for topic, names in settings.inherited_by_topic.items()
            if topic in log_notes
        },
        "broker_settings": settings.by_broker.get(broker, {}),
        "served_offsets": served_offsets,
    }
    return notes.model_copy(update=own_notes)


def note_logs(
    logs: Sequence[LogCopy],
    started_offsets: Mapping[TopicPartition, int],
    final: FinalAnswers,
) -> dict[str, dict[int, FetchedLog]]:
    notes: dict[str, dict[int, FetchedLog]] = defaultdict(dict)
    for log in logs:
        partition = log.task.partition
        start_offset = log.state.segments[0].base_offset
        key = partition.key
        cut: Cut = "since" if start_offset > log.task.readable_offset else "tiered"
        notes[key.topic][key.partition] = FetchedLog(
            start_offset=start_offset,
            end_offset=log.state.end_offset,
            started_offset=started_offsets.get(key),
            noted_offset=log.task.noted_offset if key.topic == TXN_TOPIC else None,
            may_be_former_leader=key in final.unconfirmed,
            cut=cut if start_offset > log.task.log_start_offset else None,
            change="truncated" if log.noticed.inherits_truncation else log.noticed.change,
            has_broker_damage=log.state.has_broker_damage,
            has_grown=final.ends.get(key) != log.task.noted_offset,
            may_skip_offsets=log.task.may_skip_offsets,
            leader=partition.leader,
            leader_epoch=partition.leader_epoch,
            replicas=partition.replicas,
            isr=partition.in_sync_replicas,
            abort_checksums=log.state.abort_checksums,
        )
    return dict(notes)


def add_doubts(
    visit: Visit, planner: Planner, logs: Sequence[LogCopy], scope: TopicScope | None
) -> Visit:
    """Returns the visit with the doubts that depend on the fetched logs."""
    if visit.may_miss_denied_topics and not _name_every_topic(logs):
        visit = visit.with_doubts([*visit.list_doubts(), VisitDoubt(_MAY_HIDE_TOPICS)])
    if scope:
        visit = visit.with_doubts(
            [*visit.list_doubts(), *_list_unclear_holes(scope, planner, logs)]
        )
    return visit


def _name_every_topic(logs: Sequence[LogCopy]) -> bool:
    """Whether the coordinators' logs still name each topic that a transaction has ever listed."""
    coordinators = [log for log in logs if log.task.partition.topic == TXN_TOPIC]
    return bool(coordinators) and not any(
        log.state.has_holes or log.task.start_offset for log in coordinators
    )


def _list_unclear_holes(
    scope: TopicScope, planner: Planner, logs: Sequence[LogCopy]
) -> Iterator[VisitDoubt]:
    """If the offsets that Redpanda skips were taken for compaction, a pipeline would pass almost unchecked."""
    if not planner.may_be_redpanda:
        return
    topics = scope.list_declared_topics() - planner.settings.by_topic.keys()
    keys = {
        log.task.partition.key
        for log in logs
        if log.task.partition.topic in topics
        and log.state.has_holes
        and log.state.may_have_transactions
    }
    if keys:
        yield VisitDoubt(
            f"{min(keys).topic} has holes, which can be compaction or the offsets that Redpanda skips. To compare "
            "its records, grant DescribeConfigs on the topics",
            tuple(sorted(keys)),
        )
