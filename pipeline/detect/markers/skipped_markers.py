"""Makes the findings about records that lost their marker, and that the next one ended with the opposite outcome.

That marker also ends the records of its own transaction, and rightly. Only their epochs can tell the two apart.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter

from pipeline.detect.common.epoch_records import (
    EpochRecords,
    format_epoch_records,
    read_epoch_records,
)
from pipeline.detect.common.rows import ExpectedMarkerRow, PartitionTxnRow
from pipeline.detect.hangs.open_transactions import WHY_MARKERS_GET_LOST
from pipeline.detect.markers.classes import FIRST_ENDED, TORN
from pipeline.detect.markers.remedies import REMEDIES
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.text import format_offsets, format_value
from pipeline.replay.markers.labels import MissingSign
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, ControlType
from schemas.gold import Effect

_UNLOCATED = (MissingSign.MARKER_COUNT, MissingSign.ONLY_BY_TIME, MissingSign.TWO_CLOCKS)
"""With these signs, it is not known which transaction lacks a marker, if any does."""
_get_writer = attrgetter("copy", "topic", "partition", "producer_id")
_LostOutcomes = Mapping[int | None, set[int | None]]
"""For each epoch of one producer, the outcomes of its transactions without a marker in the partition."""


def find_torn_by_next_marker(
    facts: Facts, txns: Sequence[PartitionTxnRow], missing: Sequence[ExpectedMarkerRow]
) -> Iterator[Finding]:
    """Yields a finding for each of the partition transactions."""
    lost_outcomes: dict[object, dict[int | None, set[int | None]]] = defaultdict(
        lambda: defaultdict(set)
    )
    for marker in missing:
        lost_outcomes[_get_writer(marker)][marker.producer_epoch].add(marker.outcome)
    located = {
        (_get_writer(marker), marker.outcome)
        for marker in missing
        if marker.missing_sign not in _UNLOCATED
    }
    for txn, parts in read_epoch_records(facts, txns).items():
        is_commit = txn.marker_type == ControlType.COMMIT
        opposite = ControlType.ABORT if is_commit else ControlType.COMMIT
        if txn.reason_code == Reason.SKIPPED or (_get_writer(txn), opposite) in located:
            yield _describe(txn, _select_torn(txn, parts, lost_outcomes[_get_writer(txn)]))
        else:
            yield _describe(txn, [], is_by_count=True)


def _select_torn(
    txn: PartitionTxnRow, parts: Sequence[EpochRecords], lost_outcomes: _LostOutcomes
) -> list[EpochRecords]:
    """Returns the epochs whose records have the wrong outcome, or nothing if one of them may also have others."""
    torn = [part for part in parts if lost_outcomes[part.producer_epoch] - {txn.marker_type}]
    for part in torn:
        epoch = part.producer_epoch
        may_own_marker = epoch == txn.max_epoch and (txn.marker_epoch or 0) <= epoch + 1
        if may_own_marker or txn.marker_type in lost_outcomes[epoch]:
            return []
    return torn


def _describe(
    txn: PartitionTxnRow, torn: Sequence[EpochRecords], *, is_by_count: bool = False
) -> Finding:
    """If `is_by_count`, the producer has too few markers, but it is not known which transaction lacks one."""
    is_proven = txn.reason_code == Reason.SKIPPED
    is_commit = txn.marker_type == ControlType.COMMIT
    marker, decided = ("COMMIT", "aborted") if is_commit else ("ABORT", "committed")
    effect = Effect.ABORTED if is_commit else Effect.LOST
    if torn:
        ranges = [span for part in torn for span in part.name_records(txn, effect)]
        records = f"records of {format_epoch_records(torn)}"
    else:
        ranges = txn.name_records(effect, is_partial=txn.batch_count != 1 or not is_proven)
        records = f"records of that transaction, from offset {txn.first_offset} on,"
    first, last = (torn[0], torn[-1]) if torn else (txn, txn)
    place = format_offsets([(first.first_offset or 0, last.last_offset or first.first_offset or 0)])
    remedy = REMEDIES[is_commit]
    lacks, whose = ("may have no", "a nearby") if is_by_count else ("has no", "its")
    if is_proven:
        opening = Advice(f"The {records} {remedy.fate}.")
    else:
        opening = Advice(
            Step(
                f"Find out from the application's log whether the {decided} transaction wrote to {txn.name}. The "
                f"finding about the missing marker has {whose} time."
            ),
            Case(
                "If it wrote nothing there, no record has the wrong outcome. Skip the other steps."
            ),
            Case(f"Otherwise, the {records} {remedy.fate}."),
        )
    return txn.describe_marker(
        label=TORN.name,
        assumes=[
            *Assumption.TRANSACTION_WROTE_HERE.unless(is_proven),
            *Assumption.MARKERS_ARE_OF_OTHERS.unless(not is_by_count),
        ],
        title=f"A transaction {'was' if is_proven else 'may have been'} partly committed and partly aborted "
        f"({txn.name} {place})",
        explanation=f"A transaction of {format_value(txn.transactional_id)} was {decided}, but {txn.name} {lacks} "
        f"marker for it. The next marker of producer {txn.producer_id} is the {marker} at offset {txn.marker_offset}, "
        f"with epoch {txn.marker_epoch}. It ended {'the' if is_proven else 'any'} {records} with the wrong outcome.",
        advice=Advice(
            opening,
            "" if torn else advise_separating(txn),
            Step(remedy.choose_repair(txn)),
            WHY_MARKERS_GET_LOST,
        ),
        refuted_by="a record of __transaction_state that is not in the copy and decided otherwise",
        places=[
            txn.cite(txn.marker_offset, "marker"),
            txn.cite(first.first_offset, FIRST_ENDED),
            *([txn.cite_transaction()] if is_proven else []),
        ],
        ranges=ranges,
    )


def advise_separating(txn: PartitionTxnRow) -> Advice:
    """After a lost marker, repairing all that the next marker ended would damage the next transaction."""
    if txn.batch_count == 1 or txn.topic == OFFSETS_TOPIC:
        return Advice()
    return Advice(
        Step(
            f"Offsets {txn.first_offset}..{txn.last_offset} of {txn.name} may also hold records of the producer's next "
            "transaction, which have the right outcome. So use the application's log to pick only the records of the "
            "torn transaction."
        )
    )
