"""Decides whether a gap in the sequences of a transactional producer can have held committed records.

A client aborts its transaction if the broker refuses a batch. So a gap before an aborted batch is harmless, unless a
committed transaction lies in it. Such a transaction has left its COMMIT marker between the two batches, or it has lost
that marker at a change of leader, and then only the coordinator's log shows it.
"""

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from pipeline.detect.common.rows import SequenceEvent
from pipeline.model.query import Query, Span
from pipeline.replay.log_coverage import NEVER, NO_COORDINATOR
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.silver.facts import Facts
from schemas.codes import ControlType


class GapContent(Enum):
    """To which transactions the missing sequence numbers can belong."""

    COMMITTED = auto()
    UNKNOWN = auto()
    OPEN = auto()
    """Only to the open transaction after the gap."""
    ABORTED = auto()


class _Surroundings(NamedTuple):
    """The partition transaction of the batch after a gap, and the producer's commits before that batch.

    Attributes:
        previous_ms: The time of the producer's last marker before the gap.
        has_empty_commit: A COMMIT marker between the two batches ends no records, and can be of their epoch.
        missing_commits, unmatched_commits: The commits of that epoch and time that lack their marker, or may lack it.
    """

    replica_id: int
    offset: int
    is_open: bool
    marker_type: int | None
    alignment: str
    coordinator_partition: int | None
    previous_ms: int | None
    has_empty_commit: bool
    missing_commits: int
    unmatched_commits: int


_SURROUNDINGS = Query(
    _Surroundings,
    f"""SELECT replica_id, `offset`, is_open, marker_type, alignment, coordinator_partition, previous_ms,
        has_empty_commit, count_if(is_near AND status = '{MarkerStatus.MISSING}') AS missing_commits,
        count_if(is_near) AS unmatched_commits
    FROM {{with_commits}} GROUP BY ALL""",
    views={
        "txns": f"""SELECT *,
                max(if(first_offset IS NULL, NULL, marker_ms)) OVER earlier AS previous_ms,
                max(if(
                    first_offset IS NULL AND marker_type = {ControlType.COMMIT:d}
                        AND alignment <> '{MarkerAlignment.RESENT}',
                    marker_offset, NULL
                )) OVER earlier AS empty_commit_offset
            FROM {{partition_txn}} LEFT SEMI JOIN {{gaps}} USING (replica_id, producer_id) WHERE :gaps
            WINDOW earlier AS (
                PARTITION BY replica_id, producer_id ORDER BY coalesce(marker_offset, last_offset)
                ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
            )""",
        "uncommitted": f"""SELECT /*+ BROADCAST(gap) */ *,
                (empty_commit_offset > previous_offset AND NOT begins_epoch) IS TRUE AS has_empty_commit
            FROM {{txns}} JOIN {{gaps}} AS gap USING (replica_id, producer_id)
            WHERE marker_type IS DISTINCT FROM {ControlType.COMMIT:d}
                AND `offset` BETWEEN first_offset AND last_offset""",
        "commits": f"""SELECT copy, topic, partition, producer_id, producer_epoch, status, prepare_ms
            FROM {{transaction_partition}}
            WHERE outcome = {ControlType.COMMIT:d} AND status <> '{MarkerStatus.PRESENT}'""",
        "with_commits": """SELECT *, status IS NOT NULL AND (prepare_ms < previous_ms - :skew_ms) IS NOT TRUE
                AND (prepare_ms > marker_ms + :skew_ms) IS NOT TRUE AS is_near
            FROM {uncommitted} LEFT JOIN {commits} USING (copy, topic, partition, producer_id, producer_epoch)""",
    },
    needs=("gaps", "partition_txn"),
    inputs={
        "gaps": "replica_id bigint, producer_id bigint, producer_epoch int, previous_offset bigint, offset bigint, "
        "begins_epoch boolean"
    },
    span=Span.NIGHTS,
)
_NOT_A_DECIDED_ABORT = (MarkerAlignment.TORN, MarkerAlignment.WRONG_OUTCOME)


def classify_gaps(facts: Facts, gaps: Sequence[SequenceEvent]) -> dict[tuple[int, int], GapContent]:
    """Returns the content of the gaps before batches that are not committed, by replica id and offset."""
    by_place = {(gap.replica_id, gap.offset): gap for gap in gaps if gap.is_transactional}
    wanted = [
        (
            gap.replica_id,
            gap.producer_id,
            gap.producer_epoch,
            gap.previous_offset,
            gap.offset,
            gap.previous_sequence is None,
        )
        for gap in by_place.values()
    ]
    rows = facts.select(_SURROUNDINGS, gaps=wanted, skew_ms=facts.config.clock_skew_ms)
    return {
        (row.replica_id, row.offset): _classify(facts, by_place[row.replica_id, row.offset], row)
        for row in rows
    }


def _classify(facts: Facts, gap: SequenceEvent, row: _Surroundings) -> GapContent:
    has_decisions = _has_decisions(facts, gap, row)
    if row.missing_commits or row.alignment in _NOT_A_DECIDED_ABORT:
        return GapContent.COMMITTED
    if row.has_empty_commit:  # Without the decisions, that marker may be a repeat.
        return GapContent.COMMITTED if has_decisions else GapContent.UNKNOWN
    has_kept_leader = gap.leader_epoch is not None and gap.leader_epoch == gap.previous_leader_epoch
    if not has_kept_leader and (row.unmatched_commits or not has_decisions):
        return GapContent.UNKNOWN
    if row.is_open:
        return GapContent.OPEN
    return GapContent.ABORTED if row.marker_type == ControlType.ABORT else GapContent.UNKNOWN


def _has_decisions(facts: Facts, gap: SequenceEvent, row: _Surroundings) -> bool:
    """Whether the coordinator's log is whole from before the gap until the transaction after it."""
    is_matched = row.is_open or row.alignment in (
        MarkerAlignment.ALIGNED,
        MarkerAlignment.AMBIGUOUS,
    )
    if row.coordinator_partition is None or not is_matched:
        return False
    log = facts.coverage.coordinators.get((gap.copy, row.coordinator_partition), NO_COORDINATOR)
    since_ms = NEVER if row.previous_ms is None else row.previous_ms - facts.config.clock_skew_ms
    return log.is_read and not log.has_unread_records and log.frontier_ms <= since_ms
