"""The reasons of a partition transaction on which findings and advice depend.

`txn_judgement.py` and `visit_judgement.py` set the reasons of open records, and `torn.py` most of those of ended ones.
Outputs store these values, so they must not change.
"""

from enum import StrEnum

from pipeline.replay.coordinator.transaction_state import MAX_EPOCH


class Reason(StrEnum):
    """A value of `silver.partition_txn.reason_code`. The column `reason` holds its sentence."""

    LOST_COMMIT = "lost_commit"
    """A commit that may have written the open records got no marker in the partition."""
    LOST_ABORT = "lost_abort"
    """The same for an abort."""
    LAST_EPOCH = "last_epoch"
    """Only brokers 4.0.0 to 4.2.2 give a client that epoch. They then can neither end the transaction nor abort it.

    Their coordinator has no epoch left to fence it with (Kafka: `TransactionMetadata.prepareFenceProducerEpoch`,
    KAFKA-20090).
    """
    OVERDUE = "overdue"
    """Its coordinator still listed it long after its deadline. That is no proof, because a clock may be wrong."""
    OLD_WITHOUT_OWNER = "old_without_owner"
    LISTED_LATER = "listed_later"
    """The marker of an active transaction will end the records, so they must not be aborted."""
    DISPUTED = "disputed"
    BROKEN_LOG = "broken_log"
    END_OF_TEXT = "end_of_text"
    TWO_CLOCKS = "two_clocks"
    TIME_OF_COPY = "time_of_copy"
    FORMER_LEADER = "former_leader"
    LATE_COPY = "late_copy"
    SKIPPED = "skipped"
    MAY_BE_SKIPPED = "may_be_skipped"
    LATER_EPOCH = "later_epoch"
    ABORTED_BY_HAND = "aborted_by_hand"
    SURPLUS_ABORT = "surplus_abort"
    ONLY_BY_TIME = "only_by_time"


SENTENCES = {
    Reason.LOST_COMMIT: "a commit that lists the partition got no marker in it",
    Reason.LOST_ABORT: "an abort that lists the partition got no marker in it",
    Reason.LAST_EPOCH: f"it was begun at the last producer epoch, {MAX_EPOCH}, at which brokers with KAFKA-20090 "
    "cannot end it",
    Reason.OVERDUE: "its coordinator still listed it long after its deadline, unless a clock is wrong",
    Reason.OLD_WITHOUT_OWNER: "it has been open for longer than transaction_max_timeout_ms, and this user sees no "
    "transactional id for it",
    Reason.LISTED_LATER: "a later transaction of its owner lists the partition",
    Reason.DISPUTED: "only some replicas of the partition still hold it open",
    Reason.BROKEN_LOG: "a later part of the partition, which may hold its marker, is damaged or missing",
    Reason.END_OF_TEXT: "its coordinator lists it where the dump ends",
    Reason.TWO_CLOCKS: "no marker shows that the clocks of its leader and its coordinator agree",
    Reason.TIME_OF_COPY: "only the time of the copy shows that it hangs, and the logs do not confirm that time",
    Reason.FORMER_LEADER: "its leader or its coordinator may have been replaced while the logs were fetched",
    Reason.LATE_COPY: "the marker before it was sent again and came late",
    Reason.SKIPPED: "its own marker never came, and the next one of its producer ended its records",
    Reason.MAY_BE_SKIPPED: "an earlier transaction with the opposite outcome may have written some of its records",
    Reason.LATER_EPOCH: "its marker belongs to a transaction of a later producer epoch",
    Reason.ABORTED_BY_HAND: "the coordinator did not send this ABORT, and committed the transaction afterwards",
    Reason.SURPLUS_ABORT: "the coordinator has no decision for this ABORT, and the next marker is a COMMIT",
    Reason.ONLY_BY_TIME: "only its time suggests a fault, and that a wrong clock would explain that time",
}
