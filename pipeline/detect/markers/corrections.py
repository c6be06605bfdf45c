"""Says which stored findings of earlier releases came from a late repeat or from a wrong clock."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.detect.markers.classes import MISSING, VANISHED
from pipeline.model.finding import Finding
from pipeline.model.query import Query, Span
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.silver.facts import Facts

_PLACE = "topic string, partition int, producer_id bigint, first_offset bigint"

_Location = tuple[str | None, int | None, int | None, int | None]
"""A topic, a partition, a producer id and a first offset."""


class _Place(NamedTuple):
    copy: int
    topic: str | None
    partition: int | None
    producer_id: int | None
    first_offset: int | None


_HARMLESS_MARKERS = Query(
    _Place,
    f"""SELECT txn.copy, stored.* FROM {{partition_txn}} AS txn JOIN {{places}} AS stored
        ON txn.topic = stored.topic AND txn.partition = stored.partition AND txn.producer_id = stored.producer_id
        AND marker_offset = stored.first_offset
    WHERE alignment = '{MarkerAlignment.ALIGNED}'
        OR (alignment = '{MarkerAlignment.RESENT}' AND txn.first_offset IS NULL)""",
    needs=("places", "partition_txn"),
    inputs={"places": _PLACE},
    span=Span.NIGHTS,
)
"""The markers that are the first of their transaction, or a repeat that ended no records."""

_PUNCTUAL_DECISIONS = Query(
    _Place,
    f"""SELECT copy, topic, partition, producer_id, first_offset FROM {{decisions}} AS decision WHERE EXISTS (
        SELECT 1 FROM {{partition_txn}} AS txn
        WHERE txn.copy = decision.copy AND txn.topic = decision.topic AND txn.partition = decision.partition
            AND txn.coordinator_partition = decision.coordinator_partition
            AND if(
                status = '{MarkerStatus.PRESENT}',
                txn.marker_offset = decision.marker_offset AND alignment = '{MarkerAlignment.ALIGNED}',
                status = '{MarkerStatus.IN_FLIGHT}' AND missing_sign IS NULL AND clock_ahead_ms > 0
            )
    )""",
    views={
        "decisions": """SELECT * FROM (SELECT *, prepare_offset AS first_offset FROM {transaction_partition})
            LEFT SEMI JOIN {places} USING (topic, partition, producer_id, first_offset)"""
    },
    needs=("places", "partition_txn", "transaction_partition"),
    inputs={"places": _PLACE},
    span=Span.NIGHTS,
)
"""The decisions that have their own marker, or that only looked old because their coordinator's clock is behind."""


def is_marker_harmless(facts: Facts, finding: Finding) -> bool:
    """Whether this run shows that the marker of a stored finding is in order."""
    return _is_selected(facts, _HARMLESS_MARKERS, finding)


def is_marker_punctual(facts: Facts, finding: Finding) -> bool:
    """Whether this run shows that a stored finding has called a marker missing that was not lost."""
    return finding.is_of(MISSING, VANISHED) and _is_selected(facts, _PUNCTUAL_DECISIONS, finding)


def _is_selected(facts: Facts, query: Query[_Place], finding: Finding) -> bool:
    """Asks about all stored findings of a detector at once, so that they share one query."""
    location = _locate(finding)
    earlier = facts.earlier_findings

    def check_earlier() -> tuple[Sequence[Finding], dict[_Location, bool]]:
        # The memo keeps the findings, so no others can get their id.
        return earlier, _check(
            facts, query, {_locate(row) for row in earlier if row.code == finding.code}
        )

    _, answers = facts.memo.compute_once(
        (query, facts.select, finding.code, id(earlier)), check_earlier
    )
    return (answers if location in answers else _check(facts, query, {location}))[location]


def _check(facts: Facts, query: Query[_Place], locations: set[_Location]) -> dict[_Location, bool]:
    selected = {row[1:] for row in facts.select(query, places=sorted(locations, key=str))}
    return {location: location in selected for location in locations}


def _locate(finding: Finding) -> _Location:
    return finding.topic, finding.partition, finding.producer_id, finding.first_offset
