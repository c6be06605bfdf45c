"""`runs/latest`, and `metrics.prom` as Prometheus' own parsers read it."""

import re
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import parser
from prometheus_client.openmetrics import parser as strict_parser

from jobs import cli
from pipeline.run.verdict.open_metrics import format_metrics
from pipeline.storage import store, unfinished
from pipeline.storage.tables.run_tables import RunTables
from tests.support import s3_server, stored_output
from tests.support.stored_output import START_MS, finding, summary


def parse_metrics(text: str) -> dict[str, float]:
    samples, classic_samples = (
        [
            sample
            for family in module.text_string_to_metric_families(text)
            for sample in family.samples
        ]
        for module in (strict_parser, parser)
    )
    assert samples == classic_samples
    return {
        " ".join([name.removeprefix("kafka_transaction_audit_"), *list(labels.values())[1:]]): value
        for name, labels, value, *_ in samples
    }


def judge_run(output: Any, run_id: str, sequence: int, findings: list[Any]) -> None:
    stored_output.write(
        output, stored_output.tables(findings), summary(run_id=run_id), sequence, run_id
    )
    assert cli.run(["gate", "--output", str(output), "--run-id", run_id]) == len(findings)


@pytest.mark.slow
@pytest.mark.parametrize("newest", ["tuesday", "latest"])
def test_latest_leads_to_the_newest_run_and_is_no_run(tmp_path: Path, newest: str) -> None:
    latest = tmp_path / "runs" / "latest"
    judge_run(tmp_path, newest, 2, [finding()])
    assert max(latest.parent.iterdir(), key=lambda folder: folder.stat().st_mtime_ns).name == newest
    judge_run(tmp_path, "monday", 1, [])
    assert (latest / "run_id").read_text() == f"{newest}\n"
    (page,) = re.findall('url=(.*)"', (latest / "index.html").read_text())
    assert "<title>FAILED" in (latest / page).read_text()
    metrics = parse_metrics((latest / "metrics.prom").read_text())
    assert metrics["verdict failed"] == metrics["findings critical"] == 1
    assert metrics["findings major"] == 0
    for name in ("summary.json", "findings.jsonl", "summary.md", "junit.xml", "report.html"):
        assert len(list(tmp_path.glob(f"runs/*/{name}"))) == 2


@pytest.mark.full
def test_latest_on_an_object_store(monkeypatch: pytest.MonkeyPatch) -> None:
    with s3_server.start_moto() as address:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://{address}")
        monkeypatch.setenv("AWS_REGION", "us-east-1")
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")
        s3_server.boto3.client("s3", endpoint_url=f"http://{address}").create_bucket(
            Bucket="latest"
        )
        judge_run("s3://latest/out", "monday", 1, [])
        assert "../monday/report.html" in store.read_text("s3://latest/out/runs/latest/index.html")


@pytest.mark.parametrize(
    ("is_open", "after_ms", "seconds"), [(False, None, 0), (True, START_MS, 90), (True, None, None)]
)
def test_an_unknown_age_is_not_zero(
    tmp_path: Path, is_open: bool, after_ms: int | None, seconds: int | None
) -> None:
    rows, run = stored_output.tables(), summary(cluster_id='a"b\\\n')
    run["timing"]["now_ms"] = run["coverage"]["last_broker_ms"] + 1500
    rows["replica"][0]["read_until_ms"] = START_MS + 90_000
    transaction, *_ = [row for row in rows["partition_history"] if row["kind"] == "partition_txn"]
    transaction.update(is_open=is_open, after_ms=after_ms)
    metrics = parse_metrics(
        format_metrics(RunTables(stored_output.write(tmp_path, rows, run), run["run_id"]), run)
    )
    assert metrics.get("oldest_open_transaction_seconds") == seconds
    assert (metrics["blocked_partitions"], metrics["copy_age_seconds"]) == (is_open, 1.5)


@pytest.mark.parametrize(("fetched_s_ago", "exit_code"), [(60, 0), (7200, 1)])
def test_a_quiet_cluster_is_as_old_as_its_fetch(tmp_path, fetched_s_ago, exit_code):
    run = summary()
    now_ms = run["coverage"]["last_broker_ms"] + 86_400_000
    run["timing"]["now_ms"] = now_ms
    run["coverage"]["fetched_ms"] = now_ms - fetched_s_ago * 1000
    output = stored_output.write(tmp_path / "out", stored_output.tables(), run)
    settings = tmp_path / "audit.yaml"
    settings.write_text(f"now_ms: {now_ms}\ngate: {{max_copy_age_ms: 1h}}")
    assert cli.run(["gate", "--output", output, "--conf", str(settings)]) == exit_code
    metrics = parse_metrics(Path(output, "runs/latest/metrics.prom").read_text())
    assert metrics["copy_age_seconds"] == fetched_s_ago


def test_show_says_that_the_first_audit_has_not_finished(tmp_path, capsys):
    """Only an output in which no audit has started gets the advice to start one."""
    assert cli.run(["show", "--output", str(tmp_path)]) == 2
    assert "--input" in capsys.readouterr().err
    unfinished.mark(str(tmp_path))
    assert cli.run(["show", "--output", str(tmp_path)]) == 2
    printed = capsys.readouterr().err
    assert str(tmp_path) in printed
    assert "--input" not in printed
