"""Divides the records between two markers of a producer by their epochs."""

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.model.affected_range import AffectedRange
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.model.text import format_offsets
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_NAMED_EPOCHS = 5


class EpochRecords(NamedTuple):
    """The transactional records of one epoch in the partition transaction that begins at `txn_offset`."""

    replica_id: int
    txn_offset: int
    producer_epoch: int
    first_offset: int
    last_offset: int
    record_count: int

    def name_records(self, txn: PartitionTxnRow, effect: Effect) -> list[AffectedRange]:
        own = txn._replace(
            first_offset=self.first_offset,
            last_offset=self.last_offset,
            record_count=self.record_count,
            min_epoch=self.producer_epoch,
            max_epoch=self.producer_epoch,
        )
        return own.name_records(effect, epoch=self.producer_epoch)


_EPOCH_RECORDS = Query(
    EpochRecords,
    """SELECT replica_id, txn.txn_offset, producer_epoch, min(base_offset) AS first_offset,
        max(coalesce(last_offset, base_offset)) AS last_offset, sum(records_count) AS record_count
    FROM {placed} WHERE records_count > 0 AND base_offset <= txn.end_offset GROUP BY ALL""",
    views={
        # A join by ranges of offsets would be quadratic for a producer with many such transactions.
        "merged": """SELECT replica_id, producer_id, producer_epoch, base_offset, last_offset, records_count,
                NULL AS bounds
            FROM {batch} LEFT SEMI JOIN {txns} USING (replica_id, producer_id)
            WHERE :txns AND is_transactional AND NOT is_control
            UNION ALL
            SELECT replica_id, producer_id, NULL, txn_offset, NULL, 0, struct(txn_offset, end_offset) FROM {txns}""",
        "placed": """SELECT *, max(bounds) OVER (PARTITION BY replica_id, producer_id ORDER BY base_offset) AS txn
            FROM {merged}""",
    },
    needs=("txns", "batch"),
    inputs={"txns": "replica_id bigint, producer_id bigint, txn_offset bigint, end_offset bigint"},
    span=Span.NIGHTS,
)
_get_bounds = attrgetter("replica_id", "producer_id", "first_offset", "last_offset")


def read_epoch_records(
    facts: Facts, txns: Sequence[PartitionTxnRow]
) -> dict[PartitionTxnRow, list[EpochRecords]]:
    """Returns the records of each partition transaction by epoch, or nothing if the rows of a batch have expired."""
    kept = [
        txn for txn in txns if txn.open_offset >= facts.get_night_log(txn.replica_id).kept_offset
    ]
    rows = facts.select(_EPOCH_RECORDS, txns=sorted(map(_get_bounds, kept)))
    by_start = group_rows(sorted(rows), attrgetter("replica_id", "txn_offset"))
    return {txn: by_start[txn.replica_id, txn.first_offset] for txn in txns}


def format_epoch_records(parts: Iterable[EpochRecords]) -> str:
    """Returns a text such as `epoch 2 at offsets 6..7`."""
    texts = [
        f"epoch {part.producer_epoch} at {format_offsets([(part.first_offset, part.last_offset)])}"
        for part in parts
    ]
    more = f" and {len(texts) - _NAMED_EPOCHS:,} more epochs" if texts[_NAMED_EPOCHS:] else ""
    return ", ".join(texts[:_NAMED_EPOCHS]) + more
