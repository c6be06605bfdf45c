"""Says which stored findings of earlier releases came from a late repeat or from a wrong clock."""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.detect.common.rows import FIRST_OF_TRANSACTION
from pipeline.detect.markers.classes import (
    FIRST_ENDED,
    MISSING,
    TORN,
    UNEXPECTED,
    VANISHED,
    WRONG_EPOCH,
    WRONG_OUTCOME,
)
from pipeline.model.finding import Finding
from pipeline.model.query import Query, Span, format_list
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus, MissingSign
from pipeline.replay.markers.reasons import Reason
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


_SIGNS_OF_ORDER = (MissingSign.ONLY_BY_TIME, MissingSign.TWO_CLOCKS)
_IS_MISTIMED = (
    f"(alignment = '{MarkerAlignment.OTHER_CLOCK}' OR reason_code = '{Reason.ONLY_BY_TIME}')"
)

_HARMLESS_MARKERS = Query(
    _Place,
    f"""SELECT txn.copy, stored.* FROM {{partition_txn}} AS txn JOIN {{places}} AS stored
        ON txn.topic = stored.topic AND txn.partition = stored.partition AND txn.producer_id = stored.producer_id
        AND marker_offset = stored.first_offset
    WHERE alignment = '{MarkerAlignment.ALIGNED}' OR {_IS_MISTIMED}
        OR (alignment = '{MarkerAlignment.RESENT}' AND txn.first_offset IS NULL)""",
    needs=("places", "partition_txn"),
    inputs={"places": _PLACE},
    span=Span.NIGHTS,
)
"""The markers that are the first of their transaction, a repeat that ended no records, or wrong only by their time."""

_MISTIMED_RECORDS = Query(
    _Place,
    f"""SELECT copy, topic, partition, producer_id, first_offset
    FROM {{partition_txn}} LEFT SEMI JOIN {{places}} USING (topic, partition, producer_id, first_offset)
    WHERE {_IS_MISTIMED} AND outside IS NULL AND zombie IS NULL""",
    needs=("places", "partition_txn"),
    inputs={"places": _PLACE},
    span=Span.NIGHTS,
)
"""The records that show no fault, and whose marker has a time that proves nothing."""

_UNPROVEN_LOSSES = Query(
    _Place,
    f"""SELECT copy, topic, partition, producer_id, first_offset FROM {{decisions}} AS decision
    WHERE (status = '{MarkerStatus.MISSING}' AND missing_sign IN {format_list(_SIGNS_OF_ORDER)}) OR EXISTS (
        SELECT 1 FROM {{partition_txn}} AS txn
        WHERE txn.copy = decision.copy AND txn.topic = decision.topic AND txn.partition = decision.partition
            AND txn.coordinator_partition = decision.coordinator_partition
            AND CASE status
                WHEN '{MarkerStatus.PRESENT}' THEN txn.marker_offset = decision.marker_offset
                    AND alignment IN {format_list((MarkerAlignment.ALIGNED, MarkerAlignment.OTHER_CLOCK))}
                WHEN '{MarkerStatus.AMBIGUOUS}' THEN alignment = '{MarkerAlignment.OTHER_CLOCK}'
                WHEN '{MarkerStatus.CONTEXT}' THEN alignment = '{MarkerAlignment.OTHER_CLOCK}'
                    AND missing_sign = '{MissingSign.TWO_CLOCKS}'
                WHEN '{MarkerStatus.IN_FLIGHT}' THEN missing_sign IS NULL AND clock_ahead_ms > 0
            END
    )""",
    views={
        "decisions": """SELECT * FROM (
            SELECT *, explode(array(transaction_offset, prepare_offset)) AS first_offset FROM {transaction_partition}
        ) LEFT SEMI JOIN {places} USING (topic, partition, producer_id, first_offset)"""
    },
    needs=("places", "partition_txn", "transaction_partition"),
    inputs={"places": _PLACE},
    span=Span.NIGHTS,
)
"""The decisions that have their own marker, or that lack it only by times which the order or a wrong clock refutes."""


def is_marker_harmless(facts: Facts, finding: Finding) -> bool:
    """Whether this run shows that the marker of a stored finding is in order, or that only its time is not."""
    return _is_selected(facts, _HARMLESS_MARKERS, finding)


def are_records_mistimed(facts: Facts, finding: Finding) -> bool:
    """Whether this run shows that a stored finding about records has relied on the time of their marker."""
    return _is_selected(facts, _MISTIMED_RECORDS, finding)


def is_marker_fault_refuted(facts: Facts, finding: Finding) -> bool:
    """Takes a stored finding of `marker_audit`.

    A marker that is in order can still tear a transaction, by ending the records of one that lost its own. Such a
    finding falls only with that loss. If it cites no such transaction, it rests on other markers or on an earlier run.
    """
    cited = {item.what for item in finding.evidence}
    if finding.is_of(MISSING, VANISHED) or {FIRST_ENDED, FIRST_OF_TRANSACTION} <= cited:
        return _is_selected(facts, _UNPROVEN_LOSSES, finding)
    is_about_marker = finding.is_of(TORN) and bool(cited) and FIRST_ENDED not in cited
    if is_about_marker or finding.is_of(UNEXPECTED, WRONG_OUTCOME, WRONG_EPOCH):
        return is_marker_harmless(facts, finding)
    return False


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
    """After a lost marker, the offset is that of the transaction which has lost it."""
    cited = {item.what: item.offset for item in finding.evidence}
    offset = cited.get(FIRST_OF_TRANSACTION) if FIRST_ENDED in cited else finding.first_offset
    return finding.topic, finding.partition, finding.producer_id, offset
