"""`redact: true`: no id in any output, and the same findings."""

import gzip
from collections import Counter
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest
from pyspark.sql import SparkSession

import kafka_transaction_audit as kta
from pipeline.audit import AuditResult
from pipeline.bronze.ingest.redaction import AS_THEY_ARE
from pipeline.model.errors import ConfigError, UsageError
from pipeline.run.verdict import rejudge
from pipeline.settings import secret
from pipeline.settings.config import Config
from pipeline.settings.sections import Selection
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze
from tests.report.rendered import render_screen
from tests.spark.audits import copy_side_by_side, list_findings, run_audit
from tests.support.plant import plant
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]
KEY = "a key of the tests, long enough"
SAME = (
    "code", "class", "severity", "certainty", "topic", "partition", "producer_id",
    "producer_epoch", "first_offset", "last_offset", "status",
)  # fmt: skip
PLANTED = ("storm", "idle_expired", "regressed", "producer_id_shared", "wrong_partition")


def read_ids(output: Path, run_id: str) -> set[str]:
    """Returns every transactional id and group of a run."""
    rows = RunTables(str(output), run_id).read(bronze.ENTRY, ["transactional_id", "group_id"])
    return {name for column in rows.columns for name in column.to_pylist() if name}


def read_everything(output: Path) -> str:
    """Returns the names and texts of all files of an output, with Parquet decoded."""
    texts = []
    for file in sorted(output.glob("**/*")):
        if file.suffix == ".parquet":
            texts.append(str(pq.ParquetFile(file).read().to_pydict()))
        elif file.suffix == ".gz":
            texts.append(gzip.decompress(file.read_bytes()).decode())
        elif file.is_file():
            texts.append(file.read_bytes().decode("utf-8", "replace"))
        texts.append(file.name)
    return "\n".join(texts)


def read_screen(result: AuditResult) -> str:
    return " ".join(render_screen(result.summary, result.findings).split())


def count_findings(result: AuditResult) -> Counter[tuple[Any, ...]]:
    return Counter(tuple(finding[name] for name in SAME) for finding in list_findings(result))


def test_no_name_leaves(
    spark: SparkSession, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folders = {f"host-of-{name}": tmp_path / "planted" / name for name in PLANTED}
    for name in PLANTED:
        plant(name, recording("02") / "logs", folders[f"host-of-{name}"])
    tree = copy_side_by_side(
        folders | {"first-host": recording("16a") / "logs"}, tmp_path / "tree-of-host-7"
    )
    plain = run_audit(spark, tree, tmp_path / "plain", deep=True)
    ids = read_ids(tmp_path / "plain", plain.run_id) | {*folders, "first-host", "tree-of-host-7"}
    assert len(ids) > 10
    text = read_everything(tmp_path / "plain")
    assert all(name in text for name in ids)
    monkeypatch.setenv(secret.VARIABLE, KEY)
    monkeypatch.setattr("sys.argv", ["audit", "--input", str(tree), "--group=g"])
    hidden = run_audit(spark, tree, tmp_path / "hidden", deep=True, redact=True)
    text = read_everything(tmp_path / "hidden") + read_screen(hidden)
    assert [transactional_id for transactional_id in sorted(ids) if transactional_id in text] == []
    assert KEY not in text
    assert hidden.summary["redaction"]["text"] in read_screen(hidden)
    assert hidden.summary["command_line"] == ["spark-submit.sh", "--input", "***", "--group=***"]
    assert count_findings(plain) == count_findings(hidden)
    assert (plain.verdict, plain.exit_code) == (hidden.verdict, hidden.exit_code)
    with pytest.raises(UsageError, match=f"{AS_THEY_ARE}.*--output"):
        run_audit(spark, tree, tmp_path / "plain", redact=True)
    pseudonym = next(
        row["transactional_id"] for row in list_findings(hidden) if row["transactional_id"]
    )
    run = kta.open_run(tmp_path / "hidden", spark=spark)
    picture = kta.pictures.draw_transactional_id(run, pseudonym).to_json()
    assert pseudonym in picture
    assert [name for name in sorted(ids) if name in picture] == []
    selecting = Config(
        output=str(tmp_path / "hidden"), selection=Selection(transactional_id=pseudonym)
    )
    assert {row["transactional_id"] for row in rejudge.report(selecting).examples} == {pseudonym}
    monkeypatch.delenv(secret.VARIABLE)
    with pytest.raises(ConfigError, match=secret.VARIABLE):
        rejudge.report(selecting.model_copy(update={"selection": Selection(group="orders")}))


@pytest.mark.full
def test_without_a_key_runs_do_not_compare(
    spark: SparkSession, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(secret.VARIABLE, raising=False)
    source, output = recording("08a") / "logs", tmp_path / "out"
    first = run_audit(spark, source, output, redact=True, run_id="first")
    second = run_audit(spark, source, output, redact=True, run_id="second")
    assert second.summary["redaction"]["text"] in read_screen(second)
    assert first.summary["redaction"]["key_name"] != second.summary["redaction"]["key_name"]
    assert {finding["status"] for finding in list_findings(second)} == {"new"}
