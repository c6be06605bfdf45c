"""Names the input that a group consumed during some time, for damage that cannot be placed more exactly."""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.model.affected_range import AffectedRange
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.gold import Effect


class Period(NamedTuple):
    """Each partition counts from its first commit in this time, up to its first commit from `until_ms` on."""

    copy: int
    group_id: str
    since_ms: int | None
    until_ms: int | None


class _Consumed(NamedTuple):
    copy: int
    group_id: str
    since_ms: int | None
    until_ms: int | None
    topic: str
    partition: int
    first_offset: int
    last_offset: int


_CONSUMED = Query(
    _Consumed,
    """
    SELECT copy, group_id, since_ms, until_ms, topic, partition,
        min(least(coalesce(first_offset, 0), committed_offset)) AS first_offset,
        max(greatest(first_offset, committed_offset)) - 1 AS last_offset
    FROM {transaction_input} JOIN {periods} USING (copy, group_id)
    WHERE outcome = 'committed' AND committed_offset >= 0 AND is_carried IS NOT TRUE
        AND (append_ms < since_ms OR coalesce(previous_append_ms, append_ms - 1) >= until_ms) IS NOT TRUE
    GROUP BY ALL""",
    needs=("periods",),
    inputs={"periods": "copy int, group_id string, since_ms bigint, until_ms bigint"},
    span=Span.LEDGER,
)


class ConsumedInput:
    """The input of some periods, from one query."""

    def __init__(self, facts: Facts, periods: Iterable[Period]) -> None:
        rows = recall_ledger(facts).select(_CONSUMED, periods=dict.fromkeys(periods))
        self._rows = group_rows(
            rows, lambda row: Period(row.copy, row.group_id, row.since_ms, row.until_ms)
        )

    def list_ranges(self, period: Period, effect: Effect) -> list[AffectedRange]:
        return [
            AffectedRange.from_bounds(row, row.first_offset, row.last_offset, effect)
            for row in self._rows[period]
            if row.first_offset <= row.last_offset
        ]
