"""Counts the records that the findings of one problem affect."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pipeline.applications.by_count.classes import WITHOUT_PLUS_ONE
from pipeline.applications.by_id import delivery
from pipeline.applications.streams import streams_state
from pipeline.detect.markers.classes import VANISHED
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.affected_range import AffectedRange, join_ranges
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.text import format_bound
from pipeline.report.causes import is_other_damage
from pipeline.report.examples import list_affected
from pipeline.report.range_text import name_effect
from pipeline.report.words import spell_out
from schemas.gold import Effect

NOT_COUNTED = "not counted"
_SOME = "some"


def format_records(findings: Sequence[Finding]) -> str:
    """Says how many records the findings of one problem affect, and how. No record counts twice.

    A detector's unproven findings do not raise the count of its proven ones.
    """
    findings = _drop_explanations(findings)
    of_all = _format_effects(findings)
    of_proven = _format_effects(_drop_less_certain(findings))
    return of_all if of_proven == of_all else f"{of_proven}, more unproven"


def format_total_records(problems: Sequence[Sequence[Finding]]) -> str:
    """Does the same for the findings of several problems of one kind."""
    problems = [_drop_less_certain(_drop_explanations(rows)) for rows in problems]
    findings = [finding for problem in problems for finding in problem]
    effects = list(dict.fromkeys(effect for rows in problems for effect in _list_effects(rows)))
    if effects and not _are_lost_sends(findings):
        return _format_joined_ranges(findings, effects)
    return _format_effects(findings)


def _drop_explanations(findings: Sequence[Finding]) -> Sequence[Finding]:
    """`without_plus_one` has the same repeats as the check of a declaration, but not always at the same offsets."""
    return [row for row in findings if not row.is_of(WITHOUT_PLUS_ONE)] or findings


def _drop_less_certain(findings: Sequence[Finding]) -> Sequence[Finding]:
    first = findings[0]
    if first.certainty != PROVEN:
        return findings
    return [row for row in findings if row.certainty == PROVEN or row.code != first.code]


def _format_effects(findings: Sequence[Finding]) -> str:
    if _are_lost_sends(findings):
        return f"{sum(row.record_count or 0 for row in findings):,} {_name_effect(findings, Effect.LOST)}"
    effects = _list_effects(findings)
    needs_joined_ranges = len(findings) > 1 and effects
    if not effects and findings[0].is_of(delivery.REMOVED) and findings[0].record_count:
        effects = [Effect.REMOVED]  # Rows whose input has left Kafka have no ranges.
    if any(row.record_count for row in findings) and not needs_joined_ranges:
        return _format_largest_count(findings, effects, is_part=len(findings) > 1)
    if all(finding.record_count == 0 for finding in findings):
        return "none so far"
    if not effects:
        return "-" if get_detector(findings[0].code).is_about_health else NOT_COUNTED
    return _format_joined_ranges(findings, effects)


def _are_lost_sends(findings: Sequence[Finding]) -> bool:
    """A send without an offset has no range. But each lost send is in only one finding."""
    return all(map(delivery.is_about_lost_sends, findings))


def _name_effect(findings: Sequence[Finding], effect: Effect) -> str:
    if effect == Effect.UNCERTAIN:
        return spell_out(effect)
    own = [row for row in findings if any(span.effect == effect for span in row.ranges)]
    return name_effect(effect, is_proven=any(row.certainty == PROVEN for row in own or findings))


def _list_ranges(findings: Iterable[Finding]) -> list[AffectedRange]:
    return [span for finding in findings for span in finding.ranges]


def _list_effects(findings: Sequence[Finding]) -> list[Effect]:
    """Returns the effects of the first finding and of other damage. If the first has no ranges, all count."""
    first = findings[0]
    if first.ranges:
        findings = [first, *(row for row in findings if is_other_damage(row, first))]
    return list(dict.fromkeys(span.effect for span in _list_ranges(findings)))


def _format_joined_ranges(findings: Sequence[Finding], effects: Sequence[Effect]) -> str:
    counts = [_count_effect(findings, effect) for effect in effects]
    if counts == [_SOME] and (counted := _select_counted(findings, effects[0])):
        return _format_largest_count(counted, effects, is_part=True)
    return ", ".join(
        f"{count} {_name_effect(findings, effect)}"
        for count, effect in zip(counts, effects, strict=True)
    )


def _count_effect(findings: Sequence[Finding], effect: Effect) -> str:
    """A vanished transaction has lost records that no range counts."""
    has_all_ranges = all(row.ranges for row in findings if row.code == findings[0].code)
    has_vanished = effect == Effect.LOST and any(row.is_of(VANISHED) for row in findings)
    ranges = [span for span in _list_ranges(findings) if span.effect == effect]
    has_lower_bound = any(row.is_lower_bound for row in _select_counted(findings, effect))
    return _count(ranges, is_whole=has_all_ranges and not has_vanished and not has_lower_bound)


def _select_counted(findings: Sequence[Finding], effect: Effect) -> list[Finding]:
    """Returns the findings whose own count is of records with this effect. A store counts keys instead."""
    if findings[0].code == streams_state.CODE:
        return []
    return [
        row
        for row in findings
        if row.record_count and {span.effect for span in row.ranges} == {effect}
    ]


def _format_largest_count(
    findings: Sequence[Finding], effects: Sequence[Effect], *, is_part: bool
) -> str:
    """Without ranges, the findings may be about the same records, so their counts cannot be added."""
    largest = max(findings, key=lambda row: row.record_count or 0)
    is_lower_bound = is_part or largest.is_lower_bound
    if len(effects) == 1 and findings[0].code != streams_state.CODE:
        return format_bound(
            f"{largest.record_count:,} {_name_effect(findings, effects[0])}", is_lower_bound
        )
    return list_affected(replace(largest, is_lower_bound=is_lower_bound))[0]


def _rank_outer_first(span: AffectedRange) -> tuple[str, int, int, int, bool]:
    return span.topic, span.partition, span.first_offset, -span.last_offset, not span.is_exact


def _includes(earlier: AffectedRange, span: AffectedRange) -> bool:
    is_same_log = (earlier.topic, earlier.partition) == (span.topic, span.partition)
    return is_same_log and earlier.is_exact and span.last_offset <= earlier.last_offset


def _count(ranges: list[AffectedRange], *, is_whole: bool) -> str:
    outer: list[AffectedRange] = []
    for span in sorted(ranges, key=_rank_outer_first):
        if not outer or not _includes(outer[-1], span):
            outer.append(span)
    counts = [span.record_count for span in join_ranges(outer)]
    total = sum(filter(None, counts))
    if is_whole and None not in counts:
        return f"{total:,}"
    return f"at least {total:,}" if total else _SOME
