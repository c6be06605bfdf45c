"""The errors of transactional and idempotent producers, and of the frameworks that use them."""

from __future__ import annotations

from pipeline.answers.answer import Cause
from pipeline.answers.errors.error_page import (
    REPEAT_ABORTED,
    ClientError,
    define_traced,
    define_unless,
)
from pipeline.model.advice import ACL_WARNING

_SEND = r"error encountered sending record|partition was not added|got error produce response"
_COMMIT = r"endtxn|(failed|unable) to commit|trying to commit|kafkacommitter"
_CHECK_OUTCOME = "Before you send anything again, find out how the transaction ended."
_HARMLESS_ONCE = "If this happens once, you do not have to do anything."
_TIMED_OUT = define_traced(
    "timeout",
    "The transaction was open for longer than transaction.timeout.ms, so the coordinator aborted it.",
    "Check that the records were sent again. Then find out why the producer stopped or was slow. If it was only "
    "slow, raise transaction.timeout.ms.",
)
_FENCED = define_traced(
    "fence",
    "A newer producer called initTransactions with the same transactional id.",
    "After a restart or a rebalance, the newer producer continues the work. If this repeats, look for two "
    "deployments with the same transactional.id. In Kafka Streams, that is the application.id.",
)
_ALREADY_COMMITTED = define_traced(
    "already_committed",
    "The transaction was already committed, and a restored job repeated the commit. With transaction version 2, "
    "each commit raises the epoch.",
)

ERRORS = (
    ClientError(
        ("ProducerFencedException", "PRODUCER_FENCED", "_FENCED"),
        (
            "(?<!either )there is a newer producer with the same transactionalid",
            "fenced by (a )?newer instance",
            "has been fenced by another producer",
        ),
        happened="The coordinator has raised the epoch of this transactional id, so this producer may not write "
        "any more. The message mentions a newer producer even if there is none, also with clients of "
        "version 4.",
        causes=(_TIMED_OUT, _FENCED, _ALREADY_COMMITTED),
        data="If a transaction was open, it is aborted, and read_committed consumers never see its records. They "
        "are lost unless the application sends them again. Kafka Streams does that. A Flink job that was "
        "restored from a checkpoint that includes them does not. Earlier commits are not affected.",
        log="They show each change of the epoch with its time, and whether the client, a timeout or a fence "
        "ended the transaction. They do not show the host of a newer producer. The detector `fencing_storm` "
        "reports ids whose producers fence each other again and again.",
        steps=(
            "Close this producer. It cannot be used any more.",
            _CHECK_OUTCOME,
        ),
        codes=(90, -144),
    ),
    ClientError(
        ("InvalidProducerEpochException", "INVALID_PRODUCER_EPOCH"),
        ("attempted to produce with an old epoch", "attempted an operation with an old epoch"),
        happened="The broker refused a request, because the producer's epoch is no longer the current one.",
        causes=(_TIMED_OUT, _FENCED),
        data="If a transaction was open, it is aborted, and read_committed consumers never see its records. "
        "Earlier commits are not affected.",
        log="They show why and when the epoch changed, and which records were aborted. The detector "
        "`slow_transaction` reports transactions that a timeout ended.",
        steps=(
            "Abort the transaction. If the abort fails with ProducerFencedException, close the producer.",
            "Otherwise repeat its work in a new transaction.",
            REPEAT_ABORTED,
        ),
        codes=(47,),
    ),
    ClientError(
        ("Transaction aborted at its timeout",),
        ("completed rollback (of )?ongoing transaction",),
        happened="A transaction of this id was open for longer than the producer's transaction.timeout.ms, so "
        "its coordinator aborted it. The producer's next call fails, usually with "
        "InvalidProducerEpochException or ProducerFencedException.",
        causes=(
            Cause(
                "producer_gone",
                "The producer crashed or was stopped while its transaction was open.",
            ),
            Cause(
                "producer_slow",
                "The producer was too slow, for example because of a long pause or a slow checkpoint.",
                "Shorten its transactions, or raise transaction.timeout.ms. The brokers' "
                "transaction.max.timeout.ms is the limit.",
            ),
        ),
        data="read_committed consumers never see the records of this transaction. They are lost unless the "
        "application sends them again. Kafka Streams does that. A Flink job that is restored from a "
        "checkpoint that includes them does not.",
        log="They show when the transaction began and which records were aborted. They do not show what the "
        "producer did in the meantime.",
        steps=("Check that the application sent the records again.",),
    ),
    ClientError(
        ("OutOfOrderSequenceException", "OUT_OF_ORDER_SEQUENCE_NUMBER"),
        ("received an out of order sequence number", "out of order sequence number for producer"),
        happened="The leader of the partition refused a batch, because its sequence number does not follow the "
        "last one that the leader knows of this producer.",
        causes=(
            Cause(
                "earlier_batch_failed",
                "An earlier batch failed, for example because it ran into delivery.timeout.ms.",
                "Look for an earlier error of this producer.",
            ),
            Cause(
                "truncated",
                "A new leader was elected that did not have the earlier records.",
                "Look for unclean leader elections.",
            ),
            Cause(
                "state_lost",
                "The broker no longer had the producer's state, because it expired or its records were removed.",
            ),
        ),
        data="The refused batch is not in the log. Records that were acknowledged before it may be lost.",
        log="The detector `replica_divergence` reports records that a new leader did not have, and "
        "`sequence_gap` reports missing sequence numbers. A refused batch leaves no trace.",
        steps=(
            "In a transaction, abort it and repeat its work.",
            REPEAT_ABORTED,
            "Without a transaction, send those records again whose future or callback reported an error.",
        ),
        codes=(45,),
    ),
    ClientError(
        ("InvalidPidMappingException", "INVALID_PRODUCER_ID_MAPPING"),
        ("producer id which is not currently assigned to its transactional id",),
        happened="The producer used a producer id that the coordinator does not connect with its transactional id.",
        causes=(
            define_traced(
                "id_expired",
                "The transactional id was unused for longer than transactional.id.expiration.ms (7 days by "
                "default), so the coordinator removed it.",
                "Use the id more often, or raise transactional.id.expiration.ms.",
            ),
            define_traced(
                "epoch_exhausted",
                "The epochs of the old producer id ran out, so the coordinator gave the transactional id a new "
                "one. A restored job that repeats its last commit still uses the old producer id.",
                "If that transaction is COMMITTED, do not write its records again.",
            ),
            define_traced(
                "unknown_to_coordinator",
                "The coordinator never had this producer id. For example, the job was restored against another "
                "cluster.",
            ),
        ),
        data="Nothing that was committed is lost. The broker refuses what this producer sends from now on.",
        log="They show a new producer id and the removal of an id from `__transaction_state`, until that topic "
        "is compacted. The detector `id_hygiene` reports ids that expired.",
        steps=(
            _CHECK_OUTCOME,
            "Create a new producer and call initTransactions. Java clients from 2.5 to 3.9 can also abort and "
            "continue.",
            "Continue from the committed offsets, because another producer may have done the same work in the "
            "meantime.",
        ),
        codes=(49,),
    ),
    ClientError(
        ("ConcurrentTransactionsException", "CONCURRENT_TRANSACTIONS"),
        ("another concurrent operation on the same transaction was ongoing",),
        happened="The coordinator is still ending the previous transaction of this id, or is busy with another "
        "request for it. Clients retry by themselves. For some milliseconds, this is normal.",
        data="Nothing is lost. read_committed consumers wait in the partitions whose marker is missing.",
        log="The detector `slow_transaction` shows how long each transaction took from its decision to its end. "
        "The class `prepare_stuck` of `hanging_transaction` names the partition whose marker is missing.",
        steps=(
            "If the error lasts for more than a minute, check that every partition of the transaction has a "
            "leader and enough replicas in sync.",
        ),
        codes=(51,),
    ),
    ClientError(
        ("InvalidTxnStateException", "INVALID_TXN_STATE"),
        (
            "attempted a transactional operation in an invalid state",
            "partition was not added to the transaction",
        ),
        happened="The broker refused a request that does not fit the state of the transaction.",
        causes=(
            define_unless(
                _COMMIT,
                "send_after_timeout",
                "The producer sent a record after its transaction had been aborted at transaction.timeout.ms. "
                "The broker should answer that with InvalidProducerEpochException, from which Kafka Streams "
                "recovers. Because of a defect, it can answer with this fatal error (KAFKA-19690).",
                "Upgrade the brokers. The defect is fixed in 4.1.1 and 4.2. Also find out why the producer stalled.",
            ),
            define_unless(
                _SEND,
                "commit_after_abort",
                "The producer tried to commit a transaction that was already aborted, for example after its timeout.",
            ),
            define_unless(
                _SEND,
                "no_transaction",
                "The producer tried to end a transaction that was not open, or to abort one that was already "
                "committed.",
            ),
            define_unless(
                _COMMIT,
                "partition_not_added",
                "The producer wrote to a partition that is not part of its transaction. Brokers check this from "
                "3.6 on.",
            ),
        ),
        data="A refused write is not in the log. This error does not say whether the transaction was committed "
        "or aborted.",
        log="They show how and when the transaction ended, and who ended it.",
        steps=(
            _CHECK_OUTCOME,
            "Create a new producer.",
        ),
        codes=(48,),
    ),
    ClientError(
        ("TransactionAbortableException", "TRANSACTION_ABORTABLE"),
        (
            "the client can abort the transaction to continue",
            "server encountered an error with the transaction",
        ),
        happened="The broker could not verify that a partition belongs to the transaction, or could not add the "
        "partition to it.",
        data="The refused write is not in the log. What the transaction wrote before must be aborted.",
        log="They show the transaction and its abort. The refused write leaves no trace.",
        steps=(
            "Abort the transaction.",
            "Send all its records again. You can keep using the producer.",
        ),
        codes=(120,),
    ),
    ClientError(
        ("NotEnoughReplicasException", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"),
        (
            "fewer in-sync replicas than required",
            "(not enough|insufficient number of) in-sync replicas",
        ),
        happened="The partition has fewer replicas in sync than min.insync.replicas. Clients retry. The markers "
        "of transactions must wait too.",
        data="The batch was not acknowledged. If the error came after the append, the batch is in the leader's log.",
        log="They show the batches that arrived, and transactions that wait for a marker (class `prepare_stuck`).",
        steps=(
            "Bring the replicas back in sync.",
            "If a send in a transaction failed permanently, abort the transaction and repeat its work.",
            REPEAT_ABORTED,
        ),
        codes=(19, 20),
    ),
    ClientError(
        ("TransactionAbortedException", "_PURGE_QUEUE", "_PURGE_INFLIGHT", "ErrAborting"),
        (
            "failing batch since transaction was aborted",
            "local: purged in",
            "client is aborting buffered records",
        ),
        happened="The client dropped records that it had not sent yet. It does that when their transaction is "
        "aborted, or when the application empties the queue.",
        data="read_committed consumers see no record of an aborted transaction.",
        log="They show the abort, and the records that had arrived before it.",
        steps=(
            "Look for an earlier error that led to the abort.",
            "Send the records again in a new transaction.",
        ),
        codes=(-152, -151),
    ),
    ClientError(
        ("TransactionalIdAuthorizationException", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
        ("transactional id authorization failed",),
        happened="The client's user has no permission to use this transactional id.",
        data="The request was refused. A transaction that was open stays open until its timeout, or until the "
        "next producer starts.",
        log="They show nothing of the refused request.",
        steps=(
            f"Add ACLs that allow Write and Describe on the transactional id. {ACL_WARNING}.",
            "Create a new producer.",
        ),
        codes=(53,),
    ),
    ClientError(
        ("TransactionCoordinatorFencedException", "TRANSACTION_COORDINATOR_FENCED"),
        ("sending a writetxnmarker is no longer the current coordinator",),
        happened="A partition refused a marker, because it has already seen a newer coordinator epoch for this "
        "producer.",
        data="The marker was not written. If the coordinator has just changed, the new coordinator writes it.",
        log="The detector `hanging_transaction` shows whether the transaction stayed open.",
        steps=(
            "If this happened during a change of leader, you do not have to do anything.",
            "If consumers wait, run the command blocked.",
        ),
        codes=(52,),
    ),
    ClientError(
        ("Call in the wrong state", "_STATE", "ErrTransactionNotReady", "ErrTransitionNotAllowed"),
        (
            "invalid transition attempted",
            "operation not valid in state (?!fatal|abortable)",
            "local: erroneous state",
            "transaction state exception",
            "transaction manager: transaction is not ready",
            "begin a transaction while already in a transaction",
            "transactionally if not in a transaction",
            "to transaction (while in state|before completing a call)",
            "send offsets if a transaction is not in progress",
        ),
        happened="The client itself refused a call that does not fit its state, such as a send outside a "
        "transaction or a second begin.",
        causes=(
            Cause(
                "earlier_error",
                "An earlier call failed, and the application continued without an abort.",
            ),
            Cause("shared_producer", "Several threads share one transactional producer."),
            Cause("wrong_order", "The application calls the producer in the wrong order."),
        ),
        data="This call sent nothing. A transaction that was open may still be open.",
        log="They show how the last transaction ended.",
        steps=("Look for the first error of this producer in the application's log.",),
        codes=(-172,),
    ),
    ClientError(
        ("UnknownProducerIdException", "UNKNOWN_PRODUCER_ID"),
        ("could not locate the producer metadata", "broker: unknown producer id"),
        happened="The leader of the partition has no state for this producer.",
        causes=(
            Cause(
                "records_removed",
                "Retention or DeleteRecords removed all records of this producer.",
            ),
            Cause(
                "state_expired", "The producer was idle for longer than producer.id.expiration.ms."
            ),
            Cause(
                "log_lost",
                "The topic was created again, or a new leader did not have the producer's records.",
            ),
        ),
        data="The refused batch is not in the log. This error removes no earlier record. But if the topic was "
        "created again or a new leader lacked the records, acknowledged records are lost.",
        log="They show where the log begins, and which producers the newest snapshot still knows.",
        steps=(
            "In a transaction, abort it and repeat its work.",
            REPEAT_ABORTED,
            "Without transactions, clients and brokers from 2.5 on recover by themselves.",
        ),
        codes=(59,),
    ),
    ClientError(
        (
            "DuplicateSequenceException",
            "DuplicateSequenceNumberException",
            "DUPLICATE_SEQUENCE_NUMBER",
        ),
        ("received a duplicate sequence number",),
        happened="The broker had already received this batch, and did not write it a second time.",
        data="The batch is in the log once. Nothing is duplicated and nothing is lost.",
        log="The detector `duplicate_batch` reports batches that really were written twice.",
        steps=("You do not have to do anything.",),
        codes=(46,),
    ),
    ClientError(
        ("InvalidTxnTimeoutException", "INVALID_TRANSACTION_TIMEOUT"),
        ("transaction timeout is larger than the maximum",),
        happened="The producer's transaction.timeout.ms is longer than the brokers' transaction.max.timeout.ms, "
        "which is 15 minutes by default. Flink's sink asks for 1 hour unless you set another value.",
        data="Nothing was written.",
        log="They show the timeouts of the producers that the brokers accepted.",
        steps=(
            "For a Flink job, raise the brokers' limit. The job needs that time to be restored, and a shorter "
            "timeout aborts records that its checkpoints count as written.",
            "For other producers, lower transaction.timeout.ms.",
        ),
        codes=(50,),
    ),
    ClientError(
        ("TaskCorruptedException",),
        (
            "are corrupted and hence need to be re-initialized",
            "are corrupted and hence needs to be re-initialized",
        ),
        happened="Kafka Streams discarded the state of a task. It rebuilds the state from the changelog.",
        causes=(
            Cause(
                "request_timed_out",
                "A commit or a send timed out.",
                "If this repeats, find out why the brokers answer slowly.",
            ),
            Cause(
                "no_checkpoint",
                "The instance did not shut down cleanly, so its local state has no checkpoint.",
            ),
            Cause(
                "changelog_out_of_range",
                "The changelog no longer holds the offset that the checkpoint names.",
            ),
        ),
        data="With exactly-once, the open transaction is aborted and its input is read again. Nothing is lost or "
        "duplicated.",
        log="They show how the transaction ended, and whether the changelog lost its last records "
        "(`replica_divergence`).",
        steps=(_HARMLESS_ONCE,),
    ),
    ClientError(
        ("TaskMigratedException",),
        ("means all tasks belonging to this thread should be migrated",),
        happened="A thread of Kafka Streams may no longer write or commit for its tasks. It gives them up and "
        "joins the group again.",
        causes=(
            _TIMED_OUT,
            Cause(
                "left_group",
                "A rebalance gave the tasks to another instance, for example because this one did not poll in time.",
                "If this repeats, compare the time between two polls with max.poll.interval.ms.",
            ),
            _FENCED,
        ),
        data="With exactly-once, the open transaction is aborted. The next owner of the task reads its input again.",
        log="They show how the transaction ended, and the rebalances of the group.",
        steps=(_HARMLESS_ONCE,),
    ),
    ClientError(
        ("Flink: possible data loss", "possible data loss"),
        (
            "because its producer is already fenced",
            "this most likely signals data loss",
            "possible data loss",
            "kafkacommitter - unable to commit transaction",
            "data has been potentially lost",
            "because it's in an invalid state. most likely the transaction has been aborted",
        ),
        happened="Flink could not commit a transaction that belongs to a finished checkpoint.",
        causes=(
            define_traced(
                "already_committed",
                "The transaction was committed before the failure, and the restored job only repeated the "
                "commit. That is normal.",
            ),
            define_traced(
                "timeout",
                "The transaction was aborted at transaction.timeout.ms, for example while the job was down.",
                "Set transaction.timeout.ms higher than the longest time that the job may be down. Raise the "
                "brokers' transaction.max.timeout.ms with it.",
            ),
            define_traced(
                "fence",
                "Another producer initialised the same transactional id.",
                "Give each job and each sink its own transactional id prefix.",
            ),
        ),
        data="If the transaction was committed, nothing is lost. If it was aborted, its records are lost. Flink "
        "does not write them again, because its checkpoint counts them as written.",
        log="They show whether the transaction was committed or aborted, and the partitions and offsets of its "
        "records. See the class `timed_out` of `slow_transaction`.",
        steps=(
            "Find out how the transaction ended. Flink can reuse an id, so ask for the epoch that the error "
            "names. The command show --from does that for you.",
            "Only if that transaction was aborted, write its records again. You can also restore the job from an "
            "earlier checkpoint, but then everything that was committed since is written twice.",
        ),
    ),
    ClientError(
        ("Cannot execute transactional method because we are in an error state", "_FATAL"),
        (
            "we are in an error state",
            "local: fatal error",
            "producer id has a fatal, unrecoverable error",
            "because of previous invalid state transition",
            "not valid in state (fatal|abortable)error",
        ),
        happened="The producer has failed before, and this line only repeats that.",
        data="That depends on the first exception.",
        log="They show how the transaction ended.",
        steps=(
            "Find the first exception of this producer in the application's log, and run explain for it.",
        ),
    ),
)
