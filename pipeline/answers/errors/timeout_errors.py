"""Timeouts of clients, and missing coordinators. The right reaction depends on the call that timed out."""

from __future__ import annotations

from pipeline.answers.answer import Cause
from pipeline.answers.errors.error_page import (
    REPEAT_ABORTED,
    ClientError,
    Clues,
    define_traced,
    define_unless,
)

_SHOW_OUTCOME = "They show whether the transaction was committed, was aborted or is still open."
_AFTER_RESTART = (
    "If the application has restarted since, find out how the transaction ended before you send "
    "anything again."
)
_NO_COORDINATOR: tuple[Cause[Clues], ...] = (
    Cause(
        "small_cluster",
        "The cluster has fewer than three brokers, so it cannot create its internal topics with the default settings.",
        "On the brokers, lower transaction.state.log.replication.factor and transaction.state.log.min.isr. For "
        "groups, also lower offsets.topic.replication.factor.",
    ),
    Cause(
        "no_leader",
        "A partition of `__transaction_state` or `__consumer_offsets` has no leader, or too few replicas in sync.",
    ),
    Cause(
        "unreachable",
        "The client cannot reach the broker that is its coordinator.",
        "Check that the client can reach every advertised listener.",
    ),
)

ERRORS = (
    ClientError(
        (
            "TimeoutException",
            "REQUEST_TIMED_OUT",
            "_TIMED_OUT",
            "_TIMED_OUT_QUEUE",
            "KafkaTimeoutError",
            "KafkaJSRequestTimeoutError",
        ),
        (
            "local: timed out",
            "(the|broker:) request timed out",
            "request exceeded the user-specified time limit",
            r"request \w+\(key: \d+, version: \d+\) timed out",
            "timed out waiting for operation to finish",
        ),
        happened="No answer came in time. This text does not say which call timed out, or what the broker did.",
        data="A send or a commit that timed out may still have been carried out.",
        log=_SHOW_OUTCOME,
        steps=(
            "Find the call in the stack trace.",
            "If it was a send in a transaction, abort the transaction and repeat its work.",
            REPEAT_ABORTED,
            "If it was initTransactions, a commit or an abort, repeat the same call.",
            "If it was a consumer's call, nothing was written. Ask show for its group or partition.",
            _AFTER_RESTART,
        ),
        codes=(7, -185, -166),
    ),
    ClientError(
        ("Timeout of a commit or abort",),
        (
            "while awaiting endtxn",
            r"(commit|abort)transaction\W+timed out",
            r"request endtxn\([^)]{0,40}\) timed out",
            "failed to flush all outstanding messages within the api timeout",
        ),
        happened="The end of the transaction was not confirmed in time. It may still have been carried out.",
        data="After a commit that timed out, the application cannot know whether the records are committed, "
        "aborted or still open.",
        log=_SHOW_OUTCOME,
        steps=(
            "Repeat the same call, or close the producer. It is safe to call commitTransaction again. After a "
            "commit that timed out, the producer cannot abort any more.",
            _AFTER_RESTART,
        ),
        replaces=("TimeoutException",),
    ),
    ClientError(
        ("Timeout of initTransactions",),
        (
            "while awaiting initproducerid",
            "while initializing transactional state",
            r"inittransactions\W+timed out",
            "failed to initialize producer id: local: timed out",
            r"request initproducerid\([^)]{0,40}\) timed out",
            "unable to initialize a producer id due to request failures",
        ),
        happened="The producer got no producer id in time.",
        causes=(
            *_NO_COORDINATOR,
            Cause(
                "previous_stuck",
                "The coordinator cannot end the previous transaction of this id.",
                "Run the command blocked.",
            ),
        ),
        data="A producer that is starting has sent nothing yet, so nothing is lost.",
        log="The class `prepare_stuck` of `hanging_transaction` shows whether the previous transaction is stuck.",
        steps=("When the cause is removed, repeat the call.",),
        replaces=("TimeoutException",),
    ),
    ClientError(
        ("Timeout of sendOffsetsToTransaction",),
        (
            "while awaiting (addoffsetstotxn|txnoffsetcommit)",
            r"sendoffsetstotransaction\W+timed out",
            r"request (addoffsetstotxn|txnoffsetcommit)\([^)]{0,40}\) timed out",
        ),
        happened="The coordinator of the transaction or of the group did not confirm the offsets in time.",
        data="Nothing of this transaction is committed yet.",
        log="They show whether the offsets arrived, and how the transaction ended.",
        steps=(
            "Repeat the call. You can also abort, and read the input again from the group's committed offsets.",
            "If the error lasts, check the leaders of `__consumer_offsets`.",
        ),
        replaces=("TimeoutException",),
    ),
    ClientError(
        ("Expired records", "_MSG_TIMED_OUT", "ErrRecordTimeout", "ErrRecordRetries"),
        (
            r"expiring \w+ record",
            "has passed since (batch creation|last append|last attempt)",
            "local: message timed out",
            r"message\(s\) (timed out|failed delivery)",
            "records have timed out before they were able",
            "record failed after being retried too many times",
        ),
        happened="The producer gave up on records that were not acknowledged within delivery.timeout.ms. In "
        "librdkafka, that setting is message.timeout.ms.",
        data="The records may or may not be in the log. Their transaction cannot be committed any more.",
        log="They show the batches that arrived, and how the transaction ended.",
        steps=(
            "Abort the transaction, and repeat its work in a new one. Without a transaction, sending "
            "again can write the records twice.",
            REPEAT_ABORTED,
            "If this repeats, check the partition's leader and its replicas in sync.",
        ),
        codes=(-192,),
        replaces=("TimeoutException",),
    ),
    ClientError(
        ("Timeout before a send",),
        (
            "not present in metadata after",
            "failed to update metadata after",
            "within the configured max blocking time",
        ),
        happened="The producer could not accept a record within max.block.ms.",
        causes=(
            define_unless(
                "max blocking time",
                "no_partition",
                "The topic or the partition does not exist.",
                "Check the name of the topic and its number of partitions.",
            ),
            Cause(
                "unreachable",
                "The client cannot reach the brokers, or they answer too slowly.",
                "Check the listeners and the security settings.",
            ),
            define_unless(
                "metadata after",
                "buffer_full",
                "The producer's buffer is full, because the application sends faster than the brokers accept.",
            ),
        ),
        data="This record was not sent.",
        log="They show nothing of this record.",
        steps=("In a transaction, abort it and send all its records again.",),
        replaces=("TimeoutException",),
    ),
    ClientError(
        ("Timeout of a consumer's position",),
        ("expired before the (position|last committed offset)",),
        happened="The consumer could not fetch its offset in time.",
        causes=(
            define_traced(
                "pending_offsets",
                "An offset commit of the group is pending in an open transaction.",
            ),
            Cause(
                "no_answer",
                "The group's coordinator or the partition's leader did not answer.",
                "Check that these brokers run and that the client can reach them.",
            ),
        ),
        data="Nothing is lost. The consumer does not read this partition yet.",
        log="The class `blocked` of `committed_offset` shows a pending commit and its transaction.",
        steps=("Ask show for the group.",),
        replaces=("TimeoutException",),
    ),
    ClientError(
        (
            "CoordinatorNotAvailableException",
            "NOT_COORDINATOR",
            "COORDINATOR_LOAD_IN_PROGRESS",
            "GROUP_COORDINATOR_NOT_AVAILABLE",
            "ErrConsumerCoordinatorNotAvailable",
            "KafkaJSGroupCoordinatorNotFound",
        ),
        (
            "coordinator (is )?not available",
            "broker: (not coordinator|coordinator load)",
            "not the correct coordinator",
            "coordinator is (still )?loading",
            "not coordinated by this broker",
            "failed to find (transaction|group) coordinator",
        ),
        happened="The client found no working coordinator for its transactional id or group. Clients retry by "
        "themselves.",
        causes=(
            Cause(
                "moving",
                "The coordinator is moving or loading, because a broker has just started or stopped.",
            ),
            *_NO_COORDINATOR,
        ),
        data="Nothing is lost by this error alone.",
        log="They show how the transaction ended, if one had begun.",
        steps=("If the error stops within some seconds, you do not have to do anything.",),
        codes=(14, 15, 16),
    ),
)
