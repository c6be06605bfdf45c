"""Turns the times at which the topics of a producer began, were cut and were copied into times of its sends.

    created or first record      first kept record + max_delay           copy - max_delay
    | may be of a former topic   | may have been removed   | decided     | pending
                      begun_ms                    clear_ms          due_ms

All results are in the clock of the source. If its times have no zone, each bound moves to its safe side.
"""

from collections.abc import Collection, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple

from pipeline.applications.by_id.account import accounting
from pipeline.applications.by_id.account.accounting import RemovedOffsets
from pipeline.applications.by_id.match.due.timeline import choose_moments
from pipeline.applications.by_id.match.sends.matching import SendMatch
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.sends.files import MAX_ZONE_AHEAD_MS, MAX_ZONE_BEHIND_MS
from pipeline.applications.by_id.read.topics.hole_times import DatedHoles, date_holes
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.replay.log_coverage import ALWAYS, NEVER


class SendMoments(NamedTuple):
    """The bounds for the time of a send.

    Attributes:
        before_topic_ms: An older send precedes the creation of a topic.
        begun_ms: From this time on, a send was certainly meant for the present topics.
        clear_ms: Retention and compaction have left the record of each later send.
        removed: The removed offsets that can have held a send which no earlier run has decided.
        seen_ms: The earlier run has decided each send up to this time, or has stored it as missing.
        due_ms: The copy certainly has the record of each send up to this time.
        probably_due_ms: It has those up to this time, unless some logs were copied early.
        latest_ms: A later send is newer than the copy, whatever its offset.
        is_table_due: The whole source was written before `due_ms`.
        has_wrong_times: A send that is later than `latest_ms` has arrived.
        misdated_until_ms: The latest time of such a send, in this or an earlier run. Its record can be at any removed
            offset, although the brokers' clocks say that all of these are older.
    """

    before_topic_ms: int
    begun_ms: int
    clear_ms: int
    removed: Sequence[RemovedOffsets]
    seen_ms: int
    due_ms: int
    probably_due_ms: int
    latest_ms: int
    is_table_due: bool
    has_wrong_times: bool
    misdated_until_ms: int | None


def find_moments(match: SendMatch, all_logs: PipelineLogs, earlier: EarlierRun) -> SendMoments:
    """Asks Spark for the times of the first records only if a send is missing, or a log is cut."""
    entry = match.entry
    assert entry.sent
    logs = match.records.logs
    skew_ms = all_logs.facts.config.clock_skew_ms
    ahead_ms, behind_ms = (
        (0, 0) if match.source.has_time_zone else (MAX_ZONE_AHEAD_MS, MAX_ZONE_BEHIND_MS)
    )
    margin_ms = entry.max_delay + skew_ms + ahead_ms
    moments = choose_moments(
        copied_ms=all_logs.copied_ms,
        reached_ms=min(log.reached_ms for log in logs),
        open_since_ms=ALWAYS,  # Its aborted and open records are read too.
        cut_ms=NEVER,
        delay_ms=entry.max_delay,
        skew_ms=skew_ms,
        is_exact=False,
    )
    newest_ms = max(log.last_timestamp_ms or 0 for log in all_logs.facts.replicas)
    latest_ms = max(newest_ms, all_logs.copied_ms) + margin_ms
    last_arrived_ms = max(match.list_times("last_arrived_ms"), default=NEVER)
    has_wrong_times = last_arrived_ms > latest_ms
    misdated_ms = [
        row.misdated_until_ms for row in earlier.all_inputs.values() if row.misdated_until_ms
    ]
    if has_wrong_times:
        misdated_ms.append(last_arrived_ms)
    removed = [
        own._replace(
            until_ms=ALWAYS if has_wrong_times else max([own.until_ms + margin_ms, *misdated_ms])
        )
        for own in accounting.list_removed(
            logs,
            match.records.holes,
            earlier,
            copied_ms=all_logs.copied_ms,
            date_first_records=partial(_date_first_records, match, all_logs),
            date_holes=partial(_date_holes, match, all_logs),
        )
    ]
    created_ms = begun_ms = max(log.created_ms for log in logs)
    if entry.starts != "earliest" and (match.count("missing") or removed):
        created_ms, begun_ms = _date_topics(match, all_logs, earlier)
    first_arrived_ms = min(match.list_times("first_arrived_ms"), default=ALWAYS)
    seen_ms = NEVER
    if earlier.undecided_output_count is not None:
        (row,) = earlier.all_inputs.values()
        seen_ms = min(row.source_end_ms or NEVER, earlier.copied_ms + margin_ms)
    return SendMoments(
        before_topic_ms=min(created_ms - entry.max_delay - behind_ms, first_arrived_ms),
        begun_ms=min(begun_ms + ahead_ms, first_arrived_ms),
        clear_ms=max((own.until_ms for own in removed), default=NEVER),
        removed=accounting.leave_out_decided(removed, earlier.undecided_output_count),
        seen_ms=seen_ms,
        due_ms=moments.proven_ms - behind_ms,
        probably_due_ms=moments.due_ms - behind_ms,
        latest_ms=latest_ms,
        is_table_due=(entry.sent.before or match.source.written_ms or ALWAYS) <= moments.proven_ms,
        has_wrong_times=has_wrong_times,
        misdated_until_ms=max(misdated_ms, default=None),
    )


def _date_first_records(
    match: SendMatch, all_logs: PipelineLogs, logs: Sequence[Log]
) -> dict[int, int]:
    """Returns by replica id when the record at the start of each log was sent, where that is known."""
    firsts = all_logs.find_first_writes(logs).values()
    writes = [own for own in firsts if own.is_reliable(match.entry.max_delay)]
    lags = _measure_lags(
        match, all_logs, {own.replica_id for own in writes if not own.is_broker_time}
    )
    return {own.replica_id: own.time_ms + lags.get(own.replica_id, 0) for own in writes}


def _date_holes(
    match: SendMatch, all_logs: PipelineLogs, logs: Sequence[Log]
) -> dict[int, list[DatedHoles]]:
    """Does the same for the holes. Without a missing send, their times do not matter."""
    if not match.count("missing"):
        return {}
    sent_ms = min(max(match.list_times("last_arrived_ms"), default=ALWAYS), all_logs.copied_ms)
    dated = date_holes(all_logs, logs, written_ms=sent_ms, delay_ms=match.entry.max_delay)
    by_client = {own.replica_id for own in chain(*dated.values()) if not own.is_broker_time}
    lags = _measure_lags(match, all_logs, by_client)
    return {
        replica_id: [
            own if own.is_broker_time else own._replace(until_ms=own.until_ms + lags[replica_id])
            for own in holes
            if own.is_broker_time or replica_id in lags
        ]
        for replica_id, holes in dated.items()
    }


def _measure_lags(
    match: SendMatch, all_logs: PipelineLogs, replica_ids: Collection[int]
) -> dict[int, int]:
    """A record's timestamp may be the time of its event, long before it was sent.

    The first send that has arrived in a log shows by how much.
    """
    arrivals = {
        log._replace(start=total.first_offset): total.first_offset_ms
        for total in match.totals.ids
        if total.log is not None and total.first_offset is not None and total.first_offset_ms
        if (log := match.records.logs[total.log]).replica_id in replica_ids
    }
    stamps = all_logs.find_first_writes(arrivals)
    return {
        log.replica_id: max(sent_ms - stamp.time_ms, 0)
        for log, sent_ms in arrivals.items()
        if (stamp := stamps.get(log.replica_id))
    }


def _date_topics(match: SendMatch, all_logs: PipelineLogs, earlier: EarlierRun) -> tuple[int, int]:
    """Returns when the newest of the topics was created, if that is known, and a time at which all of them existed.

    Without the metadata log, only an earlier run and the first records show that a topic existed.
    """
    logs = match.records.logs
    created = {topic: _date_creation(topic, logs, all_logs) for topic in match.entry.output_topics}
    undated = [
        log._replace(start=log.readable_start) for log in logs if created[log.topic] == NEVER
    ]
    first_ms = _date_first_records(match, all_logs, undated)
    known_ms = [row.decided_end_ms or ALWAYS for row in earlier.all_inputs.values()]
    existed: dict[str, int] = {}
    for log in undated:
        times = [existed.get(log.topic, all_logs.copied_ms), first_ms.get(log.replica_id, ALWAYS)]
        if log.key in earlier.outputs:
            times += [earlier.copied_ms, *known_ms]
        existed[log.topic] = min(times)
    return max(created.values()), max((created | existed).values())


def _date_creation(topic: str, logs: Sequence[Log], all_logs: PipelineLogs) -> int:
    """Returns `NEVER` unless the metadata log has the record that created the topic."""
    for history in all_logs.facts.plan.histories.values():
        created = history.live_topics.get(topic)
        if (
            created
            and not created.is_snapshot
            and created.topic_id in {log.topic_id for log in logs}
        ):
            return created.timestamp_ms
    return NEVER
