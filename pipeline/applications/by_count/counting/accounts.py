"""Counts the output of each transaction for an account.

An account is one way to count the output of a group: only the topics that a declaration names, or all that it writes.
For example, the group `billing` is declared with the output `invoices`. One of its transactions writes 5 invoices and
2 records to `audit-log`. Its output is 5 for the declared account, and 7 for the account `UNDECLARED`.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import GROUPS
from pipeline.applications.by_count.counting.transactions import COUNTED_GROUPS
from pipeline.model.keys import GroupKey
from pipeline.model.query import Argument
from pipeline.settings.applications import CountedApplication
from schemas.codes import OFFSETS_TOPIC

UNDECLARED = -1
"""The number of an account without a declaration. Other numbers are positions in the setting `applications`."""
SEVERAL_GROUPS = "several_groups"
"""The reason for not counting a transaction that also holds offsets of another group."""
ACCOUNTS = {
    **COUNTED_GROUPS,
    **GROUPS,
    "accounts": "copy int, group_id string, number int, min_outputs bigint, max_outputs bigint",
    "outputs": "copy int, number int, topic string",
}

ACCOUNT_VIEWS = {
    "written": """
        SELECT copy, number, producer_id, transaction_key, sum(record_count) AS records, max(marker_ms) AS written_ms,
            max(if(is_exact, NULL, count_reason)) AS written_reason
        FROM {transaction_output} JOIN {outputs} USING (copy, topic)
        WHERE outcome <> 'aborted' GROUP BY copy, number, producer_id, transaction_key""",
    "account_txn": f"""
        SELECT *, if(number = {UNDECLARED}, own_records, coalesce(records, 0)) AS output_records,
            CASE
                WHEN group_count IS NULL THEN 'not_linked'
                WHEN group_count > 1 THEN '{SEVERAL_GROUPS}'
                WHEN number = {UNDECLARED} AND own_records IS NULL THEN coalesce(ledger_reason, 'not_linked')
                WHEN written_reason IS NOT NULL THEN written_reason
                -- With the coordinator's list of partitions, what is unknown about other topics does not matter.
                WHEN link <> 'coordinator' OR ledger_reason IN ('undecided', 'not_linked', 'partitions_unknown')
                    THEN ledger_reason
            END AS output_reason
        FROM {{group_txn}} JOIN {{accounts}} USING (copy, group_id)
            LEFT JOIN {{written}} USING (copy, number, producer_id, transaction_key)""",
}
"""Views for a query with the inputs `ACCOUNTS` and the source `group_txn`, which is `transactions.TRANSACTIONS`.

`account_txn` has each transaction once for each account of its group, with the output that counts there. That is
`output_records`. If it cannot be trusted, `output_reason` says why. The two are made of these columns:

    from            column              meaning
    `group_txn`     own_records         all records that the transaction wrote, if that is known
                    ledger_reason       why the ledger does not know that
                    group_count         the groups whose offsets it holds. Null if it has no row in the ledger.
                    link                how its rows were found. `coordinator` means by the coordinator's log.
    `written`       records             its records in the outputs of the account
                    written_reason      why that number is not exact
    `accounts`      number              `UNDECLARED`, or which declaration the account is for
"""


class Account(NamedTuple):
    copy: int
    group_id: str
    number: int


def make_account_inputs(
    declarations: Sequence[CountedApplication],
    accounts: Sequence[Account],
    counted_groups: Sequence[GroupKey],
) -> dict[str, Argument]:
    """Returns the inputs `ACCOUNTS`."""
    with_limits: list[tuple[object, ...]] = []
    outputs = []
    for account in accounts:
        if account.number == UNDECLARED:
            with_limits.append((*account, None, None))
            continue
        declaration = declarations[account.number]
        limits = declaration.outputs_per_input
        with_limits.append((*account, limits.min, limits.max))
        # A row of the offsets topic stands for commits that were not read, which may be those of another group.
        for topic in (*declaration.outputs, OFFSETS_TOPIC):
            outputs.append((account.copy, account.number, topic))
    return {
        "counted_groups": counted_groups,
        "groups": sorted({GroupKey(account.copy, account.group_id) for account in accounts}),
        "accounts": with_limits,
        "outputs": outputs,
    }
