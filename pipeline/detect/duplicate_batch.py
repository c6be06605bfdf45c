"""`duplicate_batch`: an idempotent producer's batch was written twice to one partition.

Promise: With enable.idempotence, a record is written exactly once to its partition (KIP-98; Kafka:
`ProducerStateManager`).

Rule: Two batches of one producer id and epoch have sequence ranges that are equal (`exact`) or intersect (`overlap`).
Both lie in the complete part of the log, and the sequences did not restart from 0 between them. In an overlap, the
records that no earlier batch holds are called new only if the log holds the epoch from its first batch on.

Normal: None of these is reported.
* One of the two batches was aborted.
* Sequences restart after an epoch bump, or wrap at 2147483647.
* Sequences restart in the same epoch, because DeleteRecords or retention made a broker up to 2.3 forget the producer
  (KAFKA-7190). A batch at sequence 0 counts as such a restart if its checksum differs from that of the first one. Under
  LogAppendTime it always differs.
* The batches of `__consumer_offsets` always have base sequence 0.
* An application sends the same value twice.

Refuted by: Only a damaged header, because both batches are in the log.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import itemgetter

from pyarrow.compute import field

from pipeline.detect.common.broker_files import PRODUCER_KEY
from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import (
    Finding,
    Place,
    Ranges,
    cite,
    describe,
    format_offsets,
    is_one_offset,
    pick_batch,
)
from pipeline.silver.facts import Facts, Row, find_last_before
from pipeline.silver.joins import Query
from pipeline.wire.batch import CONTROL_ABORT
from schemas import silver

CODE = "duplicate_batch"
CLASSES = {
    ("critical", "proven"): {
        "exact": "first and last sequence are the same",
        "overlap": "the ranges intersect",
    }
}
FIXED_IN = "not a broker defect by itself; seen after producer.id.expiration.ms (KIP-854, 3.4) or lost producer state"
EARLIER_NAMED = 10
"""The evidence of a finding names at most this many earlier batches."""
_KEEP = (
    "Keep producer.id.expiration.ms longer than delivery.timeout.ms of every producer, and look for a retry "
    "after the broker had lost the producer's state."
)


def find(facts: Facts) -> list[Finding]:
    """Returns one finding for each later batch. An aborted batch does not count: no consumer has to read it."""
    events = Query(
        silver.SEQUENCE_EVENT, silver.SEQUENCE_EVENT.names, only={"kind": ("exact", "overlap")}
    )
    producers = facts.summarise(events._replace(where=field("is_transactional")), PRODUCER_KEY)
    aborts = Query(
        silver.PARTITION_TXN,
        (*PRODUCER_KEY, "first_offset", "marker_offset", "marker_type"),
        field("first_offset").is_valid() & (field("marker_type") == CONTROL_ABORT),
        {name: {row[name] for row in producers} for name in PRODUCER_KEY},
    )
    return facts.join(_judge_producer, PRODUCER_KEY, events, aborts)


def _judge_producer(events: list[Row], aborted: list[Row]) -> Iterator[Finding]:
    aborted.sort(key=itemgetter("first_offset"))
    for row in events:
        if row["is_transactional"]:
            row["repeated"] = [
                part for part in row["repeated"] if not _is_within(part["other_offset"], aborted)
            ]
            if _is_within(row["offset"], aborted) or not row["repeated"]:
                continue
            if _is_within(row["other_offset"], aborted):
                row["kind"] = "overlap"
        yield _describe_exact(row) if row["kind"] == "exact" else _describe_overlap(row)


def _is_within(offset: int, transactions: list[Row]) -> bool:
    transaction = find_last_before(transactions, "first_offset", offset + 1)
    return transaction is not None and offset <= transaction["marker_offset"]


def _describe_exact(row: Row) -> Finding:
    return describe(
        row,
        label="exact",
        title="sequences {first_sequence}..{last_sequence} were written twice to {topic}-{partition}",
        explanation="Producer {producer_id} epoch {producer_epoch} wrote sequences "
        "{first_sequence}..{last_sequence} at offsets {offset}..{last_offset}; they were written before, "
        "at offset {other_offset}. Consumers read these records twice.",
        advice="Skip the later offsets when reprocessing. " + _KEEP,
        places=[cite(row, "other_offset", "first time"), cite(row, "offset", "second time")],
        **pick_batch(row),
    )


def _describe_overlap(row: Row) -> Finding:
    """Says of each offset of the later batch whether it is a duplicate, new, or unknown."""
    others = _find_uncovered(
        row, [(part["first_offset"], part["last_offset"]) for part in row["repeated"]]
    )
    duplicates = _find_uncovered(row, others)
    earlier = sorted({part["other_offset"] for part in row["repeated"]})
    title = "{again} of {topic}-{partition} " + (
        "is a duplicate" if is_one_offset(duplicates) else "are duplicates"
    )
    explanation = (
        "Producer {producer_id} epoch {producer_epoch} wrote sequences "
        "{first_sequence}..{last_sequence} at offsets {offset}..{last_offset}. The sequences of {again} are also in "
        "{earlier_count:earlier batch|earlier batches}, at offset {named}{more}. Consumers read these records twice."
    )
    advice = "Skip {again} when reprocessing"
    if others and row["unknown_below"] is None:
        title += ", {rest} is new" if is_one_offset(others) else ", {rest} are new"
        explanation += " The records at {rest} were not delivered before."
        advice += ", but not {rest}"
    elif others:
        title += ", {rest} could not be judged"
        explanation += " No remaining batch holds the sequences of {rest}, "
        explanation += "but the log is incomplete below offset {unknown_below}."
        advice += ". Compare {rest} with what was processed before: they may be duplicates too"
    words = {
        "again": format_offsets(duplicates),
        "rest": format_offsets(others),
        "earlier_count": len(earlier),
        "named": ", ".join(map(str, earlier[:EARLIER_NAMED])),
        "more": ", ..." if len(earlier) > EARLIER_NAMED else "",
    }
    first_times = [
        Place(row["topic"], row["partition"], offset, "first time")
        for offset in earlier[:EARLIER_NAMED]
    ]
    return describe(
        row | words,
        label="overlap",
        title=title,
        explanation=explanation,
        advice=f"{advice}. {_KEEP}",
        places=[*first_times, cite(row, "offset", "second time")],
        **pick_batch(row),
    )


def _find_uncovered(batch: Row, ranges: Ranges) -> Ranges:
    """Finds the offsets of a batch that lie in none of the ranges."""
    uncovered, start, end = [], batch["offset"], batch["last_offset"] + 1
    for first, last in [*ranges, (end, end)]:
        if first > start:
            uncovered.append((start, first - 1))
        start = max(start, last + 1)
    return uncovered


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    refuted_by="only a damaged header: both batches are in the log",
)
