"""Finds the lower commits that only put back an old position, and so shows from where a group can have read again.

A consumer commits after it has read. So a commit of 15 over 35 can come from a member that went back to offset 0 and
read 15 records. But if the member gave up the partition before the next commit, the lower commit is what it left to
the next owner. The range then begins below that commit only if the logs give a reason:

    earlier commits                               lower commit   range
    10, 15 by member a, then 20, 35 by b          15 by anyone   15..34   The group has been exactly there.
    10, 15 by member a, then 20, 35 by b          17 by a        15..34   Member a went on from its own last commit.
    10, 15 by member a, then 20, 35 by b          10 by c         0..34   One step from the start also ends there.
    10, 15 by member a, then 20, 35 by b          17 by c         0..34   Member c must have read its way there.
    10, 15, 20, 35 by member a                    17 by a        17..34   Member a has been there.

A transaction commits the offset after the records that it has processed, so its commit is never taken for an old one.
"""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.detect.common.rows import CommittedOffset
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts


class _OldPosition(NamedTuple):
    copy: int
    offsets_partition: int
    record_offset: int
    first_offset: int


_KEY = "copy, group_id, topic, partition"
_OLD_POSITIONS = Query(
    _OldPosition,
    """
    SELECT copy, offsets_partition, record_offset, first_offset FROM {candidates}
    WHERE next_ownership = 'unowned' OR next_member_id <> owner_member_id
    UNION ALL
    SELECT copy, offsets_partition, record_offset, first_offset
    FROM {candidates} AS lower LEFT SEMI JOIN {group_records} AS change
        ON change.copy = lower.copy AND change.group_id = lower.group_id AND base_offset > record_offset
        AND (
            member_count = 0
            OR (member_count > 0 AND NOT exists(members, member -> member.member_id = owner_member_id))
            OR (change.member_id = owner_member_id AND value_version IS NULL)
        )
    WHERE next_ownership IS NULL""",
    needs=("partitions", "group_metadata"),
    inputs={"partitions": "copy int, group_id string, topic string, partition int"},
    span=Span.NIGHTS,
    views={
        "history": f"""
            SELECT *,
                lead(coalesce(ownership, 'unknown')) OVER of_partition AS next_ownership,
                lead(owner_member_id) OVER of_partition AS next_member_id,
                min(committed_offset) OVER of_partition AS lowest_offset,
                min(record_offset) OVER (PARTITION BY {_KEY}, committed_offset) < record_offset AS was_committed,
                lag(committed_offset) OVER (PARTITION BY {_KEY}, owner_member_id ORDER BY record_offset) AS own_offset
            FROM {{committed_offset}} LEFT SEMI JOIN {{partitions}} USING ({_KEY})
            WHERE outcome = 'materialised' AND committed_offset >= 0 AND is_carried IS NOT TRUE
            WINDOW of_partition AS (PARTITION BY {_KEY} ORDER BY record_offset)""",
        "candidates": """
            SELECT * FROM (
                SELECT *, CASE
                    WHEN (was_committed OR own_offset > committed_offset) AND committed_offset > lowest_offset
                        THEN committed_offset
                    WHEN own_offset <= committed_offset THEN own_offset
                END AS first_offset
                FROM {history}
                WHERE committed_offset < previous_committed_offset AND NOT is_transactional
                    AND owner_member_id IS NOT NULL
            )
            WHERE first_offset IS NOT NULL""",
        "group_records": """
            SELECT copy, group_id, base_offset, member_id, value_version, member_count, members
            FROM {group_metadata} JOIN {replica} USING (replica_id) WHERE is_replayed""",
    },
)
"""If no commit follows the lower one, a later record of the group must show that the member has left."""


def find_old_positions(
    facts: Facts, rewinds: Iterable[CommittedOffset]
) -> dict[CommittedOffset, int]:
    """Takes commits that went back. Returns the first offset that can be repeated for those that are old positions."""
    by_place = {
        (commit.copy, commit.offsets_partition, commit.record_offset): commit
        for commit in rewinds
        if commit.group_member_count and not commit.is_transactional
    }
    partitions = {
        (commit.copy, commit.group_id, commit.topic, commit.partition)
        for commit in by_place.values()
    }
    return {
        commit: row.first_offset
        for row in facts.select(_OLD_POSITIONS, partitions=sorted(partitions))
        if (commit := by_place.get((row.copy, row.offsets_partition, row.record_offset)))
    }
