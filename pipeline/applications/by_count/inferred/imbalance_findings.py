"""Turns imbalances into unproven findings. The wrong count of a declaration belongs to `declared_application`.

The rules that know more about a cause take their part of an imbalance first, so no record is reported twice. What
remains gives one finding for each group and class. For example, an undeclared group has these imbalances:

    imbalance                  taken by                                      finding
    6 extra at restarts        4 of them lie at a former owner's commits     stale_owner, 4 records
                               the other 2 remain                            repeated_output, 5 records
    3 extra after an abort     nothing; its occasion has the same class      (the same finding)
    7 missing after an abort   nothing, but a topic got 7 records just then  skipped_after_abort, only as info

`occasions.py` has the class and the words for each occasion.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from pipeline.applications.by_count.assessment import Assessment, look_up_ranges
from pipeline.applications.by_count.classes import BESIDE_TRANSACTION
from pipeline.applications.by_count.counting.accounts import UNDECLARED
from pipeline.applications.by_count.counting.imbalance_ranges import ImbalanceRanges
from pipeline.applications.by_count.counting.imbalances import (
    Imbalance,
    Occasion,
    leaves_out_transactions,
)
from pipeline.applications.by_count.counting.occasions import STOP_PLAIN_COMMITS, get_diagnosis
from pipeline.applications.by_count.counting.profiles import Profile, Profiles
from pipeline.applications.by_count.inferred.dead_letters import find_dead_letter_topics
from pipeline.applications.by_count.inferred.late_output import describe_late_output
from pipeline.applications.by_count.inferred.passed_input import PassedInput, find_passed_input
from pipeline.applications.by_count.inferred.plus_one import find_missing_plus_one
from pipeline.applications.by_count.inferred.refutations import is_settled
from pipeline.applications.by_count.inferred.stale_owner import (
    describe_stale_owners,
    find_stale_owners,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.text import format_bound, format_count
from pipeline.silver.facts import Facts

_PassedByGroup = Mapping[GroupKey, Sequence[PassedInput]]
_PLACES_CITED = 5
_CONFIRM = Step(
    "To confirm it, declare the application in the setting `applications`, or compare the records with `gate.records`."
)
_LEFT_OUT = "More records may be affected: other commits could not be counted, or deviate for an unknown reason."
_COMPARE = Step(
    "Its declaration has not decided this. To confirm it, check whether the records in these ranges have their output."
)


class _Subject(NamedTuple):
    """What one finding is about."""

    group: GroupKey
    label: str


def describe_imbalances(facts: Facts, assessments: Sequence[Assessment]) -> Iterator[Finding]:
    """Yields the findings about the imbalances of all groups, and about the mistakes that can cause some."""
    ranges = look_up_ranges(facts, assessments)
    all_stale_owners = []
    remaining = []
    for assessment in assessments:
        profile = assessment.profile
        imbalances = assessment.list_imbalances(UNDECLARED)
        if assessment.late_output:
            yield describe_late_output(assessment.late_output, profile)
            imbalances = []

        yield from find_missing_plus_one(profile, imbalances, ranges)
        imbalances = [
            imbalance for imbalance in imbalances if imbalance.occasion is not Occasion.EVERY_START
        ]

        stale_owners, imbalances = find_stale_owners(profile, assessment.guest_commits, imbalances)
        all_stale_owners += stale_owners

        # A former owner is reported beside a proof, because only that finding names the cause.
        imbalances = [
            imbalance
            for imbalance in imbalances
            if imbalance.occasion is Occasion.REREAD or not is_settled(facts, assessment, imbalance)
        ]
        remaining += imbalances + assessment.list_initial_losses()

    yield from describe_stale_owners(facts, all_stale_owners, ranges)
    profiles = {assessment.profile.key: assessment.profile for assessment in assessments}
    balanced = [assessment.profile for assessment in assessments if assessment.balances]
    passed_by_group = find_passed_input(facts, balanced)
    findings = _describe_by_class(facts, remaining, profiles, ranges, passed_by_group)
    _add_plain_commits(assessments, passed_by_group, findings)
    yield from findings.values()


def _describe_by_class(
    facts: Facts,
    imbalances: Sequence[Imbalance],
    profiles: Profiles,
    ranges: ImbalanceRanges,
    passed_by_group: _PassedByGroup,
) -> dict[_Subject, Finding]:
    """The first imbalance of a class gives the words. Of two declarations of one group, the last is reported."""
    dead_letter_topics = find_dead_letter_topics(facts, imbalances)
    by_class = group_rows(
        imbalances, lambda imbalance: (imbalance.balance.account, get_diagnosis(imbalance).label)
    )
    declared_groups = {entry.group for entry in facts.config.applications if entry.outputs}
    findings = {}
    for imbalance, dead_letter_topic in zip(imbalances, dead_letter_topics):
        subject = _Subject(imbalance.balance.key, get_diagnosis(imbalance).label)
        of_class = by_class[imbalance.balance.account, subject.label]
        if imbalance is of_class[0]:
            findings[subject] = _describe(
                of_class,
                profiles[subject.group],
                ranges,
                dead_letter_topic,
                is_declared=subject.group.group_id in declared_groups,
                has_passed_input=subject.label == BESIDE_TRANSACTION.name
                and bool(passed_by_group[subject.group]),
            )
    return findings


def _add_plain_commits(
    assessments: Sequence[Assessment],
    passed_by_group: _PassedByGroup,
    findings: dict[_Subject, Finding],
) -> None:
    """A member that also commits outside its transactions is a risk, even if no output is missing yet."""
    for assessment in assessments:
        profile = assessment.profile
        subject = _Subject(profile.key, "beside_transaction")
        passed = passed_by_group[profile.key]
        record_offsets = [row.record_offset for row in passed]
        record_offsets += [
            balance.early_record_offset
            for balance in assessment.balances
            if balance.early_record_offset
        ]
        if record_offsets and subject not in findings:
            findings[subject] = _describe_risk(profile, max(record_offsets))
        if passed:
            findings[subject] = _add_passed(findings[subject], passed)


def _add_passed(finding: Finding, rows: Sequence[PassedInput]) -> Finding:
    if finding.severity == MINOR and any(row.is_abandoned for row in rows):
        finding = replace(
            finding,
            severity=MAJOR,
            title=f"Group {finding.group_id} seems to have lost records by committing offsets outside its transactions",
            assumes=[*finding.assumes, Assumption.NO_FILTER],
        )
    return replace(
        finding,
        explanation=f"{finding.explanation} In {format_count(len(rows), 'partition')}, no transaction has followed "
        "such a commit yet. Those records are lost unless a member is still processing them.",
        ranges=[*finding.ranges, *(row.to_range() for row in rows)],
    )


def _describe(
    imbalances: Sequence[Imbalance],
    profile: Profile,
    ranges: ImbalanceRanges,
    dead_letter_topic: str | None,
    *,
    is_declared: bool,
    has_passed_input: bool,
) -> Finding:
    balance = imbalances[0].balance
    diagnosis = get_diagnosis(imbalances[0])
    count = sum(imbalance.record_count for imbalance in imbalances)
    offsets = sorted(
        txn.record_offset for imbalance in imbalances for txn in imbalance.transactions
    )
    output = format_count(sum(imbalance.output_records for imbalance in imbalances), "record")
    difference = f"{output} {'fewer' if imbalances[0].is_loss else 'more'}"
    doubt = _explain_doubt(imbalances, dead_letter_topic)
    is_lower_bound = has_passed_input or leaves_out_transactions(profile, imbalances)
    deed = diagnosis.deed.format(format_bound(format_count(count, "record"), is_lower_bound))
    remarks = filter(None, [diagnosis.sign, _LEFT_OUT if is_lower_bound else "", doubt])
    parts = [part for imbalance in imbalances for part in ranges.list_ranges(imbalance)]
    if len(parts) == 1 and count > 1:
        (part,) = parts
        deed += f", within {part.topic}-{part.partition} offsets {part.first_offset} to {part.last_offset}"
    return profile.describe(
        count,
        is_lower_bound=is_lower_bound,
        label=diagnosis.label,
        severity=INFO if doubt else MAJOR,
        title=f"Group {profile.group_id} "
        + (
            f"wrote {format_bound(difference, is_lower_bound)} than usual"
            if doubt
            else f"seems to have {deed}"
        ),
        explanation=f"Group {profile.group_id} usually writes {format_count(balance.ratio, 'record')} for each that it "
        f"reads. In {format_count(len(offsets), 'transaction')} it wrote {difference}, and no other transaction made "
        f"up for that. {' '.join(remarks)}",
        advice=Advice(
            doubt and f"{doubt} In that case there is nothing to do.",
            diagnosis.advice,
            _COMPARE if is_declared else _CONFIRM,
        ),
        assumes=diagnosis.assumes,
        places=[profile.cite(at, "commit with a wrong count") for at in offsets[-_PLACES_CITED:]],
        ranges=[part._replace(is_exact=part.is_exact and not doubt) for part in parts],
    )


def _explain_doubt(imbalances: Sequence[Imbalance], dead_letter_topic: str | None) -> str:
    """Returns why the finding is only info, or an empty text."""
    if dead_letter_topic:
        return f"{dead_letter_topic} got about as many records at those times, so they may be dead letters."
    if not any(imbalance.is_alarming for imbalance in imbalances):
        return "A filter or a timer that rarely acts would give the same counts."
    return ""


def _describe_risk(profile: Profile, record_offset: int) -> Finding:
    return profile.describe(
        None,
        label=BESIDE_TRANSACTION.name,
        severity=MINOR,
        title=f"Group {profile.group_id} also commits offsets outside its transactions",
        explanation=f"Members of group {profile.group_id} committed input "
        "outside transactions, before a transaction wrote their output. A crash in between would lose such records.",
        advice=STOP_PLAIN_COMMITS,
        assumes=[Assumption.RESUMES_AT_COMMIT],
        places=[profile.cite(record_offset, "last commit of such input")],
    )
