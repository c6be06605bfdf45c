"""Slow transactions, storms, ids, applications, figures and sidecars: each fault and a twin that differs by one row."""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

from pipeline.detect import fencing_storm, id_hygiene, slow_transaction
from pipeline.detect.id_hygiene import ProducerExtent
from pipeline.replay.application import identify_application
from pipeline.replay.columns import Columns
from pipeline.replay.coordinator.activity import measure_activity
from pipeline.replay.coordinator.transaction_state import COMPLETE_COMMIT, EMPTY, ONGOING
from pipeline.replay.metrics import NUMBERS, TEXTS, compute_metrics
from pipeline.settings.sections import Health
from tests.columns_of import of_rows
from tests.unit.replay.facts import living

NOW = 1_795_000_000_000
TRANSACTION: dict[str, Any] = {
    "copy": 0, "coordinator_partition": 1, "first_step_offset": 5, "producer_id": 7, "producer_epoch": 0,
    "prepare_epoch": 0, "state": 4, "is_ended": True, "outcome": 1, "transaction_version": 0, "txn_timeout_ms": 60_000,
    "ongoing_ms": NOW, "ongoing_leader_epoch": 0, "prepare_offset": 6, "prepare_ms": NOW + 100,
    "prepare_leader_epoch": 0, "complete_offset": 7, "complete_ms": NOW + 110, "complete_leader_epoch": 0,
    "transactional_id": "pay-0", "cause": "client_commit",
}  # fmt: skip
OPEN: dict[str, Any] = {
    "state": 1, "is_ended": False, "prepare_ms": None, "complete_ms": None, "cause": None,
}  # fmt: skip
SLOW = Health(commit_latency_ms=5_000, long_running_ms=60_000, near_timeout_share=0.8)
STEP: dict[str, Any] = {
    "copy": 0, "coordinator_partition": 1, "offset": 1, "append_ms": NOW, "producer_id": 7, "producer_epoch": 1,
    "previous_producer_epoch": 0, "transaction_version": 0, "transactional_id": "pay-0", "cause": "init_again",
    "previous_state": EMPTY,
}  # fmt: skip
STORM = Health(
    storm_fences=10,
    storm_window_ms=600_000,
    reuse_fences=3,
    reuse_window_ms=300_000,
    forecast_days=30,
)


LIVED = {(0, 1, 0): living(NOW + 90_000)}


def _repeats(*rows: dict[str, Any]) -> Columns:
    steps = [STEP | {"cause": slow_transaction.REPEATED} | row for row in rows]
    return of_rows(steps, ("copy", "coordinator_partition", "offset"), slow_transaction.TEXTS)


def _slow(*repeats: dict[str, Any], **fields: Any) -> list[str]:
    transactions = of_rows([TRANSACTION | fields], slow_transaction.NUMBERS, slow_transaction.TEXTS)
    return [
        finding.label
        for finding in slow_transaction.find_slow(transactions, _repeats(*repeats), LIVED, SLOW)
    ]


@pytest.mark.parametrize(
    ("fields", "labels"),
    [
        ({}, []),
        ({"prepare_ms": NOW + 61_000, "complete_ms": NOW + 61_010}, ["long_running", "near_timeout"]),
        ({"prepare_ms": NOW + 49_000, "complete_ms": NOW + 49_010}, ["near_timeout"]),
        ({"prepare_ms": NOW + 49_000, "complete_ms": NOW + 49_010, "cause": "fence"}, []),
        ({"prepare_ms": NOW + 61_000, "complete_ms": None, "prepare_leader_epoch": 1}, []),
        ({"complete_ms": NOW + 6_000}, ["slow_markers"]),
        ({"complete_ms": NOW + 6_000, "complete_leader_epoch": 1}, []),
        (OPEN, ["long_running"]),
        (OPEN | {"is_ended": True}, []),
        ({"state": 2, "is_ended": False, "complete_ms": None}, []),
        ({"txn_timeout_ms": 2147483647, "prepare_ms": NOW + 50_000, "complete_ms": NOW + 50_001}, []),
        ({"txn_timeout_ms": 2147483647, "prepare_ms": NOW + 99_000, "complete_ms": NOW + 99_001}, []),
    ],
)  # fmt: skip
def test_slow_transactions(fields: dict[str, Any], labels: list[str]) -> None:
    assert _slow(**fields) == labels


@pytest.mark.parametrize(
    ("repeat", "labels"),
    [
        ({"offset": 6}, []),
        ({"offset": 8}, []),
        ({"offset": 5}, ["long_running", "near_timeout"]),
        ({"offset": 10}, ["long_running", "near_timeout"]),
        ({"offset": 6, "copy": 1}, ["long_running", "near_timeout"]),
        ({"offset": 6, "coordinator_partition": 2}, ["long_running", "near_timeout"]),
        ({"offset": 6, "transactional_id": "pay-1"}, ["long_running", "near_timeout"]),
    ],
)
def test_a_client_is_not_slow_where_the_coordinator_had_to_append_again(
    repeat: dict[str, Any], labels: list[str]
) -> None:
    late = {
        "prepare_offset": 8,
        "prepare_ms": NOW + 61_000,
        "complete_offset": 9,
        "complete_ms": NOW + 61_010,
    }
    assert _slow(repeat, **late) == labels


@pytest.mark.parametrize(("offset", "labels"), [(7, []), (8, []), (9, ["slow_markers"])])
def test_markers_are_not_slow_where_the_coordinator_had_to_append_again(
    offset: int, labels: list[str]
) -> None:
    assert _slow({"offset": offset}, complete_offset=8, complete_ms=NOW + 6_000) == labels


@pytest.mark.parametrize(
    ("fields", "title", "times"),
    [
        ({"prepare_ms": NOW + 49_000, "complete_ms": NOW + 49_010},
         "transactions of pay-0 come within 11 s of their timeout", "; it took 49 s, with a timeout of 60 s."),
        ({"prepare_ms": NOW + 9_880, "complete_ms": NOW + 9_900, "txn_timeout_ms": 9_000},
         "transactions of pay-0 take up to 9.88 s, their timeout is 9 s", "; it took 9.88 s, with a timeout of 9 s."),
        ({"complete_ms": NOW + 6_100}, "markers of transactions of pay-0 take up to 6 s", "Complete*; it took 6 s."),
    ],
)  # fmt: skip
def test_slow_transactions_are_told_with_their_times(
    fields: dict[str, Any], title: str, times: str
) -> None:
    transactions = of_rows([TRANSACTION | fields], slow_transaction.NUMBERS, slow_transaction.TEXTS)
    (finding,) = slow_transaction.find_slow(transactions, _repeats(), LIVED, SLOW)
    assert finding.title == title
    assert finding.explanation.endswith(times)


HIDDEN: dict[str, Any] = {
    "copy": 0, "coordinator_partition": 1, "transaction_offset": 5, "topic": "orders", "partition": 2,
    "first_offset": 10, "last_offset": 12, "record_count": 3,
}  # fmt: skip


def _timed_out(transactions: list[dict[str, Any]], *aborted: dict[str, Any]) -> list[str]:
    findings = slow_transaction.find_timed_out(
        of_rows([TRANSACTION | {"outcome": 0} | fields for fields in transactions], slow_transaction.NUMBERS,
                slow_transaction.TEXTS),
        of_rows([HIDDEN | row for row in aborted], slow_transaction.HIDDEN_NUMBERS, slow_transaction.HIDDEN_TEXTS),
        None,
    )  # fmt: skip
    return [finding.title for finding in findings]


def test_what_a_timeout_hides_is_counted() -> None:
    late = {"cause": "timeout"}
    own = {"cause": "client_abort", "first_step_offset": 9}
    first = "1 of 2 transactions of pay-0 was aborted at its timeout"
    assert _timed_out([own], {}) == []
    assert _timed_out([late, own], {}, {"transaction_offset": 9, "partition": 3}) == [
        f"{first}; 3 records hidden for good (orders-2, offsets 10 to 12)"
    ]
    assert _timed_out([late, own], {}, {"partition": 3, "record_count": 4}) == [
        f"{first}; 7 records hidden for good (2 partitions)"
    ]
    assert _timed_out([late, own], {"topic": "__consumer_offsets"}) == [first]
    assert _slow(cause="timeout", prepare_ms=NOW + 61_000, complete_ms=NOW + 61_010) == []


@pytest.mark.parametrize(("minutes", "is_named"), [(3, False), (5, True)])
def test_a_transaction_that_its_coordinator_never_ends(minutes: int, is_named: bool) -> None:
    transactions = of_rows([TRANSACTION | OPEN], slow_transaction.NUMBERS, slow_transaction.TEXTS)
    lived = {(0, 1, 0): measure_activity(np.arange(NOW, NOW + minutes * 60_000, 1_000))}
    (finding,) = slow_transaction.find_slow(transactions, _repeats(), lived, SLOW)
    assert ("KAFKA-8803" in finding.explanation) == is_named


def _fences(count: int, gap_ms: int, **fields: Any) -> list[str]:
    rows = [
        STEP | {"offset": n, "append_ms": NOW + n * gap_ms, "producer_epoch": n + 1, "previous_producer_epoch": n}
        | fields
        for n in range(count)
    ]  # fmt: skip
    findings = fencing_storm.find_in_steps(
        of_rows(rows, fencing_storm.NUMBERS, fencing_storm.TEXTS), STORM
    )
    return [finding.label for finding in findings]


ABORTED: dict[str, Any] = {"cause": "fence", "previous_state": ONGOING}


def test_fences() -> None:
    assert _fences(10, 10, **ABORTED) == ["storm", "id_reuse_race"]
    assert _fences(9, 10, **ABORTED) == ["id_reuse_race"]
    assert _fences(10, 100_000, **ABORTED) == ["id_reuse_race"]
    assert _fences(2, 10, **ABORTED) == []


def test_nobody_is_fenced_while_nothing_is_open() -> None:
    """Flink's pooled ids send InitProducerId before each transaction, whether the last one wrote anything or not."""
    assert _fences(99, 10) == []
    assert _fences(175, 500, previous_state=COMPLETE_COMMIT) == []


def test_epochs_that_no_transaction_uses() -> None:
    assert _fences(120, 60_000) == ["epoch_burn"]
    assert _fences(120, 60_000, transaction_version=2) == []
    assert _fences(120, 60_000, previous_state=COMPLETE_COMMIT) == []
    assert _fences(120, 86_400_000) == []


def _ids(rows: list[dict[str, Any]], steps: list[dict[str, Any]], limit: int = 3) -> list[str]:
    findings = id_hygiene.find_in_history(
        of_rows(rows, slow_transaction.NUMBERS, slow_transaction.TEXTS),
        of_rows(steps, id_hygiene.STEP_NUMBERS, id_hygiene.STEP_TEXTS),
        id_hygiene.HygieneLimits(limit, 900_000),
    )
    return [finding.label for finding in findings]


def test_ids() -> None:
    many = [TRANSACTION | {"transactional_id": f"order-{n}"} for n in range(3)]
    assert _ids(many, []) == ["unbounded_ids"]
    assert _ids(many, [], limit=4) == []
    assert _ids([*many, *many], []) == []
    assert _ids([TRANSACTION | {"txn_timeout_ms": 900_001}], []) == ["timeout_above_max"]
    assert _ids([TRANSACTION | {"txn_timeout_ms": 2147483647}], []) == []
    expiry = STEP | {"cause": "expiry", "offset": 4}
    assert _ids([], [STEP | {"cause": "init"}, expiry, STEP | {"cause": "init", "offset": 5}]) == [
        "idle_expired"
    ]
    assert _ids([], [STEP | {"cause": "init"}, expiry]) == []


def test_two_producer_ids_in_turn() -> None:
    older = ProducerExtent(0, "pay-0", 7, 0, "t", 0, 10, 40)
    newer = ProducerExtent(0, "pay-0", 8, 1, "t", 0, 30, 60)
    limits = id_hygiene.HygieneLimits(3, 900_000)
    assert [finding.label for finding in id_hygiene.find_interleaved([newer, older], limits)] == [
        "interleaved_producers"
    ]
    assert id_hygiene.find_interleaved([older._replace(last_offset=29), newer], limits) == []
    assert id_hygiene.find_interleaved([older, newer._replace(partition=1)], limits) == []


@pytest.mark.parametrize(
    ("name", "known"),
    [
        ("shop-orders-0_12", "shop-orders (Kafka Streams v1)"),
        ("shop-1f0e2c5a-0000-4000-8000-0123456789ab-3", "shop (Kafka Streams v2)"),
        ("connect-cluster-billing", "billing (Connect worker)"),
        ("sink-3-118", "sink (Flink)"),
        ("Sink: x-cbc357ccb763df2852fee8c4fc7d55f2-4", "Sink: x (Flink)"),
        ("pay-7", "pay"),
        ("alone", "alone"),
        ("", ""),
    ],
)
def test_applications(name: str, known: str) -> None:
    assert str(identify_application(name)) == known


def test_a_pattern_goes_first() -> None:
    assert identify_application("eu.pay.17", r"\w+\.(?P<application>\w+)\.\d+").name == "pay"
    assert identify_application("pay-7", r"\w+\.(?P<application>\w+)\.\d+").name == "pay"


PROMISE = {"copy": 0, "prepare_ms": NOW, "marker_ms": NOW + 4, "transactional_id": "pay-0"}


def _figures(*rows: dict[str, Any], until_ms: int = NOW) -> dict[tuple[str, int | None], float]:
    figures = compute_metrics(
        of_rows([TRANSACTION | {"start_ms": NOW} | row for row in rows], NUMBERS, TEXTS),
        of_rows([PROMISE][: len(rows)], ("copy", "prepare_ms", "marker_ms"), ("transactional_id",)),
        {(0, 1): until_ms},
        None,
    )
    return {(metric.name, metric.quantile): metric.value for metric in figures}


def test_figures() -> None:
    aborted = {
        "outcome": 0,
        "cause": "timeout",
        "ongoing_ms": NOW + 50,
        "transactional_id": "pay-1",
    }
    figures = _figures({}, aborted)
    assert figures["transactions_begun", None] == 2
    assert figures["transactions_ongoing", None] == 2
    assert figures["transactions_committed", None] == 1
    assert figures["transactions_timed_out", None] == 1
    assert figures["commit_latency", 95] == 10
    assert figures["marker_latency", 50] == 4
    assert ("transactions_prepared", None) not in figures
    assert ("epochs_burnt", None) not in figures


def test_a_decision_without_complete_is_no_end() -> None:
    stuck = {"state": 2, "is_ended": False, "complete_ms": None, "ongoing_ms": None}
    figures = _figures(stuck, until_ms=NOW + 90_100)
    assert figures["transactions_ongoing", None] == 1
    assert figures["transactions_prepared", None] == 1
    assert figures["commit_latency", 50] == 90_000
    assert ("transactions_committed", None) not in figures


def test_what_its_id_ended_has_ended_though_complete_is_gone() -> None:
    cut = {"state": 2, "complete_ms": None, "complete_offset": None}
    later = dict.fromkeys(("start_ms", "ongoing_ms", "prepare_ms", "complete_ms"), NOW + 5000)
    figures = _figures(cut, later | {"first_step_offset": 9}, until_ms=NOW + 90_100)
    assert figures["transactions_ongoing", None] == 1
    assert figures["transactions_committed", None] == 2
    assert figures["commit_latency", 99] == 0
    assert ("transactions_prepared", None) not in figures


def test_nothing_gives_no_figures() -> None:
    assert _figures() == {}
