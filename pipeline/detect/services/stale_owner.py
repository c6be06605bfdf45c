"""Finds a producer that committed a partition after its consumer had lost it.

A commit names no member, so the rule learns which producer belongs to which member. A pool of producers also commits
for several members. Therefore it takes a long history without such sharing, or output that was repeated.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pipeline.detect.services.profiles import GROUPS, Profile, Profiles, index_profiles
from pipeline.detect.services.steps import GROUP_CHANGES, STEPS
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.finding import Finding
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts, group_rows

_MIN_OWN, _LONG_HISTORY, _MAX_BRIEF = 3, 20, 3
"""Numbers of transactions: those that tie a producer to a member, those that rule out a pool, and a short visit."""
FENCE_FORMER_OWNERS = Advice(
    Step("Make sure that an instance cannot commit after it has lost a partition."),
    Case(
        "If the client can send the consumer's group metadata with the offsets, do so. In Java, pass "
        "consumer.groupMetadata() to sendOffsetsToTransaction. The broker then refuses a former owner (KIP-447)."
    ),
    Case(
        "If the client accepts only a group id, as KafkaJS and aiokafka do, use one transactional id for each input "
        "partition. Start that producer when the partition is assigned, before you read its committed offset. "
        "That fences the former owner."
    ),
)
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
    former_record_offset: int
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


_VISITS = Query(
    _Visit,
    f"""
    WITH {STEPS}, pair AS (
        SELECT copy, group_id, owner_member_id AS member_id, producer_id, max(transactional_id) AS transactional_id,
            count(DISTINCT transaction_key) AS transaction_count, collect_set(struct(topic, partition)) AS partitions,
            min(struct(owned.record_offset, topic, partition, committed_offset)) AS first,
            max(owned.record_offset) AS last_record_offset,
            max(coalesce(next_record_offset, owned.record_offset)) AS closing_record_offset,
            min(owned.append_ms) AS first_ms, max(owned.append_ms) AS last_ms,
            min_by(previous, owned.record_offset) AS previous,
            min_by(restart_offset, owned.record_offset) AS restart_offset
        FROM offset_commit AS owned JOIN step USING (copy, group_id, producer_id, transaction_key)
        WHERE ownership = 'owned'
        GROUP BY copy, group_id, owner_member_id, producer_id
    ), of_member AS (
        SELECT *, sum(transaction_count) OVER member AS member_transaction_count,
            count(*) OVER member AS producer_count, max(last_record_offset) OVER member AS member_record_offset
        FROM pair WINDOW member AS (PARTITION BY copy, group_id, member_id)
    ), visit AS (
        SELECT copy, group_id, producer_id, guest.transactional_id, guest.member_id, guest.first.topic,
            guest.first.partition, guest.first.committed_offset, guest.first.record_offset AS first_record_offset,
            guest.closing_record_offset, guest.first_ms, guest.last_ms, guest.transaction_count,
            guest.member_transaction_count - guest.transaction_count AS owner_transaction_count,
            guest.member_record_offset > guest.last_record_offset AS has_owner_continued,
            former.member_id AS former_member_id, former.transaction_count AS former_transaction_count,
            guest.previous.record_offset AS former_record_offset
        FROM of_member AS guest JOIN of_member AS former USING (copy, group_id, producer_id)
        WHERE former.member_id = guest.previous.member_id AND former.member_id <> guest.member_id
            AND coalesce(guest.restart_offset <= guest.previous.record_offset, true)
            AND former.transaction_count >= greatest({_MIN_OWN}, 0.9 * former.member_transaction_count)
            AND guest.producer_count > 1 AND size(array_except(guest.partitions, former.partitions)) = 0
    ), harm AS (
        SELECT copy, group_id, first_record_offset, count_if(is_rewind) AS rewind_count,
            count_if(surplus > 0 AND input_records = 0) AS idle_count, count_if(surplus > 0) AS surplus_count,
            sum(greatest(surplus, 0)) AS surplus
        FROM visit JOIN step USING (copy, group_id)
        WHERE record_offset BETWEEN first_record_offset AND closing_record_offset
            OR (step.producer_id = visit.producer_id AND append_ms = first_ms)
        GROUP BY copy, group_id, first_record_offset
    )
    SELECT * FROM visit JOIN harm USING (copy, group_id, first_record_offset)""",
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


class _Rereads(NamedTuple):
    """A group's transactions whose surplus is exactly what their member had first committed after a rebalance.

    The member gave a partition up with records in hand, got it back, and read from the committed offset again.
    """

    copy: int
    group_id: str
    surplus_count: int
    surplus: int
    record_offset: int


_REREADS = Query(
    _Rereads,
    f"""
    WITH {STEPS}, repeated AS (
        SELECT copy, group_id, producer_id, transaction_key, sum(held.new_records) AS held_records
        FROM (
            SELECT *, lag(struct(previous_record_offset, new_records, owner_member_id, is_new_owner))
                OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS held
            FROM offset_commit
        ) AS own LEFT SEMI JOIN {GROUP_CHANGES} AS change ON change.copy = own.copy AND change.group_id = own.group_id
            AND base_offset BETWEEN held.previous_record_offset AND previous_record_offset
        WHERE held.owner_member_id = owner_member_id AND NOT held.is_new_owner
        GROUP BY ALL
    )
    SELECT copy, group_id, count(*) AS surplus_count, sum(surplus) AS surplus, max(record_offset) AS record_offset
    FROM repeated JOIN step USING (copy, group_id, producer_id, transaction_key)
    WHERE surplus > 0 AND surplus = held_records GROUP BY copy, group_id""",
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def find_stale_owners(facts: Facts, profiles: Profiles) -> Iterator[Finding]:
    """Yields one finding for each time that an instance committed after losing a partition."""
    groups = index_profiles(
        profile
        for profile in profiles.values()
        if profile.has_shared_member and not profile.is_streams
    )
    by_group = group_rows(facts.select(_VISITS, groups=groups), lambda row: row[:2])
    for visits in by_group.values():
        for visit in visits:
            profile = profiles[visit.copy, visit.group_id]
            if _has_repeated_output(visit, visits, profile) or _rules_out_pool(visit):
                yield _describe(visit, profile)
    groups = index_profiles(
        profile
        for profile in profiles.values()
        if profile.is_one_to_one and profile.surplus_count and not profile.largest_shortfall
    )
    for rereads in facts.select(_REREADS, groups=groups):
        profile = profiles[rereads[:2]]
        explained = rereads.surplus_count + sum(
            visit.surplus_count for visit in by_group[profile.key]
        )
        # A timer can write a single record at that place by chance.
        if explained == profile.surplus_count and rereads.surplus > 1:
            yield _describe_rereads(rereads, profile)


def _describe_rereads(rereads: _Rereads, profile: Profile) -> Finding:
    records = format_count(rereads.surplus, "record")
    return profile.describe(
        rereads.surplus,
        label="stale_owner",
        title=f"Group {profile.group_id} seems to have processed {records} twice at a rebalance",
        explanation=f"Just after a rebalance, a member of group {profile.group_id} committed {records}, and then wrote "
        "exactly that many more than its input explains. That happens if it gives up a partition while it is "
        "processing records, gets the partition back, and reads them again.",
        advice=Advice(
            Step(
                "Before a partition is revoked, commit or abort the open transaction, and drop the records that still "
                "wait. Use a rebalance listener for that."
            ),
            _ADVICE,
        ),
        refuted_by="an application that writes records of its own after a rebalance",
        places=[profile.cite(rereads.record_offset, "commit with the repeated output")],
    )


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


def _describe(visit: _Visit, profile: Profile) -> Finding:
    name = f"{visit.topic}-{visit.partition}"
    producer = visit.transactional_id or f"Producer {visit.producer_id}"
    duplicates = visit.surplus if profile.is_one_to_one else None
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
