"""Exceptions are recognised in pasted text, and their pages name only detectors and classes that exist."""

import re

import pytest
from confluent_kafka import KafkaError
from kafka.errors import for_code

from pipeline.answers.errors.client_errors import ERRORS, find_errors, render_page
from pipeline.answers.paste.events import read_paste
from pipeline.gold.registry.pages import CLASSES
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ("ProducerFencedException", ["ProducerFencedException"]),
        ("\x1b[31mProducerFencedException\x1b[0m", ["ProducerFencedException"]),
        ("producer fenced", ["ProducerFencedException"]),
        ("CONCURRENT_TRANSACTIONS", ["ConcurrentTransactionsException"]),
        ("timeout", ["TimeoutException"]),
        ("InvalidTxnTimeoutException", ["InvalidTxnTimeoutException"]),
        ("the timeout of my producer", []),
        ("broker 2 is FENCED, state FATAL, TimeoutError, requestTimeout: 30", []),
        ("FENCED_LEADER_EPOCH", ["Leader has changed"]),
        ("data loss", []),
        ("Timestamp 5 of message with offset 0 is out of range.", []),
        ("Kafka data loss", []),
        ("we saw OutOfOrderSequence twice", ["OutOfOrderSequenceException"]),
        ("the job warns of possible data loss", ["Flink: possible data loss"]),
        (
            "org.apache.kafka.common.KafkaException: Cannot execute transactional method because we are in an error "
            "state\n\tat org.apache\nCaused by: org.apache.kafka.common.errors.InvalidPidMappingException: The",
            [
                "Cannot execute transactional method because we are in an error state",
                "InvalidPidMappingException",
            ],
        ),
        (
            "Unable to commit transaction (x) because its producer is already fenced. ... In both cases this most "
            "likely signals data loss",
            ["Flink: possible data loss"],
        ),
        (
            "apiId: 'OFFSET_OUT_OF_RANGE', producerFenced: false, \"unknownMemberId\":false",
            ["OffsetOutOfRangeException"],
        ),
        ("producerFenced: true", ["ProducerFencedException"]),
        (
            "The record 7 from topic-partition 'cards-0' has waited for 64 seconds to be acknowledged.",
            ["TooManyMessagesWithoutAckException"],
        ),
        ("", []),
    ],
)
def test_errors_are_found_in_what_people_paste(text: str, names: list[str]) -> None:
    assert [error.names[0] for error in find_errors(read_paste(text))] == names


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: error.names[0])
def test_a_page_names_what_exists(error: object) -> None:
    classes = {finding_class.name for classes in CLASSES.values() for finding_class in classes}
    named = set(re.findall(r"`([^`]+)`", render_page(error)))
    assert named <= {*CLASSES, *classes, TXN_TOPIC, OFFSETS_TOPIC}


def test_each_name_belongs_to_one_error() -> None:
    for error in ERRORS:
        for name in error.names:
            assert find_errors(read_paste(name)) == [error]


@pytest.mark.parametrize(
    ("code", "error"), [(code, error) for error in ERRORS for code in error.codes]
)
def test_what_the_installed_clients_print_is_known(code: int, error: object) -> None:
    printed = KafkaError(code)
    texts = [str(printed), printed.name(), printed.str(), f"RD_KAFKA_RESP_ERR_{printed.name()}"]
    if code > 0:
        texts += [str(for_code(code)()), f"kafka.errors.{for_code(code).__name__}"]
    for text in texts:
        assert find_errors(read_paste(f"send failed: {text}")) == [error], text


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (
            "TimeoutException: Expiring 3 record(s) for a-0:120001 ms has passed since batch creation",
            "Expired records",
        ),
        (
            'KafkaError{code=_TIMED_OUT,val=-185,str="2 message(s) timed out on a [0]"}',
            "Expired records",
        ),
        ("records have timed out before they were able to be produced", "Expired records"),
        (
            "TimeoutException: Timeout expired after 20000ms while awaiting InitProducerId",
            "Timeout of initTransactions",
        ),
        (
            "KafkaTimeoutError: Timeout expired while initializing transactional state in 5 ms.",
            "Timeout of initTransactions",
        ),
        ("Failed to initialize Producer ID: Local: Timed out", "Timeout of initTransactions"),
        (
            "TimeoutException: Timeout expired after 5ms while awaiting EndTxn(true)",
            "Timeout of a commit or abort",
        ),
        (
            "KafkaJSRequestTimeoutError: Request EndTxn(key: 26, version: 1) timed out",
            "Timeout of a commit or abort",
        ),
        (
            "TimeoutException: Timeout expired after 5ms while awaiting AddOffsetsToTxn",
            "Timeout of sendOffsetsToTransaction",
        ),
        (
            "TimeoutException: Topic a not present in metadata after 60000 ms.",
            "Timeout before a send",
        ),
        (
            "TimeoutException: Timeout of 5ms expired before the position for partition a-0",
            "Timeout of a consumer's position",
        ),
        (
            "The following partitions still have unstable offsets which are not cleared",
            "UnstableOffsetCommitException",
        ),
        (
            "TransactionAbortedException: Failing batch since transaction was aborted",
            "TransactionAbortedException",
        ),
        (
            "kafka server: The provided member is not known in the current generation",
            "CommitFailedException",
        ),
        (
            "KafkaJSProtocolError: The group is rebalancing, so a rejoin is needed",
            "CommitFailedException",
        ),
        ("Unknown error, how did this happen? Error code = 90", "ProducerFencedException"),
        ("KafkaJSProtocolError: Unknown error code 90", "ProducerFencedException"),
        ("got sarama.ErrInvalidProducerIDMapping", "InvalidPidMappingException"),
        (
            "an operation with an old epoch. Either there is a newer producer with the same transactionalId, "
            "type: 'INVALID_PRODUCER_EPOCH'",
            "InvalidProducerEpochException",
        ),
        (
            "TimeoutException: Cannot fetch record for offset 5 in 120000 milliseconds",
            "Reader expects a record at an offset",
        ),
    ],
)
def test_a_line_gets_one_advice(text: str, name: str) -> None:
    (error,) = find_errors(read_paste(text))
    assert error.names[0] == name
