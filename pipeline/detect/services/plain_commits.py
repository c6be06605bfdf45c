"""Finds groups that commit their offsets outside the transactions that hold their output.

Nothing in the logs links such a group to a producer. The rule infers the link: from one commit to the next, a topic
grows by as many records as the group consumes, more often than chance explains.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.services.profiles import GROUPS, Profile, Profiles, index_profiles
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts, group_rows
from schemas.codes import OFFSETS_TOPIC

_MIN_STEPS, _MATCHING_SHARE, _MAX_CHANCE = 5, 0.6, 1e-4
_NEWEST_STEPS, _NEAREST_WRITERS = 300, 20
"""To bound the work, a group's newest commits are compared with the writers whose rate is closest to its own."""
_ADVICE = Advice(
    Step("Check whether this application writes that topic. If it does not, change nothing."),
    Step("Commit its offsets in the transaction that holds their output."),
    Case(
        "If a framework runs the consumer, it has to own the transaction. In Spring, give the listener container a "
        "KafkaTransactionManager, and send without executeInTransaction."
    ),
    Case(
        "In your own loop, send the offsets to the transaction before you commit it. In Java, call "
        "producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata())."
    ),
    Step(
        "In the same release, stop all other commits: set enable.auto.commit=false, and remove calls of commitSync."
    ),
)
_OWN_OFFSETS = (
    "If the application restores its position from its own checkpoints, as Flink does, there is nothing "
    "to do. Otherwise, follow these steps."
)


class _Step(NamedTuple):
    """A commit, and the records that were written since the commit before it and until the one after it."""

    at_ms: int
    consumed: int | None
    written_before: int | None
    written_after: int | None


class _Pair(NamedTuple):
    """A group and all writers of a topic, or one of its members and one producer."""

    copy: int
    group_id: str
    topic: str
    is_whole_group: bool
    steps: list[_Step]


_PAIRS = Query(
    _Pair,
    f"""
    WITH plain AS (
        SELECT /*+ BROADCAST(chosen) */ copy, group_id, coalesce(owner_member_id, '') AS member_id, append_ms AS at_ms,
            if(count(record_count) = count(*), sum(record_count), NULL) AS consumed
        FROM {{transaction_input}} LEFT SEMI JOIN {{groups}} AS chosen USING (copy, group_id)
        WHERE outcome = 'committed' AND append_ms IS NOT NULL AND NOT committed_offset <=> first_offset
            AND is_carried IS NOT TRUE
        GROUP BY copy, group_id, owner_member_id, append_ms
    ), step AS (
        SELECT copy, group_id, is_whole_group, if(is_whole_group, '', member_id) AS member_id, at_ms, consumed
        FROM (
            SELECT *, row_number() OVER (PARTITION BY copy, group_id ORDER BY at_ms DESC, member_id) AS age
            FROM plain WHERE NOT consumed <=> 0
        ) LATERAL VIEW explode(array(true, false)) scope AS is_whole_group
        WHERE age <= {_NEWEST_STEPS}
    ), reader AS (
        SELECT copy, group_id, is_whole_group, member_id, min(at_ms) AS first_ms, max(at_ms) AS last_ms,
            sum(consumed) / (double(max(at_ms)) - min(at_ms) + 1) AS rate
        FROM step GROUP BY copy, group_id, is_whole_group, member_id HAVING count(consumed) >= {_MIN_STEPS}
    ), with_offsets AS (
        SELECT copy, producer_id FROM {{transaction_input}} WHERE is_transactional
        UNION SELECT copy, producer_id FROM {{transaction_output}} WHERE topic = '{OFFSETS_TOPIC}'
    ), without_offsets AS (
        SELECT * FROM {{transaction_output}} LEFT ANTI JOIN with_offsets USING (copy, producer_id)
        WHERE outcome = 'committed' AND record_count > 0
    ), written AS (
        -- commitTransaction returns when the commit is prepared, so a marker may follow the next plain commit.
        SELECT output.copy, topic, is_whole_group, if(is_whole_group, -1, output.producer_id) AS producer_id,
            coalesce(txn.prepare_ms, marker_ms) AS at_ms, record_count
        FROM without_offsets AS output LEFT JOIN {{transaction}} AS txn
            ON txn.copy = output.copy AND txn.producer_id = output.producer_id
                AND first_step_offset = transaction_offset
        LATERAL VIEW explode(array(true, false)) scope AS is_whole_group
    ), writer AS (
        SELECT copy, topic, is_whole_group, producer_id, min(at_ms) AS first_ms, max(at_ms) AS last_ms,
            sum(record_count) / (double(max(at_ms)) - min(at_ms) + 1) AS rate
        FROM written GROUP BY copy, topic, is_whole_group, producer_id HAVING count(*) >= {_MIN_STEPS}
    ), producer_topic AS (
        SELECT DISTINCT copy, producer_id, topic FROM without_offsets
    ), upstream AS (
        -- These topics grow with the group's input, because its input is written with them or made from them.
        SELECT input.copy, input.group_id, source FROM {{group_topic}} AS input JOIN (
            SELECT copy, one.topic, other.topic AS source
            FROM producer_topic AS one JOIN producer_topic AS other USING (copy, producer_id)
            UNION ALL
            SELECT copy, one.topic, other.topic
            FROM {{group_topic}} AS one JOIN {{group_topic}} AS other USING (copy, group_id)
            WHERE one.role = 'output' AND other.role = 'input'
        ) USING (copy, topic)
        WHERE role = 'input'
    ), pair AS (
        SELECT * FROM (
            SELECT reader.copy, reader.group_id, reader.is_whole_group, member_id, topic, producer_id,
                row_number() OVER (
                    PARTITION BY reader.copy, reader.group_id, reader.is_whole_group, member_id
                    ORDER BY abs(ln(reader.rate) - ln(writer.rate)), topic, producer_id
                ) AS nearness
            FROM reader JOIN writer ON reader.copy = writer.copy AND reader.is_whole_group = writer.is_whole_group
                AND reader.first_ms < writer.last_ms AND writer.first_ms < reader.last_ms
            LEFT ANTI JOIN upstream
                ON upstream.copy = reader.copy AND upstream.group_id = reader.group_id AND source = topic
        )
        WHERE nearness <= {_NEAREST_WRITERS}
    ), timeline AS (
        SELECT *, sum(record_count) OVER (PARTITION BY copy, topic, producer_id ORDER BY at_ms) AS total
        FROM (
            SELECT copy, topic, producer_id, at_ms, group_id, member_id, consumed, 0 AS record_count
            FROM pair JOIN step USING (copy, group_id, is_whole_group, member_id)
            UNION ALL
            SELECT copy, topic, producer_id, at_ms, NULL, NULL, NULL, record_count FROM written
        )
    ), compared AS (
        SELECT *, total - lag(total) OVER in_order AS written_before,
            (lead(total) OVER in_order) - total AS written_after
        FROM timeline WHERE group_id IS NOT NULL
        WINDOW in_order AS (PARTITION BY copy, topic, producer_id, group_id, member_id ORDER BY at_ms)
    )
    SELECT copy, group_id, topic, producer_id = -1 AS is_whole_group,
        array_sort(collect_list(struct(at_ms, consumed, written_before, written_after))) AS steps
    FROM compared GROUP BY copy, group_id, topic, member_id, producer_id
    HAVING greatest(count_if(consumed = written_before), count_if(consumed = written_after))
        >= {_MATCHING_SHARE} * (count(consumed) - 1)""",
    needs=("groups", "transaction_output"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


class _Link(NamedTuple):
    """How well the commits of a pair fit its output.

    Attributes:
        is_commit_first: The output follows the commit.
        chance: The probability of so many matches if the same numbers came in any order.
        surplus: Output minus input from the first match to the last. A mismatch beyond those may come from the ends of
            the copied logs, so it turns 0 into None.
    """

    pair: _Pair
    is_commit_first: bool
    step_count: int
    match_count: int
    chance: float
    surplus: int | None


def find_offsets_outside(facts: Facts, profiles: Profiles) -> Iterator[Finding]:
    """Yields a finding for each group whose plain commits keep step with transactions that hold no offsets."""
    groups = index_profiles(
        profile
        for profile in profiles.values()
        if profile.plain_step_count >= _MIN_STEPS and not profile.transactional_count
    )
    links = [
        link
        for pair in facts.select(_PAIRS, groups=groups)
        for is_commit_first in (False, True)
        if (link := _measure(pair, is_commit_first)) and link.chance <= _MAX_CHANCE
    ]
    readers = group_rows(links, lambda link: (link.pair.copy, link.pair.topic))
    for key, own in group_rows(links, attrgetter("pair.copy", "pair.group_id")).items():
        best = min(own, key=_rank)
        rivals = {link.pair.group_id for link in readers[best.pair.copy, best.pair.topic]}
        yield _describe(best, profiles[key], sorted(rivals - {best.pair.group_id}))


def _rank(link: _Link) -> tuple[bool, float, str, int]:
    """Only the whole group's link gives a number of records, so it comes first."""
    return not link.pair.is_whole_group, link.chance, link.pair.topic, link.step_count


def _measure(pair: _Pair, is_commit_first: bool) -> _Link | None:
    counts = [
        (step.consumed, written)
        for step in pair.steps
        if step.consumed is not None
        and (written := step.written_after if is_commit_first else step.written_before) is not None
    ]
    matches = [index for index, (consumed, written) in enumerate(counts) if consumed == written]
    if len(matches) < max(_MIN_STEPS, _MATCHING_SHARE * len(counts)):
        return None
    between = counts[matches[0] : matches[-1] + 1]
    surplus = sum(written - consumed for consumed, written in between)
    return _Link(
        pair=pair,
        is_commit_first=is_commit_first,
        step_count=len(counts),
        match_count=len(matches),
        chance=_compute_chance(counts, len(matches)),
        surplus=surplus if surplus or len(between) == len(counts) else None,
    )


def _compute_chance(counts: Sequence[tuple[int, int]], match_count: int) -> float:
    """Returns the tail of the binomial distribution. Two steady rates match often, and that proves nothing.

    The chance of a single match is how often a commit fits the output of another step. It is at least that of numbers
    which are spread evenly over their range.
    """
    size, frequencies = len(counts), Counter(written for _, written in counts)
    other_matches = sum(frequencies[consumed] for consumed, _ in counts) - match_count
    matched = [consumed for consumed, written in counts if consumed == written]
    single = max(
        (other_matches + 1) / (size * (size - 1) + 1), 1 / (max(matched) - min(matched) + 1)
    )
    return sum(
        math.comb(size, hits) * single**hits * (1 - single) ** (size - hits)
        for hits in range(match_count, size + 1)
    )


def _describe(link: _Link, profile: Profile, rivals: Sequence[str]) -> Finding:
    group, topic = profile.group_id, link.pair.topic
    is_doubtful = bool(rivals) or not profile.has_members
    surplus = link.surplus if link.pair.is_whole_group and not is_doubtful else None
    title = f"Group {group} seems to commit its offsets outside the transactions that write {topic}"
    if rivals:
        harm = (
            f"The counts of group {rivals[0]} match that topic too, so one of the two groups may only read the "
            "same input."
        )
    elif not profile.has_members:
        harm = (
            "The group had no members, which is usual for frameworks that keep their own offsets."
        )
    elif surplus:
        difference, effect = ("more", "duplicated") if surplus > 0 else ("fewer", "lost")
        harm = (
            f"The output has {format_count(abs(surplus), 'record')} {difference} than the input, so records may "
            f"have been {effect}."
        )
        title += f", and to have {'duplicated' if surplus > 0 else 'lost'} records"
    else:
        effect = "lose" if link.is_commit_first else "duplicate"
        harm = f"A crash between the commit and the transaction would {effect} records."
    return profile.describe(
        surplus and abs(surplus),
        label="outside_transaction",
        severity=INFO if is_doubtful else MAJOR if surplus else MINOR,
        title=title,
        explanation=f"Group {group} commits its offsets outside transactions, and {topic} is written in "
        f"transactions without offsets. For {link.match_count:,} of {link.step_count:,} commits, the topic grew by "
        f"exactly the number of consumed records just {'after' if link.is_commit_first else 'before'} the commit. "
        f"Only these counts link the group to the topic. {harm}",
        advice=_ADVICE if profile.has_members else Advice(_OWN_OFFSETS, _ADVICE),
        refuted_by="another application writing that topic, or one that restores its position from its own checkpoints",
        places=[profile.cite(profile.last_record_offset, "last plain commit")],
    )
