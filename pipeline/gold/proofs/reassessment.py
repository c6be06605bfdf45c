"""Fits the stored proofs to what this run knows, before it compares them with its own findings."""

from collections.abc import Sequence
from dataclasses import replace

from pipeline.applications.by_count.classes import OVERTAKEN
from pipeline.applications.by_position.consumers.classes import SKIPPED
from pipeline.detect.common.declarations import assume_position
from pipeline.gold.certainty.decision import decide_stored
from pipeline.gold.certainty.signs import Sign
from pipeline.gold.proofs.proof import WITHOUT_FILES, InputKind, Proof
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN
from pipeline.replay.markers.outcome import Basis
from pipeline.silver.facts import Facts

ASSUMPTIONS_SINCE = 2
"""The first `RULE_VERSION` whose findings list their assumptions."""


def follow_declaration(facts: Facts, proof: Proof) -> Proof:
    """The declaration of a group can come or go after its skip was found."""
    if proof.finding.end_reason or not proof.is_lasting:
        return proof
    finding = proof.finding
    # Settings without any application may only have been forgotten, so they take no proof away.
    may_be_forgotten = not facts.config.applications and proof.rule_version >= ASSUMPTIONS_SINCE
    if may_be_forgotten or not finding.is_of(SKIPPED, OVERTAKEN):
        return proof
    others = [item for item in finding.assumes if item is not Assumption.COMMITS_ARE_POSITION]
    assumes = (*assume_position(facts.config, finding.group_id, finding.topic), *others)
    return proof if assumes == tuple(finding.assumes) else set_assumptions(proof, assumes)


def weaken_outcome(proof: Proof) -> Proof:
    """What a text showed of hanging records may speak against a later abort, but never for one."""
    if proof.input_kind not in WITHOUT_FILES:
        return proof
    if proof.outcome is None or not proof.points_to_commit:
        return replace(proof, outcome=None)
    if proof.input_kind == InputKind.DUMP:
        return proof
    return replace(proof, outcome=proof.outcome._replace(basis=Basis.SIGNS_OF_LOST_COMMIT))


def set_assumptions(proof: Proof, assumes: Sequence[Assumption]) -> Proof:
    # A finding from an edited text does not last, so it never gets here.
    signs = [Sign.EXPORT] if proof.input_kind == InputKind.TEXT else []
    finding = decide_stored(proof.finding, get_detector(proof.finding.code), assumes, signs)
    return replace(proof, finding=finding, is_proven=finding.certainty == PROVEN)
