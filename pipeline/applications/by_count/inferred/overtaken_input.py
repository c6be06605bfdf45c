"""Finds groups whose latest commit lies below the log start, so that they can no longer read their next records.

Once a transaction of the group has committed past the deleted offsets, `skipped_input` takes over.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.classes import FORMER_INPUT, OVERTAKEN
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile, Profiles
from pipeline.applications.by_count.inferred.assigned_topics import GroupInput, check_assigned
from pipeline.applications.by_count.inferred.deleted_input import (
    TopicOffsets,
    advise_repair,
    classify_topics,
    cover_lost,
)
from pipeline.bronze.coverage.replicas.replica_facts import has_stood_still
from pipeline.detect.common.declarations import assume_position, must_read
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey, Partition, TopicKey
from pipeline.model.query import Query
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC

_ACTIVE_MS = 300_000
"""The default of `max.poll.interval.ms`. A running consumer commits at least this often if it has records."""
_PLACES_CITED = 5


class _Behind(NamedTuple):
    """A latest commit below the log start. `topic_commit_ms` is the group's last commit anywhere in the topic."""

    copy: int
    group_id: str
    topic: str
    partition: int
    offsets_partition: int
    record_offset: int
    append_ms: int | None
    topic_commit_ms: int | None
    topic_record_offset: int
    committed_offset: int
    log_start_offset: int
    group_member_count: int | None

    @property
    def gap(self) -> int:
        return self.log_start_offset - self.committed_offset


_BEHIND = Query(
    _Behind,
    """
    SELECT * FROM (
        SELECT *, max(append_ms) OVER (PARTITION BY copy, group_id, topic) AS topic_commit_ms,
            max(record_offset) OVER (PARTITION BY copy, group_id, topic) AS topic_record_offset
        FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE is_latest
    )
    WHERE committed_offset BETWEEN 0 AND log_start_offset - 1 AND NOT count_reason <=> 'topic_recreated'""",
    needs=("groups",),
    inputs=GROUPS,
)


_WITH_MEMBERS = Query(
    GroupKey,
    "SELECT * FROM {group_period} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE end_ms IS NULL",
    needs=("groups", "group_period"),
    inputs=GROUPS,
)


class _Overtaken(NamedTuple):
    """A topic in which the latest commits of a group lie below the log start.

    Attributes:
        is_in_use: The topic is declared, or the group still commits other partitions of it.
        may_be_abandoned: It commits without transactions, and its members have left. Every cluster has such groups,
            from tests and console consumers. If one comes back, `consumer_history` reports its skip.
    """

    profile: Profile
    topic: str
    commits: list[_Behind]
    offsets: TopicOffsets
    assumes: Sequence[Assumption]
    is_in_use: bool
    may_be_abandoned: bool

    @property
    def severity(self) -> str:
        if not self.is_certainly_behind:
            return INFO
        if self.is_in_use:
            return MAJOR
        return INFO if self.may_be_abandoned else MINOR

    @property
    def is_certainly_behind(self) -> bool:
        return not any(assumption.value.is_temporary for assumption in self.assumes)


class _FormerInput(NamedTuple):
    """The same for a topic that the group has stopped reading."""

    profile: Profile
    commit: _Behind


OvertakenInput = _Overtaken | _FormerInput


def find_overtaken_input(facts: Facts, profiles: Profiles) -> dict[GroupKey, list[OvertakenInput]]:
    """Returns at most one value for a group and topic."""
    groups = [key for key, profile in profiles.items() if profile.is_overtaken]
    behind = sorted(facts.select(_BEHIND, groups=groups))
    offsets = classify_topics(facts, [TopicKey(commit.copy, commit.topic) for commit in behind])
    return group_rows(_judge_commits(facts, behind, profiles, offsets), lambda row: row.profile.key)


def describe_overtaken_input(overtaken: OvertakenInput) -> Finding:
    if isinstance(overtaken, _FormerInput):
        return _describe_former(overtaken.commit, overtaken.profile)
    return _describe_overtaken(overtaken)


def _judge_commits(
    facts: Facts,
    behind: Sequence[_Behind],
    profiles: Profiles,
    offsets: dict[tuple[int, str], TopicOffsets],
) -> Iterator[OvertakenInput]:
    by_input = group_rows(
        behind, lambda commit: GroupInput(commit.copy, commit.group_id, commit.topic)
    )
    overtaken = {
        key: commits
        for key, commits in by_input.items()
        if _find_widest(commits).gap > offsets[key.copy, key.topic].unreadable_run
    }
    last_commits = {key: commits[0].topic_record_offset for key, commits in overtaken.items()}
    is_assigned = check_assigned(facts, last_commits)
    groups = {GroupKey(key.copy, key.group_id) for key in overtaken}
    plain_groups = {key for key in groups if not profiles[key].transactional_count}
    empty_groups = plain_groups - set(facts.select(_WITH_MEMBERS, groups=sorted(plain_groups)))
    for key, commits in overtaken.items():
        profile = profiles[GroupKey(key.copy, key.group_id)]
        if is_assigned.get(key) is False:
            yield _FormerInput(profile, commits[0])
            continue
        has_gone_on = (profile.last_ms or 0) > (commits[0].topic_commit_ms or 0)
        is_left_out = any(_is_left_out(commit, facts) for commit in commits)
        assigns_itself = any(commit.group_member_count == 0 for commit in commits)
        yield _Overtaken(
            profile=profile,
            topic=key.topic,
            commits=commits,
            offsets=offsets[key.copy, key.topic],
            assumes=[
                *assume_position(facts.config, key.group_id, key.topic),
                *_assume_latest(facts, _find_widest(commits)),
                *Assumption.STILL_READS_TOPIC.unless(key in is_assigned or not has_gone_on),
                *Assumption.OFFSETS_WERE_RECORDS.unless(offsets[key.copy, key.topic].are_records),
            ],
            is_in_use=is_left_out or must_read(facts.config, key.group_id, key.topic),
            may_be_abandoned=profile.key in empty_groups and not assigns_itself,
        )


def _find_widest(commits: Sequence[_Behind]) -> _Behind:
    return max(commits, key=attrgetter("gap"))


def may_lack_commits(facts: Facts, copy: int, offsets_partition: int) -> bool:
    """Whether the copy of a partition of `__consumer_offsets` may be stale, cut or damaged."""
    key = copy, OFFSETS_TOPIC, offsets_partition
    log = facts.coverage.partitions.get(key)
    replayed = facts.replayed_logs.get(key)
    if log is None or replayed is None:
        return True
    may_lack_end = not log.is_current or log.may_end_early or log.is_end_lost
    has_hole = replayed.is_damaged or replayed.lacks_segment or replayed.has_unread_records
    return may_lack_end or has_hole


def _assume_latest(facts: Facts, commit: _Behind) -> tuple[Assumption, ...]:
    """Returns what it takes to say that the group made no later commit before the records were deleted.

    A running group may have gone on after `__consumer_offsets` was copied. Kafka Streams deletes records of its
    repartition topics within a minute of committing them.
    """
    key = commit.copy, OFFSETS_TOPIC, commit.offsets_partition
    if may_lack_commits(facts, commit.copy, commit.offsets_partition):
        return (Assumption.COPY_HAS_LATEST_COMMIT,)
    log = facts.coverage.partitions[key]
    if log.is_one_instant or has_stood_still(facts.plan, facts.replayed_logs[key]):
        return ()
    patience_ms = facts.coverage.tolerances.patience_ms
    read_ms = max(log.read_until_ms, log.copied_ms)
    if commit.append_ms is None or commit.append_ms + patience_ms > max(read_ms, log.seen_ms):
        return (Assumption.COPY_HAS_LATEST_COMMIT,)
    source = facts.coverage.partitions[commit.copy, commit.topic, commit.partition]
    is_read_last = (
        max(source.broker_until_ms - patience_ms, commit.append_ms + patience_ms) <= read_ms
    )
    return Assumption.NO_COMMIT_DURING_COPY.unless(is_read_last)


def _is_left_out(commit: _Behind, facts: Facts) -> bool:
    """Whether the group still reads the topic, but has long stopped committing this partition.

    Consumers that assign their own partitions may read only some of them.
    """
    if commit.append_ms is None or commit.topic_commit_ms is None or commit.group_member_count == 0:
        return False
    end_ms = facts.coverage.partitions[commit.copy, commit.topic, commit.partition].broker_until_ms
    return max(commit.append_ms + _ACTIVE_MS, end_ms - _ACTIVE_MS) < commit.topic_commit_ms


def format_overtaken(group: str, topic: str, count: int, *, are_records: bool) -> str:
    """Returns the title of `overtaken`."""
    deleted = format_count(count, "record" if are_records else "offset")
    verb = "was" if count == 1 else "were"
    return f"{deleted} of {topic} {verb} deleted before group {group} committed them as read"


def _describe_overtaken(overtaken: _Overtaken) -> Finding:
    profile = overtaken.profile
    group = profile.group_id
    topic = overtaken.topic
    commits = overtaken.commits
    offsets = overtaken.offsets
    widest = _find_widest(commits)
    gap = sum(commit.gap for commit in commits)
    # A plain consumer may have processed records that it had not committed yet.
    is_exact = overtaken.is_certainly_behind and profile.transactional_count > 0
    finding = profile.describe(
        gap if offsets.are_records else None,
        label=OVERTAKEN.name,
        severity=overtaken.severity,
        title=format_overtaken(group, topic, gap, are_records=offsets.are_records),
        explanation=f"The committed offset of group {group} is below the log start in "
        f"{format_count(len(commits), 'partition')} of {topic}. In partition {widest.partition}, the group has "
        f"committed offset {widest.committed_offset}, and the log starts at {widest.log_start_offset}. Retention "
        "or DeleteRecords removed the offsets in between, so the group can no longer read them.",
        advice=Advice(
            Step(
                f"Check whether the group still reads {topic}. If it does not, skip the other steps:"
            ),
            profile.tool.describe_offsets(),
            advise_repair(profile, topic),
        ),
        assumes=overtaken.assumes,
        places=[
            profile.cite(row.record_offset, "latest commit") for row in commits[:_PLACES_CITED]
        ],
        ranges=[
            cover_lost(
                Partition(row.topic, row.partition),
                row.committed_offset,
                row.log_start_offset,
                offsets,
                is_exact=is_exact,
            )
            for row in commits
        ],
    )
    # The state lasts until the copy was taken, so a selection by time must not hide it.
    return replace(finding, topic=topic, first_timestamp_ms=None, last_timestamp_ms=None)


def _describe_former(commit: _Behind, profile: Profile) -> Finding:
    group = commit.group_id
    topic = commit.topic
    finding = profile.describe(
        None,
        label=FORMER_INPUT.name,
        title=f"Group {group} has old offsets for {topic}, which it has stopped reading",
        explanation=f"The committed offset of group {group} is below the log start of {topic}-{commit.partition}. "
        "But the group's last members were assigned only other topics.",
        advice=Advice(
            "The old offsets do no harm, but monitoring tools show them as lag.",
            Step(f"If the group will never read {topic} again, you can delete them:"),
            profile.tool.delete_offsets(topic),
        ),
        refuted_by="a stopped consumer of this group that subscribes to the topic",
        places=[profile.cite(commit.record_offset, "latest commit")],
    )
    return replace(finding, topic=topic, first_timestamp_ms=None, last_timestamp_ms=None)
