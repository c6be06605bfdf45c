"""Counts the input and the output of the declared applications."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from pipeline.detect.services.profiles import GROUPS, Profile, read_profiles
from pipeline.detect.services.steps import STEPS
from pipeline.model.query import Query
from pipeline.settings.applications import Application
from pipeline.silver.facts import Facts, group_rows
from schemas.applications import InputReason
from schemas.codes import OFFSETS_TOPIC

SEVERAL_GROUPS = "several_groups"
"""The reason for not counting a transaction that also holds offsets of another group."""


class Reason(NamedTuple):
    """Why some transactions were not counted: an `InputReason`, an `OutputReason` or `SEVERAL_GROUPS`."""

    is_of_input: bool
    code: str


class Tally(NamedTuple):
    """The committed transactions of one declaration that were counted, or that were left out for one reason."""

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


_TALLIES = Query(
    Tally,
    f"""
    WITH {STEPS}, written AS (
        SELECT copy, number, producer_id, transaction_key, sum(record_count) AS records, max(marker_ms) AS written_ms,
            max(if(is_exact, NULL, count_reason)) AS written_reason
        FROM {{transaction_output}} JOIN {{outputs}} USING (copy, topic)
        WHERE outcome <> 'aborted' GROUP BY copy, number, producer_id, transaction_key
    ), judged AS (
        SELECT copy, number, group_id, producer_id, record_offset, append_ms, marker_ms, reset_count, input_records,
            coalesce(records, 0) AS output_records, input_records * min_outputs AS least_records,
            input_records * max_outputs AS most_records, input_reason IS NOT NULL AS is_of_input,
            CASE
                WHEN input_reason IS NOT NULL THEN input_reason
                WHEN group_count IS NULL THEN 'not_linked'
                WHEN group_count > 1 THEN '{SEVERAL_GROUPS}'
                WHEN written_reason IS NOT NULL THEN written_reason
                -- With the coordinator's list of partitions, what is unknown about other topics does not matter.
                WHEN link <> 'coordinator' OR output_reason IN ('undecided', 'not_linked', 'partitions_unknown')
                    THEN output_reason
            END AS reason
        FROM step JOIN {{declared}} USING (copy, group_id)
            LEFT JOIN written USING (copy, number, producer_id, transaction_key)
    ), period AS (
        SELECT copy, number, group_id, is_of_input, reason, count(*) AS transaction_count,
            sum(input_records) AS input_records, sum(output_records) AS output_records,
            greatest(sum(least_records - output_records), 0) AS missing_records,
            greatest(sum(output_records - most_records), 0) AS extra_records,
            max(if(output_records < least_records, record_offset, NULL)) AS short_record_offset,
            max(if(output_records > most_records, record_offset, NULL)) AS long_record_offset,
            min(append_ms) AS first_ms, max(coalesce(marker_ms, append_ms)) AS last_ms,
            count_if(record_offset > last_counted_offset) AS later_count, collect_set(producer_id) AS producers
        FROM (
            SELECT *,
                max(if(reason IS NULL, record_offset, NULL)) OVER (PARTITION BY copy, number) AS last_counted_offset
            FROM judged
        )
        GROUP BY copy, number, group_id, is_of_input, reason, reset_count
    ), tally AS (
        SELECT copy, number, group_id, is_of_input, reason, sum(transaction_count) AS transaction_count,
            sum(input_records) AS input_records, sum(output_records) AS output_records,
            sum(missing_records) AS missing_records, sum(extra_records) AS extra_records,
            max(if(missing_records > 0, short_record_offset, NULL)) AS short_record_offset,
            max(if(extra_records > 0, long_record_offset, NULL)) AS long_record_offset,
            min(first_ms) AS first_ms, max(last_ms) AS last_ms, sum(later_count) AS later_count,
            array_distinct(flatten(collect_list(producers))) AS producers
        FROM period GROUP BY copy, number, group_id, is_of_input, reason
    ), loose AS (
        SELECT copy, number, sum(records) AS records
        FROM written
            JOIN (
                SELECT copy, number, first_ms, last_ms, explode(producers) AS producer_id
                FROM tally WHERE reason IS NULL
            ) USING (copy, number, producer_id)
            LEFT SEMI JOIN (SELECT * FROM {{transaction_ledger}} WHERE group_id IS NULL AND outcome = 'committed')
                USING (copy, producer_id, transaction_key)
        WHERE written_ms BETWEEN first_ms AND last_ms
        GROUP BY copy, number
    ), unclaimed AS (
        -- These transactions wrote to a declared output, but nothing shows any more whose offsets they held.
        SELECT copy, number, count_if(input_reason = '{InputReason.COMMITS_COMPACTED}') AS compacted,
            count_if(input_reason = '{InputReason.COMMITS_MISSING}') AS missing
        FROM written JOIN {{transaction_ledger}} USING (copy, producer_id, transaction_key)
        WHERE group_id IS NULL AND outcome = 'committed' AND records > 0 GROUP BY copy, number
    ), plain AS (
        SELECT copy, group_id, count_if(NOT coalesce(group_member_count > 0, false)) AS resets,
            sum(if(group_member_count > 0, record_count, 0)) AS records
        FROM marked WHERE is_reset AND first_offset IS NOT NULL GROUP BY copy, group_id
    )
    SELECT tally.*, coalesce(loose.records, 0) AS loose_records, coalesce(resets, 0) AS reset_count,
        coalesce(plain.records, 0) AS plain_records, coalesce(compacted, 0) AS compacted_count,
        coalesce(missing, 0) AS missing_count
    FROM tally LEFT JOIN loose USING (copy, number) LEFT JOIN unclaimed USING (copy, number)
        LEFT JOIN plain USING (copy, group_id)""",
    needs=("groups", "transaction_ledger"),
    inputs={
        **GROUPS,
        "declared": "copy int, group_id string, number int, min_outputs bigint, max_outputs bigint",
        "outputs": "copy int, number int, topic string",
    },
    spans_nights=True,
)


class Count(NamedTuple):
    """What is known of one declared application in one copy.

    Attributes:
        profile: None if the copy holds no commit of the group.
        counted: The sums of the counted transactions; None if there are none. `missing_records` and `extra_records`
            are summed over the periods between resets. `loose_records` is what the same producers wrote to the outputs
            meanwhile in transactions without offsets. `plain_records` is input that members committed outside
            transactions.
        left_out: The number of other committed transactions, by reason. It includes those that wrote to the outputs and
            whose commits are gone.
        later_count: How many of those follow the last counted one.
    """

    application: Application
    profile: Profile | None
    counted: Tally | None
    left_out: Counter[Reason]
    later_count: int


def count_applications(facts: Facts) -> list[Count]:
    """Returns a count for each declaration and each copy that holds its group, or one without a profile."""
    applications = facts.config.applications
    if not applications:
        return []
    profiles = group_rows(read_profiles(facts).values(), lambda profile: profile.group_id)
    present = [
        (profile.copy, number, application)
        for number, application in enumerate(applications)
        for profile in profiles[application.group]
        if profile.transactional_count
    ]
    rows = facts.select(
        _TALLIES,
        groups=sorted({(copy, entry.group) for copy, _, entry in present}),
        declared=[
            (copy, entry.group, number, entry.outputs_per_input.min, entry.outputs_per_input.max)
            for copy, number, entry in present
        ],
        # A row of the offsets topic stands for commits that were not read, which may be those of another group.
        outputs=[
            (copy, number, topic)
            for copy, number, entry in present
            for topic in (*entry.outputs, OFFSETS_TOPIC)
        ],
    )
    tallies = group_rows(rows, lambda row: (row.copy, row.number))
    counts = []
    for number, application in enumerate(applications):
        if not profiles[application.group]:
            counts.append(Count(application, None, None, Counter(), 0))
        for profile in profiles[application.group]:
            own = tallies[profile.copy, number]
            counted = next((row for row in own if row.reason is None), None)
            left_out = Counter(
                {
                    Reason(row.is_of_input, row.reason): row.transaction_count
                    for row in own
                    if row.reason
                }
            )
            for row in own[:1]:
                left_out += Counter(
                    {
                        Reason(True, InputReason.COMMITS_COMPACTED): row.compacted_count,
                        Reason(True, InputReason.COMMITS_MISSING): row.missing_count,
                    }
                )
            counts.append(
                Count(application, profile, counted, left_out, sum(row.later_count for row in own))
            )
    return counts
