"""One aggregate over each large silver table, which the detectors and the figures share.

Every query costs time even if it selects nothing. So a detector looks at these totals first, and asks for its rows
only if the run can have any.
"""

from typing import NamedTuple

from pipeline.model.query import Query, format_list
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from pipeline.silver import times
from schemas.codes import TWO_PHASE_TIMEOUT_MS, ControlType
from schemas.summaries import count_rows

UNJUDGED_ALIGNMENTS = (MarkerAlignment.OTHER_CLOCK, MarkerAlignment.AMBIGUOUS)
"""One wrong clock can leave all markers unjudged, so these rows are counted and never fetched."""
OLD_ALIGNMENTS = (MarkerAlignment.CONTEXT, MarkerAlignment.UNREADABLE)
HAS_DATA = "is_transactional AND first_offset >= 0"
IS_VERSION_2_COMMIT = f"marker_type = {ControlType.COMMIT:d} AND marker_epoch - 1 = max_epoch"
IS_EMPTY_COMMIT = f"""alignment = '{MarkerAlignment.ALIGNED}' AND marker_type = {ControlType.COMMIT:d}
    AND first_offset IS NULL AND marker_epoch = transaction_epoch"""
MAY_LACK_OWN_MARKER = f"""marker_epoch - 1 > min_epoch OR max_epoch > min_epoch
    OR (marker_epoch = min_epoch AND marker_type = {ControlType.ABORT:d}
        AND alignment IN ('{MarkerAlignment.CONTEXT}', '{MarkerAlignment.NOT_COPIED}'))"""
"""Under transaction version 2, a transaction has one epoch, and its marker has the next."""
HAS_LATER_MARKER = f"""reason_code = '{Reason.LATER_EPOCH}'
    OR (marker_type = {ControlType.COMMIT:d} AND marker_epoch - 1 > max_epoch)"""
"""A commit raises the epoch by at most one. Some brokers have raised it further for an abort."""
HAS_MIXED_EPOCHS = f"min_epoch < max_epoch OR {HAS_LATER_MARKER}"
HAS_NEW_EPOCH = "NOT is_transactional AND min_epoch < max_epoch"
"""All batches of a producer without transactions are one row."""
LENGTH = "if(marker_ms >= 0, try_subtract(marker_offset, first_offset), NULL)"
"""The lag that a transaction causes just before its marker. The longest one makes the peak of its partition."""


class TransactionTotals(NamedTuple):
    """The transactions of one copy and version. `pipeline.silver.times` defines the times.

    Attributes:
        longest_timeout_ms: Transactions of a two-phase commit have no timeout.
        waiting: The transactions that are decided but not complete.
        two_clocks: The transactions whose coordinator changed between Prepare* and Complete*.
        decided_ms: The first and the last time of a decision. `measured_ms` has those with a latency.
        open_ms: The first and the last begin, and the last end.
        can_have_split: Under the old protocol, a client's commit and a client's abort each list fewer partitions than
            some other transaction.
    """

    copy: int
    transaction_version: int
    transaction_count: int
    shortest_timeout_ms: int | None
    longest_timeout_ms: int | None
    timed_out: int
    waiting: int
    not_ended: int
    two_clocks: int
    longest_two_clock_ms: int | None
    longest_latency_ms: int | None
    longest_until_prepare_ms: int | None
    decided_ms: list[int | None]
    measured_ms: list[int | None]
    open_ms: list[int | None]
    can_have_split: bool | None


TRANSACTION_TOTALS = Query(
    TransactionTotals,
    f"""
    SELECT copy, transaction_version, count(*) AS transaction_count,
        min(timeout_ms) AS shortest_timeout_ms, max(timeout_ms) AS longest_timeout_ms,
        count_if(cause = 'timeout') AS timed_out, count_if({times.IS_WAITING}) AS waiting,
        count_if(begin_ms IS NOT NULL AND NOT is_ended) AS not_ended,
        count(two_clock_ms) AS two_clocks, max(two_clock_ms) AS longest_two_clock_ms,
        max(latency_ms) AS longest_latency_ms, max({times.UNTIL_PREPARE_MS}) AS longest_until_prepare_ms,
        array(min(decided_ms), max(decided_ms)) AS decided_ms, array(min(measured_ms), max(measured_ms)) AS measured_ms,
        array(min(begin_ms), max(begin_ms), max({times.END_MS})) AS open_ms,
        transaction_version < 2
            AND min(if(cause = 'client_commit', partition_count, NULL)) < max(partition_count)
            AND min(if(cause = 'client_abort', partition_count, NULL)) < max(partition_count) AS can_have_split
    FROM (
        SELECT *, if(latency_ms IS NOT NULL OR {times.IS_WAITING}, prepare_ms, NULL) AS measured_ms FROM (
            SELECT *, {times.BEGIN_MS} AS begin_ms, {times.DECIDED_MS} AS decided_ms,
                {times.ONE_CLOCK_LATENCY_MS} AS latency_ms, {times.TWO_CLOCK_LATENCY_MS} AS two_clock_ms,
                if(txn_timeout_ms > 0 AND txn_timeout_ms <> {TWO_PHASE_TIMEOUT_MS}, txn_timeout_ms, NULL) AS timeout_ms
            FROM {{transaction}}
        )
    ) GROUP BY copy, transaction_version
    """,
    needs=("transaction",),
)


class IdTotals(NamedTuple):
    """The transactional ids of one copy. There may be millions, because Flink makes new ones for each checkpoint."""

    copy: int
    id_count: int
    producer_count: int
    pair_count: int


ID_TOTALS = Query(
    IdTotals,
    """SELECT copy, count(DISTINCT transactional_id) AS id_count, count(DISTINCT producer_id) AS producer_count,
        count(*) AS pair_count
    FROM {owner} GROUP BY copy""",
    needs=("owner",),
)


class StepTotals(NamedTuple):
    """The unusual steps of the coordinators with one cause. `epoch_count` is how many epochs they used up."""

    copy: int
    cause: str | None
    step_count: int
    violation_count: int
    epoch_count: int


NEW_EPOCH_CAUSES = ("fence", "init_again", "epoch_exhausted")
STEP_TOTALS = Query(
    StepTotals,
    f"""SELECT copy, cause, count(*) AS step_count, count(violation) AS violation_count,
        sum(greatest(producer_epoch - previous_producer_epoch, 0)) AS epoch_count
    FROM {{coordinator_step}}
    WHERE violation IS NOT NULL OR cause IN {format_list((*NEW_EPOCH_CAUSES, "expiry"))} GROUP BY copy, cause""",
    needs=("coordinator_step",),
)


class PartitionTotals(NamedTuple):
    """The totals of a partition in one copy. From `transactions` on, they are about transactions with data.

    Attributes:
        has_records_with_id: It has records of a producer whose transactional id is known.
        old_markers: This and the next two count the markers that could not be compared with a decision.
        undated_commits: Commits that did not raise the epoch, and whose records have no time from a broker.
        clock_ahead_ms: The lowest and the highest value of that column.
        has_empty_commit: A commit that did not raise the epoch has ended no records here.
        has_new_epoch: A producer without transactions has written with several epochs.
    """

    copy: int
    topic: str
    partition: int
    replica_id: int
    irregular_txns: int
    last_irregular_offset: int | None
    records: int | None
    has_records_with_id: bool
    has_records_without_id: bool
    is_transactional: bool
    aborted_records: int | None
    has_unjudged_markers: bool
    clock_ahead_ms: list[int | None]
    has_empty_commit: bool
    has_new_epoch: bool
    old_markers: int
    new_markers: int
    markers_without_coordinator: int
    transactions: int
    lso: int | None
    longest: int | None
    first_marker_offset: int | None
    last_marker_offset: int | None
    last_abort_offset: int | None
    undated_commits: int
    has_version_2_commit: bool
    may_lack_own_marker: bool
    has_mixed_epochs: bool

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"


_IS_UNDATED_COMMIT = f"""has_data AND marker_type = {ControlType.COMMIT:d} AND marker_epoch = max_epoch
    AND first_append_ms IS NULL"""
PARTITION_TOTALS = Query(
    PartitionTotals,
    f"""
    SELECT copy, topic, partition, max(replica_id) AS replica_id,
        {count_rows("last_irregular_offset IS NOT NULL")} AS irregular_txns,
        max(last_irregular_offset) AS last_irregular_offset,
        sum(if(record_count > 0, record_count, NULL)) AS records,
        count_if(record_count > 0 AND transactional_id IS NOT NULL) > 0 AS has_records_with_id,
        count_if(record_count > 0 AND transactional_id IS NULL) > 0 AS has_records_without_id,
        any(is_transactional) AS is_transactional,
        sum(if(is_transactional AND marker_type = {ControlType.ABORT:d}, record_count, NULL)) AS aborted_records,
        any(alignment IN {format_list(UNJUDGED_ALIGNMENTS)}) AS has_unjudged_markers,
        array(min(clock_ahead_ms), max(clock_ahead_ms)) AS clock_ahead_ms,
        count_if({IS_EMPTY_COMMIT}) > 0 AS has_empty_commit,
        count_if({HAS_NEW_EPOCH}) > 0 AS has_new_epoch,
        {count_rows(f"alignment IN {format_list(OLD_ALIGNMENTS)}")} AS old_markers,
        {count_rows(f"alignment = '{MarkerAlignment.IN_FLIGHT}'")} AS new_markers,
        {count_rows(f"alignment = '{MarkerAlignment.NOT_COPIED}'")} AS markers_without_coordinator,
        max(if(has_data AND marker_type = {ControlType.ABORT:d}, marker_offset, NULL)) AS last_abort_offset,
        {count_rows(_IS_UNDATED_COMMIT)} AS undated_commits,
        count_if(has_data AND {IS_VERSION_2_COMMIT}) > 0 AS has_version_2_commit,
        count_if(has_data AND ({MAY_LACK_OWN_MARKER})) > 0 AS may_lack_own_marker,
        count_if(has_data AND ({HAS_MIXED_EPOCHS})) > 0 AS has_mixed_epochs,
        {count_rows("has_data")} AS transactions, min(if(has_data AND is_open, first_offset, NULL)) AS lso,
        max(if(has_data, {LENGTH}, NULL)) AS longest, min(if(has_data, marker_offset, NULL)) AS first_marker_offset,
        max(if(has_data, marker_offset, NULL)) AS last_marker_offset
    FROM (SELECT *, {HAS_DATA} AS has_data FROM {{partition_summary}}) GROUP BY copy, topic, partition
    """,
    needs=("partition_txn",),
)
"""It may use only what `pipeline/silver/producers/partition_summary.py` keeps."""
