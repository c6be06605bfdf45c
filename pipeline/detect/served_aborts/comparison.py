"""Compares the aborted transactions that Fetch responses have listed with the markers.

A list is judged by its effect on a consumer, which starts anew with each response. From an entry's first offset on,
the consumer skips the transactional batches of that producer, until it meets the producer's ABORT marker.

Source: `CompletedFetch.nextFetchedRecord`, `LocalLog.addAbortedTransactions`.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.query import Query
from pipeline.model.row_limit import RowLimit
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from pipeline.wire.sidecars import abort_lists


class Mismatch(NamedTuple):
    """Records of one response whose producer's next marker contradicts what a consumer does with them.

    Attributes:
        is_skipped: A consumer skips the records, and the marker is a COMMIT. Otherwise it is an ABORT.
        is_marker_in_response: The broker read the records and the marker from one file, at one moment.
    """

    replica_id: int
    producer_id: int
    first_offset: int
    last_offset: int
    record_count: int
    is_skipped: bool
    marker_offset: int
    marker_epoch: int
    is_marker_in_response: bool
    broker_id: int
    fetched_ms: int

    @property
    def is_dense(self) -> bool:
        """Whether each of its offsets is one of the records."""
        return self.record_count == self.last_offset - self.first_offset + 1


_MISMATCHES = Query(
    Mismatch,
    f"""SELECT replica_id, producer_id, first_offset, last_offset, record_count, is_skipped,
        marker.base_offset AS marker_offset, marker.producer_epoch AS marker_epoch,
        marker.base_offset <= response.last_offset AS is_marker_in_response,
        response.broker_id, response.timestamp_ms AS fetched_ms
    FROM {{ended_parts}}
    WHERE response IS NOT NULL AND is_skipped IS NOT NULL AND record_count > 0
        AND marker.control_type = if(is_skipped, {CONTROL_COMMIT:d}, {CONTROL_ABORT:d})""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint, start_offset bigint"},
    views={
        "told": "SELECT * FROM {sidecar} WHERE :logs AND entry_kind IN ('abort_list', 'listed_abort')",
        "txn_batches": """SELECT * FROM {batch} LEFT SEMI JOIN {logs} USING (replica_id)
            WHERE :logs AND is_transactional AND (is_control OR records_count > 0)""",
        # The batches of all other producers need not be sorted.
        "aborting": f"""SELECT replica_id, producer_id FROM {{txn_batches}} WHERE control_type = {CONTROL_ABORT:d}
            UNION SELECT replica_id, producer_id FROM {{told}} WHERE entry_kind = 'listed_abort'""",
        # At one offset, a consumer gets the response, then applies its entries, and then looks at the batch.
        "events": """
            SELECT replica_id, NULL AS producer_id, first_offset AS place, 1 AS turn,
                struct(first_offset, last_offset, broker_id, timestamp_ms) AS begun, NULL AS listed_offset,
                NULL AS records, NULL AS marker
            FROM {told} WHERE entry_kind = 'abort_list'
            UNION ALL
            SELECT replica_id, producer_id, greatest(first_offset, `offset`), 2, NULL,
                greatest(first_offset, `offset`), NULL, NULL
            FROM {told} WHERE entry_kind = 'listed_abort' AND first_offset <= last_offset
            UNION ALL
            SELECT replica_id, producer_id, last_offset, 3, NULL, NULL,
                if(is_control, NULL, struct(base_offset, last_offset, records_count)),
                if(is_control, struct(base_offset, control_type, producer_epoch), NULL)
            FROM {txn_batches} LEFT SEMI JOIN {aborting} USING (replica_id, producer_id)""",
        "placed": """SELECT *, last(begun, true) OVER (
                PARTITION BY replica_id ORDER BY place, turn ROWS UNBOUNDED PRECEDING
            ) AS latest FROM {events}""",
        "followed": f"""
            SELECT replica_id, producer_id, records, marker, if(place <= latest.last_offset, latest, NULL) AS response,
                count(marker) OVER earlier AS txn_number,
                max(listed_offset) OVER earlier AS entry_offset,
                greatest(
                    latest.first_offset, max(if(marker.control_type = {CONTROL_ABORT:d}, place + 1, NULL)) OVER earlier
                ) AS reset_offset
            FROM {{placed}} WHERE producer_id IS NOT NULL
            WINDOW earlier AS (
                PARTITION BY replica_id, producer_id ORDER BY place, turn
                ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
            )""",
        # If a log was fetched anew, a night can begin inside a response, and lacks the markers before that. An entry
        # from there may have ended, or may be that of the producer's first transaction in this night.
        "consumed": """
            SELECT /*+ BROADCAST(log) */ *, CASE
                WHEN entry_offset IS NULL OR entry_offset < reset_offset THEN false
                WHEN entry_offset >= start_offset THEN true
                WHEN txn_number > 0 THEN false
            END AS is_skipped
            FROM {followed} JOIN {logs} AS log USING (replica_id)""",
        "parts": """SELECT replica_id, producer_id, txn_number, response, is_skipped, max(marker) AS own_marker,
                min(records.base_offset) AS first_offset, max(records.last_offset) AS last_offset,
                sum(records.records_count) AS record_count
            FROM {consumed} GROUP BY ALL""",
        "ended_parts": """SELECT *, max(own_marker) OVER (PARTITION BY replica_id, producer_id, txn_number) AS marker
            FROM {parts}""",
    },
    limit=RowLimit(
        "transactions that a broker serves wrongly",
        kinds="if(is_skipped, 'listed', 'not_listed')",
        order="marker_offset, first_offset, replica_id",
    ),
)
"""It reads only this run's batches. Those of an earlier night may be from another fetch than the lists."""


class _Missing(NamedTuple):
    """How many offsets below a batch belong to no batch."""

    replica_id: int
    base_offset: int
    missing_count: int


_MISSING = Query(
    _Missing,
    """SELECT * FROM (
        SELECT replica_id, base_offset,
            last_offset + 1 - sum(last_offset + 1 - base_offset) OVER (PARTITION BY replica_id ORDER BY base_offset)
                AS missing_count
        FROM {batch} LEFT SEMI JOIN {places} USING (replica_id) WHERE :places
    ) LEFT SEMI JOIN {places} USING (replica_id, base_offset)""",
    needs=("places",),
    inputs={"places": "replica_id bigint, base_offset bigint"},
)


class Link(Enum):
    """What lies between some records and their producer's next marker."""

    WHOLE = auto()
    """Every batch. So the marker is their own."""
    COMPACTED = auto()
    """Holes in the broker's log. A correct cleaner keeps a marker while a record of its transaction remains."""
    UNKNOWN = auto()
    """Damage, or holes across responses. The cleaner may have removed the records and their marker in between."""


def find_mismatches(facts: Facts) -> Iterator[tuple[Mismatch, Link]]:
    """Yields the records that a consumer treats wrongly, if the marker after them is their own."""
    logs = [
        (log.replica_id, facts.get_night_log(log.replica_id).start_offset)
        for log in list_logs_with_responses(facts)
    ]
    mismatches = sorted(facts.select(_MISMATCHES, logs=logs))
    places = {
        (row.replica_id, offset)
        for row in mismatches
        for offset in (row.first_offset, row.marker_offset)
    }
    missing = {
        (row.replica_id, row.base_offset): row.missing_count
        for row in facts.select(_MISSING, places=sorted(places))
    }
    for row in mismatches:
        log = facts.replica_by_id[row.replica_id]
        notes = facts.get_fetched_log(log)
        if log.is_damaged and row.is_skipped:
            yield row, Link.UNKNOWN  # The damage may be the ABORT marker that ends the entry.
        elif (
            missing[row.replica_id, row.first_offset] == missing[row.replica_id, row.marker_offset]
        ):
            yield row, Link.WHOLE
        elif log.is_damaged or not row.is_marker_in_response:
            yield row, Link.UNKNOWN
        else:
            yield row, Link.WHOLE if notes and notes.may_skip_offsets else Link.COMPACTED


def list_logs_with_responses(facts: Facts) -> list[ReplicaFacts]:
    """Returns the replicas that have an `.aborts` file."""
    ids = {file.replica_id for file in facts.plan.files if file.kind == abort_lists.KIND}
    return [log for log in facts.replicas if log.replica_id in ids and facts.get_fetched_log(log)]
