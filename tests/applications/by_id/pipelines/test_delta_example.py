"""The commands of `docs/examples/delta-table` give what its page says."""

import json
import re
import runpy
import shutil
import sys
from pathlib import Path

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.model.installation import ROOT
from tests.e2e.processes import run_command
from tests.support.score import is_alarm, read_findings

pytestmark = [pytest.mark.slow, pytest.mark.full]
EXAMPLE = Path("docs/examples/delta-table")


@pytest.mark.usefixtures("spark")
def test_only_the_skipped_orders_are_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    # As in a new clone, the files are younger than the recording.
    shutil.copytree(ROOT / EXAMPLE, tmp_path / EXAMPLE, copy_function=shutil.copyfile)
    monkeypatch.chdir(tmp_path)
    audit, show = re.findall(
        r"^\./spark-submit\.sh (.*)", (EXAMPLE / "README.md").read_text(), re.M
    )
    # The shared session was started in another folder.
    assert cli.run([str(tmp_path / word) if "/" in word else word for word in audit.split()]) == 1
    (run,) = tmp_path.glob("audit-output/delta-table/runs/2*")
    (finding,) = filter(is_alarm, read_findings(run))
    assert (finding["class"], finding["record_count"]) == ("lost", 5)
    assert "new checkpoint at offset 32" in finding["title"]
    assert cli.run(show.split()) == 0
    words = " ".join(capsys.readouterr().out.split())
    assert "orders-0 offsets 26..30" in words
    assert all(count in words for count in ("30 arrived", "2 pending", "5 lost")), words


@pytest.mark.usefixtures("spark")
def test_three_steps_find_the_loss_and_the_repair_resolves_it(tmp_path: Path) -> None:
    example, output = shutil.copytree(ROOT / EXAMPLE, tmp_path / "example"), str(tmp_path / "out")
    inputs = ["--input", str(example / "kafka"), "--conf", str(example / "audit.yaml")]
    steps = ["ingest", *inputs], ["replay"], ["detect"], ["gate"]
    assert [cli.run([*step, "--output", output]) for step in steps] == [0, 0, 1, 1]
    runpy.run_path(str(example / "repair.py"), run_name="__main__")
    assert cli.run(["detect", "--output", output]) == 0
    findings = kta.open_run(output).findings
    assert list(findings[findings["class"] == "lost"]["status"]) == ["resolved"]


def test_a_dataframe_stands_for_the_table(spark, tmp_path: Path) -> None:
    rows = spark.read.format("delta").load(str(ROOT / EXAMPLE / "table"))
    rows = rows.union(rows.where("offset = 3"))
    job = {
        "checkpoint": ROOT / EXAMPLE / "checkpoint",
        "outputs": {"table": rows, "partition": "partition", "offset": "offset"},
        "outputs_per_input": 1,
        "max_delay": "10s",
    }
    run = kta.audit(ROOT / EXAMPLE / "kafka", output=tmp_path, settings={"applications": [job]})
    with pytest.raises(AssertionError, match="30 arrived, 2 pending, 5 lost, 1 repeated"):
        run.assert_passed()


@pytest.mark.spark
@pytest.mark.parametrize("is_redacted", [True, False])
def test_a_failed_task_leaves_neither_sql_nor_a_redacted_path(tmp_path: Path, is_redacted) -> None:
    table = shutil.copytree(ROOT / EXAMPLE / "table", tmp_path / "confidential")
    min(table.glob("*.parquet")).unlink()
    query = "SELECT 0 AS partition, int(concat('confidential', id)) AS offset FROM range(9)"
    source = {"table": str(table)} if is_redacted else {"query": query}
    job = {
        "checkpoint": str(ROOT / EXAMPLE / "checkpoint"),
        "outputs": source | {"partition": "partition", "offset": "offset"},
        "outputs_per_input": 1,
    }
    settings, output = tmp_path / "audit.yaml", tmp_path / "out"
    settings.write_text(json.dumps({"applications": [job], "redact": is_redacted}))
    done = run_command(
        sys.executable,
        "-m",
        "jobs",
        "--input",
        EXAMPLE / "kafka",
        "--conf",
        settings,
        "--output",
        output,
        cwd=ROOT,
    )
    assert done.returncode == 3, done.stderr
    assert "confidential" not in done.stdout + done.stderr
    files = [file for file in output.rglob("*") if file.is_file()]
    assert [file for file in files if b"confidential" in file.read_bytes()] == []
