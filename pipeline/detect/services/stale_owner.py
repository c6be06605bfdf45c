"""Finds a producer that committed a partition after its consumer had lost it.

A commit names no member, so the rule learns which producer belongs to which member. A pool of producers also commits
for several members. Therefore it takes a long history without such sharing, or output that was repeated.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.services.consumed_ranges import ConsumedInput, Period
from pipeline.detect.services.damage import Damage, Occasion
from pipeline.detect.services.damage_ranges import DamageRanges
from pipeline.detect.services.occasions import FENCE_FORMER_OWNERS
from pipeline.detect.services.profiles import GROUPS, Profile, Profiles, index_profiles
from pipeline.detect.services.steps import STEPS
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts, group_rows
from schemas.gold import Effect

_MIN_OWN, _LONG_HISTORY, _MAX_BRIEF = 3, 20, 3
"""Numbers of transactions: those that tie a producer to a member, those that rule out a pool, and a short visit."""
_ADVICE = Advice(
    FENCE_FORMER_OWNERS,
    Step("To find duplicates in the output, use the rule `unique` of `gate.records`."),
)


class _Visit(NamedTuple):
    """The commits that the producer of a former owner made for partitions of another member.

    The last four numbers cover the transactions from the first of these commits to the next one by somebody else.
    """

    copy: int
    group_id: str
    producer_id: int
    transactional_id: str | None
    member_id: str
    former_member_id: str
    topic: str
    partition: int
    committed_offset: int
    first_record_offset: int
    closing_record_offset: int
    former_record_offset: int
    former_ms: int | None
    first_ms: int | None
    last_ms: int | None
    transaction_count: int
    former_transaction_count: int
    owner_transaction_count: int
    has_owner_continued: bool
    rewind_count: int
    idle_count: int
    surplus_count: int
    surplus: int | None

    @property
    def period(self) -> Period:
        """The time in which both instances may have consumed the same records."""
        return Period(self.copy, self.group_id, self.former_ms, self.last_ms and self.last_ms + 1)


_VIEWS = {
    **STEPS,
    "pair": """
        SELECT copy, group_id, owner_member_id AS member_id, producer_id, max(transactional_id) AS transactional_id,
            count(DISTINCT transaction_key) AS transaction_count, collect_set(struct(topic, partition)) AS partitions,
            min(struct(owned.record_offset, topic, partition, committed_offset)) AS first,
            max(owned.record_offset) AS last_record_offset,
            max(coalesce(next_record_offset, owned.record_offset)) AS closing_record_offset,
            min(owned.append_ms) AS first_ms, max(owned.append_ms) AS last_ms,
            min_by(previous, owned.record_offset) AS previous,
            min_by(restart_offset, owned.record_offset) AS restart_offset
        FROM {txn_commit} AS owned JOIN {step} USING (copy, group_id, producer_id, transaction_key)
        WHERE ownership = 'owned'
        GROUP BY copy, group_id, owner_member_id, producer_id""",
    "of_member": """
        SELECT *, sum(transaction_count) OVER member AS member_transaction_count,
            count(*) OVER member AS producer_count, max(last_record_offset) OVER member AS member_record_offset
        FROM {pair} WINDOW member AS (PARTITION BY copy, group_id, member_id)""",
    "visit": f"""
        SELECT copy, group_id, producer_id, guest.transactional_id, guest.member_id, guest.first.topic,
            guest.first.partition, guest.first.committed_offset, guest.first.record_offset AS first_record_offset,
            guest.closing_record_offset, guest.first_ms, guest.last_ms, guest.transaction_count,
            guest.member_transaction_count - guest.transaction_count AS owner_transaction_count,
            guest.member_record_offset > guest.last_record_offset AS has_owner_continued,
            former.member_id AS former_member_id, former.transaction_count AS former_transaction_count,
            guest.previous.record_offset AS former_record_offset, guest.previous.append_ms AS former_ms
        FROM {{of_member}} AS guest JOIN {{of_member}} AS former USING (copy, group_id, producer_id)
        WHERE former.member_id = guest.previous.member_id AND former.member_id <> guest.member_id
            AND coalesce(guest.restart_offset <= guest.previous.record_offset, true)
            AND former.transaction_count >= greatest({_MIN_OWN}, 0.9 * former.member_transaction_count)
            AND guest.producer_count > 1 AND size(array_except(guest.partitions, former.partitions)) = 0""",
    "harm": """
        SELECT copy, group_id, first_record_offset, count_if(is_rewind) AS rewind_count,
            count_if(surplus > 0 AND input_records = 0) AS idle_count, count_if(surplus > 0) AS surplus_count,
            sum(greatest(surplus, 0)) AS surplus
        FROM {visit} AS visit JOIN {step} AS step USING (copy, group_id)
        WHERE record_offset BETWEEN first_record_offset AND closing_record_offset
            OR (step.producer_id = visit.producer_id AND append_ms = first_ms)
        GROUP BY copy, group_id, first_record_offset""",
}
_VISITS = Query(
    _Visit,
    """
    SELECT * FROM {visit} JOIN {harm} USING (copy, group_id, first_record_offset)""",
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def find_stale_owners(
    facts: Facts, profiles: Profiles, damages: Sequence[Damage], ranges: DamageRanges
) -> tuple[list[Finding], list[Damage]]:
    """Returns a finding for each time that an instance committed after losing a partition, and the other damage."""
    groups = index_profiles(
        profile
        for profile in profiles.values()
        if profile.has_shared_member and not profile.is_streams
    )
    visits = sorted(facts.select(_VISITS, groups=groups), key=attrgetter("first_record_offset"))
    by_group = group_rows(visits, lambda row: row[:2])
    stale, others = {}, list(damages)
    for visit in visits:
        own, rest = _split_damage(visit, others)
        profile = profiles[visit[:2]]
        if (
            any(damage.is_alarming for damage in own)
            or _has_repeated_output(visit, by_group[profile.key], profile)
            or _rules_out_pool(visit)
        ):
            stale[visit], others = own, rest
    consumed = ConsumedInput(facts, (visit.period for visit, own in stale.items() if not own))
    findings = []
    for visit, own in stale.items():
        profile = profiles[visit[:2]]
        duplicates = visit.surplus if profile.is_one_to_one else None
        parts = [] if duplicates == 0 else consumed.list_ranges(visit.period, Effect.REPEATED)
        if own:
            duplicates = sum(damage.record_count for damage in own)
            parts = [part for damage in own for part in ranges.list_ranges(damage)]
        findings.append(replace(_describe(visit, profile, duplicates), ranges=parts))
    return findings, others


def _split_damage(visit: _Visit, damages: Sequence[Damage]) -> tuple[list[Damage], list[Damage]]:
    """Returns the extra output of a visit and of the replay that follows it, and all other damage."""
    own: list[Damage] = []
    others: list[Damage] = []
    for damage in damages:
        if (
            damage.balance.key != visit[:2]
            or damage.is_loss
            or damage.occasion is Occasion.ABORTED_INPUT
        ):
            others.append(damage)
            continue
        offsets, until_ms = set(), -1
        for entry in damage.balance.entries:
            if (
                visit.first_record_offset <= entry.record_offset <= visit.closing_record_offset
                or entry.append_ms == visit.first_ms
                or (entry.is_replay and entry.since_ms <= until_ms)
            ):
                offsets.add(entry.record_offset)
                until_ms = entry.append_ms
        remaining = damage.output_records
        for is_own, parts in ((True, own), (False, others)):
            entries = [row for row in damage.entries if (row.record_offset in offsets) == is_own]
            if amount := min(sum(entry.deviation for entry in entries), remaining):
                parts.append(damage._replace(entries=entries, output_records=amount))
                remaining -= amount
    return own, others


def _has_repeated_output(visit: _Visit, visits: Sequence[_Visit], profile: Profile) -> bool:
    """Extra output is evidence only in a service that writes none at other times, as one with a timer would."""
    if visit.rewind_count:
        return True
    if visit.idle_count and sum(other.idle_count for other in visits) >= profile.idle_count:
        return True
    is_only_surplus = sum(other.surplus_count for other in visits) >= profile.surplus_count
    return profile.is_one_to_one and visit.surplus_count > 0 and is_only_surplus


def _rules_out_pool(visit: _Visit) -> bool:
    return (
        min(visit.former_transaction_count, visit.owner_transaction_count) >= _LONG_HISTORY
        and visit.transaction_count <= _MAX_BRIEF
        and visit.has_owner_continued
    )


def _describe(visit: _Visit, profile: Profile, duplicates: int | None) -> Finding:
    name = f"{visit.topic}-{visit.partition}"
    producer = visit.transactional_id or f"Producer {visit.producer_id}"
    if duplicates is None:
        harm = "If both instances processed the same records, their output is duplicated."
    elif duplicates:
        harm = f"The two instances wrote {format_count(duplicates, 'record')} more than the input explains."
    else:
        harm = "The counts show no duplicate this time."
    finding = profile.describe(
        duplicates,
        label="stale_owner",
        title=f"A former owner of {name} seems to have committed offsets for group {visit.group_id}",
        explanation=f"{producer} committed for member {visit.former_member_id} in "
        f"{format_count(visit.former_transaction_count, 'transaction')}. It then committed offset "
        f"{visit.committed_offset} of {name} when that partition belonged to member {visit.member_id}, which uses "
        f"another producer. {harm}",
        advice=_ADVICE,
        refuted_by="a process that runs both members and shares its producers between them",
        places=[
            profile.cite(visit.former_record_offset, "last commit as the owner"),
            profile.cite(visit.first_record_offset, "commit for another member's partition"),
        ],
    )
    return replace(
        finding,
        topic=visit.topic,
        partition=visit.partition,
        producer_id=visit.producer_id,
        transactional_id=visit.transactional_id,
        first_offset=visit.committed_offset,
        first_timestamp_ms=visit.first_ms,
        last_timestamp_ms=visit.last_ms,
    )
