"""Brings the open assumptions of stored findings up to date, before a run compares them with its own.

The declaration of a group can come or go after its skip was found. And releases up to 1.5 stored findings as proven
that rest on an assumption. These stay open as unproven findings, unless the run proves them itself.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pipeline.applications.by_count.classes import (
    OVERTAKEN,
    REPEATED_REWIND,
    SKIPPED_AFTER_ABORT,
    SKIPPED_DELETED_INPUT,
)
from pipeline.applications.by_count.declared_application import MISSING_OUTPUT
from pipeline.applications.by_id import delivery
from pipeline.applications.by_position.consumers.classes import SKIPPED
from pipeline.applications.by_position.spark_checkpoint import BEYOND_END
from pipeline.applications.streams.streams_state import CHANGELOG_TRIMMED
from pipeline.detect.common.declarations import assume_position
from pipeline.detect.markers.classes import TORN
from pipeline.gold.certainty.decision import decide_stored
from pipeline.gold.certainty.signs import Sign
from pipeline.gold.proofs.proof import WITHOUT_FILES, InputKind, Proof
from pipeline.gold.registry.detectors import get_detector
from pipeline.model import earlier_formats
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.text import sanitise
from pipeline.replay.markers.outcome import Basis
from pipeline.silver.facts import Facts
from pipeline.silver.topic_graph import Detour
from schemas.gold import Effect

_ASSUMPTIONS_SINCE = 2
"""The first `RULE_VERSION` whose findings list their assumptions."""
_MARKER_ASSUMPTIONS_SINCE = 4
"""The first one in which the findings about lost markers do so."""
_MAY_LACK_RECORDS = (
    "An earlier release counted these records. It could miss a loss after several aborts in a row, so more records "
    "may be lost than the ranges name."
)
_CHECK_FIRST = (
    "An earlier release called this proven, but it rests on an assumption. Check that assumption before you "
    "follow these steps."
)


def reassess(facts: Facts, proof: Proof) -> Proof:
    """Returns a stored proof with the assumptions that are open in this run."""
    if proof.input_kind in WITHOUT_FILES:
        proof = _weaken_outcome(proof)
    if proof.finding.is_of(SKIPPED_AFTER_ABORT) and proof.finding.is_lower_bound is None:
        proof = proof.with_finding(
            is_lower_bound=True, advice=Advice(_MAY_LACK_RECORDS, proof.finding.advice)
        )
    if proof.finding.end_reason or not proof.is_lasting:
        return proof
    if proof.rule_version < _ASSUMPTIONS_SINCE and proof.is_proven:
        proof = _open_unstated(proof, _find_unstated(facts, proof.finding))
    if proof.rule_version < _MARKER_ASSUMPTIONS_SINCE and not proof.finding.assumes:
        proof = _reassess_lost_marker(proof)
    finding = proof.finding
    # Settings without any application may only have been forgotten, so they take no proof away.
    may_be_forgotten = not facts.config.applications and proof.rule_version >= _ASSUMPTIONS_SINCE
    if may_be_forgotten or not finding.is_of(SKIPPED, OVERTAKEN):
        return proof
    others = [item for item in finding.assumes if item is not Assumption.COMMITS_ARE_POSITION]
    assumes = (*assume_position(facts.config, finding.group_id, finding.topic), *others)
    return proof if assumes == tuple(finding.assumes) else _set_assumptions(proof, assumes)


def _weaken_outcome(proof: Proof) -> Proof:
    """What a text showed of hanging records may speak against a later abort, but never for one."""
    if proof.outcome is None or not proof.points_to_commit:
        return replace(proof, outcome=None)
    if proof.input_kind == InputKind.DUMP:
        return proof
    return replace(proof, outcome=proof.outcome._replace(basis=Basis.SIGNS_OF_LOST_COMMIT))


def _set_assumptions(proof: Proof, assumes: Sequence[Assumption]) -> Proof:
    # A finding from an edited text does not last, so it never gets here.
    signs = [Sign.EXPORT] if proof.input_kind == InputKind.TEXT else []
    finding = decide_stored(proof.finding, get_detector(proof.finding.code), assumes, signs)
    return replace(proof, finding=finding, is_proven=finding.certainty == PROVEN)


def _reassess_lost_marker(proof: Proof) -> Proof:
    finding = proof.finding
    is_from_elsewhere = earlier_formats.rests_on_other_partition(finding.explanation)
    if proof.outcome and is_from_elsewhere and proof.outcome.basis is Basis.LOST_COMMIT:
        proof = replace(proof, outcome=proof.outcome._replace(basis=Basis.COMMITTED_ELSEWHERE))
        return _set_assumptions(proof, [Assumption.OUTCOME_AS_ELSEWHERE])
    if not finding.is_of(TORN):
        return proof
    if is_from_elsewhere:
        return _open_unstated(proof, Assumption.PARTITION_WAS_ADDED)
    may_be_lost_commit = all(span.effect is Effect.LOST for span in finding.ranges)
    if may_be_lost_commit and earlier_formats.is_torn_by_next_marker(finding.explanation):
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
    return _set_assumptions(proof, [assumption])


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
