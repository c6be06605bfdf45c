"""When transactions began and ended, and how long their markers took: SQL for detectors, metrics and figures.

Prepare* is a decision, not an end. Until Complete* the id cannot begin another transaction, and consumers wait wherever
the marker is missing. The expressions are about rows of `silver.transaction`; a time that is not known is null.

Source: `TransactionMetadata`, `TransactionMarkerChannelManager`; KIP-98.
"""

from pipeline.model.query import format_list
from schemas.codes import TXN_TOPIC

HOUR_MS = 3_600_000
DAY_MS = 86_400_000
QUANTILES = (50, 95, 99)
FRACTIONS = f"array{tuple(quantile / 100 for quantile in QUANTILES)}"
"""The quantiles as `percentile` takes them."""

BEGIN_MS = "coalesce(ongoing_ms, if(start_ms >= 0, start_ms, NULL))"
END_MS = (
    f"if(is_ended AND {BEGIN_MS} IS NOT NULL, greatest({BEGIN_MS}, prepare_ms, complete_ms), NULL)"
)
"""The time of Complete*. If the cleaner removed that record, it is the last time that is left of the transaction."""
STEPS = f"stack(2, {BEGIN_MS}, 1, {END_MS}, -1) AS (time_ms, change)"
"""A row for the begin and one for the end, with the change in the number of open transactions."""
IS_WAITING = "(NOT is_ended AND prepare_ms IS NOT NULL)"
"""The transaction is decided, and Prepare* is the last that its coordinator wrote of it."""
_CAUSES = format_list(("client_commit", "client_abort", "timeout", "fence", "unknown_abort"))
OUTCOME = f"CASE WHEN {IS_WAITING} THEN 'waiting' WHEN cause IN {_CAUSES} THEN cause END"
DECIDED_MS = f"""CASE WHEN coalesce(prepare_ms, complete_ms) >= 0 AND ({IS_WAITING} OR cause IN {_CAUSES})
    THEN coalesce(prepare_ms, complete_ms) END"""
UNTIL_PREPARE_MS = (
    "if(ongoing_leader_epoch <=> prepare_leader_epoch, try_subtract(prepare_ms, ongoing_ms), NULL)"
)
"""How long a transaction was open, if one coordinator wrote both Ongoing and Prepare*."""
_COMPLETION_MS = "try_subtract(complete_ms, prepare_ms)"
_IS_ONE_CLOCK = "coalesce(prepare_leader_epoch, -1) = coalesce(complete_leader_epoch, -1)"
"""One coordinator wrote Prepare* and Complete*. An input without leader epochs counts as one coordinator."""
ONE_CLOCK_LATENCY_MS = f"if({_IS_ONE_CLOCK}, {_COMPLETION_MS}, NULL)"
TWO_CLOCK_LATENCY_MS = f"if({_IS_ONE_CLOCK}, NULL, {_COMPLETION_MS})"
"""The latency if the coordinator changed. It is wrong by the difference of the two clocks, and may be negative."""

WITH_LATENCY = f"""(
    SELECT /*+ BROADCAST(log) */ txn.*,
        CASE WHEN {IS_WAITING} AND read_until_ms IS NOT NULL THEN greatest(try_subtract(read_until_ms, prepare_ms), 0)
            ELSE {ONE_CLOCK_LATENCY_MS} END AS latency_ms
    FROM {{transaction}} AS txn LEFT JOIN {{replica}} AS log
        ON log.copy = txn.copy AND log.partition = coordinator_partition AND topic = '{TXN_TOPIC}' AND is_replayed
)"""
"""The transactions with `latency_ms`: from Prepare* to Complete*, or else to the end of the coordinator's log."""
