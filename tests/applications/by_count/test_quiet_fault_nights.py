"""Incremental nights find a transactional skip and a shared prefix, and remember both after a compaction."""

import random

import pytest

from pipeline import audit
from pipeline.detect import fencing_storm
from pipeline.gold.registry.detectors import get_class
from pipeline.settings.config import Config
from tests.applications.by_count.test_shared_prefix import run_sink
from tests.applications.simulated import OFFSETS, STATES, Broker, Service

pytestmark = [pytest.mark.spark, pytest.mark.full]


def test_faults_that_span_two_nights(spark, tmp_path):
    broker, producers = Broker(random.Random(1), transaction_version=0), {}
    faulty, correct, clock = (
        Service(broker, name).run(7) for name in ("faulty", "correct", "clock")
    )

    def audit_night(name):
        broker.now_ms += 3_600_000
        clock.run(1)
        logs = str(broker.write(tmp_path / name))
        result = audit.run(
            spark, Config(inputs=(logs,), output=str(tmp_path / "out"), incremental=True)
        )
        assert result.exit_code == 0
        return sorted(
            (row.topic, row.label, row.status)
            for row in result.findings
            if row.code == fencing_storm.CODE or get_class(row).shows_unread_input
        )

    for prefix in ("shared", "single"):
        run_sink(broker, prefix, "1 2 3", producers)
    faulty.feed(10)
    correct.feed(10)
    assert audit_night("first") == []

    run_sink(broker, "shared", "4x 1 4 2 5", producers)
    run_sink(broker, "single", "4x 4 5x 5 6x 6", producers)
    later_starts = {log: broker.get_end(log) for log in correct.inputs}
    broker.log_starts |= {log: broker.get_end(log) for log in faulty.inputs}
    for app in (faulty, correct):
        app.start("a")
        app.run(2)
    broker.log_starts |= later_starts
    faults = [("faulty-in", "skipped_deleted_input"), ("shared", "id_reuse_race")]
    assert audit_night("second") == [(*fault, "new") for fault in faults]

    broker.compact(OFFSETS)
    broker.compact(STATES)
    assert audit_night("third") == [(*fault, "open") for fault in faults]
