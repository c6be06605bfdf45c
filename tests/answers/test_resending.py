"""The advice to send records again follows from whether they were written, and from nothing else."""

import re

import pytest

from pipeline.answers.errors import resending
from pipeline.answers.errors.client_errors import ERRORS, find_errors, render_page
from pipeline.answers.errors.resending import Sender, WriteOutcome, list_resend_steps
from pipeline.answers.paste.events import read_paste

LINES = {
    'KafkaError{code=_PURGE_INFLIGHT,val=-151,str="Local: Purged in flight"}': WriteOutcome.UNKNOWN,
    "Local: Purged in queue": WriteOutcome.UNKNOWN,
    "Transaction Request was aborted after exhausting retries.": WriteOutcome.UNKNOWN,
    "OUT_OF_ORDER_SEQUENCE_NUMBER": WriteOutcome.UNKNOWN,
    "UNKNOWN_PRODUCER_ID": WriteOutcome.UNKNOWN,
    "NOT_ENOUGH_REPLICAS": WriteOutcome.UNKNOWN,
    "NOT_LEADER_OR_FOLLOWER": WriteOutcome.UNKNOWN,
    "PRODUCER_FENCED": WriteOutcome.UNKNOWN,
    "DUPLICATE_SEQUENCE_NUMBER": WriteOutcome.YES,
    "Transaction commit succeeded on the broker but the transaction had already failed": WriteOutcome.YES,
    "No transaction is in process": WriteOutcome.NO,
    "Failing batch since transaction was aborted": WriteOutcome.NO,
    "Completed rollback of ongoing transaction for transactionalId a": WriteOutcome.NO,
    "TimeoutException: Topic a not present in metadata after 5 ms.": WriteOutcome.NO,
    "org.apache.kafka.common.errors.RecordTooLargeException": WriteOutcome.NO,
    "INVALID_RECORD": WriteOutcome.NO,
    "Invalid sequence number -7 in record batch with producerId 8": WriteOutcome.NO,
    "RecordTooLargeError: a-0=5 whose size is larger than the fetch size 9": WriteOutcome.NOT_A_WRITE,
    "sarama.ErrMessageTooLarge": WriteOutcome.NOT_A_WRITE,
    "MSG_SIZE_TOO_LARGE: Message at offset 5 might be too large to fetch": WriteOutcome.NOT_A_WRITE,
}


@pytest.mark.parametrize(("line", "written"), LINES.items())
def test_a_line_says_whether_its_records_were_written(line, written):
    assert [error.written for error in find_errors(read_paste(line))] == [written]


def test_each_certain_entry_has_a_line_above():
    certain = {error for error in ERRORS if error.written in (WriteOutcome.YES, WriteOutcome.NO)}
    assert certain <= {error for line in LINES for error in find_errors(read_paste(line))}


@pytest.mark.parametrize("sender", Sender)
def test_records_that_may_be_written_are_not_sent_without_a_check(sender):
    assert list_resend_steps(WriteOutcome.YES, sender) == [resending.ALREADY_WRITTEN]
    assert list_resend_steps(WriteOutcome.NOT_A_WRITE, sender) == []
    steps = list_resend_steps(WriteOutcome.UNKNOWN, sender)
    assert resending.SEND_AGAIN not in steps
    for repeat in {resending.REPEAT_ABORTED, resending.REPEAT_CHECKPOINTED}.intersection(steps):
        assert steps.index(resending.CHECK_OUTCOME) < steps.index(repeat)


@pytest.mark.parametrize(
    ("name", "written", "step"),
    [
        ("_PURGE_INFLIGHT", "unknown", resending.SEND_ONLY_MISSING),
        ("RecordTooLargeException", "no", resending.SEND_AGAIN),
        ("TransactionAbortedException", "no", resending.REPEAT_ABORTED),
        ("TaskMigratedException", "unknown", resending.LEAVE_TO_FRAMEWORK),
        ("Flink: possible data loss", "unknown", resending.REPEAT_CHECKPOINTED),
    ],
)
def test_a_page_has_the_value_and_its_step(name, written, step):
    page = render_page(*find_errors(read_paste(name)))
    assert f"Records written: {written}\n" in page
    assert step in page


def test_no_entry_advises_on_sending_again_itself():
    advice = re.compile(r"(?i)\bresend|\b(send|write|produce) [^.]*\bagain|repeat (its|the) work")
    for error in ERRORS:
        for text in (*error.steps, *(cause.remedy for cause in error.causes)):
            assert not advice.search(text), error.names[0]
