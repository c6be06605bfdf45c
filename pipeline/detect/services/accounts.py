"""Counts the output of each transaction for an account.

An account is a group with one of its declarations, whose outputs alone count, or a group with all that it writes.
"""

from __future__ import annotations

from collections.abc import Sequence

from pipeline.detect.services.profiles import GROUPS
from pipeline.detect.services.steps import STEPS
from pipeline.model.query import Argument
from pipeline.settings.applications import CountedApplication
from schemas.codes import OFFSETS_TOPIC

UNDECLARED = -1
"""The number of an account without a declaration. Other numbers are positions in the setting `applications`."""
SEVERAL_GROUPS = "several_groups"
"""The reason for not counting a transaction that also holds offsets of another group."""
ACCOUNTS = {
    **GROUPS,
    "accounts": "copy int, group_id string, number int, min_outputs bigint, max_outputs bigint",
    "outputs": "copy int, number int, topic string",
}

COUNTED_STEPS = {
    **STEPS,
    "written": """
        SELECT copy, number, producer_id, transaction_key, sum(record_count) AS records, max(marker_ms) AS written_ms,
            max(if(is_exact, NULL, count_reason)) AS written_reason
        FROM {transaction_output} JOIN {outputs} USING (copy, topic)
        WHERE outcome <> 'aborted' GROUP BY copy, number, producer_id, transaction_key""",
    "counted_step": f"""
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
        FROM {{step}} JOIN {{accounts}} USING (copy, group_id)
            LEFT JOIN {{written}} USING (copy, number, producer_id, transaction_key)""",
}
"""Views for a query that has the inputs `ACCOUNTS`. `counted_step` has each `step` once for each account."""


def list_accounts(
    applications: Sequence[CountedApplication], accounts: Sequence[tuple[int, str, int]]
) -> dict[str, Argument]:
    """Returns the inputs `ACCOUNTS`, given the copy, group and number of each account."""
    limits = {
        number: (entry.outputs_per_input.min, entry.outputs_per_input.max)
        for number, entry in enumerate(applications)
    }
    return {
        "groups": sorted({account[:2] for account in accounts}),
        "accounts": [(*account, *limits.get(account[2], (None, None))) for account in accounts],
        # A row of the offsets topic stands for commits that were not read, which may be those of another group.
        "outputs": [
            (copy, number, topic)
            for copy, _, number in accounts
            if number != UNDECLARED
            for topic in (*applications[number].outputs, OFFSETS_TOPIC)
        ],
    }
