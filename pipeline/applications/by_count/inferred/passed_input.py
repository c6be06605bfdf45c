"""Finds input that a member committed outside a transaction, and that no transaction has committed since.

The balance sees such records only at the next transaction of their partition, which may never come.
"""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import GROUPS, Profile
from pipeline.detect.common.rows import GROUP_CHANGES
from pipeline.model.affected_range import AffectedRange
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.gold import Effect


class PassedInput(NamedTuple):
    """Such input in one partition, and the last commit that passed some of it.

    Attributes:
        is_abandoned: A member that uses transactions passed it, and the group's members have changed since.
    """

    copy: int
    group_id: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_offset: int
    is_abandoned: bool

    def to_range(self) -> AffectedRange:
        """It is not exact, because the member may still be working on the records."""
        return AffectedRange.from_bounds(self, self.first_offset, self.last_offset, Effect.LOST)


_PASSED = Query(
    PassedInput,
    f"""
    SELECT copy, group_id, topic, partition, min(greatest(first_offset, processed_offset)) AS first_offset,
        max(committed_offset) - 1 AS last_offset, max(record_offset) AS record_offset,
        bool_and(is_abandoned) AS is_abandoned
    FROM (
        SELECT *, max(if(is_transactional, record_offset, NULL)) OVER (PARTITION BY copy, group_id) AS newest_offset,
            max(if(is_transactional, committed_offset, NULL)) OVER (PARTITION BY copy, group_id, topic, partition)
                AS processed_offset,
            (owner_member_id IS NOT NULL AND record_offset < change_record_offset) IS TRUE
                AND bool_or(is_transactional) OVER (PARTITION BY copy, group_id, owner_member_id) AS is_abandoned
        FROM {{transaction_input}} LEFT SEMI JOIN {{groups}} USING (copy, group_id)
            LEFT JOIN (
                SELECT copy, group_id, max(base_offset) AS change_record_offset
                FROM {GROUP_CHANGES} GROUP BY copy, group_id
            ) USING (copy, group_id)
        WHERE outcome <> 'aborted'
    )
    -- Without a later transaction in another partition, a new release may have given up transactions.
    WHERE NOT is_transactional AND group_member_count > 0 AND record_count > 0
        AND committed_offset > processed_offset AND (record_offset < newest_offset OR is_abandoned)
    GROUP BY copy, group_id, topic, partition""",
    needs=("groups",),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def find_passed_input(
    facts: Facts, profiles: Iterable[Profile]
) -> dict[GroupKey, list[PassedInput]]:
    """Returns it by copy and group."""
    groups = [profile.key for profile in profiles if profile.plain_move_count]
    return group_rows(
        facts.select(_PASSED, groups=groups), lambda row: GroupKey(row.copy, row.group_id)
    )
