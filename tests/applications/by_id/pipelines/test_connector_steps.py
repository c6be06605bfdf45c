"""The settings `version`, `dead_letters` and `starts` with `redact`, and in separate steps."""

import random

import pytest

from pipeline import audit
from pipeline.run.steps import handover
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas.delivery import DELIVERY
from tests.applications.by_id.pipelines.simulated_connectors import BY_KEY, LSN, OFFSETS, Sink
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS
from tests.applications.simulated import Broker
from tests.run.stages.test_audit_redacted import read_everything
from tests.spark.audits import run_audit

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full]

COUNTS = {"letters": (2, 1, 1), "versions": (1, 1, 0)}
"""The records of each topic that have arrived, are lost, and have a dead letter."""


def _audit(spark, root, **settings):
    broker = Broker(random.Random(0))
    letters = Sink(broker, "letters", "a1 b2 c? d3", "b2 d3", OFFSETS, starts="earliest")
    letters.letters = ("payroll-changelog", 0)  # Only topics of this form get a pseudonym.
    letters.reject("c?")
    versions = Sink(broker, "versions", "a1 b2 b3", "a1 b2", upserts=True, by=BY_KEY, version=LSN)
    return run_audit(
        spark,
        broker.write(root / "logs", is_running=True),
        root / "output",
        copy_started_ms=broker.now_ms + 10 * MAX_DELAY_MS,
        applications=[sink.declare(spark, root) for sink in (letters, versions)],
        **settings,
    )


def _read_counts(root, result):
    rows = RunTables(str(root / "output"), result.summary["run_id"]).read(DELIVERY).to_pylist()
    assert not [row["obstacle_text"] for row in rows if row["obstacle"]]
    return {
        row["topic"]: (row["arrived_count"], row["lost_count"], row["input_dead_letter_count"])
        for row in rows
    }


def test_a_redacted_audit_compares_connectors_without_their_names(spark, tmp_path):
    result = _audit(spark, tmp_path, redact=True)
    assert _read_counts(tmp_path, result) == COUNTS
    stored = read_everything(tmp_path / "output")
    names = ("connect-letters", "connect-versions", "sink_letters", "sink_versions", "payroll")
    assert "-changelog" in stored
    assert not [name for name in names if name in stored]


def test_later_steps_keep_the_declarations_of_connectors(spark, tmp_path):
    _audit(spark, tmp_path, stage="ingest")
    for step in ("replay", "detect"):
        own = Config(output=str(tmp_path / "output"), stage=step)
        config, record, _ = handover.take_over(own, ())
        result = audit.run(spark, config, earlier=record)
    assert _read_counts(tmp_path, result) == COUNTS
