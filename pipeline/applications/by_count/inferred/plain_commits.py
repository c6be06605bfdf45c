"""Finds groups that commit their offsets outside the transactions that hold their output.

Nothing in the logs links such a group to a producer. The rule infers the link: from one commit to the next, a topic
grows by as many records as the group consumes, more often than chance explains. Equal counts show only that two
programs see the same traffic. So an alarm also needs commits that wait for the transactions, or a difference at a
restart. `plain_pairs.py` selects the writers that a group is compared with.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from statistics import median
from typing import NamedTuple

from pipeline.applications.by_count.classes import OUTSIDE_TRANSACTION
from pipeline.applications.by_count.counting.consumed_ranges import ConsumedInput, Period
from pipeline.applications.by_count.counting.profiles import Profile, Profiles
from pipeline.applications.by_count.inferred.plain_pairs import (
    MATCHING_SHARE,
    MAX_CHANCE,
    MIN_COMMITS,
    MIN_TURNS,
    Pair,
    PlainCommit,
    read_pairs,
)
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_PROMPT_MS = 50
_PROMPT_SHARE = 0.8
"""A commit that waits for a transaction follows it within this time, in at least this share of the cases."""
_LONG_PAUSE = 5
"""Equal counts that never vary need a pause of so many times the usual one."""
_NEAR_COMMITS = 2
"""Other members can put so many commits between a commit and its output."""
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


class _Link(NamedTuple):
    """How well the commits of a pair fit its output.

    Attributes:
        is_commit_first: The output follows the commit.
        ratio: The output records for each input record.
        chance: The probability of so many matches if the same numbers came in any order.
        surplus: Output minus input from the first match to the last. A mismatch beyond those may come from the ends of
            the copied logs, so it turns 0 into None.
        is_confirmed: More than equal counts tie the group to the writer.
        period: When the input was committed that may be lost or repeated; None if all counts match.
    """

    pair: Pair
    is_commit_first: bool
    ratio: int
    commit_count: int
    match_count: int
    chance: float
    surplus: int | None
    is_confirmed: bool
    period: Period | None


def find_offsets_outside(facts: Facts, profiles: Profiles) -> Iterator[Finding]:
    """Yields a finding for each group whose plain commits keep pace with transactions that hold no offsets."""
    links = [
        link
        for pair in read_pairs(facts)
        for is_commit_first in (False, True)
        if (link := _measure(pair, is_commit_first))
    ]
    best = {}
    for key, of_group in group_rows(links, lambda link: link.pair.key).items():
        upstream = facts.get_topic_graph(key.copy).find_upstream(key.group_id)
        candidates = _list_credible([link for link in of_group if link.pair.topic not in upstream])
        if candidates:
            best[key] = min(candidates, key=_rank)
    confirmed = group_rows(
        (link.pair for _, link in sorted(best.items()) if link.is_confirmed),
        lambda pair: (pair.copy, pair.topic),
    )
    findings = [
        (_describe(link, profiles[key], _find_rival(link.pair, confirmed)), link)
        for key, link in best.items()
    ]
    consumed = ConsumedInput(
        facts, (link.period for finding, link in findings if finding.record_count and link.period)
    )
    for finding, link in findings:
        effect = Effect.REPEATED if (link.surplus or 0) > 0 else Effect.LOST
        yield replace(
            finding, ranges=consumed.list_ranges(link.period, effect) if link.period else ()
        )


def _list_credible(links: Sequence[_Link]) -> list[_Link]:
    """One confirmed link of a group confirms its other links to the same topic."""
    topics = {link.pair.topic for link in links if link.is_confirmed}
    if topics:
        return [link._replace(is_confirmed=True) for link in links if link.pair.topic in topics]
    return [link for link in links if link.chance <= MAX_CHANCE and link.ratio == 1]


def _find_rival(pair: Pair, confirmed: Mapping[tuple[int, str], Sequence[Pair]]) -> str | None:
    """Returns the first other group that seems to write the same topic."""
    of_topic = confirmed.get((pair.copy, pair.topic), ())
    return next((other.group_id for other in of_topic if other is not pair), None)


def _rank(link: _Link) -> tuple[bool, float, float, str]:
    """Only the whole group's link gives a number of records, so it comes first."""
    return (
        not link.pair.is_whole_group,
        -link.match_count / link.commit_count,
        link.chance,
        link.pair.topic,
    )


class _Comparison(NamedTuple):
    """The commits whose input and output are known. `counts` has the expected and the actual output of each."""

    commits: list[PlainCommit]
    counts: list[tuple[int, int]]
    ratio: int

    @property
    def differences(self) -> list[int]:
        return [written - expected for expected, written in self.counts]

    @property
    def match_indexes(self) -> list[int]:
        return [index for index, difference in enumerate(self.differences) if not difference]

    @property
    def mismatch_indexes(self) -> list[int]:
        return [index for index, difference in enumerate(self.differences) if difference]

    @property
    def start_indexes(self) -> list[int]:
        return [index for index, commit in enumerate(self.commits) if commit.is_start]


def _compare(pair: Pair, is_commit_first: bool) -> _Comparison:
    commits = []
    counts = []
    for commit in pair.commits:
        written = commit.written_after if is_commit_first else commit.written_before
        if commit.consumed is not None and written is not None:
            commits.append(commit)
            counts.append((commit.consumed, written))
    ratios = Counter(written // consumed for consumed, written in counts if written >= consumed)
    ratio = 1 if is_commit_first or not ratios else ratios.most_common(1)[0][0]
    return _Comparison(
        commits, [(consumed * ratio, written) for consumed, written in counts], ratio
    )


def _measure(pair: Pair, is_commit_first: bool) -> _Link | None:
    comparison = _compare(pair, is_commit_first)
    commits = comparison.commits
    matches = comparison.match_indexes
    if len(matches) < max(MIN_COMMITS, MATCHING_SHARE * len(commits)):
        return None
    chance = _compute_chance(comparison.counts, len(matches), comparison.ratio) * pair.search_factor
    between = comparison.differences[matches[0] : matches[-1] + 1]
    surplus = sum(between)
    is_waiting = not is_commit_first and _is_confirmed_by_waits(comparison, chance)
    return _Link(
        pair=pair,
        is_commit_first=is_commit_first,
        ratio=comparison.ratio,
        commit_count=len(commits),
        match_count=len(matches),
        chance=chance,
        surplus=surplus if surplus or len(between) == len(commits) else None,
        is_confirmed=is_waiting or _is_confirmed_by_restarts(comparison, chance, surplus),
        period=_enclose_mismatches(pair.key, comparison, surplus),
    )


def _is_confirmed_by_waits(comparison: _Comparison, chance: float) -> bool:
    """Whether the matching commits follow their transactions promptly, and not by chance."""
    commits = comparison.commits
    if not _waits_for_transactions([commits[index] for index in comparison.match_indexes]):
        return False
    return chance <= MAX_CHANCE or _takes_turns(commits)


def _is_confirmed_by_restarts(comparison: _Comparison, chance: float, surplus: int) -> bool:
    """Whether a lasting difference arose where members of the group started, and not by chance."""
    starts = comparison.start_indexes
    surplus_at_starts = sum(
        difference
        for index, difference in enumerate(comparison.differences)
        if difference and any(abs(index - start) <= _NEAR_COMMITS for start in starts)
    )
    if comparison.ratio != 1 or surplus_at_starts * surplus <= 0:
        return False
    if chance <= MAX_CHANCE:
        return True
    commits = comparison.commits
    return surplus > 0 and _stops_with_writer(commits) and _takes_turns(commits)


def _enclose_mismatches(key: GroupKey, comparison: _Comparison, surplus: int) -> Period | None:
    mismatches = comparison.mismatch_indexes
    if not mismatches:
        return None
    commits = comparison.commits
    first = mismatches[0] - _NEAR_COMMITS
    # A repeated record is committed only after its partition has an owner again.
    last = max(mismatches + comparison.start_indexes) + _NEAR_COMMITS + max(surplus, 0)
    since_ms = commits[first].at_ms if first > 0 else None
    until_ms = commits[last].at_ms if last < len(commits) else None
    return Period(*key, since_ms, until_ms)


def _waits_for_transactions(commits: Sequence[PlainCommit]) -> bool:
    """A commit on a timer is as often nearer to the next transaction as to the last one."""
    prompt_count = sum(
        commit.delay_ms is not None
        and commit.delay_ms <= min(_PROMPT_MS, commit.pause_ms or _PROMPT_MS)
        for commit in commits
    )
    return prompt_count >= _PROMPT_SHARE * len(commits)


def _takes_turns(commits: Sequence[PlainCommit]) -> bool:
    """Whether commits and transactions alternate at irregular times. Two timers would alternate too."""
    pauses = [later.at_ms - commit.at_ms for commit, later in pairwise(commits)]
    turn_count = sum(commit.transaction_count == 1 for commit in commits)
    is_irregular = max(pauses) >= _LONG_PAUSE * median(pauses)
    return is_irregular and turn_count >= max(MIN_TURNS, _PROMPT_SHARE * len(commits))


def _stops_with_writer(commits: Sequence[PlainCommit]) -> bool:
    """Whether the transactions paused at each restart of the group. They go on while a mere reader is down."""
    usual_ms = median(later.at_ms - commit.at_ms for commit, later in pairwise(commits))
    return all(
        later.at_ms - commit.at_ms >= _LONG_PAUSE * usual_ms * (later.transaction_count or 1)
        for commit, later in pairwise(commits)
        if later.is_start
    )


def _compute_chance(counts: Sequence[tuple[int, int]], match_count: int, ratio: int) -> float:
    """Returns the tail of the binomial distribution. Two steady rates match often, and that proves nothing.

    The chance of a single match is how often a commit fits the output of another commit. It is at least that of numbers
    which are spread evenly over their range.
    """
    size = len(counts)
    frequencies = Counter(written for _, written in counts)
    other_matches = sum(frequencies[consumed] for consumed, _ in counts) - match_count
    matched = [consumed for consumed, written in counts if consumed == written]
    single = max(
        (other_matches + 1) / (size * (size - 1) + 1), ratio / (max(matched) - min(matched) + ratio)
    )
    return sum(
        math.comb(size, hits) * single**hits * (1 - single) ** (size - hits)
        for hits in range(match_count, size + 1)
    )


def _describe(link: _Link, profile: Profile, rival: str | None) -> Finding:
    group = profile.group_id
    topic = link.pair.topic
    is_doubtful = rival is not None or not profile.has_members or not link.is_confirmed
    surplus = link.surplus if link.pair.is_whole_group and not is_doubtful else None
    title = f"Group {group} seems to commit its offsets outside the transactions that write {topic}"
    if not link.is_confirmed:
        title = (
            f"Group {group} reads as many records as transactions without offsets write to {topic}"
        )
        harm = "A consumer that only reads the same traffic would give these counts too."
    elif rival is not None:
        harm = (
            f"The counts of group {rival} match that topic too, so one of the two groups may only read the "
            "same input."
        )
    elif not profile.has_members:
        harm = (
            "The group had no members, which is usual for frameworks that keep their own offsets."
        )
    elif surplus:
        difference = "more" if surplus > 0 else "fewer"
        effect = "duplicated" if surplus > 0 else "lost"
        harm = (
            f"The output has {format_count(abs(surplus), 'record')} {difference} than the input explains, so records "
            f"may have been {effect}."
        )
        title += f", and to have {effect} records"
    else:
        effect = "lose" if link.is_commit_first else "duplicate"
        harm = f"A crash between the commit and the transaction would {effect} records."
        if surplus is None:
            harm += " The counts cannot show whether that has happened."
    return profile.describe(
        surplus and abs(surplus),
        label=OUTSIDE_TRANSACTION.name,
        severity=INFO if is_doubtful else MAJOR if surplus else MINOR,
        title=title,
        explanation=f"Group {group} commits its offsets outside transactions, and {topic} is written in "
        f"transactions without offsets. For {link.match_count:,} of {link.commit_count:,} commits, the topic grew by "
        f"exactly {format_count(link.ratio, 'record')} for each consumed record "
        f"just {'after' if link.is_commit_first else 'before'} the commit. "
        f"Only these counts link the group to the topic. {harm}",
        advice=_ADVICE if profile.has_members else Advice(_OWN_OFFSETS, _ADVICE),
        assumes=[Assumption.WRITES_MATCHING_TOPIC, Assumption.RESUMES_AT_COMMIT],
        places=[profile.cite(profile.last_record_offset, "last non-transactional commit")],
    )
