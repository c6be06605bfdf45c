"""Marks the ranges of earlier findings whose offsets mean other records since a truncation."""

from collections.abc import Iterable, Iterator

from pipeline.gold.proofs.proof import Proof
from pipeline.model.affected_range import AffectedRange
from pipeline.replay.log_coverage import ALWAYS
from pipeline.silver.facts import Facts
from pipeline.silver.truncations import Truncation
from schemas.gold import Effect


def mark_truncated(facts: Facts, proof: Proof, truncations: Iterable[Truncation]) -> Proof:
    """Returns a proof of an earlier run, in which the truncated records are not readable."""
    ranges = proof.finding.ranges
    for row in truncations:
        log = facts.replica_by_id[row.replica_id]
        is_about_new_log = any(
            (records.topic, records.partition) == (log.topic, log.partition)
            and (records.leader_epoch or 0) > row.earlier_epoch
            for records in proof.records
        )
        if not is_about_new_log:
            gone = AffectedRange.from_offsets(
                log.topic, log.partition, row.first_offset, ALWAYS, Effect.LOST
            )
            ranges = tuple(_mark(ranges, gone._replace(topic_id=log.topic_id)))
    return proof if ranges == proof.finding.ranges else proof.with_finding(ranges=ranges)


def keep_marks(proof: Proof, earlier: Proof) -> Proof:
    """The rules about applications go by offsets. So they find the same fault again in the other records."""
    if proof.finding.group_id is None:
        return proof
    ranges = proof.finding.ranges
    for gone in earlier.finding.ranges:
        if gone.is_readable is False and gone.effect is not Effect.BLOCKED:
            ranges = tuple(_mark(ranges, gone))
    return proof.with_finding(ranges=ranges)


def _mark(ranges: Iterable[AffectedRange], gone: AffectedRange) -> Iterator[AffectedRange]:
    for span in ranges:
        is_same_log = (span.topic, span.partition) == (gone.topic, gone.partition)
        if (
            span.is_readable is False
            or not is_same_log
            or span.topic_id not in (None, gone.topic_id)
        ):
            yield span
            continue
        yield from span.cut(span.first_offset, gone.first_offset)
        yield from span._replace(is_readable=False).cut(gone.first_offset, gone.last_offset + 1)
        yield from span.cut(gone.last_offset + 1, span.last_offset + 1)
