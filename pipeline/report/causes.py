"""Groups findings that have one cause: a single fault can show in several places and to several detectors.

Each finding keeps its own id. Reports begin with the one whose advice removes the cause.

Besides a fault and its consequences, these findings form one problem: the damage at one change of a partition's leader,
all input that one group has not read, and a declared application's repeats with `without_plus_one` of the same group.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any

from pipeline.applications.by_count.classes import REPEATED_OUTPUT, WITHOUT_PLUS_ONE
from pipeline.applications.by_count.declared_application import EXTRA_OUTPUT
from pipeline.applications.by_id import delivery
from pipeline.detect import hanging_transaction
from pipeline.detect.committed_offset import REGRESSED
from pipeline.detect.markers.classes import MISSING, TORN
from pipeline.detect.mixed_epochs import SHARED_MARKER
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.detect.served_offset import POSSIBLY_USED, STILL_SERVED
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.finding import MAJOR, MINOR, ClassName, Finding
from schemas.gold import CURRENT, SEVERITIES

_WithCause = tuple[Finding, Finding | None]


def find_effects(findings: Iterable[Finding]) -> dict[str, str]:
    """Maps the id of each current finding that has a cause to the id of its root cause, whatever their certainties."""
    first_by_key: dict[Hashable, Finding] = {}
    root_by_effect: dict[str, str] = {}
    truncations: set[Hashable] = set()
    for finding, cause in _add_related_causes(list(_pair_with_causes(findings))):
        key = get_cause_key(finding)
        if finding.is_of(TRUNCATED_LOG):
            if key in truncations:  # Another leader has truncated the log to the same offset.
                continue
            truncations.add(key)
        if key:
            cause = cause or first_by_key.get(key)
            first_by_key.setdefault(key, finding)
        if cause is not None:
            cause_id = cause.finding_id
            root_by_effect[finding.finding_id] = root_by_effect.get(cause_id, cause_id)
    return root_by_effect


def get_cause_key(finding: Finding) -> Hashable | None:
    """One mistake of an application shows in each of its partitions and instances, and again in later runs."""
    detector = get_detector(finding.code)
    if get_class(finding).shows_unread_input:
        return "unread input", finding.group_id
    if finding.leader_change_offset is not None:
        return "leader change", finding.partition_name, finding.leader_change_offset
    if key := detector.report.get_cause_key(finding):
        return finding.code, key
    if detector.is_about_applications and finding.group_id is not None:
        return finding.code, finding.label, finding.group_id
    if detector.is_about_health and finding.application:
        return finding.code, finding.label, finding.application
    return None


def is_other_damage(finding: Finding, first: Finding) -> bool:
    """Whether it is another kind of damage at the same change of leader, and so needs its own repair."""
    if finding.leader_change_offset is None or get_cause_key(finding) != get_cause_key(first):
        return False
    if first.code == hanging_transaction.CODE:
        is_its_marker = finding.is_of(MISSING) and finding.producer_id == first.producer_id
        return finding.code != first.code and not is_its_marker
    return (finding.code, finding.label) != (first.code, first.label)


def find_consequences(findings: Iterable[Finding]) -> dict[str, str]:
    """Maps the id of each current finding to the id of another detector's finding that causes it, if there is one.

    Whoever accepts the cause also accepts its consequence. The same fault in another partition is not a consequence.
    """
    return {
        finding.finding_id: cause.finding_id
        for finding, cause in _pair_with_causes(findings)
        if cause is not None
    }


def _pair_with_causes(findings: Iterable[Finding]) -> Iterator[_WithCause]:
    """Yields the current findings, causes first, each with the finding of another detector that causes it."""
    by_place: dict[tuple[Any, ...], list[Finding]] = defaultdict(list)
    by_producer: dict[tuple[str, int | None], list[Finding]] = defaultdict(list)
    for finding in sorted(
        (finding for finding in findings if finding.status in CURRENT), key=_rank
    ):
        detector = get_detector(finding.code)
        cause = None
        place = finding.topic, finding.partition, finding.producer_id, finding.first_offset
        if None not in place and _is_about_its_place(finding):
            cause = next((other for other in by_place[place] if other.code != finding.code), None)
            by_place[place].append(finding)
        if cause is None and (rule := detector.report.caused_by):
            candidates = by_producer[rule.code, finding.producer_id]
            cause = next(
                (other for other in candidates if rule.explains(other, finding)),
                None,
            )
        by_producer[finding.code, finding.producer_id].append(finding)
        yield finding, cause


def _add_related_causes(pairs: Sequence[_WithCause]) -> Iterator[_WithCause]:
    """Yields the pairs again, with the causes that only join two findings into one problem of a report."""
    findings = [finding for finding, _ in pairs]
    repeat_by_group = _index_first_major(findings, REPEATED_OUTPUT, EXTRA_OUTPUT, delivery.REPEATED)
    declared_repeat_by_group = _index_first_major(findings, EXTRA_OUTPUT, delivery.REPEATED)
    mixed_by_writer = {
        (finding.partition_name, finding.producer_id): finding
        for finding in findings
        if finding.is_of(SHARED_MARKER)
    }
    damage_by_group: dict[str | None, Finding] = {}
    for finding, cause in pairs:
        related = None
        if get_detector(finding.code).is_about_applications and finding.severity == MAJOR:
            damage_by_group.setdefault(finding.group_id, finding)
            if finding.is_of(WITHOUT_PLUS_ONE):  # The declaration's check counts the same repeats.
                related = declared_repeat_by_group.get(finding.group_id)
        elif finding.is_of(POSSIBLY_USED):  # Its `cause_rank` puts it after these.
            cause = damage_by_group.get(finding.group_id)
        elif finding.is_of(REGRESSED) and finding.severity == MINOR:
            # A transaction that goes back repeats records, and the other finding counts them.
            related = repeat_by_group.get(finding.group_id)
        elif finding.is_of(TORN, MISSING) and finding.assumes:
            # It suggests the outcome that the other finding leaves open. Two problems would get two repairs.
            related = mixed_by_writer.get((finding.partition_name, finding.producer_id))
        yield finding, cause or related


def _index_first_major(
    findings: Sequence[Finding], *classes: ClassName
) -> dict[str | None, Finding]:
    """Returns the first major finding of these classes for each group."""
    return {
        finding.group_id: finding
        for finding in reversed(findings)
        if finding.is_of(*classes) and finding.severity == MAJOR
    }


def _is_about_its_place(finding: Finding) -> bool:
    """A wrong offset in a coordinator's memory is no fault of the commit that it cites."""
    return not get_class(finding).has_coordinator_offset and not finding.is_of(*STILL_SERVED)


def _rank(finding: Finding) -> tuple[int, int, int]:
    """Of the damage at one change of leader, the oldest hang leads, because consumers wait for it."""
    rank = get_detector(finding.code).report.cause_rank
    severity = SEVERITIES.index(finding.severity)
    if finding.leader_change_offset is None:
        return rank, severity, 0
    if finding.code != hanging_transaction.CODE:
        rank = max(rank, hanging_transaction.DETECTOR.report.cause_rank + 1)
    return rank, severity, finding.first_offset or 0
