"""Looks for a topic that got the missing records of an undeclared application from some other producer.

Nothing links such a producer to the group. So the topic must have grown by about the missing number at the times of the
shortfalls, and little at other times.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.imbalances import Imbalance, sum_deviations
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_NEWEST_SHORTFALLS = 20
_DELAY_MS = 1_000
_MAX_SPARE = 5
"""A topic of dead letters may get so many other records at those times. Any busy topic fits a wider limit."""
_MIN_EXACT = 3
"""If so many shortfalls fit exactly, the topic may get any number of records at other times, as a shared one does."""


class _Growth(NamedTuple):
    """What a topic got during the shortfalls of one imbalance, in how many of them, and in all since the first one."""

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


def find_dead_letter_topics(facts: Facts, imbalances: Sequence[Imbalance]) -> list[str | None]:
    """Returns for each imbalance a topic that may explain it, or None."""
    shortfalls = [
        (imbalance.balance.copy, number, since_ms, until_ms)
        for number, imbalance in enumerate(imbalances)
        if imbalance.is_loss and imbalance.is_alarming and not imbalance.balance.is_declared
        for since_ms, until_ms in _list_periods(imbalance)
    ]
    topics: dict[int, str] = {}
    for growth in sorted(facts.select(_GROWTH, shortfalls=shortfalls)):
        if _fits(growth, imbalances[growth.number]):
            topics.setdefault(growth.number, growth.topic)
    return [topics.get(number) for number in range(len(imbalances))]


def _list_periods(imbalance: Imbalance) -> list[tuple[int, int]]:
    newest = imbalance.transactions[-_NEWEST_SHORTFALLS:]
    return sorted({(txn.since_ms, txn.append_ms + _DELAY_MS) for txn in newest})


def _fits(growth: _Growth, imbalance: Imbalance) -> bool:
    newest = imbalance.transactions[-_NEWEST_SHORTFALLS:]
    missing = imbalance.balance.count_inputs(sum_deviations(newest))
    has_grown_each_time = growth.hit_count == len(_list_periods(imbalance))
    is_own_topic = (
        missing <= growth.records <= missing + _MAX_SPARE and growth.total_records <= 2 * missing
    )
    is_shared_topic = growth.records == missing and growth.hit_count >= _MIN_EXACT
    return has_grown_each_time and (is_own_topic or is_shared_topic)
