"""Holds back the advice that could start a group while its coordinator serves a wrong offset."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pipeline.detect.served_offset import STILL_SERVED
from pipeline.detect.served_offsets.advice import warn_of_start
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding
from schemas.gold import CURRENT


def list_wrong_offsets(findings: Iterable[Finding]) -> list[Finding]:
    return [row for row in findings if row.is_of(*STILL_SERVED) and row.status in CURRENT]


def refer_to(wrong_offset: Finding) -> Step:
    return Step(
        f"{warn_of_start(wrong_offset.group_id)} First follow the steps of finding {wrong_offset.finding_id[:12]}."
    )


def hold_back_advice(findings: Sequence[Finding]) -> list[Finding]:
    """Nearly every remedy for an application ends with a restart, so the group's other findings have to wait.

    A finding about its producer, such as a hang, may be urgent for other groups. It keeps its steps after a warning.
    """
    wrong_offsets = list_wrong_offsets(reversed(findings))
    by_group = {row.group_id: row for row in wrong_offsets}
    by_producer = {row.producer_id: row for row in wrong_offsets if row.producer_id is not None}

    def hold_back(finding: Finding) -> Finding:
        if finding.is_of(*STILL_SERVED) or finding.end_reason:
            return finding
        if wrong_offset := by_group.get(finding.group_id):
            later = Step("The audit after these steps gives the advice for this finding.")
            return replace(finding, advice=Advice(refer_to(wrong_offset), later))
        if finding.producer_id is not None and finding.producer_id in by_producer:
            warning = refer_to(by_producer[finding.producer_id]).text
            return replace(finding, advice=Advice(warning, finding.advice))
        return finding

    return list(map(hold_back, findings))
