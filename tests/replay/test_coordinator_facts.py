"""Cases of Kafka's own coordinator tests: what a request makes the coordinator write, and what it refuses.

A refusal leaves nothing in a log, so its case checks that the refused record would be a violation. A log begins with
the first record of the case, as compaction would have left it, or with a new id.
"""

from typing import Any, NamedTuple

import pytest

from pipeline.replay.coordinator.transaction_state import LEGAL_PREVIOUS
from schemas.codes import STATE_NAMES
from tests.replay.histories import (
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    DEAD,
    EMPTY,
    FENCE,
    HIGH,
    LAST,
    NEW_ID,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    START_MS,
    TIMEOUT_MS,
    TOMBSTONE,
    IdHistory,
    Row,
    list_causes,
    list_violations,
    replay,
    row,
)


class Written(NamedTuple):
    """A log of one id that Kafka's coordinator writes.

    Attributes:
        of: Kafka's test class.
        name: Its test method. A name in plain words is a case of our own.
        version: transaction.version.
        log: Records of the id.
        causes: Of the records behind the first, or of all when the id is new; None where records alone do not tell.
        facts: What the replay then tells of the id, by the names in `summarise`.
        is_new: The first record is the first ever.
    """

    of: str
    name: str
    version: int
    log: list[Row]
    causes: str | None
    facts: dict[str, Any] = {}  # noqa: RUF012 - never changed, and a tuple has no class attributes
    is_new: bool = False


class Refused(NamedTuple):
    """A `record` that Kafka's coordinator never writes after `log`, and the `rule` that it would break."""

    of: str
    name: str
    version: int
    log: list[Row]
    record: Row
    rule: str


COORDINATOR = "TransactionCoordinatorTest"
BOTH = (0, 2)
COMMIT, ABORT = 1, 0
WAITED = {"wait_ms": 2_000}
LATE = {"wait_ms": TIMEOUT_MS + 1}
NEW_TIMEOUT = {"txn_timeout_ms": 10}
UNDER_0 = {"value_version": 0, "client_transaction_version": None}

WRITTEN = [
    Written(COORDINATOR, "shouldInitPidWithEpochZeroForNewTransactionalId", 0,
            [row(EMPTY, 0)], "init", {"epoch": 0}, is_new=True),
    Written(COORDINATOR, "shouldGenerateNewProducerIdIfNoStateAndProducerIdAndEpochProvided", 0,
            [row(EMPTY, 1), row(TOMBSTONE), row(EMPTY, 0, **NEW_ID)], "expiry init"),
    Written(COORDINATOR, "shouldGenerateNewProducerIdIfEpochsExhausted", 0,
            [row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID)], "epoch_exhausted"),
    Written(COORDINATOR, "shouldIncrementEpochAndUpdateMetadataOnHandleInitPidWhenExistingEmptyTransaction", 0,
            [row(EMPTY, 1), row(EMPTY, 2, **NEW_TIMEOUT)], "init_again", {"timeout_ms": 10}),
    *(
        Written(COORDINATOR, name, version, [row(state, 1), row(EMPTY, 2, **NEW_TIMEOUT)], "init_again",
                {"producer_id": 1, "timeout_ms": 10})
        for version in BOTH
        for name, state in (
            ("shouldIncrementEpochAndUpdateMetadataOnHandleInitPidWhenExistingCompleteTransaction",
             COMPLETE_ABORT),
            ("shouldIncrementEpochAndUpdateMetadataOnHandleInitPidWhenExistingCompleteCommitTransaction",
             COMPLETE_COMMIT),
        )
    ),
    Written(COORDINATOR, "testInitProducerIdWithCurrentEpochProvided", 0,
            [row(EMPTY, 10), row(EMPTY, 11), row(EMPTY, 11)], "init_again init_retry"),
    Written(COORDINATOR, "testRetryInitProducerIdAfterProducerIdRotation", 0,
            [row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID), row(EMPTY, 0, **NEW_ID)],
            "epoch_exhausted init_retry"),
    Written(COORDINATOR, "shouldAbortTransactionOnHandleInitPidWhenExistingTransactionInOngoingState", 0,
            [row(ONGOING, 1), row(PREPARE_ABORT, 2)], "fence",
            {"outcome": ABORT, "prepare_epoch": 2}),
    Written(COORDINATOR, "shouldNotRepeatedlyBumpEpochDueToInitPidDuringOngoingTxnIfAppendToLogFails", 0,
            [row(ONGOING, 1), row(PREPARE_ABORT, 2), row(PREPARE_ABORT, 2, **WAITED),
             row(PREPARE_ABORT, 2, **WAITED)],
            "fence repeated_append repeated_append",
            {"transactions": 1, "outcome": ABORT, "prepare_epoch": 2}),
    Written(COORDINATOR, "shouldUseLastEpochToFenceWhenEpochsAreExhausted", 0,
            [row(ONGOING, HIGH), row(PREPARE_ABORT, LAST)], "fence", {"prepare_epoch": LAST}),
    Written(COORDINATOR, "shouldAppendNewMetadataToLogOnAddPartitionsWhenPartitionsAdded", 0,
            [row(EMPTY, 1), row(ONGOING, 1)], "add_partitions", {"listed": "a"}),
    Written(COORDINATOR, "shouldRespondWithSuccessOnAddPartitionsWhenStateIsOngoing", 0,
            [row(ONGOING, 1, partitions=""), row(ONGOING, 1)], "add_partitions",
            {"transactions": 1, "added": "a"}),
    *(
        Written(COORDINATOR, name, version, [row(state, 1), row(ONGOING, 1)], "add_partitions",
                {"listed": "a"})
        for version in BOTH
        for name, state in (
            ("shouldRespondWithSuccessOnAddPartitionsWhenStateIsCompleteCommit", COMPLETE_COMMIT),
            ("shouldRespondWithSuccessOnAddPartitionsWhenStateIsCompleteAbort", COMPLETE_ABORT),
        )
    ),
    Written(COORDINATOR, "partitions that are listed already are no step", 0,
            [row(ONGOING, 1), row(ONGOING, 1)], "repeated_append", {"transactions": 1}),
    Written(COORDINATOR, "testDescribeTransactions", 0, [row(EMPTY, 1), row(ONGOING, 1)], "add_partitions",
            {"producer_id": 1, "epoch": 1, "state": ONGOING, "timeout_ms": TIMEOUT_MS,
             "start_ms": START_MS + 20, "listed": "a"}),
    Written(COORDINATOR, "testDescribeTransactionsWithExpiringTransactionalId", 0,
            [row(EMPTY, 1), row(TOMBSTONE)], "expiry", {"is_known": False}),
    *(
        Written(COORDINATOR, name, version, [row(ONGOING, 1), row(state, 1 + version // 2)], cause,
                {"outcome": outcome, "prepare_epoch": 1 + version // 2})
        for version in BOTH
        for name, state, cause, outcome in (
            ("shouldAppendPrepareCommitToLogOnEndTxnWhenStatusIsOngoingAndResultIsCommit",
             PREPARE_COMMIT, "client_commit", COMMIT),
            ("shouldAppendPrepareAbortToLogOnEndTxnWhenStatusIsOngoingAndResultIsAbort",
             PREPARE_ABORT, "client_abort", ABORT),
        )
    ),
    Written(COORDINATOR, "shouldReturnWhenTransactionVersionDowngraded", 2,
            [row(ONGOING, 1), row(PREPARE_COMMIT, 2), row(COMPLETE_COMMIT, 2, **UNDER_0)],
            "client_commit complete", {"prepare_epoch": 2, "epoch": 2, "versions": [2, 2, 0]}),
    Written(COORDINATOR, "shouldReturnCorrectlyWhenTransactionVersionUpgraded", 0,
            [row(ONGOING, 1), row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 1, value_version=1)],
            "client_commit complete", {"prepare_epoch": 1, "epoch": 1, "versions": [0, 0, 1]}),
    Written(COORDINATOR, "shouldReturnOkOnEndTxnV2IfEndTxnV2RetryEpochOverflow", 2,
            [row(PREPARE_COMMIT, LAST, next_producer_id=2), row(COMPLETE_COMMIT, 0, **NEW_ID)],
            "complete", {"producer_id": 2, "epoch": 0}),
    Written(COORDINATOR, "shouldAbortExpiredTransactionsInOngoingStateAndBumpEpoch", 0,
            [row(EMPTY, 1), row(ONGOING, 1), row(PREPARE_ABORT, 2, **LATE)],
            "add_partitions timeout", {"listed": "a", "start_ms": START_MS + 20}),
    Written(COORDINATOR, "shouldNotAbortExpiredTransactionsThatHaveAPendingStateTransition", 0,
            [row(EMPTY, 1), row(ONGOING, 1), row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 1, **LATE)],
            "add_partitions client_commit complete", {"outcome": COMMIT, "epoch": 1}),
    Written(COORDINATOR, "shouldNotBumpEpochWhenAbortingExpiredTransactionIfAppendToLogFails", 0,
            [row(EMPTY, 1), row(ONGOING, 1), row(PREPARE_ABORT, 2, **LATE),
             row(PREPARE_ABORT, 2, wait_ms=10_000)],
            "add_partitions timeout repeated_append", {"prepare_epoch": 2, "transactions": 1}),
]  # fmt: skip

REFUSED = [
    Refused(COORDINATOR, "shouldRespondWithInvalidPidMappingOnAddPartitionsToTransactionWhenTransactionalIdNotPresent",
            0, [], row(ONGOING, 1), "illegal_transition"),
    *(
        Refused(COORDINATOR, name, 2, [row(state, 0)], row(ONGOING, 0), "illegal_transition")
        for name, state in (
            ("shouldRespondWithConcurrentTransactionsOnAddPartitionsWhenStateIsPrepareCommit",
             PREPARE_COMMIT),
            ("shouldRespondWithConcurrentTransactionOnAddPartitionsWhenStateIsPrepareAbort",
             PREPARE_ABORT),
        )
    ),
    Refused(COORDINATOR, "shouldRespondWithProducerFencedOnAddPartitionsWhenEpochsAreDifferent", 2,
            [row(PREPARE_COMMIT, 10)], row(ONGOING, 0), "illegal_transition"),
    Refused(COORDINATOR, "another epoch is refused in any state", 2,
            [row(COMPLETE_COMMIT, 10)], row(ONGOING, 0), "epoch_rule"),
    *(
        Refused(COORDINATOR, "shouldReplyWithInvalidPidMappingOnEndTxnWhenTxnIdDoesntExist", version,
                [], row(PREPARE_COMMIT, 0), "illegal_transition")
        for version in BOTH
    ),
    *(
        Refused(COORDINATOR, "shouldReplyWithInvalidPidMappingOnEndTxnWhenPidDosentMatchMapped", version,
                [row(ONGOING, 0, producer_id=10)], row(PREPARE_COMMIT, version // 2, producer_id=0),
                "epoch_rule")
        for version in BOTH
    ),
    *(
        Refused(COORDINATOR, "shouldReplyWithProducerFencedOnEndTxnWhenEpochIsNotSameAsTransaction", version,
                [row(ONGOING, 1)], row(PREPARE_COMMIT, version // 2), "epoch_rule")
        for version in BOTH
    ),
    *(
        Refused(COORDINATOR, name, version, [row(complete, 1)], row(prepare, 1),
                "epoch_rule" if (prepare, version) == (PREPARE_ABORT, 2) else "illegal_transition")
        for version in BOTH
        for name, complete, prepare in (
            ("shouldReturnOkOnEndTxnWhenStatusIsCompleteCommitAndResultIsCommit",
             COMPLETE_COMMIT, PREPARE_COMMIT),
            ("shouldReturnOkOnEndTxnWhenStatusIsCompleteAbortAndResultIsAbort",
             COMPLETE_ABORT, PREPARE_ABORT),
            ("shouldReturnInvalidTxnRequestOnEndTxnRequestWhenStatusIsCompleteAbortAndResultIsNotAbort",
             COMPLETE_ABORT, PREPARE_COMMIT),
            ("shouldReturnInvalidTxnRequestOnEndTxnRequestWhenStatusIsCompleteCommitAndResultIsNotCommit",
             COMPLETE_COMMIT, PREPARE_ABORT),
        )
    ),
    *(
        Refused(COORDINATOR, "shouldReturnInvalidTxnRequestOnEndTxnV2IfNotEndTxnV2Retry", 2,
                [row(state, 1)], row(PREPARE_COMMIT, 2), "illegal_transition")
        for state in (PREPARE_COMMIT, COMPLETE_COMMIT)
    ),
    *(
        Refused(COORDINATOR, name, version, [row(COMPLETE_COMMIT, current_epoch)],
                row(PREPARE_COMMIT, asked + version // 2), "illegal_transition")
        for version in BOTH
        for name, current_epoch, asked in (
            ("shouldReturnInvalidEpochOnEndTxnWhenEpochIsLarger", 1, 2),
            ("shouldReturnInvalidEpochOnEndTxnWhenEpochIsSmaller", 2, 1 - version // 2),
        )
    ),
    *(
        Refused(COORDINATOR, "an end under a larger or smaller epoch", version,
                [row(ONGOING, 2)], row(PREPARE_COMMIT, asked + version // 2), "epoch_rule")
        for version in BOTH
        for asked in (1, 3)
    ),
    Refused(COORDINATOR, "abort decided, commit completed", 0,
            [row(PREPARE_ABORT, 1)], row(COMPLETE_COMMIT, 1), "illegal_transition"),
    Refused(COORDINATOR, "an abort that skips epochs while a commit is pending", 0,
            [row(PREPARE_COMMIT, 0)], row(PREPARE_ABORT, 3), "illegal_transition"),
    Refused(COORDINATOR, "the epoch of a decision under version 0 stays after the upgrade", 0,
            [row(ONGOING, 1), row(PREPARE_COMMIT, 1)], row(COMPLETE_COMMIT, 2, value_version=1),
            "epoch_rule"),
    *(
        Refused(COORDINATOR, name, 2, [row(state, 0)], row(EMPTY, 1), "illegal_transition")
        for name, state in (
            ("shouldWaitForCommitToCompleteOnHandleInitPidAndExistingTransactionInPrepareCommitState",
             PREPARE_COMMIT),
            ("shouldWaitForCommitToCompleteOnHandleInitPidAndExistingTransactionInPrepareAbortState",
             PREPARE_ABORT),
        )
    ),
    Refused(COORDINATOR, "shouldNotBumpEpochWithPendingTransaction", 0,
            [row(ONGOING, 1), row(PREPARE_COMMIT, 1)], row(EMPTY, 2), "illegal_transition"),
    Refused(COORDINATOR, "shouldFailToAbortTransactionOnHandleInitPidWhenProducerEpochIsSmaller", 0,
            [row(ONGOING, 3)], row(PREPARE_ABORT, 2), "epoch_rule"),
    Refused(COORDINATOR, "shouldNotAcceptSmallerEpochDuringTransactionExpiration", 0,
            [row(EMPTY, 3), row(ONGOING, 3)], row(PREPARE_ABORT, 2, **LATE), "epoch_rule"),
    Refused(COORDINATOR, "testFenceProducerWhenMappingExistsWithDifferentProducerId", 0,
            [row(EMPTY, 1, **NEW_ID)], row(EMPTY, 2), "epoch_rule"),
    Refused(COORDINATOR, "testInitProducerIdWithInvalidEpochAfterProducerIdRotation", 0,
            [row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID)], row(EMPTY, HIGH), "epoch_rule"),
    Refused(COORDINATOR, "an instance that goes on under the epoch that was replaced", 0,
            [row(EMPTY, 10), row(EMPTY, 11)], row(EMPTY, 10), "epoch_rule"),
    *(
        Refused(COORDINATOR, "what is never written", 0, [row(ONGOING)], row(state), "impossible_state_on_disk")
        for state in (DEAD, FENCE)
    ),
]  # fmt: skip


# Appends, loads, expiry, markers and concurrent requests.
MANAGER, MARKERS, AT_ONCE = (
    "TransactionStateManagerTest", "TransactionMarkerChannelManagerTest",
    "TransactionCoordinatorConcurrencyTest",
)  # fmt: skip
TWO, THREE, FIVE = {"partitions": "a+b"}, {"partitions": "c+d+e"}, {"partitions": "a+b+c+d+e"}
A_WEEK = {"wait_ms": 7 * 86_400_000}
A_SECOND, TEN_SECONDS = {"txn_timeout_ms": 1_000}, {"txn_timeout_ms": 10_000}
ON_THE_NEXT = {"leader_epoch": 1}
ROTATED = [row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID)]

WRITTEN += [
    Written(MANAGER, "testCompleteTransitionWhenAppendSucceeded", 0,
            [row(EMPTY), row(ONGOING, 0, **TWO)], "add_partitions", {"listed": "a+b"}),
    Written(MANAGER, "testAppendFailToCoordinatorNotAvailableError", 0,
            [row(EMPTY), row(ONGOING), row(ONGOING, 0, **WAITED), row(EMPTY, 1, **WAITED)],
            "add_partitions repeated_append init_again", {"transactions": 0}),
    Written(MANAGER, "testLoadAndRemoveTransactionsForPartition", 1,
            [row(ONGOING, 0, **TWO), row(ONGOING, 0, **FIVE), row(PREPARE_COMMIT, 0, **FIVE)],
            "add_partitions client_commit", {"listed": "a+b+c+d+e", "outcome": COMMIT}),
    Written(MANAGER, "testLoadAndRemoveTransactionsForPartition", 1,
            [row(ONGOING, 0, **THREE), row(PREPARE_ABORT, 0, **THREE), row(COMPLETE_ABORT), row(EMPTY)],
            "client_abort complete init_retry", {"listed": "", "outcome": ABORT}),
    Written(MANAGER, "shouldWriteTxnMarkersForTransactionInPreparedCommitState", 1,
            [row(PREPARE_COMMIT, 0, **TWO)], "",
            {"added": "a+b", "outcome": COMMIT, "completed_under": None}),
    Written(MANAGER, "shouldWriteTxnMarkersForTransactionInPreparedAbortState", 1,
            [row(PREPARE_ABORT, 0, **TWO)], "",
            {"added": "a+b", "outcome": ABORT, "completed_under": None}),
    Written(MANAGER, "another coordinator completes what it finds prepared", 1,
            [row(PREPARE_COMMIT, 0, **TWO), row(COMPLETE_COMMIT, 0, **ON_THE_NEXT)], "complete",
            {"completed_under": 1}),
    *(
        Written(MANAGER, name, 0, [row(state), row(TOMBSTONE, 0, **A_WEEK)], "expiry",
                {"is_known": False})
        for name, state in (
            ("shouldRemoveCompleteCommitExpiredTransactionalIds", COMPLETE_COMMIT),
            ("shouldRemoveCompleteAbortExpiredTransactionalIds", COMPLETE_ABORT),
            ("shouldRemoveEmptyExpiredTransactionalIds", EMPTY),
        )
    ),
    Written(MANAGER, "shouldNotRemoveExpiredTransactionalIdsIfLogAppendFails", 0,
            [row(COMPLETE_ABORT), row(TOMBSTONE, 0, **A_WEEK), row(ONGOING, 0, **WAITED)],
            "expiry add_partitions", {"is_known": True, "transactions": 1}),
    Written(MANAGER, "testTransactionExpirationShouldNotFailWithUninitializedTransactionMetadata", 0,
            [row(TOMBSTONE)], "expiry", {"is_known": False}, is_new=True),
    Written(MANAGER, "shouldOnlyConsiderTransactionsInTheOngoingStateToAbort", 0,
            [row(EMPTY, 0, **A_SECOND), row(ONGOING, 0, **A_SECOND),
             row(PREPARE_ABORT, 1, **WAITED, **A_SECOND)],
            "add_partitions timeout"),
    Written(MANAGER, "an abort before the timeout is no timeout", 0,
            [row(EMPTY, 0, **TEN_SECONDS), row(ONGOING, 0, **TEN_SECONDS),
             row(PREPARE_ABORT, 1, **WAITED, **TEN_SECONDS)],
            "add_partitions fence"),
    Written(MARKERS, "shouldGenerateRequestPerPartitionPerBroker", 2,
            [row(PREPARE_COMMIT, 0, **TWO)], "", {"added": "a+b", "outcome": COMMIT}),
    Written(MARKERS, "shouldGenerateRequestPerPartitionPerBroker", 2,
            [row(PREPARE_COMMIT, 0, **NEW_ID)], "", {"added": "a", "outcome": COMMIT}),
    Written(MARKERS, "shouldCompleteAppendToLogOnEndTxnWhenSendMarkersSucceed", 2,
            [row(PREPARE_COMMIT), row(COMPLETE_COMMIT)], "complete",
            {"transaction_state": COMPLETE_COMMIT, "transactions": 1}),
    Written(MARKERS, "shouldAbortAppendToLogOnEndTxnWhenNotCoordinatorError", 2,
            [row(PREPARE_COMMIT)], "",
            {"transaction_state": PREPARE_COMMIT, "completed_under": None}),
    Written(MARKERS, "shouldRetryAppendToLogOnEndTxnWhenCoordinatorNotAvailableError", 2,
            [row(PREPARE_COMMIT), row(COMPLETE_COMMIT), row(COMPLETE_COMMIT, 0, **WAITED)],
            "complete repeated_append", {"transaction_state": COMPLETE_COMMIT, "transactions": 1}),
    Written(MARKERS, "shouldNotLoseTxnCompletionAfterLoad", 2,
            [row(PREPARE_COMMIT), row(COMPLETE_COMMIT, 0, **ON_THE_NEXT)], "complete",
            {"transaction_state": COMPLETE_COMMIT, "completed_under": 1}),
    Written(AT_ONCE, "testConcurrentGoodPathSequence", 2,
            [row(EMPTY), row(ONGOING), row(PREPARE_COMMIT, 1), row(COMPLETE_COMMIT, 1)],
            "init add_partitions client_commit complete", {"outcome": COMMIT}, is_new=True),
    Written(AT_ONCE, "testConcurrentGoodPathSequence", 2,
            [row(EMPTY), row(ONGOING), row(PREPARE_ABORT, 1), row(COMPLETE_ABORT, 1)],
            "init add_partitions client_abort complete", {"outcome": ABORT}, is_new=True),
    Written(AT_ONCE, "testConcurrentLoadUnloadPartitions", 1,
            [row(ONGOING), row(PREPARE_COMMIT), row(COMPLETE_COMMIT)], "client_commit complete",
            {"transaction_state": COMPLETE_COMMIT}),
    Written(AT_ONCE, "testConcurrentNewInitProducerIdRequests", 0,
            [*ROTATED, row(EMPTY, 1, **NEW_ID)], "epoch_exhausted init_again"),
    Written(AT_ONCE, "testConcurrentInitProducerIdRequestsOneNewOneContinuing", 0,
            [row(EMPTY), row(EMPTY, 1), row(EMPTY, 2)], "init init_again init_again", is_new=True),
    Written(AT_ONCE, "testConcurrentInitProducerIdRequestsOneNewOneContinuing", 0,
            [row(EMPTY), row(EMPTY, 1)], "init init_again", is_new=True),
    Written(AT_ONCE, "testConcurrentContinuingInitProducerIdRequests", 0,
            [row(EMPTY, 0)], "init", {"epoch": 0}, is_new=True),
    Written(AT_ONCE, "testConcurrentInitProducerIdRequestsWithRetry", 0,
            [row(EMPTY), row(EMPTY, 1), row(EMPTY, 1), row(EMPTY, 2)],
            "init init_again init_retry init_again", is_new=True),
    Written(AT_ONCE, "testConcurrentInitProducerRequestsAtPidBoundary", 0,
            [*ROTATED, row(EMPTY, 1, **NEW_ID)], "epoch_exhausted init_again"),
    Written(AT_ONCE, "testConcurrentInitProducerRequestsAtPidBoundary", 0,
            ROTATED, "epoch_exhausted"),
    Written(AT_ONCE, "testConcurrentInitProducerRequestsWithRetryAtPidBoundary", 0,
            [*ROTATED, row(EMPTY, 0, **NEW_ID), row(EMPTY, 1, **NEW_ID)],
            "epoch_exhausted init_retry init_again"),
]  # fmt: skip

REFUSED += [
    Refused(MANAGER, "testAppendTransactionToLogWhileProducerFenced", 0,
            [row(EMPTY, 0), row(EMPTY, 1)], row(ONGOING, 0, **TWO), "epoch_rule"),
    *(
        Refused(MANAGER, "shouldOnlyConsiderTransactionsInTheOngoingStateToAbort", 0,
                [row(prepare), row(complete)], row(PREPARE_ABORT, 1, **WAITED), "illegal_transition")
        for prepare, complete in (
            (PREPARE_COMMIT, COMPLETE_COMMIT), (PREPARE_ABORT, COMPLETE_ABORT),
        )
    ),
    Refused(MANAGER, "shouldNotRemoveOngoingTransactionalIds", 0,
            [row(ONGOING), row(ONGOING, 0, **TWO)], row(TOMBSTONE, 0, **A_WEEK), "illegal_transition"),
    Refused(MANAGER, "shouldNotRemovePrepareAbortTransactionalIds", 0,
            [row(ONGOING), row(PREPARE_ABORT)], row(TOMBSTONE, 0, **A_WEEK), "illegal_transition"),
    Refused(MANAGER, "shouldNotRemovePrepareCommitTransactionalIds", 0,
            [row(ONGOING), row(PREPARE_COMMIT)], row(TOMBSTONE, 0, **A_WEEK), "illegal_transition"),
]  # fmt: skip

# The transitions of one id.
METADATA = "TransactionMetadataTest"
BACK = {"wait_ms": -1}
LONG_AGO = {"start_ms": 1}

WRITTEN += [
    Written(METADATA, "testInitializeEpoch", 0, [row(EMPTY, 0)], "init", is_new=True),
    Written(METADATA, "testAttemptedEpochBumpWithNewlyCreatedMetadata", 0, [row(EMPTY, 0)], "init",
            {"producer_id": 1, "epoch": 0}, is_new=True),
    Written(METADATA, "testNormalEpochBump", 0, [row(EMPTY, 735), row(EMPTY, 736)], "init_again"),
    Written(METADATA, "testEpochBumpWithCurrentEpochProvided", 0,
            [row(EMPTY, 735), row(EMPTY, 736)], "init_again"),
    Written(METADATA, "testAttemptedEpochBumpWithLastEpoch", 0,
            [row(EMPTY, 734), row(EMPTY, 735), row(EMPTY, 735)], "init_again init_retry"),
    Written(METADATA, "testTolerateUpdateTimeShiftDuringEpochBump", 0,
            [row(EMPTY, 1, **LONG_AGO), row(EMPTY, 2, **BACK, **LONG_AGO)], "init_again",
            {"start_ms": 1}),
    Written(METADATA, "testTolerateUpdateTimeResetDuringProducerIdRotation", 0,
            [row(EMPTY, 1, **LONG_AGO), row(EMPTY, 0, **BACK, **LONG_AGO, **NEW_ID)], "init_again",
            {"start_ms": 1}),
    # Kafka 4.1 and later: an Empty has no start.
    Written(METADATA, "testTolerateUpdateTimeShiftDuringEpochBump", 0,
            [row(EMPTY, 1, **LONG_AGO), row(EMPTY, 2, **BACK, start_ms=-1)], "init_again",
            {"start_ms": -1}),
    Written(METADATA, "testTolerateUpdateTimeResetDuringProducerIdRotation", 0,
            [row(EMPTY, 1, **LONG_AGO), row(EMPTY, 0, **BACK, start_ms=-1, **NEW_ID)], "init_again",
            {"start_ms": -1}),
    Written(METADATA, "testTolerateTimeShiftDuringAddPartitions", 0,
            [row(EMPTY, 1), row(ONGOING, 1, **BACK), row(ONGOING, 1, **BACK, partitions="a+b")],
            "add_partitions add_partitions",
            {"listed": "a+b", "start_ms": START_MS + 9, "transaction_start_ms": START_MS + 9}),
    Written(METADATA, "testTolerateTimeShiftDuringPrepareCommit", 0,
            [row(ONGOING, 1, **LONG_AGO), row(PREPARE_COMMIT, 1, **BACK, **LONG_AGO)],
            "client_commit", {"outcome": COMMIT, "transaction_start_ms": 1}),
    Written(METADATA, "testTolerateTimeShiftDuringPrepareAbort", 0,
            [row(ONGOING, 1, **LONG_AGO), row(PREPARE_ABORT, 1, **BACK, **LONG_AGO)],
            "client_abort", {"outcome": ABORT, "transaction_start_ms": 1}),
    *(
        Written(METADATA, "testTolerateTimeShiftDuringCompleteCommit", version,
                [row(PREPARE_COMMIT, 1, **LONG_AGO), row(COMPLETE_COMMIT, 1, **BACK, **LONG_AGO)],
                "complete", {"outcome": COMMIT, "transaction_start_ms": 1})
        for version in (0, 2)
    ),
    *(
        Written(METADATA, "testTolerateTimeShiftDuringCompleteAbort", version,
                [row(PREPARE_ABORT, 1, **LONG_AGO), row(COMPLETE_ABORT, 1, **BACK, **LONG_AGO)],
                "complete", {"outcome": ABORT, "transaction_start_ms": 1})
        for version in (0, 2)
    ),
    Written(METADATA, "testFenceProducerAfterEpochsExhausted", 0,
            [row(ONGOING, HIGH), row(PREPARE_ABORT, LAST)], "fence", {"producer_id": 1}),
    Written(METADATA, "testRotateProducerId", 0,
            [row(EMPTY, HIGH), row(EMPTY, 0, **NEW_ID)], "epoch_exhausted"),
    Written(METADATA, "testEpochBumpOnEndTxn", 2,
            [row(ONGOING, 10, client_transaction_version=0),
             row(PREPARE_COMMIT, 11, **BACK), row(COMPLETE_COMMIT, 11)],
            "client_commit complete", {"prepare_epoch": 11, "producer_id": 1}),
    Written(METADATA, "testEpochBumpOnEndTxnOverflow", 2,
            [row(ONGOING, HIGH, client_transaction_version=0),
             row(PREPARE_COMMIT, LAST, **BACK, next_producer_id=2),
             row(COMPLETE_COMMIT, 0, **NEW_ID)],
            "client_commit complete", {"prepare_epoch": LAST, "producer_id": 2}),
]  # fmt: skip

REFUSED += [
    Refused(METADATA, "testBumpEpochNotAllowedIfEpochsExhausted", 0,
            [row(EMPTY, HIGH)], row(EMPTY, LAST), "epoch_rule"),
    Refused(METADATA, "testFenceProducerNotAllowedIfItWouldOverflow", 0,
            [row(ONGOING, LAST)], row(PREPARE_ABORT, -32768), "epoch_rule"),
    Refused(METADATA, "testRotateProducerIdInOngoingState", 0,
            [row(ONGOING, HIGH)], row(EMPTY, 0, **NEW_ID), "illegal_transition"),
    *(
        Refused(METADATA, name, version, [row(state, HIGH)], row(EMPTY, 0, **NEW_ID), "illegal_transition")
        for name, state in (
            ("testRotateProducerIdInPrepareAbortState", PREPARE_ABORT),
            ("testRotateProducerIdInPrepareCommitState", PREPARE_COMMIT),
        )
        for version in (0, 2)
    ),
    Refused(METADATA, "an epoch that goes back", 0,
            [row(EMPTY, 735)], row(EMPTY, 733), "epoch_rule"),
]  # fmt: skip

# Kafka 4.0 and later: epoch bumps at each end, and empty aborts.
ROTATES = row(PREPARE_COMMIT, LAST, next_producer_id=2)
NOW = START_MS + 20
TIMED_OUT = [
    row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_ABORT, LAST, next_producer_id=2, **LATE),
    row(COMPLETE_ABORT, 0, **NEW_ID),
]  # fmt: skip
FENCED = [
    row(ONGOING, HIGH), row(PREPARE_ABORT, LAST, next_producer_id=2), row(COMPLETE_ABORT, 0, **NEW_ID),
]  # fmt: skip


def empty_abort(epoch: int) -> Row:
    """An abort of a transaction that wrote nothing; it starts as it ends."""
    return row(PREPARE_ABORT, epoch, partitions="", start_ms=NOW)


WRITTEN += [
    *(
        Written(METADATA, name, 2, [row(state, 735), empty_abort(736)], "empty_abort",
                {"producer_id": 1, "epoch": 736, "transaction_start_ms": NOW, "added": ""})
        for name, state in (
            ("testTransitFromEmptyToPrepareAbortInV2", EMPTY),
            ("testTransitFromCompleteAbortToPrepareAbortInV2", COMPLETE_ABORT),
            ("testTransitFromCompleteCommitToPrepareAbortInV2", COMPLETE_COMMIT),
        )
    ),
    *(
        Written(COORDINATOR, name, 2, [row(state, 1), empty_abort(2)], "empty_abort",
                {"epoch": 2, "transaction_start_ms": NOW})
        for name, state in (
            ("TestEndTxnRequestWhenEmptyTransactionStateForAbortInV2", EMPTY),
            ("shouldReturnOkOnEndTxnWhenStatusIsCompleteAbortAndResultIsAbortInV2", COMPLETE_ABORT),
            ("testEndTxnRequestWhenStatusIsCompleteCommitAndResultIsAbortInV2", COMPLETE_COMMIT),
        )
    ),
    Written(COORDINATOR, "shouldReturnConcurrentTxnOnAddPartitionsIfEndTxnV2EpochOverflowAndNotComplete", 2,
            [ROTATES, row(COMPLETE_COMMIT, 0, **NEW_ID), row(ONGOING, 0, **NEW_ID)],
            "complete add_partitions", {"listed": "a"}),
    Written(COORDINATOR, "shouldHandleTimeoutAtEpochOverflowBoundaryCorrectlyTV2", 2,
            [row(EMPTY, HIGH), row(ONGOING, HIGH), row(PREPARE_ABORT, LAST, **LATE)],
            "add_partitions timeout", {"producer_id": 1, "prepare_epoch": LAST}),
    Written(COORDINATOR,
            "shouldHandleTimeoutAtEpochOverflowBoundaryCorrectlyAndLateClientAbortRequestTV2", 2,
            TIMED_OUT, "add_partitions timeout complete", {"prepare_epoch": LAST, "producer_id": 2}),
    Written(COORDINATOR,
            "shouldHandleTimeoutAtEpochOverflowBoundaryCorrectlyAndRetryInitProducerIdTV2", 2,
            [*TIMED_OUT, row(EMPTY, 0, **NEW_ID)],
            "add_partitions timeout complete init_retry", {"cause": "timeout"}),
    Written(COORDINATOR, "shouldNotCauseEpochOverflowWhenInitPidDuringOngoingTxnV2", 2,
            FENCED[:2], None, {"prepare_epoch": LAST, "state": PREPARE_ABORT}),
    Written(COORDINATOR,
            "shouldRotateProducerIdWhenInitPidFencesOngoingTxnAtEpochOverflowBoundaryTV2", 2,
            FENCED, None, {"prepare_epoch": LAST, "producer_id": 2, "epoch": 0}),
    Written(COORDINATOR, "testTV2AllowsEpochReBumpingAfterFailedWrite", 2,
            [row(ONGOING, 1), row(PREPARE_ABORT, 2), row(PREPARE_ABORT, 2, wait_ms=2_000),
             row(COMPLETE_ABORT, 2), row(EMPTY, 3)],
            None, {"transactions": 1, "cause": "fence", "prepare_epoch": 2, "epoch": 3}),
]  # fmt: skip

REFUSED += [
    *(
        Refused(METADATA, name, 0, [row(state, HIGH)], row(PREPARE_ABORT, LAST), "illegal_transition")
        for name, state in (
            ("testInvalidTransitionFromCompleteCommitToFence", COMPLETE_COMMIT),
            ("testInvalidTransitionFromCompleteAbortToFence", COMPLETE_ABORT),
        )
    ),
    *(
        Refused(COORDINATOR, name, 0, [row(complete, 1)], row(prepare, asked), "illegal_transition")
        for asked in (0, 1)
        for name, complete, prepare in (
            ("testEndTxnWhenStatusIsCompleteCommitAndResultIsCommitInV1", COMPLETE_COMMIT, PREPARE_COMMIT),
            ("testEndTxnWhenStatusIsCompleteAbortAndResultIsAbortInV1", COMPLETE_ABORT, PREPARE_ABORT),
            ("testEndTxnRequestWhenStatusIsCompleteCommitAndResultIsAbortInV1", COMPLETE_COMMIT, PREPARE_ABORT),
        )
    ),
    Refused(COORDINATOR, "TestEndTxnRequestWhenEmptyTransactionStateForAbortInV1", 0,
            [row(EMPTY, 1)], row(PREPARE_ABORT, 1), "illegal_transition"),
    *(
        Refused(COORDINATOR, name, 2, [row(state, 1)], row(PREPARE_COMMIT, epoch), "illegal_transition")
        for epoch in (1, 2)
        for name, state in (
            ("testEndTxnWhenStatusIsCompleteCommitAndResultIsCommitInV2", COMPLETE_COMMIT),
            ("TestEndTxnRequestWhenEmptyTransactionStateForCommitInV2", EMPTY),
        )
    ),
    *(
        Refused(COORDINATOR, name, 2, [row(state, 1)], empty_abort(1), "epoch_rule")
        for name, state in (
            ("TestEndTxnRequestWhenEmptyTransactionStateForAbortInV2", EMPTY),
            ("shouldReturnOkOnEndTxnWhenStatusIsCompleteAbortAndResultIsAbortInV2", COMPLETE_ABORT),
            ("testEndTxnRequestWhenStatusIsCompleteCommitAndResultIsAbortInV2", COMPLETE_COMMIT),
        )
    ),
    *(
        Refused(COORDINATOR, name, 2, log, row(PREPARE_ABORT, LAST), "epoch_rule")
        for name, log in (
            ("shouldHandleTimeoutAtEpochOverflowBoundaryCorrectlyAndLateClientAbortRequestTV2", TIMED_OUT),
            ("shouldRotateProducerIdWhenInitPidFencesOngoingTxnAtEpochOverflowBoundaryTV2", FENCED),
        )
    ),
    Refused(COORDINATOR, "shouldReturnConcurrentTxnOnAddPartitionsIfEndTxnV2EpochOverflowAndNotComplete", 2,
            [ROTATES], row(ONGOING, 0, **NEW_ID), "illegal_transition"),
]  # fmt: skip


# The versions and contents of values.
WRITTEN += [
    Written("TransactionLogTest", "testSerializeTransactionLogValueToHighestNonFlexibleVersion", 0,
            [row(COMPLETE_COMMIT, value_version=0)], "", {"versions": [0]}),
    Written("TransactionLogTest", "testSerializeTransactionLogValueToFlexibleVersion", 1,
            [row(COMPLETE_COMMIT, value_version=1)], "", {"versions": [1]}),
]  # fmt: skip

REFUSED += [
    Refused("TransactionLogTest", "shouldThrowExceptionWriteInvalidTxn", version,
            [row(COMPLETE_COMMIT)], row(EMPTY, 1, partitions="a+b"), "impossible_state_on_disk")
    for version in (0, 1)
]  # fmt: skip


def name_case(case: Written | Refused) -> str:
    return f"{case.of}.{case.name}-{case.version}"


@pytest.mark.parametrize("case", WRITTEN, ids=name_case)
def test_a_written_log_is_legal_and_means_what_the_case_says(case: Written) -> None:
    history = replay(case.log, case.version, is_complete=case.is_new)
    assert list_violations(history) == []
    actual = " ".join(list_causes(history)[0 if case.is_new else 1 :])
    assert case.causes in (actual, None)
    end = case.log[-1]
    if end.state is not None:
        current = {
            "producer_id": end.fields.get("producer_id", 1),
            "epoch": end.epoch,
            "state": end.state,
        }
        assert summarise(history, current) == current
    assert summarise(history, case.facts) == case.facts


@pytest.mark.parametrize("case", REFUSED, ids=name_case)
def test_a_refused_record_is_the_only_violation(case: Refused) -> None:
    is_new = not case.log
    if case.log:
        assert list_violations(replay(case.log, case.version, is_complete=False)) == []
    history = replay([*case.log, case.record], case.version, is_complete=is_new)
    assert list_violations(history) == [(len(case.log), case.rule)]


def summarise(history: IdHistory, names: dict[str, Any]) -> dict[str, Any]:
    """Returns some facts about the id's current producer and its last transaction."""
    owner = next((owner for owner in history.owners if owner.is_current), None)
    last = history.transactions[-1] if history.transactions else None
    facts: dict[str, Any] = {
        "is_known": owner is not None,
        "transactions": len(history.transactions),
        "versions": [step.transaction_version for step in history.steps],
    }
    if owner is not None:
        facts |= {
            "producer_id": owner.producer_id, "epoch": owner.producer_epoch, "state": owner.state,
            "timeout_ms": owner.txn_timeout_ms, "start_ms": owner.start_ms,
            "listed": "+".join(name.partition("-")[0] for name in owner.listed_partitions),
        }  # fmt: skip
    if last is not None:
        facts |= {
            "outcome": last.outcome, "cause": last.cause, "prepare_epoch": last.prepare_epoch,
            "transaction_state": last.state, "transaction_start_ms": last.start_ms,
            "added": "+".join(name.partition("\x00")[0] for name in last.partitions),
            "completed_under": last.complete_leader_epoch,
        }  # fmt: skip
    return {name: facts[name] for name in names}


STATES = {
    0: "Empty", 1: "Ongoing", 2: "PrepareCommit", 3: "PrepareAbort", 4: "CompleteCommit",
    5: "CompleteAbort", 6: "Dead", 7: "PrepareEpochFence",
}  # fmt: skip


@pytest.mark.parametrize("number", STATES)
def test_states_by_number_and_name(number: int) -> None:
    """`TransactionMetadataTest.testTransactionStateIdAndNameMapping`."""
    assert STATE_NAMES[number] == STATES[number]
    assert [state for state, name in STATE_NAMES.items() if name == STATES[number]] == [number]


def test_all_states_are_mapped() -> None:
    """`TransactionMetadataTest.testAllTransactionStatesAreMapped`: to a step, or to what is never on disk."""
    assert set(STATE_NAMES) == set(STATES) == {*LEGAL_PREVIOUS, DEAD, FENCE}
    for state in (DEAD, FENCE):
        assert list_violations(replay([row(EMPTY), row(ONGOING), row(state)])) == [
            (2, "impossible_state_on_disk")
        ]
