"""The highest value of all runs is the true count of an hour, although nights end in the middle of hours and days."""

import random
from collections import Counter

import pytest

from pipeline.run.nights import night
from pipeline.silver.times import DAY_MS, HOUR_MS
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.applications.simulated import Broker, Producer
from tests.spark.audits import run_audit
from tests.support.metrics import find_highest_counts

pytestmark = [pytest.mark.slow, pytest.mark.full]
ORDERS = ("orders", 0)
MINUTES = [range(-90, -15, 5), range(-15, 80, 5), range(80, 100, 5), range(100, 135, 5)]
"""When each night's transactions and rebalances happen, counted from a midnight."""


def test_four_nights_across_a_midnight(spark, tmp_path, monkeypatch):
    monkeypatch.setattr(night, "OVERLAP_RECORDS", 6)
    broker = Broker(random.Random(0))
    midnight_ms = (broker.now_ms // DAY_MS + 2) * DAY_MS
    producer = Producer(broker, "ticker-1")
    output = tmp_path / "output"
    truth = Counter()
    for number, minutes in enumerate(MINUTES):
        for minute in minutes:
            broker.now_ms = midnight_ms + minute * 60_000
            truth[broker.now_ms - broker.now_ms % HOUR_MS] += 1
            broker.assign("billing", {"member": [ORDERS]})
            producer.transact({ORDERS: 1})
        logs = broker.write(tmp_path / f"copy-{number}")
        result = run_audit(spark, logs, output, run_id=f"n{number}", incremental=True)
        assert result.summary["night"]["continued_from"] == (f"n{number - 1}" if number else None)

    def select(name):
        counts = find_highest_counts(output)
        return {start_ms: count for (own, _, start_ms), count in counts.items() if own == name}

    for name in ("transactions_begun", "transactions_committed", "group_rebalances"):
        assert select(name) == truth, name
    # Under transaction version 2, each transaction uses up one epoch.
    assert select("epochs_burnt") == {midnight_ms - DAY_MS: 18, midnight_ms: 27}

    # The last night stores the hours that it has touched, whole, and no others.
    last = RunTables(str(output), "n3").read(gold.METRIC, only={"name": ["transactions_committed"]})
    assert {row["bucket_start_ms"]: row["value"] for row in last.to_pylist()} == {
        midnight_ms + HOUR_MS: 12,
        midnight_ms + 2 * HOUR_MS: 3,
    }
