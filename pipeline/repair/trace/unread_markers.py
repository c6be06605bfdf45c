"""Takes back the outcome of a found record if its marker may be in a damaged or missing part of the log."""

from __future__ import annotations

from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.partitions import is_partly_read
from pipeline.answers.logs.record_replicas import find_batch
from pipeline.answers.logs.records import find_partition_txn, has_gap_before_marker
from pipeline.answers.producers.transactions import may_have_unread_marker
from pipeline.repair.trace.logs import FoundRecord, SearchedLog
from pipeline.replay.next_marker import OPEN, UNKNOWN
from pipeline.report.words import Row


def doubt_outcomes(copy: CopyTables, log: SearchedLog) -> SearchedLog:
    """The search takes the next marker that it can read. Only the run knows whether compaction explains a gap."""
    replica = copy.partitions[log.topic, log.partition]
    if not log.records or not is_partly_read(copy, replica):
        return log
    records = [
        record._replace(outcome=UNKNOWN) if _may_lack_marker(copy, replica, record) else record
        for record in log.records
    ]
    return log._replace(records=records)


def _may_lack_marker(copy: CopyTables, replica: Row, record: FoundRecord) -> bool:
    batch = find_batch(copy, replica, record.offset) if record.is_transactional else None
    txn = batch and find_partition_txn(copy, batch)
    if not batch or not txn:
        return False
    is_end_unread = record.outcome == OPEN and may_have_unread_marker(copy, txn)
    return is_end_unread or has_gap_before_marker(copy, replica, batch, txn)
