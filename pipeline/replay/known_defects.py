"""Fixed defects of Kafka that can cause a finding.

A finding describes the log, whatever the brokers' version is. Its advice names the defects that its detector lists in
`kafka_issues`, except for those whose fix the brokers are proven to have.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.model.advice import Advice
from pipeline.replay.version_bounds import Leader, Version, VersionEvidence


class Defect(NamedTuple):
    """The releases that brought a fix, the version from which every release has it, and when the defect occurs."""

    fixed_in: str
    since: Version
    only_with: str = ""
    needs_old_coordinator: bool = False


DEFECTS = {
    6052: Defect("1.0.2, 1.1.1, 2.0.0", (2, 0), "brokers on Windows"),
    7866: Defect("2.2.1, 2.3.0", (2, 3), "a transaction index that could not be written"),
    8351: Defect("2.2.2, 2.3.0", (2, 3)),
    9144: Defect("2.4.1, 2.5.0", (2, 5)),
    9749: Defect("2.5.0", (2, 5), "a failed disk"),
    9777: Defect("2.6.0", (2, 6)),
    13636: Defect("2.8.2, 3.0.1, 3.1.1, 3.2.0", (3, 1, 1), "brokers from 2.4 on"),
    13727: Defect("2.8.2, 3.0.2, 3.1.1, 3.2.0", (3, 2)),
    14055: Defect("3.0.2, 3.1.2, 3.2.1, 3.3.0", (3, 3)),
    16352: Defect("3.8.0", (3, 8)),
    17507: Defect(
        "3.9.1, 4.0.0", (3, 9, 1), "the old group coordinator", needs_old_coordinator=True
    ),
    17877: Defect("4.0.0", (4, 0), "the new group coordinator, a preview from 3.7 to 3.9"),
    18723: Defect("3.9.1, 4.0.1, 4.1.0", (4, 0, 1), "a leader that was replaced while it answered"),
    19163: Defect("4.0.1, 4.1.0", (4, 0, 1), "the new group coordinator"),
    19367: Defect("4.0.1, 4.1.0", (4, 0, 1)),
}
"""By the number of the issue in Kafka's tracker."""


def is_fixed(issue: int, version: Version | None) -> bool:
    """Whether all brokers of at least this version have the fix."""
    return version is not None and version >= DEFECTS[issue].since


def find_fixed_leaders(
    formats: Iterable[VersionEvidence], topic: str, issue: int
) -> dict[Leader, int]:
    """Returns the leaders of a topic that are proven free of a defect, with the first offset of a proof."""
    needs_old_coordinator = DEFECTS[issue].needs_old_coordinator
    fixed: dict[Leader, int] = {}
    for record in formats:
        never_had_it = needs_old_coordinator and record.proves.is_newer_coordinator
        if record.topic == topic and (never_had_it or is_fixed(issue, record.proves.leader)):
            fixed[record.leader] = min(record.offset, fixed.get(record.leader, record.offset))
    return fixed


def add_known_causes(advice: Advice, issues: Iterable[int], version: Version | None) -> Advice:
    """Appends the defects that brokers of at least this version may still have."""
    causes = []
    for issue in issues:
        defect = DEFECTS[issue]
        if not is_fixed(issue, version):
            condition = f"only with {defect.only_with}, " if defect.only_with else ""
            causes.append(f"KAFKA-{issue} ({condition}fixed in {defect.fixed_in})")
    if not causes:
        return advice

    opening = (
        "The logs do not show whether a defect of Kafka caused this. Older brokers have these known defects, "
        "which can cause it:"
    )
    return Advice(advice, f"{opening} {'; '.join(causes)}.")
