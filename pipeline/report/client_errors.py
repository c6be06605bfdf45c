"""Errors of Kafka's clients about transactions, and what they mean for the records that were sent."""

from __future__ import annotations

import re
from typing import NamedTuple

from pipeline.installation import LAUNCHER
from pipeline.report.answers.mentions import strip_colours


class ClientError(NamedTuple):
    """One error that an application or a framework logs.

    Attributes:
        names: The exception's class first, then its names in the protocol and in other clients.
        messages: Phrases that identify the error in a line that holds none of its names.
        data: What it means for the records.
        log: What the copied logs show of it, and what they cannot show.
    """

    names: tuple[str, ...]
    messages: tuple[str, ...]
    happened: str
    data: str
    log: str
    next_step: str


ERRORS = (
    ClientError(
        ("ProducerFencedException", "PRODUCER_FENCED", "ERR__FENCED"),
        ("there is a newer producer with the same transactionalid",),
        "The coordinator raised the epoch, so this producer may not write any more. Either its transaction ran "
        "into transaction.timeout.ms, or a newer producer called initTransactions with the same transactional id. "
        "The message mentions a newer producer in both cases, even with clients of version 4.",
        "The transaction that was open is aborted: read_committed consumers never see its records. They are lost "
        "unless the application sends them again. Kafka Streams does; a Flink job that was restored from a "
        "checkpoint that includes them does not. Earlier commits are not affected.",
        "Each change of the epoch with its time, and whether a client, a timeout or a fence ended the "
        "transaction. They do not show the newer producer's host. `fencing_storm` reports ids whose producers "
        "fence each other again and again.",
        "Close this producer and find out how its transaction ended. After a timeout, check that the records were "
        "sent again, and raise transaction.timeout.ms. After a fence by a restart or a rebalance, the newer "
        "producer continues. If this repeats, look for two deployments with the same transactional.id (Kafka "
        "Streams: application.id).",
    ),
    ClientError(
        ("InvalidProducerEpochException", "INVALID_PRODUCER_EPOCH"),
        (
            "producer attempted to produce with an old epoch",
            "attempted an operation with an old epoch",
        ),
        "The producer's epoch is not the current one: the coordinator aborted its transaction after "
        "transaction.timeout.ms, or a newer producer has the same transactional id.",
        "The transaction is aborted: read_committed consumers never see its records.",
        "Which of the two it was, when, and the records that were aborted: `slow_transaction` reports those that a "
        "timeout ended.",
        "Abort, then send the records again in a new transaction. The producer can continue if it was a timeout; if "
        "it was fenced, the abort fails with ProducerFencedException.",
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
    ),
    ClientError(
        ("TransactionAbortableException", "TRANSACTION_ABORTABLE"),
        ("the client can abort the transaction to continue",),
        "The broker could not verify that a partition belongs to the transaction, or add it.",
        "The refused write is not in the log; what the transaction wrote before has to be aborted.",
        "The transaction and its abort. The refused write leaves no trace.",
        "Abort, and send all records of the transaction again. The producer can continue.",
    ),
    ClientError(
        ("TimeoutException", "ERR__TIMED_OUT", "ERR__TIMED_OUT_QUEUE"),
        (
            "while awaiting initproducerid",
            "while awaiting endtxn",
            "while awaiting addoffsetstotxn",
        ),
        "No answer came in time. That says nothing about what the broker did: a commit that timed out may have "
        "been carried out.",
        "The application cannot know whether the records are committed, aborted or still in an open transaction.",
        "What became of the transaction: committed, aborted or open.",
        "After commitTransaction: call commitTransaction again, which is safe, or close the producer; it cannot "
        "abort any more. After a restart, find out how the transaction ended before anything is sent again. If it "
        "lasts, look at the brokers that lead `__transaction_state` and the partitions that are written.",
    ),
    ClientError(
        ("UnknownProducerIdException", "UNKNOWN_PRODUCER_ID"),
        ("could not locate the producer metadata",),
        "The partition's leader knows nothing of this producer: all its records were removed by retention, or it "
        "was idle for longer than producer.id.expiration.ms.",
        "The batch was refused and is not in the log. What was acknowledged before is not affected.",
        "Where the log begins, and the producers that the newest snapshot still knows.",
        "In a transaction: abort it and send its records again. Clients and brokers from 2.5 on recover by "
        "themselves outside of transactions.",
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
    ),
    ClientError(
        ("UnstableOffsetCommitException", "UNSTABLE_OFFSET_COMMIT"),
        ("there are unstable offsets that need to be cleared",),
        "Offsets of the group were sent in a transaction that is still open. A consumer that starts waits for its "
        "end.",
        "Nothing is lost. The group makes no progress until the transaction is committed or aborted.",
        "The transaction and whether it hangs: `committed_offset`, class `blocked`, and `hanging_transaction`.",
        "Wait for transaction.timeout.ms. If it lasts longer, audit a copy; do not delete the group, or all its "
        "offsets are lost.",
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
        "If it was aborted, write the records again, or restore the job from a checkpoint before that "
        "transaction: what was committed since is then written twice. Then set transaction.timeout.ms longer than "
        "the job may be down, and the brokers' transaction.max.timeout.ms with it.",
    ),
    ClientError(
        ("Cannot execute transactional method because we are in an error state",),
        ("we are in an error state",),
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
    "To find out what became of a transaction, copy the log directories of all brokers (log.dirs), then run\n"
    f"* `{LAUNCHER} --input COPY`\n"
    f"* `{LAUNCHER} show TRANSACTIONAL_ID`\n"
    f"* `{LAUNCHER} show --from APPLICATION_LOG`"
)


def find_errors(text: str) -> list[ClientError]:
    """Returns the errors in a name, a line or a whole stack trace, in the order in which they appear."""
    text = strip_colours(text)
    words = [(_normalise_name(word[0]), word.start()) for word in re.finditer(r"[\w$]+", text)]
    line = " ".join(text.split()).lower()
    places: dict[ClientError, int] = {}
    for error in ERRORS:
        names = {_normalise_name(name) for name in error.names}
        # The short form is a name only when it is no ordinary word: OutOfOrderSequence, but not Timeout.
        short_names = {name.removesuffix("exception") for name in names}
        names |= short_names - {"timeout"}
        starts = [start for word, start in words if word in names]
        starts += [line.find(message) for message in error.messages if message in line]
        if starts or _normalise_name(text) in short_names:
            places[error] = min(starts, default=0)
    return sorted(places, key=lambda error: places[error])


def _normalise_name(name: str) -> str:
    """Removes case and separators, so that all spellings of a name are equal."""
    return re.sub(r"[\W_]", "", name).lower()


def render_page(error: ClientError) -> str:
    """Returns what `explain` prints for an error."""
    others = f" ({', '.join(error.names[1:])})" if error.names[1:] else ""
    parts = [f"{title}: {getattr(error, part)}" for title, part in _PARTS]
    return "\n\n".join([f"{error.names[0]}{others}", *parts])
