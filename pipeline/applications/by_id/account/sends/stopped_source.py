"""Notices that the source of a producer has stopped while its topics went on, as when the export of an outbox fails.

Then no row is missing, but nothing checks the newer sends either.
"""

from typing import NamedTuple

from pipeline.applications.by_id.match.sends.matching import SendMatch
from pipeline.applications.by_id.read.sends.files import MAX_ZONE_BEHIND_MS
from pipeline.applications.by_id.read.topics.logs import PipelineLogs
from pipeline.model.delivery import Delivery
from pipeline.silver.readable_records import Offsets


class SourceState(NamedTuple):
    """Columns of `silver.delivery`."""

    source_end_ms: int | None
    has_other_writers: bool
    after_source_count: int | None = None


def check_source(match: SendMatch, all_logs: PipelineLogs, earlier: Delivery | None) -> SourceState:
    """Starts no Spark job unless the topics have records that are much newer than the last row."""
    entry = match.entry
    assert entry.sent
    end_ms = max(match.list_times("last_ms"), default=None)
    state = SourceState(end_ms, has_other_writers=False)
    if earlier:
        state = SourceState(end_ms or earlier.source_end_ms, bool(earlier.has_other_writers))
    is_shared = state.has_other_writers or any(
        other != entry and not set(other.output_names).isdisjoint(entry.output_names)
        for other in all_logs.facts.config.applications
    )
    if end_ms is None or is_shared or entry.sent.before or not match.count("other_records"):
        return state
    limit_ms = end_ms + _find_usual_lag(end_ms, earlier) + entry.pause_limit_ms
    limit_ms += all_logs.facts.config.clock_skew_ms
    limit_ms += 0 if match.source.has_time_zone else MAX_ZONE_BEHIND_MS
    logs = match.records.logs
    if all(all_logs.get_last_timestamp_ms(log) <= limit_ms for log in logs):
        return state
    arrivals = {
        logs[total.log].key: Offsets(
            logs[total.log].replica_id, total.first_offset, total.last_offset + 1
        )
        for total in match.totals.ids
        if total.log is not None
        and total.first_offset is not None
        and total.last_offset is not None
    }
    later = all_logs.find_offsets_after(logs, limit_ms)
    ends = {key: offsets.end_offset for key, offsets in arrivals.items()}
    newer = [
        Offsets(log.replica_id, max(later[log.key], ends.get(log.key, 0)), log.stable_end)
        for log in logs
        if log.key in later
    ]
    counts = all_logs.count_readable([*arrivals.values(), *newer])
    if sum(counts[offsets].record_count for offsets in arrivals.values()) > match.count(
        "own_records"
    ):
        return state._replace(has_other_writers=True)
    after_count = sum(counts[offsets].record_count for offsets in newer)
    return state._replace(after_source_count=min(after_count, match.count("other_records")) or None)


def _find_usual_lag(end_ms: int, earlier: Delivery | None) -> int:
    """A source may be saved some hours before each copy. The earlier run shows by how much."""
    if earlier is None or earlier.source_end_ms is None:
        return 0
    lag_ms = max(earlier.copied_ms - earlier.source_end_ms, 0)
    if end_ms > earlier.source_end_ms:
        return 2 * lag_ms  # It works, and the time of an export varies.
    return 0 if earlier.after_source_count else lag_ms
