"""The balance of an application: its ratio of output to input, and the transactions that deviate from it.

Spark also notes what happened around each of them. `damage.py` draws the conclusions.
"""

from __future__ import annotations

from typing import NamedTuple

from pipeline.detect.services.accounts import ACCOUNTS, COUNTED_STEPS, UNDECLARED, list_accounts
from pipeline.detect.services.declared_counts import count_applications
from pipeline.detect.services.profiles import read_profiles
from pipeline.detect.services.steps import GROUP_CHANGES
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import ControlType

MAX_ENTRIES = 5_000
"""So many deviating transactions of one account reach the driver. They are the newest."""
_MIN_CALM, _UNEVEN_SHARE, _MAX_UNEVEN = 3, 0.25, 100
"""So many calm transactions must keep a ratio, or else twice as many of any kind and half of all. At most this share
and this number of the calm ones may deviate."""
_DEAD_LETTER_MS = 5_000
"""How long after the commit of a record its dead letter may be written."""


class Commit(NamedTuple):
    """What a transaction consumed in one partition.

    Attributes:
        start_offset: Where the input begins that no earlier transaction had committed.
        records: The readable records from there to the committed offset.
        plain_offset: The previous commit, which is higher if a commit outside a transaction came between.
        plain_records: The records up to that offset.
        earlier_offset: Where the input of the partition's previous commit begins.
        earlier_records: Its new records, if the same member has owned the partition all the time.
        earlier_record_offset: The commit before that one.
    """

    topic: str
    partition: int
    start_offset: int
    committed_offset: int
    records: int
    aborted_records: int
    plain_offset: int | None
    plain_records: int
    earlier_offset: int | None
    earlier_records: int | None
    earlier_record_offset: int | None


class Output(NamedTuple):
    """What a transaction wrote to one partition."""

    topic: str
    partition: int
    first_offset: int
    last_offset: int
    marker_offset: int | None
    record_count: int


class AbortedCommit(NamedTuple):
    topic: str
    partition: int
    committed_offset: int


class Abort(NamedTuple):
    """An aborted transaction of one of the group's producers, with the records that it had written."""

    at_ms: int
    records: int
    commits: list[AbortedCommit]


class Entry(NamedTuple):
    """A transaction that deviates. Its circumstances cover the time since the previous commits of its partitions.

    Attributes:
        deviation: The output above the maximum, or as a negative number that below the minimum.
        is_first: It holds a first commit, and its input is counted from the start of the log.
        abort: The last abort in that time.
        change_offset: The group's last record about its members.
        started_count: The partitions that it is the first to commit after a start or a change of owner.
        is_handed_over: The next commit comes from another owner, or after a start.
        is_replay: It commits input that a transaction had committed before.
        has_loose_output: The group's producers wrote in transactions without offsets around that time.
    """

    record_offset: int
    since_ms: int
    append_ms: int
    input_records: int
    output_records: int
    deviation: int
    commits: list[Commit]
    outputs: list[Output]
    abort: Abort | None = None
    change_offset: int | None = None
    started_count: int = 0
    is_first: bool = False
    is_rebalanced: bool = False
    has_new_owner: bool = False
    is_handed_over: bool = False
    is_replay: bool = False
    has_plain_commit: bool = False
    has_loose_output: bool = False

    @property
    def aborted_records(self) -> int:
        return sum(commit.aborted_records for commit in self.commits)


class Balance(NamedTuple):
    """One account. An undeclared application has no balance if it often deviates in calm times.

    Attributes:
        ratio: The output records for each input record. For a declaration, its minimum.
        entries: In the order of their commits. There are `entry_count` in all.
        usual_topics: What the transactions that keep the ratio write to.
        abort_share: The share of the transactions, or of their input if that is larger, that follow an abort.
        restart_share: The same for those next to a start or a rebalance.
        start_count: The transactions with a `started_count`.
        aborted_input_count: The transactions that moved over aborted records.
        loose_records: What the group's producers wrote in transactions without offsets.
        early_record_offset: The last transaction that wrote output for input which a member had already committed.
    """

    copy: int
    group_id: str
    number: int
    ratio: int
    entries: list[Entry]
    entry_count: int
    usual_topics: list[str]
    abort_share: float
    restart_share: float
    start_count: int = 0
    aborted_input_count: int = 0
    loose_records: int = 0
    early_record_offset: int | None = None

    @property
    def key(self) -> tuple[int, str]:
        return self.copy, self.group_id

    @property
    def is_declared(self) -> bool:
        return self.number != UNDECLARED


def _format_share(condition: str) -> str:
    return f"""greatest(count_if({condition}) / count(*),
        try_divide(sum(if({condition}, input_records, 0)), sum(input_records)))"""


_VIEWS = {
    **COUNTED_STEPS,
    "producer": """
        SELECT DISTINCT copy, group_id, producer_id
        FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE is_transactional""",
    "other": f"""
        -- Only the coordinator knows of a transaction that was aborted before any record had been sent.
        SELECT copy, group_id, producer_id, transaction_key, min(at_ms) AS at_ms, bool_or(is_abort) AS is_abort,
            max(records) AS records, collect_list(aborted_commit) AS commits
        FROM (
            SELECT copy, producer_id, transaction_key, marker_ms AS at_ms, outcome = 'aborted' AS is_abort,
                found_output_records AS records, NULL AS aborted_commit
            FROM {{transaction_ledger}}
            WHERE outcome = 'aborted' OR (outcome = 'committed' AND group_id IS NULL AND input_reason IS NULL)
            UNION ALL
            SELECT copy, producer_id, first_step_offset, prepare_ms, true, 0, NULL
            FROM {{transaction}} WHERE outcome = {ControlType.ABORT:d}
            UNION ALL
            SELECT copy, producer_id, transaction_key, marker_ms, true, 0, struct(topic, partition, committed_offset)
            FROM {{transaction_input}} WHERE outcome = 'aborted'
        ) JOIN {{producer}} USING (copy, producer_id)
        WHERE at_ms IS NOT NULL GROUP BY copy, group_id, producer_id, transaction_key""",
    "output": f"""
        SELECT copy, producer_id, transaction_key,
            collect_list(struct({", ".join(Output._fields)})) AS outputs
        FROM {{transaction_output}} LEFT SEMI JOIN {{producer}} USING (copy, producer_id)
        WHERE outcome = 'committed' AND record_count > 0 GROUP BY copy, producer_id, transaction_key""",
    "event": f"""
        SELECT copy, group_id, producer_id, transaction_key, append_ms AS at_ms, record_offset AS place,
            struct(number, min_outputs, max_outputs, record_offset, since_ms, since_offset, append_ms, commits,
                assumed_records AS input_records, output_records, coalesce(outputs, array()) AS outputs,
                input_records IS NULL AS is_first, has_new_owner, is_handed_over, is_replay, has_plain_commit,
                started_count, aborted_records, early_records) AS own,
            NULL AS abort, NULL AS loose, NULL AS change
        FROM {{counted_step}} LEFT JOIN {{output}} USING (copy, producer_id, transaction_key)
        WHERE output_reason IS NULL AND assumed_records IS NOT NULL AND append_ms IS NOT NULL
            AND (number <> {UNDECLARED} OR NOT follows_reset)
        UNION ALL
        SELECT copy, group_id, producer_id, transaction_key, at_ms, NULL, NULL,
            if(is_abort, struct(at_ms, records, commits), NULL), if(is_abort, NULL, records), NULL
        FROM {{other}}
        UNION ALL
        SELECT copy, group_id, NULL, NULL, NULL, base_offset, NULL, NULL, NULL, base_offset
        FROM {GROUP_CHANGES} LEFT SEMI JOIN {{groups}} USING (copy, group_id)""",
    "surrounded": f"""
        SELECT copy, group_id, own.*, last(abort, true) OVER by_time AS any_abort,
            last(abort, true) OVER by_producer AS own_abort,
            -- The clocks of two brokers may differ, but the order of one producer's transactions is certain.
            max(if(abort IS NULL, NULL, abs(transaction_key))) OVER by_producer = max(abs(transaction_key)) OVER (
                PARTITION BY copy, group_id, producer_id ORDER BY abs(transaction_key)
                RANGE BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
            ) AND transaction_key >= 0 AS is_next_to_abort,
            max(if(loose > 0, at_ms, NULL)) OVER (
                PARTITION BY copy, group_id ORDER BY at_ms
                RANGE BETWEEN UNBOUNDED PRECEDING AND {_DEAD_LETTER_MS} FOLLOWING
            ) AS loose_ms,
            sum(loose) OVER (PARTITION BY copy, group_id) AS loose_records,
            max(change) OVER (PARTITION BY copy, group_id ORDER BY place) AS change_offset
        FROM (SELECT * FROM {{event}} DISTRIBUTE BY copy, group_id)
        WINDOW by_time AS (PARTITION BY copy, group_id ORDER BY at_ms),
            by_producer AS (PARTITION BY copy, group_id, producer_id ORDER BY abs(transaction_key))""",
    "explained": """
        SELECT *, abort IS NULL AND aborted_records = 0
                AND NOT (is_first OR is_at_restart OR is_replay OR has_plain_commit) AS is_calm,
            try_divide(
                output_records,
                input_records
                    + if(output_records % greatest(input_records + aborted_records, 1) = 0, aborted_records, 0)
            ) AS own_ratio
        FROM (
            SELECT *, (change_offset > since_offset) IS TRUE AS is_rebalanced,
                (change_offset > since_offset) IS TRUE OR started_count > 0 OR is_handed_over AS is_at_restart,
                (loose_ms >= since_ms) IS TRUE AS has_loose_output,
                CASE WHEN is_next_to_abort OR own_abort.at_ms >= since_ms THEN own_abort
                    WHEN any_abort.at_ms >= since_ms THEN any_abort END AS abort
            FROM {surrounded} WHERE number IS NOT NULL
        )""",
    "compared": f"""
        SELECT *, least(output_records - input_records * ratio, 0)
                + greatest(output_records - input_records * if(number = {UNDECLARED}, ratio, max_outputs), 0)
                AS deviation
        FROM (
            SELECT *, coalesce(min_outputs, bigint(coalesce(
                    percentile_approx(if(is_calm, own_ratio, NULL), 0.5) OVER account,
                    percentile_approx(own_ratio, 0.5) OVER account
                ))) AS ratio
            FROM {{explained}} WINDOW account AS (PARTITION BY copy, group_id, number)
        )""",
}
_BALANCES = Query(
    Balance,
    f"""
    SELECT copy, group_id, number, ratio, count_if(deviation <> 0) AS entry_count,
        array_sort(collect_list(
            if(deviation <> 0 AND age <= {MAX_ENTRIES}, struct({", ".join(Entry._fields)}), NULL)
        )) AS entries,
        array_distinct(flatten(collect_set(
            if(own_ratio = ratio, array_sort(array_distinct(outputs.topic)), NULL)
        ))) AS usual_topics,
        {_format_share("abort IS NOT NULL")} AS abort_share, {_format_share("is_at_restart")} AS restart_share,
        count_if(started_count > 0 AND NOT is_first) AS start_count,
        count_if(aborted_records > 0) AS aborted_input_count, coalesce(max(loose_records), 0) AS loose_records,
        max(if(early_records > 0 AND deviation >= 0, record_offset, NULL)) AS early_record_offset
    FROM (
        SELECT *, count_if(deviation <> 0) OVER (PARTITION BY copy, group_id, number ORDER BY record_offset DESC) AS age
        FROM {{compared}}
    )
    GROUP BY copy, group_id, number, ratio
    HAVING number <> {UNDECLARED} OR (
        ratio > 0 AND (
            count_if(is_calm AND own_ratio = ratio) >= {_MIN_CALM}
            OR count_if(own_ratio = ratio) >= greatest(2 * {_MIN_CALM}, count(*) / 2)
        )
        AND count_if(is_calm AND deviation <> 0) <= least({_UNEVEN_SHARE} * count_if(is_calm), {_MAX_UNEVEN})
    )""",
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs=ACCOUNTS,
    span=Span.LEDGER,
)


def read_balances(facts: Facts) -> list[Balance]:
    """Returns the balances of the accounts whose totals leave room for a deviation."""
    accounts = [
        (*key, UNDECLARED) for key, profile in read_profiles(facts).items() if profile.may_deviate
    ]
    accounts += [
        (*count.profile.key, tally.number)
        for count in count_applications(facts)
        if count.profile and (tally := count.counted)
        if count.missing_records or tally.extra_records or (count.initial_surplus or 0) < 0
    ]
    rows = facts.select(_BALANCES, **list_accounts(facts.config.counted_applications, accounts))
    return sorted(rows, key=lambda row: row[:3])
