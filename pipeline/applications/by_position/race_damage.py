"""Names the race KAFKA-17507 in the findings about the records that it would explain.

Which detector reports a loss or a repeat depends on the declaration. So this adds to the findings of all of them. It
changes only their words: the cause is never proven, and the damage is as certain as before.
"""

from collections.abc import Sequence
from dataclasses import replace

from pipeline.applications.by_count import classes, declared_application
from pipeline.applications.by_id import delivery
from pipeline.applications.by_position.race_starts import RACE, WrongStart, find_wrong_starts
from pipeline.detect import committed_offset
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.manual import cite_page
from pipeline.model.text import format_count
from pipeline.replay.known_defects import advise_upgrade, get_defect
from pipeline.silver.facts import Facts
from schemas.gold import Effect

DAMAGE_CLASSES = (
    classes.SHORT_AT_RESTART,
    classes.SKIPPED_AFTER_ABORT,
    classes.REPEATED_OUTPUT,
    classes.STALE_OWNER,
    classes.CANCELLED_OUT,
    committed_offset.REGRESSED,
    declared_application.MISSING_OUTPUT,
    declared_application.EXTRA_OUTPUT,
    delivery.LOST,
    delivery.REPEATED,
)
_STARTS_NAMED = 10
_GOES_BACK = "After most other aborts, the group went back to its committed offsets correctly."


def name_offset_race(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Returns the same findings, with the race in those that it fits."""
    groups = set(filter(None, map(_get_harmed_group, findings)))
    by_group = group_rows(
        find_wrong_starts(facts, groups), lambda row: GroupKey(row.start.copy, row.start.group_id)
    )
    with_races = []
    for finding in findings:
        group = _get_harmed_group(finding)
        starts = [wrong for wrong in by_group[group] if _is_about(finding, wrong)] if group else []
        with_races.append(_add_race(finding, starts) if starts else finding)
    return with_races


def _get_harmed_group(finding: Finding) -> GroupKey | None:
    if finding.group_id is None or not finding.is_of(*DAMAGE_CLASSES):
        return None
    return GroupKey(finding.copy, finding.group_id)


def _is_about(finding: Finding, wrong: WrongStart) -> bool:
    """The ranges of a repeat are either the input, or its second copies in the output."""
    if finding.is_of(committed_offset.REGRESSED):
        return finding.first_offset == wrong.start.commit.record_offset
    if wrong.is_lowest:
        return False
    if finding.is_of(delivery.REPEATED) and not wrong.outputs:
        return not wrong.is_loss  # The comparison behind this finding has shown the start.
    return any(
        _overlaps(span, wrong)
        for span in finding.ranges
        if (span.effect is Effect.LOST) == wrong.is_loss
    )


def _overlaps(span: AffectedRange, wrong: WrongStart) -> bool:
    parts = [(wrong.start.topic, wrong.start.partition, wrong.first_offset, wrong.last_offset)]
    parts += [
        (part.topic, part.partition, part.first_offset, part.last_offset) for part in wrong.outputs
    ]
    return any(
        (topic, partition) == (span.topic, span.partition)
        and first <= span.last_offset
        and span.first_offset <= last
        for topic, partition, first, last in parts
    )


def _add_race(finding: Finding, starts: Sequence[WrongStart]) -> Finding:
    newest_starts = starts[-_STARTS_NAMED:]
    newest = starts[-1]
    sentences = [
        finding.explanation,
        *([_GOES_BACK] if any(wrong.is_after_abort for wrong in starts) else []),
        *map(_describe_start, newest_starts),
        "A broker with KAFKA-17507 can serve such an offset. An application that keeps its own positions can leave "
        "the same logs, so this cause is not proven.",
    ]
    return replace(
        finding,
        title=f"{finding.title}; the broker's defect KAFKA-17507 would explain {_name_offsets([newest], len(starts))}",
        explanation=" ".join(sentences),
        advice=Advice(
            "The application may be correct. The first suspect is the race KAFKA-17507 in the broker, which would "
            f"explain {_name_offsets(newest_starts, len(starts))}. The group has committed since, so a restart of the "
            "broker does not undo the damage.",
            _advise_check(newest),
            finding.advice,
        ),
    )


def _name_offsets(starts: Sequence[WrongStart], total: int) -> str:
    text = ", ".join(map(_name_range, starts))
    if total > len(starts):
        text += f" and {format_count(total - len(starts), 'other range')}"
    return text


def _name_range(wrong: WrongStart) -> str:
    partition = f"{wrong.start.topic}-{wrong.start.partition}"
    if wrong.first_offset == wrong.last_offset:
        return f"offset {wrong.first_offset} of {partition}"
    return f"offsets {wrong.first_offset} to {wrong.last_offset} of {partition}"


def _describe_start(wrong: WrongStart) -> str:
    start = wrong.start
    source = "an aborted transaction" if wrong.is_loss else "an earlier commit"
    began = "may have begun as early as" if wrong.is_lowest else "seems to have begun at"
    member = "after an abort the member" if wrong.is_after_abort else "the next member"
    return (
        f"The committed offset of {start.topic}-{start.partition} was {start.logged_offset}, but {member} "
        f"{began} {wrong.served_offset}, where {source} ended."
    )


def _advise_check(wrong: WrongStart) -> Advice:
    defect = get_defect(RACE)
    start = wrong.start
    logged = 'the broker\'s answer as "Setting offset for partition"'
    if wrong.is_after_abort:
        logged = '"Seeking to offset". After a seek to the result of committed(), that is the broker\'s answer'
    return Advice(
        Step(
            f"Find the last position that the consumer got for {start.topic}-{start.partition} "
            f"before it committed offset {start.commit.committed_offset}. The Java consumer logs {logged}."
        ),
        Step.for_release(
            lambda version: (
                f"The broker answered another offset than {start.logged_offset}: it was wrong. Upgrade the brokers, "
                "and do not change the application because of these records. "
                f"{advise_upgrade(defect, at_least=version)}"
            ),
            Role.CASE,
        ),
        Case(
            f"The broker answered {start.logged_offset}, or it had the fix at that time "
            f"({defect.describe_fix(with_upgrade=False)}): the race is not the cause."
        ),
        Case("You cannot tell: upgrade brokers that lack the fix, and also check the application."),
        "If the broker was wrong, skip the checks of the application below, unless other records are affected too. "
        f"In each case, confirm the damage in the output, and repair it as {cite_page('guides/repair.md')} describes.",
    )
