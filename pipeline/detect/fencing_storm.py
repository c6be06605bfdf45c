"""`fencing_storm`: instances of one transactional id that fence each other, and epochs that run out.

Promise: One instance at a time works under a transactional id; a new one fences the old (KIP-98, KIP-360; Kafka:
`TransactionCoordinator.handleInitProducerId`).

Rule: A fence is a transaction that InitProducerId of another instance aborted. One id has `health.storm_fences` fences
within `health.storm_window_ms` (`storm`), or `health.reuse_fences` within `health.reuse_window_ms` (`id_reuse_race`).
At the observed rate, producer epochs that no transaction uses reach 32767 within `health.forecast_days` (`epoch_burn`).

Normal: A rolling restart, or a deployment that restarts every instance a few times. InitProducerId is no fence while
nothing is open; Flink with pooled ids sends it before each transaction. One epoch for each transaction is normal too,
as under transaction.version 2.

Refuted by: Logs of the application that show restarts one after the other, never two instances.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.detect.common.detector import Detector, Need
from pipeline.model.finding import (
    MINOR,
    PROVEN,
    Finding,
    FindingClass,
    Place,
)
from pipeline.model.query import Query, format_list
from pipeline.model.text import (
    format_count,
    format_span,
)
from pipeline.replay.application import identify_application
from pipeline.replay.coordinator.transaction_state import COMPLETE, MAX_EPOCH
from pipeline.settings.sections import Health
from pipeline.silver.facts import Facts
from pipeline.silver.times import DAY_MS
from pipeline.silver.totals import NEW_EPOCH_CAUSES, STEP_TOTALS
from schemas.codes import (
    TXN_TOPIC,
)

CODE = "fencing_storm"
CLASSES = (
    FindingClass(
        "storm",
        (MINOR,),
        PROVEN,
        "InitProducerId aborted many transactions of one id in a short time",
    ),
    FindingClass("epoch_burn", (MINOR,), PROVEN, "the producer epochs will be used up soon"),
    FindingClass(
        "id_reuse_race", (MINOR,), PROVEN, "instances of one id abort each other's transactions"
    ),
)
FIXED_IN = "no defect: ids shared by instances, or instances that crash in a loop"
_ADVICE = {
    "storm": "Look for an application that restarts in a loop, or for two deployments with the same transactional.id "
    "(Kafka Streams: application.id).",
    "epoch_burn": "Find what calls initTransactions so often. Nothing is lost when the epochs end: the id gets a new "
    "producer id; make sure that no old instance still runs then.",
    "id_reuse_race": "Give every instance a transactional.id of its own, stable over restarts; Kafka Streams does it "
    "by itself unless two clusters of instances share the application.id.",
}

_EPOCHS_FOR_A_RATE = 100
_NAMED_STEPS = 5


class _Step(NamedTuple):
    """A step of the coordinator. Steps sort by their time."""

    append_ms: int
    offset: int
    coordinator_partition: int
    producer_id: int
    producer_epoch: int


_STEP = "struct(append_ms, `offset`, coordinator_partition, producer_id, producer_epoch)"


class _FencedId(NamedTuple):
    copy: int
    transactional_id: str
    fences: list[_Step]


_FENCED_IDS = Query(
    _FencedId,
    f"""SELECT copy, transactional_id, sort_array(collect_list({_STEP})) AS fences FROM {{coordinator_step}}
    WHERE cause = 'fence' AND append_ms IS NOT NULL GROUP BY copy, transactional_id HAVING count(*) >= :at_least""",
    needs=("coordinator_step",),
)


class _Burn(NamedTuple):
    """The epochs that the newest producer id of an id used up without a transaction."""

    copy: int
    transactional_id: str
    epoch_count: int
    earliest: list[_Step]
    latest: _Step


_BURNS = Query(
    _Burn,
    f"""SELECT * FROM (
        SELECT *, row_number() OVER (PARTITION BY copy, transactional_id ORDER BY latest DESC) AS age FROM (
            SELECT copy, transactional_id, sum(greatest(producer_epoch - previous_producer_epoch, 0)) AS epoch_count,
                slice(sort_array(collect_list({_STEP})), 1, {_NAMED_STEPS}) AS earliest, max({_STEP}) AS latest
            FROM {{coordinator_step}}
            WHERE cause IN {format_list(NEW_EPOCH_CAUSES)} AND append_ms IS NOT NULL
                -- One epoch for each transaction is intended under version 2, and if InitProducerId precedes each.
                AND transaction_version < 2 AND (previous_state IN {format_list(COMPLETE)}) IS NOT TRUE
            GROUP BY copy, transactional_id, producer_id
        )
    ) WHERE age = 1 AND epoch_count >= {_EPOCHS_FOR_A_RATE}""",
    needs=("coordinator_step",),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transactional id and class."""
    limits = facts.config.health
    at_least = min(limits.storm_fences, limits.reuse_fences)
    steps = [totals for totals in facts.select(STEP_TOTALS) if totals.cause in NEW_EPOCH_CAUSES]
    if any(totals.cause == "fence" and totals.step_count >= at_least for totals in steps):
        for fenced in facts.select(_FENCED_IDS, at_least=at_least):
            yield from _find_storms(fenced, limits)
    if sum(totals.epoch_count for totals in steps) >= _EPOCHS_FOR_A_RATE:
        for burn in facts.select(_BURNS):
            yield from _forecast_burn(burn, limits)


def _find_storms(fenced: _FencedId, limits: Health) -> Iterator[Finding]:
    name = fenced.transactional_id
    call = f"InitProducerId of {name}, application {identify_application(name, limits.application_pattern)},"
    burst, rate = _find_burst(fenced.fences, limits.storm_window_ms)
    if len(burst) >= limits.storm_fences:
        yield _describe(
            fenced,
            burst,
            burst[-1],
            label="storm",
            title=f"{name} was fenced {rate}",
            explanation=f"{rate} {call} aborted an open transaction: instances start again and again, or several share "
            "the id.",
        )
    burst, rate = _find_burst(fenced.fences, limits.reuse_window_ms)
    if len(burst) >= limits.reuse_fences:
        yield _describe(
            fenced,
            burst,
            burst[-1],
            label="id_reuse_race",
            title=f"instances of {name} abort each other's transactions",
            explanation=f"{rate} {call} aborted a transaction that another instance had open.",
        )


def _find_burst(fences: list[_Step], window_ms: int) -> tuple[list[_Step], str]:
    """Returns the most fences that fit into one window, and their rate in words."""
    times = [fence.append_ms for fence in fences]
    windows = (range(first, bisect_right(times, ms + window_ms)) for first, ms in enumerate(times))
    window = max(windows, key=len)
    span = format_span(times[window[-1]] - times[window[0]])
    return fences[window.start : window.stop], f"{format_count(len(window), 'time')} within {span}"


def _forecast_burn(burn: _Burn, limits: Health) -> Iterator[Finding]:
    """Reports an id whose newest producer id will soon reach the last epoch."""
    name, producer_epoch = burn.transactional_id, burn.latest.producer_epoch
    span_ms = burn.latest.append_ms - burn.earliest[0].append_ms
    days = (MAX_EPOCH - producer_epoch) * max(span_ms, 1) / burn.epoch_count / DAY_MS
    if days <= limits.forecast_days:
        yield _describe(
            burn,
            burn.earliest,
            burn.latest,
            label="epoch_burn",
            title=f"{name} uses up its producer epochs within {days:.3g} days",
            explanation=f"{name}, application {identify_application(name, limits.application_pattern)}: "
            f"{format_count(burn.epoch_count, 'epoch')} used within {format_span(span_ms)}, epoch "
            f"{producer_epoch} now. At that rate epoch {MAX_EPOCH} is reached in {days:.3g} days; the "
            "coordinator then gives a new producer id, and instances with the old one are no longer fenced.",
        )


def _describe(
    subject: _FencedId | _Burn,
    earliest: list[_Step],
    latest: _Step,
    *,
    label: str,
    title: str,
    explanation: str,
) -> Finding:
    return Finding(
        copy=subject.copy,
        label=label,
        title=title,
        explanation=explanation,
        places=[
            Place(TXN_TOPIC, step.coordinator_partition, step.offset, "InitProducerId")
            for step in earliest[:_NAMED_STEPS]
        ],
        topic=TXN_TOPIC,
        partition=earliest[0].coordinator_partition,
        producer_id=latest.producer_id,
        producer_epoch=latest.producer_epoch,
        transactional_id=subject.transactional_id,
        first_timestamp_ms=earliest[0].append_ms,
        last_timestamp_ms=latest.append_ms,
    )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="logs of the application that show restarts one after the other, never two instances",
    is_about_health=True,
    second_instance=dict.fromkeys(("storm", "id_reuse_race"), "two instances may share it"),
)
