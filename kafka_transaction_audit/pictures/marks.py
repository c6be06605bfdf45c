"""Finds the faults that a picture marks: the findings of a run, or what the DataFrame functions list."""

from collections.abc import Iterable

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from kafka_transaction_audit import transforms
from kafka_transaction_audit.pictures.copies import OneCopy
from kafka_transaction_audit.pictures.label_texts import format_label
from kafka_transaction_audit.pictures.rows import Mark
from kafka_transaction_audit.pictures.style import format_span
from kafka_transaction_audit.pictures.thinning import MAX_MARKS, PARTITION, compute_once
from pipeline.detect import (
    duplicate_batch,
    hanging_transaction,
    lso_pinned,
    served_offset,
    zombie_write,
)
from pipeline.gold.registry.detectors import get_class, get_offset_topic
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.report.examples import sort_findings
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import CURRENT


def mark_finding(finding: Finding) -> Mark:
    """Returns the mark of a finding. One about a group that has no offset points at the first commit that it cites."""
    offset_topic, offset = get_offset_topic(finding), finding.first_offset
    if offset is None and finding.group_id is not None:
        commits = (place for place in finding.evidence if f"{OFFSETS_TOPIC}-" in (place.file or ""))
        offset_topic, offset = OFFSETS_TOPIC, next((place.offset for place in commits), None)
    return Mark(
        label=format_label(finding.code, finding.label, finding.certainty == PROVEN),
        offset_topic=offset_topic,
        offset=offset,
        topic=finding.topic,
        partition=finding.partition,
        producer_id=finding.producer_id,
        transactional_id=finding.transactional_id,
        group_id=finding.group_id,
        time_ms=None if get_class(finding).has_record_times else finding.first_timestamp_ms,
        is_fault=finding.severity != INFO,
        is_consequence=finding.code == lso_pinned.CODE,
        title=finding.title,
        is_proven=finding.certainty == PROVEN,
        ranges=tuple(span for span in finding.ranges[:MAX_MARKS] if span.kind is None),
        is_only_in_snapshot=finding.is_of(hanging_transaction.SNAPSHOT_ONLY),
        finding_id=finding.finding_id,
        served_offset=_get_served_offset(finding),
    )


def _get_served_offset(finding: Finding) -> int | None:
    """The range of such a finding lies between the committed and the served offset."""
    if finding.ranges and finding.is_of(served_offset.AHEAD):
        return finding.ranges[0].last_offset + 1
    if finding.ranges and finding.is_of(served_offset.BEHIND):
        return finding.ranges[0].first_offset
    return None


def mark_records(finding: Finding) -> Mark | None:
    """Returns a mark at the first place of a finding in a partition, or None if it names none.

    That is its own offset, or else the start of its first range.
    """
    mark = mark_finding(finding)
    if mark.is_in_partition and mark.partition is not None:
        return mark
    if not finding.ranges:
        return None
    span = finding.ranges[0]
    offsets = format_span(span.first_offset, span.last_offset)
    return mark._replace(
        label=f"{mark.label}: {'' if span.is_exact else 'within '}{offsets}",
        offset_topic=span.topic,
        offset=span.first_offset,
        topic=span.topic,
        partition=span.partition,
    )


def mark_findings(findings: Iterable[Finding]) -> list[Mark]:
    """Returns a mark for each fault that has not ended, the most severe first. A suppression hides none."""
    return [
        mark_finding(finding)
        for finding in sort_findings(findings)
        if finding.severity != INFO and finding.status in (*CURRENT, "suppressed")
    ]


def find_marks(logs: OneCopy, history: DataFrame) -> list[Mark]:
    """Takes the `producer_history` of a subject, and returns its first hangs, zombie writes and duplicates.

    An open transaction that cannot be judged is marked as unproven, so that it does not look like a running one.
    """
    # Whole partitions go in, because a function claims less about rows that were filtered by producer.
    writers = history.select(*PARTITION, "producer_id").distinct()
    batches = compute_once(logs.batches.join(writers, list(PARTITION), "left_semi"))
    states = compute_once(logs.transaction_state)
    # Each function takes seconds, so it runs only if the subject has a batch that it could list.
    faults = {}
    if not history.where("is_transactional AND NOT is_control AND marker_offset IS NULL").isEmpty():
        still_open = transforms.open_transactions(batches, states, logs.extent)
        undecided = "marker_not_read" if logs.has_unreadable else "cannot_be_judged"
        faults[hanging_transaction.CODE] = still_open.where("status != 'running'").withColumns(
            {
                "is_proven": F.col("status") == "hanging",
                "kind": F.coalesce("kind", F.lit(undecided)),
            }
        )
    faults[zombie_write.CODE] = transforms.zombie_writes(batches, states, logs.extent)
    if not history.where("is_irregular").isEmpty():
        faults[duplicate_batch.CODE] = transforms.duplicates(batches)
    return [
        Mark(
            label=format_label(code, row["kind"], row["is_proven"]),
            offset_topic=row["topic"],
            offset=row["offset"],
            topic=row["topic"],
            partition=row["partition"],
            producer_id=row["producer_id"],
        )
        for code, rows in faults.items()
        for row in rows.join(writers, writers.columns, "left_semi")
        .orderBy(*PARTITION, "offset")
        .take(MAX_MARKS + 1)
    ]
