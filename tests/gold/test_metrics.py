"""The figures of `gold.metric`. Each case is an application of its own, and one query computes them all."""

from unittest import mock

import numpy as np
import pyarrow as pa
import pytest

from pipeline.gold import metrics
from pipeline.silver.times import HOUR_MS
from pipeline.storage.arrow import build_arrow_schema
from schemas import silver
from schemas.codes import TXN_TOPIC
from tests.detect.test_health_rules import NOW, TRANSACTION

pytestmark = pytest.mark.spark
SPANS = (np.random.default_rng(0).integers(1, 12, (60, 2)).cumsum(axis=1) + NOW).tolist()
CASES = {
    "plain": [{}, {"outcome": 0, "cause": "timeout", "ongoing_ms": NOW + 50}],
    "stuck": [{"is_ended": False, "complete_ms": None, "ongoing_ms": None}],
    "cleaned": [
        {"complete_ms": None},
        dict.fromkeys(("ongoing_ms", "prepare_ms", "complete_ms"), NOW + 5000),
    ],
    "fenced": [{"outcome": 0, "cause": "fence", "prepare_epoch": 2, "complete_leader_epoch": 1}],
    "busy": [
        {"ongoing_ms": begin, "prepare_ms": begin, "complete_ms": end} for begin, end in SPANS
    ],
    "unnamed": [{}],
}


@pytest.fixture(scope="module")
def figures(spark):
    transactions = [
        TRANSACTION | {"start_ms": NOW, "transactional_id": f"{name}-{number}"} | row
        for name, rows in CASES.items()
        for number, row in enumerate(rows)
    ]
    log = {"copy": 0, "topic": TXN_TOPIC, "partition": 3, "is_replayed": True}
    frames = [
        spark.createDataFrame(pa.Table.from_pylist(rows, build_arrow_schema(table)))
        for table, rows in (
            (silver.TRANSACTION, transactions),
            (silver.TRANSACTION_PARTITION, [transactions[0] | {"marker_ms": NOW + 104}]),
            (silver.REPLICA, [log | {"read_until_ms": NOW + 90_100}]),
        )
    ]
    by_application = {}
    with mock.patch.object(metrics, "MAX_APPLICATIONS", len(CASES) - 1):
        for row in metrics.compute_metrics(*frames, None).collect():
            assert row.bucket_ms == HOUR_MS * (24 if row.unit == "epochs" else 1)
            assert row.bucket_start_ms == NOW - NOW % row.bucket_ms
            name = row.name.removeprefix("transactions_") + str(row.quantile or "")
            by_application.setdefault(row.application, {})[name] = row.value
    return by_application


def latency(name, value):
    return {f"{name}_latency{quantile}": value for quantile in (50, 95, 99)}


def test_a_commit_and_a_timeout(figures):
    counts = {"begun": 2, "ongoing": 2, "committed": 1, "aborted": 1, "timed_out": 1}
    assert figures["plain"] == counts | latency("commit", 10) | latency("marker", 4)


def test_a_decision_without_complete_is_no_end(figures):
    assert figures["stuck"] == {"ongoing": 1, "prepared": 1} | latency("commit", 90_000)


def test_a_transaction_has_ended_even_if_the_cleaner_removed_complete(figures):
    assert figures["cleaned"] == {"begun": 2, "ongoing": 1, "committed": 2} | latency("commit", 0)


def test_a_fence_burns_epochs_and_two_clocks_give_no_latency(figures):
    assert figures["fenced"] == {
        "begun": 1,
        "ongoing": 1,
        "aborted": 1,
        "fenced": 1,
        "epochs_burnt": 2,
    }


def test_peaks_and_percentiles_count_every_transaction_of_a_millisecond(figures):
    levels = [sum(begin <= time < end for begin, end in SPANS) for time, _ in SPANS]
    assert figures["busy"]["ongoing"] == max(levels)
    assert figures["busy"]["commit_latency50"] == np.median(np.diff(SPANS))


def test_only_the_busiest_applications_have_names(figures):
    assert set(figures) ^ set(CASES) == {"unnamed", "(other)"}
