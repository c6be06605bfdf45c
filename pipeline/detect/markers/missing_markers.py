"""Makes the findings about a completed transaction that has no marker in one of its partitions."""

from dataclasses import replace

from pipeline.detect.common.rows import ExpectedMarkerRow
from pipeline.detect.hangs.open_transactions import WHY_MARKERS_GET_LOST
from pipeline.detect.markers.classes import MISSING, VANISHED
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MINOR, Finding
from pipeline.model.manual import cite_page
from pipeline.model.text import format_utc, format_value
from pipeline.replay.markers.labels import MissingSign
from pipeline.wire.batch import CONTROL_COMMIT
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_CHECK_FOR_LOSS = Step(
    "Check with the application's log whether the partition has all records that the transaction wrote to it. Some may "
    "have been lost together with the marker. Records that retention or compaction has removed do not count."
)
_SIGNS: dict[str, tuple[Assumption, str]] = {
    MissingSign.MARKER_COUNT: (
        Assumption.MARKERS_ARE_OF_OTHERS,
        "the markers of that time in {name} are too few for the producer's transactions, or in another order",
    ),
    MissingSign.ONLY_BY_TIME: (
        Assumption.MARKERS_ARE_OF_OTHERS,
        "no marker in {name} has the time of that decision. By their order, each transaction can have its marker, "
        "so a broker's clock may have been wrong instead",
    ),
    MissingSign.EARLY_RECORDS: (
        Assumption.TRANSACTION_WROTE_HERE,
        "{name} has no marker for it, although the producer's first records there seem to be its own",
    ),
    MissingSign.COPY_TIME: (
        Assumption.COPY_FOLLOWED_MARKER,
        "the copy of {name} has no marker for it",
    ),
    MissingSign.TWO_CLOCKS: (Assumption.CLOCKS_AGREE, "the copy of {name} has no marker for it"),
}
"""What each sign leaves open, and what the partition shows."""


def describe_missing(marker: ExpectedMarkerRow) -> Finding:
    name = f"{marker.topic}-{marker.partition}"
    decided = "COMMIT" if marker.outcome == CONTROL_COMMIT else "ABORT"
    assumption, shown = _SIGNS.get(marker.missing_sign or "", (None, "{name} has no marker for it"))
    return Finding(
        assumes=[assumption] if assumption else [],
        copy=marker.copy,
        label=MISSING.name,
        title=f"The {decided} marker of a completed transaction {'may be' if assumption else 'is'} missing in {name}",
        explanation=f"The coordinator of transactional id {marker.transactional_id} decided {decided} at offset "
        f"{format_value(marker.prepare_offset)} of {TXN_TOPIC}-{marker.coordinator_partition}, and then recorded "
        f"the transaction as complete. But {shown.format(name=name)}.",
        advice=Advice(
            Step(assumption.value.how_to_settle) if assumption else "",
            Step(f"Check whether the records of the transaction in {name} are still open."),
            Case(
                "If they are, follow the steps of the hanging_transaction or lso_pinned finding for that partition."
            ),
            Case("If a later marker has ended them with the same outcome, they need no repair."),
            Case(
                "If it had the opposite outcome, follow the steps of the torn finding. If there is none, repair the "
                f"records of this transaction as {cite_page('guides/repair.md')} describes."
            ),
            _CHECK_FOR_LOSS
            if marker.outcome == CONTROL_COMMIT and marker.topic != OFFSETS_TOPIC
            else "",
            WHY_MARKERS_GET_LOST,
            "In a compacted topic, the log cleaner can remove a marker too.",
        ),
        refuted_by="the marker, in a segment that is not in the copy",
        places=[marker.cite_decision("decision")],
        topic=marker.topic,
        partition=marker.partition,
        producer_id=marker.producer_id,
        producer_epoch=marker.prepare_epoch,
        transactional_id=marker.transactional_id,
        first_offset=marker.prepare_offset,
        first_timestamp_ms=marker.prepare_ms,
        last_timestamp_ms=marker.complete_ms,
    )


def describe_vanished(marker: ExpectedMarkerRow) -> Finding:
    """The logs prove that the partition has no record of the transaction, but not that it ever had one."""
    assert marker.prepare_ms is not None  # `select_vanished` requires it.
    name = f"{marker.topic}-{marker.partition}"
    finding = describe_missing(marker)
    finding = replace(
        finding,
        label=VANISHED.name,
        explanation=f"{finding.explanation} It has no record of that transaction either, although that part of the "
        "log is whole and not compacted.",
    )
    if marker.outcome != CONTROL_COMMIT:
        return replace(
            finding,
            severity=MINOR,
            title=f"An aborted transaction has neither records nor a marker in {name}",
            advice=Advice("This transaction needs no repair, because it was aborted."),
        )
    return replace(
        finding,
        title=f"A committed transaction may be gone from {name}"
        if finding.assumes
        else f"A committed transaction is gone from {name}, so any records that it wrote there are lost",
        advice=Advice(
            *(Step(assumption.value.how_to_settle) for assumption in finding.assumes),
            "Each transaction that is gone from this partition has its own finding. Follow these steps for each "
            "committed one.",
            Step(
                f"If a former leader of {name} is still stopped, copy its log before you start it. It may hold the "
                "records, and deletes them when it joins the cluster."
            ),
            Step(
                f"Find out what {marker.transactional_id} wrote to {name} in the transaction that it committed at "
                f"{format_utc(marker.prepare_ms)}. Use that copy, or the application's log or input."
            ),
            Case(
                "If it added the partition and never wrote to it, nothing is lost. Skip the next step."
            ),
            Step(
                f"Send only the records of {name} again, unless someone has already done so. Do not repeat the whole "
                "transaction, because that would duplicate its records in other partitions. A consumer that read "
                "the records before they were lost gets them twice."
            ),
            Step(
                "Look for an unclean leader election of this partition in the controller's log, and for a broker "
                "that lost data on its disk. Either can remove committed records."
            ),
        ),
    )
