"""Which records were probably sent twice, and which values only come again."""

from collections import defaultdict

import pytest

from pipeline.detect.content_duplicate import find_in_partition
from pipeline.model.assumptions import Assumption
from pipeline.replay.producer.repeats import WrittenRecord, add_step_records, find_repeats
from tests.support.texts import find_numbers

A, A_BUMPED, B, C, NO_ID = (7, 0, 0), (7, 1, 0), (8, 0, 0), (9, 0, 0), (-1, -1, 0)
IN_TXN, NEXT_TXN = (7, 0, 1), (7, 1, 1)
Row = tuple[str, tuple[int, int, int], int | None]
"""Content, session and CreateTime of a record in a batch of its own."""
Findings = list[tuple[str, str, int, int | None]]


def is_first(record: WrittenRecord) -> bool:
    return record.sequence == 0


def judge(rows: list[Row], first_sequence: int = 5) -> Findings:
    """Returns label, severity, first and last offset of the findings about records at offsets 0, 1, ..."""
    written = [
        (
            content.encode(),
            WrittenRecord(offset, offset, *session, create_ms, first_sequence + offset),
        )
        for offset, (content, session, create_ms) in enumerate(rows)
    ]
    by_content: dict[bytes, list[WrittenRecord]] = defaultdict(list)
    for digest, record in add_step_records(written):
        by_content[digest].append(record)
    pairs = [pair for digest, same in by_content.items() for pair in find_repeats(digest, same)]
    return [
        (finding.label, finding.severity, finding.first_offset or 0, finding.last_offset)
        for finding in find_in_partition(0, "t", 1, pairs, is_first)
    ]


def series(
    contents: str, session: tuple[int, int, int], start_ms: int, step_ms: int = 7
) -> list[Row]:
    """Makes one record for each letter."""
    return [(content, session, start_ms + at * step_ms) for at, content in enumerate(contents)]


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        # An unneeded epoch bump (librdkafka #4953).
        ([("a", A, 5), ("a", A_BUMPED, 5)], [("resent", "major", 1, 1)]),
        ([("a", A, 5), ("a", B, 5)], [("resent", "major", 1, 1)]),
        ([("a", NO_ID, 5), ("a", NO_ID, 5)], [("resent", "minor", 1, 1)]),
        ([("a", NO_ID, 5), ("a", A, 5)], [("resent", "minor", 1, 1)]),
        ([("a", A, 1), ("a", A, 5), ("a", B, 5), ("a", C, 9)], [("resent", "major", 2, 2)]),
        (series("xabc", A, 1) + series("abcy", B, 99), [("repeated", "major", 4, 6)]),
        ([("x", A, 1), *((key, session, None) for session in (A, B) for key in "abc")], [("repeated", "major", 4, 6)]),
        (series("aabab", A, 1) + series("aabab", B, 1), [("resent", "major", at, at) for at in range(5, 10)]),
    ],
)  # fmt: skip
def test_probably_sent_twice(rows: list[Row], expected: Findings) -> None:
    assert judge(rows) == expected


def test_a_session_that_starts_from_the_beginning_is_only_mentioned() -> None:
    """A counter does so after each restart."""
    assert judge(series("1234", A, 1) + series("12345", B, 99), 0) == [("repeated", "info", 4, 7)]


NEW_EACH = [(100 + at, 0, 0) for at in range(60)]
PRICES = "aabbcddeeffcghhii"
SENSORS = [
    (value, session, 1_000 * second)
    for second, values in enumerate(["ab", "cc", "de", "fg", "hh", "ij"])
    for session, value in zip((A, B), values, strict=True)
]


@pytest.mark.parametrize(
    "rows",
    [
        [("a", A, 5)],
        # Within a session, only the application can have sent it twice.
        [("a", A, 5), ("a", A, 5)],
        [("a", A, 5), ("a", A, 9)],
        [("a", A, 5), ("a", B, 9)],
        [("a", NO_ID, 5), ("a", NO_ID, 9)],
        [(price, NEW_EACH[at], 1_000 * at) for at, price in enumerate(PRICES)],
        SENSORS,
        [("up", session, 1_000 * at) for at in range(5) for session in (A, B, C)],
        series("abc", A, 1) + series("abc", B, 99) + series("abc", C, 199),
        series("abc", A, 1) + series("cba", B, 99),
        # transaction.version 2: the next transaction, no other session
        [("a", IN_TXN, 5), ("a", NEXT_TXN, 9)],
        [("a", IN_TXN, 5), ("a", NEXT_TXN, 5)],
    ],
)
def test_values_that_come_again(rows: list[Row]) -> None:
    assert judge(rows) == []


def test_one_finding_for_each_batch() -> None:
    written = [WrittenRecord(0, 0, *A, 5), WrittenRecord(4, 4, *A_BUMPED, 5)]
    more = [WrittenRecord(0, 1, *A, 6), WrittenRecord(4, 5, *A_BUMPED, 6)]
    findings = list(
        find_in_partition(
            0, "t", 1, [*find_repeats(b"a", written), *find_repeats(b"b", more)], is_first
        )
    )
    assert [(finding.label, finding.first_offset, finding.last_offset) for finding in findings] == [
        ("resent", 4, 5)
    ]
    assert find_numbers(findings[0].title) == ["2", "4"]
    assert [place.offset for place in findings[0].places] == [0, 4]
    assert (findings[0].severity, *findings[0].assumes) == ("major", Assumption.NO_INTENDED_REPEAT)
    assert (findings[0].producer_id, findings[0].producer_epoch) == A_BUMPED[:2]


@pytest.mark.parametrize(
    ("sessions", "settings"),
    [
        ((NO_ID, NO_ID), ["enable.idempotence"]),
        ((A, A_BUMPED), ["delivery.timeout.ms"]),
        ((NO_ID, A), []),
    ],
)
def test_the_advice_depends_on_whether_the_batches_have_a_producer_id(sessions, settings):
    records = [
        WrittenRecord(offset, offset, *session, 5, 0) for offset, session in enumerate(sessions)
    ]
    (finding,) = find_in_partition(0, "t", 1, find_repeats(b"a", records), is_first)
    advice = str(finding.advice)
    assert [
        name for name in ("enable.idempotence", "delivery.timeout.ms") if name in advice
    ] == settings
