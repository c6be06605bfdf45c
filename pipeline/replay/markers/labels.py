"""What the rules about markers can say of a row. Outputs store these values, so they must not change.

`silver/producers/partition_rows.py` gives each marker a `MarkerAlignment`, `expected_markers.py` gives each transaction
a `MarkerStatus`, and `txn_judgement.py` gives open records a `TxnJudgement`.
"""

from enum import StrEnum


class MarkerAlignment(StrEnum):
    """How a marker matches what the coordinator recorded: the values of `silver.partition_txn.alignment`."""

    NONE = "none"
    """There is no marker."""
    ALIGNED = "aligned"
    """It is the marker of its transaction."""
    RESENT = "resent"
    """It is a further one, after a retry or a coordinator failover. It may come at any later time."""
    WRONG_OUTCOME = "wrong_outcome"
    """Its type differs from the decision of its transaction."""
    WRONG_EPOCH = "wrong_epoch"
    """Its epoch differs from that of the decision."""
    TORN = "torn"
    """It ends a transaction the other way than the coordinator did."""
    EARLY_COMPLETION = "early_completion"
    """It was written after the coordinator had declared the transaction complete."""
    MANUAL_ABORT = "manual_abort"
    """It is an ABORT without any coordinator transaction, as an operator writes it."""
    UNEXPECTED = "unexpected"
    """It is a COMMIT without any coordinator transaction."""

    # The following markers are not checked.
    AMBIGUOUS = "ambiguous"
    """Two transactions fit."""
    OTHER_CLOCK = "other_clock"
    """Neither it nor its neighbours fit a transaction, so the clocks are too far apart."""
    IN_FLIGHT = "in_flight"
    """It is newer than the copied coordinator log."""
    CONTEXT = "context"
    """It is older than the complete history of the coordinator or of the partition."""
    NOT_COPIED = "not_copied"
    """The coordinator's partition is not in the copy."""
    UNREADABLE = "unreadable"
    """Its record is damaged, or was removed by the cleaner."""


class MarkerStatus(StrEnum):
    """Whether a transaction has its marker in a partition: the values of `silver.transaction_partition.status`."""

    PRESENT = "present"
    MISSING = "missing"
    ONGOING = "ongoing"
    """The transaction is not decided yet."""
    IN_FLIGHT = "in_flight"
    """The marker may have come after the partition was copied."""
    PREPARE_STUCK = "prepare_stuck"
    """The coordinator has waited too long for it."""
    AMBIGUOUS = "ambiguous"
    """A marker without a match may be its own."""
    CONTEXT = "context"
    """The transaction may be older than the complete history of the partition."""
    NOT_COPIED = "not_copied"


class MissingSign(StrEnum):
    """What suggests a missing marker without proving it: the values of `silver.transaction_partition.missing_sign`."""

    MARKER_COUNT = "marker_count"
    """The markers of that time are too few for the producer's transactions, or in another order."""
    ONLY_BY_TIME = "only_by_time"
    """No marker fits by its time, but by their order alone each transaction can have one."""
    EARLY_RECORDS = "early_records"
    """The producer's first marker in the log ends records that seem to be those of this earlier transaction."""
    COPY_TIME = "copy_time"
    """Only the time of the copy shows that the partition was read after the marker was due."""
    TWO_CLOCKS = "two_clocks"
    """The marker is due only if the clocks of two brokers agree, and no marker shows that they do."""


class TxnJudgement(StrEnum):
    """Why the records of a partition transaction are open: the values of `silver.partition_txn.judgement`."""

    OPEN = "open"
    """Their coordinator lists the partition, and the deadline has not passed."""
    IN_FLIGHT = "in_flight"
    """Their transaction is decided, and its marker may have come after the copy."""
    CONTEXT = "context"
    """They have ended in a part of the log that is not complete."""

    # The following records hang. The detector `hanging_transaction` has a class for each.
    ORPHAN_PRODUCER = "orphan_producer"
    """No transactional id holds their producer id."""
    NOT_IN_TRANSACTION = "not_in_transaction"
    """Their owner has no transaction for them, or it is already complete."""
    EPOCH_MISMATCH = "epoch_mismatch"
    """The same, and their owner has fenced their epoch."""
    PREPARE_STUCK = "prepare_stuck"
    """Their coordinator decided the outcome, but its marker never arrived."""
    PAST_DEADLINE = "past_deadline"
    """Their coordinator kept running long after the deadline, and did not abort them."""

    # The following records may hang, so no run passes with them.
    UNACCOUNTED = "unaccounted"
    """No transaction of the coordinator explains why they are open, but the copy does not prove that they hang."""
    OWNER_NOT_COPIED = "owner_not_copied"
    """The copy lacks the part of the coordinator's log that would decide."""
    OWNER_NOT_COPIED_LATE = "owner_not_copied_late"
    """The same, and they are older than any timeout allows."""
