"""A dump whose end was cut off is reported. One that only lacks its last line feed is not."""

from pathlib import Path

import pytest

from pipeline.bronze.inputs.inventory import TextKind
from pipeline.bronze.inputs.text_flaws import WRAPPED
from pipeline.wire.dump_text.section import NOT_UNDERSTOOD
from tests.bronze.inputs.reading import DUMPS, plan_inputs, read_input
from tests.support.dump_sections import parse


def read_dump(name: str) -> bytes:
    rows = (DUMPS / f"{name}.txt").read_bytes().rstrip(b"\n").split(b"\n")
    return b"\n".join(row for row in rows if not row.startswith(b"#"))


def list_doubts(text: bytes) -> list[str]:
    return [
        row.reason
        for section in parse(text)
        for row in section.not_read
        if row.reason != NOT_UNDERSTOOD
    ]


@pytest.mark.parametrize(
    "name",
    [
        "01-commit",
        "05-open-after-abort",
        "06-timeout-abort-epoch-bump",
        "09-txnstate-abort-state",
        "15-rpw-output-topic",
        "26-aborted",
        "30-librdkafka-3020-lz4-interleaved-zombie",
        "45-transactional-foo-30",
        "46-transaction-state-4-30",
    ],
)
def test_cut_in_the_last_record(name: str) -> None:
    text = read_dump(name)
    assert not list_doubts(text), "it lacks its line feed only"
    assert not list_doubts(text + b"\r\n")
    last = text.rfind(b"\n")
    assert list_doubts(text[:last]), "the last record is missing"
    numbers = len(text) - len(text.rstrip(b"0123456789"))
    for end in range(last + len("\n| o"), len(text) - numbers):
        assert list_doubts(text[:end]), text[last:end]
    if b" payload: " in text[last:] and b"transactionalId" not in text[last:]:
        assert list_doubts(text[:-1]) == ["bad_record"]


@pytest.mark.parametrize("name", ["22-snapshot-kafka2", "23-snapshot-kafka3"])
def test_cut_in_a_snapshot(name: str) -> None:
    text = read_dump(name)
    assert not list_doubts(text)
    assert list_doubts(text[: text.rfind(b"currentTxn")])
    assert list_doubts(text[: text.rfind(b"lastOffset")])
    assert list_doubts(text[: text.find(b"Some(") + len("Some(93")])


@pytest.mark.parametrize("end", [0, 60])
def test_a_cut_ticket(tmp_path: Path, end: int) -> None:
    text = read_dump("01-commit")
    rows = text[: len(text) - end].split(b"\n")
    (tmp_path / "ticket.txt").write_bytes(b"\n".join(b"> " + row for row in rows))
    details = [file.detail for file in plan_inputs(tmp_path).unread]
    assert ["(line 10)" in detail for detail in details] == ([True] if end else [])
    assert len(read_input(tmp_path)["unreadable"]) == len(details)


def test_a_terminal_that_drops_bytes_is_no_cut() -> None:
    """A terminal drops the zeros that serializers write first. Then all payloads are short, not only the last."""
    text = read_dump("05-open-after-abort")
    short = text.replace(b" valueSize: 9 ", b" valueSize: 14 ")
    assert not list_doubts(short)


def test_a_quoted_payload_of_several_lines() -> None:
    rows = read_dump("05-open-after-abort").replace(b"708795996", b"7087\n5996").split(b"\n")
    assert not list_doubts(b"\n".join(b"> " + row for row in rows))
    assert list_doubts(b"\n".join(b"> " + row for row in rows[:-1]))


def test_a_shallow_dump_has_no_records_to_miss() -> None:
    rows = read_dump("01-commit").split(b"\n")
    assert not list_doubts(b"\n".join(row for row in rows if not row.startswith(b"|")))


@pytest.mark.parametrize("width", [80, 120, 200])
@pytest.mark.parametrize("prefix", ["", "> "])
def test_wrapped_lines_are_reported_as_wrapped(tmp_path: Path, width: int, prefix: str) -> None:
    rows = read_dump("07-three-txns-pid-change").decode().split("\n")
    folded = [row[at : at + width] for row in rows for at in range(0, len(row), width)]
    (tmp_path / "ticket.txt").write_text("\n".join(prefix + row for row in folded), "utf-8")
    (unread,) = plan_inputs(tmp_path).unread
    assert WRAPPED in unread.detail
    cut = "\n".join(
        [*(prefix + row for row in rows[:-1]), prefix + rows[-1][:60], "What is wrong?"]
    )
    (tmp_path / "ticket.txt").write_text(cut, "utf-8")
    (unread,) = plan_inputs(tmp_path).unread
    assert unread.text_kind is TextKind.FLAWED_DUMP, "cut, not wrapped"


@pytest.mark.parametrize("blanks", [b" ", b" \t  \r"])
def test_blanks_at_the_ends_of_lines_change_no_entry(blanks: bytes) -> None:
    texts = {file.stem: read_dump(file.stem) for file in DUMPS.glob("*.txt")}
    decoded = {
        name: text for name, text in texts.items() if any(part.entries for part in parse(text))
    }
    assert "46-transaction-state-4-30" in decoded
    for name, text in decoded.items():
        padded = text.replace(b"\n", blanks + b"\n") + blanks
        assert [part.entries for part in parse(padded)] == [part.entries for part in parse(text)], (
            name
        )
        assert list_doubts(padded) == list_doubts(text), name
