"""What a picture is drawn from: a bounded number of plain rows, and the faults to mark among them."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from pipeline.model.affected_range import AffectedRange
from pipeline.model.errors import UsageError
from schemas.codes import TXN_TOPIC

Row = dict[str, Any]
"""A row of a public DataFrame. Its times are milliseconds since 1970, in columns that end with `_ms`."""
IN_FORCE = "materialised"
"""The outcome of an offset commit that took effect."""


class NothingToDraw(UsageError):
    """The logs have nothing of the producer, id, partition or group."""


class Mark(NamedTuple):
    """A fault, or a place that the user has asked for. A picture opens at the first mark that it shows.

    Attributes:
        offset_topic: The topic that `offset` belongs to. It differs from `topic` for an offset commit, and for a
            marker that never came, whose offset is that of the coordinator's decision.
        title: The sentence of its finding.
        is_fault: Otherwise it is only a remark.
        is_consequence: It only says that another fault holds back the last stable offset.
        ranges: The first ranges of records that its finding affects.
        is_only_in_snapshot: It is an open transaction whose batches are all deleted.
        served_offset: The committed offset that the coordinator serves instead of that of the marked commit.
    """

    label: str
    offset_topic: str | None = None
    offset: int | None = None
    topic: str | None = None
    partition: int | None = None
    producer_id: int | None = None
    transactional_id: str | None = None
    group_id: str | None = None
    time_ms: int | None = None
    is_fault: bool = True
    is_consequence: bool = False
    title: str = ""
    is_proven: bool = True
    ranges: tuple[AffectedRange, ...] = ()
    is_only_in_snapshot: bool = False
    finding_id: str | None = None
    served_offset: int | None = None

    @property
    def is_in_partition(self) -> bool:
        """Whether it points at a batch of its own partition."""
        return self.offset is not None and self.offset_topic == self.topic != TXN_TOPIC

    def is_at(self, topic: str, partition: int, offset: int, last_offset: int) -> bool:
        """Whether it points at these offsets of a log."""
        if self.offset is None or self.offset_topic != topic:
            return False
        is_in_log = self.topic != topic or self.partition == partition
        return is_in_log and offset <= self.offset <= last_offset

    def is_at_batch(self, batch: Row) -> bool:
        return self.is_at(batch["topic"], batch["partition"], batch["offset"], batch["last_offset"])


class ProducerRows(NamedTuple):
    """`batches` are rows of `producer_history` in the order of their offsets. `notes` say what was left out."""

    producer_id: int
    batches: Sequence[Row]
    marks: Sequence[Mark] = ()
    notes: Sequence[str] = ()
    transactional_id: str | None = None


class TransactionalIdRows(NamedTuple):
    """Rows of `coordinator_history`, `transactions` and `producer_history`, each in the order of their offsets.

    Each batch also has the columns of `add_transaction`. One of `__consumer_offsets` has `group_id` and `commits`.
    """

    transactional_id: str
    steps: Sequence[Row]
    transactions: Sequence[Row]
    batches: Sequence[Row]
    marks: Sequence[Mark] = ()
    notes: Sequence[str] = ()
    focus_ms: int | None = None


class CoordinatorRows(NamedTuple):
    """`transitions` counts the steps for each `previous_state`, `state` and `violation`."""

    transactional_id: str | None
    transitions: Sequence[Row]
    notes: Sequence[str] = ()


class PartitionRows(NamedTuple):
    """Each batch also has `placed_ms`, and the `last_stable_offset` and its `holder` once the batch was written."""

    topic: str
    partition: int
    batches: Sequence[Row]
    owners: dict[int, str]
    marks: Sequence[Mark] = ()
    notes: Sequence[str] = ()


class GroupRows(NamedTuple):
    """`commits` are rows of `offset_history` with their `signs` of KAFKA-17507. `rebalances` are group records."""

    group_id: str
    commits: Sequence[Row]
    rebalances: Sequence[Row]
    marks: Sequence[Mark] = ()
    notes: Sequence[str] = ()
