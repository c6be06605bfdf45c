"""Passes the assumption of a missing marker on to the hang that rests on it, and to what that hang blocks.

A log may end just before a marker, and then only the time of the copy makes that marker look overdue. That happens if
the brokers' clocks are behind that time, which no log shows, or if the replica is a lagging follower.

For example, `marker_audit/missing` assumes that the copy was taken after the marker was due. The hang of the same
records then gets that assumption too, and so is not proven. Its advice begins with a check on the running cluster.

`links.py` calls this after all detectors have run. Tests: `tests/registry/test_assumed_hangs.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.detect import hanging_transaction
from pipeline.detect.hangs.hang_assumptions import (
    MissingMarker,
    assumes_late_copy,
)
from pipeline.detect.markers.classes import MISSING
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.registry.detectors import get_detector
from pipeline.replay.log_coverage import NOT_COPIED, PartitionCoverage
from pipeline.silver.facts import Facts

_ASSUMPTION = Assumption.COPY_FOLLOWED_MARKER
CONFIRM = "The leader may have the marker that this copy lacks. Before you act, confirm the hang with `blocked`."
_get_writer = attrgetter("copy", "topic", "partition", "producer_id")
_get_producer = attrgetter("copy", "producer_id")


def share_assumption(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Takes the findings of all detectors, and returns them with the assumption added to those that rest on it."""
    missing = group_rows((row for row in findings if row.is_of(MISSING)), _get_writer)

    def is_assumed_hang(finding: Finding) -> bool:
        """Whether it is a hang with missing markers, and all of those are only assumed to be missing."""
        if finding.code != hanging_transaction.CODE:
            return False
        markers = (
            MissingMarker(row.last_timestamp_ms, _ASSUMPTION in row.assumes)
            for row in missing[_get_writer(finding)]
        )
        return assumes_late_copy(get_log(facts, finding), finding.first_timestamp_ms, markers)

    hangs = group_rows(filter(is_assumed_hang, findings), _get_producer)

    def rests_on_assumption(finding: Finding) -> bool:
        """Whether it is such a hang or is caused by one, and does not have the assumption yet."""
        rule = get_detector(finding.code).report.caused_by
        if _ASSUMPTION in finding.assumes:
            return False
        return any(
            finding is hang or (rule and rule.code == hang.code and rule.explains(hang, finding))
            for hang in hangs[_get_producer(finding)]
        )

    return [_assume(finding) if rests_on_assumption(finding) else finding for finding in findings]


def get_log(facts: Facts, hang: Finding) -> PartitionCoverage:
    """Returns how far the partition of a hang was read."""
    key = hang.copy, hang.topic or "", hang.partition or 0
    return facts.coverage.partitions.get(key, NOT_COPIED)


def _assume(finding: Finding) -> Finding:
    return replace(finding.add_assumptions(_ASSUMPTION), advice=Advice(CONFIRM, finding.advice))
