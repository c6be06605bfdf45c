"""Compares findings with the `expect.json` of a recording, by the rules of `pipeline.report.expectation`."""

import json
from pathlib import Path
from typing import Any

from pipeline.report import expectation

Finding = dict[str, Any]
matches, is_alarm = expectation.matches, expectation.is_alarm


def read_expectation(recording: Path) -> dict[str, Any]:
    return json.loads((recording / "expect.json").read_text())


def read_findings(run_folder: Path) -> list[Finding]:
    """Returns the `findings.jsonl` of one run."""
    lines = (run_folder / "findings.jsonl").read_text().splitlines()
    return [json.loads(line) for line in lines if line.strip()]


def find_mismatches(
    findings: list[Finding], expect: dict[str, Any], exit_code: int | None = None
) -> list[str]:
    """Returns a line for each mismatch, and one for an exit code that `exit` does not allow."""
    wrong = expectation.find_mismatches(findings, expect)
    if exit_code is not None and exit_code not in expect.get("exit", [exit_code]):
        wrong.append(f"exit code {exit_code} is none of {expect['exit']}")
    return wrong


def format_finding(finding: Finding) -> str:
    """Formats a finding as one line."""
    names = ("code", "class", "severity", "certainty", "topic", "partition", "producer_id",
             "transactional_id", "first_offset", "reason")  # fmt: skip
    return " ".join(f"{finding[name]}" for name in names if finding.get(name) is not None)
