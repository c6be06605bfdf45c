"""Counts the input and the output of the declared applications."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from pipeline.detect.services.accounts import ACCOUNTS, COUNTED_STEPS, list_accounts
from pipeline.detect.services.profiles import Profile, read_profiles
from pipeline.model.query import Query, Span
from pipeline.settings.applications import CountedApplication
from pipeline.silver.facts import Facts, group_rows
from schemas.applications import InputReason, OutputReason

_AT_THE_ENDS = (
    InputReason.FIRST_COMMIT,
    InputReason.UNDECIDED,
    InputReason.BEYOND_END,
    OutputReason.MARKER_NOT_FOUND,
)
"""The reasons of a group's first transactions, and of the newest ones in a copy of a running cluster."""


class UncountedReason(NamedTuple):
    """Why some transactions were not counted: an `InputReason`, an `OutputReason` or `SEVERAL_GROUPS`."""

    is_of_input: bool
    code: str


class Tally(NamedTuple):
    """The committed transactions of one declaration that were counted, or that were left out for one reason.

    A transaction is short if it wrote less than the declared minimum, and long if it wrote more than the maximum.
    `steps.STEPS` defines a first move, a skip and a passed transaction.

    Attributes:
        missing_records: Like `extra_records`, it is summed over the periods between resets.
        loose_records: What the same producers wrote to the outputs meanwhile, in transactions without offsets.
        plain_records: The input that members committed outside transactions.
        looped_records: What the transactions wrote to the group's own inputs, unless these are declared outputs.
        side_records: What they wrote to all topics that are not declared outputs.
        short_since_ms: When the input of the first short transaction was still uncommitted.
        has_spare: A transaction wrote more than the minimum.
        diverted_shortfall: The shortfall before the first declared output, as far as other topics got records instead.
        retained_surplus: The output above the minimum for all input that the log still has.
        lag_count: The readable records after the group's latest commits, if they are known.
        topic_counts: The records that the group consumed from each of its input topics.
    """

    copy: int
    number: int
    is_of_input: bool
    reason: str | None
    transaction_count: int
    input_records: int | None
    output_records: int | None
    missing_records: int | None
    extra_records: int | None
    short_record_offset: int | None
    long_record_offset: int | None
    first_ms: int | None
    last_ms: int | None
    later_count: int
    loose_records: int
    reset_count: int
    plain_records: int
    compacted_count: int
    missing_count: int
    looped_records: int
    side_records: int
    short_since_ms: int | None
    short_until_ms: int | None
    has_spare: bool | None
    lacks_start: bool
    first_move_shortfall: int
    diverted_shortfall: int
    skip_surplus: int
    passed_surplus: int
    retained_surplus: int | None
    lag_count: int | None
    topic_counts: list[int] | None

    @property
    def has_short(self) -> bool:
        return self.short_since_ms is not None


_VIEWS = {
    **COUNTED_STEPS,
    "source": """
        SELECT * FROM {group_topic} JOIN {accounts} USING (copy, group_id) WHERE role = 'input'""",
    "looped": """
        SELECT copy, number, producer_id, transaction_key, sum(output.record_count) AS looped_records
        FROM {source} LEFT ANTI JOIN {outputs} USING (copy, number, topic)
            JOIN {transaction_output} AS output USING (copy, topic)
        GROUP BY ALL""",
    "judged": """
        SELECT copy, number, group_id, producer_id, record_offset, append_ms, marker_ms, reset_count, input_records,
            output_records, input_records * min_outputs AS least_records,
            input_records * max_outputs AS most_records, input_reason IS NOT NULL AS is_of_input,
            since_ms, lacks_start, is_first_move, follows_skip, is_passed,
            coalesce(looped_records, 0) AS looped_records,
            coalesce(found_output_records, 0) - output_records AS side_records,
            output_records - retained_input_records * min_outputs AS retained_surplus,
            coalesce(input_reason, output_reason) AS reason
        FROM {counted_step}
            LEFT JOIN {looped} USING (copy, number, producer_id, transaction_key)""",
    "compared": """
        SELECT *, greatest(least_records - output_records, 0) AS shortfall,
            greatest(output_records - most_records, 0) AS surplus,
            greatest(sum(least_records - output_records) OVER period, 0) AS period_shortfall,
            greatest(sum(output_records - most_records) OVER period, 0) AS period_surplus,
            record_offset = min(record_offset) OVER period AS begins_period
        FROM (
            SELECT *, max(if(reason IS NULL, record_offset, NULL)) OVER declaration AS last_counted_offset,
                min(if(output_records > 0, record_offset, NULL)) OVER declaration AS first_output_offset
            FROM {judged} WINDOW declaration AS (PARTITION BY copy, number)
        )
        WINDOW period AS (PARTITION BY copy, number, is_of_input, reason, reset_count)""",
    "tally": """
        SELECT copy, number, group_id, is_of_input, reason, count(*) AS transaction_count,
            sum(input_records) AS input_records, sum(output_records) AS output_records,
            sum(if(begins_period, period_shortfall, 0)) AS missing_records,
            sum(if(begins_period, period_surplus, 0)) AS extra_records,
            max(if(period_shortfall > 0 AND shortfall > 0, record_offset, NULL)) AS short_record_offset,
            max(if(period_surplus > 0 AND surplus > 0, record_offset, NULL)) AS long_record_offset,
            min(append_ms) AS first_ms, max(coalesce(marker_ms, append_ms)) AS last_ms,
            count_if(record_offset > last_counted_offset) AS later_count, collect_set(producer_id) AS producers,
            sum(looped_records) AS looped_records, sum(side_records) AS side_records,
            min(if(shortfall > 0, since_ms, NULL)) AS short_since_ms,
            max(if(shortfall > 0, coalesce(marker_ms, append_ms), NULL)) AS short_until_ms,
            bool_or(output_records > least_records) AS has_spare, bool_or(lacks_start) AS lacks_start,
            sum(if(is_first_move, shortfall, 0)) AS first_move_shortfall,
            sum(if(record_offset < first_output_offset, least(shortfall, side_records), 0)) AS diverted_shortfall,
            sum(if(follows_skip, surplus, 0)) AS skip_surplus, sum(if(is_passed, surplus, 0)) AS passed_surplus,
            if(count(retained_surplus) = count(*), sum(retained_surplus), NULL) AS retained_surplus
        FROM {compared} GROUP BY copy, number, group_id, is_of_input, reason""",
    "loose": """
        SELECT copy, number, sum(records) AS records
        FROM {written}
            JOIN (
                SELECT copy, number, first_ms, last_ms, explode(producers) AS producer_id
                FROM {tally} WHERE reason IS NULL
            ) USING (copy, number, producer_id)
            LEFT SEMI JOIN (SELECT * FROM {transaction_ledger} WHERE group_id IS NULL AND outcome = 'committed')
                USING (copy, producer_id, transaction_key)
        WHERE written_ms BETWEEN first_ms AND last_ms
        GROUP BY copy, number""",
    "unclaimed": f"""
        -- These transactions wrote to a declared output, but nothing shows any more whose offsets they held.
        SELECT copy, number, count_if(input_reason = '{InputReason.COMMITS_COMPACTED}') AS compacted,
            count_if(input_reason = '{InputReason.COMMITS_MISSING}') AS missing
        FROM {{written}} JOIN {{transaction_ledger}} USING (copy, producer_id, transaction_key)
        WHERE group_id IS NULL AND outcome = 'committed' AND records > 0 GROUP BY copy, number""",
    "plain": """
        SELECT copy, group_id, count_if(is_reset) AS resets,
            sum(if(group_member_count > 0, record_count, 0)) AS records
        FROM {marked} WHERE NOT is_transactional AND first_offset IS NOT NULL GROUP BY copy, group_id""",
    "waiting": """
        SELECT copy, number, if(count(lag_count) = count(*), sum(lag_count), NULL) AS lag_count,
            collect_list(coalesce(record_count, 0)) AS topic_counts
        FROM {source} GROUP BY ALL""",
}
_TALLIES = Query(
    Tally,
    """
    SELECT tally.*, coalesce(loose.records, 0) AS loose_records, coalesce(resets, 0) AS reset_count,
        coalesce(plain.records, 0) AS plain_records, coalesce(compacted, 0) AS compacted_count,
        coalesce(missing, 0) AS missing_count, lag_count, topic_counts
    FROM {tally} AS tally LEFT JOIN {loose} AS loose USING (copy, number) LEFT JOIN {unclaimed} USING (copy, number)
        LEFT JOIN {plain} AS plain USING (copy, group_id) LEFT JOIN {waiting} USING (copy, number)""",
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs=ACCOUNTS,
    span=Span.LEDGER,
)


class DeclaredCount(NamedTuple):
    """What is known of one declared application in one copy.

    Attributes:
        profile: None if the copy holds no commit of the group.
        counted: The sums of the counted transactions; None if there are none.
        left_out: The number of other committed transactions, by reason. It includes those that wrote to the outputs and
            whose commits are gone.
        later_count: How many of those follow the last counted one.
        initial_surplus: The `retained_surplus` of the group's first commits. None if the counting begins later.
    """

    application: CountedApplication
    profile: Profile | None
    counted: Tally | None
    left_out: Counter[UncountedReason]
    later_count: int
    initial_surplus: int | None = None

    @property
    def is_streams(self) -> bool:
        return self.profile is not None and self.profile.is_streams

    @property
    def missing_records(self) -> int:
        """A record that comes back to the group through a repartition or retry topic need not give output twice."""
        tally, limits = self.counted, self.application.outputs_per_input
        if tally is None:
            return 0
        consumed, written = (
            (tally.input_records or 0) - tally.looped_records,
            tally.output_records or 0,
        )
        fits = consumed * limits.min <= written and (
            limits.max is None or written <= consumed * limits.max
        )
        return 0 if tally.looped_records and fits else tally.missing_records or 0


def count_applications(facts: Facts) -> list[DeclaredCount]:
    """Returns a count for each declaration and each copy that holds its group, or one without a profile."""
    applications = facts.config.counted_applications
    if not applications:
        return []
    profiles = group_rows(read_profiles(facts).values(), lambda profile: profile.group_id)
    present = [
        (*profile.key, number)
        for number, application in enumerate(applications)
        for profile in profiles[application.group]
        if profile.transactional_count
    ]
    rows = facts.select(_TALLIES, **list_accounts(applications, present))
    tallies = group_rows(rows, lambda row: (row.copy, row.number))
    counts = []
    for number, application in enumerate(applications):
        if not profiles[application.group]:
            counts.append(DeclaredCount(application, None, None, Counter(), 0))
        for profile in profiles[application.group]:
            own = tallies[profile.copy, number]
            counted = next((row for row in own if row.reason is None), None)
            left_out = Counter(
                {
                    UncountedReason(row.is_of_input, row.reason): row.transaction_count
                    for row in own
                    if row.reason
                }
            )
            for row in own[:1]:
                left_out += Counter(
                    {
                        UncountedReason(True, InputReason.COMMITS_COMPACTED): row.compacted_count,
                        UncountedReason(True, InputReason.COMMITS_MISSING): row.missing_count,
                    }
                )
            later_count = sum(row.later_count for row in own)
            is_from_start = not any(row.lacks_start for row in own) and all(
                reason.code in _AT_THE_ENDS for reason in left_out
            )
            firsts = (row.retained_surplus for row in own if row.reason == InputReason.FIRST_COMMIT)
            initial_surplus = next(firsts, 0) if is_from_start else None
            counts.append(
                DeclaredCount(application, profile, counted, left_out, later_count, initial_surplus)
            )
    return counts
