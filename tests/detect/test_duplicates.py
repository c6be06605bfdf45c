"""A batch that overlaps earlier ones: which of its offsets are duplicates, which are new, and which are unknown."""

import pytest

from pipeline.model.finding import Finding
from tests.detect.small import Small, find_alarms, list_findings
from tests.support import builders, harness
from tests.support.builders import ABORT, COMMIT
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]

PRODUCER = {"producer_id": 1, "producer_epoch": 0}
LOGS = {
    "known": [(0, 3), (3, 3), (3, 3), (6, 1), (5, 3)],
    "all-of-it": [(0, 1), (1, 1), (2, 1), (1, 2)],
    "one-of-each": [(0, 2), (1, 2)],
    "cut": [(5, 1), (5, 3)],
    "cut-before-the-epoch": [(0, 2), (1, 2)],
    "many": [*((number, 1) for number in range(12)), (1, 12)],
    "in-order": [(0, 3), (3, 3), (6, 1), (7, 3)],
}
"""First sequence and records of each batch of a producer; `cut` ones begin at offset 100."""


@shared_fixture
def findings_of_overlaps(root):
    log = LogDir(root / "in", 1)
    for topic, batches in LOGS.items():
        start = offset = 100 if topic.startswith("cut") else 0
        rows = []
        for sequence, records in batches:
            rows.append(builders.batch(offset, records, base_sequence=sequence, **PRODUCER))
            offset += records
        log.segment(topic, 0, rows, base_offset=start)
    log.finish()
    return harness.find(root / "in")


def test_each_offset_of_an_overlap_is_a_duplicate_or_new_or_not_known(findings_of_overlaps):
    by_topic = {
        finding["topic"]: finding
        for finding in findings_of_overlaps
        if finding["class"] == "overlap"
    }
    assert {topic: find_numbers(finding["title"]) for topic, finding in by_topic.items()} == {
        "known": ["10..11", "12"],
        "all-of-it": ["3..4"],
        "one-of-each": ["2", "3"],
        "cut": ["101", "102..103"],
        "cut-before-the-epoch": ["102", "103"],
        "many": ["12..22", "23"],
    }
    # Only where the other offsets are not known to be new, the explanation ends with the start of the complete log.
    assert [
        topic
        for topic, finding in by_topic.items()
        if find_numbers(finding["explanation"])[-1] == "100"
    ] == ["cut"]
    assert {
        topic: [place["offset"] for place in finding["evidence"]]
        for topic, finding in by_topic.items()
    } == {
        "known": [3, 9, 10],
        "all-of-it": [1, 2, 3],
        "one-of-each": [0, 2],
        "cut": [100, 101],
        "cut-before-the-epoch": [100, 102],
        "many": [*range(1, 11), 12],
    }
    for finding in map(Finding.from_row, by_topic.values()):
        assert find_numbers(finding.advice.paragraphs[0].text) == find_numbers(finding.title)


@shared_fixture
def duplicates_after_abort(root):
    histories = {
        "both": ((0, 3, COMMIT), (1, 3, COMMIT)),
        "both-whole": ((0, 3, COMMIT), (0, 3, COMMIT)),
        "first-aborted": ((0, 3, ABORT), (1, 3, COMMIT)),
        "first-aborted-whole": ((1, 3, ABORT), (1, 3, COMMIT)),
        "second-aborted": ((0, 3, COMMIT), (1, 3, ABORT)),
    }
    log = LogDir(root / "in", 1)
    for topic, batches in histories.items():
        rows, offset = [], 0
        for sequence, records, kind in batches:
            rows += [
                builders.batch(
                    offset, records, base_sequence=sequence, transactional=True, **PRODUCER
                ),
                builders.marker(offset + records, kind, **PRODUCER),
            ]
            offset += records + 1
        log.segment(topic, 0, rows)
    log.finish()
    return list_findings(root, "duplicate_batch", "topic", "class")


def test_records_that_were_aborted_once_are_read_once(duplicates_after_abort):
    by_topic = dict(duplicates_after_abort)
    assert by_topic == {"both": "overlap", "both-whole": "exact"}


@shared_fixture
def alarms_after_restart(root, is_repeated):
    logs = Small()
    for restart in range(4):
        for sequence in range(3 + restart):
            logs.write(10_000 * restart + sequence, base_sequence=sequence)
        logs.mark(10_000 * restart + 100)
    if is_repeated:
        logs.write(30_005, base_sequence=5)
    logs.write_one_broker(root)
    return find_alarms(root)


@pytest.mark.parametrize("is_repeated", [False, True])
def test_a_restart_from_sequence_0_is_no_duplicate(alarms_after_restart, is_repeated):
    """KAFKA-7190: an old broker forgets a producer after DeleteRecords, although the file still holds its batches."""
    assert alarms_after_restart == ({"duplicate_batch/exact"} if is_repeated else set())
