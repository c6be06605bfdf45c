"""Lists the causes that fit an abort. One cause is proven. Of several, the logs do not show which one it was."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any

from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from schemas.codes import ControlType


class AbortCause(StrEnum):
    """Why a transaction got an ABORT marker."""

    FENCE = "fence"
    ABORT_BEFORE_RESTART = "abort_before_restart"
    TIMEOUT = "timeout"
    CLIENT = "client"
    LATE_REQUEST = "late_request"
    OPERATOR = "operator"
    LOST_MARKER = "lost_marker"
    STRAY_MARKER = "stray_marker"


BY_COORDINATOR = frozenset(
    {AbortCause.CLIENT, AbortCause.LATE_REQUEST, AbortCause.TIMEOUT, AbortCause.FENCE}
)
_AGAINST_DECISION = (
    MarkerAlignment.TORN,
    MarkerAlignment.WRONG_OUTCOME,
    MarkerAlignment.UNEXPECTED,
)


def list_decision_causes(transaction: Mapping[str, Any]) -> frozenset[AbortCause]:
    """Takes an aborted row of `silver.transaction`, and returns why its coordinator may have decided so."""
    cause = transaction["cause"]
    has_version_2 = transaction["transaction_version"] >= 2
    if cause == AbortCause.FENCE and has_version_2:
        # A client's abort raises the epoch by one too. Only a fence raises it by two (KAFKA-19367).
        if transaction["prepare_epoch"] == transaction["producer_epoch"] + 2:
            return frozenset({AbortCause.FENCE})
        return frozenset({AbortCause.FENCE, AbortCause.ABORT_BEFORE_RESTART})
    if cause == "client_abort":
        fitting = frozenset({AbortCause.CLIENT, AbortCause.LATE_REQUEST})
    else:
        fitting = frozenset({AbortCause(cause)}) if cause in BY_COORDINATOR else BY_COORDINATOR
    # Under version 2, a request says which transaction it ends.
    return fitting - {AbortCause.LATE_REQUEST} if has_version_2 else fitting


def list_marker_causes(
    partition_txn: Mapping[str, Any],
    transaction: Mapping[str, Any] | None,
    *,
    is_torn: bool = False,
) -> frozenset[AbortCause]:
    """Returns why a row of `silver.partition_txn` may have got its ABORT marker, or nothing if no row says so.

    Args:
        transaction: The row of `silver.transaction` that the marker was matched with.
        is_torn: A finding says that the transaction was committed in other partitions.
    """
    alignment = partition_txn["alignment"]
    if partition_txn["reason_code"] == Reason.ONLY_BY_TIME:
        return BY_COORDINATOR | {AbortCause.OPERATOR, AbortCause.STRAY_MARKER}
    if alignment == MarkerAlignment.MANUAL_ABORT:
        return frozenset({AbortCause.OPERATOR})
    if partition_txn["reason_code"] == Reason.SKIPPED:
        return frozenset({AbortCause.LOST_MARKER})
    if alignment in _AGAINST_DECISION or partition_txn["reason_code"] == Reason.SURPLUS_ABORT:
        return frozenset({AbortCause.OPERATOR, AbortCause.STRAY_MARKER})
    if is_torn:
        return frozenset({AbortCause.OPERATOR, AbortCause.STRAY_MARKER, AbortCause.LOST_MARKER})
    if may_end_two_transactions(partition_txn):
        return BY_COORDINATOR | {AbortCause.OPERATOR, AbortCause.LOST_MARKER}
    is_matched = alignment != MarkerAlignment.AMBIGUOUS
    if is_matched and transaction is not None and transaction["outcome"] == ControlType.ABORT:
        return list_decision_causes(transaction)
    return frozenset()


def may_end_two_transactions(partition_txn: Mapping[str, Any]) -> bool:
    has_reason = partition_txn["reason_code"] in (Reason.MAY_BE_SKIPPED, Reason.LATER_EPOCH)
    return has_reason or partition_txn["min_epoch"] != partition_txn["max_epoch"]
