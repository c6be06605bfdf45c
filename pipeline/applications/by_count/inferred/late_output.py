"""Finds services whose output follows in a later transaction than the offsets of its input.

The query follows what each instance owes. This instance commits its position while polled records still wait:

    transaction   input   output   surplus   owed_before   owed
    1             10      6        -4        0             4
    2             0       4        4         4             0      repaid exactly, with 4 late records
    3             10      7        -3        0             3      then another instance takes over

A filter would explain transactions 1 and 3, but not 2. So the 3 records that are still owed may be lost. One
transaction that writes more than is owed refutes the pattern. After a restart, and after a transaction that could not
be counted, a new stretch begins, in which nothing is owed yet.

A surplus at the start of a stretch may repay an unknown shortfall, so it refutes nothing. But if most transactions
cannot be counted, nearly every surplus has that excuse, and some exact fits occur by chance. So the pattern needs at
least as many exact fits as there are stretches that begin with a surplus.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.classes import AHEAD_OF_OUTPUT
from pipeline.applications.by_count.counting.consumed_ranges import ConsumedInput, Period
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile, Profiles
from pipeline.applications.by_count.counting.transactions import COUNTED_GROUPS, TRANSACTIONS
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MAJOR, MINOR, Finding
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_MIN_SINGLE_DELAY = 3
"""Output that is late only once has to have so many records. A timer could make up for fewer by chance."""
_COMMIT_PROCESSED = Advice(
    Step(
        "Send only the offsets of records whose output is in the same transaction. For each partition, that is the "
        "offset of the last processed record plus one. Do not send consumer.position() while polled records still "
        "wait to be processed."
    ),
    Step(
        "To confirm a loss, declare the application in the setting `applications`, or compare the records with "
        "`gate.records`."
    ),
)


class _Backlog(NamedTuple):
    """The time in which an instance owed output that it never wrote."""

    since_ms: int | None
    until_ms: int | None


class _Delays(NamedTuple):
    """How a service's output lags behind its commits.

    Attributes:
        repaid_count: How often later transactions made up for a shortfall exactly.
        late_records: The output of transactions that consumed nothing, during a shortfall that was then repaid exactly.
        overpaid_count: Transactions that wrote more than was owed.
        unexplained_count: Stretches that begin with a surplus, for which no shortfall is known.
        lost_records: The shortfall of the instances that another one followed.
    """

    copy: int
    group_id: str
    repaid_count: int
    late_records: int
    overpaid_count: int
    unexplained_count: int
    lost_records: int
    repaid_record_offset: int | None
    lost_record_offset: int | None
    backlogs: list[_Backlog]

    @property
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)

    @property
    def is_pattern(self) -> bool:
        least_records = 1 if self.repaid_count > 1 else _MIN_SINGLE_DELAY
        is_repaid = self.repaid_count > 0 and self.late_records >= least_records
        may_be_chance = self.unexplained_count > self.repaid_count
        return is_repaid and not self.overpaid_count and not may_be_chance

    @property
    def periods(self) -> list[Period]:
        return [Period(*self.key, backlog.since_ms, backlog.until_ms) for backlog in self.backlogs]


class LateOutput(NamedTuple):
    """`ranges` contain the input whose output was still missing when an instance stopped."""

    delays: _Delays
    ranges: list[AffectedRange]


_VIEWS = {
    "of_instance": """
        SELECT *, count_if(is_restart OR surplus IS NULL) OVER in_order AS stretch,
            lead(is_restart) OVER in_order AS is_before_restart,
            if(row_number() OVER in_order = 1, record_offset, NULL) AS start_offset
        FROM (
            SELECT *, coalesce(member_id, string(producer_id)) AS instance
            FROM {group_txn} LEFT SEMI JOIN {groups} USING (copy, group_id)
        )
        WINDOW in_order AS (PARTITION BY copy, group_id, instance ORDER BY record_offset)""",
    "summed": """
        SELECT *, sum(-surplus) OVER in_stretch AS shortfall,
            -- Until then, a surplus may belong to a transaction that was not counted.
            bool_or(input_records > 0 AND surplus <= 0) OVER in_stretch AS is_settled,
            coalesce(is_before_restart, record_offset < max(start_offset) OVER (PARTITION BY copy, group_id))
                AS is_replaced
        FROM {of_instance}
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)""",
    "owing": """
        SELECT *, shortfall - least(min(shortfall) OVER in_stretch, 0) AS owed FROM {summed}
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)""",
    "compared": """
        SELECT *, coalesce(lag(owed) OVER in_stretch, 0) AS owed_before FROM {owing} WHERE surplus IS NOT NULL
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)""",
    "dated": """
        SELECT *, max(if(owed_before = 0, append_ms, NULL)) OVER in_stretch AS owing_ms,
            -- A filter's shortfall is never repaid, so what a timer writes meanwhile is not late.
            record_offset <= max(if(is_exact_fit, record_offset, NULL))
                OVER (PARTITION BY copy, group_id, instance, stretch) AS is_repaid
        FROM (SELECT *, owed_before > 0 AND surplus = owed_before AS is_exact_fit FROM {compared})
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)""",
}
_DELAYS = Query(
    _Delays,
    """
    SELECT copy, group_id, count_if(is_exact_fit) AS repaid_count,
        sum(if(is_repaid AND input_records = 0 AND surplus <= owed_before, surplus, 0)) AS late_records,
        count_if(is_settled AND surplus > owed_before) AS overpaid_count,
        count(DISTINCT instance, stretch) FILTER (WHERE NOT is_settled AND surplus > 0) AS unexplained_count,
        sum(if(is_replaced, owed, 0)) AS lost_records,
        max(if(is_exact_fit, record_offset, NULL)) AS repaid_record_offset,
        max(if(is_replaced AND owed > 0, record_offset, NULL)) AS lost_record_offset,
        collect_list(if(is_replaced AND owed > 0, struct(owing_ms AS since_ms, append_ms AS until_ms), NULL))
            AS backlogs
    FROM {dated} GROUP BY copy, group_id""",
    sources={"group_txn": TRANSACTIONS},
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS | COUNTED_GROUPS,
    span=Span.LEDGER,
)


def find_late_output(
    facts: Facts, profiles: Profiles, counted_groups: Sequence[GroupKey]
) -> dict[GroupKey, LateOutput]:
    """Returns the services whose later transactions write what earlier ones had committed as read."""
    groups = [key for key, profile in profiles.items() if profile.may_write_late]
    rows = facts.select(_DELAYS, groups=groups, counted_groups=counted_groups)
    late = [delays for delays in rows if delays.is_pattern]
    consumed = ConsumedInput(facts, (period for delays in late for period in delays.periods))
    by_group = {}
    for delays in late:
        ranges = [
            part for period in delays.periods for part in consumed.list_ranges(period, Effect.LOST)
        ]
        by_group[delays.key] = LateOutput(delays, ranges)
    return by_group


def describe_late_output(late_output: LateOutput, profile: Profile) -> Finding:
    delays = late_output.delays
    harm = (
        f"The output of {format_count(delays.lost_records, 'record')} was still missing when an instance stopped. "
        "It may be lost, but an application that filters records would give the same counts."
        if delays.lost_records
        else "The counts show no loss so far, but a crash between two such transactions would lose records."
    )
    return profile.describe(
        delays.lost_records,
        label=AHEAD_OF_OUTPUT.name,
        severity=MAJOR if delays.lost_records else MINOR,
        title=f"Group {profile.group_id} seems to commit offsets before it has written their output",
        explanation=f"Transactions of group {profile.group_id} committed more input than they wrote output, and later "
        f"ones made up the difference exactly. This happened {format_count(delays.repaid_count, 'time')}. {harm}",
        advice=_COMMIT_PROCESSED,
        assumes=[Assumption.OUTPUT_FOLLOWS_INPUT],
        ranges=late_output.ranges,
        places=[
            profile.cite(delays.repaid_record_offset, "commit with late output"),
            profile.cite(delays.lost_record_offset, "last commit before a restart"),
        ],
    )
