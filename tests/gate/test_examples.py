"""The examples of the pages on CI and nights are what they say: YAML that parses, settings that are accepted."""

from __future__ import annotations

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


def _blocks(page: str, language: str) -> list[str]:
    text = (DOCS / page).read_text(encoding="utf-8")
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S)


def _block(page: str, language: str, word: str) -> str:
    (block,) = [candidate for candidate in _blocks(page, language) if word in candidate]
    return block


def test_the_policy_is_accepted(tmp_path: Path) -> None:
    codes = list(explain.PAGES)
    (tmp_path / "audit.yaml").write_text(_block("ci.md", "yaml", "require:"))
    (tmp_path / "suppressions.yaml").write_text(_block("ci.md", "yaml", "reason:"))
    config = load(str(tmp_path / "audit.yaml"), {}, codes)
    assert len(config.gate.rules) == 2
    assert config.suppressions == load_suppressions(str(tmp_path / "suppressions.yaml"), codes)
    (tmp_path / "report.yaml").write_text(_block("report.md", "yaml", "report:"))
    load(str(tmp_path / "report.yaml"), {}, codes)


@pytest.mark.parametrize("word", ["runs-on:", "artifacts:"])
def test_the_jobs_are_yaml_that_gates_and_keeps_the_files(word: str) -> None:
    text = _block("ci.md", "yaml", word)
    assert yaml.safe_load(text)
    assert "spark-submit.sh --input broker-logs --output audit" in text
    assert "audit/runs" in text


def test_cron_calls_a_script_of_the_repository() -> None:
    *_, script, _ = _block("nightly.md", "", "audit  /opt").split()
    assert os.access(script.replace("/opt/kafka-transaction-audit", str(DOCS.parent)), os.X_OK)


def test_the_rules_on_records_are_accepted(tmp_path: Path) -> None:
    for word, count in (("unique: invoices", 3), ("unique: [", 7)):
        (tmp_path / "audit.yaml").write_text(_block("records.md", "yaml", word))
        assert len(load(str(tmp_path / "audit.yaml"), {}).gate.records.rules) == count


def test_the_set_up_of_a_night_makes_what_it_uses(tmp_path: Path) -> None:
    page = (DOCS / "nightly.md").read_text(encoding="utf-8")
    script = _block("nightly.md", "", "sudo install").replace("sudo ", "").replace("-o audit ", "")
    steps = [line for line in script.splitlines() if "spark-submit.sh" not in line]
    there = "\n".join(steps).replace("/opt/kafka-transaction-audit", str(DOCS.parent))
    for folder in ("/etc/audit", "/copies", "/audits"):
        there = there.replace(f" {folder}", f" {tmp_path}{folder}")
    subprocess.run(["bash", "-ec", there], check=True)
    settings = re.findall(r"--conf (/[\w./-]+)", page)
    assert settings
    for path in settings:
        load(f"{tmp_path}{path}", {}, list(explain.PAGES))
    night = (tmp_path / "etc" / "audit" / "nightly.conf").read_text()
    for path in re.findall(r"^(?:COPIES|OUTPUT)=(/\w+)", night, re.M):
        assert Path(f"{tmp_path}{path}").is_dir()


def test_every_expectation_is_explained() -> None:
    text = (DOCS / "ci.md").read_text(encoding="utf-8")
    for expected in build_suites(Gate()):
        assert f"| `{expected.name}` | {expected.promise} |" in text


def test_the_count_of_faults_is_true() -> None:
    from tests.gate.test_never_open import FAULTS

    assert len(FAULTS) >= 30
    assert f"\n{len(FAULTS)} induced faults" in (DOCS / "ci.md").read_text(encoding="utf-8")
