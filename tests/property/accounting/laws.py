"""The laws for declarations. Each takes the nights of one declaration, and yields how the audit has broken it."""

from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise

from pipeline.model.finding import Finding
from schemas.gold import EndReason
from tests.property.accounting.cluster import Night, Trial
from tests.property.accounting.plans import PIPELINES, Hardship, Style
from tests.property.accounting.topics import Place
from tests.property.accounting.verdicts import LOSSES, REPEATS

Law = Callable[[Trial], Iterator[str]]
_MAY_PREVENT_PASS = {
    Hardship.DAMAGED_MARKER,
    Hardship.UNLISTED_CLEANING,
    Hardship.OTHER_CASE,
    Hardship.EARLIER_DRILL,
    Hardship.TIMES_AHEAD,
    Hardship.TIMES_BEHIND,
    Hardship.PACKED_TIMES,
}
"""These are defects of the copy or of the source. They allow a doubt, but no false proof."""
_LEAVE_NOTHING_TO_COUNT = {Hardship.COMPACTED_INPUT, Hardship.BACKLOG}
"""All input that the application has read is compacted, so a count cannot tell."""


def a_pass_hides_no_loss(trial: Trial) -> Iterator[str]:
    is_accepted = False
    for number, night in enumerate(trial.nights, 1):
        truth, unchecked_count = night.truth, night.verdict.counts["input_unchecked"]
        is_accepted |= night.is_accepted
        if not night.verdict.has_passed:
            continue
        if truth.inexcusable_count:
            yield f"night {number} passes with {truth.inexcusable_count} lost records that nothing excuses"
        if truth.unkept_count:
            yield f"night {number} passes with {truth.unkept_count} awaited records that have left without an output"
        if truth.plain_repeat_count:
            yield f"night {number} passes with {truth.plain_repeat_count} repeated records"
        for reason in truth.blind_spots if not is_accepted else ():
            yield f"night {number} passes, although {reason}"
        if unchecked_count > truth.removed_count + truth.early_count + truth.twin_count:
            yield f"night {number} excuses {unchecked_count} records with {truth.removed_count} removed offsets"


def a_proof_is_true(trial: Trial) -> Iterator[str]:
    has_reported = False
    for number, (truth, verdict, *_) in enumerate(trial.nights, 1):
        if (count := verdict.count_proven(*LOSSES)) > truth.ever_lost_count:
            yield f"night {number} proves {count} lost records of {truth.ever_lost_count}"
        if (count := verdict.count_proven(*REPEATS)) > truth.ever_surplus_count:
            yield f"night {number} proves {count} repeats of {truth.ever_surplus_count}"
        # An outbox does not show whether its last missing rows are lost or wait.
        if verdict.list_proven("stalled") and not (
            trial.application.has_stalled or truth.ever_lost_count
        ):
            yield f"night {number} proves a stall that is none"
        if verdict.list_proven("aborted"):
            yield f"night {number} proves aborted records, and there are none"
        # Only an earlier report of the loss can show that an output without an input is its repair.
        has_reported |= any(row.label == "lost" for row in verdict.findings)
        if verdict.count_proven("unexpected") > (0 if has_reported else truth.late_count):
            yield f"night {number} proves unexpected records, and there are none"
        for finding in verdict.list_proven("lost", "removed"):
            if wrong := _list_places(finding, only_exact=True) & truth.not_lost_places:
                yield f"night {number} names records as lost that are not: {sorted(wrong)}"
            named = _list_places(finding, only_exact=False)
            has_offsets = named and trial.application.style in PIPELINES
            if has_offsets and len(named & truth.lost_places) < (finding.record_count or 0):
                yield f"night {number} has a loss whose ranges hold fewer lost records than it says"
        for finding in verdict.list_proven("repeated") if trial.application.output else ():
            if wrong := _list_places(finding, only_exact=True) & truth.not_repeated_places:
                yield f"night {number} names records as repeated that are not: {sorted(wrong)}"


def _list_places(finding: Finding, *, only_exact: bool) -> set[Place]:
    return {
        (span.topic, span.partition, offset)
        for span in finding.ranges
        if span.is_exact or not only_exact
        for offset in range(span.first_offset, span.last_offset + 1)
    }


def a_healthy_system_passes(trial: Trial) -> Iterator[str]:
    plan = trial.plan
    if plan.hardships & _MAY_PREVENT_PASS:
        return
    if trial.application.style is Style.COUNT and plan.hardships >= _LEAVE_NOTHING_TO_COUNT:
        return
    has_gaps = plan.mode.is_incremental and Hardship.SHORT_RETENTION in plan.hardships
    for number, (truth, verdict, is_accepted, _) in enumerate(trial.nights[1:], 2):
        is_excused = is_accepted or (has_gaps and truth.blind_spots)
        if truth.is_healthy and not verdict.has_passed and not is_excused:
            yield f"night {number} does not pass"


def only_a_repair_ends_a_finding(trial: Trial) -> Iterator[str]:
    for number, (before, now) in enumerate(pairwise(trial.nights), 2):
        truth, verdict = now.truth, now.verdict
        if before.is_accepted:
            return
        repaired_count = truth.ever_lost_count - truth.lost_count
        owed_counts = {
            LOSSES: min(before.verdict.count_proven(*LOSSES), before.truth.lost_count)
            - repaired_count,
            REPEATS: min(
                before.verdict.count_proven(*REPEATS),
                before.truth.surplus_count,
                truth.surplus_count,
            ),
        }
        # The repeats of an application that is declared `at_least_once` are only a note.
        for labels, owed_count in owed_counts.items() if not truth.is_healthy else ():
            if (count := verdict.count_proven(*labels)) < owed_count:
                yield f"night {number} keeps {count} of {owed_count} proven {labels[0]} records"
        is_missing = truth.lost_count or truth.stalled_count
        if any(
            truth.surplus_count if row.label in REPEATS else is_missing
            for row in verdict.findings
            if row.end_reason == EndReason.DECLARATION_CHANGED
        ):
            yield f"night {number} ends a finding, although only the name of a file or a table has changed"
        if before.verdict.list_proven("stalled"):
            if truth.stalled_count and verdict.has_passed:
                yield f"night {number} passes, although the proven stall goes on"
            is_resolved = any(
                (row.label, row.status) == ("stalled", "resolved") for row in verdict.findings
            )
            if is_resolved and truth.lost_count > before.truth.lost_count + _count_dropped(trial):
                yield f"night {number} calls a stall repaired whose records are lost"
        is_repair_plain = repaired_count and not truth.lost_count and truth.is_whole
        if is_repair_plain and verdict.list_proven("lost"):
            yield f"night {number} keeps a loss open, although its copy shows the repair"


def _count_dropped(trial: Trial) -> int:
    """A table that is dropped loses rows that never waited."""
    has_dropped = Hardship.RECREATED_TABLE in trial.application.hardships
    return len(trial.application.duties) * has_dropped


def all_answers_agree(trial: Trial) -> Iterator[str]:
    """An answer may be "unknown" after damage, but never the opposite of the truth."""
    if trial.application.style is Style.COUNT:
        return
    for number, night in enumerate(trial.nights, 1):
        breaches = list(_compare_counts(night))
        if night.answers:
            breaches += _compare_texts(night)
            breaches += _compare_records(night)
        yield from (f"night {number} {breach}" for breach in breaches)


def _compare_counts(night: Night) -> Iterator[str]:
    truth, verdict, counts = night.truth, night.verdict, night.verdict.counts
    if counts["input_arrived"] > truth.arrived_count:
        yield f"counts {counts['input_arrived']} arrived records of {truth.arrived_count}"
    found = [row for row in verdict.list_proven("lost") if row.proven_by is None]
    if (count := sum(row.record_count or 0 for row in found)) > counts["lost"]:
        yield f"has findings of {count} lost records, but counts {counts['lost']}"
    if counts["lost"] and not any(row.label == "lost" for row in verdict.findings):
        yield f"counts {counts['lost']} lost records, but has no such finding"


def _compare_texts(night: Night) -> Iterator[str]:
    losses = [row for row in night.verdict.problems if row.label == "lost"]
    if losses and losses == night.verdict.list_proven("lost"):
        count = night.verdict.count_proven("lost")
        for place, numbers in night.answers.lost_counts.items():
            if count not in numbers:
                yield f"proves {count} lost records, but {place} has {sorted(numbers)}"
    if not losses and not night.verdict.doubts and any(night.answers.lost_counts["show"]):
        yield "has no finding of a loss, but show counts one"


def _compare_records(night: Night) -> Iterator[str]:
    truth, verdict, answers = night.truth, night.verdict, night.answers
    is_all_checked = not (verdict.doubts or verdict.counts["input_unchecked"] or answers.has_damage)
    is_each_loss_named = is_all_checked and truth.ever_lost_count == verdict.count_proven("lost")
    is_each_loss_named &= all(
        span.is_exact for row in verdict.list_proven("lost") for span in row.ranges
    )
    is_compared = not (answers.has_damage or any(doubt.group_id for doubt in verdict.doubts))
    is_decided = {"ARRIVED": is_compared, "LOST": is_each_loss_named}
    for fate, word in answers.traces.items():
        is_opposite = word in ("ARRIVED", "LOST", "REPEATED")
        if word != fate and (is_opposite or is_decided.get(fate)):
            yield f"traces a record as {word} that is {fate}"
    if answers.affected is not None and is_each_loss_named and answers.affected != answers.lost:
        yield f"gives the affected records {answers.affected} instead of {answers.lost}"


LAWS: tuple[Law, ...] = (
    a_pass_hides_no_loss,
    a_proof_is_true,
    a_healthy_system_passes,
    only_a_repair_ends_a_finding,
    all_answers_agree,
)


def describe_breaches(law: Law, trials: Iterable[Trial]) -> str:
    """Returns the seeds that break a law, each with its plan, its truth and the audit's answers. Empty if none does."""
    broken = [(trial, breaches) for trial in trials if (breaches := list(law(trial)))]
    if not broken:
        return ""
    seeds = ",".join(map(str, sorted({trial.plan.seed for trial, _ in broken})))
    parts = [
        "\n".join([trial.describe(), *(f"  BROKEN: {breach}" for breach in breaches)])
        for trial, breaches in broken
    ]
    return "\n\n".join([f"{law.__name__} is broken by AUDIT_SEEDS={seeds}", *parts])
