"""What a partition shows of a producer as a whole, for rules that would misread one of its epochs.

Under transaction version 2, each transaction has a new epoch, and its sequence numbers begin at 0 (KIP-890). So
neither shows that a producer has started.
"""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import ControlType


class ProducerSpan(NamedTuple):
    """A producer id in one replica.

    Attributes:
        first_offset: Where its data begins in what was read.
        has_epoch_per_txn: One of its commits raised the epoch, which happens only under transaction version 2.
    """

    replica_id: int
    producer_id: int
    first_offset: int
    has_epoch_per_txn: bool


_SPANS = Query(
    ProducerSpan,
    f"""SELECT replica_id, producer_id, min(first_offset) AS first_offset,
        count_if(marker_type = {ControlType.COMMIT:d} AND marker_epoch > max_epoch) > 0 AS has_epoch_per_txn
    FROM {{partition_txn}} LEFT SEMI JOIN {{producers}} USING (replica_id, producer_id)
    WHERE :producers AND first_offset IS NOT NULL GROUP BY replica_id, producer_id""",
    needs=("producers", "partition_txn"),
    inputs={"producers": "replica_id bigint, producer_id bigint"},
    span=Span.NIGHTS,
)


def read_spans(
    facts: Facts, producers: Iterable[tuple[int, int]]
) -> dict[tuple[int, int], ProducerSpan]:
    """Returns the spans of some producers, by replica id and producer id."""
    spans = facts.select(_SPANS, producers=sorted(set(producers)))
    return {(span.replica_id, span.producer_id): span for span in spans}
