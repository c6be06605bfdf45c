"""Brings the proofs of earlier releases into today's form, before a run compares them with its own.

Releases up to 1.5 stored findings as proven that rest on an assumption. These stay open as unproven findings, unless
the run proves them itself.
"""

from dataclasses import replace

from pipeline.applications.by_count.classes import (
    REPEATED_REWIND,
    SKIPPED_AFTER_ABORT,
    SKIPPED_DELETED_INPUT,
)
from pipeline.applications.by_count.declared_application import MISSING_OUTPUT
from pipeline.applications.by_id import delivery
from pipeline.applications.by_position.consumers.classes import SKIPPED
from pipeline.applications.by_position.spark_checkpoint import BEYOND_END
from pipeline.applications.streams.streams_state import CHANGELOG_TRIMMED
from pipeline.detect.markers.classes import TORN
from pipeline.gold.proofs.proof import Proof
from pipeline.gold.proofs.reassessment import ASSUMPTIONS_SINCE, set_assumptions
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.text import sanitise
from pipeline.replay.markers.outcome import Basis
from pipeline.silver.facts import Facts
from pipeline.silver.topic_graph import Detour
from schemas.gold import Effect

_MARKER_ASSUMPTIONS_SINCE = 4
"""The first `RULE_VERSION` in which the findings about lost markers list their assumptions."""
_MAY_LACK_RECORDS = (
    "An earlier release counted these records. It could miss a loss after several aborts in a row, so more records "
    "may be lost than the ranges name."
)
_CHECK_FIRST = (
    "An earlier release called this proven, but it rests on an assumption. Check that assumption before you "
    "follow these steps."
)
_COMMITTED_ELSEWHERE = "another partition has a COMMIT marker of the transaction."
_TORN_BY_EPOCH = "and each transaction of this producer has its own epoch."
_TORN_BY_NEXT_MARKER = (
    "its own marker never came, and the next one of its producer ended its records"
)


def convert_proof(facts: Facts, proof: Proof) -> Proof:
    """Adds the assumptions and the warnings that the release of a proof did not state."""
    if proof.finding.is_of(SKIPPED_AFTER_ABORT) and proof.finding.is_lower_bound is None:
        proof = proof.with_finding(
            is_lower_bound=True, advice=Advice(_MAY_LACK_RECORDS, proof.finding.advice)
        )
    if proof.finding.end_reason or not proof.is_lasting:
        return proof
    if proof.rule_version < ASSUMPTIONS_SINCE and proof.is_proven:
        proof = _open_unstated(proof, _find_unstated(facts, proof.finding))
    if proof.rule_version < _MARKER_ASSUMPTIONS_SINCE and not proof.finding.assumes:
        proof = _reassess_lost_marker(proof)
    return proof


def _reassess_lost_marker(proof: Proof) -> Proof:
    finding = proof.finding
    is_from_elsewhere = _rests_on_other_partition(finding.explanation)
    if proof.outcome and is_from_elsewhere and proof.outcome.basis is Basis.LOST_COMMIT:
        proof = replace(proof, outcome=proof.outcome._replace(basis=Basis.COMMITTED_ELSEWHERE))
        return set_assumptions(proof, [Assumption.OUTCOME_AS_ELSEWHERE])
    if not finding.is_of(TORN):
        return proof
    if is_from_elsewhere:
        return _open_unstated(proof, Assumption.PARTITION_WAS_ADDED)
    may_be_lost_commit = all(span.effect is Effect.LOST for span in finding.ranges)
    if may_be_lost_commit and _is_torn_by_next_marker(finding.explanation):
        return _open_unstated(proof, Assumption.TRANSACTION_WROTE_HERE)
    return proof


def _open_unstated(proof: Proof, assumption: Assumption | None) -> Proof:
    """The old count and ranges may be too large, so they must not add to those of a later proof as exact."""
    finding = proof.finding
    if assumption is None:
        return proof
    proof = replace(proof, counted=None).with_finding(
        advice=Advice(_CHECK_FIRST, finding.advice),
        ranges=[span._replace(record_count=None, is_exact=False) for span in finding.ranges],
    )
    return set_assumptions(proof, [assumption])


def _find_unstated(facts: Facts, finding: Finding) -> Assumption | None:
    """Returns what a proof of an earlier release has assumed, apart from the declaration of its group."""
    if finding.is_of(SKIPPED):
        # Only a skip between a negative commit and the next one has both times.
        is_after_reset = None not in (finding.first_timestamp_ms, finding.last_timestamp_ms)
        return Assumption.TIMESTAMP_IS_ARRIVAL if is_after_reset else None
    if finding.is_of(MISSING_OUTPUT, SKIPPED_DELETED_INPUT, delivery.LOST):
        return Assumption.OUTPUT_FOLLOWS_INPUT if _has_relay(facts, finding) else None
    if finding.is_of(REPEATED_REWIND):
        return Assumption.NO_INTENDED_RESET
    if finding.is_of(BEYOND_END):
        return Assumption.OFFSETS_PRECEDE_BATCH
    if finding.is_of(CHANGELOG_TRIMMED):
        return Assumption.OLD_ENTRIES_ARE_NEEDED
    return None


def _has_relay(facts: Facts, finding: Finding) -> bool:
    """Whether the group writes to a topic from which another group may deliver its declared output."""
    entries = [
        entry for entry in facts.config.applications if sanitise(entry.name) == finding.group_id
    ]
    outputs = {topic for entry in entries for topic in entry.output_topics}
    if not outputs:
        return False
    for copy in {log.copy for log in facts.replicas}:
        detours = facts.get_topic_graph(copy).find_detours(entries[0].name, outputs)
        if not {Detour.RELAY, Detour.UNKNOWN_READER}.isdisjoint(detours.values()):
            return True
    return False


def _rests_on_other_partition(explanation: str) -> bool:
    """Whether a hang or a torn transaction of 1.5.0 took its outcome from a marker of the same epoch elsewhere."""
    return _COMMITTED_ELSEWHERE in explanation or _TORN_BY_EPOCH in explanation


def _is_torn_by_next_marker(explanation: str) -> bool:
    """Whether a release up to 1.5.0 called a transaction torn because it had lost its marker."""
    return _TORN_BY_NEXT_MARKER in explanation
