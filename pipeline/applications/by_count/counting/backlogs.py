"""The input that waits beyond the committed offsets of some groups, and since when."""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import GROUPS
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.replay.log_coverage import ALWAYS
from pipeline.silver.facts import Facts
from pipeline.silver.readable_records import Offsets, count_readable


class Backlog(NamedTuple):
    """The readable records that a group has not passed.

    Attributes:
        uncommitted_count: Those in the partitions of its topics for which it has no offset. Its lag leaves them out.
        since_ms: When the first became readable, usually by the clock of its producer.
    """

    record_count: int = 0
    uncommitted_count: int = 0
    since_ms: int = ALWAYS


class _Position(NamedTuple):
    copy: int
    group_id: str
    topic: str
    partition: int
    committed_offset: int


_POSITIONS = Query(
    _Position,
    """SELECT copy, group_id, topic, partition, max_by(committed_offset, record_offset) AS committed_offset
    FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE is_latest GROUP BY ALL""",
    needs=("groups", "transaction_input"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def read_backlogs(facts: Facts, groups: Sequence[GroupKey]) -> dict[GroupKey, Backlog]:
    """Returns a backlog for each group."""
    by_topic = group_rows(facts.replayed_logs.values(), attrgetter("copy", "topic"))
    positions = group_rows(
        facts.select(_POSITIONS, groups=sorted(groups)), attrgetter("copy", "group_id")
    )
    rests: dict[GroupKey, list[Offsets]] = {group: [] for group in groups}
    unread: dict[GroupKey, list[Offsets]] = {group: [] for group in groups}
    for group in groups:
        offsets = {(row.topic, row.partition): row.committed_offset for row in positions[group]}
        for topic in {topic for topic, _ in offsets}:
            for log in by_topic[group.copy, topic]:
                offset = offsets.get((topic, log.partition))
                rest = Offsets(log.replica_id, offset or 0, log.log_end_offset)
                rests[group].append(rest)
                if offset is None:
                    unread[group].append(rest)
    readable = count_readable(facts, (rest for group in groups for rest in rests[group]))
    return {
        group: Backlog(
            record_count=sum(readable[rest].record_count for rest in rests[group]),
            uncommitted_count=sum(readable[rest].record_count for rest in unread[group]),
            since_ms=min((readable[rest].first_ms for rest in rests[group]), default=ALWAYS),
        )
        for group in groups
    }
