"""Reads pasted tables of kafka-transactions.sh and kafka-consumer-groups.sh, and says what each row shows alone."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.answers.answer import Cause, Explanation, Fact, Part, weigh
from pipeline.answers.consumers.offset_causes import (
    BEYOND_END_CAUSES,
    LARGE_LAG_CAUSES,
    SMALL_LAG_CAUSES,
    Commit,
    Lag,
)
from pipeline.model.advice import ANY_CLUSTER, Step
from pipeline.model.escaping import quote_words
from pipeline.model.installation import get_launcher
from pipeline.model.text import format_span
from pipeline.report.words import mention_rest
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
_HEADING = re.compile(r"[\w()>|\s-]+")
_NUMBER = re.compile(r"-?\d{1,18}", re.ASCII)
_WITHOUT_HEADINGS = (
    ("coordinator", "transactionalId", "producerId", "epoch", "state", "timeout_ms", "", "duration_ms", "partitions"),
    ("transactionalId", "coordinator", "producerId", "state"),
)  # fmt: skip
"""Rows of `describe` and `list`, which their state identifies."""
_LATE_CAUSES: tuple[Cause[None], ...] = (
    Cause(
        "clock", "The clock of the machine that ran the tool differs from that of the coordinator."
    ),
    Cause(
        "coordinator",
        "The coordinator cannot write the abort.",
        "Look for errors in the log of that broker.",
    ),
)
_STUCK_CAUSES: tuple[Cause[None], ...] = (
    Cause(
        "no_leader",
        "A partition of the transaction has no leader, or too few replicas in sync.",
        "Check the leaders of these partitions.",
    ),
    Cause(
        "coordinator",
        "The coordinator cannot send its markers.",
        "Look for errors in the log of that broker.",
    ),
    Cause(
        "just_decided",
        "The transaction ran for a long time and was decided only a moment ago.",
        "Describe it again after a minute.",
    ),
)


class _Reading(NamedTuple):
    urgency: int
    kind: str
    text: str
    step: Step | None = None
    explanation: Explanation | None = None


def read_rows(lines: Iterable[str]) -> dict[int, Cells]:
    """Returns the cells of each row of a table, by the index of its line. An empty table gives one empty row."""
    columns: list[str] = []
    heading_index = 0
    rows: dict[int, Cells] = {}
    for index, line in enumerate(lines):
        if not columns and not _HEADING.fullmatch(line) and not _STATE.search(line):
            continue
        bare = line.strip("> |\t")
        words = bare.replace("|", " ").split()
        if len(_COLUMNS.keys() & words) > 1 and all(
            re.fullmatch(r"[A-Z][\w()-]+", word) for word in words
        ):
            columns = [_COLUMNS.get(word, "") for word in words]
            heading_index = index
            continue
        cells = [cell.strip() for cell in re.split(r"[\t|]", bare)]
        row = _read_row(columns, words) or _read_row(columns, cells)
        for guess in _WITHOUT_HEADINGS:
            if not row and "state" in (guessed := _read_row(guess, words)):
                row = guessed
        if not row and any(map(str.isalnum, line)) and len(words) != len(columns):
            columns = []
        if row:
            rows[index] = row
    return {heading_index: {}} if columns and not rows else rows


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


def describe_rows(rows: Sequence[Cells], audited: Collection[str] = ()) -> Iterator[Part]:
    """Describes the rows, the most urgent first. The lag of an `audited` partition gets no causes and no steps."""
    readings = sorted(
        (_describe_row(row, audited) for row in rows), key=lambda reading: -reading.urgency
    )
    yield from (Fact("Table", reading.text, reading.kind) for reading in readings[:MAX_ROWS])
    yield from (Fact("Table", text) for text in mention_rest(len(rows) - MAX_ROWS, "the text"))
    yield from (reading.explanation for reading in readings[:MAX_ROWS] if reading.explanation)
    if readings and readings[0].step:
        yield readings[0].step
    if any(
        reading.kind not in ("audited_lag", "small_lag", "negative_lag") for reading in readings
    ):
        text = "Ask the running cluster whether a transaction hangs:"
        yield Step(text, f"{get_launcher()} blocked {ANY_CLUSTER}", kind="run_blocked")


def _describe_row(row: Cells, audited: Collection[str]) -> _Reading:
    if not row:
        text = (
            "The table has no rows. That does not rule out a hanging transaction, because the tools leave out "
            "what their filters or your permissions hide."
        )
        return _Reading(0, "no_rows", text)
    if "state" in row:
        return _describe_state(row)
    place = (
        f"{row['topic']}-{row['partition']}"
        if {"topic", "partition"} <= row.keys()
        else "the partition"
    )
    if row.keys() & {"groupId", "committed", "lag"}:
        return _describe_lag(row, place, is_audited=place in audited)
    if "offset" not in row:
        return _Reading(
            0,
            "incomplete",
            f"The row of {_name_writer(row)} has no state and no start offset. Paste all columns.",
        )
    idle = (
        f" The timestamp of its last record was {row['idle_min']} min old."
        if "idle_min" in row
        else ""
    )
    return _Reading(
        2,
        "open_in_partition",
        f"A transaction of {_name_writer(row)} was open in {place} from offset {row['offset']}, and "
        f"read_committed consumers cannot pass it.{idle} The row does not prove that it hangs. Do not abort it "
        "while a coordinator knows it.",
        Step(
            "Look for the transactional id of this producer. The list omits ids that ACLs hide from you, so a "
            "missing row is no reason to abort:",
            f"kafka-transactions.sh {ANY_CLUSTER} list",
            kind="list",
        ),
    )


def _name_writer(row: Cells) -> str:
    return row.get("transactionalId") or f"producer {row.get('producerId', '(unnamed)')}"


def _describe_state(row: Cells) -> _Reading:
    name = _name_writer(row)
    state = row["state"]
    if state == "Empty":
        return _Reading(0, "idle", f"The row of {name} shows no open transaction.")
    if state.startswith("Complete"):
        outcome = "committed" if state == "CompleteCommit" else "aborted"
        return _Reading(
            0,
            outcome,
            f"The last transaction of {name} was {outcome} ({state}). The row does not show whether a partition "
            "still holds a hanging transaction.",
        )
    if state in ("Dead", "Unknown"):
        return _Reading(0, "no_outcome", f"The state of {name} is {state}, which shows no outcome.")
    duration_ms = int(row.get("duration_ms", -1))
    timeout_ms = int(row.get("timeout_ms", -1))
    has_deadline = duration_ms >= 0 and 0 <= timeout_ms < TWO_PHASE_TIMEOUT_MS
    is_late = has_deadline and duration_ms > timeout_ms + _LATE_MS
    coordinator = f"coordinator {row['coordinator']}" if "coordinator" in row else "its coordinator"
    partitions = row.get("partitions", "its partitions").replace(",", ", ")
    text = f"A transaction of {name} was in state {state}"
    text += f", {format_span(duration_ms)} after it began. " if duration_ms >= 0 else ". "
    explanation = None
    if state != "Ongoing":
        kind = "decided_late" if is_late else "decided"
        text += f"It is decided, and {coordinator} still has to write its markers to {partitions}. "
        if is_late:
            text += "It seems to be stuck, and no timeout ends a decided transaction. "
            explanation = weigh(f"the transaction of {name} is not complete", _STUCK_CAUSES, None)
        else:
            text += "It is stuck only if it stays in this state for a minute. "
        text += "Do not abort it, because " + (
            "then only a part of it would be committed."
            if state == "PrepareCommit"
            else "the coordinator has to complete it."
        )
    elif is_late:
        kind = "past_timeout"
        text += (
            f"That is past its timeout of {format_span(timeout_ms)}, so {coordinator} should have aborted it. Do "
            "not abort it in single partitions, because the producer could still commit."
        )
        explanation = weigh(f"the transaction of {name} is still open", _LATE_CAUSES, None)
    else:
        text += f"It is open, and read_committed consumers of {partitions} wait for it. Do not abort it by hand. "
        if timeout_ms == TWO_PHASE_TIMEOUT_MS:
            kind = "two_phase"
            text += "It is a two-phase commit, so another system ends it."
        elif has_deadline:
            kind = "within_timeout"
            left = format_span(max(timeout_ms - duration_ms, 0))
            text += (
                f"It is within its timeout of {format_span(timeout_ms)} ({left} left). After that, {coordinator} "
                "aborts it."
            )
        else:
            kind = "open"
            text += "The row does not show that it has passed its timeout."
    if OFFSETS_TOPIC in partitions:
        text += " A group with offsets in it cannot fetch them until it ends."
    action = (
        f"describe --transactional-id={quote_words(name)}" if "transactionalId" in row else "list"
    )
    step = Step(
        "Check its current state:", f"kafka-transactions.sh {ANY_CLUSTER} {action}", kind="describe"
    )
    return _Reading(3 if is_late else 1, kind, text, step, explanation)


def _describe_lag(row: Cells, place: str, *, is_audited: bool) -> _Reading:
    group = f"Group {row['groupId']}" if "groupId" in row else "The group"
    if "lag" not in row and not {"committed", "end"} <= row.keys():
        text = (
            f"{group} has a row for {place} without a committed offset or without a log end offset."
        )
        return _Reading(1, "incomplete", text)
    lag = int(row["lag"]) if "lag" in row else int(row["end"]) - int(row["committed"])
    text = f"{group} had a lag of {lag:,} in {place}"
    text += f", at offset {row['committed']}." if "committed" in row else "."
    if lag == 0 or is_audited:
        return _Reading(0, "audited_lag" if is_audited else "no_lag", text)
    advice = (
        "Audit the cluster, and then repeat this command. The logs show what these offsets hold:"
    )
    step = Step(advice, f"{get_launcher()} {ANY_CLUSTER}", kind="audit")
    if lag < 0:
        return _Reading(
            2, "negative_lag", text, step, weigh("the lag is negative", BEYOND_END_CAUSES, Commit())
        )
    if lag == 1:
        return _Reading(
            1, "small_lag", text, step, weigh("a lag of 1 remains", SMALL_LAG_CAUSES, Lag())
        )
    return _Reading(2, "large_lag", text, step, weigh("the group lags", LARGE_LAG_CAUSES, Lag()))
