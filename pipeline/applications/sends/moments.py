"""Turns the times at which the topics of a producer began, were cut and were copied into times of its sends.

    created or first record      first kept record + max_delay           copy - max_delay
    | may be of a former topic   | may have been removed   | decided     | pending
                      begun_ms                    clear_ms          due_ms

All results are in the clock of the source. If its times have no zone, each bound moves to its safe side.
"""

from __future__ import annotations

from typing import NamedTuple

from pipeline.applications.delivery.due.logs import Log, PipelineLogs
from pipeline.applications.delivery.due.timeline import choose_moments
from pipeline.applications.delivery.earlier import EarlierRun
from pipeline.applications.sends.files import MAX_ZONE_AHEAD_MS, MAX_ZONE_BEHIND_MS
from pipeline.applications.sends.matching import SendMatch
from pipeline.replay.log_coverage import ALWAYS, NEVER


class SendMoments(NamedTuple):
    """The bounds for the time of a send.

    Attributes:
        before_topic_ms: An older send is not expected in the topics.
        begun_ms: From this time on, a send was certainly meant for the present topics.
        clear_ms: Retention and compaction have left the record of each later send.
        due_ms: The copy certainly has the record of each send up to this time.
        probably_due_ms: It has those up to this time, unless some logs were copied early.
        latest_ms: A later send is newer than the copy, whatever its offset.
        is_table_due: The whole source was written before `due_ms`.
    """

    before_topic_ms: int
    begun_ms: int
    clear_ms: int
    due_ms: int
    probably_due_ms: int
    latest_ms: int
    is_table_due: bool


def find_moments(match: SendMatch, all_logs: PipelineLogs, earlier: EarlierRun) -> SendMoments:
    """Asks Spark for the times of the first records only if a send is missing, or a log is cut."""
    entry = match.entry
    assert entry.sent
    logs = match.records.logs
    skew_ms = all_logs.facts.config.clock_skew_ms
    ahead_ms, behind_ms = (
        (0, 0) if match.source.has_time_zone else (MAX_ZONE_AHEAD_MS, MAX_ZONE_BEHIND_MS)
    )
    needs_starts = match.count("missing") or any(log.start for log in logs)
    first_ms = _date_first_records(match, all_logs) if needs_starts else {}
    cut_ms = max(
        (
            earlier.date_cut(log, all_logs.copied_ms, first_ms.get(log.replica_id))
            for log in logs
            if log.start
        ),
        default=NEVER,
    )
    moments = choose_moments(
        copied_ms=all_logs.copied_ms,
        reached_ms=min(log.reached_ms for log in logs),
        open_since_ms=ALWAYS,  # Its aborted and open records are read too.
        cut_ms=cut_ms,
        delay_ms=entry.max_delay,
        skew_ms=skew_ms,
        is_exact=False,
    )
    begun_ms = max(log.created_ms for log in logs)
    if entry.starts != "earliest" and needs_starts:
        begun_ms = max(
            _date_topic(topic, logs, all_logs, first_ms) for topic in entry.output_topics
        )
    first_arrived_ms = min(match.list_times("first_arrived_ms"), default=ALWAYS)
    newest_ms = max(log.last_timestamp_ms or 0 for log in all_logs.facts.replicas)
    return SendMoments(
        before_topic_ms=min(begun_ms - entry.max_delay - behind_ms, first_arrived_ms),
        begun_ms=min(begun_ms + ahead_ms, first_arrived_ms),
        clear_ms=NEVER if cut_ms == NEVER else moments.cut_ms + ahead_ms,
        due_ms=moments.proven_ms - behind_ms,
        probably_due_ms=moments.due_ms - behind_ms,
        latest_ms=max(newest_ms, all_logs.copied_ms) + entry.max_delay + skew_ms + ahead_ms,
        is_table_due=(entry.sent.before or match.source.written_ms or ALWAYS) <= moments.proven_ms,
    )


def _date_first_records(match: SendMatch, all_logs: PipelineLogs) -> dict[int, int]:
    """Returns by replica id when the first kept record of each log was sent.

    A record's timestamp may be the time of its event, long before it was sent. The first send that has arrived in the
    log shows by how much.
    """
    logs = match.records.logs
    first_writes = all_logs.find_first_writes(logs)
    times = {replica_id: first.time_ms for replica_id, first in first_writes.items()}
    arrivals = {
        logs[total.log]._replace(start=total.first_offset): total.first_offset_ms
        for total in match.totals
        if total.log is not None and total.first_offset is not None and total.first_offset_ms
        if total.first_offset >= logs[total.log].start
    }
    stamps = all_logs.find_first_writes(arrivals)
    for log, sent_ms in arrivals.items():
        if (stamp := stamps.get(log.replica_id)) and not stamp.is_broker_time:
            times[log.replica_id] += max(sent_ms - stamp.time_ms, 0)
    return times


def _date_topic(
    topic: str, logs: list[Log], all_logs: PipelineLogs, first_ms: dict[int, int]
) -> int:
    """Returns a time at which a topic existed. Without the metadata log, only its first record shows that."""
    for history in all_logs.facts.plan.histories.values():
        created = history.live_topics.get(topic)
        if (
            created
            and not created.is_snapshot
            and created.topic_id in {log.topic_id for log in logs}
        ):
            return created.timestamp_ms
    times = (first_ms.get(log.replica_id, all_logs.copied_ms) for log in logs if log.topic == topic)
    return min(times)
