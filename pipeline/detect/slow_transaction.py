"""`slow_transaction`: transactions that time out, nearly time out, stay open for long, or get their markers late.

Promise: No promise is broken. But read_committed consumers must wait for the slowest transaction of a partition
(KIP-98; Kafka: `TransactionMetadata`).

Rule: The audit measures each transaction in the coordinator's log. It compares times only between records of one leader
epoch, because those come from the same clock.
* `timed_out`: The coordinator aborted the transaction after transaction.timeout.ms. Its records are lost unless they
  are sent again.
* `long_running`: The transaction did not time out, but more than `health.long_running_ms` passed from its start to the
  decision to commit or abort.
* `slow_markers`: More than `health.commit_latency_ms` passed from that decision until all markers were written.
* `near_timeout`: The client ended the transaction after more than `health.near_timeout_share` of its timeout.

If a single transaction seems to have ended after its timeout, and was not aborted for that, the coordinator's clock may
have jumped. Then `long_running` and `near_timeout` are only a suspicion.

Normal: A batch job may have a few large transactions, and a broker may have been down while markers were due. A
two-phase commit (KIP-939, with a timeout of 2147483647 ms) is never long-running, because another system decides when
it ends. If the coordinator had to write a step again, neither the client nor the partitions caused the delay, so it is
not reported.

Refuted by: A change of the clock on the coordinator's broker during the transaction.
"""

# Tests: `tests/detect/test_health_rules.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.applications import IDS, select_applications
from pipeline.detect.common.declarations import format_limits
from pipeline.detect.common.detector import (
    Detector,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Need,
)
from pipeline.detect.common.rows import ONGOING_TRANSACTIONS
from pipeline.detect.hangs.left_behind import select_left_behind
from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MINOR, PROVEN, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.query import Query, format_list
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_count, format_span, join_first
from pipeline.replay.application import Framework, IdentifiedApplication
from pipeline.replay.columns import UNSET
from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.replay.coordinator_activity import compute_waited_ms
from pipeline.replay.known_defects import get_defect
from pipeline.replay.version_bounds import Version
from pipeline.settings.sections import Health
from pipeline.silver.broker_versions import find_present
from pipeline.silver.facts import Facts
from pipeline.silver.times import ONE_CLOCK_LATENCY_MS, UNTIL_PREPARE_MS
from pipeline.silver.totals import TRANSACTION_TOTALS, TransactionTotals
from pipeline.wire.batch import CONTROL_ABORT
from schemas.codes import INTERNAL_TOPICS, TWO_PHASE_TIMEOUT_MS, TXN_TOPIC

CODE = "slow_transaction"
TIMED_OUT = FindingClass(
    CODE,
    "timed_out",
    (MINOR,),
    PROVEN,
    "The coordinator aborted transactions at their timeout. Their records are lost unless they are sent again.",
    rests_on=(Premise.PARTITION_NAME,),
)
LONG_RUNNING = FindingClass(
    CODE,
    "long_running",
    (MINOR,),
    PROVEN,
    "Transactions stayed open for a long time.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "read_committed consumers wait while a transaction is open.",
        Step("Check whether the application stalls between its first send and its commit."),
        Step(
            "If it does not, commit more often. In Kafka Streams, lower commit.interval.ms. In Kafka Connect and "
            "Flink, shorten the flush or checkpoint interval."
        ),
    ),
)
SLOW_MARKERS = FindingClass(
    CODE,
    "slow_markers",
    (MINOR,),
    PROVEN,
    "Writing the markers took a long time.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "read_committed consumers wait until the markers are written.",
        Step(
            "Check the brokers that led the transaction's partitions at that time. A marker has to wait for the "
            "replicas (min.insync.replicas)."
        ),
        Step(
            "Check how many partitions each transaction writes to. More partitions make a commit slower."
        ),
    ),
)
NEAR_TIMEOUT = FindingClass(
    CODE,
    "near_timeout",
    (MINOR,),
    PROVEN,
    "Transactions ended shortly before their timeout.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "If a transaction reaches its timeout, the coordinator aborts it and fences the producer.",
        Step(
            "Commit sooner, or raise the producer's transaction.timeout.ms. The limit is the brokers' "
            "transaction.max.timeout.ms."
        ),
    ),
)
CLASSES = (TIMED_OUT, LONG_RUNNING, SLOW_MARKERS, NEAR_TIMEOUT)
_CHECK_RESENT = Step(
    "Find out whether these records were sent again. Kafka Streams and Kafka Connect do that by "
    "themselves, except for the output of a punctuator. A Flink job that was restored after the timeout does not."
)
_MAXIMUM = "The brokers' transaction.max.timeout.ms must be at least as long."
COVER_RESTARTS = Step(
    "If the producer was only slow, or if it resumes its transactions after a restart as Flink does, set its "
    f"transaction.timeout.ms above the longest time that it needs, including restarts. {_MAXIMUM}"
)
COVER_PROCESSING = Step(
    "The same group member went on after the timeout, so it had not crashed. Make its transactions shorter, or set "
    f"the producer's transaction.timeout.ms above the longest time that they need. {_MAXIMUM}"
)
_READS_AGAIN = (
    "This application commits its offsets in its transactions. When it continues from its committed offsets, it "
    "processes the input of an aborted transaction again. Sending the output of that input by hand would duplicate "
    "it. But records that it wrote without an input, for example on a timer, may never be written again."
)
_CHECK_PUNCTUATOR = Step.for_release(
    lambda version: (
        "If a punctuator forwards records, check the release of Kafka Streams. Older releases do not commit these "
        "records until the task has consumed input, so they are aborted although the instance is running: "
        f"{get_defect(14294).cite(at_least=version)}."
    )
)
FIND_STOP = Step(
    "Find out whether the instance stopped or stalled, and why. After a crash, a longer timeout would only block "
    "read_committed consumers for longer."
)
_NEVER_ENDED_MS = 120_000
"""A running coordinator that has not ended a transaction this long after its timeout never will."""
_NAMED_PARTITIONS = 5


class _Example(NamedTuple):
    took_ms: int
    coordinator_partition: int
    first_step_offset: int
    producer_id: int
    producer_epoch: int
    txn_timeout_ms: int
    ongoing_ms: int | None
    complete_ms: int | None
    is_open: bool


class _Slow(NamedTuple):
    """The transactions of one id and class. `slowest` is the first one of those that took longest."""

    copy: int
    transactional_id: str
    label: str
    transaction_count: int
    median_ms: float
    timeouts_ms: list[int]
    slowest: _Example
    total_count: int


_SLOW = Query(
    _Slow,
    f"""
    WITH measured AS (
        SELECT /*+ BROADCAST(wait) */ *, state = {ONGOING:d} AND NOT is_ended AS is_open,
            if(state = {ONGOING:d} AND NOT is_ended, waited_ms, {UNTIL_PREPARE_MS}) AS open_ms,
            {ONE_CLOCK_LATENCY_MS} AS latency_ms
        FROM {{transaction}} LEFT JOIN {{waits}} AS wait USING (copy, coordinator_partition, first_step_offset)
    ), rated AS (
        SELECT *, cause <=> 'timeout' AS is_timed_out, latency_ms > :commit_latency_ms AS is_late,
            open_ms > :long_running_ms AND txn_timeout_ms <> {TWO_PHASE_TIMEOUT_MS} AS is_long,
            open_ms >= txn_timeout_ms * :near_timeout_share AND cause IN ('client_commit', 'client_abort')
                AND NOT is_open AND txn_timeout_ms > 0 AND txn_timeout_ms <> {TWO_PHASE_TIMEOUT_MS} AS is_near
        FROM measured
    ), slow AS (
        SELECT *, stack(4,
            '{LONG_RUNNING.name}', is_long AND NOT is_timed_out, open_ms, prepare_offset,
            '{SLOW_MARKERS.name}', is_late, latency_ms, complete_offset,
            '{NEAR_TIMEOUT.name}', is_near, open_ms, prepare_offset,
            '{TIMED_OUT.name}', is_timed_out, 0L, NULL
        ) AS (label, applies, took_ms, until_offset)
        FROM rated WHERE is_long OR is_late OR is_near OR is_timed_out
    )
    SELECT copy, transactional_id, label, count(*) AS transaction_count, percentile(took_ms, 0.5) AS median_ms,
        sort_array(collect_set(txn_timeout_ms)) AS timeouts_ms,
        max_by(struct({", ".join(_Example._fields)}), struct(took_ms, -first_step_offset)) AS slowest,
        max(total_count) AS total_count, '{TXN_TOPIC}' AS topic, min(coordinator_partition) AS partition
    FROM slow JOIN (SELECT copy, transactional_id, count(*) AS total_count FROM {{transaction}} GROUP BY ALL)
        USING (copy, transactional_id)
    LEFT ANTI JOIN {{coordinator_step}} AS step
        ON step.cause = 'repeated_append' AND step.copy = slow.copy AND step.transactional_id = slow.transactional_id
        AND step.coordinator_partition = slow.coordinator_partition
        AND step.offset > first_step_offset AND step.offset <= until_offset
    WHERE applies GROUP BY copy, transactional_id, label""",
    needs=("transaction",),
    inputs={
        "waits": "copy int, coordinator_partition int, first_step_offset bigint, waited_ms bigint"
    },
    limit=RowLimit(
        "transactional ids with slow transactions",
        kinds="label",
        order="slowest.first_step_offset, transactional_id",
        unless="slowest.is_open",
        only_findings=(CODE, MINOR),
    ),
)


class _Hidden(NamedTuple):
    """What the timed-out transactions of one id wrote to one partition.

    Attributes:
        is_doubtful: A later part of the log is lost, and may have held another marker for these records.
    """

    copy: int
    transactional_id: str
    topic: str
    partition: int
    is_doubtful: bool
    record_count: int
    first_offset: int
    last_offset: int


_HIDDEN = Query(
    _Hidden,
    f"""SELECT txn.copy, txn.transactional_id, topic, partition,
        (unknown_below_offset > 0) IS TRUE AS is_doubtful, sum(record_count) AS record_count,
        min(first_offset) AS first_offset, max(last_offset) AS last_offset
    FROM (SELECT * FROM {{transaction}} LEFT SEMI JOIN {{ids}} USING (copy, transactional_id)) AS txn
    JOIN {{partition_txn}} AS data
        ON data.copy = txn.copy AND data.coordinator_partition = txn.coordinator_partition
        AND transaction_offset = first_step_offset
    WHERE cause = 'timeout' AND marker_type = {CONTROL_ABORT:d} AND record_count > 0
        AND topic NOT IN {format_list(sorted(INTERNAL_TOPICS))}
    GROUP BY ALL""",
    needs=("ids", "partition_txn"),
    inputs=IDS,
)


class _Survivor(NamedTuple):
    """An id that committed offsets for the same group member before and after one of its timeouts."""

    copy: int
    transactional_id: str


_SURVIVORS = Query(
    _Survivor,
    """SELECT DISTINCT copy, transactional_id FROM {transaction} JOIN (
        SELECT copy, transactional_id, min(transaction_offset) AS first, max(transaction_offset) AS last
        FROM {transaction_input} LEFT SEMI JOIN {ids} USING (copy, transactional_id)
        WHERE owner_member_id IS NOT NULL GROUP BY copy, transactional_id, owner_member_id
    ) USING (copy, transactional_id)
    WHERE cause = 'timeout' AND first <= first_step_offset AND first_step_offset < last""",
    needs=("ids",),
    inputs=IDS,
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transactional id and class."""
    limits = facts.config.health
    get_id = attrgetter("copy", "transactional_id")
    waits = list(_measure_waits(facts))
    is_waiting_long = any(waited_ms > limits.long_running_ms for *_, waited_ms in waits)
    if not is_waiting_long and not any(
        _may_hold_slow(totals, limits) for totals in facts.select(TRANSACTION_TOTALS)
    ):
        return
    rows = facts.select(
        _SLOW,
        waits=waits,
        long_running_ms=limits.long_running_ms,
        commit_latency_ms=limits.commit_latency_ms,
        near_timeout_share=limits.near_timeout_share,
    )
    slow_ids = sorted(rows)
    timed_out = [get_id(slow) for slow in slow_ids if slow.label == TIMED_OUT.name]
    parts = facts.select(_HIDDEN, ids=timed_out)
    hidden = group_rows(sorted(parts), get_id)
    left_behind = (
        select_left_behind(facts) if any(slow.slowest.is_open for slow in slow_ids) else {}
    )
    applications = select_applications(facts, slow_ids)
    survivors = set(
        facts.select(_SURVIVORS, ids=[key for key in timed_out if applications[key].group_ids])
    )
    version = find_present(facts)
    for slow in slow_ids:
        application = applications[get_id(slow)]
        total = format_count(slow.total_count, "transaction")
        subject = f"{slow.transaction_count} of {total} of {slow.transactional_id}"
        if slow.label == TIMED_OUT.name:
            finding = _describe_timed_out(slow, subject, hidden[get_id(slow)], application)
            advice = _advise_on_timeout(application, has_survived=get_id(slow) in survivors)
            if application.framework.is_streams:
                advice = Advice(advice, _CHECK_PUNCTUATOR)
            finding = replace(finding, advice=advice)
        else:
            finding = _describe_slow(slow, subject, application, limits, version)
        overtaken = left_behind.get(get_id(slow)) if slow.slowest.is_open else None
        yield replace(finding, advice=overtaken.advise()) if overtaken else finding


def _advise_on_timeout(application: IdentifiedApplication, *, has_survived: bool) -> Advice:
    if application.group_ids:
        return Advice(_READS_AGAIN, COVER_PROCESSING if has_survived else FIND_STOP)
    if not application.sends_offsets:
        return Advice(_CHECK_RESENT, COVER_RESTARTS)
    return Advice(Step("Find out whether the application sent these records again."), FIND_STOP)


def _may_hold_slow(totals: TransactionTotals, limits: Health) -> bool:
    """Whether a decided transaction can meet a condition of `_SLOW`, to judge by the extremes."""
    open_ms = totals.longest_until_prepare_ms or 0
    latency_ms = totals.longest_latency_ms or 0
    timeout_ms = totals.shortest_timeout_ms
    return (
        totals.timed_out > 0
        or latency_ms > limits.commit_latency_ms
        or open_ms > limits.long_running_ms
        or (timeout_ms is not None and open_ms >= timeout_ms * limits.near_timeout_share)
    )


def _measure_waits(facts: Facts) -> Iterator[tuple[int, int, int, int]]:
    """Yields how long each open transaction has certainly been open."""
    for txn in facts.select(ONGOING_TRANSACTIONS):
        leader_epoch = UNSET if txn.ongoing_leader_epoch is None else txn.ongoing_leader_epoch
        life = facts.coordinator_lives.get((txn.copy, txn.coordinator_partition, leader_epoch))
        if life is not None and txn.ongoing_ms is not None:
            yield (
                txn.copy,
                txn.coordinator_partition,
                txn.first_step_offset,
                compute_waited_ms(life, txn.ongoing_ms),
            )


def _describe_slow(
    slow: _Slow,
    subject: str,
    application: IdentifiedApplication,
    limits: Health,
    version: Version | None,
) -> Finding:
    name = slow.transactional_id
    slowest = slow.slowest
    margin_ms = slowest.txn_timeout_ms - slowest.took_ms
    longest = format_span(slowest.took_ms)
    timeout = format_span(slowest.txn_timeout_ms)
    ending = f", with a timeout of {timeout}."
    if slow.label == SLOW_MARKERS.name:
        title = f"The markers of transactions of {name} take up to {longest}"
        fault = f"took more than {format_span(limits.commit_latency_ms)} from the decision to the last marker"
        ending = "."
    elif slow.label == NEAR_TIMEOUT.name:
        title = f"Transactions of {name} take up to {longest}, and their timeout is {timeout}"
        if margin_ms > 0:
            title = f"Transactions of {name} come within {format_span(margin_ms)} of their timeout"
        fault = f"used more than {limits.near_timeout_share:.0%} of transaction.timeout.ms"
    else:
        title = f"Transactions of {name} stay open for up to {longest}"
        fault = f"stayed open for more than {format_span(limits.long_running_ms)}"
        if slowest.is_open and -margin_ms > _NEVER_ENDED_MS:
            ending += (
                " Its coordinator did not end it at that timeout. "
                f"One possible cause is {get_defect(8803).cite(at_least=version)}. "
                "Brokers with that defect forget the timeout of a transaction that began while "
                "their clock went back. The id then stays blocked until the coordinator's broker restarts."
            )
    took = f"is still open after {longest}" if slowest.is_open else f"took {longest}"
    times = f"The transaction {took}"
    if slow.transaction_count > 1:
        times = f"Half of them lasted {format_span(int(slow.median_ms))} or more, and the longest {took}"
    explanation = f"{subject} in application {application} {fault}. {times}{ending}"
    finding = _describe(slow, title, explanation, "first record of the slowest transaction")
    has_outlived_timeout = slow.label != SLOW_MARKERS.name and not slowest.is_open and margin_ms < 0
    if has_outlived_timeout and slow.transaction_count == 1:
        doubt = (
            "It was not aborted at that timeout, so the coordinator's clock may only have jumped."
        )
        return replace(
            finding, assumes=[Assumption.NO_CLOCK_JUMP], explanation=f"{explanation} {doubt}"
        )
    return finding


def _describe_timed_out(
    slow: _Slow, subject: str, parts: list[_Hidden], application: IdentifiedApplication
) -> Finding:
    was, its, them = (
        ("was", "its", "it") if slow.transaction_count == 1 else ("were", "their", "them")
    )
    is_named = application.framework or application.group_ids
    of_application = f" in application {application}" if is_named else ""
    title = f"{subject}{of_application} {was} aborted at {its} timeout"
    timeouts = " or ".join(map(format_span, slow.timeouts_ms[-2:]))
    fault = f"{was} aborted by the coordinator at {its} timeout of {timeouts}. "
    hidden = [part for part in parts if not part.is_doubtful]
    named = sorted(hidden, key=lambda part: -part.record_count)[:_NAMED_PARTITIONS]
    if hidden:
        count = sum(part.record_count for part in hidden)
        ranges = "; ".join(
            f"{part.topic}-{part.partition}, offsets {part.first_offset} to {part.last_offset}"
            for part in named
        )
        if len(hidden) > len(named):
            ranges += f"; and {len(hidden) - len(named)} more partitions"
        where = ranges if len(hidden) == 1 else f"{len(hidden)} partitions"
        # An application that commits its position in the transaction reads the aborted input again.
        reads_again = application.sends_offsets or application.framework is Framework.CONNECT_SOURCE
        effect = "with" if reads_again else "which permanently hides"
        title += f", {effect} {format_count(count, 'record')} ({where})"
        fault += f"read_committed consumers will never see {format_count(count, 'record')} of {them}: {ranges}."
        if application.framework is Framework.FLINK:
            fault += " If the application was restored later from a checkpoint that includes them, they are lost."
    elif not parts:
        fault += "The copy holds none of the records."
    fault = " ".join([fault.rstrip(), *_explain_doubt(parts)])
    places = (
        Place(part.topic, part.partition, part.first_offset, "first hidden record")
        for part in named
    )
    explanation = f"{subject} in application {application} {fault}"
    return _describe(slow, title, explanation, "first record of the first one", *places)


def _explain_doubt(parts: list[_Hidden]) -> list[str]:
    broken = [f"{part.topic}-{part.partition}" for part in parts if part.is_doubtful]
    if not broken:
        return []
    names = join_first(broken, _NAMED_PARTITIONS)
    return [
        f"A part of {names} is damaged or missing. The copy does not show which of the records before that part "
        "were aborted by a timeout."
    ]


def _describe(
    slow: _Slow, title: str, explanation: str, first_record: str, *places: Place
) -> Finding:
    slowest = slow.slowest
    return Finding(
        copy=slow.copy,
        label=slow.label,
        title=title,
        explanation=explanation,
        places=[
            Place(
                TXN_TOPIC, slowest.coordinator_partition, slowest.first_step_offset, first_record
            ),
            *places,
        ],
        topic=TXN_TOPIC,
        partition=slowest.coordinator_partition,
        producer_id=slowest.producer_id,
        producer_epoch=slowest.producer_epoch,
        transactional_id=slow.transactional_id,
        first_timestamp_ms=slowest.ongoing_ms,
        last_timestamp_ms=slowest.complete_ms,
    )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    refuted_by="a change of the clock on the coordinator's broker during the transaction",
    is_about_health=True,
    lifecycle=DetectorLifecycle(get_declaration=format_limits),
    # The brokers write the markers, so a slow broker delays those of every application.
    report=DetectorReport(
        get_cause_key=lambda finding: finding.label if finding.is_of(SLOW_MARKERS) else None
    ),
)
