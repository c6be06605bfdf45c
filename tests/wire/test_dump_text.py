"""Dump texts of all versions, as people paste them into tickets."""

import random
import re
from collections import Counter
from pathlib import Path

import pytest

from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.wire.dump_text.keyed import parse_group_entry
from pipeline.wire.dump_text.reader import is_dump
from pipeline.wire.dump_text.section import Section
from pipeline.wire.errors import WireError
from tests.bronze.inputs.reading import DUMPS
from tests.support.counts import choose_count
from tests.support.dump_sections import parse

# name, batches, records of internal topics, producers of snapshots, lines that gave no row
TICKETS = [
    ("01-commit", 2, 0, 0, {'not_understood': 2}),
    ("02-close-without-commit", 2, 0, 0, {'not_understood': 2}),
    ("03-open-transaction", 1, 0, 0, {'not_understood': 2}),
    ("04-abort-marker-without-data", 1, 0, 0, {'not_understood': 2}),
    ("05-open-after-abort", 2, 0, 0, {'not_understood': 2}),
    ("06-timeout-abort-epoch-bump", 3, 0, 0, {'not_understood': 2}),
    ("07-three-txns-pid-change", 5, 0, 0, {'not_understood': 2}),
    ("08-txnstate-abort-data", 2, 0, 0, {'not_understood': 2}),
    ("09-txnstate-abort-state", 4, 4, 0, {'not_understood': 2}),
    ("10-txnstate-commit-before", 1, 0, 0, {'not_understood': 2}),
    ("11-txnstate-commit-after", 2, 0, 0, {'not_understood': 2}),
    ("12-txnstate-commit-state", 4, 4, 0, {'not_understood': 2}),
    ("13-numbered-and-edited", 9, 6, 0, {'edited': 7, 'elided': 2, 'not_understood': 5}),
    ("14-canary-v27-keysize", 4, 0, 0, {'bad_record': 1, 'elided': 4, 'not_understood': 2}),
    ("15-rpw-output-topic", 2, 0, 0, {'not_understood': 2}),
    ("16-rpw-consumer-offsets-json", 2, 1, 0, {'elided': 2, 'not_understood': 2}),
    ("17-rpw-txnstate", 5, 5, 0, {'not_understood': 2}),
    ("18-hanging-consumer-offsets-27", 0, 0, 0, {'not_understood': 20, 'other_tool': 1}),
    ("19-rpw-2022-offsets-text", 2, 3, 0, {'elided': 2, 'not_understood': 2}),
    ("20-rpw-2024-offsets-json", 2, 3, 0, {'elided': 2, 'not_understood': 2}),
    ("22-snapshot-kafka2", 0, 0, 3, {'not_understood': 2}),
    ("23-snapshot-kafka3", 0, 0, 3, {'not_understood': 2}),
    ("24-real-hanging-894436", 0, 0, 0, {'not_understood': 2, 'other_tool': 11}),
    ("26-aborted", 2, 0, 0, {'not_understood': 2}),
    ("27-open-txn-171100", 0, 0, 0, {'not_understood': 8, 'other_tool': 1}),
    ("28-offset-demo", 7, 5, 0, {'not_understood': 6}),
    ("29-timeouts-states", 7, 7, 0, {'bad_record': 1, 'not_understood': 6}),
    ("30-librdkafka-3020-lz4-interleaved-zombie", 24, 0, 0, {'not_understood': 1}),
    ("39-describe-producers-43", 0, 0, 0, {'not_understood': 3, 'other_tool': 1}),
    ("40-cp75-snapshot-and-timeindex", 0, 0, 1, {'not_understood': 2}),
    ("41-console-offsets-formatter-010-to-20", 8, 8, 0, {'not_understood': 2}),
    ("43-magic0-magic1-dumps", 4, 0, 0, {'edited': 1, 'not_understood': 2}),
    ("44-kafka-utils-isvalid-false", 0, 0, 0, {'crc': 1, 'not_understood': 2}),
    ("45-transactional-foo-30", 6, 0, 0, {'not_understood': 2}),
    ("46-transaction-state-4-30", 7, 7, 0, {'not_understood': 2}),
    ("49-mixed-case-edited", 0, 0, 0, {'bad_record': 6, 'not_understood': 2}),
]  # fmt: skip


def read_sections(name: str) -> list[Section]:
    return list(parse((DUMPS / f"{name}.txt").read_bytes()))


@pytest.mark.parametrize(("name", "batches", "entries", "snapshots", "not_read"), TICKETS)
def test_tickets(
    name: str, batches: int, entries: int, snapshots: int, not_read: dict[str, int]
) -> None:
    parsed = read_sections(name)
    assert sum(len(section.batches) for section in parsed) == batches
    assert sum(len(section.entries) for section in parsed) == entries
    assert sum(len(section.snapshots) for section in parsed) == snapshots
    assert Counter(row.reason for section in parsed for row in section.not_read) == not_read
    assert is_dump((DUMPS / f"{name}.txt").read_bytes())
    lines = (DUMPS / f"{name}.txt").read_bytes().split(b"\n")
    for row in (row for section in parsed for row in section.not_read):
        assert row.size_bytes == len(lines[row.line - 1])


def test_every_ticket_is_named_here() -> None:
    assert {path.stem for path in DUMPS.glob("*.txt")} == {ticket[0] for ticket in TICKETS}


@pytest.mark.parametrize(
    ("name", "reason", "line"),
    [
        pytest.param("13-numbered-and-edited", "edited", 19, id="a record is newer than its batch"),
        pytest.param("13-numbered-and-edited", "edited", 20, id="wrong size of a key"),
        pytest.param("49-mixed-case-edited", "bad_record", 12, id="more records than offsets"),
    ],
)
def test_edited_values_are_reported(name: str, reason: str, line: int) -> None:
    rows = [row for section in read_sections(name) for row in section.not_read]
    assert (reason, line) in {(row.reason, row.line) for row in rows}


BATCH = (
    "baseOffset: {base} lastOffset: {base} count: 1 baseSequence: {base} lastSequence: {base} "
    "producerId: 1 producerEpoch: 0 partitionLeaderEpoch: 0 isTransactional: true isControl: false "
    "deleteHorizonMs: OptionalLong.empty position: {position} CreateTime: 1000 size: {size} "
    "magic: 2 compresscodec: none crc: 1 isvalid: true"
)
RECORD = (
    "| offset: {base} CreateTime: 1000 keySize: -1 valueSize: {size} sequence: {base} "
    "headerKeys: [] payload: {payload}"
)


def build_dump(payload: str, size: int | None = None) -> str:
    size = len(payload.encode()) if size is None else size
    rows = [
        "Dumping /data/t-0/00000000000000000000.log",
        BATCH.format(base=0, position=0, size=100),
        RECORD.format(base=0, size=size, payload=payload),
        BATCH.format(base=1, position=100, size=90),
        RECORD.format(base=1, size=2, payload="ok"),
    ]
    return "\n".join(rows) + "\n"


INSIDE = BATCH.format(base=7, position=50, size=20).replace("producerId: 1", "producerId: 666")


@pytest.mark.parametrize(
    "payload",
    [
        f"a\n{INSIDE}\nb",
        f"{INSIDE}\n{INSIDE}",
        "\n\n\n",
        f"Dumping /data/x-0/00000000000000000000.log\n{INSIDE}",
        "payload: x key: y headerKeys: [] offset: 5",
        "] payload: x",
    ],
)
def test_a_payload_that_looks_like_a_dump_is_payload(payload: str) -> None:
    (section,) = parse(build_dump(payload).encode())
    assert [batch.base_offset for batch in section.batches] == [0, 1]
    assert {batch.producer_id for batch in section.batches} == {1}
    assert not section.not_read


def test_a_payload_with_a_wrong_size_is_recognised_by_positions() -> None:
    (section,) = parse(build_dump(f"\ufffd\n{INSIDE}\nz", size=30).encode())
    assert {batch.producer_id for batch in section.batches} == {1}
    assert {row.reason for row in section.not_read} == {"bad_record", "edited", "not_understood"}


def test_a_text_that_is_cut_anywhere_never_raises() -> None:
    text = (DUMPS / "17-rpw-txnstate.txt").read_bytes()
    for count in range(0, 2000, 7):
        assert all(section.end <= len(text) for section in parse(text[count:]))
        for section in parse(text[: len(text) - count]):
            assert all(row.detail for row in section.not_read)


def test_prompts_and_several_dumps_in_one_text() -> None:
    text = "$ kafka-dump-log.sh --files /data/t-0/0.log\n" + build_dump("x")
    text += "$ ls\nuser@host:~$ kafka-dump-log.sh --files u\n" + build_dump("y").replace(
        "t-0", "u-3"
    )
    parsed = list(parse(text.encode()))
    assert [section.topic for section in parsed if section.kind] == ["t", "u"]
    assert not [row for section in parsed for row in section.not_read]


VALUES = (
    b"-1",
    b"9223372036854775807",
    b"99999999999999999999",
    b"2147483648",
    b"",
    b"NaN",
    b"\xd9\xa1",
)


@pytest.mark.slow
@pytest.mark.parametrize("ticket", [ticket[0] for ticket in TICKETS])
def test_changed_numbers_and_bytes_never_raise(tmp_path: Path, ticket: str) -> None:
    rng = random.Random(ticket)
    text = (DUMPS / f"{ticket}.txt").read_bytes()
    numbers = list(re.finditer(rb"-?\d+", text))
    for _ in range(choose_count(usual=15, large=60)):
        match = rng.choice(numbers)
        changed = text[: match.start()] + rng.choice(VALUES) + text[match.end() :]
        cut = rng.randrange(len(changed))
        changed = rng.choice(
            (changed, changed[:cut], changed[:cut] + b"\x00\xff\n" + changed[cut:])
        )
        (tmp_path / "ticket.txt").write_bytes(changed)
        for task in list_tasks(build_plan([str(tmp_path)])):
            for rows in read_task(task):
                rows.validate()


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (" key: offset_commit::group=g,partition=my-topic-1 payload: offset=5", ("g", "my-topic", 1, 5)),
        (" key: offset_commit::group=,partition=t-1 payload: offset=5", ("", "t", 1, 5)),
        (" key: offset::g:t:1 payload: offset=5", ("g", "t", 1, 5)),
        (" key: offset:::t:1 payload: offset=5", ("", "t", 1, 5)),
    ],
)  # fmt: skip
def test_both_notations_of_a_commit_allow_an_empty_group(
    line: str, expected: tuple[str, str, int, int]
) -> None:
    entry = parse_group_entry(line)
    assert (entry.group_id, entry.topic, entry.partition, entry.offset) == expected


@pytest.mark.parametrize("key", ["offset_commit::group=g,partition=-0", "offset::g::0"])
def test_a_commit_without_a_topic_is_no_record(key: str) -> None:
    with pytest.raises(WireError, match="topic"):
        parse_group_entry(f" key: {key} payload: offset=1")


JSON_STATE = (
    '{"key":{"version":0,"data":{"transactionalId":"id"}},"value":{"version":0,"data":{"producerId":1,'
    '"producerEpoch":0,"transactionTimeoutMs":5,"transactionStatus":1,"transactionLastUpdateTimestampMs":6,'
    '"transactionPartitions":[{"topic":"t","partitionIds":[7]}]}}}'
)


@pytest.mark.parametrize(
    ("original", "edited", "reasons"),
    [
        ('Status":1', 'Status":99', []),  # The replay reports this state.
        ('Epoch":0', 'Epoch":null', ["bad_record"]),
        ('Epoch":0', 'Epoch":true', ["bad_record"]),
        ('"id"', "null", ["bad_record"]),
        ('"id"', r'"\ud800"', ["bad_record"]),
        ("[7]", "[1e999]", ["bad_record"]),
    ],
)
def test_edited_json_is_a_record_or_an_unread_line(original, edited, reasons) -> None:
    (section,) = parse(JSON_STATE.replace(original, edited).encode())
    assert [row.reason for row in section.not_read] == reasons
    assert len(section.entries) == 1 - len(reasons)


def test_many_harmless_lines_do_not_hide_a_later_flaw(monkeypatch) -> None:
    monkeypatch.setattr("pipeline.wire.dump_text.section.MAX_NOT_READ", 3)
    wrong_checksum = INSIDE.replace("isvalid: true", "isvalid: false")
    (section,) = parse((build_dump("x") + "a note\n" * 9 + f"...\n{wrong_checksum}").encode())
    assert [row.reason for row in section.not_read] == [*["not_understood"] * 3, "elided", "crc"]
