"""Counts how much of a declaration's missing output other groups can deliver, as from a topic for retries.

A transaction that consumed 10 records, and wrote 7 to the output and 2 to such a topic, has still lost one. If the logs
do not show what the consumers of a topic write, that topic explains nothing once a transaction has given it more
records than the output lacks.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.accounts import (
    ACCOUNT_VIEWS,
    ACCOUNTS,
    Account,
    make_account_inputs,
)
from pipeline.applications.by_count.counting.transactions import TRANSACTIONS
from pipeline.applications.by_count.declared.counts import DeclaredCount
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from pipeline.silver.topic_graph import Detour


class DetouredOutput(NamedTuple):
    """The missing output of one account that can come from the records in one topic."""

    copy: int
    group_id: str
    number: int
    topic: str
    output_records: int


_DETOURED = Query(
    DetouredOutput,
    """
    SELECT copy, group_id, number, topic, sum(least(shortfall, records * min_outputs)) AS output_records
    FROM {sent} LEFT JOIN {counted} USING (copy, number, producer_id, transaction_key)
        LEFT JOIN {loose} USING (copy, producer_id, transaction_key)
    WHERE shortfall IS NOT NULL OR is_loose
    GROUP BY copy, group_id, number, topic, is_relayed
    -- A topic that gets more records than the output lacks is a second output, unless it is known to lead back.
    HAVING output_records > 0 AND (is_relayed OR count_if(records > shortfall) = 0)""",
    sources={"group_txn": TRANSACTIONS},
    views={
        **ACCOUNT_VIEWS,
        "counted": """
            SELECT copy, number, producer_id, transaction_key,
                greatest(input_records * min_outputs - output_records, 0) AS shortfall
            FROM {account_txn} WHERE input_reason IS NULL AND output_reason IS NULL""",
        "loose": """
            -- A record may be sent on in a transaction of its own.
            SELECT copy, producer_id, transaction_key, true AS is_loose
            FROM {transaction_ledger} WHERE group_id IS NULL AND input_reason IS NULL""",
        "sent": """
            -- If retention has removed the records, their number is null, and they can explain the whole shortfall.
            SELECT copy, group_id, number, min_outputs, topic, is_relayed, producer_id, transaction_key,
                if(bool_and(is_exact), sum(record_count), NULL) AS records
            FROM {transaction_output} JOIN {detours} USING (copy, topic) JOIN {accounts} USING (copy, number)
                LEFT SEMI JOIN {group_txn} USING (copy, group_id, producer_id)
            WHERE outcome <> 'aborted' GROUP BY ALL""",
    },
    needs=("detours", "transaction_ledger"),
    inputs={**ACCOUNTS, "detours": "copy int, number int, topic string, is_relayed boolean"},
    span=Span.LEDGER,
)


def count_detoured_output(
    facts: Facts, counts: Sequence[DeclaredCount], counted_groups: Sequence[GroupKey]
) -> dict[Account, list[DetouredOutput]]:
    """Spark is asked only if output is missing, and another group reads one of the application's other topics."""
    short = [count for count in counts if count.missing_records]
    detours = [
        (count.account.copy, count.account.number, topic, detour is Detour.RELAY)
        for count in short
        for topic, detour in count.detours.items()
        if detour in (Detour.RELAY, Detour.UNKNOWN_READER)
    ]
    accounts = [count.account for count in short]
    inputs = make_account_inputs(facts.config.counted_applications, accounts, counted_groups)
    rows = sorted(facts.select(_DETOURED, detours=detours, **inputs))
    return group_rows(rows, lambda row: Account(row.copy, row.group_id, row.number))
