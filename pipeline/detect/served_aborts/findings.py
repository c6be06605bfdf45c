"""Makes the findings about transactions that a Fetch response lists wrongly."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.detect.common.visibility_classes import (
    ABORTED_EXPOSED,
    CODE,
    COMMITTED_HIDDEN,
    EXPOSED_TITLE,
    HIDDEN_TITLE,
    OUTCOME_REMOVED,
    REMOVED_TITLE,
    REWRITE_KEYS,
    identify_transaction,
)
from pipeline.detect.served_aborts.advice import (
    advise_asking_again,
    advise_on_exposed,
    advise_on_hidden,
    name_brokers,
)
from pipeline.detect.served_aborts.comparison import Link, Mismatch, find_mismatches
from pipeline.detect.served_aborts.extent import list_serving_brokers
from pipeline.model.advice import Advice
from pipeline.model.affected_range import AffectedRange, Writer
from pipeline.model.finding import Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, format_utc
from pipeline.silver.facts import Facts
from schemas.gold import Effect


def is_served(finding: Finding) -> bool:
    """Whether a finding rests on Fetch responses. Only new responses can then show a repair."""
    return finding.code == CODE and bool(list_serving_brokers(finding))


def find_served(facts: Facts) -> Iterator[Finding]:
    by_marker = defaultdict(list)
    for row, link in find_mismatches(facts):
        if link is not Link.UNKNOWN:
            log = facts.replica_by_id[row.replica_id]
            is_outcome_known = row.is_skipped or link is Link.WHOLE
            by_marker[log.key, row.marker_offset, row.is_skipped, is_outcome_known].append(row)
    # A broker that this run did not ask still has its fault.
    earlier_brokers = {
        identify_transaction(finding): finding.instance_names
        for finding in filter(is_served, facts.earlier_findings)
    }
    for (*_, is_outcome_known), rows in by_marker.items():
        finding = _describe_served(facts, rows, is_outcome_known=is_outcome_known)
        names = {*finding.instance_names, *earlier_brokers.get(identify_transaction(finding), ())}
        yield replace(finding, instance_names=tuple(sorted(names)))


def _describe_served(facts: Facts, rows: Sequence[Mismatch], *, is_outcome_known: bool) -> Finding:
    """Makes one finding of a transaction, which can be in several responses of several brokers."""
    first = min(rows, key=attrgetter("first_offset"))
    log = facts.replica_by_id[first.replica_id]
    brokers = sorted({row.broker_id for row in rows})
    by_replica = group_rows(rows, attrgetter("replica_id")).values()
    count = max(sum(row.record_count for row in own) for own in by_replica)
    if first.is_skipped:
        finding_class, title, effects = COMMITTED_HIDDEN, HIDDEN_TITLE, [Effect.LOST]
        detail = f"listed them as aborted. But the COMMIT marker at offset {first.marker_offset} ends them."
        advice = advise_on_hidden(facts, log, first, brokers)
    elif is_outcome_known:
        finding_class, title, effects = ABORTED_EXPOSED, EXPOSED_TITLE, [Effect.ABORTED]
        detail = f"did not list them as aborted. But the ABORT marker at offset {first.marker_offset} ends them."
        copied = facts.copied_logs[log.replica_id]
        is_compacted = max(first.first_offset, copied.copied_from) < copied.complete_from
        advice = REWRITE_KEYS if is_compacted else advise_on_exposed(facts, log, first, brokers)
    else:
        finding_class, title, effects = (
            OUTCOME_REMOVED,
            REMOVED_TITLE,
            [Effect.ABORTED, Effect.LOST],
        )
        detail = (
            f"did not list them as aborted. The producer's next marker is the ABORT at offset {first.marker_offset}. "
            "Either they were aborted, or the log cleaner has removed their own COMMIT marker."
        )
        advice = REWRITE_KEYS
    return Finding(
        copy=log.copy,
        label=finding_class.name,
        title=title.format(name=f"{log.topic}-{log.partition}", offset=first.first_offset),
        explanation=f"The fetch of {format_utc(first.fetched_ms)} got {format_count(count, 'record')} of producer "
        f"{first.producer_id} with read_committed. The response of {name_brokers(brokers)} {detail}",
        advice=Advice(advice, advise_asking_again(log)),
        refuted_by="a proxy that has changed the Fetch response, and that consumers do not use",
        places=[
            Place(log.topic, log.partition, first.first_offset, "first batch"),
            Place(log.topic, log.partition, first.marker_offset, "marker"),
        ],
        ranges=[
            AffectedRange(
                log.topic,
                log.partition,
                row.first_offset,
                row.last_offset,
                effect,
                record_count=row.record_count if is_outcome_known else None,
                is_exact=is_outcome_known and row.is_dense,
                writer=Writer(row.producer_id) if is_outcome_known else None,
            )
            for row in rows
            for effect in effects
        ],
        topic=log.topic,
        partition=log.partition,
        producer_id=first.producer_id,
        producer_epoch=first.marker_epoch,
        first_offset=first.first_offset,
        last_offset=first.marker_offset,
        record_count=count,
        instance_names=tuple(map(str, brokers)),
    )
