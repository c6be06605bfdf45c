"""Decides what has become of a wrong offset that an earlier run found.

The log does not record who asked for an offset. A member asks when it gets a partition, and usually after an abort.
So only a group that did neither has certainly not used the wrong offset.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect.served_offsets.comparison import KEY, KEY_TYPES, RUNNING_GROUPS
from pipeline.detect.served_offsets.coordinators import (
    Coordinator,
    count_unasked_logs,
    find_coordinators,
)
from pipeline.model.finding import Finding
from pipeline.model.query import Query, Span
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC


class Use(Enum):
    """Whether a member may have been given a wrong offset that the coordinator no longer serves."""

    NONE = auto()
    WITHOUT_COMMIT = auto()
    """Members have come and gone, but no transaction of theirs was committed."""
    AFTER_ELECTION = auto()
    """The first member came under a newer leader epoch, which usually means that the log was loaded again."""
    BY_DELETED_GROUP = auto()
    """The group no longer exists."""
    POSSIBLE = auto()


class _Commit(NamedTuple):
    """`committed_offset` is None in a tombstone."""

    record_offset: int
    committed_offset: int | None
    outcome: str
    leader_epoch: int | None
    is_transactional: bool
    group_member_count: int | None


class _Join(NamedTuple):
    base_offset: int
    leader_epoch: int | None


class _Sequel(NamedTuple):
    """What the log holds about a group and partition, from the record that a finding cites on.

    Attributes:
        cited: That record, unless the cleaner has removed it.
        following: The next one that took effect.
        abort_offset: The first aborted commit.
        first_join: The first record that shows a member of the group.
    """

    copy: int
    offsets_partition: int
    group_id: str
    topic: str
    partition: int
    cited_offset: int
    cited: _Commit | None
    following: _Commit | None
    abort_offset: int | None
    first_join: _Join | None
    has_members: bool | None

    @property
    def logged_offset(self) -> int:
        cited = self.cited
        if cited is None or cited.committed_offset is None or cited.outcome != "materialised":
            return NO_OFFSET
        return cited.committed_offset

    def precedes_commit(self, offset: int | None) -> bool:
        return offset is not None and (not self.following or offset < self.following.record_offset)


_COMMIT = f"struct({', '.join(_Commit._fields)})"
_IS_FOLLOWING = "record_offset > cited_offset AND outcome IN ('materialised', 'deleted')"
_SEQUELS = Query(
    _Sequel,
    f"""SELECT * FROM {{wrong_offsets}}
        LEFT JOIN {{commits}} USING ({KEY}, cited_offset)
        LEFT JOIN {{joins}} USING (copy, offsets_partition, group_id, cited_offset)
        LEFT JOIN {{running}} USING (copy, offsets_partition, group_id)""",
    views={
        "commits": f"""
            SELECT /*+ BROADCAST(wrong) */ {KEY}, cited_offset,
                min({_COMMIT}) FILTER (WHERE record_offset = cited_offset) AS cited,
                min({_COMMIT}) FILTER (WHERE {_IS_FOLLOWING}) AS following,
                min(record_offset) FILTER (WHERE outcome = 'aborted') AS abort_offset
            FROM {{committed_offset}} JOIN {{wrong_offsets}} AS wrong USING ({KEY})
            WHERE record_offset >= cited_offset GROUP BY {KEY}, cited_offset""",
        "logs": f"""
            SELECT replica_id, copy, partition AS offsets_partition
            FROM {{replica}} WHERE is_replayed AND topic = '{OFFSETS_TOPIC}'""",
        "joins": """
            SELECT /*+ BROADCAST(wrong) */ copy, offsets_partition, group_id, cited_offset,
                min(struct(base_offset, partition_leader_epoch AS leader_epoch)) AS first_join
            FROM {group_metadata} JOIN {logs} USING (replica_id)
                JOIN {wrong_offsets} AS wrong USING (copy, offsets_partition, group_id)
            WHERE base_offset > cited_offset
                AND (member_count > 0 OR (member_id IS NOT NULL AND value_version IS NOT NULL))
            GROUP BY copy, offsets_partition, group_id, cited_offset""",
        "running": RUNNING_GROUPS,
    },
    needs=("wrong_offsets",),
    inputs={"wrong_offsets": f"{KEY_TYPES}, cited_offset bigint"},
    span=Span.HISTORY,
)


class Correction(NamedTuple):
    """An earlier finding whose wrong offset is no longer served.

    Attributes:
        logged_offset: The offset that was right, or `NO_OFFSET` if there was none or the log no longer shows it.
    """

    finding: Finding
    copy: int
    use: Use
    logged_offset: int = NO_OFFSET


def find_corrections(facts: Facts, earlier: Sequence[Finding]) -> Iterator[Correction]:
    """Takes findings that this run has not found again, and leaves out those that it could not check."""
    if not earlier or not (coordinators := find_coordinators(facts)):
        return
    newest = max(coordinators.values(), key=lambda coordinator: coordinator.asked_ms)
    copy = newest.log.copy
    answers = {number: row.answers for (own, number), row in coordinators.items() if own == copy}
    # Findings store names in their printable form.
    answered = {
        sanitise(group): (number, group) for number, row in answers.items() for group in row.groups
    }
    has_all_groups = not count_unasked_logs(facts) and all(
        row.has_all_groups and not row.unanswered_groups for row in answers.values()
    )
    wanted: dict[tuple[object, ...], Finding] = {}
    for finding in earlier:
        is_fetched = (copy, finding.topic, finding.partition) in facts.replayed_logs
        if not is_fetched or newest.asked_ms <= (finding.last_timestamp_ms or 0):
            continue
        if group := answered.get(finding.group_id or ""):
            wanted[copy, *group, finding.topic, finding.partition, finding.first_offset] = finding
        elif has_all_groups:
            yield Correction(finding, copy, Use.BY_DELETED_GROUP)
    for row in facts.select(_SEQUELS, wrong_offsets=list(wanted)):
        if use := _judge(row, coordinators[copy, row.offsets_partition]):
            key = copy, row.offsets_partition, row.group_id, row.topic, row.partition
            yield Correction(wanted[*key, row.cited_offset], copy, use, row.logged_offset)


def _judge(row: _Sequel, coordinator: Coordinator) -> Use | None:
    if row.following is None:
        answers = coordinator.get_answers(row.group_id, row.topic, row.partition)
        if answers.lasting != row.logged_offset:
            return None
    if row.cited is None:
        return Use.POSSIBLE
    is_idle = row.following is None and not row.has_members
    may_lack_records = row.cited_offset < coordinator.copied.complete_from
    if may_lack_records and not is_idle:
        return Use.POSSIBLE
    if row.first_join and row.precedes_commit(row.first_join.base_offset):
        if is_idle and row.cited.is_transactional:
            return Use.WITHOUT_COMMIT
        has_new_epoch = (row.first_join.leader_epoch or 0) > (row.cited.leader_epoch or 0)
        return Use.AFTER_ELECTION if has_new_epoch else Use.POSSIBLE
    if is_idle or (row.following and _is_by_administrator(row.following, row.logged_offset)):
        return Use.NONE
    # A consumer that assigns its own partitions is no member, and starts without leaving a record.
    is_same_member = row.following.group_member_count if row.following else row.has_members
    return (
        Use.NONE if is_same_member and not row.precedes_commit(row.abort_offset) else Use.POSSIBLE
    )


def _is_by_administrator(commit: _Commit, logged_offset: int) -> bool:
    """Whether the offset of a group without members was deleted, or was set to the right value."""
    is_by_tool = commit.group_member_count == 0 and not commit.is_transactional
    return is_by_tool and commit.committed_offset in (None, logged_offset)
