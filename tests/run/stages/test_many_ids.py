"""The driver holds no more for many transactional ids than for few."""

from pathlib import Path
from unittest import mock

import pytest

from pipeline.answers import copy_ids, questions
from pipeline.answers.copy_tables import open_copies
from pipeline.model import row_limit
from pipeline.model.verdict import Verdict
from pipeline.replay.application import Committer, Framework
from pipeline.run.verdict import rejudge
from pipeline.settings.config import Config
from pipeline.storage.tables import queries
from pipeline.storage.tables.run_tables import RunTables
from tests.report.rendered import render_screen
from tests.run.stages.many_ids import name_streams_id, write_logs
from tests.spark.audits import run_audit

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full]
FEW, MANY, LIMIT = 80, 320, 10


def audit(spark, root, id_count):
    """Returns the result, and how many rows each query and each index of applications had."""
    sizes, fetch_rows = {}, queries.fetch_rows

    def count_rows(spark, query, *arguments):
        rows = fetch_rows(spark, query, *arguments)
        sizes[query.row_type] = max(sizes.get(query.row_type, 0), len(rows))
        return rows

    logs = write_logs(root / "logs", id_count, checkpoint_ms=120_000)
    with (
        mock.patch.object(queries, "fetch_rows", count_rows),
        mock.patch.object(row_limit, "MAX_ROWS", LIMIT),
        mock.patch.object(copy_ids, "ApplicationIndex", wraps=copy_ids.ApplicationIndex) as index,
    ):
        result = run_audit(spark, logs, root / "out", transaction_state_partitions=1)
    return result, sizes | {Committer: max(len(call.args[0]) for call in index.call_args_list)}


@pytest.fixture(scope="module")
def runs(spark, tmp_path_factory):
    return {count: audit(spark, tmp_path_factory.mktemp("ids"), count) for count in (FEW, MANY)}


def test_only_the_points_of_charts_grow(runs):
    few, many = runs[FEW][1], runs[MANY][1]
    grown = {kind for kind in many if many[kind] > few.get(kind, 0)}
    # A chart has a fixed number of points, which so few transactions do not reach.
    assert {kind for kind in grown if not kind.__module__.endswith("figures")} == set()


def test_minor_findings_that_are_left_out_stop_only_a_gate_that_they_could_fail(runs):
    result = runs[MANY][0]
    ((count,),) = result.summary["finding_limit"].values()
    assert (count["total"], count["omitted"]) == (MANY // 4, MANY // 4 - LIMIT)
    assert result.summary["verdict"] == Verdict.PASSED.value
    (note,) = result.summary["finding_limit_notes"].values()
    assert note["message"] in " ".join(render_screen(result.summary, result.findings).split())
    for gate, is_doubted in [
        ({"severity": "minor"}, True),
        ({"rules": [{"code": "slow_*", "severity": "info"}]}, True),
        ({"rules": [{"code": "id_hygiene", "severity": "info"}]}, False),
    ]:
        config = Config(output=str(Path(result.output_dir).parents[1]), gate=gate)
        doubts = rejudge.gate(config, []).summary["could_not_judge"]
        assert doubts == [note["message"]] * is_doubted


def test_applications_are_looked_up_in_rounds(runs, monkeypatch):
    monkeypatch.setattr(copy_ids, "_ROUND_PRODUCERS", 7)
    result = runs[FEW][0]
    tables = RunTables(str(Path(result.output_dir).parents[1]), result.run_id)
    (copy,) = open_copies(tables, result.summary, result.findings)
    assert copy.find_application("tx-00000013z-0").group_ids == ("billing",)
    assert copy.find_application("job-0-3").framework is Framework.FLINK
    assert copy.find_application(name_streams_id(FEW)).sends_offsets
    assert len(set().union(*copy.ids.search_committers("billing"))) == FEW // 4
    assert copy.ids.select(["job-0-3", "job", "\udcff", None]) == {"job-0-3"}
    assert "job-1-17" in questions.list_similar_names([copy], "jbo-1-17")
