"""`sequence_gap`: a producer's sequence numbers have a gap, or restart unexpectedly.

Promise: The sequence numbers of a producer follow each other without a gap in each partition (KIP-98; Kafka:
`ProducerAppendInfo.checkSequence`). A gap can mean that records were lost.

Rule: The audit follows the sequence numbers of each producer epoch in the complete part of a log.
* `lost`: A batch skips numbers. For example, one batch ends with sequence 4 and the next begins with 8. Under
  transaction.version 2, each transaction has a new epoch and must begin at 0, so the numbers before its first batch
  count too. For a producer's first batch in a partition, this is info and not proven.
* `reset`: The numbers restart without repeating a batch.

The finding also says what else the log shows at that place, because it may be the cause: a new epoch, a leader change,
the producer's first batch in the partition, or a snapshot that no longer lists the producer.

Normal: Sequences wrap around at 2147483647, and a new epoch begins at 0. If compaction, retention or DeleteRecords
removed batches, the producer's next batch may have any sequence number. A gap before an aborted batch is harmless if
no committed transaction can lie in it. If that is not known, or the batch is still open, the loss is unproven.

Refuted by: A batch with the missing numbers, in a segment that is not in the copy.
"""

# Tests: `tests/detect/test_partitions_alone.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from pipeline.detect.common.aborted_gaps import GapContent, classify_gaps
from pipeline.detect.common.detector import ClassGate, Detector, DoubtRule, FindingClass, Need
from pipeline.detect.common.producer_spans import read_spans
from pipeline.detect.common.rows import SEQUENCE_EVENTS, SequenceEvent
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, PROVEN, Finding
from pipeline.model.manual import cite_page
from pipeline.model.query import Query, Span
from pipeline.replay.known_defects import get_defect
from pipeline.replay.version_bounds import Version
from pipeline.silver.broker_versions import find_present
from pipeline.silver.facts import Facts

CODE = "sequence_gap"
LOST = FindingClass(
    CODE,
    "lost",
    (MAJOR, INFO),
    PROVEN,
    "Sequence numbers are missing. For a producer's first batch in a partition, this is info and unproven.",
    rests_on=(),
    advice=Advice(
        "Records may have been lost. Only the producer can tell.",
        Step(
            "Look for delivery errors in the producer's log at that time, and send any missing records again. Leave "
            "out those of transactions that were not committed."
        ),
        Step(
            "A client can also report such records as delivered. To find them, compare the producer's own record "
            f"of its sends with the topic, as {cite_page('guides/producers.md')} shows."
        ),
        Step(
            "If the leader changed at that time, set unclean.leader.election.enable=false, min.insync.replicas=2 "
            "and acks=all."
        ),
        Step(
            "If the producer had been idle, set producer.id.expiration.ms above its longest pause. Before Kafka "
            "3.4, the setting is transactional.id.expiration.ms."
        ),
    ),
    can_follow_lost_tail=True,
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
RESET = FindingClass(
    CODE,
    "reset",
    (INFO,),
    PROVEN,
    "The sequence numbers restart at an unexpected number.",
    rests_on=(),
    advice=Advice(
        "There is nothing to do, unless the producer's log shows delivery errors at that time."
    ),
)
CLASSES = (LOST, RESET)


class GapCause(StrEnum):
    """What else the log shows at a gap. It may be the cause."""

    EPOCH_BUMP = "epoch bump"
    PRODUCER_EXPIRY = "producer expiry"
    LEADER_CHANGE = "leader change"
    FIRST_BATCH = "first batch"
    UNEXPLAINED = "unexplained"


CAUSES = {
    GapCause.EPOCH_BUMP: "A new producer epoch begins here, but not at sequence 0",
    GapCause.PRODUCER_EXPIRY: "A snapshot between the two batches does not list the producer. So the broker had "
    "forgotten the producer, and accepted any sequence number",
    GapCause.LEADER_CHANGE: "The partition's leader changed between the two batches, so records that were not "
    "replicated may have been lost",
    GapCause.FIRST_BATCH: "The log is complete from offset 0, and it does not show the cause. The broker may have "
    "refused earlier requests (KAFKA-15591), or the topic may have been created again. A Java client may also "
    "have sent a batch that was meant for another topic",
    GapCause.UNEXPLAINED: "The log does not show the cause. A broker accepts such a batch only if it has lost the "
    "producer's state",
}

_ASSUMED = {
    GapContent.COMMITTED: [],
    GapContent.UNKNOWN: [Assumption.GAP_HELD_COMMIT],
    GapContent.OPEN: [Assumption.TRANSACTION_COMMITS],
}
_KINDS = ("gap", "first", "reset", "bump_not_zero")
"""The kinds of `silver.sequence_event` that are reported here. The others are duplicates and zombie writes."""


class _Expiry(NamedTuple):
    replica_id: int
    offset: int


_EXPIRIES = Query(
    _Expiry,
    """
    WITH entry AS (
        SELECT replica_id, end_offset, producer_id FROM {sidecar} LEFT SEMI JOIN {gaps} USING (replica_id)
        WHERE :gaps AND entry_kind = 'producer_snapshot'
    ), spanned AS (
        SELECT * FROM {gaps} JOIN (SELECT DISTINCT replica_id, end_offset FROM entry) USING (replica_id)
        WHERE previous_offset < end_offset AND end_offset <= `offset`
    )
    SELECT * FROM spanned LEFT ANTI JOIN entry USING (replica_id, end_offset, producer_id)""",
    needs=("gaps", "sidecar"),
    inputs={"gaps": "replica_id bigint, producer_id bigint, previous_offset bigint, offset bigint"},
    span=Span.NIGHTS,
)
"""The gaps that span a snapshot which does not list their producer."""


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each batch after a gap."""
    events, contents = list_events(facts)
    gaps = (
        (event.replica_id, event.producer_id, event.previous_offset, event.offset)
        for event in events
        if event.kind in ("gap", "reset")
    )
    expiries = set(facts.select(_EXPIRIES, gaps=gaps))
    version = find_present(facts)
    for event in events:
        place = event.replica_id, event.offset
        content = contents.get(place, GapContent.COMMITTED)
        if content is not GapContent.ABORTED:
            yield _describe(event, _choose_cause(event, place in expiries), content, version)


def list_events(facts: Facts) -> tuple[list[SequenceEvent], dict[tuple[int, int], GapContent]]:
    events = [event for event in facts.select(SEQUENCE_EVENTS) if event.kind in _KINDS]
    events = _recognise_gaps(facts, events)
    return events, classify_gaps(facts, [event for event in events if event.kind == "gap"])


def _recognise_gaps(facts: Facts, events: list[SequenceEvent]) -> list[SequenceEvent]:
    """Turns the step to a new epoch into a gap from 0, if that epoch is only the producer's next transaction."""
    bumps = [event for event in events if event.kind == "bump_not_zero" and event.is_transactional]
    spans = read_spans(facts, ((event.replica_id, event.producer_id) for event in bumps))
    gaps = {
        (event.replica_id, event.offset): event._replace(kind="gap", previous_sequence=None)
        for event in bumps
        if spans[event.replica_id, event.producer_id].has_epoch_per_txn
    }
    return [gaps.get((event.replica_id, event.offset), event) for event in events]


def _choose_cause(event: SequenceEvent, has_expired: bool) -> GapCause:
    if event.kind == "first":
        return GapCause.FIRST_BATCH
    if event.kind == "bump_not_zero":
        return GapCause.EPOCH_BUMP
    if has_expired:
        return GapCause.PRODUCER_EXPIRY
    if event.leader_epoch != event.previous_leader_epoch:
        return GapCause.LEADER_CHANGE
    return GapCause.UNEXPLAINED


def _explain_cause(cause: GapCause, version: Version | None) -> str:
    if cause is GapCause.FIRST_BATCH:
        return f"{CAUSES[cause]}, which is {get_defect(19012).cite(at_least=version)}"
    return CAUSES[cause]


def _describe(
    event: SequenceEvent, cause: GapCause, content: GapContent, version: Version | None
) -> Finding:
    kind = event.kind
    producer = f"producer {event.producer_id}"
    title = f"The sequence numbers of {producer} restart in {event.name}"
    if kind == "gap":
        first_missing = 0 if event.previous_sequence is None else event.previous_sequence + 1
        title = f"Sequences {first_missing}..{event.first_sequence - 1} of {producer} are missing in {event.name}"
    elif kind == "first":
        title = f"The first batch of {producer} in {event.name} begins at sequence {event.first_sequence} instead of 0"
    before = "The log has no earlier batch of this producer"
    if event.previous_offset is not None and event.previous_sequence is None:
        before = f"Its previous batch, at offset {event.previous_offset}, has another epoch, and each epoch begins at 0"
    elif event.previous_offset is not None:
        before = (
            f"Its previous batch, at offset {event.previous_offset}, ends with sequence "
            f"{event.previous_sequence}"
        )
    return event.describe(
        label=LOST.name if kind in ("gap", "first") else RESET.name,
        severity=MAJOR if kind == "gap" else INFO,
        assumes=[Assumption.SEQUENCES_BEGAN_IN_LOG] if kind == "first" else _ASSUMED[content],
        title=title,
        explanation=f"Producer {event.producer_id} epoch {event.producer_epoch} wrote sequence "
        f"{event.first_sequence} at offset {event.offset}. {before}. {_explain_cause(cause, version)}. Only the "
        "client can tell whether records were lost.",
        places=[
            event.cite(event.previous_offset, "last batch before it"),
            event.cite(
                event.offset, "its first batch" if kind == "first" else "first batch after it"
            ),
        ],
    )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    refuted_by="a batch with the missing numbers in a segment that is not in the copy",
)
