"""The gate never fails open.

A healthy run exits with 0. Each fault in its tables, files or settings, in Great Expectations or in the process itself
gives another exit code, and no summary that says `passed`.
"""

import json
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import Mock

import pytest

from jobs import __main__ as process
from pipeline.gate import checkpoint, frames
from pipeline.run.verdict import conclusion
from tests.gate.test_checkpoint import remove, update
from tests.support import stored_output
from tests.support.stored_output import finding


class Fault(NamedTuple):
    """The differences from a healthy run. `files` is a pattern and a function that damages each matching file."""

    finding: dict | None = None
    conf: str = ""
    suppression: dict | None = None
    summary: dict | None = None
    rows: object = None
    files: tuple = ()
    arguments: tuple = ()
    patch: tuple = ()


SUPPRESSION = {
    "code": "hanging_transaction",
    "scope": {"topic": "orders"},
    "reason": "reviewed",
    "owner": "payments",
    "expires": "2027-01-31",
}


def run_gate(output, monkeypatch, fault):
    if fault.patch:
        monkeypatch.setattr(*fault.patch)
    if fault.rows:
        fault.rows(output.tables)
    output.write(*filter(None, [fault.finding]), **fault.summary or {})
    for file in sorted(output.root.glob(fault.files[0])) if fault.files else ():
        fault.files[1](file)
    monkeypatch.chdir(output.root)
    Path("audit.yaml").write_text(fault.conf or "suppressions: suppressions.yaml")
    if fault.suppression is not None:
        entry = SUPPRESSION | fault.suppression
        Path("suppressions.yaml").write_text(json.dumps({"suppressions": [entry]}))
    options = ["--output=.", "--conf=audit.yaml", "--now=2026-11-26T03:00Z", "--format=json"]
    monkeypatch.setattr(sys, "argv", ["jobs", "gate", *options, *fault.arguments])
    return process.main()


def raise_in(module, name, error):
    return Fault(patch=(module, name, Mock(side_effect=error)))


def return_from(module, name, result):
    return Fault(patch=(module, name, Mock(return_value=result)))


def cut_in_half(file):
    file.write_bytes(file.read_bytes()[: file.stat().st_size // 2])


def lose_first_commits(file):
    file.rename(file.with_name(f"{9:020}.json")).write_text("{}")


FAULTS = {
    "new finding": Fault(finding()),
    "open finding": Fault(finding(status="open")),
    "suppression of another topic": Fault(finding(topic="other"), suppression={}),
    "expired suppression": Fault(finding(), suppression={"expires": "2026-11-25"}),
    "removed suppression": Fault(finding(status="suppressed")),
    "stricter rule": Fault(
        finding(severity="minor", certainty="suspicion"),
        "gate: {rules: [{code: 'hanging_*', severity: minor, certainty: suspicion}]}",
    ),
    "required detector without input": Fault(
        conf="gate: {require: [offset_race]}",
        summary={"detectors": {"offset_race": "not attempted: needs x"}},
    ),
    "unknown required detector": Fault(conf="gate: {require: [no_such]}"),
    "unknown setting": Fault(conf="gate: {severty: major}"),
    "suppression without a reason": Fault(suppression={"reason": ""}),
    "suppression of everything": Fault(suppression={"scope": {}}),
    "suppression that never expires": Fault(suppression={"expires": "never"}),
    "suppression of an unknown detector": Fault(suppression={"code": "no_such"}),
    "missing file of suppressions": Fault(conf="suppressions: absent.yaml"),
    "old copy": Fault(conf="gate: {max_copy_age_ms: 1000}"),
    "copy of unknown age": Fault(
        conf="gate: {max_copy_age_ms: 7d}",
        summary={"coverage": stored_output.summary()["coverage"] | {"last_broker_ms": None}},
    ),
    "absent partition": Fault(summary={"could_not_judge": ["orders-7 is absent"]}),
    "no Kafka files": Fault(summary={"could_not_judge": ["no Kafka log files were found"]}),
    # Tables and their files
    "lost batch": Fault(rows=remove("batch")),
    "null in a key": Fault(rows=update("batch", position=None)),
    "unaccounted bytes": Fault(rows=update("segment", size_bytes=201)),
    "unknown status": Fault(finding(status="ignored")),
    "no output": return_from(stored_output, "write", None),
    "unknown run": Fault(arguments=("--run-id", "absent")),
    "lost file": Fault(files=("silver/transaction/*/*.parquet", Path.unlink)),
    "cut file": Fault(files=("bronze/entry/*/*/*.parquet", cut_in_half)),
    "lost findings": Fault(finding(), files=("gold/finding/*/*.parquet", Path.unlink)),
    "invalid log": Fault(files=("silver/*/_delta_log/*.json", lambda file: file.write_text("{"))),
    "lost log": Fault(files=("bronze/entry/_delta_log/*.json", Path.unlink)),
    "lost commits": Fault(files=("silver/replica/_delta_log/*.json", lose_first_commits)),
    "invalid summary": Fault(
        patch=(stored_output, "json", SimpleNamespace(dumps=Mock(return_value="{")))
    ),
    # Great Expectations
    "no context": raise_in(checkpoint.gx, "get_context", RuntimeError("no context")),
    "crashing frame": raise_in(frames, "tabulate_keys", KeyError("duplicates")),
    "crashing counts": raise_in(checkpoint, "build_profile", MemoryError()),
    "unmeasured value": return_from(
        frames, "tabulate_offsets", [{"missing": 0}, {"missing": None}]
    ),
    "result without success": return_from(checkpoint, "_validate", {"success": None, "result": {}}),
    "no expectation": return_from(checkpoint, "build_suites", ()),
    # The process
    "unwritable junit.xml": raise_in(conclusion, "render_junit", OSError(28, "No space left")),
    "unwritable page": raise_in(conclusion, "render_page_files", OSError(28, "No space left")),
    "unwritable summary": raise_in(conclusion, "write_json", OSError(30, "Read-only")),
    "library exits with 0": raise_in(conclusion, "conclude", SystemExit(0)),
    "interrupt": raise_in(checkpoint, "judge", KeyboardInterrupt()),
    "recursion": raise_in(checkpoint, "judge", RecursionError()),
}


@pytest.mark.parametrize("harmless", [Fault(), Fault(finding(), suppression={})])
def test_a_healthy_run_exits_with_0(output, monkeypatch, harmless):
    assert run_gate(output, monkeypatch, harmless) == 0
    assert output.read("summary.json")["verdict"] == "passed"


@pytest.mark.slow
@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_never_exits_with_0(output, monkeypatch, name):
    assert run_gate(output, monkeypatch, FAULTS[name]) in (1, 2, 3, 4)
    if (output.folder / "summary.json").exists():
        assert output.read("summary.json")["verdict"] != "passed"
