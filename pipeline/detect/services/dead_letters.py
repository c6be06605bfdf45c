"""Looks for a topic that got the missing records of an undeclared application from some other producer.

Nothing links such a producer to the group. So the topic must have grown by about the missing number at the times of the
shortfalls, and little at other times.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.detect.services.damage import Damage, count_inputs
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_NEWEST_ENTRIES, _DELAY_MS = 20, 1_000
_MIN_EXACT = 3
"""If so many shortfalls fit exactly, the topic may get any number of records at other times, as a shared one does."""


class _Growth(NamedTuple):
    """What a topic got during the shortfalls of one damage, in how many of them, and in all since the first one."""

    copy: int
    number: int
    topic: str
    records: int
    hit_count: int
    total_records: int


_GROWTH = Query(
    _Growth,
    f"""
    WITH loss AS (
        SELECT copy, number, min(since_ms) AS first_ms,
            collect_list(struct(since_ms, until_ms)) AS periods
        FROM {{shortfalls}} GROUP BY ALL
    ), unlinked AS (
        SELECT /*+ BROADCAST(loss) */ copy, number, topic, coalesce(records_count, 1) AS size,
            filter(periods, period -> max_timestamp_ms BETWEEN period.since_ms AND period.until_ms) AS hits
        FROM {{batch}}
            JOIN (SELECT replica_id, copy, topic FROM {{replica}} WHERE is_replayed) USING (replica_id)
            LEFT ANTI JOIN (SELECT DISTINCT copy, producer_id FROM {{transaction_input}} WHERE is_transactional)
                USING (copy, producer_id)
            JOIN loss USING (copy)
        WHERE is_control IS NOT TRUE AND topic NOT IN ('{OFFSETS_TOPIC}', '{TXN_TOPIC}')
            AND max_timestamp_ms >= first_ms
    )
    SELECT * FROM (
        SELECT copy, number, topic, sum(if(size(hits) > 0, size, 0)) AS records, sum(size) AS total_records,
            size(array_distinct(flatten(collect_set(hits)))) AS hit_count
        FROM unlinked GROUP BY copy, number, topic
    ) LEFT ANTI JOIN (SELECT * FROM {{group_topic}} WHERE role = 'input' AND transaction_count > 0) USING (copy, topic)
    WHERE records > 0""",
    needs=("shortfalls",),
    inputs={"shortfalls": "copy int, number int, since_ms bigint, until_ms bigint"},
    span=Span.LEDGER,
)


def find_dead_letter_topics(facts: Facts, damages: Sequence[Damage]) -> dict[int, str]:
    """Returns such a topic by the position of the damage that it may explain."""
    periods = {
        number: sorted(
            {
                (entry.since_ms, entry.append_ms + _DELAY_MS)
                for entry in damage.entries[-_NEWEST_ENTRIES:]
            }
        )
        for number, damage in enumerate(damages)
        if damage.is_loss and damage.is_alarming and not damage.balance.is_declared
    }
    shortfalls = [
        (damages[number].balance.copy, number, *period)
        for number, own in periods.items()
        for period in own
    ]
    topics: dict[int, str] = {}
    for row in sorted(facts.select(_GROWTH, shortfalls=shortfalls)):
        damage = damages[row.number]
        missing = count_inputs(
            damage.balance, sum(entry.deviation for entry in damage.entries[-_NEWEST_ENTRIES:])
        )
        is_own = missing <= row.records and row.total_records <= 2 * missing
        is_shared = row.records == missing and row.hit_count >= _MIN_EXACT
        if row.hit_count == len(periods[row.number]) and (is_own or is_shared):
            topics.setdefault(row.number, row.topic)
    return topics
