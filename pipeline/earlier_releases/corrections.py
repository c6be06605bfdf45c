"""Says which stored findings came from a rule that a later release has corrected. A run ends those.

If all findings of a class were false, its `corrected_in` says so. This module has the cases in which the logs must tell
the false findings from the true ones.
"""

from collections.abc import Callable, Mapping

from pipeline.applications.by_id import delivery
from pipeline.applications.by_id.report.delivery_rows import list_rows
from pipeline.applications.by_id.report.pipeline_findings import OLDER_ROWS
from pipeline.applications.by_position import spark_checkpoint
from pipeline.applications.by_position.spark_jobs.stable_offsets import may_have_transactions
from pipeline.detect import (
    duplicate_batch,
    hanging_transaction,
    lso_pinned,
    manual_abort,
    marker_audit,
    sequence_gap,
    write_outside_transaction,
    zombie_write,
)
from pipeline.detect.common.aborted_gaps import GapContent
from pipeline.detect.common.detector import Need
from pipeline.detect.common.producer_faults import may_be_by_operator
from pipeline.detect.common.rows import UNUSUAL_TXNS
from pipeline.earlier_releases.marker_corrections import (
    are_records_mistimed,
    is_marker_fault_refuted,
    is_marker_harmless,
)
from pipeline.gold.proofs.proof import RULE_VERSION, Proof
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.finding import CRITICAL, Finding
from pipeline.silver.facts import Facts, once_per_input
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import Effect

_SPARK_ADVICE_UNTIL_1_8 = "Check that the job reads this cluster."


def is_void(facts: Facts, proof: Proof) -> bool:
    """Whether all findings of its kind and release were false."""
    return proof.is_corrected or (facts.plan.is_redpanda and _rests_on_kafka(proof.finding))


def is_withdrawn(unmet_needs: Mapping[str, str | None], facts: Facts, proof: Proof) -> bool:
    """Whether its detector has run, and now explains the damage of an earlier release's finding differently."""
    if proof.rule_version >= RULE_VERSION or unmet_needs.get(proof.finding.code, "unknown"):
        return False
    return is_corrected(facts, proof.finding)


def is_corrected(facts: Facts, finding: Finding) -> bool:
    """Whether the logs show that a finding of an earlier release was false."""
    correction = _CORRECTIONS.get(finding.code)
    return correction is not None and correction(facts, finding)


def _rests_on_kafka(finding: Finding) -> bool:
    """Whether a finding takes the coordinators for Kafka's. Releases up to 1.7 made such findings on Redpanda."""
    is_hang = (
        finding.code in (hanging_transaction.CODE, lso_pinned.CODE) and finding.severity == CRITICAL
    )
    needs_commits = Need.CONSUMER_OFFSETS in get_detector(finding.code).needs
    return is_hang or needs_commits or finding.topic in INTERNAL_TOPICS


def _is_aborted_repeat(facts: Facts, finding: Finding) -> bool:
    """Earlier releases called a duplicate proven while its transaction could still be aborted."""
    return (finding.partition_name, finding.first_offset) in _locate_aborted_repeats(facts)


@once_per_input
def _locate_aborted_repeats(facts: Facts) -> set[tuple[str, int]]:
    events, uncommitted = duplicate_batch.list_repeats(facts)
    return {
        (event.name, event.offset)
        for event in events
        if duplicate_batch.UncommittedBatch(event.replica_id, event.offset, is_open=False)
        in uncommitted
    }


def _is_aborted_gap(facts: Facts, finding: Finding) -> bool:
    return (finding.partition_name, finding.first_offset) in _locate_aborted_gaps(facts)


@once_per_input
def _locate_aborted_gaps(facts: Facts) -> set[tuple[str, int]]:
    events, contents = sequence_gap.list_events(facts)
    return {
        (event.name, event.offset)
        for event in events
        if contents.get((event.replica_id, event.offset)) is GapContent.ABORTED
    }


def _is_no_zombie(facts: Facts, finding: Finding) -> bool:
    if finding.is_of(zombie_write.AFTER_FENCE):
        return are_records_mistimed(facts, finding)
    place = finding.partition_name, finding.first_offset
    return finding.is_of(zombie_write.STALE_COORDINATOR) and place in _locate_operators_markers(
        facts
    )


@once_per_input
def _locate_operators_markers(facts: Facts) -> set[tuple[str, int | None]]:
    txns = filter(may_be_by_operator, facts.select(UNUSUAL_TXNS))
    return {(txn.name, txn.marker_offset) for txn in txns}


def _was_stable_offset(facts: Facts, finding: Finding) -> bool:
    """Releases up to 1.8.0 took a last stable offset for the end of the log. Only their advice shows the release."""
    is_of_that_release = _SPARK_ADVICE_UNTIL_1_8 in str(finding.advice)
    if not (finding.is_of(spark_checkpoint.BEYOND_END) and is_of_that_release):
        return False
    rows = spark_checkpoint.list_own_positions(facts, finding)
    has_transactions = any(may_have_transactions(facts, row.key) for row in rows)
    return has_transactions and all(row.is_in_copied_log for row in rows)


def _has_other_cause(facts: Facts, finding: Finding) -> bool:
    """Whether the table still lacks its rows, but for another cause, or its versions no longer prove a loss."""
    entry = delivery.find_entry(facts.config, finding)
    if not (entry and entry.tables and finding.is_of(delivery.LOST, delivery.REMOVED)):
        return False
    rows = list_rows(facts, entry)
    if OLDER_ROWS in finding.instance_names[1:]:
        return all(row.older_rows_removed == 0 for row in rows)
    # A comparison with a doubt repairs nothing, so only `excuse_losses` can have withdrawn the ranges.
    is_doubtful = all(row.obstacle and row.lost_count is not None for row in rows)
    if entry.version and finding.is_of(delivery.LOST) and is_doubtful:
        return True
    return delivery.has_ranges(facts, entry, finding, Effect.LOST, Effect.REMOVED)


_CORRECTIONS: dict[str, Callable[[Facts, Finding], bool]] = {
    delivery.CODE: _has_other_cause,
    duplicate_batch.CODE: _is_aborted_repeat,
    manual_abort.CODE: is_marker_harmless,
    marker_audit.DETECTOR.code: is_marker_fault_refuted,
    sequence_gap.CODE: _is_aborted_gap,
    spark_checkpoint.CODE: _was_stable_offset,
    write_outside_transaction.CODE: are_records_mistimed,
    zombie_write.CODE: _is_no_zombie,
}
