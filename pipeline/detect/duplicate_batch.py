"""`duplicate_batch`: an idempotent producer's batch was written twice to one partition.

Promise: With enable.idempotence, each record is written to its partition exactly once. The broker recognises a retry by
its sequence numbers (KIP-98; Kafka: `ProducerStateManager`).

Rule: Two batches of the same producer id and epoch have the same sequence numbers (`exact`), or share some of them
(`overlap`). For example, if one batch has sequences 0 to 4 and a later one has 3 to 6, then 3 and 4 are duplicates.
Both batches must be in the complete part of the log, and the sequences must not have restarted from 0 between them. The
finding calls the other records (5 and 6) new only if the log holds every batch of that epoch from the first one on.

A client may also raise its epoch, and then send stored records again with new sequence numbers. The sign in the batch
headers is a producer without transactions whose timestamps otherwise rise, but whose new epoch does not begin later
than an earlier one ended. The audit then reads the records of just those batches, at most 100 on each side.
* `new_epoch`: A run of records ends an earlier epoch and begins the new one, and they are equal in timestamp, key,
  value and headers. The run may be cut short if it is all that the new epoch has.
* `epoch_overlap`: The sign is there, but the input lacks the records. A dump lacks the values of headers and the exact
  bytes of binary payloads. The run cannot pass until one audit with payloads has settled this, or you accept it.

There is no sign if the timestamps do not rise anyway, as event times may not, or with LogAppendTime. If they mostly
rise, the audit still compares the records, and otherwise only with `deep: true`. Such a proof needs three records.
A dump without records lacks the first timestamp of a batch, and shows few signs.

Normal: The audit reports none of these cases:
* One of the two batches was aborted. While its transaction is open, a duplicate is reported as unproven.
* Sequences restart in a new epoch, or wrap around at 2147483647.
* Sequences restart in the same epoch. Brokers up to 2.3 forget a producer when DeleteRecords or retention removes its
  batches (KAFKA-7190). A batch at sequence 0 counts as such a restart if its checksum differs from that of the previous
  batch at sequence 0. With LogAppendTime, the checksum always differs.
* The batches are in `__consumer_offsets`, where the base sequence is always 0.
* An application sends the same value twice. Records that also repeat within an epoch prove nothing.

Refuted by: Only a damaged batch header, because both batches are in the log.
"""

# The text above is this detector's page in the manual and in `explain`. The rule itself is in two other files:
#
# * `pipeline/silver/producers/sequence_windows.py` decides which batches are `exact` or `overlap`.
# * `pipeline/detect/common/producer_faults.py` leaves out those of aborted transactions.
#
# This module makes their findings, and `duplicates/new_epochs.py` those about new epochs.
# The next step is `pipeline/gold/findings.py`.
# Tests: `tests/detect/test_duplicates.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from pipeline.detect.common.detector import ClassGate, Detector, DoubtRule, FindingClass, Need
from pipeline.detect.common.producer_faults import REPEATS, find_duplicates
from pipeline.detect.common.rows import SEQUENCE_EVENTS, SequenceEvent
from pipeline.detect.duplicates import new_epochs
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, PROVEN, Finding
from pipeline.model.premises import Premise
from pipeline.model.query import Query, Span
from pipeline.model.text import format_offsets, format_span, is_one_offset, plural
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT
from schemas.gold import Effect

CODE = new_epochs.CODE
EXACT = FindingClass(
    CODE,
    "exact",
    (CRITICAL,),
    PROVEN,
    "Two batches have the same sequence numbers.",
    rests_on=(Premise.BATCH_HEADERS,),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
OVERLAP = FindingClass(
    CODE,
    "overlap",
    (CRITICAL,),
    PROVEN,
    "Two batches share some of their sequence numbers.",
    rests_on=(Premise.BATCH_HEADERS,),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
CLASSES = (EXACT, OVERLAP, new_epochs.NEW_EPOCH, new_epochs.EPOCH_OVERLAP)
EARLIER_NAMED = 10
"""The evidence of a finding names at most this many earlier batches."""
_EXPIRATION = "producer.id.expiration.ms"
_DEFAULT_EXPIRATION_MS = 86_400_000

Ranges = list[tuple[int, int]]
"""First and last offsets, in order."""


class UncommittedBatch(NamedTuple):
    """It is aborted unless it is open."""

    replica_id: int
    offset: int
    is_open: bool


_UNCOMMITTED_BATCHES = Query(
    UncommittedBatch,
    f"""SELECT /*+ BROADCAST(batch) */ replica_id, `offset`, is_open
    FROM {{partition_txn}} JOIN {{batches}} AS batch USING (replica_id, producer_id)
    WHERE :batches AND (is_open OR marker_type = {CONTROL_ABORT:d})
        AND `offset` BETWEEN first_offset AND coalesce(marker_offset, `offset`)""",
    needs=("batches",),
    inputs={"batches": "replica_id bigint, producer_id bigint, offset bigint"},
    span=Span.NIGHTS,
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each later batch. An aborted batch does not count: no consumer has to read it."""
    events, uncommitted = list_repeats(facts)
    aborted = {(row.replica_id, row.offset) for row in uncommitted if not row.is_open}
    for event in find_duplicates(events, aborted):
        finding = _describe_exact(event) if event.kind == "exact" else _describe_overlap(event)
        is_open = UncommittedBatch(event.replica_id, event.offset, is_open=True) in uncommitted
        yield replace(
            finding,
            assumes=Assumption.TRANSACTION_COMMITS.unless(not is_open),
            advice=Advice(
                "The following holds only if the open transaction is committed." if is_open else "",
                finding.advice,
                _advise_prevention(facts, event),
            ),
        )
    yield from new_epochs.find(facts)


def list_repeats(facts: Facts) -> tuple[list[SequenceEvent], set[UncommittedBatch]]:
    events = [event for event in facts.select(SEQUENCE_EVENTS) if event.kind in REPEATS]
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
    return events, set(facts.select(_UNCOMMITTED_BATCHES, batches=batches))


def _advise_prevention(facts: Facts, event: SequenceEvent) -> Advice:
    """A broker dates a producer by its last batch (Kafka: `ProducerStateManager.isProducerExpired`).

    The log does not say when a batch with a client's timestamp arrived, so the advice leaves that to the reader.
    """
    log = facts.replica_by_id[event.replica_id]
    notes = facts.plan.log_dir_by_path[log.log_dir].fetch
    setting = notes.broker_settings.get(_EXPIRATION, "") if notes else ""
    expiration_ms = int(setting) if setting.isdecimal() else _DEFAULT_EXPIRATION_MS
    limit = (
        f"{format_span(expiration_ms)} {'on this broker' if setting.isdecimal() else 'by default'}"
    )
    age_ms = (facts.config.copy_started_ms or 0) - (event.timestamp_ms or 0)
    is_old = event.timestamp_ms is not None and age_ms > expiration_ms
    age = (
        f" The timestamp of this batch was {format_span(age_ms)} old when the copy began."
        if is_old
        else ""
    )
    return Advice(
        Step(
            "Look for a retry in the producer's log. A broker accepts a retry as a new batch if it has forgotten the "
            f"producer. It does that when the timestamps of its last batch are older than {_EXPIRATION}, which is "
            f"{limit}.{age}"
        ),
        Case(
            "If the producer sends old timestamps, as in a backfill, it can be forgotten at any moment. Give the "
            f"records current timestamps, or set {_EXPIRATION} above their age."
        ),
        Case(
            f"Otherwise, keep {_EXPIRATION} longer than the delivery.timeout.ms of every producer."
        ),
    )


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
        advice=Advice(Step(f"{advice}.")),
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
