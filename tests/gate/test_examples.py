"""The examples in the documentation are valid YAML, accepted settings and working commands."""

import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from jobs import explain
from pipeline.gate.suites import build_suites
from pipeline.settings.config import load
from pipeline.settings.sections import Gate
from pipeline.settings.suppressions import load as load_suppressions

DOCS = Path(__file__).resolve().parents[2] / "docs"


def _read_block(page: str, language: str, word: str) -> str:
    text = (DOCS / page).read_text(encoding="utf-8")
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)
    (block,) = [block for kind, block in blocks if kind == language and word in block]
    return block


@pytest.mark.parametrize("suppression", ["after_fence", "skips_on_purpose"])
def test_the_policy_is_accepted(tmp_path: Path, suppression: str) -> None:
    codes = list(explain.PAGES)
    (tmp_path / "audit.yaml").write_text(_read_block("reference/gate.md", "yaml", "require:"))
    (tmp_path / "suppressions.yaml").write_text(
        _read_block("reference/gate.md", "yaml", suppression)
    )
    config = load(str(tmp_path / "audit.yaml"), {}, codes)
    assert len(config.gate.rules) == 2
    assert config.suppressions == load_suppressions(str(tmp_path / "suppressions.yaml"), codes)
    (tmp_path / "report.yaml").write_text(_read_block("reference/report.md", "yaml", "report:"))
    load(str(tmp_path / "report.yaml"), {}, codes)


@pytest.mark.parametrize("name", ["github-actions.yml", "gitlab-ci.yml"])
def test_the_ci_jobs_run_the_audit_and_keep_its_files(name: str) -> None:
    text = (DOCS / "examples/ci-jobs" / name).read_text(encoding="utf-8")
    assert yaml.safe_load(text)
    assert "spark-submit.sh --input broker-logs --output audit" in text
    assert "audit/runs" in text


def test_cron_calls_a_script_of_the_repository() -> None:
    *_, script, _ = _read_block("guides/nightly.md", "", "audit  /opt").split()
    assert os.access(script.replace("/opt/kafka-transaction-audit", str(DOCS.parent)), os.X_OK)


def test_the_rules_on_records_are_accepted(tmp_path: Path) -> None:
    for page, word, count in (
        ("guides/ci.md", "unique: invoices", 3),
        ("reference/record-rules.md", "fan_out:", 8),
        ("reference/pipelines.md", "formats:", 1),
    ):
        (tmp_path / "audit.yaml").write_text(_read_block(page, "yaml", word))
        assert len(load(str(tmp_path / "audit.yaml"), {}).gate.records.rules) == count


def test_the_nightly_set_up_creates_all_that_the_page_uses(tmp_path: Path) -> None:
    page = (DOCS / "guides/nightly.md").read_text(encoding="utf-8")
    script = (
        _read_block("guides/nightly.md", "", "sudo install")
        .replace("sudo ", "")
        .replace("-o audit ", "")
    )
    steps = [line for line in script.splitlines() if "spark-submit.sh" not in line]
    commands = "\n".join(steps).replace("/opt/kafka-transaction-audit", str(DOCS.parent))
    for folder in ("/etc/audit", "/copies", "/audits"):
        commands = commands.replace(f" {folder}", f" {tmp_path}{folder}")
    subprocess.run(["bash", "-ec", commands], check=True)
    settings = re.findall(r"--conf (/[\w./-]+)", page)
    assert settings
    for path in settings:
        load(f"{tmp_path}{path}", {}, list(explain.PAGES))
    night = (tmp_path / "etc" / "audit" / "nightly.conf").read_text()
    for path in re.findall(r"^(?:COPIES|OUTPUT)=(/\w+)", night, re.M):
        assert Path(f"{tmp_path}{path}").is_dir()


def test_every_expectation_is_explained() -> None:
    text = (DOCS / "reference/gate.md").read_text(encoding="utf-8")
    first_cells = " ".join(re.findall(r"^\| (.*?) \| ", text, re.M))
    for expected in build_suites(Gate()):
        assert f"`{expected.name}`" in first_cells


def test_the_count_of_faults_is_true() -> None:
    from tests.gate.test_never_open import FAULTS

    assert len(FAULTS) >= 30
    assert f"| {len(FAULTS)} faults in the gate" in (DOCS / "reference/tested.md").read_text(
        encoding="utf-8"
    )
