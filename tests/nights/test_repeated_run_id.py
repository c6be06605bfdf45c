"""A night that replaces one of the same name still knows how far that one had read."""

import random

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from schemas import gold
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS
from tests.applications.by_id.pipelines.simulated_tables import TableJob
from tests.applications.simulated import Broker
from tests.spark.audits import run_audit

pytestmark = pytest.mark.slow


def test_the_same_id_hides_neither_a_gap_nor_a_lost_row(spark, tmp_path):
    broker = Broker(random.Random(1))
    job = TableJob(broker, tmp_path, "loaded", by="value.id").run().run(lambda row: row.offset != 4)
    unread, read = ("unread", 0), ("read", 0)

    def audit(logs):
        result = run_audit(
            spark,
            logs,
            tmp_path / "output",
            run_id="nightly",
            incremental=True,
            cluster_id="simulated",
            copy_started_ms=broker.now_ms,
            applications=[job.declare(spark, tmp_path)],
        )
        gaps = (row for row in read_doubts(result.summary) if row.kind is DoubtKind.RETENTION_GAP)
        losses = [
            row.record_count
            for row in result.findings
            if row.label == "lost" and row.status in gold.CURRENT
        ]
        return {key for doubt in gaps for key in doubt.partitions}, losses

    def copy(name):
        broker.now_ms += 2 * MAX_DELAY_MS
        return broker.write(tmp_path / name, is_running=True)

    for log in (unread, read):
        broker.produce(log, 5)
    assert audit(copy("first")) == (set(), [2])
    broker.produce(unread, 3)
    broker.log_starts |= {log: broker.get_end(log) for log in (unread, read)}
    for log in (unread, read):
        broker.produce(log, 2)
    job.expire().run()
    second = copy("second")
    assert audit(second) == ({unread}, [2])
    assert audit(second) == ({unread}, [2])
