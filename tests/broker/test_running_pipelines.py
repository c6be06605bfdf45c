"""Three incremental audits of real pipelines that keep running: Spark into Delta, Connect, relays and Kafka Streams."""

from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import pytest
from deltalake import DeltaTable
from pyspark.sql import SparkSession

from pipeline import audit
from pipeline.bronze.cluster.fetch import audit_input as fetch_input
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas import delivery, gold
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.lab import AUDIT_SETTINGS
from tests.lab.pipelines.scenario import Scenario, create_views, declare_pipelines
from tests.lab.pipelines.spark_jobs import OPTIMIZED
from tests.lab.pipelines.truth import Truth, read_truth
from tests.spark.audits import list_findings

pytestmark = [pytest.mark.broker, pytest.mark.full, pytest.mark.timeout(1200)]

FAULTS = {
    "spark-correct": None,
    "spark-earliest": "repeated",
    "spark-latest": "lost",
    "spark-foreach": "repeated",
    "spark-uncommitted": "aborted",
    "connect-correct": None,
    "connect-uncommitted": "aborted",
    "relay-correct": None,
    "relay-transactional": None,
    "relay-at-least-once": "repeated",
    "relay-commits-first": "lost",
    "relay-uncommitted": "aborted",
    "streams-correct": None,
}
"""Aborted records are delivered from the first day on. The other faults come from the crash on the second day."""
IN_FLIGHT = 4
"""So many orders are written just before each copy. They are not part of that night's truth."""
Rows = list[dict[str, Any]]
each_pipeline = pytest.mark.parametrize("pipeline", FAULTS)


class AuditedNight(NamedTuple):
    truth: dict[str, Truth]
    result: audit.AuditResult
    ranges: Rows
    counts: Rows

    def list_findings(self, pipeline: str) -> Rows:
        return [
            row
            for row in _select(list_findings(self.result), pipeline)
            if row["code"] == "delivery"
        ]


def _select(rows: Rows, pipeline: str) -> Rows:
    return [row for row in rows if Path(row["group_id"] or "").name == pipeline]


def audit_night(spark: SparkSession, config: Config, truth: dict[str, Truth]) -> AuditedNight:
    result = audit.run(spark, config)
    tables = RunTables(config.output, result.run_id)
    ranges, counts = tables.read(gold.AFFECTED_RANGE), tables.read(delivery.DELIVERY)
    return AuditedNight(truth, result, ranges.to_pylist(), counts.to_pylist())


@pytest.fixture(scope="module")
def nights(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> list[AuditedNight]:
    folder = tmp_path_factory.mktemp("pipelines")
    nights: list[AuditedNight] = []
    fetch_cluster = fetch_input.fetch_cluster

    def fetch_amid_orders(*arguments: Any) -> Any:
        scenario.write_orders(IN_FLIGHT)
        scenario.wait_for_markers()
        copy = fetch_cluster(*arguments)
        if len(nights) == 1:  # In the second night, tables and checkpoints are newer than the copy.
            scenario.write_orders(2)
            scenario.wait_for_pipelines()
        return copy

    with closing(run_lab(VERSIONS[0], folder / "lab", {})) as labs:
        scenario = Scenario(next(labs))
        settings = {
            "cluster": {"bootstrap_server": scenario.lab.cluster.bootstrap},
            "output": str(folder / "output"),
            "incremental": True,
            "applications": declare_pipelines(scenario.spark.folder),
            **AUDIT_SETTINGS,
        }
        with (
            closing(scenario.run_days()) as days,
            mock.patch.object(fetch_input, "fetch_cluster", fetch_amid_orders),
        ):
            for _ in days:
                create_views(spark, scenario.connect.folder)
                nights.append(
                    audit_night(spark, Config.model_validate(settings), read_truth(scenario))
                )
    return nights


@each_pipeline
def test_the_pipeline_really_has_its_fault(nights: list[AuditedNight], pipeline: str) -> None:
    effects = {FAULTS[pipeline]} - {None}
    assert [set(night.truth[pipeline].faults) for night in nights] == [
        effects & {"aborted"},
        effects,
        effects,
    ]


@each_pipeline
def test_the_findings_have_exactly_the_true_offsets(
    nights: list[AuditedNight], pipeline: str
) -> None:
    for night in nights:
        truth, findings = night.truth[pipeline], night.list_findings(pipeline)
        assert [finding["class"] for finding in findings] == list(truth.faults)
        for finding in findings:
            affected, reported = truth.faults[finding["class"]], []
            for row in night.ranges:
                if row["finding_id"] == finding["finding_id"]:
                    offsets = range(row["first_offset"], row["last_offset"] + 1)
                    places = [(row["topic"], row["partition"], offset) for offset in offsets]
                    records = (truth.readable | affected).intersection(places) | {
                        places[0],
                        places[-1],
                    }
                    assert (row["effect"], row["record_count"]) == (finding["class"], len(records))
                    assert row["is_exact"], row
                    reported += records
            assert sorted(reported) == sorted(affected)
            assert finding["certainty"] == "proven"
            assert (finding["severity"] == "info") == (pipeline == "relay-at-least-once")


@each_pipeline
def test_each_record_is_counted_once(nights: list[AuditedNight], pipeline: str) -> None:
    for night in nights:
        truth, rows = night.truth[pipeline], _select(night.counts, pipeline)
        assert {row["obstacle_text"] for row in rows} == {None}
        for effect in ("lost", "repeated", "aborted", "unexpected", "unchecked"):
            count = sum(row[f"{effect}_count"] for row in rows)
            assert count == len(truth.faults.get(effect, ())), effect
        decided = sum(row["arrived_count"] + row["lost_count"] for row in rows)
        assert decided >= truth.input_count
        assert decided + sum(row["pending_count"] for row in rows) == truth.input_count + IN_FLIGHT


@pytest.mark.parametrize("pipeline", [name for name, effect in FAULTS.items() if effect])
def test_a_fault_is_new_only_once(nights: list[AuditedNight], pipeline: str) -> None:
    findings = [finding for night in nights for finding in night.list_findings(pipeline)]
    assert len({finding["finding_id"] for finding in findings}) == 1
    assert [finding["status"] for finding in findings] == ["new"] + ["open"] * (len(findings) - 1)


def test_nothing_else_keeps_a_night_from_passing(nights: list[AuditedNight]) -> None:
    for night in nights:
        alarms = [row for row in list_findings(night.result) if row["severity"] != "info"]
        assert [row["title"] for row in alarms if row["code"] != "delivery"] == []
        assert night.result.summary["doubts"] == []
        assert night.result.exit_code == 1


@pytest.mark.parametrize("pipeline", OPTIMIZED)
def test_the_last_night_reads_the_optimized_table(
    nights: list[AuditedNight], pipeline: str
) -> None:
    before, after = (_select(night.counts, pipeline)[0] for night in nights[1:])
    history = DeltaTable(after["output"]).history()
    (version,) = (commit["version"] for commit in history if commit["operation"] == "OPTIMIZE")
    assert before["table_version"] < version <= after["table_version"]
