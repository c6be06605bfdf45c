"""Decides whether records were written by a zombie, or outside a transaction.

These two accusations are the columns `zombie` and `outside` of `silver.partition_txn`. They do not decide whether
records hang. `txn_judgement.py` calls this module, and the next steps are the detectors `zombie_write` and
`write_outside_transaction`.

Tests: `tests/replay/test_stray_records.py`.
"""

from typing import NamedTuple

from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.outcome import Basis, decide_outcome
from pipeline.replay.markers.txn_evidence import ClosingMarker, TxnEvidence

AFTER_FENCE = "after_fence"


class Accusations(NamedTuple):
    """The values of the columns `outside` and `zombie`. None means no accusation."""

    outside: str | None = None
    zombie: str | None = None


def keep_proven(txn: TxnEvidence, suspected: Accusations) -> Accusations:
    """Takes what some records are suspected of, and returns what is proven. A later epoch makes them suspect too.

    An accusation is about the first batch, and is proven only if no transaction can have written that batch.
    For example, a batch of epoch 5 is ended by a marker of epoch 6. It may be a zombie's late write. But if a
    transaction of epoch 5 lost its marker, a legal write leaves the same picture, so there is no accusation.
    If that leaves records of two epochs without one, the detector `mixed_epochs` reports them.
    """
    if txn.is_cut():
        return Accusations()
    has_later_epoch = txn.min_epoch < txn.max_epoch or _find_later_closer(txn) is not None
    zombie = AFTER_FENCE if suspected.zombie or has_later_epoch else None
    if zombie is None and suspected.outside is None:
        return Accusations()
    first_batch = txn._replace(max_epoch=txn.min_epoch, batch_count=1)
    if decide_outcome(first_batch.describe_records()) is not Basis.NO_TRANSACTION:
        return Accusations()
    if decide_outcome(txn.describe_records()).points_to_commit:
        # The finding about a write outside a transaction would name the later, committed batches too.
        return Accusations(zombie=zombie)
    return Accusations(suspected.outside, zombie)


def suspect_ended_records(txn: TxnEvidence, marker: ClosingMarker) -> Accusations:
    """Takes records and the marker that ended them, and says whether they seem to be outside a transaction."""
    if marker.ms is None:
        return Accusations()
    has_no_decision = marker.alignment in (MarkerAlignment.MANUAL_ABORT, MarkerAlignment.UNEXPECTED)
    if has_no_decision and marker.transaction is None and txn.owner is not None:
        earliest_ms, latest_ms = marker.coordinator_time
        may_be_inside = any(
            expected.is_ongoing(added_by_ms=latest_ms, undecided_at_ms=earliest_ms - 1)
            for expected in txn.transactions
        )
        return Accusations() if may_be_inside else Accusations(outside=classify_outside(txn))
    if marker.transaction is not None and _is_swallowed(txn, marker.transaction, marker.ms):
        return Accusations(outside="swallowed")
    return Accusations()


def classify_outside(txn: TxnEvidence, owner_state: int | None = None) -> str:
    """Returns how records came to be outside a transaction: late, after a marker of their epoch, or never added."""
    is_late = txn.max_epoch_before is not None and txn.max_epoch_before >= txn.max_epoch
    return "after_completion" if is_late and owner_state != ONGOING else "partition_not_added"


def is_surely_ended_by_later_epoch(txn: TxnEvidence) -> bool:
    """Whether their marker is proven to belong to a transaction with a later epoch than all the records."""
    closer = _find_later_closer(txn)
    return closer is not None and bool(closer.is_surely_marked)


def _find_later_closer(txn: TxnEvidence) -> ExpectedMarker | None:
    """Returns the transaction of their marker, if that has a later epoch than all the records."""
    closer = txn.marker.transaction if txn.marker else None
    # A transaction whose Ongoing record was cleaned may have begun one epoch below its Prepare*.
    if closer is None or closer.added_ms is None:
        return None
    return closer if closer.producer_epoch > txn.max_epoch else None


def _is_swallowed(txn: TxnEvidence, closer: ExpectedMarker, marker_ms: int) -> bool:
    """Whether the first batch was appended before the transaction that ended it had added the partition (KIP-890)."""
    if txn.first_append_ms is None or closer.added_ms is None or closer.complete_ms is None:
        return False
    # The marker came before Complete*, which limits how far the leader's clock can be behind.
    behind_ms = max(closer.complete_ms - marker_ms, 0)
    return txn.first_append_ms + behind_ms < closer.added_ms - txn.tolerances.clock_skew_ms
