"""`slow_transaction`: transactions that time out or nearly do, stay open long, or are marked late.

Promise: None is broken, but read_committed consumers wait for the slowest transaction of a partition (KIP-98; Kafka:
`TransactionMetadata`).

Rule: The coordinator aborted the transaction after transaction.timeout.ms (`timed_out`). Any other transaction took
more than `health.long_running_ms` from its first Ongoing to Prepare* (`long_running`). More than
`health.commit_latency_ms` passed from Prepare* to Complete* (`slow_markers`). The client ended the transaction after
more than `health.near_timeout_share` of its timeout (`near_timeout`). Times are compared only between records of one
leader epoch, because these come from one clock.

Normal: A batch job with few large transactions, or a broker that was down while markers were due. A two-phase commit
(KIP-939, a timeout of 2147483647 ms) is never long-running, because another system decides when it ends. If the
coordinator had to append a step again, the delay is not the fault of the client or the partitions, and is not reported.

Refuted by: A clock of the coordinator's broker that was set in between.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Mapping
from functools import partial
from operator import itemgetter

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, Place, cite, cite_coordinator, pick
from pipeline.detect.common.left_behind import find_left_behind
from pipeline.model.text import format_count, format_span, plural
from pipeline.replay.application import FLINK, identify_application
from pipeline.replay.columns import NONE
from pipeline.replay.coordinator.activity import CoordinatorActivity, compute_waited_ms
from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.settings.sections import Health
from pipeline.silver import transaction_times
from pipeline.silver.facts import Facts, Row, group_rows
from pipeline.silver.joins import Query
from pipeline.silver.transaction_times import HAS_DEADLINE, is_one_clock, keep_if
from pipeline.storage.grouping import Grouping, compute_percentiles, select_rows, split_rows
from pipeline.wire.batch import CONTROL_ABORT
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, TWO_PHASE_TIMEOUT_MS, TXN_TOPIC

CODE = "slow_transaction"
CLASSES = {
    ("minor", "proven"): {
        "timed_out": "aborted by the coordinator at their timeout; their records are hidden for good",
        "long_running": "open for long before they were ended",
        "slow_markers": "long from the decision to Complete*",
        "near_timeout": "ended shortly before the coordinator would have aborted them",
    }
}
FIXED_IN = {
    "long_running": "no defect, unless the coordinator never ends one: KAFKA-8803 in 2.5.0",
    "*": "no defect: client and broker settings, load, or a broker that was down",
}
_ADVICE = {
    "timed_out": "Find out whether these records were sent again. Kafka Streams and Kafka Connect do that by "
    "themselves; a Flink job that was restored after the timeout does not. Then raise transaction.timeout.ms of the "
    "producer above the longest time that it needs, restarts included; transaction.max.timeout.ms of the brokers has "
    "to be as long.",
    "long_running": "Commit more often (Kafka Streams: commit.interval.ms; Connect and Flink: checkpoint interval), or "
    "look for an application that hangs between its first send and its commit.",
    "slow_markers": "Look at the brokers that lead the written partitions at that time: markers wait for their "
    "replicas (min.insync.replicas). Many partitions in one transaction make it slower.",
    "near_timeout": "Commit sooner, or raise transaction.timeout.ms of the producer up to the brokers' "
    "transaction.max.timeout.ms: beyond it the coordinator aborts and fences the producer.",
}
_NEVER_ENDED_MS = 120_000
"""A running coordinator that has not ended a transaction this long after its timeout never will."""
_NAMED_PARTITIONS = 5
_BLOCK_OFFSETS = 65_536
"""Transactions are joined in blocks of the coordinator's offsets, so that a busy id does not fill a task's memory."""
_ID = ("copy", "transactional_id")
_ID_IN_LOG = (*_ID, "coordinator_partition")
_DETAILS = ("coordinator_partition", "producer_id", "producer_epoch", "ongoing_ms", "complete_ms")
_OFFSETS = ("first_step_offset", "prepare_offset", "complete_offset")
_KEPT = (*_ID, *_DETAILS, *_OFFSETS, "ongoing_leader_epoch", "txn_timeout_ms", "cause")
_IS_TIMED_OUT = field("cause").isin(["timeout"])
_MEASURES = {name: field(name) for name in _KEPT} | {
    "is_open": (field("state") == ONGOING) & ~field("is_ended"),
    "open_ms": keep_if(
        is_one_clock("ongoing_leader_epoch", "prepare_leader_epoch"),
        pc.subtract(field("prepare_ms"), field("ongoing_ms")),
    ),
    "latency_ms": transaction_times.ONE_CLOCK_LATENCY_MS,
}


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transactional id and class."""
    limits = facts.config.health
    key = (*_ID, "label")
    select_slow = partial(_select_slow, limits, facts.coordinator_lives, _read_repeats(facts))
    columns = (*_KEPT, *transaction_times.TIME_COLUMNS, "state")
    details = (*_DETAILS, "txn_timeout_ms", "is_open")
    examples, histograms, timed_out = facts.group(
        Query(silver.TRANSACTION, columns, prepare=select_slow),
        Grouping(key, order=("-took_ms", "first_step_offset"), first=details),
        Grouping((*key, "took_ms", "txn_timeout_ms")),
        Grouping(["producer_id"], field("label") == "timed_out"),
    )
    if not examples:
        return
    only = {"transactional_id": examples["transactional_id"].to_pylist()}
    counts = facts.summarise(Query(silver.TRANSACTION, _ID, only=only), _ID)
    totals = {itemgetter(*_ID)(row): row["count"] for row in counts}
    hidden = group_rows(_count_hidden_records(facts, timed_out["producer_id"].to_pylist()), *_ID)
    open_ids = set(examples.filter(field("is_open"))["transactional_id"].to_pylist())
    left_behind = find_left_behind(facts.list_readers, open_ids)
    for row, (_, histogram) in zip(examples.to_pylist(), split_rows(histograms, *key), strict=True):
        copy, name = itemgetter(*_ID)(row)
        row["subject"] = (
            f"{row['count']} of {format_count(totals[copy, name], 'transaction')} of {name}"
        )
        row["application"] = identify_application(name, limits.application_pattern)
        overtaken = left_behind.get((copy, name)) if row["is_open"] else None
        row["advice"] = overtaken.advise() if overtaken else _ADVICE[row["label"]]
        if row["label"] == "timed_out":
            yield _describe_timed_out(row, histogram, hidden[copy, name])
        else:
            yield _describe_slow(row, histogram, limits)


def _read_repeats(facts: Facts) -> dict[tuple[int, str, int], list[int]]:
    """Returns the sorted offsets at which the coordinator had to append a step of an id again."""
    steps = facts.read_rows(
        silver.COORDINATOR_STEP, (*_ID_IN_LOG, "offset"), cause=["repeated_append"]
    )
    return {
        key: sorted(row["offset"] for row in rows)
        for key, rows in group_rows(steps, *_ID_IN_LOG).items()
    }


def _select_slow(
    limits: Health,
    lives: Mapping[tuple[int, int, int], CoordinatorActivity],
    repeats: Mapping[tuple[int, str, int], list[int]],
    transactions: pa.Table,
) -> pa.Table:
    """Returns a row with `label` and `took_ms` for each class that a transaction belongs to."""
    rows = select_rows(transactions, _MEASURES)
    repeating_ids = pa.array([name for _, name, _ in repeats], pa.string())
    is_special = pc.or_(rows["is_open"], pc.is_in(rows["transactional_id"], repeating_ids))
    if corrected := [
        _correct_times(row, lives, repeats) for row in rows.filter(is_special).to_pylist()
    ]:
        rows = pa.concat_tables(
            [rows.filter(pc.invert(is_special)), pa.Table.from_pylist(corrected, rows.schema)]
        )
    open_ms, latency_ms, timeout_ms = field("open_ms"), field("latency_ms"), field("txn_timeout_ms")
    is_long = (open_ms > limits.long_running_ms) & (timeout_ms != TWO_PHASE_TIMEOUT_MS)
    is_near = (
        open_ms.cast(pa.float64(), safe=False)
        >= timeout_ms.cast(pa.float64()) * limits.near_timeout_share
    )
    is_ended_by_client = field("cause").isin(["client_commit", "client_abort"]) & ~field("is_open")
    rules = {
        "long_running": (open_ms, is_long & ~_IS_TIMED_OUT),
        "slow_markers": (latency_ms, latency_ms > limits.commit_latency_ms),
        "near_timeout": (open_ms, is_near & is_ended_by_client & HAS_DEADLINE),
        "timed_out": (pc.scalar(0), _IS_TIMED_OUT),  # With equal times, the first one is shown.
    }
    columns = {name: field(name) for name in _MEASURES}
    return pa.concat_tables(
        select_rows(rows, columns | {"label": pc.scalar(label), "took_ms": took_ms}, condition)
        for label, (took_ms, condition) in rules.items()
    )


def _correct_times(
    row: Row,
    lives: Mapping[tuple[int, int, int], CoordinatorActivity],
    repeats: Mapping[tuple[int, str, int], list[int]],
) -> Row:
    """Measures a transaction that is still open, and drops the times that include a repeated append."""
    if row["is_open"]:
        leader_epoch = NONE if row["ongoing_leader_epoch"] is None else row["ongoing_leader_epoch"]
        life = lives.get((row["copy"], row["coordinator_partition"], leader_epoch))
        begin_ms = row["ongoing_ms"]
        row["open_ms"] = (
            None if life is None or begin_ms is None else compute_waited_ms(life, begin_ms)
        )
    offsets = repeats.get(itemgetter(*_ID_IN_LOG)(row), [])
    earlier = bisect_right(offsets, row["first_step_offset"])
    for time, until in (("open_ms", "prepare_offset"), ("latency_ms", "complete_offset")):
        if row[until] is not None and bisect_right(offsets, row[until]) > earlier:
            row[time] = None
    return row


def _count_hidden_records(facts: Facts, producer_ids: list[int]) -> list[Row]:
    """Returns what the timed-out transactions of each id wrote to each partition, most records first."""
    log = ("copy", "coordinator_partition")
    timeouts = Query(
        silver.TRANSACTION,
        (*_ID_IN_LOG, "first_step_offset"),
        only={"producer_id": producer_ids, "cause": ["timeout"]},
        prepare=partial(_add_block, "first_step_offset"),
    )
    data = ("topic", "partition", "first_offset", "last_offset", "record_count")
    has_records = (field("record_count") > 0) & ~field("topic").isin(INTERNAL_TOPICS)
    aborts = Query(
        silver.PARTITION_TXN,
        (*log, "transaction_offset", *data),
        has_records
        & field("coordinator_partition").is_valid()
        & field("transaction_offset").is_valid(),
        only={"producer_id": producer_ids, "marker_type": [CONTROL_ABORT]},
        prepare=partial(_add_block, "transaction_offset"),
    )
    subtotals = facts.join(_sum_timed_out, (*log, "block"), timeouts, aborts)
    return sorted(_sum_by_partition(subtotals), key=lambda row: -row["record_count"])


def _add_block(offset: str, rows: pa.Table) -> pa.Table:
    return rows.append_column("block", pc.divide(rows[offset], _BLOCK_OFFSETS))


def _sum_timed_out(timeouts: list[Row], aborts: list[Row]) -> Iterator[Row]:
    ids = {row["first_step_offset"]: pick(row, "transactional_id") for row in timeouts}
    return _sum_by_partition(
        [row | ids[row["transaction_offset"]] for row in aborts if row["transaction_offset"] in ids]
    )


def _sum_by_partition(rows: list[Row]) -> Iterator[Row]:
    for _, parts in sorted(group_rows(rows, *_ID, "topic", "partition").items()):
        yield parts[0] | {
            "record_count": sum(part["record_count"] for part in parts),
            "first_offset": min(part["first_offset"] for part in parts),
            "last_offset": max(part["last_offset"] for part in parts),
        }


def _describe_slow(row: Row, histogram: pa.Table, limits: Health) -> Finding:
    name, margin_ms = row["transactional_id"], row["txn_timeout_ms"] - row["took_ms"]
    longest, timeout = format_span(row["took_ms"]), format_span(row["txn_timeout_ms"])
    ending = f", with a timeout of {timeout}."
    if row["label"] == "slow_markers":
        title = f"markers of transactions of {name} take up to {longest}"
        fault = (
            f"took more than {format_span(limits.commit_latency_ms)} from the decision to Complete*"
        )
        ending = "."
    elif row["label"] == "near_timeout":
        title = f"transactions of {name} take up to {longest}, their timeout is {timeout}"
        if margin_ms > 0:
            title = f"transactions of {name} come within {format_span(margin_ms)} of their timeout"
        fault = f"used more than {limits.near_timeout_share:.0%} of transaction.timeout.ms"
    else:
        title = f"transactions of {name} stay open for up to {longest}"
        fault = f"stayed open for more than {format_span(limits.long_running_ms)}"
        if row["is_open"] and -margin_ms > _NEVER_ENDED_MS:
            ending += (
                " It is still open, and its coordinator did not end it. Brokers before 2.5.0 forget the timeout of a "
                "transaction that began while their clock went back (KAFKA-8803): the id is blocked then until the "
                "coordinator's broker starts again."
            )
    times = f"it took {longest}"
    if row["count"] > 1:
        (median_ms,) = compute_percentiles(histogram, "took_ms", [50])
        times = f"half of these took {format_span(int(median_ms))} or more, the longest {longest}"
    place = cite_coordinator(row, "first_step_offset", "first record of the slowest transaction")
    return _describe(row, title, f"{fault}; {times}{ending}", [place])


def _describe_timed_out(row: Row, histogram: pa.Table, hidden: list[Row]) -> Finding:
    was, its, them = ("was", "its", "it") if row["count"] == 1 else ("were", "their", "them")
    application = row["application"]
    of_application = f", application {application}," if application.framework else ""
    title = f"{row['subject']}{of_application} {was} aborted at {its} timeout"
    timeouts = " or ".join(map(format_span, histogram["txn_timeout_ms"].to_pylist()[-2:]))
    fault = f"{was} aborted by the coordinator at {its} timeout of {timeouts}. "
    named = hidden[:_NAMED_PARTITIONS]
    if hidden:
        count = sum(part["record_count"] for part in hidden)
        ranges = "; ".join(
            f"{part['topic']}-{part['partition']}, offsets {part['first_offset']} to {part['last_offset']}"
            for part in named
        )
        if len(hidden) > len(named):
            ranges += f"; and {len(hidden) - len(named)} more partitions"
        where = ranges if len(hidden) == 1 else f"{len(hidden)} partitions"
        title += f"; {format_count(count, 'record')} hidden for good ({where})"
        fault += (
            f"{format_count(count, 'record')} of {them} {plural(count, 'is', 'are')} "
            f"hidden from read_committed consumers for good: {ranges}."
        )
        if application.framework == FLINK:
            fault += " If a Flink job was restored later from a checkpoint that includes them, they are lost."
    else:
        fault += "The copy holds none of the records."
    places = [cite_coordinator(row, "first_step_offset", "first record of the first one")]
    places += [cite(part, "first_offset", "first hidden record") for part in named]
    return _describe(row, title, fault, places)


def _describe(row: Row, title: str, fault: str, places: list[Place]) -> Finding:
    return Finding(
        title=title,
        explanation=f"{row['subject']}, application {row['application']}, {fault}",
        topic=TXN_TOPIC,
        places=places,
        **pick(
            row,
            *_ID,
            "label",
            "advice",
            "producer_id",
            "producer_epoch",
            partition="coordinator_partition",
        ),
        **pick(row, first_timestamp_ms="ongoing_ms", last_timestamp_ms="complete_ms"),
    )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="a clock of the coordinator's broker that was set in between",
    is_about_health=True,
)
