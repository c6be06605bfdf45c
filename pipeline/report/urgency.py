"""Which findings cannot wait, because their harm goes on until somebody acts."""

from collections.abc import Iterable
from enum import IntEnum, auto

from pipeline.applications.by_id import delivery
from pipeline.applications.by_position.consumers.classes import STUCK_GROUP, STUCK_PARTITION
from pipeline.detect import committed_offset, hanging_transaction, lso_pinned
from pipeline.detect.common.detector import Lifetime, Repair
from pipeline.detect.coordinator_state import PREPARE_WITH_ALL_MARKERS
from pipeline.detect.replicas.classes import MISSED_MARKER
from pipeline.detect.served_offset import STILL_SERVED
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.finding import INFO, PROVEN, Finding
from schemas.gold import CURRENT


class Urgency(IntEnum):
    """The most urgent comes first."""

    BLOCKS_CONSUMERS = auto()
    SERVED_WRONGLY = auto()
    """A coordinator or a replica has a wrong state, which the next rebalance or election passes on to consumers."""
    NONE = auto()


def rate_urgency(finding: Finding) -> Urgency:
    """Rates a finding that has not ended. An ordinary open transaction is `info`, and so is not urgent."""
    if finding.severity == INFO:
        return Urgency.NONE
    is_hang = finding.code in (hanging_transaction.CODE, lso_pinned.CODE)
    if is_hang or finding.is_of(committed_offset.BLOCKED, committed_offset.UNSTABLE):
        return Urgency.BLOCKS_CONSUMERS
    if finding.is_of(*STILL_SERVED, MISSED_MARKER) and finding.certainty == PROVEN:
        return Urgency.SERVED_WRONGLY
    return Urgency.NONE


def is_still_harmful(finding: Finding) -> bool:
    """Whether it is urgent, or proves another wrong state that lasts until a repair. Such damage is not yet past."""
    lifetime = get_detector(finding.code).get_lifetime(finding.label)
    is_wrong_state = (
        isinstance(lifetime, Repair)
        or lifetime is Lifetime.FILES
        or finding.is_of(delivery.STALLED, PREPARE_WITH_ALL_MARKERS, STUCK_GROUP, STUCK_PARTITION)
    )
    is_proven_fault = finding.certainty == PROVEN and finding.severity != INFO
    return rate_urgency(finding) is not Urgency.NONE or (is_wrong_state and is_proven_fault)


def list_open_transactions(findings: Iterable[Finding]) -> list[Finding]:
    """Returns what consumers wait for, hangs first. A suppression does not end a hang, so it counts too."""
    waited_for = [
        finding
        for finding in findings
        if finding.code in (hanging_transaction.CODE, lso_pinned.CODE)
        and finding.status in (*CURRENT, "suppressed")
    ]
    return sorted(waited_for, key=lambda row: (rate_urgency(row), row.code == lso_pinned.CODE))
