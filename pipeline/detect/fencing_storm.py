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

from collections.abc import Collection, Iterator
from operator import itemgetter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite_coordinator, pick
from pipeline.model.text import format_count, format_span
from pipeline.replay.application import identify_application
from pipeline.replay.coordinator.transaction_state import COMPLETE, MAX_EPOCH
from pipeline.silver.facts import Facts
from pipeline.silver.joins import Query
from pipeline.silver.transaction_times import DAY_MS
from pipeline.storage.grouping import Grouping, sort_rows, split_rows
from schemas import silver
from schemas.codes import TXN_TOPIC

CODE = "fencing_storm"
CLASSES = {
    ("minor", "proven"): {
        "storm": "InitProducerId aborted many transactions of one id in a short time",
        "epoch_burn": "the producer epochs will be used up soon",
        "id_reuse_race": "instances of one id abort each other's transactions",
    }
}
FIXED_IN = "no defect: ids shared by instances, or instances that crash in a loop"
_ADVICE = {
    "storm": "Look for an application that restarts in a loop, or for two deployments with the same transactional.id "
    "(Kafka Streams: application.id).",
    "epoch_burn": "Find what calls initTransactions so often. Nothing is lost when the epochs end: the id gets a new "
    "producer id; make sure that no old instance still runs then.",
    "id_reuse_race": "Give every instance a transactional.id of its own, stable over restarts; Kafka Streams does it "
    "by itself unless two clusters of instances share the application.id.",
}
_ID = ("copy", "transactional_id")
_DETAILS = (*_ID, "coordinator_partition", "offset", "append_ms", "producer_id", "producer_epoch")
_COLUMNS = (*_DETAILS, "previous_producer_epoch", "previous_state", "transaction_version", "cause")
_CAUSES = ("fence", "init_again", "epoch_exhausted")
"""The causes of steps that use up an epoch."""
_IS_FENCE = field("append_ms").is_valid() & (field("cause") == "fence")
_IS_WASTE = (
    field("append_ms").is_valid()
    & (field("transaction_version") < 2)
    & ~field("previous_state").isin(COMPLETE)
)
"""One epoch for each transaction is intended under version 2, and if a client calls InitProducerId before each."""
_BURNT = pc.max_element_wise(field("producer_epoch") - field("previous_producer_epoch"), 0)
_EPOCHS_FOR_A_RATE = 100


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transactional id and class."""
    fences, producers = facts.group(
        Query(silver.COORDINATOR_STEP, _COLUMNS, only={"cause": _CAUSES}),
        Grouping(_ID, _IS_FENCE),
        Grouping(
            (*_ID, "producer_id"),
            _IS_WASTE,
            {"burnt": _BURNT},
            sum=["burnt"],
            min=["append_ms"],
            order=("-append_ms", "-offset"),
            first=["producer_epoch"],
        ),
    )
    yield from _find_storms(facts, fences)
    yield from _forecast_burn(facts, producers)


def _read_steps(
    facts: Facts, where: pc.Expression, **only: Collection[Any]
) -> Iterator[tuple[Any, pa.Table]]:
    """Yields the steps of a few suspects by copy and id, in the order of time."""
    query = Query(silver.COORDINATOR_STEP, _COLUMNS, where, {"cause": _CAUSES, **only})
    return split_rows(sort_rows(facts.read_table(query), *_ID, "append_ms", "offset"), *_ID)


def _find_storms(facts: Facts, fence_counts: pa.Table) -> Iterator[Finding]:
    limits = facts.config.health
    suspects = fence_counts.filter(field("count") >= min(limits.storm_fences, limits.reuse_fences))
    ids = suspects["transactional_id"].to_pylist()
    for (_, name), fences in _read_steps(facts, _IS_FENCE, transactional_id=ids):
        call = f"InitProducerId of {name}, application {identify_application(name, limits.application_pattern)},"
        burst, rate = _find_burst(fences, limits.storm_window_ms)
        if len(burst) >= limits.storm_fences:
            yield _describe(
                burst,
                "storm",
                f"{name} was fenced {rate}",
                f"{rate} {call} aborted an open transaction: instances start again and again, or several share the id.",
            )
        burst, rate = _find_burst(fences, limits.reuse_window_ms)
        if len(burst) >= limits.reuse_fences:
            yield _describe(
                burst,
                "id_reuse_race",
                f"instances of {name} abort each other's transactions",
                f"{rate} {call} aborted a transaction that another instance had open.",
            )


def _find_burst(fences: pa.Table, window_ms: int) -> tuple[pa.Table, str]:
    """Returns the most fences that fit into one window, and their rate in words."""
    times = fences["append_ms"].to_numpy()
    counts = np.searchsorted(times, times + window_ms, side="right") - np.arange(len(times))
    first, count = int(counts.argmax()), max(int(counts.max()), 1)
    span = format_span(int(times[first + count - 1] - times[first]))
    return fences.slice(first, count), f"{format_count(count, 'time')} within {span}"


def _forecast_burn(facts: Facts, producers: pa.Table) -> Iterator[Finding]:
    """Reports the ids whose newest producer id will soon reach the last epoch."""
    limits = facts.config.health
    suspects = producers.filter(field("burnt_sum") >= _EPOCHS_FOR_A_RATE)["transactional_id"]
    producers = producers.filter(pc.is_in(producers["transactional_id"], suspects))
    newest = {
        itemgetter(*_ID)(row): row
        for row in sort_rows(producers, "append_ms", "offset").to_pylist()
    }
    burning = {}
    for key, row in newest.items():
        if row["burnt_sum"] >= _EPOCHS_FOR_A_RATE:
            span_ms = row["append_ms"] - row["append_ms_min"]
            days = (MAX_EPOCH - row["producer_epoch"]) * max(span_ms, 1) / row["burnt_sum"] / DAY_MS
            if days <= limits.forecast_days:
                burning[key] = row, span_ms, days
    producer_ids = [row["producer_id"] for row, _, _ in burning.values()]
    steps = dict(_read_steps(facts, _IS_WASTE, producer_id=producer_ids))
    for (copy, name), (row, span_ms, days) in burning.items():
        yield _describe(
            steps[copy, name].filter(field("producer_id") == row["producer_id"]),
            "epoch_burn",
            f"{name} uses up its producer epochs within {days:.3g} days",
            f"{name}, application {identify_application(name, limits.application_pattern)}: "
            f"{format_count(row['burnt_sum'], 'epoch')} used within {format_span(span_ms)}, epoch "
            f"{row['producer_epoch']} now. At that rate epoch {MAX_EPOCH} is reached in {days:.3g} days; the "
            "coordinator then gives a new producer id, and instances with the old one are no longer fenced.",
        )


def _describe(steps: pa.Table, label: str, title: str, explanation: str) -> Finding:
    earliest, (last,) = steps[:5].to_pylist(), steps[-1:].to_pylist()
    return Finding(
        label=label,
        title=title,
        explanation=explanation,
        topic=TXN_TOPIC,
        places=[cite_coordinator(step, "offset", "InitProducerId") for step in earliest],
        **pick(
            earliest[0], *_ID, partition="coordinator_partition", first_timestamp_ms="append_ms"
        ),
        **pick(last, "producer_id", "producer_epoch", last_timestamp_ms="append_ms"),
    )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="logs of the application that show restarts one after the other, never two instances",
    is_about_health=True,
    second_instance=dict.fromkeys(("storm", "id_reuse_race"), "two instances may share it"),
)
