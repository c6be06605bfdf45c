"""Compares librdkafka's lines about a refused batch with the log. Users of a managed cluster have no broker's line."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from pipeline.answers.answer import Fact, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.paste.events import Paste
from pipeline.answers.texts.mentions import MentionedPlace
from pipeline.answers.texts.refusals import (
    FIRST_SEQUENCE,
    LAST_SEQUENCE,
    Outcome,
    describe_missing,
    is_absence_proven,
)
from pipeline.model.text import format_count
from pipeline.report.words import join_some
from schemas import bronze

_PARTITION = r"(?<![\w.-])(?P<topic>[\w.-]{1,249}) \[(?P<partition>\d{1,9})\]"
_PRODUCER = r"PID\{Id:(?P<producer_id>\d{1,18}),Epoch:(?P<epoch>\d{1,5})\}"
_CLIENT = re.compile(r"#producer-\d+")
_OUT_OF_ORDER = re.compile(
    rf"ProduceRequest for {_PARTITION} with (?P<count>\d{{1,9}}) message\(s\) failed due to "
    rf"(?:sequence desynchronization|skipped sequence numbers).{{0,200}}?"
    rf"{_PRODUCER}, base seq (?P<sequence>\d{{1,10}})",
    re.ASCII,
)
# These three need debug=eos,msg.
_NEW_PRODUCER = re.compile(rf"{_PARTITION} changed PID\{{[^}}]*\}} -> {_PRODUCER}", re.ASCII)
_FAILED_BATCH = re.compile(
    rf"{_PARTITION}: MessageSet with (?P<count>\d{{1,9}}) message\(s\) \(MsgId (?P<message_id>\d{{1,18}}), "
    r"BaseSeq (?P<sequence>\d{1,10})\) encountered error",
    re.ASCII,
)
_IMPLICIT_ACK = re.compile(
    rf"{_PARTITION} \d+ message\(s\) implicitly acked by subsequent batch success "
    r"\(msgids (?P<first>\d{1,18})\.\.(?P<last>\d{1,18})",
    re.ASCII,
)


class RefusedBatch(NamedTuple):
    """A batch for which the client got an error.

    Attributes:
        is_reported_delivered: The client then took the success of a later batch for that of this one.
        time_ms: When the client logged it.
    """

    place: MentionedPlace
    producer_id: int
    epoch: int
    sequences: range
    is_reported_delivered: bool
    time_ms: int | None


def find_refused_batches(paste: Paste) -> list[RefusedBatch]:
    """Returns the batches that were out of order, and those that failed and were still reported as delivered."""
    found: dict[RefusedBatch, RefusedBatch] = {}
    for batch in (*_find_out_of_order(paste), *_find_implicitly_acknowledged(paste)):
        found.setdefault(batch._replace(time_ms=None), batch)
    return list(found.values())


def find_implicit_acks(paste: Paste) -> list[MentionedPlace]:
    """Returns the partitions for which a client reported a delivery that no broker has acknowledged."""
    return list(dict.fromkeys(map(_read_place, _IMPLICIT_ACK.finditer(paste.text))))


def describe_unmatched_acks(paste: Paste, batches: Sequence[RefusedBatch]) -> Iterator[Fact]:
    """Without the lines about the failed batch, the log cannot be asked for it."""
    matched = {batch.place for batch in batches if batch.is_reported_delivered}
    if places := [str(place) for place in find_implicit_acks(paste) if place not in matched]:
        text = (
            f"The client reported records of {join_some(places)} as delivered that no broker has acknowledged. To "
            "compare them with the log, add its lines NEWPID and MSGSET, which it writes with debug=eos,msg."
        )
        yield Fact(Word.UNKNOWN, text, "implicit_ack")


def is_out_of_order(text: str) -> bool:
    return bool(_OUT_OF_ORDER.search(text))


def _read_place(match: re.Match[str]) -> MentionedPlace:
    return MentionedPlace(match["topic"], int(match["partition"]))


def _read_batch(batch: re.Match[str], producer: re.Match[str], time_ms: int | None) -> RefusedBatch:
    first = int(batch["sequence"])
    return RefusedBatch(
        place=_read_place(batch),
        producer_id=int(producer["producer_id"]),
        epoch=int(producer["epoch"]),
        sequences=range(first, first + int(batch["count"])),
        is_reported_delivered=False,
        time_ms=time_ms,
    )


def _find_out_of_order(paste: Paste) -> Iterator[RefusedBatch]:
    for event in paste.events:
        for match in _OUT_OF_ORDER.finditer(event.text):
            yield _read_batch(match, match, event.time.unix_ms if event.time else None)


def _find_implicitly_acknowledged(paste: Paste) -> Iterator[RefusedBatch]:
    """Follows each client's lines about each partition. A new producer id or epoch numbers its messages anew."""
    producers: dict[tuple[object, ...], re.Match[str]] = {}
    failed: dict[tuple[object, ...], dict[int, RefusedBatch]] = {}
    for event in paste.events if "implicitly acked" in paste.text else ():
        client = (event.source, *_CLIENT.findall(event.text)[:1])
        if match := _NEW_PRODUCER.search(event.text):
            producers[client, _read_place(match)] = match
            failed[client, _read_place(match)] = {}
        elif match := _FAILED_BATCH.search(event.text):
            if producer := producers.get((client, _read_place(match))):
                batch = _read_batch(match, producer, event.time.unix_ms if event.time else None)
                failed[client, batch.place][int(match["message_id"])] = batch
        elif match := _IMPLICIT_ACK.search(event.text):
            for message_id, batch in failed.get((client, _read_place(match)), {}).items():
                if int(match["first"]) <= message_id <= int(match["last"]):
                    yield batch._replace(is_reported_delivered=True)


def describe_refused_batch(copy: CopyTables, batch: RefusedBatch) -> Fact:
    """Says which sequence numbers the log lacks. The `kind` of the fact is an `Outcome`."""
    lead = (
        f"The text shows an error for the batch of producer {batch.producer_id} that begins with sequence "
        f"{batch.sequences.start} in {batch.place}."
    )
    key = (batch.place.topic, batch.place.partition)
    replica = copy.partitions.get(key)
    of_epoch: dict[str, Any] = {
        "replica_id": [replica["replica_id"]] if replica else [],
        "producer_id": [batch.producer_id],
        "producer_epoch": [batch.epoch],
        "is_control": [False],
    }
    first = batch.sequences.start
    has_sequence = (first >= FIRST_SEQUENCE) & (first <= LAST_SEQUENCE)
    if stored := next(copy.read(bronze.BATCH, has_sequence, **of_epoch), None):
        text = (
            f"{lead} The log holds that sequence, in the batch at offset {stored['base_offset']}."
        )
        return Fact(Word.REFUSED, text, Outcome.STORED_LATER)
    if not any(copy.scan(bronze.BATCH, **of_epoch)):
        text = f"{lead} The run has no batch of that producer and epoch there, so it cannot tell what became of it."
        return Fact(Word.UNKNOWN, text, Outcome.UNKNOWN)
    if not is_absence_proven(copy, key, first, of_epoch):
        text = f"{lead} The run lacks that sequence, but also older parts of the log, which may have held it."
        return Fact(Word.UNKNOWN, text, Outcome.UNKNOWN)

    successor = copy.read_next(bronze.BATCH, "base_sequence", first, **of_epoch)
    if successor and batch.is_reported_delivered:
        missing = range(first, min(batch.sequences.stop, successor["base_sequence"]))
        text = (
            f"The client reported {format_count(len(missing), 'record')} as delivered that the log does not hold "
            f"({_name_sequences(missing)}). {lead} The broker accepted the next batch, at offset "
            f"{successor['base_offset']}. The client took that for the success of both, and reported no error."
        )
        return Fact(Word.LOST, text, Outcome.REPORTED_DELIVERED)
    text = f"{lead} It was not stored in that epoch before the log was copied."
    earlier = copy.read(bronze.BATCH, first > FIRST_SEQUENCE, **of_epoch)
    ends = (row["base_sequence"] + row["last_offset"] - row["base_offset"] for row in earlier)
    if missing := range(max(ends, default=-1) + 1, first):
        text += f" {describe_missing(missing)}"
    if successor or _is_copied_later(copy, of_epoch["replica_id"], batch.time_ms):
        return Fact(Word.REFUSED, text, Outcome.NOT_STORED)
    text += " But nothing shows that the copy is newer than the line. If it is older, audit again."
    return Fact(Word.UNKNOWN, text, Outcome.UNKNOWN)


def _is_copied_later(copy: CopyTables, replica_ids: Sequence[int], time_ms: int | None) -> bool:
    """An older copy lacks the later sequence numbers only because they were not yet sent."""
    last = copy.read_last(bronze.BATCH, ["base_offset"], 1, replica_id=replica_ids)
    return time_ms is not None and time_ms <= max(copy.end_ms, last[0]["max_timestamp_ms"] or 0)


def _name_sequences(sequences: Sequence[int]) -> str:
    if sequences[1:]:
        return f"sequences {sequences[0]} to {sequences[-1]}"
    return f"sequence {sequences[0]}"
