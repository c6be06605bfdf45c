"""`duplicate_batch`: an idempotent producer's batch was written twice to one partition.

Promise: With enable.idempotence, each record is written to its partition exactly once. The broker recognises a retry by
its sequence numbers (KIP-98; Kafka: `ProducerStateManager`).

Rule: Two batches of the same producer id and epoch have the same sequence numbers (`exact`), or share some of them
(`overlap`). For example, if one batch has sequences 0 to 4 and a later one has 3 to 6, then 3 and 4 are duplicates.
Both batches must be in the complete part of the log, and the sequences must not have restarted from 0 between them. The
finding calls the other records (5 and 6) new only if the log holds every batch of that epoch from the first one on.

Normal: The audit reports none of these cases:
* One of the two batches was aborted before an audit read them. In an open transaction, a duplicate is reported.
* Sequences restart in a new epoch, or wrap around at 2147483647.
* Sequences restart in the same epoch. Brokers up to 2.3 forget a producer when DeleteRecords or retention removes its
  batches (KAFKA-7190). A batch at sequence 0 counts as such a restart if its checksum differs from that of the first
  batch. With LogAppendTime, the checksum always differs.
* The batches are in `__consumer_offsets`, where the base sequence is always 0.
* An application sends the same value twice.

Refuted by: Only a damaged batch header, because both batches are in the log.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.detect.common.detector import Detector, FindingClass, Need
from pipeline.detect.common.rows import SEQUENCE_EVENTS, SequenceEvent
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CRITICAL, PROVEN, Finding
from pipeline.model.query import Query, Span
from pipeline.model.text import format_offsets, is_one_offset, plural
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT
from schemas.gold import Effect

CODE = "duplicate_batch"
EXACT = FindingClass(
    CODE, "exact", (CRITICAL,), PROVEN, "Two batches have the same sequence numbers."
)
OVERLAP = FindingClass(
    CODE, "overlap", (CRITICAL,), PROVEN, "Two batches share some of their sequence numbers."
)
CLASSES = (EXACT, OVERLAP)
EARLIER_NAMED = 10
"""The evidence of a finding names at most this many earlier batches."""
_PREVENT = Advice(
    Step(
        "Look for a retry in the producer's log at that time. A broker accepts a retry as a new batch if it has "
        "lost the producer's state, for example because the producer id expired."
    ),
    Step(
        "To prevent that, keep producer.id.expiration.ms longer than the delivery.timeout.ms of every producer."
    ),
)

Ranges = list[tuple[int, int]]
"""First and last offsets, in order."""


class _AbortedBatch(NamedTuple):
    replica_id: int
    offset: int


_ABORTED_BATCHES = Query(
    _AbortedBatch,
    f"""SELECT /*+ BROADCAST(batch) */ replica_id, `offset`
    FROM {{partition_txn}} JOIN {{batches}} AS batch USING (replica_id, producer_id)
    WHERE marker_type = {CONTROL_ABORT:d} AND `offset` BETWEEN first_offset AND marker_offset""",
    needs=("batches",),
    inputs={"batches": "replica_id bigint, producer_id bigint, offset bigint"},
    span=Span.NIGHTS,
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each later batch. An aborted batch does not count: no consumer has to read it."""
    events = [
        event for event in facts.select(SEQUENCE_EVENTS) if event.kind in ("exact", "overlap")
    ]
    batches = {
        (event.replica_id, event.producer_id, offset)
        for event in events
        if event.is_transactional
        for offset in (
            event.offset,
            event.other_offset,
            *(part.other_offset for part in event.repeated),
        )
    }
    aborted = set(facts.select(_ABORTED_BATCHES, batches=batches))
    for event in events:
        if event.is_transactional:
            repeated = [
                part
                for part in event.repeated
                if (event.replica_id, part.other_offset) not in aborted
            ]
            if (event.replica_id, event.offset) in aborted or not repeated:
                continue
            kind = "overlap" if (event.replica_id, event.other_offset) in aborted else event.kind
            event = event._replace(repeated=repeated, kind=kind)
        yield _describe_exact(event) if event.kind == "exact" else _describe_overlap(event)


def _describe_write(event: SequenceEvent) -> str:
    first = event.first_sequence
    last = event.last_sequence
    sequences = f"sequence {first}" if first == last else f"sequences {first}..{last}"
    return (
        f"Producer {event.producer_id} (epoch {event.producer_epoch}) wrote {sequences} at "
        f"{format_offsets([(event.offset, event.last_offset)])}"
    )


def _describe_exact(event: SequenceEvent) -> Finding:
    return event.describe(
        label=EXACT.name,
        ranges=event.name_records(Effect.REPEATED),
        title=f"A batch was written twice to {event.name}: at offset {event.other_offset}, and again at "
        f"offset {event.offset}",
        explanation=f"{_describe_write(event)}. The batch at offset {event.other_offset} has the same sequence "
        "numbers, so consumers read these records twice.",
        advice=Advice(
            "Consumers read these records twice.",
            Step(
                f"When you process the partition again, skip {format_offsets([(event.offset, event.last_offset)])}."
            ),
            _PREVENT,
        ),
        places=[
            event.cite(event.other_offset, "first time"),
            event.cite(event.offset, "second time"),
        ],
    )


def _describe_overlap(event: SequenceEvent) -> Finding:
    """Says of each offset of the later batch whether it is a duplicate, new, or unknown."""
    others = _find_uncovered(
        event, [(part.first_offset, part.last_offset) for part in event.repeated]
    )
    duplicates = _find_uncovered(event, others)
    again = format_offsets(duplicates)
    rest = format_offsets(others)
    earlier = sorted({part.other_offset for part in event.repeated})
    named = ", ".join(map(str, earlier[:EARLIER_NAMED])) + (
        ", ..." if earlier[EARLIER_NAMED:] else ""
    )
    title = f"{again.capitalize()} of {event.name} " + (
        "is a duplicate" if is_one_offset(duplicates) else "are duplicates"
    )
    explanation = (
        f"{_describe_write(event)}. The sequences of {again} are also in {len(earlier)} earlier "
        f"{plural(len(earlier), 'batch', 'batches')}, at offset {named}. Consumers read these records twice."
    )
    advice = f"When you process the partition again, skip {again}"
    ranges = event.name_records(Effect.REPEATED, *duplicates)
    if others and event.unknown_below is None:
        title += f", {rest} is new" if is_one_offset(others) else f", {rest} are new"
        explanation += f" The records at {rest} were not written before."
        advice += f", but not {rest}"
    elif others:
        unchecked = event.name_records(Effect.REPEATED, *others)
        ranges += (span._replace(record_count=None, is_exact=False) for span in unchecked)
        title += f", and {rest} could not be checked"
        explanation += f" No remaining batch holds the sequences of {rest}, "
        explanation += f"but the log is incomplete below offset {event.unknown_below}."
        advice += f". Compare {rest} with what was processed before, because those records may be duplicates too"
    first_times = [event.cite(offset, "first time") for offset in earlier[:EARLIER_NAMED]]
    return event.describe(
        label=OVERLAP.name,
        ranges=ranges,
        title=title,
        explanation=explanation,
        advice=Advice(Step(f"{advice}."), _PREVENT),
        places=[*first_times, event.cite(event.offset, "second time")],
    )


def _find_uncovered(batch: SequenceEvent, ranges: Ranges) -> Ranges:
    """Finds the offsets of a batch that lie in none of the ranges."""
    uncovered = []
    start = batch.offset
    end = batch.last_offset + 1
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
    refuted_by="only a damaged batch header, because both batches are in the log",
)
