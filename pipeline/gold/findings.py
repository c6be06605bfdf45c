"""Runs the detectors, and completes their findings with what no detector has to provide.

`pipeline/gold/registry/detectors.py` lists the detectors. `pipeline/run/stages/finding_passes.py` calls these passes
in order.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import reduce
from typing import Any

from pipeline.detect.common.applications import select_applications
from pipeline.detect.common.detector import Detector
from pipeline.detect.replicas.elections import Elections, find_unclean_elections
from pipeline.gold.certainty.advice import fit_advice
from pipeline.gold.certainty.decision import decide_findings
from pipeline.gold.certainty.signs import CopySigns
from pipeline.gold.evidence import Position, locate_evidence
from pipeline.gold.finding_ids import compute_finding_id
from pipeline.gold.finding_lists import rank_finding, sort_by_severity
from pipeline.gold.registry.detectors import (
    DECLARED,
    DETECTORS,
    get_class,
    get_detector,
    get_fault_times,
)
from pipeline.model.advice import Advice
from pipeline.model.affected_range import count_offsets, join_ranges
from pipeline.model.finding import Evidence, Finding, Place
from pipeline.model.text import sanitise
from pipeline.replay import known_defects
from pipeline.replay.version_bounds import Version
from pipeline.silver import broker_versions
from pipeline.silver.broker_versions import Proven
from pipeline.silver.facts import Facts

MapDetectors = Callable[
    [Callable[[Detector], list[Finding]], list[Detector]], Iterable[list[Finding]]
]


def run_detectors(
    facts: Facts, unmet_needs: Mapping[str, str | None], map_detectors: MapDetectors = map
) -> list[Finding]:
    """Takes the facts of a run, and returns the findings of all detectors.

    A detector does not run if `unmet_needs` holds a reason for its code. With the `map` of a thread pool, Spark works
    on the queries of several detectors at once.
    """
    detectors = [detector for detector in DETECTORS if unmet_needs.get(detector.code) is None]
    by_detector = map_detectors(lambda detector: list(run_detector(detector, facts)), detectors)
    return [finding for of_detector in by_detector for finding in of_detector]


def weigh_findings(facts: Facts | None, findings: list[Finding]) -> list[Finding]:
    """Returns the findings with their certainty. `facts` is None if they are not made of an audit's tables."""
    return decide_findings(findings, DECLARED, CopySigns(facts, findings) if facts else None)


def name_known_causes(facts: Facts, findings: list[Finding]) -> list[Finding]:
    """Returns the findings with the unclean elections and the defects of Kafka that may have caused them."""
    elections = find_unclean_elections(facts)
    get_version = broker_versions.find_proven(facts)
    present_version = broker_versions.find_present(facts)
    return [
        replace(
            finding,
            advice=Advice(
                _name_election(finding, elections),
                complete_advice(finding, get_version, present_version),
            ),
        )
        for finding in findings
    ]


def identify_findings(facts: Facts, findings: list[Finding]) -> list[Finding]:
    """Returns the findings with their ids and evidence, and each fault only once.

    A fault is found several times if the input has several copies of a cluster. An incremental audit does not read
    old batches again, so it takes their evidence from the earlier findings.
    """
    earlier_evidence = {
        row.finding_id: row.evidence for row in facts.earlier_findings if facts.is_continued
    }
    positions = locate_evidence(facts, findings, earlier_evidence)
    applications = select_applications(facts, findings)
    by_id: dict[str, list[Finding]] = defaultdict(list)
    for finding in _sort_newest_first(facts, findings):
        application = applications.get((finding.copy, finding.transactional_id))
        name = sanitise(str(application)) if application and application.sends_offsets else None
        finding = _finish(
            replace(finding, application=name or finding.application),
            lambda copy, place: positions.get(
                (copy, place.topic, place.partition, place.offset), ()
            ),
        )
        by_id[finding.finding_id].append(finding)
    return sort_by_severity([reduce(_merge, same) for same in by_id.values()])


def run_detector(detector: Detector, facts: Facts) -> Iterator[Finding]:
    """Yields the findings of one detector, with what it declares for them."""
    return (_apply_declaration(detector, finding) for finding in detector.find(facts))


def complete_finding(code: str, finding: Finding, broker: int | None = None) -> Finding:
    """Completes a finding whose evidence is a broker's answer instead of a file."""
    (finding,) = weigh_findings(None, [_apply_declaration(get_detector(code), finding)])
    finding = replace(finding, advice=finding.advice.fit_to_release(None))
    return fit_advice(_finish(finding, lambda *_: [(broker, None, None)]), get_class(finding))


def _apply_declaration(detector: Detector, finding: Finding) -> Finding:
    """Returns the finding with its detector's code, and with the severity, certainty and advice of its class."""
    if finding.finding_id:
        return finding  # The detector repeats a stored finding, which keeps the certainty of its own run.
    (declared,) = (entry for entry in detector.classes if entry.name == finding.label)
    advice = finding.advice or declared.advice
    if advice is None:
        raise ValueError(f"a finding of {declared.code}/{declared.name} has no advice")
    return replace(
        finding.apply_assumptions(declared.certainty, detector.refuted_by),
        code=detector.code,
        severity=finding.severity or declared.severities[0],
        advice=advice,
        places=[place for place in finding.places if place.offset is not None],
    )


def _name_election(finding: Finding, elections: Elections) -> str:
    """Returns the beginning of the advice if an unclean election can have caused the finding."""
    topic = finding.topic
    partition = finding.partition
    if get_class(finding).can_follow_lost_tail and topic and partition is not None:
        for election in elections.get((finding.copy, topic, partition), ()):
            if election.may_explain(finding.last_timestamp_ms or finding.first_timestamp_ms):
                return (
                    f"An unclean leader election may be the cause: {election.describe()}. "
                    "The records that this broker had not fetched are lost. "
                )
    return ""


def _sort_newest_first(facts: Facts, findings: list[Finding]) -> list[Finding]:
    """Puts the findings of the newest copy first, so that a fault in several copies is described as last seen.

    Stored rows have no order, so the texts decide within one copy.
    """
    until: dict[int, int] = defaultdict(int)
    for replica in facts.replicas:
        until[replica.copy] = max(until[replica.copy], replica.read_until_ms or 0)
    return sorted(
        findings,
        key=lambda finding: (
            -until[finding.copy],
            -finding.copy,
            finding.title,
            finding.explanation,
        ),
    )


def complete_advice(
    finding: Finding, get_version: Proven, present: Version | None = None
) -> Advice:
    """Returns the advice with the known causes that the brokers may have had at the time of the finding.

    It names no upgrade to a release below the `present` one.
    """
    _, fault_ms = get_fault_times(finding)
    version = get_version(finding.copy, fault_ms)
    return known_defects.add_known_causes(
        finding.advice.fit_to_release(present), f"{finding.code}/{finding.label}", version, present
    )


def _finish(
    finding: Finding, list_positions: Callable[[int, Place], Collection[Position]]
) -> Finding:
    """Adds id and evidence, and makes all texts safe to print."""
    evidence = (
        Evidence(*position, place.offset, place.what)
        for place in finding.places
        for position in sorted(
            list_positions(finding.copy, place) or [(None, None, None)],
            key=lambda position: (position[0] or 0, position[1] or "", position[2] or 0),
        )
    )
    return replace(
        finding,
        finding_id=compute_finding_id(finding),
        evidence=tuple(evidence),
        extent=finding.extent or _measure_new_extent(finding),
        title=sanitise(finding.title),
        explanation=sanitise(finding.explanation),
        advice=finding.advice.convert(sanitise),
        topic=finding.topic and sanitise(finding.topic),
        transactional_id=finding.transactional_id and sanitise(finding.transactional_id),
        group_id=finding.group_id and sanitise(finding.group_id),
    )


def _measure_new_extent(finding: Finding) -> int | None:
    """A finding about a whole topic has no offsets of its own. Without a size, its growth would stay accepted."""
    extent = measure_extent(finding)
    if extent is None and finding.ranges and not get_detector(finding.code).report.is_about_waiting:
        return count_offsets(finding.ranges)
    return extent


def measure_extent(finding: Finding) -> int | None:
    """Returns the column `extent` from the other columns of a finding."""
    if finding.record_count is not None:
        return finding.record_count
    if finding.first_offset is None or get_detector(finding.code).report.is_about_waiting:
        return None
    return max((finding.last_offset or 0) - finding.first_offset, 0) + 1


def _merge(finding: Finding, other: Finding) -> Finding:
    """Merges two findings of the same fault: keeps the more severe one, or else the first, with all evidence."""
    first, second = sorted((finding, other), key=lambda row: (rank_finding(row), len(row.assumes)))
    more = tuple(item for item in second.evidence if item not in first.evidence)
    is_same_copy = first.copy == second.copy
    ranges = join_ranges([*first.ranges, *second.ranges]) if is_same_copy else first.ranges
    return replace(first, evidence=first.evidence + more, ranges=ranges)


def to_stored_rows(findings: list[Finding], run_id: str) -> list[tuple[Any, ...]]:
    """Returns the rows of `gold.finding`, with their values in the order of its columns."""
    return [tuple(finding.to_row(run_id).values()) for finding in findings]
