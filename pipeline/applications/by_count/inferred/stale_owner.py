"""Finds a producer that committed a partition after its consumer had lost it.

A commit names no member, so the rule learns which producer belongs to which member. A pool of producers also commits
for several members. Therefore it takes a long history without such sharing, or output that was repeated.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.classes import STALE_OWNER
from pipeline.applications.by_count.counting.balance import Balance
from pipeline.applications.by_count.counting.consumed_ranges import ConsumedInput, Period
from pipeline.applications.by_count.counting.imbalance_ranges import ImbalanceRanges
from pipeline.applications.by_count.counting.imbalances import (
    Imbalance,
    Occasion,
    leaves_out_transactions,
    sum_deviations,
)
from pipeline.applications.by_count.counting.occasions import FENCE_FORMER_OWNERS
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile, Profiles
from pipeline.applications.by_count.counting.transactions import COUNTED_GROUPS, TRANSACTIONS
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.model.text import format_bound, format_count
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_MIN_OWN = 3
"""So many transactions tie a producer to a member."""
_LONG_HISTORY = 20
_MAX_BRIEF = 3
"""A pool is ruled out if both members have that many transactions of their own, and the guest has only so few."""
_ADVICE = Advice(
    FENCE_FORMER_OWNERS,
    Step("To find duplicates in the output, use the rule `unique` of `gate.records`."),
)


class GuestCommits(NamedTuple):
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
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)

    @property
    def period(self) -> Period:
        """The time in which both instances may have consumed the same records."""
        return Period(self.copy, self.group_id, self.former_ms, self.last_ms and self.last_ms + 1)


_VIEWS = {
    "owned": """
        SELECT copy, group_id, producer_id, transaction_key, transactional_id, previous, restart_record_offset,
            inline(owned_commits)
        FROM {group_txn} LEFT SEMI JOIN {groups} USING (copy, group_id) WHERE transaction_key IS NOT NULL""",
    "pair": """
        SELECT copy, group_id, owner_member_id AS member_id, producer_id, max(transactional_id) AS transactional_id,
            count(DISTINCT transaction_key) AS transaction_count, collect_set(struct(topic, partition)) AS partitions,
            min(struct(record_offset, topic, partition, committed_offset)) AS first,
            max(record_offset) AS last_record_offset,
            max(coalesce(next_record_offset, record_offset)) AS closing_record_offset,
            min(append_ms) AS first_ms, max(append_ms) AS last_ms,
            min_by(previous, record_offset) AS previous,
            min_by(restart_record_offset, record_offset) AS restart_record_offset
        FROM {owned}
        GROUP BY copy, group_id, owner_member_id, producer_id""",
    "of_member": """
        SELECT *, sum(transaction_count) OVER member AS member_transaction_count,
            count(*) OVER member AS producer_count, max(last_record_offset) OVER member AS member_record_offset
        FROM {pair} WINDOW member AS (PARTITION BY copy, group_id, member_id)""",
    "guest": f"""
        SELECT copy, group_id, producer_id, guest.transactional_id, guest.member_id, guest.first.topic,
            guest.first.partition, guest.first.committed_offset, guest.first.record_offset AS first_record_offset,
            guest.closing_record_offset, guest.first_ms, guest.last_ms, guest.transaction_count,
            guest.member_transaction_count - guest.transaction_count AS owner_transaction_count,
            guest.member_record_offset > guest.last_record_offset AS has_owner_continued,
            former.member_id AS former_member_id, former.transaction_count AS former_transaction_count,
            guest.previous.record_offset AS former_record_offset, guest.previous.append_ms AS former_ms
        FROM {{of_member}} AS guest JOIN {{of_member}} AS former USING (copy, group_id, producer_id)
        WHERE former.member_id = guest.previous.member_id AND former.member_id <> guest.member_id
            AND coalesce(guest.restart_record_offset <= guest.previous.record_offset, true)
            AND former.transaction_count >= greatest({_MIN_OWN}, 0.9 * former.member_transaction_count)
            AND guest.producer_count > 1 AND size(array_except(guest.partitions, former.partitions)) = 0""",
}
_GUEST_COMMITS = Query(
    GuestCommits,
    """
    SELECT guest.*, count_if(is_rewind) AS rewind_count, count_if(surplus > 0 AND input_records = 0) AS idle_count,
        count_if(surplus > 0) AS surplus_count, sum(greatest(surplus, 0)) AS surplus
    FROM {guest} AS guest JOIN {group_txn} AS txn ON guest.copy = txn.copy AND guest.group_id = txn.group_id
    WHERE record_offset BETWEEN first_record_offset AND closing_record_offset
        OR (txn.producer_id = guest.producer_id AND append_ms = first_ms)
    GROUP BY ALL""",
    sources={"group_txn": TRANSACTIONS},
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS | COUNTED_GROUPS,
    span=Span.LEDGER,
)


class StaleOwner(NamedTuple):
    """Commits of a guest that no pool of producers explains, with the extra output that belongs to them."""

    profile: Profile
    guest: GuestCommits
    imbalances: list[Imbalance]


def read_guest_commits(
    facts: Facts, profiles: Profiles, counted_groups: Sequence[GroupKey]
) -> dict[GroupKey, list[GuestCommits]]:
    """Returns them for each group, the oldest first."""
    groups = [key for key, profile in profiles.items() if profile.may_have_stale_owner]
    rows = facts.select(_GUEST_COMMITS, groups=groups, counted_groups=counted_groups)
    return group_rows(sorted(rows, key=attrgetter("first_record_offset")), lambda guest: guest.key)


def find_stale_owners(
    profile: Profile, guests: Sequence[GuestCommits], imbalances: list[Imbalance]
) -> tuple[list[StaleOwner], list[Imbalance]]:
    """Returns each time that an instance of a group committed after losing a partition, and the other imbalances."""
    stale_owners = []
    for guest in guests:
        own, others = _split_imbalances(guest, imbalances)
        is_alarming = any(imbalance.is_alarming for imbalance in own)
        if is_alarming or _has_repeated_output(guest, guests, profile) or _rules_out_pool(guest):
            stale_owners.append(StaleOwner(profile, guest, own))
            imbalances = others
    return stale_owners, imbalances


def describe_stale_owners(
    facts: Facts, stale_owners: Sequence[StaleOwner], ranges: ImbalanceRanges
) -> Iterator[Finding]:
    consumed = ConsumedInput(
        facts, (owner.guest.period for owner in stale_owners if not owner.imbalances)
    )
    for profile, guest, imbalances in stale_owners:
        duplicates: int | None
        if imbalances:
            duplicates = sum(imbalance.record_count for imbalance in imbalances)
            parts = [part for imbalance in imbalances for part in ranges.list_ranges(imbalance)]
        else:
            duplicates = guest.surplus if profile.is_one_to_one else None
            parts = [] if duplicates == 0 else consumed.list_ranges(guest.period, Effect.REPEATED)
        is_lower_bound = bool(duplicates) and leaves_out_transactions(profile, imbalances)
        yield replace(
            _describe(guest, profile, duplicates, is_lower_bound=is_lower_bound), ranges=parts
        )


def _split_imbalances(
    guest: GuestCommits, imbalances: Sequence[Imbalance]
) -> tuple[list[Imbalance], list[Imbalance]]:
    """Returns the extra output that belongs to a guest's commits, and all other imbalances."""
    own = []
    others = []
    for imbalance in imbalances:
        if imbalance.is_loss or imbalance.occasion is Occasion.ABORTED_INPUT:
            others.append(imbalance)
            continue
        affected = _find_affected(guest, imbalance.balance)
        own_txns = [txn for txn in imbalance.transactions if txn.record_offset in affected]
        other_txns = [txn for txn in imbalance.transactions if txn.record_offset not in affected]
        own_records = min(sum_deviations(own_txns), imbalance.output_records)
        other_records = min(sum_deviations(other_txns), imbalance.output_records - own_records)
        if own_records:
            own.append(imbalance._replace(transactions=own_txns, output_records=own_records))
        if other_records:
            others.append(imbalance._replace(transactions=other_txns, output_records=other_records))
    return own, others


def _find_affected(guest: GuestCommits, balance: Balance) -> set[int]:
    """Returns the `record_offset` of the transactions at a guest's commits, and of the replay that follows them."""
    record_offsets = set()
    until_ms = -1
    for txn in balance.transactions:
        is_meanwhile = guest.first_record_offset <= txn.record_offset <= guest.closing_record_offset
        continues_replay = txn.is_replay and txn.since_ms <= until_ms
        if is_meanwhile or txn.append_ms == guest.first_ms or continues_replay:
            record_offsets.add(txn.record_offset)
            until_ms = txn.append_ms
    return record_offsets


def _has_repeated_output(
    guest: GuestCommits, guests: Sequence[GuestCommits], profile: Profile
) -> bool:
    """Extra output is evidence only in a service that writes none at other times, as one with a timer would."""
    if guest.rewind_count:
        return True
    if guest.idle_count and sum(other.idle_count for other in guests) >= profile.idle_count:
        return True
    is_only_surplus = sum(other.surplus_count for other in guests) >= profile.surplus_count
    return profile.is_one_to_one and guest.surplus_count > 0 and is_only_surplus


def _rules_out_pool(guest: GuestCommits) -> bool:
    return (
        min(guest.former_transaction_count, guest.owner_transaction_count) >= _LONG_HISTORY
        and guest.transaction_count <= _MAX_BRIEF
        and guest.has_owner_continued
    )


def _describe(
    guest: GuestCommits, profile: Profile, duplicates: int | None, *, is_lower_bound: bool
) -> Finding:
    name = f"{guest.topic}-{guest.partition}"
    producer = guest.transactional_id or f"Producer {guest.producer_id}"
    if duplicates is None:
        harm = "If both instances processed the same records, their output is duplicated."
    elif duplicates:
        amount = format_bound(format_count(duplicates, "record"), is_lower_bound)
        harm = f"The two instances wrote {amount} more than the input explains."
    else:
        harm = "The counts show no duplicate this time."
    finding = profile.describe(
        duplicates,
        is_lower_bound=is_lower_bound,
        label=STALE_OWNER.name,
        title=f"A former owner of {name} seems to have committed offsets for group {guest.group_id}",
        explanation=f"{producer} committed for member {guest.former_member_id} in "
        f"{format_count(guest.former_transaction_count, 'transaction')}. It then committed offset "
        f"{guest.committed_offset} of {name} when that partition belonged to member {guest.member_id}, which uses "
        f"another producer. {harm}",
        advice=_ADVICE,
        assumes=[Assumption.NO_SHARED_PRODUCERS],
        places=[
            profile.cite(guest.former_record_offset, "last commit as the owner"),
            profile.cite(guest.first_record_offset, "commit for another member's partition"),
        ],
    )
    return replace(
        finding,
        topic=guest.topic,
        partition=guest.partition,
        producer_id=guest.producer_id,
        transactional_id=guest.transactional_id,
        first_offset=guest.committed_offset,
        first_timestamp_ms=guest.first_ms,
        last_timestamp_ms=guest.last_ms,
    )
