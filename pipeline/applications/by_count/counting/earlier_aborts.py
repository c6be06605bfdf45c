"""Finds the abort after which input was skipped, if further aborts followed before the next commit.

    transaction   offsets   output
    commit        20
    abort         30        10       the consumer does not go back to 20
    abort         40        10       it goes back to 30
    commit        40        10       10 records are missing

A balance gives the last commit the second abort, of which it is a mere retry. Only the first explains its shortfall.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.counting.balance import (
    OTHER_TXN_VIEWS,
    AbortedTxn,
    Balance,
    DeviatingTxn,
)
from pipeline.applications.by_count.counting.imbalances import is_retry, list_aborted_parts
from pipeline.applications.by_count.counting.profiles import GROUPS
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts

_MAX_EARLIER = 20
"""So many aborts before the last one are looked at."""


class _EarlierAbort(NamedTuple):
    """An abort of the same producer, between the previous commits of a short transaction and its last abort."""

    copy: int
    group_id: str
    record_offset: int
    abort: AbortedTxn


_EARLIER_ABORTS = Query(
    _EarlierAbort,
    """
    SELECT copy, group_id, record_offset, earlier.abort
    FROM (SELECT *, explode(series) AS earlier FROM {series} JOIN {short} USING (copy, group_id, at_ms))
    WHERE earlier.last_ms >= since_ms""",
    views={
        **OTHER_TXN_VIEWS,
        "series": f"""
            SELECT copy, group_id, at_ms, collect_list(struct(last_ms, struct(at_ms, records, commits) AS abort)) OVER (
                PARTITION BY copy, group_id, producer_id ORDER BY abs(transaction_key)
                ROWS BETWEEN {_MAX_EARLIER} PRECEDING AND 1 PRECEDING
            ) AS series
            FROM {{other_txn}} WHERE is_abort""",
    },
    needs=("short",),
    inputs={
        **GROUPS,
        "short": "copy int, group_id string, record_offset bigint, since_ms bigint, at_ms bigint",
    },
    span=Span.LEDGER,
)


def trace_aborts(facts: Facts, balances: Sequence[Balance]) -> list[Balance]:
    """Gives a short transaction an earlier abort in place of its last one, if only that explains the shortfall."""
    short = {
        (*balance.key, txn.record_offset, txn.since_ms, txn.abort.at_ms)
        for balance in balances
        for txn in balance.transactions
        if txn.abort and _is_unexplained(balance, txn)
    }
    groups = {balance.key for balance in balances}
    rows = facts.select(_EARLIER_ABORTS, groups=sorted(groups), short=sorted(short))
    earlier = group_rows(sorted(rows), attrgetter("copy", "group_id", "record_offset"))

    def trace(balance: Balance, txn: DeviatingTxn) -> DeviatingTxn:
        of_txn = earlier[balance.copy, balance.group_id, txn.record_offset]
        return choose_abort(balance, txn, [row.abort for row in of_txn])

    return [
        balance._replace(transactions=[trace(balance, txn) for txn in balance.transactions])
        for balance in balances
    ]


def choose_abort(
    balance: Balance, txn: DeviatingTxn, earlier: Sequence[AbortedTxn]
) -> DeviatingTxn:
    """Takes the newest abort whose input is exactly what is missing. Before a retry, equal output is enough."""
    if not _is_unexplained(balance, txn):
        return txn
    for abort in reversed(earlier):
        traced = txn._replace(abort=abort)
        if not abort.records or is_retry(traced):
            continue  # A filter may have dropped that input each time.
        has_equal_output = is_retry(txn) and abort.records == txn.shortfall
        if has_equal_output or list_aborted_parts(balance, traced):
            return traced
    return txn


def _is_unexplained(balance: Balance, txn: DeviatingTxn) -> bool:
    if not txn.is_short or txn.is_first:
        return False
    return is_retry(txn) or not list_aborted_parts(balance, txn)
