"""The advice of a finding that this run has not found itself. Steps that destroy data are never given from memory."""

from pipeline.detect import hanging_transaction, lso_pinned, manual_abort
from pipeline.detect.common.detector import Repair
from pipeline.detect.markers.classes import MISSING, UNEXPECTED, VANISHED, WRONG_OUTCOME
from pipeline.gold.proofs.proof import Proof
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import INFO, Finding
from pipeline.replay.markers.outcome import Basis
from schemas.gold import END_REASONS, EndReason

AUDIT_AGAIN = Step(
    "To get the steps that are safe now, audit the running cluster, or a new copy of all brokers, with the same "
    "--output."
)
NEXT_MARKER = (
    "Do not abort. The producer's next marker in this partition also ends the records. A COMMIT marker commits them, "
    "and an ABORT marker discards them permanently."
)
WERE_COMMITTED = "The records at offsets {offsets} were committed."
MAY_BE_COMMITTED = "The records at offsets {offsets} may have been committed."
ABORT_NOT_CHECKED = "Do not abort yet. This run could not check whether an abort is safe."
AFTER_END = {
    EndReason.WRONG_MARKER: "Follow the advice of the open finding about this producer and partition, usually "
    "marker_audit/torn.",
    EndReason.OUTCOME_UNKNOWN: "Check whether the consumers got exactly the records that the application committed.",
    EndReason.RULE_CORRECTED: "Do not follow the advice that earlier runs gave for it.",
    EndReason.REFUTED: "Do not follow the advice that earlier runs gave for it.",
}
MARKER_WAS_PUNCTUAL = (
    "The marker was not lost, or was not due when the partition was copied. The earlier release compared the times of "
    "brokers whose clocks differ."
)
MARKER_IS_HARMLESS = (
    "The marker belongs to a transaction of the coordinator, or it only repeats an earlier marker and ended no "
    "records."
)
_OUTDATED_ADVICE = (
    "committed_offset",
    "fencing_storm",
    "id_hygiene",
    "lso_pinned",
    "slow_transaction",
)
"""Some advice of these detectors could cause damage before rule version 1."""


def _explain_correction(finding: Finding) -> str:
    if finding.is_of(MISSING, VANISHED):
        return MARKER_WAS_PUNCTUAL
    is_about_marker = finding.is_of(UNEXPECTED, WRONG_OUTCOME, manual_abort.MANUAL_ABORT)
    return MARKER_IS_HARMLESS if is_about_marker else ""


def recall_advice(proof: Proof) -> Advice:
    finding = proof.finding
    if finding.end_reason not in (None, EndReason.REPAIRED):
        reason = EndReason(str(finding.end_reason))
        why = _explain_correction(finding) if reason is EndReason.RULE_CORRECTED else ""
        return Advice(END_REASONS[reason], why, AFTER_END.get(reason, ""))
    saving = finding.advice.select_saving()
    if finding.code == hanging_transaction.CODE:
        if finding.end_reason:
            return Advice()
        if proof.outcome and proof.points_to_commit:
            fact = WERE_COMMITTED if proof.outcome.basis is Basis.LOST_COMMIT else MAY_BE_COMMITTED
            offsets = f"{finding.first_offset}..{proof.outcome.last_offset}"
            return Advice(fact.format(offsets=offsets), NEXT_MARKER, saving, AUDIT_AGAIN)
        return Advice(ABORT_NOT_CHECKED, saving, AUDIT_AGAIN)
    if finding.code == lso_pinned.CODE and finding.severity == INFO and finding.advice.commands:
        return Advice() if finding.end_reason else Advice(ABORT_NOT_CHECKED, AUDIT_AGAIN)
    if isinstance(proof.lifetime, Repair) and not finding.end_reason:
        return Advice(
            "This run could not check whether the fault was repaired.",
            saving,
            Step(
                f"To find out, and to get the steps that are safe now, {proof.lifetime.how_to_check}."
            ),
        )
    is_outdated = not proof.rule_version and finding.code in _OUTDATED_ADVICE
    return Advice() if is_outdated else finding.advice
