"""Decides what unproven findings mean for the verdict, for every kind of input.

* A finding that would pass if it were proven also passes while it is not.
* Any other unproven finding makes the verdict unknown if it is critical, if only the form of the input or a wrong
  clock keeps it from being proven, or if its class has a rule for that (`pipeline.gold.registry.doubt_rules`).

Tests: `tests/gate/test_unproven_verdicts.py`.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.detect import committed_offset, hanging_transaction, lso_pinned
from pipeline.detect.replica_divergence import is_about_outcomes
from pipeline.gate.policy import can_fail, is_failing
from pipeline.gold.certainty.advice import advise_settling
from pipeline.gold.registry.detectors import get_class
from pipeline.gold.registry.doubt_rules import apply_doubt_rules, make_finding_doubt
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, PROVEN, PROVEN_IF_COMPLETE, Finding
from pipeline.settings.sections import Gate
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import CURRENT


def fails_if_proven(finding: Finding, gate: Gate) -> bool:
    """Whether a finding would fail the run with the severity that a proof would give it."""
    severity = finding.severity
    if finding.certainty not in (PROVEN, PROVEN_IF_COMPLETE):
        severity = get_class(finding).gate.severity_if_proven or severity
    return is_failing(replace(finding, severity=severity, certainty=PROVEN), gate)


def list_unproven_doubts(
    findings: Iterable[Finding], gate: Gate, declarations: Sequence[Mapping[str, Any]] = ()
) -> list[Doubt]:
    """Returns the doubts that the selected findings cause. Each names the first such finding of its subject."""
    unproven = [row for row in findings if row.certainty != PROVEN and fails_if_proven(row, gate)]
    doubts = apply_doubt_rules(unproven, declarations)
    subjects = {(doubt.group_id, doubt.partitions) for doubt in doubts}
    for finding in unproven:
        prevents_pass = finding.severity == CRITICAL or finding.certainty == PROVEN_IF_COMPLETE
        prevents_pass |= Assumption.CLOCKS_AGREE in finding.assumes
        if prevents_pass and not is_failing(finding, gate):
            doubt = _describe(finding)
            if (subject := (doubt.group_id, doubt.partitions)) not in subjects:
                subjects.add(subject)
                doubts.append(doubt)
    return doubts


def _describe(finding: Finding) -> Doubt:
    if finding.group_id is not None:
        subject = f"group {finding.group_id}"
    elif finding.topic is not None and finding.partition is not None:
        subject = finding.partition_name
    else:
        subject = finding.topic or finding.transactional_id or "the input"
    message = (
        f"{subject} has an unproven {finding.code} finding, which would fail the run if it were proven. "
        f"See finding {finding.finding_id[:12]}. {advise_settling(finding)}"
    )
    return make_finding_doubt(DoubtKind.UNPROVEN_FAULT, message, finding)


def drop_excused(
    doubts: Iterable[Doubt], findings: Iterable[Finding], selected: Iterable[Finding], gate: Gate
) -> list[Doubt]:
    """Leaves out the detectors' doubts about faults that would pass. Doubts about unread input stay.

    The run still stores all of them, because answers and a later `gate` need them.
    """
    excused_replicas = _locate_unproven_differences(
        row for row in findings if row.status in (*CURRENT, "suppressed")
    ) - _locate_unproven_differences(
        row for row in selected if is_about_outcomes(row) and fails_if_proven(row, gate)
    )

    def is_excused(doubt: Doubt) -> bool:
        if doubt.kind is DoubtKind.MAY_HANG:
            return not any(_can_hang_fail(topic, gate) for topic, _ in doubt.partitions)
        return doubt.kind is DoubtKind.REPLICAS_MAY_DIFFER and doubt.partitions <= excused_replicas

    return [doubt for doubt in doubts if not (doubt.partitions and is_excused(doubt))]


def _locate_unproven_differences(findings: Iterable[Finding]) -> set[tuple[str | None, int | None]]:
    return {
        (row.topic, row.partition) for row in findings if is_about_outcomes(row) and row.assumes
    }


def _can_hang_fail(topic: str, gate: Gate) -> bool:
    """A hang has findings of several detectors. Pending offsets can be those of any topic."""
    if topic == OFFSETS_TOPIC and can_fail(committed_offset.CODE, None, gate):
        return True
    return any(can_fail(code, topic, gate) for code in (hanging_transaction.CODE, lso_pinned.CODE))
