"""Reads pasted tables of kafka-transactions.sh and kafka-consumer-groups.sh, and says what each row shows alone."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.model.installation import get_launcher
from pipeline.model.text import format_span
from pipeline.report.words import COMMAND, Line, mention_rest
from schemas.codes import OFFSETS_TOPIC, TWO_PHASE_TIMEOUT_MS

Cells = Mapping[str, str]
"""The values of a row by the names of `_COLUMNS`. Empty cells are left out."""
MAX_ROWS = 10
_LATE_MS = 60_000
"""A coordinator looks for timeouts every 10 seconds by default, and markers take less."""
_COLUMNS = {
    "Topic": "topic", "TOPIC": "topic", "Partition": "partition", "PARTITION": "partition",
    "StartOffset": "offset", "CurrentTransactionStartOffset": "offset", "ProducerId": "producerId",
    "TransactionalId": "transactionalId", "GROUP": "groupId", "TopicPartitions": "partitions",
    "ProducerEpoch": "epoch", "CoordinatorId": "coordinator", "Coordinator": "coordinator",
    "TransactionState": "state", "TransactionTimeoutMs": "timeout_ms", "TransactionDurationMs": "duration_ms",
    "Duration(min)": "idle_min", "CURRENT-OFFSET": "committed", "LOG-END-OFFSET": "end", "LAG": "lag",
}  # fmt: skip
_NAMES = ("topic", "transactionalId", "groupId", "partitions")
_STATE = re.compile(
    r"Empty|Ongoing|(Prepare|Complete)(Commit|Abort)|PrepareEpochFence|Dead|Unknown"
)
_NUMBER = re.compile(r"-?\d{1,18}", re.ASCII)
_WITHOUT_HEADINGS = (
    ("coordinator", "transactionalId", "producerId", "epoch", "state", "timeout_ms", "", "duration_ms", "partitions"),
    ("transactionalId", "coordinator", "producerId", "state"),
)  # fmt: skip
"""Rows of `describe` and `list`, which their state identifies."""
_SERVER = "--bootstrap-server <host:port>"


class _Reading(NamedTuple):
    urgency: int
    text: str
    command: str = ""


def split_tables(text: str) -> Iterator[str | Cells]:
    """Yields the cells of each row of a table, and other lines as they are. An empty table gives one empty row."""
    columns: list[str] = []
    has_rows = False
    for line in text.splitlines():
        bare = line.strip("> |\t")
        words = bare.replace("|", " ").split()
        if len(_COLUMNS.keys() & words) > 1 and all(
            re.fullmatch(r"[A-Z][\w()-]+", word) for word in words
        ):
            columns = [_COLUMNS.get(word, "") for word in words]
            continue
        cells = [cell.strip() for cell in re.split(r"[\t|]", bare)]
        row = _read_row(columns, words) or _read_row(columns, cells)
        for guess in _WITHOUT_HEADINGS:
            if not row and "state" in (guessed := _read_row(guess, words)):
                row = guessed
        if not row and any(map(str.isalnum, line)) and len(words) != len(columns):
            columns = []
        has_rows = has_rows or bool(row)
        yield row or line
    if columns and not has_rows:
        yield {}


def _read_row(columns: Sequence[str], cells: Sequence[str]) -> Cells:
    if not 1 < len(cells) <= len(columns):
        return {}
    row = {
        name: cell for name, cell in zip(columns, cells) if name and cell not in ("", "-", "None")
    }
    fits = [
        (_STATE if name == "state" else _NUMBER).fullmatch(cell)
        for name, cell in row.items()
        if name not in _NAMES
    ]
    if not fits or not all(fits):
        return {}
    return row | {"state": "Empty"} if ("offset", "None") in zip(columns, cells) else row


def describe_rows(rows: Sequence[Cells]) -> list[Line]:
    """Describes the rows, the most urgent first, and ends with the commands that lead further."""
    if not rows:
        return []
    readings = sorted(map(_describe_row, rows), key=lambda reading: -reading.urgency)
    texts = [reading.text for reading in readings[:MAX_ROWS]]
    commands = [readings[0].command, f"{get_launcher()} blocked {_SERVER}"]
    return [
        *(Line("Table", text) for text in texts + mention_rest(len(rows) - MAX_ROWS, "the text")),
        *(Line(COMMAND, command) for command in commands if command),
    ]


def _describe_row(row: Cells) -> _Reading:
    if not row:
        return _Reading(
            0,
            "The table has no rows. That does not rule out a hanging transaction: "
            "tools leave out what their filters or your rights hide.",
        )
    if "state" in row:
        return _describe_state(row)
    place = (
        f"{row['topic']}-{row['partition']}"
        if {"topic", "partition"} <= row.keys()
        else "the partition"
    )
    if row.keys() & {"groupId", "committed", "lag"}:
        return _describe_lag(row, place)
    if "offset" not in row:
        return _Reading(
            0,
            f"The row of {_name_writer(row)} has no state and no start offset. Paste all columns.",
        )
    idle = (
        f" The time of its last record was {row['idle_min']} min old." if "idle_min" in row else ""
    )
    return _Reading(
        2,
        f"A transaction of {_name_writer(row)} was open in {place} from offset {row['offset']}; read_committed "
        f"consumers cannot pass it.{idle} The row does not prove that it hangs. Do not abort it while a "
        "coordinator holds it.",
        f"kafka-transactions.sh {_SERVER} list",
    )


def _name_writer(row: Cells) -> str:
    return row.get("transactionalId") or f"producer {row.get('producerId', '(unnamed)')}"


def _describe_state(row: Cells) -> _Reading:
    name, state = _name_writer(row), row["state"]
    if state == "Empty":
        return _Reading(0, f"The row of {name} shows no open transaction.")
    if state.startswith("Complete"):
        outcome = "committed" if state == "CompleteCommit" else "aborted"
        return _Reading(
            0,
            f"The last transaction of {name} was {outcome} ({state}). The row does not show whether a partition "
            "still holds a hanging one.",
        )
    if state in ("Dead", "Unknown"):
        return _Reading(0, f"The state of {name} is {state}, which shows no outcome.")
    duration_ms, timeout_ms = int(row.get("duration_ms", -1)), int(row.get("timeout_ms", -1))
    has_deadline = duration_ms >= 0 and 0 <= timeout_ms < TWO_PHASE_TIMEOUT_MS
    is_late = has_deadline and duration_ms > timeout_ms + _LATE_MS
    coordinator = f"coordinator {row['coordinator']}" if "coordinator" in row else "its coordinator"
    partitions = row.get("partitions", "its partitions").replace(",", ", ")
    text = f"A transaction of {name} was in state {state}"
    text += f", {format_span(duration_ms)} after it began. " if duration_ms >= 0 else ". "
    if state != "Ongoing":
        text += (
            "It is decided, and stuck: no timeout ends it. "
            if is_late
            else "It is decided. It is stuck only if it stays so for a minute. "
        )
        text += "Do not abort it: "
        text += (
            "that would tear a commit. "
            if state == "PrepareCommit"
            else "the coordinator has to complete it. "
        )
        text += f"Look at the log of {coordinator}, which sends the markers, and at the leaders of {partitions}."
    elif is_late:
        text += (
            f"That is past its timeout of {format_span(timeout_ms)}, so {coordinator} should have aborted it. Look "
            "at that broker's log and clock. Do not abort single partitions: the producer could still commit."
        )
    else:
        text += f"It is open, and read_committed consumers of {partitions} wait for it. Do not abort it by hand: "
        if timeout_ms == TWO_PHASE_TIMEOUT_MS:
            text += "it is a two-phase commit, and another system ends it."
        elif has_deadline:
            left = format_span(max(timeout_ms - duration_ms, 0))
            text += f"it is legal, and {coordinator} ends it at its timeout of {format_span(timeout_ms)} ({left} left)."
        else:
            text += "the row does not show that it has passed its timeout."
    if OFFSETS_TOPIC in partitions:
        text += " A group with offsets in it cannot fetch them until it ends."
    action = (
        f"describe --transactional-id={shlex.quote(name)}" if "transactionalId" in row else "list"
    )
    return _Reading(3 if is_late else 1, text, f"kafka-transactions.sh {_SERVER} {action}")


def _describe_lag(row: Cells, place: str) -> _Reading:
    group = f"Group {row['groupId']}" if "groupId" in row else "The group"
    if "lag" not in row and not {"committed", "end"} <= row.keys():
        return _Reading(
            1, f"{group}: the row of {place} lacks the committed offset or the log's end."
        )
    lag = int(row["lag"]) if "lag" in row else int(row["end"]) - int(row["committed"])
    text = f"{group} had a lag of {lag:,} in {place}"
    text += f", at offset {row['committed']}." if "committed" in row else "."
    if lag == 0:
        return _Reading(0, text)
    if lag < 0:
        return _Reading(2, f"{text} If that stays, the log was truncated or the offset is wrong.")
    if lag == 1:
        return _Reading(
            1,
            f"{text} With transactions that is usually the last marker, which no consumer receives.",
        )
    return _Reading(
        2,
        f"{text} Lag counts markers and aborted records too. If the offset does not move, an open transaction "
        "may hold the last stable offset there.",
    )
