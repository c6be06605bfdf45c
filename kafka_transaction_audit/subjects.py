"""Chooses what to look at first in a run: the subjects of its most urgent problems, or else the busiest ones."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import pyarrow.compute as pc

from pipeline.model.finding import Finding
from pipeline.model.query import Span
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from schemas.table import Table


class Subjects(NamedTuple):
    """Names for pictures and queries. Only `topic` and `partition` belong together. None means that there is none."""

    topic: str | None
    partition: int | None
    transactional_id: str | None
    producer_id: int | None
    group_id: str | None


def choose_subjects(tables: RunTables, findings: Sequence[Finding], topic: str | None) -> Subjects:
    """Takes the findings with the most urgent first. With `topic`, the partition is one of that topic."""

    def choose(table: Table, name: str, where: pc.Expression | None = None) -> Any:
        counts = tables.scan(table, Span.HISTORY, [name], where=where).count_values()
        named = (finding.get_column(name) for finding in findings)
        busiest = min(counts, key=lambda value: (-counts[value], value), default=None)
        return next((value for value in named if value in counts), busiest)

    return Subjects(
        *_choose_partition(tables, findings, topic),
        transactional_id=choose(silver.COORDINATOR_STEP, "transactional_id"),
        producer_id=choose(silver.PARTITION_TXN, "producer_id", pc.field("producer_id") >= 0),
        group_id=choose(silver.COMMITTED_OFFSET, "group_id"),
    )


def _choose_partition(
    tables: RunTables, findings: Sequence[Finding], topic: str | None
) -> tuple[str | None, int | None]:
    """Only a partition to which a producer with an id has written can have a last stable offset that lags."""
    only = None if topic is None else {"topic": [topic]}
    scan = tables.scan(silver.PARTITION_TXN, Span.HISTORY, ["topic", "partition"], only)
    counts = scan.count_values()
    for finding in findings:
        place = finding.topic, finding.partition
        if finding.group_id is None and finding.topic != TXN_TOPIC and place in counts:
            return place
    ranks = {place: (place[0] in INTERNAL_TOPICS, -count, place) for place, count in counts.items()}
    busiest: tuple[str | None, int | None] = min(ranks, key=ranks.__getitem__, default=(None, None))
    return busiest
