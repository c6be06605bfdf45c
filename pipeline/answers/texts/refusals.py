"""Compares a broker's line about a batch that was out of order with the log, which has no trace of a refusal.

Source: `ProducerAppendInfo.checkSequence`.
"""

import re
from enum import StrEnum
from operator import itemgetter
from typing import Any, NamedTuple

import pyarrow.compute as pc

from pipeline.answers.answer import Fact, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.paste.events import Paste
from pipeline.model.text import format_count
from pipeline.report.words import Row
from schemas import bronze

_REFUSED = re.compile(
    r"Out of order sequence number for producer(?:Id)? (?P<producer_id>\d{1,18}) at offset (?P<offset>\d{1,18}) "
    r"in partition (?P<topic>[\w.-]{1,249})-(?P<partition>\d{1,9}): (?P<sequence>\d{1,10}) \(incoming seq\. number\), "
    r"(?P<end_sequence>-?\d{1,10}) \(current end sequence number\)",
    re.ASCII,
)
FIRST_SEQUENCE = pc.field("base_sequence")
LAST_SEQUENCE = pc.field("last_offset") - pc.field("base_offset") + FIRST_SEQUENCE


class Outcome(StrEnum):
    """What became of a refused sequence number. The first two are also causes of the error in the catalogue."""

    OVERTAKEN = "batch_overtaken"
    OLD_RETRY = "old_retry"
    STORED_LATER = "stored_later"
    NOT_STORED = "not_stored"
    REPORTED_DELIVERED = "reported_delivered"
    UNKNOWN = "refusal_unknown"


class Refusal(NamedTuple):
    """A batch that began with `sequence` would have got `offset`, but its producer had reached `end_sequence`."""

    topic: str
    partition: int
    producer_id: int
    offset: int
    sequence: int
    end_sequence: int


def find_refusals(paste: Paste) -> list[Refusal]:
    """Returns each refused batch once, however often it was retried."""
    refusals: dict[Refusal, Refusal] = {}
    for match in _REFUSED.finditer(paste.text):
        numbers = {name: int(value) for name, value in match.groupdict().items() if name != "topic"}
        refusal = Refusal(match["topic"], **numbers)
        refusals.setdefault(refusal._replace(offset=0), refusal)
    return list(refusals.values())


def remove_refusals(paste: Paste) -> Paste:
    """Returns the rest of the events."""
    return Paste(
        [
            event._replace(lines=tuple(_REFUSED.sub("", line) for line in event.lines))
            for event in paste.events
        ]
    )


def list_refuted_causes(copy: CopyTables, refusal: Refusal) -> set[str]:
    """Returns the causes of OutOfOrderSequenceException that cannot explain a refusal."""
    if refusal.sequence <= refusal.end_sequence:
        return {"earlier_batch_failed", "sequences_truncated"}
    refuted: set[str] = {Outcome.OVERTAKEN, Outcome.OLD_RETRY}
    replica = copy.partitions.get((refusal.topic, refusal.partition))
    # Only a later batch shows that the first leader was still in charge.
    if replica and replica["max_leader_epoch"] == 0 and replica["log_end_offset"] > refusal.offset:
        refuted.add("sequences_truncated")
    return refuted


def describe_refusal(copy: CopyTables, refusal: Refusal) -> Fact:
    """Says whether the log holds the refused sequence number. The `kind` of the fact is an `Outcome`."""
    lead = (
        f"The text shows that {refusal.topic}-{refusal.partition} refused the batch of producer "
        f"{refusal.producer_id} that begins with sequence {refusal.sequence}."
    )
    previous = _find_previous_batch(copy, refusal)
    if previous is None:
        text = f"{lead} The run lacks the batch that the broker compared it with, so it cannot tell what became of it."
        return Fact(Word.UNKNOWN, text, Outcome.UNKNOWN)

    of_producer = _select_producer(previous["replica_id"], refusal)
    of_epoch = of_producer | {"producer_epoch": [previous["producer_epoch"]]}
    has_sequence = (refusal.sequence >= FIRST_SEQUENCE) & (refusal.sequence <= LAST_SEQUENCE)
    if stored := next(copy.read(bronze.BATCH, has_sequence, **of_epoch), None):
        place = f"in the batch at offset {stored['base_offset']}"
        if stored["base_offset"] < refusal.offset:
            return Fact(
                Word.REFUSED, f"{lead} That sequence was already stored {place}.", Outcome.OLD_RETRY
            )
        return Fact(
            Word.REFUSED, f"{lead} That sequence was stored later, {place}.", Outcome.STORED_LATER
        )
    if not is_absence_proven(copy, (refusal.topic, refusal.partition), refusal.sequence, of_epoch):
        text = f"{lead} The run lacks that sequence, but also older parts of the log, which may have held it."
        return Fact(Word.UNKNOWN, text, Outcome.UNKNOWN)

    ending = "Unless the application has sent these records again, they are lost."
    is_resumed = pc.field("producer_epoch") > previous["producer_epoch"]
    if any(copy.scan(bronze.BATCH, is_resumed, **of_producer)):
        ending = "The producer went on with a higher epoch, in which it may have sent these records again."
    successor = copy.read_next(bronze.BATCH, "base_sequence", refusal.sequence, **of_epoch)
    if successor is None or successor["base_offset"] >= refusal.offset:
        text = f"{lead} It was not stored in that epoch before the log was copied. {ending}"
        if missing := _find_missing_before(copy, refusal, of_epoch):
            text += f" {describe_missing(missing)}"
        return Fact(Word.REFUSED, text, Outcome.NOT_STORED)
    end = successor["base_sequence"]
    text = (
        f"Sequences {refusal.sequence} to {end - 1} ({format_count(end - refusal.sequence, 'record')}) were not "
        f"stored. {lead} The log shows that the batch with sequence {end} was accepted first, at offset "
        f"{successor['base_offset']}, as the defect KAFKA-15591 allows. {ending}"
    )
    return Fact(Word.REFUSED, text, Outcome.OVERTAKEN)


def _find_missing_before(copy: CopyTables, refusal: Refusal, of_epoch: dict[str, Any]) -> range:
    """Returns the sequences that the refused batch stepped over, and that no later retry has stored."""
    is_between = (refusal.end_sequence < FIRST_SEQUENCE) & (refusal.sequence > FIRST_SEQUENCE)
    last_sequences = (
        row["base_sequence"] + row["last_offset"] - row["base_offset"]
        for row in copy.read(bronze.BATCH, is_between, **of_epoch)
    )
    return range(max(last_sequences, default=refusal.end_sequence) + 1, refusal.sequence)


def describe_missing(sequences: range) -> str:
    numbers = f"{sequences[0]} to {sequences[-1]}" if sequences[1:] else str(sequences[0])
    return (
        f"The log also lacks {format_count(len(sequences), 'sequence number')} before the refused batch ({numbers}). "
        "Such sends may have been acknowledged, so that the application counts their records as stored."
    )


def _select_producer(replica_id: int, refusal: Refusal) -> dict[str, Any]:
    return {"replica_id": [replica_id], "producer_id": [refusal.producer_id], "is_control": [False]}


def _find_previous_batch(copy: CopyTables, refusal: Refusal) -> Row | None:
    """Returns the producer's last batch before the refusal, if it fits the line. The line names no epoch."""
    replica = copy.partitions.get((refusal.topic, refusal.partition))
    if replica is None or replica["log_end_offset"] < refusal.offset:
        return None
    of_producer = _select_producer(replica["replica_id"], refusal)
    is_earlier = pc.field("last_offset") < refusal.offset
    fitting = copy.read(
        bronze.BATCH, is_earlier & (refusal.end_sequence == LAST_SEQUENCE), **of_producer
    )
    batch = max(fitting, key=itemgetter("last_offset"), default=None)
    if batch is None:
        return None
    is_between = is_earlier & (pc.field("base_offset") > batch["last_offset"])
    return None if any(copy.scan(bronze.BATCH, is_between, **of_producer)) else batch


def is_absence_proven(
    copy: CopyTables, key: tuple[str, int], sequence: int, of_epoch: dict[str, Any]
) -> bool:
    """Whether the log is complete from its beginning, or from a lower sequence number on."""
    if copy.has_all_rows(key):
        return True
    start = max(copy.partitions[key]["history_start_offset"], copy.get_kept_offset(key))
    is_lower = (pc.field("base_offset") >= start) & (sequence > FIRST_SEQUENCE)
    return any(copy.scan(bronze.BATCH, is_lower, **of_epoch))
