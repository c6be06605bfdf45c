"""An output of each released version opens whole and goes on with the next night."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from deltalake import DeltaTable
from pyspark.sql import SparkSession

from jobs import cli
from pipeline import catalog
from pipeline.applications.by_id.record_rules.suite import build_suite
from pipeline.earlier_releases.layouts import INDEXED_COLUMNS
from pipeline.report.figures.facts import NO_FIGURES
from pipeline.run.verdict import rejudge
from pipeline.settings.record_rules import SameKeys
from pipeline.spark import session
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import DOCUMENTED, bronze, gold, silver
from tests.report.rendered import list_numbers
from tests.spark.audits import run_audit
from tests.storage.released import (
    RELEASES,
    RUNS,
    predict_next_night,
    read_statuses,
    refuse_spark,
    unpack,
)
from tests.support.recordings import recording
from tests.support.texts import extract_commands

pytestmark = pytest.mark.slow

OF_FORMATS_1_AND_2 = pytest.mark.parametrize("output", RELEASES[:2], indirect=True)


@pytest.fixture(params=RELEASES)
def output(tmp_path: Path, request: pytest.FixtureRequest) -> str:
    return unpack(tmp_path, request.param)


def test_the_tables_hold_all_findings_and_statuses(output: str) -> None:
    statuses = set(read_statuses(output, "wednesday").values())
    assert statuses == {"new", "open", "resolved", "suppressed"}
    for run_id in RUNS:
        findings = rejudge.load(output, run_id).findings
        assert {finding.finding_id: finding.status for finding in findings} == read_statuses(
            output, run_id
        )


def test_its_advice_has_commands_to_copy(output: str) -> None:
    findings = rejudge.load(output, "monday").findings
    rows = RunTables(output, "monday").read(gold.FINDING).to_pylist()
    assert sorted(str(finding.advice) for finding in findings) == sorted(
        row["advice"] for row in rows
    )
    hangs = [finding for finding in findings if finding.code == "hanging_transaction"]
    assert hangs
    assert all(" abort " in " ".join(extract_commands(hang)) for hang in hangs)


def test_show_finds_every_finding(output: str, capsys: pytest.CaptureFixture[str]) -> None:
    Path(output, "runs", "monday", "findings.jsonl").touch()  # As copying the output may do.
    for finding_id, status in read_statuses(output, "wednesday").items():
        assert cli.run(["show", finding_id[:12], "--output", output]) == 0
        assert status in capsys.readouterr().out


@OF_FORMATS_1_AND_2
def test_without_spark_report_and_gate_give_the_same_answer(
    output: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    refuse_spark(monkeypatch)
    folder, statuses = Path(output, "runs", "tuesday"), read_statuses(output, "tuesday")
    before = json.loads((folder / "summary.json").read_text())
    shutil.rmtree(folder)
    assert cli.run(["report", "--output", output, "--run-id", "tuesday"]) == 0
    page = (folder / "report.html").read_text()
    assert "h-topic-3" in page
    assert NO_FIGURES in page
    assert (
        len(re.findall(f'answer unknown">[^<]*</span></td><td>{re.escape(NO_FIGURES)}', page)) == 9
    )
    assert "no Java" in (folder / "figures.log").read_text()
    assert cli.run(["gate", "--output", output, "--run-id", "tuesday"]) == 1
    after = json.loads((folder / "summary.json").read_text())
    assert read_statuses(output, "tuesday") == statuses
    assert after["gate"]["failing"] == before["gate"]["failing"]
    # A topic without findings passes only if all expectations on the old tables hold.
    selection = ("--run-id", "tuesday", "--topics", "__transaction_state")
    assert cli.run(["gate", "--output", output, *selection]) == 0


@OF_FORMATS_1_AND_2
@pytest.mark.spark
def test_report_computes_the_figures_once(
    spark: SparkSession, output: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read_sentences() -> list[str]:
        page = Path(output, "runs", "tuesday", "report.html").read_text()
        return re.findall("<figcaption><h3>.*", page)

    released = read_sentences()
    assert cli.run(["report", "--output", output, "--run-id", "tuesday"]) == 0
    computed = read_sentences()
    assert len(computed) == len(released) == 8
    assert list_numbers(computed[-1]) == list_numbers(released[-1]) == "6 6 6"
    monkeypatch.setattr(session, "build", lambda **_: pytest.fail("Spark was started"))
    assert cli.run(["gate", "--output", output, "--run-id", "tuesday"]) == 1
    assert read_sentences() == computed


@pytest.mark.parametrize("output", RELEASES[2:], indirect=True)
def test_report_and_gate_need_no_spark_from_format_3_on(
    output: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "build", lambda **_: pytest.fail("Spark was started"))
    assert cli.run(["report", "--output", output, "--run-id", "tuesday"]) == 0
    assert NO_FIGURES not in Path(output, "runs", "tuesday", "report.html").read_text()
    assert cli.run(["gate", "--output", output, "--run-id", "tuesday"]) == 1


def test_a_deleted_finding_is_noticed(output: str, capsys: pytest.CaptureFixture[str]) -> None:
    DeltaTable(stored.locate(gold.FINDING, output)).delete("status = 'resolved'")
    assert cli.run(["gate", "--output", output]) == 4
    assert "gold/finding" in capsys.readouterr().err


def test_a_commit_turns_the_statistics_on(tmp_path: Path) -> None:
    output = unpack(tmp_path)
    folder = stored.locate(gold.FINDING, output)
    assert DeltaTable(folder).metadata().configuration[INDEXED_COLUMNS] == "0"
    stored.replace_rows([], gold.FINDING, output, "thursday")
    assert DeltaTable(folder).metadata().configuration[INDEXED_COLUMNS] == "-1"


@pytest.mark.parametrize(
    ("later_keys", "written", "doubt_count"), [({}, 3, 0), ({}, 2, 1), ({"patterns": {}}, 2, 0)]
)
def test_equal_sets_of_keys_do_not_prove_equal_records(
    later_keys: dict[str, object], written: int, doubt_count: int
) -> None:
    rule = SameKeys.model_validate({"from": "orders", "to": "invoices"})
    totals = {"tombstones": 0, "without_key": 0, "gaps": [], "is_final": True}
    topics = {"orders": totals | {"records": 3}, "invoices": totals | {"records": written}}
    measured = {"topics": topics, "comparisons": {rule.name: {}}, **later_keys}
    assert len(build_suite(rule, measured).doubts) == doubt_count


def test_a_lost_table_of_findings_is_not_an_empty_one(
    output: str, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.rmtree(Path(output, "gold", "finding"))
    assert cli.run(["gate", "--output", output]) == 2
    assert "gold/finding" in capsys.readouterr().err


def test_stored_tables_need_no_pyspark() -> None:
    code = "import sys, pipeline.storage.tables.stored; sys.exit('pyspark' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.spark
def test_the_catalog_opens_it_and_the_next_night_goes_on(spark: SparkSession, output: str) -> None:
    assert catalog.open_tables(spark, output) == "wednesday"
    for table in DOCUMENTED.values():
        assert set(table.add_code_names().names) <= set(spark.table(table.view_name).columns)
    rows = spark.sql("SELECT finding_id, status FROM gold_finding WHERE run_id = 'wednesday'")
    assert dict(rows.collect()) == read_statuses(output, "wednesday")
    derived = {
        table: spark.table(table.view_name).toArrow() for table in (silver.LSO, silver.TRANSACTION)
    }
    assert set(derived[silver.TRANSACTION]["outcome_name"].to_pylist()) >= {"COMMIT", "ABORT"}
    assert spark.table("bronze_sidecar").filter("entry_kind = 'aborted_txn'").take(1)
    run_audit(spark, recording("07") / "logs", Path(output), run_id="thursday", keep_runs=2)
    assert read_statuses(output, "thursday") == predict_next_night(output)
    assert stored.list_runs(bronze.ENTRY, output) == {"wednesday", "thursday"}
    assert stored.list_runs(silver.TRANSACTION, output) == {"wednesday", "thursday"}
    for table, rows in derived.items():
        run_ids = DeltaTable(stored.locate(table, output)).to_pyarrow_dataset().to_table()["run_id"]
        assert run_ids.to_pylist().count("thursday") == len(rows) > 0
    fields = DeltaTable(stored.locate(gold.FINDING, output)).schema().fields
    assert all(field.metadata["comment"] for field in fields)


@OF_FORMATS_1_AND_2
def test_a_run_that_is_repeated_leaves_the_shared_tables(output: str) -> None:
    stored.replace_rows([], silver.OWNER, output, "monday")
    assert stored.list_runs(silver.OWNER, output) == {"tuesday", "wednesday"}
