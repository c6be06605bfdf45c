"""`visibility`: read_committed consumers get aborted records, or do not get committed ones.

Promise: A consumer with isolation.level=read_committed gets every committed record and no aborted record (KIP-98;
Kafka: `TransactionIndex`).

Rule: A broker uses its `.txnindex` files to tell consumers which records were aborted. The audit compares these files
with the markers in the log. It checks a transaction that begins in the retained and uncompacted part of the log. The
transaction must also end below the recovery point, unless the broker was stopped cleanly. If one of a broker's logs is
cut short, that broker is not checked, and the detector's state says so. Further replicas are checked too, if their
copies are complete and their batches agree. An incremental audit does that only when it reads a partition in full.
* `aborted_exposed`: An ABORT marker ends records, and the segment's `.txnindex` has other entries but none for this
  transaction.
* `committed_hidden`: An entry marks a committed transaction as aborted.
* `index_wrong`: The first offset or the marker of an entry does not match the log. This is minor if the entry is
  correct but ends before the segment of its file, because a broker rebuilds such a file when it starts
  (`TransactionIndex.sanityCheck`). It is info if the entry's producer has no transaction in the log. Such an entry
  hides nothing, and may be left over from a deleted topic.

The compacted part of each replica is checked too. The log cleaner removes aborted records, and keeps a marker for as
long as a record of its transaction remains. So a COMMIT marker must follow each transactional record that it has kept.
* `aborted_exposed`: An ABORT marker follows, no batch is missing in between, and no entry lists the records.
* `outcome_removed`: Batches are missing after the records. Either no marker follows although the broker has ended the
  transaction, or an ABORT marker follows and no entry lists the records. This replica serves them as committed. A
  replica that is built from its log holds them open, or hides them.

If a segment that was not copied, or a compaction during the copy, could explain such records, the verdict is unknown
instead. If the cleaner has removed an ABORT marker and the producer's next marker is a COMMIT, the log looks correct.
An incremental audit checks the compacted part only when it reads a partition in full.

If a segment has an aborted transaction and its `.txnindex` is missing or empty, that is not a finding, because the file
may not have been copied. The detector's state names the segment. If the segment's indexes were copied and the marker
had been flushed to disk, the verdict is unknown.

A running cluster does not show these files. But with read_committed, each Fetch response lists the aborted transactions
that a consumer must skip. The audit applies each list to the batches of its response, as a consumer does, and compares
the result with the markers. It asks the leaders, and with `--all-replicas` also the in-sync followers.
* `aborted_exposed`: A consumer gets records that an ABORT marker ends.
* `committed_hidden`: A consumer skips records that a COMMIT marker ends.
* `outcome_removed`: A consumer gets records whose producer's next marker is an ABORT, and the cleaner has removed
  batches in between.

If batches are missing between the records and the marker, both must be in one response. Otherwise the cleaner may have
removed the records' own marker during the fetch. The run counts such partitions under "Not checked", as it does for
records without a list.

Normal: Brokers up to 2.7 write entries for empty transactions. An entry may remain after compaction has removed its
transaction. In a copy of a running broker, the file may be older or newer than its log. A Fetch response may
list a transaction that has no record in it, or whose marker lies beyond the fetched offsets.

Refuted by: Another copy of the same `.txnindex` that is correct. For a Fetch response, a proxy that has changed it.
"""

# Tests: `tests/detect/test_compacted_records.py`, `tests/fetch/test_served_aborts.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.fetches.fetched_copies import is_fetched
from pipeline.detect.common.detector import (
    Detector,
    DetectorCoverage,
    DetectorLifecycle,
    DetectorReport,
    Lifetime,
    Need,
)
from pipeline.detect.common.visibility_classes import (
    CLASSES,
    CODE,
    EXPOSED_TITLE,
    REMOVED_TITLE,
    REWRITE_KEYS,
)
from pipeline.detect.files.broker_files import describe_distrusted
from pipeline.detect.files.compacted_records import Remnant, find_remnants
from pipeline.detect.files.txn_index_check import judge, list_judged_replicas, list_unusable_indexes
from pipeline.detect.files.txn_index_gaps import find_index_gaps
from pipeline.detect.served_aborts.comparison import list_logs_with_responses
from pipeline.detect.served_aborts.findings import find_served
from pipeline.model.advice import Advice
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import CRITICAL, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, format_value, plural
from pipeline.silver.facts import Facts
from schemas.gold import Effect

BROKER_MAY_BE_CAUSE = (
    "The application may be correct: a broker gives read_committed consumers the wrong records at some of these "
    "offsets. Follow the advice of the visibility finding about this topic first."
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transaction."""
    yield from judge(facts.select, list_judged_replicas(facts))
    proven = [remnant for remnant in _list_remnants(facts) if remnant.is_proven]
    for replicas in group_rows(proven, _identify_remnant).values():
        yield _describe_remnant(replicas)
    yield from find_served(facts)


def changes_reads(finding: Finding) -> bool:
    """Whether a finding says that consumers get other records than the markers allow."""
    return finding.code == CODE and finding.severity == CRITICAL


def name_as_cause(findings: Sequence[Finding]) -> list[Finding]:
    """Warns in the advice of an application's finding if a broker serves the same records wrongly."""
    get_subject = attrgetter("topic", "partition", "effect")
    wrong_ranges = group_rows(
        (span for finding in filter(changes_reads, findings) for span in finding.ranges),
        get_subject,
    )

    def is_explained(finding: Finding) -> bool:
        return finding.group_id is not None and any(
            span.first_offset <= wrong.last_offset and wrong.first_offset <= span.last_offset
            for span in finding.ranges
            for wrong in wrong_ranges[get_subject(span)]
        )

    return [
        replace(finding, advice=Advice(BROKER_MAY_BE_CAUSE, finding.advice))
        if is_explained(finding)
        else finding
        for finding in findings
    ]


def _list_remnants(facts: Facts) -> list[Remnant]:
    if is_fetched(facts.plan):
        return []
    remnants = find_remnants(facts, list_unusable_indexes(facts))
    return sorted(remnants, key=lambda row: (_identify_remnant(row), row.place.broker_id or 0))


def _identify_remnant(remnant: Remnant) -> tuple[int, str, int]:
    return remnant.place.copy, remnant.place.name, remnant.records.first_offset


def _describe_remnant(replicas: Sequence[Remnant]) -> Finding:
    """Makes one finding of the same records in several replicas."""
    remnant = max(replicas, key=attrgetter("is_aborted"))
    place = remnant.place
    records = remnant.records
    first = records.first_offset
    label = "outcome_removed"
    title = REMOVED_TITLE.format(name=place.name, offset=first)
    if remnant.is_aborted:
        label = "aborted_exposed"
        title = EXPOSED_TITLE.format(name=place.name, offset=first)
        effects = [Effect.ABORTED]
        detail = f"The ABORT marker at offset {records.marker_offset} ends them, and no .txnindex lists them."
    elif records.marker_offset is None:
        effects = [Effect.BLOCKED]
        detail = (
            "The broker has ended their transaction and serves them as committed, but no marker follows them. On a "
            "replica that is built from this log, they block read_committed consumers until the producer's next "
            "marker, and then take its outcome."
        )
    else:
        effects = [Effect.ABORTED, Effect.LOST]
        detail = (
            f"The producer's next marker is the ABORT at offset {records.marker_offset}, but no .txnindex lists "
            "them, so the broker serves them as committed. A replica that is built from this log hides them. Either "
            "they were aborted, or their own COMMIT marker was removed."
        )
    brokers = ", ".join(format_value(replica.place.broker_id) for replica in replicas)
    is_effect_known = len(effects) == 1
    is_dense = records.record_count == records.last_offset - first + 1
    return Finding(
        copy=place.copy,
        label=label,
        title=title,
        explanation=f"On {plural(len(replicas), 'broker')} {brokers}, the log cleaner has kept "
        f"{format_count(records.record_count, 'record')} of producer {records.producer_id} at offsets {first} to "
        f"{records.last_offset}. {detail}",
        advice=REWRITE_KEYS,
        refuted_by="another copy of the same replica in which these records are gone or have a COMMIT marker",
        places=[
            Place(place.topic, place.partition, first, "first batch"),
            Place(place.topic, place.partition, records.marker_offset, "marker"),
        ],
        ranges=[
            AffectedRange(
                place.topic,
                place.partition,
                first,
                records.last_offset,
                effect,
                record_count=records.record_count if is_effect_known else None,
                is_exact=is_dense and is_effect_known,
            )
            for effect in effects
        ],
        topic=place.topic,
        partition=place.partition,
        producer_id=records.producer_id,
        first_offset=first,
        last_offset=records.marker_offset or records.last_offset,
    )


def _describe_index_gaps(facts: Facts) -> Iterator[Doubt]:
    for gap in find_index_gaps(facts):
        if gap.is_due:
            message = (
                f"{gap.file} has an ABORT marker at offset {gap.marker_offset}, but its .txnindex is missing "
                "or empty. Copy that file again. If the broker lacks it too, read_committed consumers get aborted "
                "records"
            )
            yield make_doubt(DoubtKind.MISSING_TXN_INDEX, message, gap.topic, gap.partition)


def _describe_unproven_remnants(facts: Facts) -> Iterator[Doubt]:
    for replicas in group_rows(_list_remnants(facts), _identify_remnant).values():
        if any(remnant.is_proven for remnant in replicas):
            continue
        place = replicas[0].place
        records = replicas[0].records
        message = (
            f"{place.name} on broker {format_value(place.broker_id)} has compacted records of producer "
            f"{records.producer_id} at offsets {records.first_offset} to {records.last_offset} without a COMMIT "
            "marker. The copy may lack a segment, or the log cleaner may have run during the copy. Copy the "
            "partition again into an empty folder. If the records are still there, the log has lost their outcome"
        )
        yield make_doubt(DoubtKind.MISSING_PIECE, message, place.topic, place.partition)


def _explain_skip(facts: Facts) -> str | None:
    has_markers = any(segment.marker_count for segment in facts.segments)
    if is_fetched(facts.plan) and has_markers and not list_logs_with_responses(facts):
        return "needs the aborted transactions that the brokers list, which this copy lacks"
    return None


def _list_exceptions(facts: Facts) -> Iterator[str]:
    if is_fetched(facts.plan):
        yield "the .txnindex files themselves, and any replica that was not fetched (see --all-replicas)"
    yield from describe_distrusted(facts)
    if gaps := find_index_gaps(facts):
        yield (
            f"{format_count(len(gaps), 'segment')} with aborted transactions and a missing or empty .txnindex, such as "
            f"{gaps[0].file}"
        )


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    classes=CLASSES,
    refuted_by="another copy of the same .txnindex that is correct",
    lifecycle=DetectorLifecycle(lifetime=Lifetime.FILES),
    coverage=DetectorCoverage(
        explain_skip=_explain_skip,
        list_exceptions=_list_exceptions,
        list_doubts=lambda facts: [
            *_describe_index_gaps(facts),
            *_describe_unproven_remnants(facts),
        ],
    ),
    report=DetectorReport(
        affects_reads=True, get_cause_key=attrgetter("label", "topic", "partition")
    ),
)
