"""Finds commits that a late EndTxn request seems to have ended before their last write, for `marker_audit/split`.

Before transaction version 2, a delayed copy of a commit request commits whatever its producer has open (KAFKA-17754).
If the client has just added a partition, the broker then refuses its write, and the client gets an error:

    transaction  outcome  lists            has records in
    1 to 6       COMMIT   debits, credits  debits, credits  the request of one of them comes again
    7            COMMIT   debits, credits  debits           credits was added last
    none later with this epoch                              the client starts again

A Java client adds a partition only to write to it, and commits only when all records are acknowledged. But a late
AddPartitionsToTxn request or another client can leave the same rows, so this is a suspicion.

Tests: `tests/detect/test_late_requests.py`.
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.detect.markers.classes import SPLIT
from pipeline.detect.markers.split_transactions import (
    MIN_USUAL_COMMITS,
    TRANSACTION_RECORDS,
    advise_against_late_end,
)
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.silver.facts import Facts
from pipeline.silver.totals import IS_EMPTY_COMMIT, PARTITION_TOTALS
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC, ControlType
from schemas.gold import Effect

_TRANSACTION = "copy, coordinator_partition, transaction_offset"
_get_transaction = attrgetter(*_TRANSACTION.split(", "))


class _EmptyCommit(NamedTuple):
    """A commit, and a partition in which its marker ends no records."""

    copy: int
    coordinator_partition: int
    transaction_offset: int
    transactional_id: str
    producer_id: int
    producer_epoch: int
    prepare_offset: int
    prepare_ms: int
    topic: str
    partition: int
    marker_offset: int


_EMPTY_COMMITS = Query(
    _EmptyCommit,
    f"""SELECT * FROM {{commits}} LEFT SEMI JOIN {{empty}} USING ({_TRANSACTION}, topic, partition)
        LEFT SEMI JOIN {{regular}} USING (copy, transactional_id)
    WHERE added_ms = last_added_ms AND transaction_offset = last_of_epoch AND transaction_offset > first_of_epoch""",
    views={
        "producers": f"SELECT DISTINCT copy, producer_id FROM {{partition_txn}} WHERE {IS_EMPTY_COMMIT}",
        "markers": """SELECT *, lag(marker_offset, 1, 0) OVER in_order AS previous_offset,
                last(if(first_offset IS NULL, NULL, alignment), true) OVER in_order AS last_with_records
            FROM {partition_txn} LEFT SEMI JOIN {producers} USING (copy, producer_id)
            WINDOW in_order AS (PARTITION BY copy, topic, partition, producer_id ORDER BY run_number)""",
        # The records must not be gone, and no marker of another transaction may have ended them.
        "empty": f"""SELECT * FROM {{markers}}
                JOIN (SELECT replica_id, history_start_offset FROM {{replica}}) USING (replica_id)
            WHERE {IS_EMPTY_COMMIT} AND previous_offset >= history_start_offset
                AND coalesce(last_with_records = '{MarkerAlignment.ALIGNED}', run_number = 0)""",
        "commits": f"""SELECT *, max(added_ms) OVER (PARTITION BY {_TRANSACTION}) AS last_added_ms,
                min(transaction_offset) OVER of_epoch AS first_of_epoch,
                max(transaction_offset) OVER of_epoch AS last_of_epoch
            FROM {{transaction_partition}} LEFT SEMI JOIN {{producers}} USING (copy, producer_id)
            WHERE outcome = {ControlType.COMMIT:d} AND transaction_version < 2
            WINDOW of_epoch AS (PARTITION BY copy, producer_id, producer_epoch)""",
        # Otherwise commits without records are a habit of the application.
        "regular": f"""SELECT copy, transactional_id FROM (
                SELECT {_TRANSACTION}, transactional_id, any(first_offset IS NULL) AS is_empty FROM {{markers}}
                WHERE alignment = '{MarkerAlignment.ALIGNED}' AND marker_type = {ControlType.COMMIT:d} GROUP BY ALL
            ) GROUP BY ALL
            HAVING count_if(NOT is_empty) >= {MIN_USUAL_COMMITS} * greatest(count_if(is_empty), 1)""",
    },
    needs=("partition_txn", "transaction_partition"),
)


def find_empty_commits(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each such commit that has records in another partition."""
    if not any(totals.has_empty_commit for totals in facts.select(PARTITION_TOTALS)):
        return
    commits = group_rows(sorted(facts.select(_EMPTY_COMMITS)), _get_transaction)
    rows = facts.select(TRANSACTION_RECORDS, halves=sorted(commits))
    written = (txn for txn in rows if txn.first_offset is not None)
    records = group_rows(sorted(written, key=attrgetter("topic", "partition")), _get_transaction)
    for transaction, empty in commits.items():
        if records[transaction]:
            yield _describe(empty[0], records[transaction])


def _describe(commit: _EmptyCommit, written: list[PartitionTxnRow]) -> Finding:
    name = f"{commit.topic}-{commit.partition}"
    records = [txn for txn in written if txn.topic != OFFSETS_TOPIC]
    first = (records or written)[0]
    return Finding(
        copy=commit.copy,
        label=SPLIT.name,
        severity=MAJOR if records else INFO,
        title=f"A late EndTxn request may have committed a part of a transaction of {commit.transactional_id}: it "
        f"has records in {first.name}, but no records in {name}",
        explanation=f"The transaction committed offset {first.first_offset} of {first.name}. It had added {name} last, "
        f"but its marker there, at offset {commit.marker_offset}, ends no records. That is rare for this id, and no "
        "later commit has the same producer epoch. Before transaction version 2, a delayed copy of an earlier EndTxn "
        "request commits the transaction that is open when it arrives (KAFKA-17754). The broker then refuses the "
        "remaining writes, and the client gets an error. The logs look the same if the application added the "
        "partition without writing to it.",
        advice=Advice(
            Step("Look in the application's log for the transaction of that time."),
            Case(f"If it committed without writing to {name}, there is nothing to repair."),
            Case(
                "If it got an error, a part of the transaction took effect nevertheless. Complete it, or correct what "
                "consumers did with its records. If the application sent the whole transaction again, these records "
                "are duplicates. If they include offsets, the group may have skipped their input."
            ),
            Step.for_release(advise_against_late_end, Role.NOTE),
        ),
        refuted_by=f"the application's log, if it shows a successful commit that wrote nothing to {name}",
        places=[
            Place(TXN_TOPIC, commit.coordinator_partition, commit.prepare_offset, "decision"),
            first.cite(first.marker_offset, "marker that committed records"),
            Place(
                commit.topic, commit.partition, commit.marker_offset, "marker that ended nothing"
            ),
        ],
        ranges=[span for txn in records for span in txn.name_records(Effect.ABORTED)],
        topic=first.topic,
        partition=first.partition,
        producer_id=commit.producer_id,
        producer_epoch=commit.producer_epoch,
        transactional_id=commit.transactional_id,
        first_offset=commit.prepare_offset,
        first_timestamp_ms=commit.prepare_ms,
        last_timestamp_ms=commit.prepare_ms,
    )
