"""Makes a DataFrame of the records in the ranges of a finding. One task reads each partition, in order.

Whether a record was aborted is taken from the markers in the log, because the rows of earlier nights may have expired.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema

from pipeline.bronze.ingest.shares import pack_shares, unpack_shares
from pipeline.model.affected_range import AffectedRange
from pipeline.model.errors import AuditError
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.repair.reader import LogPiece, LogReader
from pipeline.repair.sources import AuditedLog, OpenedLog, open_readers
from pipeline.replay.leader_epochs import EpochSpan, find_divergence
from pipeline.replay.next_marker import OPEN, UNKNOWN
from pipeline.report.range_text import format_place
from pipeline.run.nights.earlier_logs import read_stored_logs
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from pipeline.wire.batch import Batch
from pipeline.wire.record import decode_record_headers, decode_records
from schemas import silver

_LATEST_MS = 253_370_764_800_000
"""The year 9999. A later timestamp has another unit, and Python could not hold it."""
_SCHEMA = pa.schema(
    {
        "topic": pa.string(),
        "partition": pa.int32(),
        "offset": pa.int64(),
        "timestamp": pa.int64(),
        "key": pa.binary(),
        "value": pa.binary(),
        "headers": pa.list_(pa.struct({"key": pa.string(), "value": pa.binary()})),
        "effect": pa.string(),
        "is_exact": pa.bool_(),
    }
)
_SEEK_OFFSETS = 100_000
"""Between ranges that are further apart, the reader seeks instead of reading on."""
_PIECE_BYTES = 1 << 20


class LogShare(NamedTuple):
    """A finding with its sorted ranges of one partition, and the leader epochs that the run saw there."""

    finding: Finding
    log: OpenedLog
    epochs: Sequence[EpochSpan] = ()


def plan_shares(
    tables: RunTables, finding: Finding, source: Config, cluster_id: str
) -> list[LogShare]:
    """Finds the partitions of a finding's ranges in the inputs or the cluster of `source`."""
    columns = (*AuditedLog._fields, "read_until_ms")
    rows = tables.read(silver.REPLICA, columns, {"is_replayed": [True]}).to_pylist()
    rows.sort(key=lambda row: row["read_until_ms"] or 0)
    replayed = (AuditedLog._make(map(row.get, AuditedLog._fields)) for row in rows)
    newest = {(log.topic, log.partition): log for log in replayed}
    ranges = group_rows(finding.ranges, attrgetter("topic", "partition"))
    logs = [newest.get(key) or AuditedLog(*key) for key in ranges]
    readers = open_readers(source, cluster_id, logs)
    epochs = {
        log.replica.key: log.outline.epochs
        for peers in read_stored_logs(tables.output, tables.run_id).values()
        for log in peers
        if log.replica.is_replayed
    }
    return [
        LogShare(
            replace(finding, ranges=of_log),
            reader,
            epochs.get(PartitionKey(log.copy, log.topic, log.partition), ()),
        )
        for log, of_log, reader in zip(logs, ranges.values(), readers, strict=True)
    ]


def to_record_frame(spark: SparkSession, shares: Sequence[LogShare]) -> DataFrame:
    """Each action on the result reads the logs again."""
    records = pack_shares(spark, shares).mapInArrow(_read_shares, from_arrow_schema(_SCHEMA))
    timestamp = F.when(F.col("timestamp").between(0, _LATEST_MS), F.timestamp_millis("timestamp"))
    return records.withColumn("timestamp", timestamp)


def _read_shares(packed: Any) -> Iterator[pa.RecordBatch]:
    for share in unpack_shares(packed):
        yield from read_share(share)


def read_share(share: LogShare) -> Iterator[pa.RecordBatch]:
    """Raises `AuditError` before the first record if the log lacks a part of a readable range, or has other records."""
    for of_effect in group_rows(share.finding.ranges, attrgetter("effect")).values():
        stretches = _group_nearby(of_effect)
        aborted = {offset for ranges in stretches for offset in _survey(share, ranges)}
        for ranges in stretches:
            yield from _decode(share, ranges, aborted)


def _group_nearby(ranges: Sequence[AffectedRange]) -> list[list[AffectedRange]]:
    stretches: list[list[AffectedRange]] = []
    for span in ranges:
        if not stretches or span.first_offset - stretches[-1][-1].last_offset > _SEEK_OFFSETS:
            stretches.append([])
        stretches[-1].append(span)
    return stretches


def _walk(
    reader: LogReader, ranges: Sequence[AffectedRange]
) -> Iterator[tuple[LogPiece, dict[int, Sequence[AffectedRange]]]]:
    """Takes a reader at the first range. Each piece comes with the ranges of its new batches, by their index."""
    firsts, lasts = np.array([(span.first_offset, span.last_offset) for span in ranges]).T
    for piece in reader.read_pieces():
        lows = np.searchsorted(lasts, piece.chunk.arrays.base_offset)
        highs = np.searchsorted(firsts, piece.chunk.arrays.last_offset, side="right")
        indexes = np.flatnonzero(piece.is_new & (lows < highs)).tolist()
        yield piece, {index: ranges[lows[index] : highs[index]] for index in indexes}


def _get_batch(piece: LogPiece, index: int) -> Batch:
    return Batch._make(column[index].item() for column in piece.chunk.arrays)


def _survey(share: LogShare, ranges: Sequence[AffectedRange]) -> list[int]:
    """Checks that the log has the ranges. If that matters, it returns the base offsets of their aborted batches."""
    reader = LogReader(share.log, ranges[0].first_offset)
    present: Counter[AffectedRange] = Counter()
    for piece, ranges_by_batch in _walk(reader, ranges):
        for index, touched in ranges_by_batch.items():
            batch = _get_batch(piece, index)
            _check_epoch(share, batch, touched[0])
            if batch.is_control or batch.records_count > batch.last_offset - batch.base_offset:
                for span in touched:
                    (part,) = span.cut(batch.base_offset, batch.last_offset + 1)
                    present[span] += part.offset_count
        if share.finding.depends_on_outcome(ranges[0]):
            reader.follow(piece, np.isin(np.arange(len(piece.is_new)), list(ranges_by_batch)))
        if reader.end_offset > ranges[-1].last_offset and not reader.is_waiting:
            break
    for span in ranges:
        if span.is_readable and present[span] < span.offset_count:
            raise AuditError(
                f"the log lacks some of {format_place(span)}, which the audit has seen. Pass a copy that has "
                "them, or audit again to get the records that are left."
            )
    name = f"{ranges[0].topic}-{ranges[0].partition}"
    uncommitted = reader.list_uncommitted()
    for offset, outcome in uncommitted.items():
        if outcome == UNKNOWN:
            raise AuditError(explain_unknown_outcome(name, offset))
        if outcome == OPEN:
            raise AuditError(
                f"the transaction at offset {offset} of {name} has no marker, so its records may still be "
                "aborted. Try again when it has ended."
            )
    return list(uncommitted)


def explain_unknown_outcome(partition_name: str, offset: int) -> str:
    return (
        f"this log does not show whether the records at offset {offset} of {partition_name} were committed, because "
        "their marker may be missing or unreadable. Pass an earlier copy, or another replica."
    )


def _check_epoch(share: LogShare, batch: Batch, span: AffectedRange) -> None:
    own = EpochSpan(batch.partition_leader_epoch, batch.base_offset, batch.last_offset)
    if own.leader_epoch >= 0 and find_divergence(share.epochs, [own]) is not None:
        raise AuditError(
            f"this log has other records in {format_place(span)} than the audit has seen: another leader wrote "
            f"offset {batch.base_offset}. Pass the copy that was audited, or audit again to get the records that "
            "are left."
        )


def _decode(
    share: LogShare, ranges: Sequence[AffectedRange], aborted: set[int]
) -> Iterator[pa.RecordBatch]:
    rows: list[dict[str, Any]] = []
    size_bytes = 0
    reader = LogReader(share.log, ranges[0].first_offset)
    for piece, ranges_by_batch in _walk(reader, ranges):
        for index, touched in ranges_by_batch.items():
            batch = _get_batch(piece, index)
            for span in () if batch.is_control else touched:
                _check_epoch(share, batch, span)  # The log is read a second time.
                if share.finding.affects(span, batch.producer_id, batch.base_offset in aborted):
                    data = piece.chunk.batch_bytes(index)
                    rows += _to_rows(data, span)
                    size_bytes += len(data)
            if size_bytes > _PIECE_BYTES:
                yield pa.RecordBatch.from_pylist(rows, _SCHEMA)
                rows = []
                size_bytes = 0
        if reader.end_offset > ranges[-1].last_offset:
            break
    yield pa.RecordBatch.from_pylist(rows, _SCHEMA)


def _to_rows(batch: bytes, span: AffectedRange) -> Iterator[dict[str, Any]]:
    headers = decode_record_headers(batch)
    of_range = span.to_row()
    for offset, timestamp_ms, key, value in decode_records(batch):
        if span.first_offset <= offset <= span.last_offset:
            yield of_range | {
                "offset": offset,
                "timestamp": timestamp_ms,
                "key": key,
                "value": value,
                "headers": headers.get(offset, []),
            }
