"""Reads the rows of `silver.delivery` and `silver.delivery_range` for the detector `delivery`."""

from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.causes.missing_records import Variant
from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import Delivery
from pipeline.model.query import Query
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from schemas.delivery import MissingCause
from schemas.gold import Effect

STALLED_NAME = "stalled"
"""The other classes have the name of their `Effect`."""
MAX_RANGES = 10_000
"""The further ranges of a finding become one for each partition, so that the driver's memory is bounded."""


class FaultRange(NamedTuple):
    group_id: str
    output: str
    effect: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_count: int
    is_exact: bool
    cause: str
    operations: str
    topic_generation: int
    has_stand_ins: bool
    field: str = ""

    @property
    def variant(self) -> Variant:
        return Variant.from_cause(MissingCause(self.cause), self.topic_generation)

    def to_affected_range(self) -> AffectedRange:
        return AffectedRange(
            topic=self.topic,
            partition=self.partition,
            first_offset=self.first_offset,
            last_offset=self.last_offset,
            effect=Effect(self.effect),
            record_count=self.record_count,
            is_exact=self.is_exact,
        )

    def to_candidate(self, effect: str) -> AffectedRange:
        return self._replace(effect=effect).to_affected_range()._replace(record_count=None)


_ROWS = Query(Delivery, "SELECT * FROM {delivery}", needs=("delivery",))
_RANGES = Query(
    FaultRange,
    f"""SELECT group_id, output, effect, topic, partition, min(first_offset) AS first_offset,
        max(last_offset) AS last_offset, sum(record_count) AS record_count,
        count(*) = 1 AND bool_and(is_exact) AS is_exact, coalesce(cause, '{MissingCause.NEVER_ARRIVED}') AS cause,
        coalesce(max_by(operations, first_offset), '') AS operations, coalesce(topic_generation, 0) AS topic_generation,
        NOT bool_and(is_exact) AS has_stand_ins, coalesce(field, '') AS field
    FROM (SELECT *, least(:most + 1, row_number() OVER (
            PARTITION BY group_id, output, effect, topic, cause, field ORDER BY partition, first_offset)) AS number
        FROM {{delivery_range}} WHERE effect != 'unchecked')
    GROUP BY group_id, output, effect, topic, partition, cause, topic_generation, field, number""",
    needs=("delivery_range",),
)


def list_rows(facts: Facts, entry: DeclaredApplication) -> list[Delivery]:
    rows = (row for row in facts.select(_ROWS) if (row.group_id, row.output) == entry.key)
    return sorted(rows, key=attrgetter("topic", "partition"))


def list_ranges(facts: Facts) -> list[FaultRange]:
    """Returns those of all pipelines."""
    return sorted(facts.select(_RANGES, most=MAX_RANGES))
