"""Says for which records of a fetched copy the run knows what the brokers serve now."""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.served_aborts.comparison import Link, find_mismatches, list_logs_with_responses
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.limits import Limit
from pipeline.model.query import Query
from pipeline.silver.facts import Facts
from pipeline.silver.totals import PARTITION_TOTALS
from schemas.gold import Effect


class _Responses(NamedTuple):
    """The offsets that enclose all responses of one kind.

    Attributes:
        is_new: They are from the last fetch.
        txn_offset: The replica's first transactional batch among those that this run has read.
    """

    replica_id: int
    broker_id: int
    has_list: bool
    is_new: bool
    first_offset: int
    last_offset: int
    txn_offset: int | None


_RESPONSES = Query(
    _Responses,
    """SELECT * FROM (
        SELECT replica_id, broker_id, entry_kind = 'abort_list' AS has_list, timestamp_ms >= started_ms AS is_new,
            min(first_offset) AS first_offset, max(last_offset) AS last_offset
        FROM {sidecar} JOIN {logs} USING (replica_id)
        WHERE :logs AND entry_kind IN ('abort_list', 'no_abort_list') GROUP BY ALL
    ) LEFT JOIN (
        SELECT replica_id, min(base_offset) AS txn_offset FROM {batch} WHERE :logs AND is_transactional GROUP BY ALL
    ) USING (replica_id)""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint, started_ms bigint"},
)


class _Remains(NamedTuple):
    """What a replica still has of a transaction."""

    replica_id: int
    marker_offset: int
    record_count: int
    has_marker: bool


_REMAINS = Query(
    _Remains,
    """SELECT /*+ BROADCAST(txn) */ replica_id, marker_offset, sum(if(is_control, 0, records_count)) AS record_count,
        any(base_offset = marker_offset AND control_type IS NOT NULL) AS has_marker
    FROM {batch} JOIN {txns} AS txn USING (replica_id, producer_id)
    WHERE :txns AND is_transactional AND base_offset BETWEEN txn_offset AND marker_offset GROUP BY ALL""",
    needs=("txns",),
    inputs={
        "txns": "replica_id bigint, producer_id bigint, txn_offset bigint, marker_offset bigint"
    },
)


def _read_responses(facts: Facts) -> dict[int, list[_Responses]]:
    logs = [
        (log.replica_id, manifest.started_ms)
        for log in list_logs_with_responses(facts)
        if (manifest := facts.plan.log_dir_by_path[log.log_dir].manifest)
    ]
    return group_rows(facts.select(_RESPONSES, logs=logs), attrgetter("replica_id"))


def _lacks_first_responses(responses: Sequence[_Responses]) -> bool:
    """Whether a release that stored no responses has begun the copy."""
    return all(
        row.txn_offset is not None and row.txn_offset < row.first_offset for row in responses
    )


def count_unchecked(facts: Facts) -> dict[Limit, int]:
    """Counts the fetched partitions with transactions that were not compared with a list, or not with a new one."""
    responses = _read_responses(facts)
    by_replica = group_rows(facts.segments, attrgetter("replica_id"))
    still_open = {row.replica_id for row in facts.select(PARTITION_TOTALS) if row.lso is not None}
    undecided = {row.replica_id for row, link in find_mismatches(facts) if link is Link.UNKNOWN}
    not_compared = set()
    not_asked_again = set()
    for log in facts.replicas:
        if facts.get_fetched_log(log) is None:
            continue
        own = responses.get(log.replica_id, [])
        segments = by_replica[log.replica_id]
        marker_count = sum(segment.marker_count for segment in segments)
        earlier_count = sum(segment.earlier_marker_count or 0 for segment in segments)
        if (
            log.replica_id in still_open
            or log.replica_id in undecided
            or not all(row.has_list for row in own)
            or (marker_count > earlier_count and _lacks_first_responses(own))
        ):
            not_compared.add(log.key)
        if earlier_count or not all(row.is_new for row in own):
            not_asked_again.add(log.key)
    return {
        Limit.SERVED_ABORTS: len(not_compared),
        Limit.EARLIER_SERVED_ABORTS: len(not_asked_again),
    }


def list_serving_brokers(finding: Finding) -> set[int]:
    """Returns the brokers whose responses a finding of `visibility` rests on. A finding about files has none."""
    return set(map(int, finding.instance_names))


def find_repaired(facts: Facts, findings: Sequence[Finding]) -> set[str]:
    """Returns the ids of those findings whose brokers were asked again, and now serve the transaction correctly."""
    responses = _read_responses(facts)
    fetched = [log for log in facts.replicas if log.replica_id in responses]
    replicas = group_rows(fetched, attrgetter("topic", "partition"))
    wrong = {(row.replica_id, row.marker_offset) for row, _ in find_mismatches(facts)}
    txns = {
        (log.replica_id, finding.producer_id, finding.first_offset, finding.last_offset)
        for finding in findings
        for log in replicas[finding.topic, finding.partition]
    }
    remains = {
        (row.replica_id, row.marker_offset): row
        for row in facts.select(_REMAINS, txns=sorted(txns))
    }
    repaired = set()
    for finding in findings:
        faulty = list_serving_brokers(finding)
        correct: set[int] = set()
        for log in replicas[finding.topic, finding.partition]:
            key = log.replica_id, finding.last_offset or 0
            if notes := facts.get_fetched_log(log):
                faulty &= set(notes.replicas)
            if key not in wrong and not _is_permanent(facts, log, finding, remains.get(key)):
                correct |= _list_asked_brokers(facts, log, finding, responses[log.replica_id])
        if correct and faulty <= correct:
            repaired.add(finding.finding_id)
    return repaired


def _is_permanent(
    facts: Facts, log: ReplicaFacts, finding: Finding, remains: _Remains | None
) -> bool:
    """Whether the cleaner may have followed the wrong index, after which log and list agree.

    It then removes the hidden records, or keeps the aborted ones and removes their marker.
    """
    record_count = remains.record_count if remains else 0
    if any(span.effect is Effect.ABORTED for span in finding.ranges):
        return bool(remains and record_count and not remains.has_marker)
    copied = facts.copied_logs[log.replica_id]
    is_cleaned = max(finding.first_offset or 0, copied.copied_from) < copied.complete_from
    return is_cleaned and record_count < (finding.record_count or 0)


def _list_asked_brokers(
    facts: Facts, log: ReplicaFacts, finding: Finding, responses: Sequence[_Responses]
) -> set[int]:
    """Returns the broker from which the last fetch has read all offsets of a finding with their lists, if any."""
    copied = facts.copied_logs[log.replica_id]
    first = max(finding.first_offset or 0, copied.deleted_below)
    last = finding.last_offset or 0
    start = max(copied.first_base_offset, facts.get_night_log(log.replica_id).start_offset)
    is_read = copied.is_intact and start <= first and last < copied.end_offset
    is_damaged = any(row.replica_id == log.replica_id for row in facts.unreadable)
    if not is_read or is_damaged or _lacks_first_responses(responses):
        return set()
    overlapping = [
        row for row in responses if row.first_offset <= last and first <= row.last_offset
    ]
    # If the cleaner has removed the whole transaction, no stored response may reach its offsets.
    only, *others = overlapping or responses
    return {only.broker_id} if only.is_new and only.has_list and not others else set()
