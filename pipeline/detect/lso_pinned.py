"""`lso_pinned`: an open transaction that blocks read_committed consumers and compaction.

Promise: The last stable offset (LSO) of a partition moves forward as transactions end (KIP-98; Kafka:
`UnifiedLog.lastStableOffset`). read_committed consumers can read only up to the LSO.

Rule: The LSO stays at the first offset of a partition's oldest open transaction. The finding says how many records
and bytes wait behind the transaction, how long it has been open, and whether it blocks compaction.
* `pinned`: If that transaction hangs, this finding has the same severity as its `hanging_transaction` finding.
  Otherwise it is info.

Normal: Every transaction holds the LSO while it is open. So a copy of a running broker nearly always has some of these
findings.

Refuted by: The marker of the transaction, in a file that was copied later.
"""

# Tests: `tests/detect/test_open_transactions.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator, Mapping
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.detector import (
    Detector,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Need,
)
from pipeline.detect.common.rows import NO_MARKER, UNUSUAL_TXNS, PartitionTxnRow
from pipeline.detect.hangs.early_end import EarlyEnd, select_early_ends
from pipeline.detect.hangs.left_behind import select_left_behind
from pipeline.detect.hangs.open_transactions import (
    ENDS_WITH_MARKER,
    FOLLOW_HANG,
    HANGING,
    INSIDE_HANGING_TRANSACTION,
    Outlook,
    list_outlooks,
    rate_open_transaction,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, INFO, MAJOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.model.premises import Premise
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count, format_span, plural
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect

CODE = "lso_pinned"
PINNED = FindingClass(
    CODE,
    "pinned",
    (CRITICAL, MAJOR, INFO),
    PROVEN,
    "The oldest open transaction of a partition. If it hangs, this is as severe as its `hanging_transaction` "
    "finding.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
)
CLASSES = (PINNED,)
_UNTIL = (
    "Until the transaction ends, new records wait behind it, and a compacted topic keeps growing."
)
_WAIT = Advice(
    f"You do not need to act yet, because nothing shows that the transaction has passed its timeout. {_UNTIL}",
    Step(
        "Wait until its timeout (transaction.timeout.ms) has passed, and then audit a later copy."
    ),
)
END_IT = Advice(_UNTIL, FOLLOW_HANG)


class _Waiting(NamedTuple):
    """What one segment holds from the last stable offset on. In `__consumer_offsets` only commits count as records."""

    replica_id: int
    segment_id: int
    record_count: int | None
    base_offset: int | None
    position: int | None


_WAITING = Query(
    _Waiting,
    """
    SELECT replica_id, segment_id, sum(records) AS record_count,
        min(base_offset) AS base_offset, min(position) AS position
    FROM (
        -- Of a batch that reaches across the last stable offset, only the later part counts.
        SELECT /*+ BROADCAST(log) */ replica_id, segment_id, base_offset, position,
            CASE WHEN is_control OR is_offsets THEN 0
                WHEN records_count IS NOT NULL THEN least(records_count, last_offset - greatest(base_offset, lso) + 1)
            END AS records
        FROM {batch} JOIN {logs} AS log USING (replica_id) WHERE :logs AND last_offset >= lso
        UNION ALL
        SELECT /*+ BROADCAST(log) */ replica_id, segment_id, NULL, NULL, 1
        FROM {offset_commit} JOIN {logs} AS log USING (replica_id) WHERE :logs AND base_offset >= lso AND is_offsets
    )
    GROUP BY replica_id, segment_id""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint, lso bigint, is_offsets boolean"},
)


_WAITING_SINCE_EARLIER_NIGHTS = replace(_WAITING, span=Span.NIGHTS)


class Backlog(NamedTuple):
    """The records and the bytes from the last stable offset on. Bytes include markers.

    Unless `is_whole`, runs with some of these records have expired, and the count is too low.
    """

    record_count: int
    size_bytes: int | None
    is_whole: bool = True


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition, about its oldest open transaction."""
    open_txns = [
        txn for txn in facts.select(UNUSUAL_TXNS) if txn.is_open and txn.first_offset is not None
    ]
    by_replica = group_rows(
        sorted(open_txns, key=attrgetter("first_offset")), attrgetter("replica_id")
    )
    outlooks = list(list_outlooks(facts, [txns[0] for txns in by_replica.values()]))
    left_behind = select_left_behind(facts) if any(outlook.rescue for outlook in outlooks) else {}
    early_ends = select_early_ends(facts, open_txns)
    # DeleteRecords or retention may have passed the beginning of the transaction.
    stable_offsets = {
        replica_id: max(txns[0].open_offset, facts.copied_logs[replica_id].copied_from)
        for replica_id, txns in by_replica.items()
    }
    backlogs = measure_backlogs(facts, stable_offsets)
    omitted = facts.count_omitted(UNUSUAL_TXNS, NO_MARKER)
    for outlook in outlooks:
        txn = outlook.txn
        waiting = Advice(outlook.rescue or outlook.advise_deciding() or _WAIT)
        if outlook.rescue and (
            overtaken := left_behind.get((txn.copy, txn.transactional_id or ""))
        ):
            waiting = overtaken.advise()
        early_end = early_ends.get((txn.copy, txn.producer_id))
        if early_end and early_end.is_old(_find_open_until(facts, outlook)):
            waiting = Advice(_UNTIL, *early_end.list_steps())
        lso = stable_offsets[txn.replica_id]
        younger_count = len(by_replica[txn.replica_id]) - 1
        yield _describe_pin(
            facts,
            outlook,
            lso,
            backlogs[txn.replica_id],
            younger_count=younger_count + omitted[PartitionKey(txn.copy, txn.topic, txn.partition)],
            waiting=waiting,
            early_end=early_end,
        )


def measure_backlogs(facts: Facts, stable_offsets: Mapping[int, int]) -> dict[int, Backlog]:
    """Returns the backlog of each replica, given its last stable offset."""
    logs = [
        (replica_id, lso, facts.replica_by_id[replica_id].topic == OFFSETS_TOPIC)
        for replica_id, lso in stable_offsets.items()
    ]
    is_old = group_rows(logs, lambda log: log[1] < facts.get_night_log(log[0]).start_offset)
    rows = [
        *facts.select(_WAITING, logs=is_old[False]),
        *facts.select(_WAITING_SINCE_EARLIER_NIGHTS, logs=is_old[True]),
    ]
    waiting = group_rows(rows, attrgetter("replica_id"))
    segments = group_rows(facts.segments, attrgetter("replica_id"))
    backlogs = {}
    for replica_id in stable_offsets:
        parts = waiting[replica_id]
        log = segments[replica_id]
        size_bytes = None
        if with_batches := [part for part in parts if part.base_offset is not None]:
            start = min(with_batches, key=attrgetter("base_offset", "segment_id"))
            # An earlier night may have stored the rows of another replica.
            if first := next((row for row in log if row.segment_id == start.segment_id), None):
                later = (row.readable_bytes for row in log if row.base_offset > first.base_offset)
                size_bytes = first.size_bytes - (start.position or 0) + sum(later)
        is_whole = stable_offsets[replica_id] >= facts.get_night_log(replica_id).kept_offset
        record_count = sum(part.record_count or 0 for part in parts)
        backlogs[replica_id] = Backlog(record_count, size_bytes if is_whole else None, is_whole)
    return backlogs


def introduce_pin(txn: PartitionTxnRow, lso: int, log_end_offset: int) -> tuple[str, str]:
    """Returns the title, and the beginning of a sentence on who holds the last stable offset."""
    holder = (
        f"Producer {txn.producer_id} (transactional id {txn.transactional_id or 'none'}) holds the last stable "
        f"offset at {lso}, and the log ends at {log_end_offset}"
    )
    if lso > txn.open_offset:
        holder += (
            f". Its transaction began at offset {txn.first_offset}, but the log now starts at {lso}"
        )
    if txn.topic == OFFSETS_TOPIC:
        return f"An open transaction holds the last stable offset of {txn.name} at {lso}", holder
    return (
        f"read_committed consumers of {txn.name} wait at offset {lso} for an open transaction",
        holder,
    )


def _explain_backlog(txn: PartitionTxnRow, backlog: Backlog) -> str:
    """Names the records that consumers do not get or groups cannot fetch."""
    size = "" if backlog.size_bytes is None else f" ({format_count(backlog.size_bytes, 'byte')})"
    at_least = "" if backlog.is_whole else "at least "
    if txn.topic == OFFSETS_TOPIC:
        return (
            f"The blocked part holds {at_least}{format_count(backlog.record_count, 'offset commit')}{size}. Consumers "
            "cannot fetch the offsets that are pending in the transaction (OffsetFetch with requireStable)."
        )
    return f"read_committed consumers cannot read {at_least}{format_count(backlog.record_count, 'record')}{size}."


def _find_open_until(facts: Facts, outlook: Outlook) -> int:
    """Returns the last time at which a transaction is known to have been open."""
    replica = facts.replica_by_id[outlook.txn.replica_id]
    until_ms = replica.read_until_ms or 0
    log = facts.coverage.partitions[replica.copy, replica.topic, replica.partition]
    if outlook.seen or (log.is_current and not (replica.may_end_early or replica.is_one_instant)):
        return max(until_ms, facts.config.copy_started_ms or 0)
    return until_ms


def _may_have_ended(facts: Facts, txn: PartitionTxnRow) -> bool:
    """Whether a transaction that no coordinator holds open may have its marker in a lost end of the log.

    The replay has already said so of those that would otherwise hang.
    """
    replica = facts.replica_by_id[txn.replica_id]
    log = facts.coverage.partitions[replica.copy, replica.topic, replica.partition]
    is_unlisted = txn.judgement not in (*HANGING, TxnJudgement.OPEN)
    return is_unlisted and log.may_have_lost_marker(txn.first_offset)


def _describe_pin(
    facts: Facts,
    outlook: Outlook,
    lso: int,
    backlog: Backlog,
    *,
    younger_count: int,
    waiting: Advice,
    early_end: EarlyEnd | None,
) -> Finding:
    txn = outlook.txn
    replica = facts.replica_by_id[txn.replica_id]
    severity, assumes = rate_open_transaction(txn.judgement, txn.reason_code)
    if _may_have_ended(facts, txn):
        assumes = (*assumes, Assumption.NO_UNREAD_MARKER)
    since_ms = txn.after_ms if txn.first_append_ms is None else txn.first_append_ms
    until_ms = _find_open_until(facts, outlook)
    title, holder = introduce_pin(txn, lso, replica.log_end_offset)
    sentences = [f"{holder}. {_explain_backlog(txn, backlog)}"]
    if since_ms is not None and until_ms > since_ms:
        sentences.append(
            f"The transaction has been open for at least {format_span(until_ms - since_ms)}."
        )
    if early_end and outlook.seen:
        sentences.append(early_end.describe_silence(outlook.seen.last_timestamp_ms, until_ms))
    sentences.append(outlook.deadline)
    if younger_count:
        words = plural(younger_count, "younger transaction is", "younger transactions are")
        sentences.append(f"{younger_count} {words} open behind it.")
    if replica.cleaner_offset is not None:
        sentences.append(
            f"Compaction is blocked: the cleaner reached offset {replica.cleaner_offset} and cannot pass {lso}."
        )
    if replica.local_log_start_offset is not None:
        sentences.append(
            f"Tiered storage does not upload the segments from offset {lso} on, so they stay on the broker's disk."
        )
    return Finding(
        copy=txn.copy,
        label=PINNED.name,
        severity=severity,
        assumes=assumes,
        title=title,
        explanation=" ".join(filter(None, sentences)),
        advice=waiting if severity == INFO else Advice(END_IT),
        places=[txn.cite(txn.first_offset, "first batch of the open transaction")],
        ranges=[
            AffectedRange(
                txn.topic,
                txn.partition,
                lso,
                replica.log_end_offset - 1,
                Effect.BLOCKED,
                record_count=backlog.record_count if backlog.is_whole else None,
                is_exact=txn.topic != OFFSETS_TOPIC,
            )
        ],
        topic=txn.topic,
        partition=txn.partition,
        producer_id=txn.producer_id,
        producer_epoch=txn.max_epoch,
        transactional_id=txn.transactional_id,
        first_offset=txn.first_offset,
        last_offset=replica.log_end_offset - 1,
        first_timestamp_ms=since_ms,
        last_timestamp_ms=replica.read_until_ms,
    )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    refuted_by="the marker of the transaction, in a file that was copied later",
    lifecycle=DetectorLifecycle(lifetime=ENDS_WITH_MARKER),
    report=DetectorReport(is_about_waiting=True, caused_by=INSIDE_HANGING_TRANSACTION),
)
