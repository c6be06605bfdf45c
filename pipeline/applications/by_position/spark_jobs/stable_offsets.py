"""Says whether the end that Spark has planned for a batch can be a last stable offset, and not the end of the log."""

from pipeline.model.keys import PartitionKey
from pipeline.silver.facts import Facts, once_per_input
from pipeline.silver.ledger_logs import LedgerLog
from pipeline.silver.totals import PARTITION_TOTALS, PartitionTotals


@once_per_input
def _read_totals(facts: Facts) -> dict[PartitionKey, PartitionTotals]:
    totals = facts.select(PARTITION_TOTALS)
    return {PartitionKey(row.copy, row.topic, row.partition): row for row in totals}


def may_be_stable_offset(facts: Facts, key: PartitionKey, log: LedgerLog, offset: int) -> bool:
    """Whether a transaction can have held the last stable offset at `offset` after the log was copied.

    That offset never goes back in an intact log, so it is at least that of the copy.
    """
    totals = _read_totals(facts).get(key)
    if totals and totals.lso is not None:
        return offset >= totals.lso
    return may_have_transactions(facts, key) and offset >= log.end_offset


def may_have_transactions(facts: Facts, key: PartitionKey) -> bool:
    """The totals of an incremental audit lack the transactions of its earlier nights."""
    totals = _read_totals(facts).get(key)
    return facts.is_continued or bool(totals and totals.transactions)
