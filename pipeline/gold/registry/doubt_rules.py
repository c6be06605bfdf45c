"""Says which unproven findings cause a doubt because of their class.

An unproven finding fails no run by default. But if it speaks against what the user has declared, or rests on rows
that a healthy log does not have, the run must not pass either. The class of such a finding has `prevents_pass`.
`pipeline.gate.unproven` asks only about the findings that would fail the run if they were proven.

Tests: `tests/gold/registry/test_unproven_findings.py`, `tests/gate/test_unproven_verdicts.py`.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pipeline.applications.by_count.classes import SKIPPED_DELETED_INPUT
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.detect.common.detector import DoubtRule
from pipeline.gold.certainty.advice import advise_settling
from pipeline.gold.registry.detectors import get_class
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, CRITICAL, MAJOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.settings.applications import (
    DeclaredApplication,
    name_stored_application,
    read_stored_application,
)
from schemas import gold

_EXCUSES = {
    Assumption.NO_DEAD_LETTER,
    Assumption.KEEPS_DELETED_KEYS,
    Assumption.NO_UNSEEN_TOMBSTONE,
    Assumption.NO_NEWER_ROW,
    Assumption.IS_NEW_CHANGE,
    Assumption.HIGHEST_VERSION_WAS_NEWEST,
}
"""A correct pipeline can get such findings each night, and the logs show the letter or the change behind them."""
_STOPPED_SOURCE = (
    "nothing checks the newer sends of {group}, because its source has stopped. See finding {id}"
)
_DOUBTS = {
    DoubtRule.OTHER_COUNT: (
        DoubtKind.UNPROVEN_COUNT,
        "the count of {group} differs from its declaration. Suppress finding {id} if that is intended or repaired",
    ),
    DoubtRule.PASSED_RECORDS: (
        DoubtKind.UNPROVEN_SKIP,
        "the declared group {group} may have skipped records. See finding {id}",
    ),
    DoubtRule.DELETED_INPUT: (
        DoubtKind.UNPROVEN_SKIP,
        "input of {topic} may have been deleted before the declared group {group} read it. See finding {id}",
    ),
    DoubtRule.LONG_PAUSE: (
        DoubtKind.UNPROVEN_STALL,
        "records of {topic} seem to have waited for {group} for longer than its max_pause. See finding {id}",
    ),
    DoubtRule.MISSING_RECORDS: (
        DoubtKind.UNPROVEN_FAULT,
        "the output of {group} lacks records, and nothing shows whether they are lost. See finding {id}. Accept "
        "it when you have checked or repaired the records",
    ),
    DoubtRule.UNHEALTHY_LOG: (
        DoubtKind.UNPROVEN_FAULT,
        "{topic}-{partition} has a sign of lost or repeated records. See finding {id}",
    ),
    DoubtRule.UNCONFIRMED_REPAIR: (
        DoubtKind.UNPROVEN_FAULT,
        "{topic}-{partition} lacks a marker, but its records seem to have the intended outcome. Confirm that, and "
        "then suppress finding {id}",
    ),
}


def apply_doubt_rules(
    findings: Iterable[Finding], declarations: Sequence[Mapping[str, Any]]
) -> list[Doubt]:
    """Returns one doubt for each rule and group or partition, which names the first such finding.

    `declarations` are those that the audit had, as its summary stores them.
    """
    by_group = group_rows(declarations, lambda entry: sanitise(name_stored_application(entry)))
    doubts: dict[tuple[str | None, DoubtRule], Doubt] = {}
    for finding in findings:
        rule = get_class(finding).gate.prevents_pass
        group = finding.group_id
        subject = group or finding.partition_name
        if rule is None or finding.status not in gold.CURRENT or (subject, rule) in doubts:
            continue
        declared = map(read_stored_application, by_group[group] if group else ())
        if _holds(rule, finding, declared):
            doubts[subject, rule] = _describe(rule, finding)
    return list(doubts.values())


def _describe(rule: DoubtRule, finding: Finding) -> Doubt:
    kind, text = _DOUBTS[rule]
    if Assumption.IS_ONLY_WRITER in finding.assumes:
        text = _STOPPED_SOURCE
    group, topic, partition = finding.group_id, finding.topic, finding.partition
    message = text.format(group=group, topic=topic, partition=partition, id=finding.finding_id[:12])
    if rule is DoubtRule.UNHEALTHY_LOG:
        message += f". {advise_settling(finding)}"
    return make_finding_doubt(kind, message, finding)


def make_finding_doubt(kind: DoubtKind, message: str, finding: Finding) -> Doubt:
    """Returns a doubt about the group of a finding, or else about its partition."""
    group, topic, partition = finding.group_id, finding.topic, finding.partition
    if group is None and topic and partition is not None:
        return make_doubt(kind, message, topic, partition)
    return Doubt(kind, message, group_id=group)


def _holds(rule: DoubtRule, finding: Finding, declared: Iterable[DeclaredApplication]) -> bool:
    """A rule does not hold if the group's declaration has a more exact check for the same question."""
    is_likely = finding.certainty == CONSISTENT_WITH
    match rule:
        case DoubtRule.UNHEALTHY_LOG:
            return bool(finding.assumes) and finding.severity in (CRITICAL, MAJOR)
        case DoubtRule.UNCONFIRMED_REPAIR:
            return finding.severity == MAJOR
        case DoubtRule.OTHER_COUNT:
            return True  # Only a declaration gives such a finding.
        case DoubtRule.PASSED_RECORDS:
            has_passed_records = is_likely and finding.severity == MAJOR
            return has_passed_records and any(entry.is_group_only for entry in declared)
        case DoubtRule.DELETED_INPUT:
            # Once the group has passed deleted input, a comparison of records only counts it as unchecked.
            is_passed = finding.is_of(SKIPPED_DELETED_INPUT)
            return is_likely and any(
                entry.group and (is_passed or not entry.is_compared) for entry in declared
            )
        case DoubtRule.MISSING_RECORDS:
            return finding.certainty != PROVEN and _EXCUSES.isdisjoint(finding.assumes)
        case DoubtRule.LONG_PAUSE:
            return finding.certainty != PROVEN
