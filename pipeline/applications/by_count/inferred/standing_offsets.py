"""Finds groups whose last transactions commit the same offsets again and again, and still write output.

That happens if an application commits the offset of its record without adding one, and then seeks to that offset. Such
a group has no ratio of output to input, so no balance shows it. A timer, or a parallel consumer with a record that
waits for a retry, can look the same. So the finding only asks for a review.
The transactions must have written at most one record for each partition, or in all more records than are waiting.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pipeline.applications.by_count import classes
from pipeline.applications.by_count.counting.backlogs import Backlog, read_backlogs
from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.applications.by_count.counting.occasions import WITHOUT_PLUS_ONE
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import INFO, Finding
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts

_MIN_TRANSACTIONS = 3
_OTHER_CAUSES = Step(
    "If it does, check whether it writes on a timer, or holds its offset at a record that waits for a retry. To find "
    "repeated records, declare the application with `by`."
)


class _Standstill(NamedTuple):
    """The last transactions of a group, none of which moved an offset.

    Attributes:
        has_single_outputs: None wrote more records than it committed partitions.
    """

    copy: int
    group_id: str
    transaction_count: int
    output_records: int
    has_single_outputs: bool
    first_ms: int
    last_record_offset: int

    @property
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)

    def seems_to_repeat(self, backlog: Backlog) -> bool:
        """Whether input was waiting, and the output hardly comes from working ahead on that input."""
        is_repeat = self.has_single_outputs or self.output_records > backlog.record_count
        return backlog.since_ms <= self.first_ms and is_repeat


_STANDSTILLS = Query(
    _Standstill,
    f"""
    SELECT copy, group_id, count(*) AS transaction_count, sum(output_records) AS output_records,
        bool_and(output_records <= range_count) AS has_single_outputs, min(append_ms) AS first_ms,
        max(record_offset) AS last_record_offset
    FROM (
        SELECT *, max(if(input_records = 0 AND output_records > 0, NULL, record_offset))
            OVER (PARTITION BY copy, group_id) AS other_record_offset
        FROM {{transaction_ledger}} LEFT SEMI JOIN {{groups}} USING (copy, group_id)
        WHERE outcome = 'committed' AND output_records IS NOT NULL AND append_ms IS NOT NULL
    )
    WHERE record_offset > coalesce(other_record_offset, -1)
    GROUP BY copy, group_id HAVING count(*) >= {_MIN_TRANSACTIONS}""",
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def find_standing_offsets(facts: Facts, profiles: Iterable[Profile]) -> Iterator[Finding]:
    """Yields a finding for each of some groups that seems to process the same records again and again."""
    candidates = {
        profile.key: profile
        for profile in profiles
        if profile.idle_count >= _MIN_TRANSACTIONS and profile.max_lag and not profile.is_streams
    }
    facts = recall_ledger(facts)
    standstills = sorted(facts.select(_STANDSTILLS, groups=sorted(candidates)))
    backlogs = read_backlogs(facts, [standstill.key for standstill in standstills])
    for standstill in standstills:
        if standstill.seems_to_repeat(backlogs[standstill.key]):
            yield _describe(candidates[standstill.key], standstill, backlogs[standstill.key])


def _describe(profile: Profile, standstill: _Standstill, backlog: Backlog) -> Finding:
    return profile.describe(
        None,
        label=classes.WITHOUT_PLUS_ONE.name,
        severity=INFO,
        title=f"Group {profile.group_id} wrote {format_count(standstill.output_records, 'record')} in "
        f"{standstill.transaction_count:,} transactions that committed the same offsets again, while input was waiting",
        explanation=f"The group has {format_count(backlog.record_count, 'record')} left to read, but its last "
        "transactions did not move its offsets. If it commits the offset of its last record without adding one, and "
        "continues there, it processes that record again and again.",
        advice=Advice(WITHOUT_PLUS_ONE.advice, _OTHER_CAUSES),
        assumes=WITHOUT_PLUS_ONE.assumes,
        places=[profile.cite(standstill.last_record_offset, "last commit of the same offsets")],
    )
