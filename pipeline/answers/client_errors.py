"""Errors of Kafka's clients about transactions, and what they mean for the records that were sent.

The spellings are those of Java (`Errors`, `TransactionManager`, `Sender`), librdkafka (`rdkafka.c`,
`rdkafka_txnmgr.c`), kafka-python (`errors.py`), sarama (`errors.go`), franz-go (`kerr.go`, `kgo/errors.go`) and
kafkajs (`protocol/error.js`).
"""

from __future__ import annotations

import re
from typing import NamedTuple

from pipeline.answers.mentions import clean_text
from pipeline.model.installation import LAUNCHER


class ClientError(NamedTuple):
    """One error that an application or a framework logs.

    Attributes:
        names: The exception's class first, then its names in the protocol and in other clients.
        messages: Patterns in lower case that identify the error in a line that holds none of its names.
        data: What it means for the records.
        log: What the copied logs show of it, and what they cannot show.
        codes: Its numbers, for clients that print no name. Those of librdkafka itself are negative.
        replaces: Errors with less exact advice, whose names or words clients print together with this one.
    """

    names: tuple[str, ...]
    messages: tuple[str, ...]
    happened: str
    data: str
    log: str
    next_step: str
    codes: tuple[int, ...] = ()
    replaces: tuple[str, ...] = ()


_TIMEOUT = "TimeoutException"
_SMALL_CLUSTER = (
    "With fewer than three brokers, `__transaction_state` cannot be created with the default settings: lower "
    "transaction.state.log.replication.factor and transaction.state.log.min.isr of the brokers, and "
    "offsets.topic.replication.factor for groups. Otherwise check that the partitions of these topics have leaders "
    "and enough replicas in sync, and that the client can reach every advertised listener."
)
ERRORS = (
    ClientError(
        ("ProducerFencedException", "PRODUCER_FENCED", "_FENCED"),
        (
            "(?<!either )there is a newer producer with the same transactionalid",
            "fenced by (a )?newer instance",
            "has been fenced by another producer",
        ),
        "The coordinator raised the epoch, so this producer may not write any more. Either its transaction ran "
        "into transaction.timeout.ms, or a newer producer called initTransactions with the same transactional id. "
        "The message mentions a newer producer in both cases, even with clients of version 4.",
        "If a transaction was open, it is aborted: read_committed consumers never see its records. They are lost "
        "unless the application sends them again. Kafka Streams does; a Flink job that was restored from a "
        "checkpoint that includes them does not. Earlier commits are not affected.",
        "Each change of the epoch with its time, and whether a client, a timeout or a fence ended the "
        "transaction. They do not show the newer producer's host. `fencing_storm` reports ids whose producers "
        "fence each other again and again.",
        "Close this producer and find out how its transaction ended. After a timeout, check that the records were "
        "sent again, and raise transaction.timeout.ms. After a fence by a restart or a rebalance, the newer "
        "producer continues. If this repeats, look for two deployments with the same transactional.id (Kafka "
        "Streams: application.id).",
        codes=(90, -144),
    ),
    ClientError(
        ("InvalidProducerEpochException", "INVALID_PRODUCER_EPOCH"),
        (
            "attempted to produce with an old epoch",
            "attempted an operation with an old epoch",
        ),
        "The producer's epoch is not the current one: the coordinator aborted its transaction after "
        "transaction.timeout.ms, or a newer producer has the same transactional id.",
        "If a transaction was open, it is aborted: read_committed consumers never see its records. Earlier commits "
        "are not affected.",
        "Which of the two it was, when, and the records that were aborted: `slow_transaction` reports those that a "
        "timeout ended.",
        "Abort, then send the records again in a new transaction. The producer can continue if it was a timeout; if "
        "it was fenced, the abort fails with ProducerFencedException.",
        codes=(47,),
    ),
    ClientError(
        ("OutOfOrderSequenceException", "OUT_OF_ORDER_SEQUENCE_NUMBER"),
        ("received an out of order sequence number",),
        "A batch did not follow the last one that the partition's leader knows of this producer. Records before "
        "it were lost or failed: a leader that was elected without them, a batch that ran into "
        "delivery.timeout.ms, or producer state that the broker no longer had.",
        "The batch was refused and is not in the log. Records that were acknowledged before it may be lost.",
        "`replica_divergence` reports records that a new leader did not have, `sequence_gap` where numbers are "
        "missing. A refused batch itself leaves no trace.",
        "In a transaction: abort it and send all its records again. Without one: the failed sends are those whose "
        "future or callback has an error; send these again. If it repeats, look for unclean leader elections.",
        codes=(45,),
    ),
    ClientError(
        ("InvalidPidMappingException", "INVALID_PRODUCER_ID_MAPPING"),
        ("producer id which is not currently assigned to its transactional id",),
        "The coordinator has forgotten the transactional id, or given it another producer id: it was idle for "
        "longer than transactional.id.expiration.ms, 7 days by default.",
        "Nothing that was committed is lost. What this producer sends is refused.",
        "The removal of the id from `__transaction_state`, until it is compacted: `id_hygiene` reports ids that "
        "expired.",
        "Create a new producer and call initTransactions. Clients from 2.5 to 3.9 can also abort and continue; "
        "another producer may have done the same work meanwhile, so continue from the committed offsets.",
        codes=(49,),
    ),
    ClientError(
        ("ConcurrentTransactionsException", "CONCURRENT_TRANSACTIONS"),
        ("another concurrent operation on the same transaction was ongoing",),
        "The previous transaction of this id is still being ended: not all its markers are written. Clients "
        "retry by themselves, and for some milliseconds this is normal.",
        "Nothing is lost. read_committed consumers wait at the partitions whose marker is missing.",
        "How long each transaction took between its decision and its end (`slow_transaction`), and which "
        "partition's marker is missing (`hanging_transaction`, class `prepare_stuck`).",
        "If it lasts for more than a minute, look for a partition without a leader among those of the "
        "transaction.",
        codes=(51,),
    ),
    ClientError(
        ("InvalidTxnStateException", "INVALID_TXN_STATE"),
        (
            "attempted a transactional operation in an invalid state",
            "partition was not added to the transaction",
        ),
        "The request does not fit the state of the transaction: a commit of one that was aborted, for instance "
        "after its timeout, or, from 3.6 on, a write to a partition that is not part of it.",
        "The refused write is not in the log. This error does not say whether the transaction was committed or "
        "aborted; the coordinator's log does.",
        "How the transaction ended, when, and by whom.",
        "Find out how it ended before anything is sent again, then create a new producer.",
        codes=(48,),
    ),
    ClientError(
        ("TransactionAbortableException", "TRANSACTION_ABORTABLE"),
        (
            "the client can abort the transaction to continue",
            "server encountered an error with the transaction",
        ),
        "The broker could not verify that a partition belongs to the transaction, or add it.",
        "The refused write is not in the log; what the transaction wrote before has to be aborted.",
        "The transaction and its abort. The refused write leaves no trace.",
        "Abort, and send all records of the transaction again. The producer can continue.",
        codes=(120,),
    ),
    ClientError(
        (
            _TIMEOUT,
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
        "No answer came in time. That says nothing about what the broker did, and this text does not say which "
        "call timed out.",
        "A send or a commit that timed out may have been carried out.",
        "What became of the transaction: committed, aborted or open.",
        "Find the call. After a send in a transaction: abort, and send all its records again. After "
        "initTransactions, a commit or an abort: repeat that same call. After a restart, find out how the "
        "transaction ended before anything is sent again.",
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
        "The end of the transaction was not confirmed in time. It may have been carried out.",
        "After a commit, the application cannot know whether the records are committed, aborted or still open.",
        "What became of the transaction: committed, aborted or open.",
        "Repeat the same call, or close the producer. After a commit, call commitTransaction again, which is safe; "
        "it cannot abort any more. After an abort, call abortTransaction again. After a restart, find out how the "
        "transaction ended before anything is sent again.",
        replaces=(_TIMEOUT,),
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
        "The producer got no producer id: it found no coordinator, or the coordinator could not end the previous "
        "transaction of this id.",
        "A producer that starts has sent nothing yet, so nothing is lost.",
        "Whether the previous transaction is stuck (`hanging_transaction`, class `prepare_stuck`).",
        f"{_SMALL_CLUSTER} Then repeat the call.",
        replaces=(_TIMEOUT,),
    ),
    ClientError(
        ("Timeout of sendOffsetsToTransaction",),
        (
            "while awaiting (addoffsetstotxn|txnoffsetcommit)",
            r"sendoffsetstotransaction\W+timed out",
            r"request (addoffsetstotxn|txnoffsetcommit)\([^)]{0,40}\) timed out",
        ),
        "The coordinator of the transaction or of the group did not confirm the offsets in time.",
        "Nothing of this transaction is committed yet.",
        "Whether the offsets arrived, and how the transaction ended.",
        "Repeat the call. Or abort, and read the input again from the group's committed offsets. If it lasts, look "
        "at the leaders of `__consumer_offsets`.",
        replaces=(_TIMEOUT,),
    ),
    ClientError(
        ("Expired records", "_MSG_TIMED_OUT", "ErrRecordTimeout", "ErrRecordRetries"),
        (
            r"expiring \w+ record",
            "has passed since (batch creation|last append|last attempt)",
            r"local: message timed out",
            r"message\(s\) (timed out|failed delivery)",
            "records have timed out before they were able",
            "record failed after being retried too many times",
        ),
        "The producer gave up records that were not acknowledged in time (delivery.timeout.ms; librdkafka: "
        "message.timeout.ms).",
        "They may or may not be in the log. Their transaction cannot be committed any more.",
        "The batches that arrived, and how the transaction ended.",
        "Abort the transaction, and send all its records again in a new one. Without a transaction, sending again "
        "can write them twice. If it repeats, look at the partition's leader and its replicas in sync.",
        codes=(-192,),
        replaces=(_TIMEOUT,),
    ),
    ClientError(
        ("Timeout before a send",),
        (
            "not present in metadata after",
            "failed to update metadata after",
            "within the configured max blocking time",
        ),
        "Within max.block.ms, the producer did not find the partition or had no room in its buffer.",
        "This record was not sent.",
        "Nothing of this record.",
        "Check that the topic exists and that its brokers can be reached. In a transaction: abort, and send all its "
        "records again.",
        replaces=(_TIMEOUT,),
    ),
    ClientError(
        ("Timeout of a consumer's position",),
        ("expired before the (position|last committed offset)",),
        "The consumer could not fetch its offset: a broker did not answer, or an offset commit of the group is "
        "pending in an open transaction.",
        "Nothing is lost. The consumer does not read this partition yet.",
        "A pending commit and its transaction: `committed_offset`, class `blocked`.",
        "Ask show for the group. If nothing is pending, look at the group's coordinator and the partition's leader.",
        replaces=(_TIMEOUT,),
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
        "The coordinator of the transactional id or group is moving, loading or absent. Clients retry, and for some "
        "seconds after a broker's start or stop this is normal.",
        "Nothing is lost by this error alone.",
        "How the transaction ended, if one had begun.",
        f"Nothing, unless it lasts. {_SMALL_CLUSTER}",
        codes=(14, 15, 16),
    ),
    ClientError(
        ("NotEnoughReplicasException", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"),
        (
            "fewer in-sync replicas than required",
            "(not enough|insufficient number of) in-sync replicas",
        ),
        "The partition has fewer replicas in sync than min.insync.replicas. Clients retry. Markers wait too.",
        "The batch is not acknowledged. If the error came after the append, it is in the leader's log.",
        "The batches that arrived, and transactions that wait for a marker (`prepare_stuck`).",
        "Bring the replicas back. If a send in a transaction failed for good: abort, and send all its records again.",
        codes=(19, 20),
    ),
    ClientError(
        ("TransactionAbortedException", "_PURGE_QUEUE", "_PURGE_INFLIGHT", "ErrAborting"),
        (
            "failing batch since transaction was aborted",
            "local: purged in",
            "client is aborting buffered records",
        ),
        "The client dropped records that were still waiting, because the transaction was aborted or the "
        "application emptied the queue.",
        "read_committed consumers see no record of an aborted transaction.",
        "The abort, and the records that had arrived before it.",
        "Look for an earlier error that caused the abort. Send the records again in a new transaction.",
        codes=(-152, -151),
    ),
    ClientError(
        (
            "CommitFailedException",
            "ILLEGAL_GENERATION",
            "UNKNOWN_MEMBER_ID",
            "REBALANCE_IN_PROGRESS",
            "FENCED_MEMBER_EPOCH",
            "STALE_MEMBER_EPOCH",
            "_MAX_POLL_EXCEEDED",
            "_ASSIGNMENT_LOST",
        ),
        (
            "commit cannot be completed since",
            "consumer group metadata mismatch",
            "generation id is not (valid|the current)",
            "broker: (unknown member|group rebalance)",
            "coordinator is not aware of this member",
            "member is not known in the current generation",
            "group is rebalancing",
            "rebalance for the group is in progress",
            "member epoch is (fenced|stale)",
            "consumer poll timeout has expired",
            "maximum (application )?poll interval",
            "group partition assignment lost",
        ),
        "The group is in a rebalance, or has gone on to a new generation without this consumer. Its partitions may "
        "belong to another member now, so its offsets are refused.",
        "The input is read again from the last committed offsets. If the transaction is aborted, nothing is lost or "
        "doubled. Without a transaction, that input is processed twice.",
        "The group's rebalances and committed offsets: ask show for the group. A refused commit leaves no trace.",
        "Abort the transaction, go back to the committed offsets, and poll again. If it repeats, compare the time "
        "between two polls with max.poll.interval.ms.",
        codes=(22, 25, 27, 110, 113, -147, -142),
    ),
    ClientError(
        ("FencedInstanceIdException", "FENCED_INSTANCE_ID", "ErrFencedInstancedId"),
        ("broker rejected this static consumer", "static consumer fenced by other consumer"),
        "Another consumer joined the group with the same group.instance.id, and has the partitions now.",
        "This consumer's offsets are refused. The other one reads the input again from the committed offsets.",
        "The group's rebalances and committed offsets.",
        "Abort the transaction and close this consumer. Give each instance a group.instance.id of its own.",
        codes=(82,),
    ),
    ClientError(
        ("OffsetOutOfRangeException", "OFFSET_OUT_OF_RANGE"),
        (
            "offsets? out of range",
            "is out of range for partition",
            "the range of offsets maintained by the server",
        ),
        "The consumer asked for an offset below the log's start or beyond its end: retention passed it, the log was "
        "truncated, or the topic was created again.",
        "Records that were removed unread are lost to this group. auto.offset.reset decides where it goes on; "
        "latest also skips all that is still there.",
        "The committed offset beside the start and the end of the log: ask show for the group.",
        "Choose the offset at which the group goes on. Keep retention longer than its longest pause.",
        codes=(1,),
    ),
    ClientError(
        ("TransactionalIdAuthorizationException", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
        ("transactional id authorization failed",),
        "The client's user has no right to use this transactional id.",
        "The request was refused. A transaction that was open stays open until its timeout or the next producer.",
        "Nothing of the refused request.",
        "Allow Write and Describe on the transactional id, then create a new producer.",
        codes=(53,),
    ),
    ClientError(
        ("TransactionCoordinatorFencedException", "TRANSACTION_COORDINATOR_FENCED"),
        ("sending a writetxnmarker is no longer the current coordinator",),
        "A partition refused a marker with an older coordinator epoch than it has seen of this producer.",
        "The marker was not written. After a change of coordinator, the new one writes it.",
        "Whether the transaction stayed open: `hanging_transaction`.",
        "Nothing, if it happens at a change of leader. If consumers wait, audit a copy.",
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
        "The client itself refused a call that does not fit its state, such as a send outside a transaction or a "
        "second begin.",
        "This call sent nothing. A transaction that was open may still be open.",
        "How the last transaction ended.",
        "Look for an earlier error of this producer, and for threads that share it.",
        codes=(-172,),
    ),
    ClientError(
        ("UnknownProducerIdException", "UNKNOWN_PRODUCER_ID"),
        ("could not locate the producer metadata", "broker: unknown producer id"),
        "The partition's leader knows nothing of this producer: all its records were removed by retention, or it "
        "was idle for longer than producer.id.expiration.ms.",
        "The batch was refused and is not in the log. What was acknowledged before is not affected.",
        "Where the log begins, and the producers that the newest snapshot still knows.",
        "In a transaction: abort it and send its records again. Clients and brokers from 2.5 on recover by "
        "themselves outside of transactions.",
        codes=(59,),
    ),
    ClientError(
        (
            "DuplicateSequenceException",
            "DuplicateSequenceNumberException",
            "DUPLICATE_SEQUENCE_NUMBER",
        ),
        ("received a duplicate sequence number",),
        "The batch had arrived before: its first answer was lost, and the client sent it again.",
        "It is in the log once. Nothing is duplicated and nothing is lost.",
        "`duplicate_batch` reports batches that were written twice.",
        "Nothing has to be done.",
        codes=(46,),
    ),
    ClientError(
        ("InvalidTxnTimeoutException", "INVALID_TRANSACTION_TIMEOUT"),
        ("transaction timeout is larger than the maximum",),
        "transaction.timeout.ms of the producer is longer than the brokers' transaction.max.timeout.ms, 15 "
        "minutes by default. Flink's sink asks for 1 hour unless it is set.",
        "Nothing was written.",
        "The timeouts of the producers that the brokers accepted.",
        "Raise the brokers' limit where a Flink job needs the time to be restored: a shorter timeout aborts "
        "records that its checkpoints count as written. For other producers lower transaction.timeout.ms.",
        codes=(50,),
    ),
    ClientError(
        ("UnstableOffsetCommitException", "UNSTABLE_OFFSET_COMMIT"),
        ("(there are|still have) unstable offsets",),
        "Offsets of the group were sent in a transaction that is still open. A consumer that starts waits for its "
        "end.",
        "Nothing is lost. The group makes no progress until the transaction is committed or aborted.",
        "The transaction and whether it hangs: `committed_offset`, class `blocked`, and `hanging_transaction`.",
        "Wait for transaction.timeout.ms. If it lasts longer, audit a copy; do not delete the group, or all its "
        "offsets are lost.",
        codes=(88,),
    ),
    ClientError(
        ("TaskCorruptedException",),
        (
            "are corrupted and hence need to be re-initialized",
            "are corrupted and hence needs to be re-initialized",
        ),
        "Kafka Streams discarded the state of a task, most often because a commit timed out or a changelog no "
        "longer held what its checkpoint names. It rebuilds the state from the changelog.",
        "With exactly-once the open transaction is aborted and its input read again: nothing is lost or duplicated.",
        "How the transaction ended, and whether the changelog's log lost its end (`replica_divergence`).",
        "Nothing, if it happens once. If it repeats, look at why commits time out.",
    ),
    ClientError(
        ("TaskMigratedException",),
        ("means all tasks belonging to this thread should be migrated",),
        "Another instance of the Kafka Streams application has taken the task, in a rebalance or because this one "
        "was silent for too long.",
        "With exactly-once the open transaction is aborted and its input read again by the other instance.",
        "The fence, and how the transaction ended.",
        "Nothing, if it happens at a rebalance. If it repeats, look at max.poll.interval.ms and transaction "
        "timeouts.",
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
        "Flink could not commit a transaction that belongs to a finished checkpoint. After a restore that is "
        "normal if it was committed before the failure. Otherwise it ran into its timeout while the job was "
        "down.",
        "If it was aborted, its records are lost: Flink does not write them again, since its checkpoint counts "
        "them as written.",
        "Whether the transaction was committed or aborted, and the partitions and offsets of its records: "
        "`slow_transaction`, class `timed_out`.",
        "Flink can reuse an id, so ask for the epoch that the error names: show --from does. Only if that "
        "transaction was aborted, write the records again, or restore the job from a checkpoint before that "
        "transaction: what was committed since is then written twice. Then set transaction.timeout.ms longer than "
        "the job may be down, and the brokers' transaction.max.timeout.ms with it.",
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
        "The producer failed before. This line only repeats it; the cause is the first exception of this producer "
        "in the application's log.",
        "That depends on the first exception.",
        "How the transaction ended.",
        "Find the first exception and run explain for it.",
    ),
)
_PARTS = (
    ("What happened", "happened"),
    ("Your records", "data"),
    ("What Kafka's logs show", "log"),
    ("What to do", "next_step"),
)
FIND_OUT = (
    "To find out what became of a transaction, audit the running cluster or a copy of its log directories, then ask:\n"
    f"* `{LAUNCHER} --bootstrap-server HOST:PORT`, or `--input COPY`\n"
    f"* `{LAUNCHER} show TRANSACTIONAL_ID`\n"
    f"* `{LAUNCHER} show --from APPLICATION_LOG`"
)
_PREFIX = re.compile(r"^(?:(?:RD_KAFKA_RESP_)?ERR_|Err(?=[A-Z])|Local_|KafkaJS)")
_ORDINARY = (
    "timeout",
    "timedout",
    "requesttimeout",
    "kafkatimeout",
    "fenced",
    "fatal",
    "state",
    "aborting",
)
"""These words name an error only in a client's exact spelling."""
_CODE = re.compile(
    r"(?:\bval=|unknown error code |how did this happen\? error code = |\berr-(?=\d+\?))(-?\d{1,3})\b"
)


def find_errors(text: str) -> list[ClientError]:
    """Returns the errors in a name, a line or a whole stack trace, in the order in which they appear."""
    text = " ".join(clean_text(text).split())
    line, whole = text.lower(), _find_stem(text)
    spellings = {name for error in ERRORS for name in error.names}
    stems = {
        stem: word
        for word in dict.fromkeys(re.findall(r"\w+", text))
        if (stem := _find_stem(word)) not in _ORDINARY or word in spellings or _PREFIX.match(word)
    } | {whole: text}
    codes = {int(match[1]): match.start() for match in _CODE.finditer(line)}
    places: dict[ClientError, int] = {}
    for error in ERRORS:
        starts = [text.find(stems[stem]) for stem in map(_find_stem, error.names) if stem in stems]
        starts += [
            match.start() for message in error.messages if (match := re.search(message, line))
        ]
        starts += [codes[code] for code in error.codes if code in codes]
        if starts:
            places[error] = min(starts)
    replaced = {name for error in places for name in error.replaces}
    return sorted(
        (error for error in places if error.names[0] not in replaced), key=places.__getitem__
    )


def _find_stem(name: str) -> str:
    """Removes case, separators and what each client adds, so that all spellings of a name are equal."""
    letters = re.sub(r"[\W_]", "", _PREFIX.sub("", name)).lower()
    return letters.removesuffix("exception").removesuffix("error")


def render_page(error: ClientError) -> str:
    """Returns what `explain` prints for an error."""
    others = f" ({', '.join(error.names[1:])})" if error.names[1:] else ""
    parts = [f"{title}: {getattr(error, part)}" for title, part in _PARTS]
    return "\n\n".join([f"{error.names[0]}{others}", *parts])
