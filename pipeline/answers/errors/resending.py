"""Decides whether the records of an error must be sent again. No entry of the catalogue gives that advice itself."""

from enum import Enum


class WriteOutcome(Enum):
    """Whether the records that an error is about were written. Aborted records count as not written.

    Clients retry by themselves, and report only the result of the last attempt. So a broker's refusal is UNKNOWN,
    unless the broker would have refused the first attempt for the same reason.
    """

    YES = "yes"
    NO = "no"
    UNKNOWN = "unknown"
    NOT_A_WRITE = "not_a_write"
    """The error is about reading, a group, offsets or a setting."""


class Sender(Enum):
    """Who sends the records that an error is about."""

    ANY_PRODUCER = "any_producer"
    TRANSACTIONAL_PRODUCER = "transactional_producer"
    FRAMEWORK = "framework"
    """Kafka Streams, Connect or Spark, which repeat unfinished work."""
    FLINK_COMMITTER = "flink_committer"
    """It commits after the checkpoint, so Flink does not repeat the work of a transaction that was aborted."""


ALREADY_WRITTEN = "Do not send these records again, because that would write them twice."
LEAVE_TO_FRAMEWORK = (
    "Do not send records again by hand. When the task or query runs again, it repeats the work since its last "
    "stored offsets."
)
WAIT_FOR_RESULT = (
    "Send nothing while the client still retries. Continue only if a send or a transaction has failed, and "
    "neither the application nor its framework repeats it."
)
ABORT_FAILED_SEND = (
    "If a send in a transaction failed, abort the transaction. After a fatal error, create a new producer and call "
    "initTransactions instead."
)
CHECK_OUTCOME = (
    "Find out how the transaction ended. If it was committed, send nothing again. If it is still open, wait "
    "until it ends. The last transaction of an id may be another one, because a transaction that never reached a "
    "broker is not in Kafka's logs. If you cannot tell, look for the records with a read_committed consumer."
)
REPEAT_ABORTED = (
    "Repeat the work of an aborted transaction, unless another instance has taken it over. If its input "
    "came from Kafka, seek back to the committed offsets, and do not also resend its output. Otherwise, send all "
    "its records again in a new transaction."
)
REPEAT_CHECKPOINTED = (
    "Only if the transaction was aborted, write its records again. You can also restore the job from an earlier "
    "checkpoint, but then everything that was committed since is written twice."
)
SEND_AGAIN = "Without a transaction, remove the cause, and then send the failed records again."
SEND_ONLY_MISSING = (
    "Without a transaction, look for the failed records in the topic, and send only those that are missing. "
    "Sending all of them can write duplicates, even with enable.idempotence=true."
)


def list_resend_steps(written: WriteOutcome, sender: Sender) -> list[str]:
    """Returns the steps that get each record into the log once."""
    if written is WriteOutcome.NOT_A_WRITE:
        return []
    if written is WriteOutcome.YES:
        return [ALREADY_WRITTEN]
    if sender is Sender.FRAMEWORK:
        return [LEAVE_TO_FRAMEWORK]
    check = [CHECK_OUTCOME] if written is WriteOutcome.UNKNOWN else []
    if sender is Sender.FLINK_COMMITTER:
        return [*check, REPEAT_CHECKPOINTED]
    if sender is Sender.TRANSACTIONAL_PRODUCER:
        return [WAIT_FOR_RESULT, *check, REPEAT_ABORTED]
    without_transaction = SEND_ONLY_MISSING if written is WriteOutcome.UNKNOWN else SEND_AGAIN
    return [WAIT_FOR_RESULT, without_transaction, ABORT_FAILED_SEND, *check, REPEAT_ABORTED]
