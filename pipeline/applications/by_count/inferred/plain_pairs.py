"""Selects the writers of transactions whose counts often match the plain commits of a group.

A *reader* is a whole group or one of its members. A *writer* is all producers of a topic, or one of them. A cluster may
have thousands of each, so no step makes a row for each reader and writer:

1. Groups are left out if no writer could give their commits a credible match.
2. Readers and writers are sorted together, by rate and by time. The neighbours of a reader are its candidates.
3. A sample of its commits is compared with each candidate.
4. All its newest commits are compared with the candidates that remain.

`plain_commits.py` judges the result.
"""

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.applications.by_count.counting.profiles import GROUPS, read_profiles
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC

MIN_COMMITS = 5
MATCHING_SHARE = 0.6
MAX_CHANCE = 1e-4
MIN_TURNS = 20
"""Equal counts that chance can explain need so many turns of a commit and a transaction."""
_NEWEST_COMMITS = 300
_NEAREST_BY_RATE = 20
_NEAREST_BY_TIME = 3
_MIN_MEETINGS = 2
"""A writer is near in time if its transactions are next to so many commits of the reader."""
_PERIOD_MS = 60_000
"""Neighbours in time are looked for within periods of this length, so that tasks can share the work."""
_SAMPLE_PLACES = 6
_SAMPLE_LENGTH = 3
_SAMPLE_SHARE = 0.15
"""A sample has so many commits in a row at evenly spread places. It may be unlucky, so a low share of matches will do.
A reader with fewer commits is compared in full."""

_READER = "copy, is_whole_group, group_id, member_id"
_WRITER = "copy, is_whole_group, topic, producer_id"
_PAIR = f"{_READER}, topic, producer_id"


class PlainCommit(NamedTuple):
    """A commit, and the records that were written since the commit before it and until the one after it.

    Attributes:
        delay_ms: The time since the last of those transactions.
        pause_ms: The time until the next one.
        transaction_count: The transactions since the commit before it.
        is_start: It is the first commit of its member.
    """

    at_ms: int
    consumed: int | None
    written_before: int | None
    written_after: int | None
    delay_ms: int | None
    pause_ms: int | None
    transaction_count: int | None
    is_start: bool


class Pair(NamedTuple):
    """A group and all writers of a topic, or one of its members and one producer.

    Attributes:
        search_factor: How much more likely a match by chance is, because the writer was picked from all of the cluster
            and not from the few with the nearest rate.
    """

    copy: int
    group_id: str
    topic: str
    is_whole_group: bool
    search_factor: float
    commits: list[PlainCommit]

    @property
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)


class _ReaderCommit(NamedTuple):
    copy: int
    is_whole_group: bool
    group_id: str
    member_id: str
    at_ms: int
    consumed: int | None
    is_start: bool


class _WriterCommit(NamedTuple):
    copy: int
    is_whole_group: bool
    topic: str
    producer_id: int
    at_ms: int | None
    record_count: int


_RECENT = Query(
    _ReaderCommit,
    f"""
    SELECT copy, group_id, is_whole_group, if(is_whole_group, '', member_id) AS member_id, at_ms,
        if(count(consumed) = count(*), sum(consumed), NULL) AS consumed, bool_or(is_start) AS is_start
    FROM (
        SELECT *, row_number() OVER (PARTITION BY copy, group_id ORDER BY at_ms DESC, member_id) AS age,
            at_ms = min(at_ms) OVER (PARTITION BY copy, group_id, member_id) AS is_start
        FROM {{plain}} WHERE NOT consumed <=> 0
    ) LATERAL VIEW explode(array(true, false)) scope AS is_whole_group
    WHERE age <= {_NEWEST_COMMITS} GROUP BY ALL""",
    views={
        "plain": """
            SELECT /*+ BROADCAST(chosen) */ copy, group_id, coalesce(owner_member_id, '') AS member_id,
                append_ms AS at_ms, if(count(record_count) = count(*), sum(record_count), NULL) AS consumed
            FROM {transaction_input} LEFT SEMI JOIN {groups} AS chosen USING (copy, group_id)
            WHERE outcome = 'committed' AND append_ms IS NOT NULL AND NOT committed_offset <=> first_offset
                AND is_carried IS NOT TRUE
            GROUP BY copy, group_id, owner_member_id, append_ms"""
    },
    needs=("groups",),
    inputs=GROUPS,
    span=Span.LEDGER,
)
"""The newest commits of each reader."""

_WRITTEN = Query(
    _WriterCommit,
    """
    -- commitTransaction returns when the commit is prepared, so a marker may follow the next plain commit.
    SELECT output.copy, is_whole_group, topic, if(is_whole_group, -1, output.producer_id) AS producer_id,
        coalesce(txn.prepare_ms, marker_ms) AS at_ms, sum(record_count) AS record_count
    FROM {without_offsets} AS output LEFT JOIN {transaction} AS txn
        ON txn.copy = output.copy AND txn.producer_id = output.producer_id AND first_step_offset = transaction_offset
    LATERAL VIEW explode(array(true, false)) scope AS is_whole_group
    GROUP BY ALL""",
    views={
        "with_offsets": f"""
            SELECT copy, producer_id FROM {{transaction_input}} WHERE is_transactional
            UNION SELECT copy, producer_id FROM {{transaction_output}} WHERE topic = '{OFFSETS_TOPIC}'""",
        "without_offsets": """
            SELECT * FROM {transaction_output} LEFT ANTI JOIN {with_offsets} USING (copy, producer_id)
            WHERE outcome = 'committed' AND record_count > 0""",
    },
    needs=("transaction_output",),
    span=Span.LEDGER,
)
"""The transactions of the producers that never send offsets."""

_HOPEFUL_GROUPS = Query(
    GroupKey,
    f"""
    SELECT DISTINCT copy, group_id FROM {{recent}} GROUP BY {_READER}
    HAVING count(consumed) >= {MIN_TURNS} OR count(consumed) >= {MIN_COMMITS}
        AND pow(max(consumed) - min(consumed) + 1, -count(consumed)) <= {MAX_CHANCE}""",
    needs=("groups", "transaction_output"),
    inputs=GROUPS,
    span=Span.LEDGER,
    sources={"recent": _RECENT},
)
"""The groups with enough turns, or whose counts vary so much that chance would not explain a perfect match."""

_BOTH_SIDES = {
    "commits": """
        SELECT /*+ BROADCAST(chosen) */ * FROM {recent} LEFT SEMI JOIN {hopeful} AS chosen USING (copy, group_id)""",
    "reader": f"""
        SELECT {_READER}, min(at_ms) AS first_ms, max(at_ms) AS last_ms,
            sum(consumed) / (double(max(at_ms)) - min(at_ms) + 1) AS rate
        FROM {{commits}} GROUP BY ALL HAVING count(consumed) >= {MIN_COMMITS}""",
    "writer": f"""
        SELECT {_WRITER}, min(at_ms) AS first_ms, max(at_ms) AS last_ms,
            sum(record_count) / (double(max(at_ms)) - min(at_ms) + 1) AS rate
        FROM {{written}} GROUP BY ALL HAVING count(*) >= {MIN_COMMITS}""",
}

_BY_RATE = {
    "rate_order": """
        SELECT *, count(topic) OVER (
            PARTITION BY copy, is_whole_group ORDER BY rate, topic, producer_id
            ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW
        ) AS place
        FROM (
            SELECT *, NULL AS topic, NULL AS producer_id FROM {reader}
            UNION ALL
            SELECT copy, is_whole_group, NULL, NULL, first_ms, last_ms, rate, topic, producer_id FROM {writer}
        )""",
    "by_rate": f"""
        SELECT {_READER}, writer.topic, writer.producer_id, row_number() OVER (
            PARTITION BY {_READER} ORDER BY abs(ln(reader.rate) - ln(writer.rate)), writer.topic, writer.producer_id
        ) AS nearness
        FROM (
            SELECT {_READER}, first_ms, last_ms, rate,
                explode(sequence(greatest(place - {_NEAREST_BY_RATE} + 1, 1), place + {_NEAREST_BY_RATE})) AS place
            FROM {{rate_order}} WHERE topic IS NULL
        ) AS reader JOIN (
            SELECT {_WRITER}, first_ms, last_ms, rate, place FROM {{rate_order}} WHERE topic IS NOT NULL
        ) AS writer USING (copy, is_whole_group, place)
        WHERE reader.first_ms < writer.last_ms AND writer.first_ms < reader.last_ms""",
}
"""Numbers the writers by their rate. A reader gets the number of the writer before it, and joins those around it."""


def _format_rhythm(count: str, keys: str) -> str:
    """Returns SQL for how a count relates to the two before it. A fixed ratio of output to input keeps that."""
    in_order = f"OVER (PARTITION BY {keys} ORDER BY at_ms)"
    return f"hash(try_divide(lag({count}) {in_order}, {count}), try_divide(lag({count}, 2) {in_order}, {count}))"


_BY_TIME = {
    "crowded": f"""
        SELECT copy, is_whole_group, count(*) / {_NEAREST_BY_RATE} AS search_factor
        FROM {{writer}} GROUP BY ALL HAVING count(*) > {_NEAREST_BY_RATE}""",
    "events": f"""
        SELECT {_READER}, NULL AS writer, at_ms, search_factor, {_format_rhythm("consumed", _READER)} AS rhythm
        FROM {{commits}} JOIN {{crowded}} USING (copy, is_whole_group)
        UNION ALL
        SELECT copy, is_whole_group, NULL, NULL, struct(topic, producer_id), at_ms, search_factor,
            {_format_rhythm("record_count", _WRITER)}
        FROM {{written}} JOIN {{crowded}} USING (copy, is_whole_group) LEFT SEMI JOIN {{writer}} USING ({_WRITER})""",
    "time_order": f"""
        SELECT *, lag(writer) IGNORE NULLS OVER by_time AS earlier, lead(writer) IGNORE NULLS OVER by_time AS later
        FROM {{events}} LATERAL VIEW explode(array(rhythm, NULL)) orders AS required_rhythm
        WINDOW by_time AS (
            PARTITION BY copy, is_whole_group, required_rhythm, at_ms DIV {_PERIOD_MS}
            ORDER BY at_ms, writer NULLS LAST
        )""",
    "meetings": f"""
        SELECT {_READER}, neighbour.topic, neighbour.producer_id, search_factor,
            required_rhythm IS NOT NULL AS has_same_rhythm, count(*) AS meeting_count
        FROM {{time_order}} LATERAL VIEW explode(array(earlier, later)) sides AS neighbour
        WHERE writer IS NULL AND neighbour IS NOT NULL GROUP BY ALL HAVING count(*) >= {_MIN_MEETINGS}""",
    "by_time": f"""
        SELECT {_PAIR}, search_factor, row_number() OVER (
            PARTITION BY {_READER}, has_same_rhythm ORDER BY meeting_count DESC, topic, producer_id
        ) AS nearness
        FROM {{meetings}}""",
}
"""Many writers can have the same rate, as the replicas of one service do. So where there are more than a reader is
compared with, each commit also meets the transactions just before and after it. It does so twice: among all
transactions, and among those whose last counts rose and fell like its own, of which even a busy cluster has few."""

_CANDIDATES = {
    "topic_set": """
        SELECT DISTINCT copy, array_sort(collect_set(topic)) AS topics
        FROM {written} WHERE NOT is_whole_group GROUP BY copy, producer_id""",
    "sets_of_topic": """
        SELECT copy, topic, collect_set(set_id) AS set_ids
        FROM (SELECT copy, xxhash64(topics) AS set_id, explode(topics) AS topic FROM {topic_set}) GROUP BY ALL""",
    "sets_of_input": """
        SELECT copy, group_id, array_distinct(flatten(collect_list(set_ids))) AS input_set_ids
        FROM {group_topic} JOIN {sets_of_topic} USING (copy, topic) WHERE role = 'input' GROUP BY ALL""",
    "candidate": f"""
        SELECT {_PAIR}, min(search_factor) AS search_factor
        FROM (
            SELECT {_PAIR}, double(1) AS search_factor FROM {{by_rate}} WHERE nearness <= {_NEAREST_BY_RATE}
            UNION ALL
            SELECT {_PAIR}, search_factor FROM {{by_time}} WHERE nearness <= {_NEAREST_BY_TIME}
        ) JOIN {{sets_of_topic}} USING (copy, topic) LEFT JOIN {{sets_of_input}} USING (copy, group_id)
        WHERE arrays_overlap(set_ids, input_set_ids) IS NOT TRUE GROUP BY ALL""",
}
"""A topic is no candidate if one producer writes both it and the group's input, because it grows with that input.
Producers with the same set of topics count as one."""


def _format_comparison(pairs: str, commits: str) -> str:
    """Returns SQL that puts the commits of some pairs on the timeline of their writer, and gives `PlainCommit`s."""
    return f"""
        SELECT *, total - lag(total) OVER in_order AS written_before,
            transactions - lag(transactions) OVER in_order AS transaction_count,
            (lead(total) OVER in_order) - total AS written_after
        FROM (
            SELECT *, sum(record_count) OVER by_time AS total, count(written_ms) OVER by_time AS transactions,
                at_ms - max(written_ms) OVER by_time AS delay_ms,
                min(written_ms) OVER (
                    PARTITION BY {_WRITER} ORDER BY at_ms DESC RANGE BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
                ) - at_ms AS pause_ms
            FROM (
                SELECT {_WRITER}, at_ms, group_id, member_id, search_factor, consumed, is_start, 0 AS record_count,
                    NULL AS written_ms
                FROM {{{pairs}}} JOIN {{{commits}}} USING ({_READER})
                UNION ALL
                SELECT {_WRITER}, at_ms, NULL, NULL, NULL, NULL, NULL, record_count, at_ms FROM {{written}}
            )
            WINDOW by_time AS (PARTITION BY {_WRITER} ORDER BY at_ms)
        )
        WHERE group_id IS NOT NULL
        WINDOW in_order AS (PARTITION BY {_PAIR}, search_factor ORDER BY at_ms)"""


_MATCH_COUNT = """greatest(
    count_if(written_before > 0 AND written_before % consumed = 0), count_if(consumed = written_after))"""

_COMPARISONS = {
    "sample": f"""
        SELECT * FROM (
            SELECT *, row_number() OVER (PARTITION BY {_READER} ORDER BY at_ms) - 1 AS number,
                greatest((count(*) OVER (PARTITION BY {_READER})) DIV {_SAMPLE_PLACES}, 1) AS stride
            FROM {{commits}}
        )
        WHERE number % stride < {_SAMPLE_LENGTH}""",
    "compared_sample": _format_comparison("candidate", "sample"),
    "promising": f"""
        SELECT {_PAIR}, search_factor FROM {{compared_sample}} GROUP BY ALL
        HAVING {_MATCH_COUNT} >= (count(consumed) - 1)
            * if(count(*) < {_SAMPLE_PLACES * _SAMPLE_LENGTH}, {MATCHING_SHARE}, {_SAMPLE_SHARE})""",
    "compared": _format_comparison("promising", "commits"),
}

_PAIRS = Query(
    Pair,
    f"""
    SELECT copy, group_id, topic, is_whole_group, search_factor,
        array_sort(collect_list(struct({", ".join(PlainCommit._fields)}))) AS commits
    FROM {{compared}} GROUP BY {_PAIR}, search_factor
    HAVING count(consumed) >= {MIN_COMMITS} AND {_MATCH_COUNT} >= {MATCHING_SHARE} * (count(consumed) - 1)""",
    views=_BOTH_SIDES | _BY_RATE | _BY_TIME | _CANDIDATES | _COMPARISONS,
    needs=("hopeful",),
    inputs=GROUPS | {"hopeful": GROUPS["groups"]},
    span=Span.LEDGER,
    sources={"recent": _RECENT, "written": _WRITTEN},
)


def read_pairs(facts: Facts) -> Iterator[Pair]:
    """Returns the groups without transactions, each with the writers whose counts often match its own."""
    groups = [
        key
        for key, profile in read_profiles(facts).items()
        if profile.plain_move_count >= MIN_COMMITS and not profile.transactional_count
    ]
    hopeful = sorted(facts.select(_HOPEFUL_GROUPS, groups=groups))
    return facts.select(_PAIRS, groups=groups, hopeful=hopeful)
