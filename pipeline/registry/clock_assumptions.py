"""Opens an assumption for the findings that compare two clocks, if the markers of their copy show a wrong one.

The rules allow `clock_skew_ms` between two machines. A partition can check that only for its own markers, but a larger
difference anywhere in the copy shows that the setting is too small. `docs/concepts/clocks.md` lists all such rules.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.applications import classes as application_classes
from pipeline.applications.consumers.classes import SKIPPED
from pipeline.applications.detectors import (
    declared_application,
    delivery,
    spark_checkpoint,
    streams_state,
)
from pipeline.detect import coordinator_state, hanging_transaction
from pipeline.detect.hangs.hang_assumptions import (
    assumes_equal_clocks,
    find_running_copies,
)
from pipeline.detect.markers.classes import MISSING
from pipeline.detect.markers.unjudged_markers import find_wrong_clocks
from pipeline.detect.replicas.classes import MISSED_MARKER
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.registry.assumed_hangs import get_log
from pipeline.registry.detectors import get_detector
from pipeline.silver.facts import Facts

_DATE_THE_END = (
    coordinator_state.PREPARE_WITH_ALL_MARKERS,
    application_classes.OVERTAKEN,
    *declared_application.CLASSES,
    delivery.LOST,
    delivery.STALLED,
    delivery.UNEXPECTED,
    spark_checkpoint.BEYOND_END,
    streams_state.OFFSET_BEYOND_END,
)
"""These ask whether one log was copied after an event in another. A copy of one instant needs no clock for that."""
_ORDER_BY_TIME = (SKIPPED, MISSED_MARKER)
"""These can ask which of two events in different logs came first."""
_get_producer = attrgetter("copy", "producer_id")


def is_new_proof(finding: Finding) -> bool:
    """Whether this run has proven a fault. What a detector repeats from an earlier run keeps that run's assumptions."""
    return finding.certainty == PROVEN and finding.severity != INFO and not finding.finding_id


def add_clock_assumptions(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Takes the findings of all detectors, and returns them with the assumption added to those that rest on it."""
    proven = list(filter(is_new_proof, findings))
    if not proven or not (differences := find_wrong_clocks(facts)):
        return list(findings)
    running = find_running_copies(facts)
    hangs = group_rows(
        (row for row in proven if _is_dated_hang(facts, row, running)), _get_producer
    )

    def compares_clocks(finding: Finding) -> bool:
        if finding.is_of(*_ORDER_BY_TIME):
            return True
        if finding.is_of(*_DATE_THE_END):
            return finding.copy in running
        rule = get_detector(finding.code).report.caused_by
        # A marker that the order of the logs proves to be missing stays proven.
        is_consequence = rule is not None and not finding.is_of(MISSING)
        return any(
            finding is hang
            or (is_consequence and rule and rule.code == hang.code and rule.explains(hang, finding))
            for hang in hangs[_get_producer(finding)]
        )

    def assume(finding: Finding) -> Finding:
        note = "Do not act on this yet, because the brokers' clocks seem to differ."
        if difference := differences[finding.copy]:
            note = (
                f"Do not act on this yet, because {difference.describe()}. {difference.advise()}."
            )
        weakened = finding.add_assumptions(Assumption.CLOCKS_AGREE)
        return replace(weakened, advice=Advice(note, finding.advice))

    assumed = {id(row) for row in proven if row.copy in differences and compares_clocks(row)}
    return [assume(row) if id(row) in assumed else row for row in findings]


def _is_dated_hang(facts: Facts, finding: Finding, running: set[int]) -> bool:
    return finding.code == hanging_transaction.CODE and assumes_equal_clocks(
        get_log(facts, finding),
        is_running_copy=finding.copy in running,
        is_past_deadline=finding.is_of(hanging_transaction.PAST_DEADLINE),
    )
