"""Holds back the advice of a finding until another finding is repaired. The steps that save records never wait."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.detect.replicas.classes import MISSED_MARKER
from pipeline.detect.served_offset import STILL_SERVED
from pipeline.detect.served_offsets.advice import warn_of_start
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from schemas.gold import CURRENT, Effect


def list_wrong_offsets(findings: Iterable[Finding]) -> list[Finding]:
    return [row for row in findings if row.is_of(*STILL_SERVED) and row.status in CURRENT]


def refer_to(wrong_offset: Finding) -> Step:
    return Step(
        f"{warn_of_start(wrong_offset.group_id)} First follow the steps of finding {wrong_offset.finding_id[:12]}."
    )


def wait_for_wrong_offsets(findings: Sequence[Finding]) -> list[Finding]:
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
            return _postpone(finding, wrong_offset, warn_of_start(wrong_offset.group_id))
        if finding.producer_id is not None and finding.producer_id in by_producer:
            warning = refer_to(by_producer[finding.producer_id]).text
            return replace(finding, advice=Advice(warning, finding.advice))
        return finding

    return list(map(hold_back, findings))


def wait_for_missed_markers(findings: Sequence[Finding]) -> list[Finding]:
    """Other detectors see only one replica, and could advise to abort a transaction that the others have committed."""
    missed = (row for row in findings if row.is_of(MISSED_MARKER))
    by_producer = group_rows(missed, attrgetter("producer_id"))

    def hold_back(finding: Finding) -> Finding:
        for cause in by_producer[finding.producer_id]:
            if finding.code != cause.code and _cites_batches(finding, cause):
                return _postpone(finding, cause, f"{cause.title}. Do not abort by hand.")
        return finding

    return list(map(hold_back, findings))


def _cites_batches(finding: Finding, missed: Finding) -> bool:
    """An open transaction also includes all later batches of its producer."""
    cited = [place.offset or 0 for place in missed.places if place.topic == missed.topic]
    is_open = any(span.effect is Effect.BLOCKED for span in missed.ranges)
    return any(
        (place.topic, place.partition) == (missed.topic, missed.partition)
        and (is_open or min(cited) <= (place.offset or 0) <= max(cited))
        for place in finding.places
    )


def _postpone(finding: Finding, cause: Finding, warning: str) -> Finding:
    advice = Advice(
        warning,
        finding.advice.select_saving(),
        Step(f"Follow the steps of finding {cause.finding_id[:12]}."),
        Step("The audit after these steps gives the advice for this finding."),
    )
    return replace(finding, advice=advice)
