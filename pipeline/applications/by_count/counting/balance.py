"""The balance of an application: its ratio of output to input, and the transactions that deviate from it.

Spark also notes what happened around each of them. `imbalances.py` draws the conclusions.

A transaction is calm if nothing disturbed it: no abort, restart, rebalance, replay, plain commit or aborted input. The
ratio of an undeclared application is the median ratio of its calm transactions. For example:

    input   output   just before it   calm   own ratio   deviation
    3       6        nothing          yes    2           0
    5       10       nothing          yes    2           0
    8       8        an abort         no     1           -8
    4       8        nothing          yes    2           0

The ratio is 2, so the third transaction lacks 8 records. Only that one reaches the driver. A declared application is
compared with the minimum and the maximum of its declaration instead. With fewer than these three calm transactions, an
undeclared one would have no balance at all. `accounts.py` says which topics are counted together as one *account*.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.accounts import (
    ACCOUNT_VIEWS,
    ACCOUNTS,
    UNDECLARED,
    Account,
    make_account_inputs,
)
from pipeline.applications.by_count.counting.transactions import TRANSACTIONS, PartitionInput
from pipeline.detect.common.rows import GROUP_CHANGES
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import ControlType

_MAX_DEVIATING = 5_000
"""So many deviating transactions of one account reach the driver. They are the newest."""
_MIN_CALM = 3
"""So many calm transactions must keep a ratio, or else twice as many of any kind and half of all."""
_MAX_UNEVEN_SHARE = 0.25
_MAX_UNEVEN_COUNT = 100
"""At most this share and this number of the calm transactions may deviate."""
_DEAD_LETTER_MS = 5_000
"""How long after the commit of a record its dead letter may be written."""


class PartitionOutput(NamedTuple):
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


class AbortedTxn(NamedTuple):
    """An aborted transaction of one of the group's producers, with the records that it had written."""

    at_ms: int
    records: int
    commits: list[AbortedCommit]


class DeviatingTxn(NamedTuple):
    """A transaction that deviates. Its circumstances cover the time since the previous commits of its partitions.

    Attributes:
        deviation: The output above the maximum, or as a negative number that below the minimum.
        is_first: It holds a first commit, and its input is counted from the start of the log.
        abort: The last abort in that time. `earlier_aborts.py` may put an earlier one in its place.
        change_record_offset: The group's last record about its members.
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
    inputs: list[PartitionInput]
    outputs: list[PartitionOutput]
    abort: AbortedTxn | None = None
    change_record_offset: int | None = None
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
        return sum(part.aborted_records for part in self.inputs)

    @property
    def is_short(self) -> bool:
        return self.deviation < 0

    @property
    def shortfall(self) -> int:
        """The missing output. It is negative if there is too much."""
        return -self.deviation

    @property
    def follows_restart(self) -> bool:
        """Whether it is the first transaction after a start or a rebalance."""
        return self.started_count > 0 or self.is_rebalanced


class Balance(NamedTuple):
    """One account. An undeclared application has no balance if it often deviates in calm times.

    Attributes:
        ratio: The output records for each input record. For a declaration, its minimum.
        transactions: Those that deviate, in the order of their commits. There are `deviating_count` in all.
        usual_topics: What the transactions that keep the ratio write to.
        abort_share: The share of the transactions, or of their input if that is larger, that follow an abort.
        restart_share: The same for those next to a start or a rebalance.
        uneven_share: The share of the calm transactions that deviate.
        abort_count: The aborts that a transaction follows.
        redone_count: The aborts whose input the same member then committed with the right output.
        start_count: The transactions with a `started_count`.
        aborted_input_count: The transactions that moved over aborted records.
        loose_records: What the group's producers wrote in transactions without offsets.
        early_record_offset: The last transaction that wrote output for input which a member had already committed.
    """

    copy: int
    group_id: str
    number: int
    ratio: int
    transactions: list[DeviatingTxn]
    deviating_count: int
    usual_topics: list[str]
    abort_share: float
    restart_share: float
    uneven_share: float = 0
    abort_count: int = 0
    redone_count: int = 0
    start_count: int = 0
    aborted_input_count: int = 0
    loose_records: int = 0
    early_record_offset: int | None = None

    @property
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)

    @property
    def account(self) -> Account:
        return Account(self.copy, self.group_id, self.number)

    @property
    def is_cut(self) -> bool:
        """Whether older deviating transactions were left out."""
        return self.deviating_count > len(self.transactions)

    @property
    def is_declared(self) -> bool:
        return self.number != UNDECLARED

    def count_inputs(self, output_records: int) -> int:
        """Returns how many input records it takes to give so much missing or extra output."""
        return math.ceil(abs(output_records) / max(self.ratio, 1))


def _format_share(condition: str) -> str:
    return f"""greatest(count_if({condition}) / count(*),
        try_divide(sum(if({condition}, input_records, 0)), sum(input_records)))"""


_LIST_PRODUCERS = """
    SELECT DISTINCT copy, group_id, producer_id
    FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE is_transactional"""

_LIST_OTHER_TRANSACTIONS = f"""
    SELECT copy, group_id, producer_id, transaction_key, min(at_ms) AS at_ms, bool_or(is_abort) AS is_abort,
        max(at_ms) AS last_ms, max(records) AS records, collect_list(aborted_commit) AS commits
    FROM (
        SELECT copy, producer_id, transaction_key, marker_ms AS at_ms, outcome = 'aborted' AS is_abort,
            found_output_records AS records, NULL AS aborted_commit
        FROM {{transaction_ledger}}
        WHERE outcome = 'aborted' OR (outcome = 'committed' AND group_id IS NULL AND input_reason IS NULL)
        UNION ALL
        -- Only the coordinator knows of a transaction that was aborted before any record had been sent.
        SELECT copy, producer_id, first_step_offset, prepare_ms, true, 0, NULL
        FROM {{transaction}} WHERE outcome = {ControlType.ABORT:d}
        UNION ALL
        SELECT copy, producer_id, transaction_key, marker_ms, true, 0, struct(topic, partition, committed_offset)
        FROM {{transaction_input}} WHERE outcome = 'aborted'
    ) JOIN {{producer}} USING (copy, producer_id)
    WHERE at_ms IS NOT NULL GROUP BY copy, group_id, producer_id, transaction_key"""
"""What else the group's producers did: aborts, and transactions without offsets, whose output is called loose."""
OTHER_TXN_VIEWS = {"producer": _LIST_PRODUCERS, "other_txn": _LIST_OTHER_TRANSACTIONS}

_COLLECT_OUTPUTS = f"""
    SELECT copy, producer_id, transaction_key, collect_list(struct({", ".join(PartitionOutput._fields)})) AS outputs
    FROM {{transaction_output}} LEFT SEMI JOIN {{producer}} USING (copy, producer_id)
    WHERE outcome = 'committed' AND record_count > 0 GROUP BY copy, producer_id, transaction_key"""

_MERGE_EVENTS = f"""
    SELECT copy, group_id, producer_id, transaction_key, append_ms AS at_ms, record_offset AS at_record_offset,
        struct(
            number, min_outputs, max_outputs, record_offset, since_ms, since_record_offset, append_ms, inputs,
            assumed_records AS input_records, output_records, coalesce(outputs, array()) AS outputs,
            input_records IS NULL AS is_first, has_new_owner, is_handed_over, is_replay, has_plain_commit,
            started_count, aborted_records, early_records
        ) AS txn,
        NULL AS abort, NULL AS loose, NULL AS change
    FROM {{account_txn}} LEFT JOIN {{output}} USING (copy, producer_id, transaction_key)
    WHERE output_reason IS NULL AND assumed_records IS NOT NULL AND append_ms IS NOT NULL
        AND (number <> {UNDECLARED} OR NOT follows_reset)
    UNION ALL
    SELECT copy, group_id, producer_id, transaction_key, at_ms, NULL AS at_record_offset, NULL AS txn,
        if(is_abort, struct(at_ms, records, commits), NULL) AS abort, if(is_abort, NULL, records) AS loose,
        NULL AS change
    FROM {{other_txn}}
    UNION ALL
    SELECT copy, group_id, NULL AS producer_id, NULL AS transaction_key, NULL AS at_ms, base_offset AS at_record_offset,
        NULL AS txn, NULL AS abort, NULL AS loose, base_offset AS change
    FROM {GROUP_CHANGES} LEFT SEMI JOIN {{groups}} USING (copy, group_id)"""
"""The history of each group. A row has one of: a counted `txn`, an `abort`, `loose` output, a `change` of members."""

_FIND_LAST_EVENTS = f"""
    SELECT copy, group_id, txn.*,
        last(abort, true) OVER by_time AS any_abort,
        last(abort, true) OVER by_producer AS own_abort,
        -- The clocks of two brokers may differ, but the order of one producer's transactions is certain.
        max(if(abort IS NULL, NULL, abs(transaction_key))) OVER by_producer
            = max(abs(transaction_key)) OVER earlier_of_producer AND transaction_key >= 0 AS is_next_to_abort,
        max(if(loose > 0, at_ms, NULL)) OVER until_dead_letter AS loose_ms,
        sum(loose) OVER (PARTITION BY copy, group_id) AS loose_records,
        max(change) OVER (PARTITION BY copy, group_id ORDER BY at_record_offset) AS change_record_offset
    FROM (SELECT * FROM {{event}} DISTRIBUTE BY copy, group_id)
    WINDOW by_time AS (PARTITION BY copy, group_id ORDER BY at_ms),
        until_dead_letter AS (
            PARTITION BY copy, group_id ORDER BY at_ms RANGE BETWEEN UNBOUNDED PRECEDING AND {_DEAD_LETTER_MS} FOLLOWING
        ),
        by_producer AS (PARTITION BY copy, group_id, producer_id ORDER BY abs(transaction_key)),
        earlier_of_producer AS (
            PARTITION BY copy, group_id, producer_id ORDER BY abs(transaction_key)
            RANGE BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
        )"""
"""Gives each row the last event of each kind, however old it is. A key that comes from an epoch is negative."""

_FIND_DISTURBANCES = """
    SELECT *,
        (change_record_offset > since_record_offset) IS TRUE AS is_rebalanced,
        (change_record_offset > since_record_offset) IS TRUE OR started_count > 0 OR is_handed_over AS is_at_restart,
        (loose_ms >= since_ms) IS TRUE AS has_loose_output,
        CASE
            WHEN is_next_to_abort OR own_abort.at_ms >= since_ms THEN own_abort
            WHEN any_abort.at_ms >= since_ms THEN any_abort
        END AS abort
    FROM {with_last_events} WHERE number IS NOT NULL"""
"""Keeps only the counted transactions, and only the events since their previous commits."""

_FIND_OWN_RATIOS = """
    SELECT *,
        abort IS NULL AND aborted_records = 0 AND NOT (is_first OR is_at_restart OR is_replay OR has_plain_commit)
            AS is_calm,
        try_divide(
            output_records,
            input_records + if(output_records % greatest(input_records + aborted_records, 1) = 0, aborted_records, 0)
        ) AS own_ratio
    FROM {with_disturbances}"""
"""Aborted input counts if that gives a whole ratio, so that a read_uncommitted consumer has a ratio too."""

_MEASURE_DEVIATIONS = f"""
    SELECT *,
        least(output_records - input_records * ratio, 0)
            + greatest(output_records - input_records * if(number = {UNDECLARED}, ratio, max_outputs), 0) AS deviation
    FROM (
        SELECT *, coalesce(
            min_outputs,
            bigint(percentile_approx(if(is_calm, own_ratio, NULL), 0.5) OVER account),
            bigint(percentile_approx(own_ratio, 0.5) OVER account)
        ) AS ratio
        FROM {{with_own_ratio}} WINDOW account AS (PARTITION BY copy, group_id, number)
    )"""
"""Without calm transactions, all give the ratio. Without a declared maximum, no output is too much."""

_HAS_USUAL_RATIO = f"""ratio > 0 AND (
    count_if(is_calm AND own_ratio = ratio) >= {_MIN_CALM}
    OR count_if(own_ratio = ratio) >= greatest(2 * {_MIN_CALM}, count(*) / 2)
)"""
_IS_EVEN_WHEN_CALM = f"""
    count_if(is_calm AND deviation <> 0) <= least({_MAX_UNEVEN_SHARE} * count_if(is_calm), {_MAX_UNEVEN_COUNT})"""
_REDOES_ABORT = """ratio > 0 AND deviation = 0 AND NOT (is_first OR is_at_restart) AND exists(
    inputs, part -> part.records > 0 AND exists(
        abort.commits, aborted -> aborted.topic = part.topic AND aborted.partition = part.partition
            AND aborted.committed_offset > part.start_offset
    )
)"""

BALANCES = Query(
    Balance,
    f"""
    SELECT copy, group_id, number, ratio,
        count_if(deviation <> 0) AS deviating_count,
        array_sort(collect_list(
            if(deviation <> 0 AND age <= {_MAX_DEVIATING}, struct({", ".join(DeviatingTxn._fields)}), NULL)
        )) AS transactions,
        array_distinct(flatten(collect_set(
            if(own_ratio = ratio, array_sort(array_distinct(outputs.topic)), NULL)
        ))) AS usual_topics,
        {_format_share("abort IS NOT NULL")} AS abort_share,
        {_format_share("is_at_restart")} AS restart_share,
        count_if(is_calm AND deviation <> 0) / greatest(count_if(is_calm), 1) AS uneven_share,
        size(collect_set(abort.at_ms)) AS abort_count,
        size(collect_set(if({_REDOES_ABORT}, abort.at_ms, NULL))) AS redone_count,
        count_if(started_count > 0 AND NOT is_first) AS start_count,
        count_if(aborted_records > 0) AS aborted_input_count,
        coalesce(max(loose_records), 0) AS loose_records,
        max(if(early_records > 0 AND deviation >= 0, record_offset, NULL)) AS early_record_offset
    FROM (
        SELECT *, count_if(deviation <> 0) OVER (PARTITION BY copy, group_id, number ORDER BY record_offset DESC) AS age
        FROM {{with_deviation}}
    )
    GROUP BY copy, group_id, number, ratio
    HAVING number <> {UNDECLARED} OR ({_HAS_USUAL_RATIO} AND {_IS_EVEN_WHEN_CALM})""",
    sources={"group_txn": TRANSACTIONS},
    views={
        **ACCOUNT_VIEWS,
        **OTHER_TXN_VIEWS,
        "output": _COLLECT_OUTPUTS,
        "event": _MERGE_EVENTS,
        "with_last_events": _FIND_LAST_EVENTS,
        "with_disturbances": _FIND_DISTURBANCES,
        "with_own_ratio": _FIND_OWN_RATIOS,
        "with_deviation": _MEASURE_DEVIATIONS,
    },
    needs=("groups", "transaction_ledger"),
    inputs=ACCOUNTS,
    span=Span.LEDGER,
)


def read_balances(
    facts: Facts, accounts: Sequence[Account], counted_groups: Sequence[GroupKey]
) -> list[Balance]:
    """Returns the balances of some accounts, whose groups must be among the counted ones."""
    inputs = make_account_inputs(facts.config.counted_applications, accounts, counted_groups)
    return sorted(facts.select(BALANCES, **inputs), key=lambda balance: balance.account)
