"""Says which logs the groups read, and over which part of each the ledger can count records."""

from collections.abc import Mapping
from typing import NamedTuple

from pipeline.bronze.coverage.nights.night import NightLog
from pipeline.bronze.inputs.inventory import Plan, compute_stable_id
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts


class TopicLifetime(NamedTuple):
    """What `__cluster_metadata` says about the topic to which a copied log belongs.

    Attributes:
        known_from_ms: The topic existed from this time on.
        other_before_ms: Before this time, its name belonged to another topic.
        deleted_ms: When it was deleted.
    """

    known_from_ms: int = ALWAYS
    other_before_ms: int = NEVER
    deleted_ms: int = ALWAYS


class LedgerLog(NamedTuple):
    """The replayed replica of a partition.

    Attributes:
        start_offset: `CopiedLog.deleted_below`.
        unbroken_offset: The files hold every batch from here on, unchanged by the cleaner.
        cleaner_offset: The cleaner's checkpoint, or 0.
        lacks_records: The copy lacks records that the partition still has, so not every hole is due to compaction.
        has_unread_records: Records of an internal topic could not be decoded, which leaves no hole.
        has_true_end: Nothing suggests that the partition was longer when it was copied.
        night: Where an incremental audit began in it; None in other audits.
    """

    replica_id: int
    start_offset: int
    unbroken_offset: int
    end_offset: int
    cleaner_offset: int
    lacks_records: bool
    has_unread_records: bool
    has_true_end: bool
    lifetime: TopicLifetime
    night: NightLog | None = None


class CommittedPartition(NamedTuple):
    """An input partition, and a partition of `__consumer_offsets` that holds commits for it."""

    copy: int
    topic: str
    partition: int
    offsets_partition: int
    has_transactions: bool
    has_plain_commits: bool

    def to_task(self, logs: Mapping[Key, LedgerLog]) -> tuple[int, str, int, int, int]:
        """Returns a row of `TASKS`. Without the input partition, only the commits of one group have to meet."""
        key = PartitionKey(self.copy, self.topic, self.partition)
        log = logs.get(key)
        task_id = log.replica_id if log else compute_stable_id(*key, self.offsets_partition)
        return self.copy, self.topic, self.partition, self.offsets_partition, task_id


COMMITTED_PARTITIONS = Query(
    CommittedPartition,
    """SELECT copy, topic, partition, offsets_partition, bool_or(is_transactional) AS has_transactions,
        bool_or(NOT is_transactional) AS has_plain_commits
    FROM {offset_summary} GROUP BY ALL""",
    needs=("committed_offset",),
)


def describe_logs(facts: Facts) -> dict[Key, LedgerLog]:
    """Describes each partition that was copied."""
    folders = {folder.replica_id: folder for folder in facts.plan.replicas}
    lifetimes = _list_lifetimes(facts.plan)
    logs = {}
    for key, replica in facts.replayed_logs.items():
        copied = facts.copied_logs[replica.replica_id]
        coverage = facts.coverage.partitions[key]
        start = copied.deleted_below
        cleaner_offset = replica.cleaner_offset or 0
        # `lacks_segment` also holds for a log whose first segments were removed by retention.
        has_gap = replica.lacks_segment and coverage.unbroken_offset > max(start, cleaner_offset)
        has_lost_segment = bool(folders[replica.replica_id].lost_segments) or (
            has_gap and not copied.is_fetched
        )
        log_dir = facts.plan.log_dir_by_path[replica.log_dir]
        # The checkpoint of a running broker is normally ahead of a log that was copied before it.
        is_short = coverage.may_end_early or (replica.may_end_early and log_dir.is_clean_shutdown)
        logs[key] = LedgerLog(
            replica_id=replica.replica_id,
            start_offset=start,
            unbroken_offset=coverage.unbroken_offset,
            end_offset=copied.end_offset,
            cleaner_offset=cleaner_offset,
            lacks_records=replica.is_damaged or copied.lacks_start or has_lost_segment,
            has_unread_records=replica.has_unread_records,
            has_true_end=coverage.is_current and not is_short,
            lifetime=lifetimes.get(
                (replica.copy, replica.topic, replica.topic_id), TopicLifetime()
            ),
            night=facts.night.logs[replica.replica_id] if facts.night else None,
        )
    return logs


def _list_lifetimes(plan: Plan) -> dict[tuple[int, str, str | None], TopicLifetime]:
    """Returns the lifetimes by copy, name and topic id. Without an id, a name stands for its last topic."""
    lifetimes: dict[tuple[int, str, str | None], TopicLifetime] = {}
    for copy, history in plan.histories.items():
        for topic in history.topics:
            may_follow_other = (copy, topic.topic, None) in lifetimes or history.complete_since_ms
            is_new = may_follow_other and not topic.is_snapshot
            lifetime = TopicLifetime(
                known_from_ms=topic.timestamp_ms if may_follow_other else NEVER,
                other_before_ms=topic.timestamp_ms if is_new else NEVER,
                deleted_ms=topic.deleted_ms or ALWAYS,
            )
            lifetimes[copy, topic.topic, topic.topic_id] = lifetime
            lifetimes[copy, topic.topic, None] = lifetime
    return lifetimes
