"""Finds the two mistakes that leave a pattern in the difference between a service's input and its output."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.detect.services.profiles import GROUPS, Profile, Profiles, index_profiles
from pipeline.detect.services.steps import STEPS
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import MAJOR, MINOR, Finding
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts

_MIN_COMMITS, _MIN_LONG_BATCHES = 10, 5
"""So many commits have to point at the last record of a batch, and so many of those batches have to hold several."""
_MIN_STARTS = 3
"""With so many starts that fit, a few other repeated records are put down to rebalances within one member."""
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
_ADD_ONE = Advice(
    "If the offsets are one too low, every start and every rebalance processes one record of each partition again.",
    Step(
        "Check which offset the application commits. It must be the offset of the next record to read, which is "
        "record.offset() + 1."
    ),
)


class _Delays(NamedTuple):
    """How a service's output lags behind its commits.

    Attributes:
        repaid_count: How often later transactions made up for a shortfall exactly.
        late_records: The output of transactions that consumed nothing, while there was a shortfall.
        overpaid_count: Transactions that wrote more than was owed.
        lost_records: The shortfall of the instances that another one followed.
    """

    copy: int
    group_id: str
    repaid_count: int
    late_records: int
    overpaid_count: int
    lost_records: int
    repaid_record_offset: int | None
    lost_record_offset: int | None


_DELAYS = Query(
    _Delays,
    f"""
    WITH {STEPS}, of_instance AS (
        SELECT *, count_if(is_restart OR surplus IS NULL) OVER in_order AS stretch,
            lead(is_restart) OVER in_order AS is_before_restart,
            if(row_number() OVER in_order = 1, record_offset, NULL) AS start_offset
        FROM (SELECT *, coalesce(member_id, string(producer_id)) AS instance FROM step)
        WINDOW in_order AS (PARTITION BY copy, group_id, instance ORDER BY record_offset)
    ), summed AS (
        SELECT *, sum(-surplus) OVER in_stretch AS shortfall,
            -- Until then, a surplus may belong to a transaction that was not counted.
            bool_or(input_records > 0 AND surplus <= 0) OVER in_stretch AS is_settled,
            coalesce(is_before_restart, record_offset < max(start_offset) OVER (PARTITION BY copy, group_id))
                AS is_replaced
        FROM of_instance
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)
    ), owing AS (
        SELECT *, shortfall - least(min(shortfall) OVER in_stretch, 0) AS owed FROM summed
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)
    ), compared AS (
        SELECT *, coalesce(lag(owed) OVER in_stretch, 0) AS owed_before FROM owing WHERE surplus IS NOT NULL
        WINDOW in_stretch AS (PARTITION BY copy, group_id, instance, stretch ORDER BY record_offset)
    )
    SELECT copy, group_id, count_if(owed_before > 0 AND surplus = owed_before) AS repaid_count,
        sum(if(input_records = 0 AND surplus <= owed_before, surplus, 0)) AS late_records,
        count_if(is_settled AND surplus > owed_before) AS overpaid_count,
        sum(if(is_replaced, owed, 0)) AS lost_records,
        max(if(owed_before > 0 AND surplus = owed_before, record_offset, NULL)) AS repaid_record_offset,
        max(if(is_replaced AND owed > 0, record_offset, NULL)) AS lost_record_offset
    FROM compared GROUP BY copy, group_id""",
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


class _Starts(NamedTuple):
    """The transactions in which an instance first committed partitions that another one had committed before.

    Attributes:
        misfit_count: Transactions that contradict one repeated record for each partition at a start.
        other_count: Transactions with a surplus of that size at other times.
    """

    copy: int
    group_id: str
    start_count: int
    misfit_count: int
    other_count: int
    repeated_records: int | None
    record_offset: int | None


_STARTS = Query(
    _Starts,
    f"""
    WITH {STEPS}
    SELECT copy, group_id, count_if(started > 0) AS start_count,
        count_if(if(started > 0, surplus <> started, surplus NOT BETWEEN 0 AND size(commits))) AS misfit_count,
        count_if(started = 0 AND surplus > 0) AS other_count, sum(surplus) AS repeated_records,
        max(if(started > 0, record_offset, NULL)) AS record_offset
    FROM (
        SELECT *, size(filter(commits, one -> one.previous_record_offset IS NOT NULL
            AND (one.is_new_owner OR one.previous_record_offset < restart_offset))) AS started
        FROM step WHERE surplus IS NOT NULL
    )
    GROUP BY copy, group_id""",
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def find_offsets_ahead(facts: Facts, profiles: Profiles) -> Iterator[Finding]:
    """Yields a finding for each service whose later transactions write what earlier ones had committed as read."""
    groups = index_profiles(
        profile
        for profile in profiles.values()
        if profile.idle_count and profile.largest_shortfall and not profile.is_streams
    )
    for delays in facts.select(_DELAYS, groups=groups):
        least_records = 1 if delays.repaid_count > 1 else _MIN_SINGLE_DELAY
        is_pattern = delays.repaid_count > 0 and delays.late_records >= least_records
        if is_pattern and not delays.overpaid_count:
            yield _describe_ahead(delays, profiles[delays.copy, delays.group_id])


def _describe_ahead(delays: _Delays, profile: Profile) -> Finding:
    harm = (
        f"The output of {format_count(delays.lost_records, 'record')} was still missing when an instance stopped. "
        "It may be lost, but an application that filters records would give the same counts."
        if delays.lost_records
        else "The counts show no loss so far, but a crash between two such transactions would lose records."
    )
    return profile.describe(
        delays.lost_records,
        label="ahead_of_output",
        severity=MAJOR if delays.lost_records else MINOR,
        title=f"Group {profile.group_id} seems to commit offsets before it has written their output",
        explanation=f"Transactions of group {profile.group_id} committed more input than they wrote output, and later "
        f"ones made up the difference exactly. This happened {format_count(delays.repaid_count, 'time')}. {harm}",
        advice=_COMMIT_PROCESSED,
        refuted_by="an application that stores the waiting records durably, and writes their output after a restart",
        places=[
            profile.cite(delays.repaid_record_offset, "commit with late output"),
            profile.cite(delays.lost_record_offset, "last commit before a restart"),
        ],
    )


def find_missing_plus_one(facts: Facts, profiles: Profiles) -> Iterator[Finding]:
    """Yields a finding for each group that commits its last record. Such a group never reaches the end of a log."""
    behind = [profile for profile in profiles.values() if profile.min_lag != 0]
    groups = index_profiles(
        profile
        for profile in behind
        if profile.is_one_to_one and profile.surplus_count and not profile.largest_shortfall
    )
    starts = {
        (row.copy, row.group_id): row
        for row in facts.select(_STARTS, groups=groups)
        if _repeats_at_each_start(row, groups[row.copy, row.group_id])
    }
    for profile in behind:
        if profile.key in starts or _points_at_batch_ends(profile):
            yield _describe_plus_one(profile, starts.get(profile.key))


def _repeats_at_each_start(starts: _Starts, profile: Profile) -> bool:
    tolerated = starts.start_count if starts.start_count >= _MIN_STARTS else 0
    return (
        starts.start_count >= (1 if profile.max_lag == 1 else 2)
        and starts.misfit_count == 0
        and starts.other_count <= tolerated
    )


def _points_at_batch_ends(profile: Profile) -> bool:
    """A correct commit points there if the batch has one record, or if polls and batches have one fixed size."""
    return (
        profile.batch_end_count == profile.located_count >= _MIN_COMMITS
        and profile.long_batch_end_count >= _MIN_LONG_BATCHES
        and profile.have_batch_sizes_varied
    )


def _describe_plus_one(profile: Profile, starts: _Starts | None) -> Finding:
    signs = []
    if starts:
        signs.append(
            f"At each start, group {profile.group_id} wrote one extra record for each partition that it took over: "
            f"{format_count(starts.repeated_records or 0, 'duplicate')} in all."
        )
    if _points_at_batch_ends(profile):
        signs.append(
            f"All {profile.located_count:,} commits of the group point at the last record of a batch, and not past it."
        )
    if profile.max_lag == 1:
        signs.append("The committed offset is one record before the end of the input.")
    return profile.describe(
        starts.repeated_records if starts else None,
        label="without_plus_one",
        severity=MAJOR if starts else MINOR,
        title=f"Group {profile.group_id} seems to commit the offset of its last record without adding one",
        explanation=" ".join(signs),
        advice=_ADD_ONE,
        refuted_by="an application that skips the first record after each start, or writes one of its own then",
        places=[
            profile.cite(starts.record_offset if starts else None, "first commit after a start"),
            profile.cite(profile.last_record_offset, "last commit"),
        ],
    )
