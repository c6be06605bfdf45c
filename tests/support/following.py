"""Several audits of the harness, as if they had one output."""

from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs.proof import Proof
from pipeline.gold.registry.detectors import BY_CODE
from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.run.stages import finding_passes
from schemas import gold
from tests.support.harness import Audit
from tests.support.safe_advice import check_advice


def follow_findings(facts, unmet_needs, memory, run_id):
    """Runs the detectors and compares their findings with the memory, as the stage `findings` does."""
    followed = finding_passes.follow(facts, unmet_needs, memory, run_id)
    findings, _ = finding_passes.advise(facts, followed.findings)
    followed = followed._replace(findings=findings)
    if isinstance(facts, Audit):  # Other tests make up their findings, with any advice.
        check_advice(followed.findings)
    return followed


def follow(*audits, memory=None, codes=None):
    """Returns the result of each audit. The proofs pass from one to the next as rows. `codes` limits the detectors."""
    results, logs, memory = [], {}, memory or Memory()
    for number, audit in enumerate(audits):
        needs = (
            find_unmet_needs(audit)
            if codes is None
            else dict.fromkeys(BY_CODE, "not tested") | dict.fromkeys(codes)
        )
        result = follow_findings(audit, needs, memory, f"n{number}")
        rows = (dict(zip(gold.PROOF.names, proof.to_row("", 0))) for proof in result.proofs)
        statuses = {
            row.finding_id: row.status for row in result.findings if row.status not in gold.ENDED
        }
        logs[f"n{number}"] = list(audit.replayed_logs.values())
        memory = Memory(
            list(map(Proof.from_row, rows)), statuses, read_logs=lambda run_id: logs.get(run_id, ())
        )
        results.append(result)
    return results


PRODUCER_RULES = (
    "hanging_transaction", "duplicate_batch", "zombie_write", "write_outside_transaction", "marker_audit",
    "mixed_epochs", "sequence_gap", "manual_abort",
)  # fmt: skip
"""The detectors about markers, epochs and sequences."""
