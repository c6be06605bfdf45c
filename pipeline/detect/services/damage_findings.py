"""Turns the balances into unproven findings. The wrong count of a declaration belongs to `declared_application`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pipeline.detect.services.balance import read_balances
from pipeline.detect.services.count_proofs import check_counts
from pipeline.detect.services.damage import Damage, Occasion, assess
from pipeline.detect.services.damage_ranges import DamageRanges
from pipeline.detect.services.dead_letters import find_dead_letter_topics
from pipeline.detect.services.late_output import find_offsets_ahead
from pipeline.detect.services.occasions import STOP_PLAIN_COMMITS, get_diagnosis
from pipeline.detect.services.passed_input import PassedInput, find_passed_input
from pipeline.detect.services.plus_one import find_missing_plus_one, may_lack_plus_one
from pipeline.detect.services.profiles import Profile, Profiles, read_profiles
from pipeline.detect.services.stale_owner import find_stale_owners
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts, group_rows

_PLACES_CITED = 5
_CONFIRM = Step(
    "To confirm it, declare the application in the setting `applications`, or compare the records with `gate.records`."
)


def list_damages(facts: Facts) -> list[Damage]:
    """Returns the damage of all accounts."""
    profiles = read_profiles(facts)
    return [
        damage
        for balance in read_balances(facts)
        for damage in assess(
            balance, may_lack_plus_one=may_lack_plus_one(profiles[balance.key], balance)
        )
    ]


def list_initial_losses(facts: Facts) -> list[Damage]:
    """Returns what declared applications lost in their first transactions, if their counts are right otherwise."""
    right = {
        count.counted[:2] for count, wrong in check_counts(facts) if count.counted and not wrong
    }
    return [
        damage._replace(is_alarming=True)
        for damage in (list_damages(facts) if right else ())
        if (damage.balance.copy, damage.balance.number) in right
        and damage.is_loss
        and damage.occasion is Occasion.ABORT
        and any(entry.is_first for entry in damage.entries)
    ]


def find_damage(facts: Facts, profiles: Profiles) -> Iterator[Finding]:
    """Yields one finding for each group and class. The rules that know more about a cause take its damage first."""
    all_damages = list_damages(facts)
    ranges = DamageRanges(facts, all_damages)
    late = {(row.copy, row.group_id): row for row in find_offsets_ahead(facts, profiles)}
    yield from late.values()
    damages = [
        damage
        for damage in all_damages
        if not damage.balance.is_declared and damage.balance.key not in late
    ]
    at_starts = group_rows(damages, lambda damage: damage.occasion is Occasion.EVERY_START)
    yield from find_missing_plus_one(profiles, at_starts[True], ranges)
    stale, damages = find_stale_owners(facts, profiles, at_starts[False], ranges)
    yield from stale
    declared = {entry.group for entry in facts.config.applications}
    damages = [
        damage
        for damage in damages
        if damage.balance.group_id not in declared or damage.occasion is Occasion.REREAD
    ] + list_initial_losses(facts)
    topics = find_dead_letter_topics(facts, damages)
    classes = group_rows(
        range(len(damages)), lambda at: (damages[at].balance[:3], get_diagnosis(damages[at]).label)
    )
    findings = {
        (account[:2], label): _describe(
            [damages[at] for at in numbers], profiles[account[:2]], ranges, topics.get(numbers[0])
        )
        for (account, label), numbers in classes.items()
    }
    balances = [balance for balance in read_balances(facts) if balance.group_id not in declared]
    passed = find_passed_input(facts, (profiles[balance.key] for balance in balances))
    for balance in balances:
        key, rows = (balance.key, "beside_transaction"), passed[balance.key]
        if offsets := [
            *filter(None, [balance.early_record_offset]),
            *(row.record_offset for row in rows),
        ]:
            findings.setdefault(key, _describe_risk(profiles[balance.key], max(offsets)))
        if rows:
            findings[key] = _add_passed(findings[key], rows)
    yield from findings.values()


def _add_passed(finding: Finding, rows: Sequence[PassedInput]) -> Finding:
    return replace(
        finding,
        explanation=f"{finding.explanation} In {format_count(len(rows), 'partition')}, no transaction has followed "
        "such a commit yet. Those records are lost unless a member is still processing them.",
        ranges=[*finding.ranges, *(row.to_range() for row in rows)],
    )


def _describe(
    damages: Sequence[Damage], profile: Profile, ranges: DamageRanges, dead_letters: str | None
) -> Finding:
    balance, diagnosis = damages[0].balance, get_diagnosis(damages[0])
    count = sum(damage.record_count for damage in damages)
    offsets = sorted(entry.record_offset for damage in damages for entry in damage.entries)
    is_cut = balance.entry_count > len(balance.entries)
    output = format_count(sum(damage.output_records for damage in damages), "record")
    difference = f"{output} {'fewer' if damages[0].is_loss else 'more'}"
    if dead_letters:
        doubt = (
            f"{dead_letters} got about as many records at those times, so they may be dead letters."
        )
    elif not any(damage.is_alarming for damage in damages):
        doubt = "A filter or a timer that rarely acts would give the same counts."
    else:
        doubt = ""
    deed = diagnosis.deed.format("at least " * is_cut + format_count(count, "record"))
    parts = [part for damage in damages for part in ranges.list_ranges(damage)]
    if len(parts) == 1 and count > 1:
        topic, partition, first, last = parts[0][:4]
        deed += f", within {topic}-{partition} offsets {first} to {last}"
    return profile.describe(
        count,
        label=diagnosis.label,
        severity=INFO if doubt else MAJOR,
        title=f"Group {profile.group_id} "
        + (f"wrote {difference} than usual" if doubt else f"seems to have {deed}"),
        explanation=f"Group {profile.group_id} usually writes {format_count(balance.ratio, 'record')} for each that it "
        f"reads. In {format_count(len(offsets), 'transaction')} it wrote {difference}, and no other transaction made "
        f"up for that. {diagnosis.sign} {doubt}".rstrip(),
        advice=Advice(
            doubt and f"{doubt} In that case there is nothing to do.",
            diagnosis.advice,
            "" if balance.is_declared else _CONFIRM,
        ),
        refuted_by=diagnosis.refuted_by,
        places=[profile.cite(at, "commit with a wrong count") for at in offsets[-_PLACES_CITED:]],
        ranges=[part._replace(is_exact=part.is_exact and not doubt) for part in parts],
    )


def _describe_risk(profile: Profile, record_offset: int) -> Finding:
    return profile.describe(
        None,
        label="beside_transaction",
        severity=MINOR,
        title=f"Group {profile.group_id} also commits offsets outside its transactions",
        explanation=f"Members of group {profile.group_id} committed input "
        "outside transactions, before a transaction wrote their output. A crash in between would lose such records.",
        advice=STOP_PLAIN_COMMITS,
        refuted_by="an application that restores its position from somewhere else",
        places=[profile.cite(record_offset, "last commit of such input")],
    )
