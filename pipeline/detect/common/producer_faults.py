"""Decides which rows are duplicates or zombie writes. The detectors and `pipeline.transforms` both ask here."""

from collections.abc import Container, Iterable, Iterator
from operator import attrgetter

from pipeline.detect.common.rows import PartitionTxnRow, SequenceEvent
from pipeline.replay.markers.labels import MarkerAlignment
from schemas.codes import ControlType

REPEATS = ("exact", "overlap")
"""The kinds of a `SequenceEvent` whose batch repeats sequence numbers."""
REGRESSED = "epoch_regressed"
"""The kind of a `SequenceEvent` whose batch is a zombie write."""
STALE_MARKER = "stale_coordinator"


def find_duplicates(
    repeats: Iterable[SequenceEvent], aborted: Container[tuple[int, int]]
) -> Iterator[SequenceEvent]:
    """Takes events of the kinds `REPEATS`, and yields those whose records a consumer may read twice.

    An aborted batch does not count, because no consumer has to read it. An event names only the first copy of a batch.
    If that was aborted, the first copy that was not takes its place.

    Args:
        aborted: The replica id and the first offset of the aborted batches.
    """
    readable_copies: dict[tuple[int, int], int] = {}
    for event in sorted(repeats, key=attrgetter("offset")):
        assert event.other_offset is not None
        log = event.replica_id
        if (log, event.offset) in aborted:
            continue
        original = readable_copies.get((log, event.other_offset), event.other_offset)
        if event.kind == "exact" and (log, original) not in aborted:
            yield event._replace(other_offset=original)
            continue
        parts = [
            part._replace(
                other_offset=readable_copies.get((log, part.other_offset), part.other_offset)
            )
            for part in event.repeated
        ]
        if repeated := [part for part in parts if (log, part.other_offset) not in aborted]:
            yield event._replace(repeated=repeated, kind="overlap")
        if event.kind == "exact":
            readable_copies[log, original] = event.offset


def list_fenced_writes(txn: PartitionTxnRow, *, is_regressed: bool) -> Iterator[str]:
    """Yields the classes of `zombie_write` that the records and the marker of a partition transaction have.

    Args:
        is_regressed: Its first batch has an event of the kind `REGRESSED`, which already names these records.
    """
    if txn.zombie and not is_regressed:
        yield txn.zombie
    if txn.has_stale_coordinator and not may_be_by_operator(txn):
        yield STALE_MARKER


def may_be_by_operator(txn: PartitionTxnRow) -> bool:
    """Whether an operator may have written the marker of a partition transaction.

    If the leader has forgotten a producer, kafka-transactions.sh aborts its hang with coordinator epoch 0. That marker
    can look just like a decided ABORT that was lost, or like a repeat of one.
    """
    if txn.marker_type == ControlType.COMMIT:
        return False
    has_decision = txn.alignment in (MarkerAlignment.ALIGNED, MarkerAlignment.RESENT)
    return not has_decision or (txn.marker_coordinator_epoch == 0 and txn.first_offset is not None)
