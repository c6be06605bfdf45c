"""`duplicate_batch`: an idempotent producer's batch stands twice in one partition.

Promise: with enable.idempotence a record is written exactly once per partition (KIP-98; Kafka: `ProducerStateManager`).

Rule: two batches of one producer id and epoch at different offsets whose sequence ranges are equal (`exact`) or
intersect (`overlap`), sequences unwrapped to 64 bits, both at or above the start of complete history, with no start
from 0 anew between them. Offsets of an overlap whose sequences no earlier batch holds are new where the log holds the
epoch from its first batch on; else nobody can tell.

Normal: a batch that was aborted before its sequences came again, or was aborted when they did; sequences that restart
after an epoch bump or wrap at 2147483647, or in the same epoch when DeleteRecords or retention had left a broker up to
2.3 no batch of the producer (KAFKA-7190): a batch at sequence 0 whose checksum is not that of the first one is such a
start, also under LogAppendTime, where no two checksums are equal; `__consumer_offsets`, whose batches always carry base
sequence 0; an application that sends the same value twice.

Refuted by: only a damaged header; both batches are in the log.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from operator import itemgetter

from pyarrow.compute import field

from pipeline.detect.common.broker_files import PRODUCER_KEY
from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, Place, describe, here, on_batch
from pipeline.silver.facts import Facts, Row
from pipeline.silver.joins import Side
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
"""Earlier batches that the evidence of one finding names."""
_KEEP = (
    "Keep producer.id.expiration.ms longer than delivery.timeout.ms of every producer, and look for a retry "
    "after the broker had lost the producer's state."
)
Ranges = list[tuple[int, int]]
"""First and last offsets, in order."""


def find(facts: Facts) -> list[Finding]:
    """Returns one finding for each later batch. An aborted batch does not count: no consumer has to read it."""
    events = Side(
        silver.SEQUENCE_EVENT, silver.SEQUENCE_EVENT.names, only={"kind": ("exact", "overlap")}
    )
    producers = facts.summarise(events._replace(where=field("is_transactional")), PRODUCER_KEY)
    aborts = Side(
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
    begun = bisect_right(transactions, offset, key=itemgetter("first_offset"))
    return begun > 0 and offset <= transactions[begun - 1]["marker_offset"]


def _describe_exact(row: Row) -> Finding:
    return describe(
        row,
        label="exact",
        title="sequences {first_sequence}..{last_sequence} stand twice in {topic}-{partition}",
        explanation="Producer {producer_id} epoch {producer_epoch} wrote sequences "
        "{first_sequence}..{last_sequence} at offsets {offset}..{last_offset}; they were written before, "
        "at offset {other_offset}. Consumers read these records twice.",
        advice="Skip the later offsets when reprocessing. " + _KEEP,
        places=[here(row, "other_offset", "first time"), here(row, "offset", "second time")],
        **on_batch(row),
    )


def _describe_overlap(row: Row) -> Finding:
    """Says of each offset of the later batch whether it is a duplicate, new, or unknown."""
    others = _find_uncovered(
        row, [(part["first_offset"], part["last_offset"]) for part in row["repeated"]]
    )
    duplicates = _find_uncovered(row, others)
    earlier = sorted({part["other_offset"] for part in row["repeated"]})
    title = "{again} of {topic}-{partition} " + (
        "is a duplicate" if _is_single(duplicates) else "are duplicates"
    )
    explanation = (
        "Producer {producer_id} epoch {producer_epoch} wrote sequences "
        "{first_sequence}..{last_sequence} at offsets {offset}..{last_offset}. Those of {again} stand in "
        "{earlier_count:batch|batches} before it, at offset {named}{more}: consumers read these records "
        "twice."
    )
    advice = "Skip {again} when reprocessing"
    if others and row["unknown_below"] is None:
        title += ", {rest} is new" if _is_single(others) else ", {rest} are new"
        explanation += " Those of {rest} were not delivered before."
        advice += ", but not {rest}"
    elif others:
        title += ", of {rest} the log cannot tell"
        explanation += (
            " No earlier batch that is left holds those of {rest}, but history below offset {unknown_below} is "
            "not complete."
        )
        advice += ". Compare {rest} with what was processed before: nothing tells whether they are duplicates"
    words = {
        "again": _format_offsets(duplicates),
        "rest": _format_offsets(others),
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
        places=[*first_times, here(row, "offset", "second time")],
        **on_batch(row),
    )


def _find_uncovered(batch: Row, ranges: Ranges) -> Ranges:
    """Finds the offsets of a batch that lie in none of the ranges."""
    uncovered, start, end = [], batch["offset"], batch["last_offset"] + 1
    for first, last in [*ranges, (end, end)]:
        if first > start:
            uncovered.append((start, first - 1))
        start = max(start, last + 1)
    return uncovered


def _is_single(ranges: Ranges) -> bool:
    return len(ranges) == 1 and ranges[0][0] == ranges[0][1]


def _format_offsets(ranges: Ranges) -> str:
    """For example `offset 3`, or `offsets 3..5, 9`."""
    parts = (str(first) if first == last else f"{first}..{last}" for first, last in ranges)
    return ("offset " if _is_single(ranges) else "offsets ") + ", ".join(parts)


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    refuted_by="only a damaged header: both batches are in the log",
)
