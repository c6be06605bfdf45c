"""Exceptions are recognised in pasted text, and their pages name only detectors and classes that exist."""

from __future__ import annotations

import re

import pytest

from pipeline.detector_pages import CLASSES
from pipeline.report.client_errors import ERRORS, find_errors, render_page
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
        ("_FENCED", []),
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
        ("", []),
    ],
)
def test_errors_are_found_in_what_people_paste(text: str, names: list[str]) -> None:
    assert [error.names[0] for error in find_errors(text)] == names


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: error.names[0])
def test_a_page_names_what_exists(error: object) -> None:
    classes = {finding_class.name for classes in CLASSES.values() for finding_class in classes}
    named = set(re.findall(r"`([^`]+)`", render_page(error)))
    assert named <= {*CLASSES, *classes, TXN_TOPIC, OFFSETS_TOPIC}


def test_each_message_belongs_to_one_error() -> None:
    for error in ERRORS:
        for message in error.messages:
            assert message == message.lower()
            assert find_errors(message) == [error]
