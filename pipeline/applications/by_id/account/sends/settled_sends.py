"""Lets an incremental audit leave out the records of the sends that an earlier night has found right.

    time of the sends      settled_start_ms                 decided_end_ms
                           | settled: each was right        | compared tonight
    records that are read                               |   from the first that was not due

No run stores an id. So a night reads all rows of the source, and relies on the earlier one only if it still has as many
settled rows. If the new records show anything unusual, such as a missing send or another record of a settled one,
`producers.py` compares the whole topics before anything is reported.

Tests: `tests/applications/by_id/sends/test_settled_sends.py`.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.sends.matching import SendMatch
from pipeline.applications.by_id.match.sends.sieve import are_sent_within
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.parcels import Batches, unpack_by_reader
from pipeline.applications.by_id.read.sends.file_values import ACKNOWLEDGED
from pipeline.applications.by_id.read.sends.files import MAX_ZONE_AHEAD_MS
from pipeline.applications.by_id.read.sends.sources import SourceFacts
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.model.delivery import Delivery
from pipeline.model.keys import Partition
from pipeline.replay.log_coverage import NEVER
from pipeline.settings.applications import DeclaredApplication

_UNUSUAL = ("reopened", "repeated", "failed_but_readable", "lacking_copies", "shared")


class RowCounts(NamedTuple):
    """The rows of a source that are of some times."""

    row_count: int = 0
    acknowledged_count: int = 0


class Settled(NamedTuple):
    times: range
    counts: RowCounts


def can_settle(entry: DeclaredApplication, all_logs: PipelineLogs, logs: Sequence[Log]) -> bool:
    """A source may change a field of `same` at any time. And only a read shows what the cleaner has removed."""
    assert entry.sent
    has_times = "time" in entry.sent.columns
    are_plain = all(all_logs.is_whole(log) and not log.may_be_compacted for log in logs)
    return all_logs.facts.config.incremental and has_times and not entry.same and are_plain


def find_settled(
    entry: DeclaredApplication, all_logs: PipelineLogs, logs: Sequence[Log], earlier: EarlierRun
) -> Settled | None:
    """Returns what the earlier run has stored, if the logs are still those that it saw."""
    facts = all_logs.facts
    row = next(iter(earlier.all_inputs.values()), None)
    if row is None or row.settled_start_ms is None or row.decided_end_ms is None:
        return None
    if facts.config.read_all or earlier.may_have_losses or not earlier.has_declaration(entry):
        return None
    are_continued = all(
        log.key in earlier.outputs and facts.get_night_log(log.replica_id).reason is None
        for log in logs
    )
    if not (are_continued and can_settle(entry, all_logs, logs)):
        return None
    counts = RowCounts(row.settled_row_count or 0, row.settled_acknowledged_count or 0)
    return Settled(range(row.settled_start_ms, row.decided_end_ms), counts)


def find_starts(
    entry: DeclaredApplication,
    source: SourceFacts,
    all_logs: PipelineLogs,
    logs: Sequence[Log],
    earlier: EarlierRun,
    *,
    settled_end_ms: int,
) -> dict[Partition, int]:
    """Returns offsets from which the logs have the records of all later sends, unless their timestamps are wrong."""
    due_offsets = {log.key: earlier.outputs[log.key].due_offset for log in logs}
    if earlier.source_end_ms < settled_end_ms:
        return due_offsets  # That run has had no later send.
    margin_ms = entry.max_delay + all_logs.facts.config.clock_skew_ms
    margin_ms += 0 if source.has_time_zone else MAX_ZONE_AHEAD_MS
    later = all_logs.find_offsets_after(logs, settled_end_ms - margin_ms)
    return {key: min(offset, later.get(key, offset)) for key, offset in due_offsets.items()}


def is_unusual(match: SendMatch) -> bool:
    """Whether the join itself shows that the older records are needed."""
    return bool(match.settled_times) and any(map(match.count, _UNUSUAL))


def choose_settled_times(match: SendMatch, row: Delivery) -> range:
    """Takes a producer without a new fault, and returns the times that the next night need not read."""
    if match.count("other_records"):
        return range(0)  # A later send may have the id of such a record, and is then repeated.
    start_ms = min(match.list_times("first_arrived_ms"), default=NEVER)
    if earlier_times := match.settled_times:
        start_ms = earlier_times.start
    if row.decided_start_ms is None or row.decided_end_ms is None:
        return range(0)
    # Among older sends, some are only excused. They have to be counted as unchecked again.
    is_decided = start_ms != NEVER and row.decided_start_ms <= start_ms
    return range(start_ms, row.decided_end_ms) if is_decided else range(0)


def count_rows(parcels: DataFrame, times: Mapping[int, range]) -> dict[int, RowCounts]:
    """Takes `PackedSends.parcels`, and times by the numbers of the producers. Counts all in one query."""
    if not times:
        return {}
    totals = (
        parcels.where(F.col("reader").isin(*times))
        .mapInArrow(partial(_count_rows, times), "reader bigint, rows bigint, acknowledged bigint")
        .groupBy("reader")
        .sum("rows", "acknowledged")
    )
    counts = {reader: RowCounts(*own) for reader, *own in totals.collect()}
    return {reader: counts.get(reader, RowCounts()) for reader in times}


def _count_rows(times: Mapping[int, range], batches: Batches) -> Batches:
    for reader, parcels in unpack_by_reader(batches):
        row_count = acknowledged_count = 0
        for sends in parcels:
            is_wanted = pc.and_(sends["is_of_output"], are_sent_within(sends, times[reader]))
            outcomes = sends["outcome"].filter(is_wanted)
            row_count += len(outcomes)
            acknowledged_count += pc.equal(outcomes, ACKNOWLEDGED).true_count
        counts = {"reader": [reader], "rows": [row_count], "acknowledged": [acknowledged_count]}
        yield pa.record_batch(counts)
