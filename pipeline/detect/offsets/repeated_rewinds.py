"""Finds groups that go back again and again while they have members. A tool can reset only a group without members.

`committed_offset` leaves these commits out, because `application_offsets` reports them together in one finding.
"""

from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import GROUP_CHANGES, UNUSUAL_COMMITS, CommittedOffset
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts

_MIN_REWINDS = 3


class _Replay(NamedTuple):
    """A lower commit that is the first after a rebalance, and from which the group read on."""

    copy: int
    offsets_partition: int
    record_offset: int


_REPLAYS = Query(
    _Replay,
    f"""
    SELECT * FROM (
        SELECT *,
            lead(committed_offset) OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS next
        FROM {{committed_offset}} LEFT SEMI JOIN {{partitions}} USING (copy, group_id, topic, partition)
        WHERE outcome = 'materialised' AND is_carried IS NOT TRUE
    ) AS lower LEFT SEMI JOIN {GROUP_CHANGES} AS change ON change.copy = lower.copy AND change.group_id = lower.group_id
        AND base_offset BETWEEN previous_record_offset AND record_offset
    WHERE committed_offset < previous_committed_offset AND next > committed_offset""",
    needs=("partitions", "group_metadata"),
    inputs={"partitions": "copy int, group_id string, topic string, partition int"},
    span=Span.NIGHTS,
)


def list_repeated_rewinds(facts: Facts) -> list[list[CommittedOffset]]:
    """Returns, for each such group and partition, the commits that went back in their order."""
    rewinds = (
        commit
        for commit in sorted(facts.select(UNUSUAL_COMMITS), key=attrgetter("record_offset"))
        if commit.outcome == "materialised" and commit.group_member_count
    )
    by_partition = group_rows(rewinds, attrgetter("copy", "group_id", "topic", "partition"))
    frequent = sorted(key for key, commits in by_partition.items() if len(commits) >= _MIN_REWINDS)
    replays = set(facts.select(_REPLAYS, partitions=frequent))
    unexplained = (
        [
            commit
            for commit in by_partition[key]
            if _Replay(commit.copy, commit.offsets_partition, commit.record_offset) not in replays
        ]
        for key in frequent
    )
    return [commits for commits in unexplained if len(commits) >= _MIN_REWINDS]
