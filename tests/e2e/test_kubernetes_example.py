"""The part of the Kubernetes example that runs without a cluster: the step that gives the verdict."""

import json
import runpy
from pathlib import Path

import pytest
import yaml

from pipeline.model.installation import ROOT
from pipeline.model.verdict import Verdict


@pytest.mark.parametrize("verdict", [*Verdict, None])
def test_the_job_ends_with_the_exit_code_of_the_summary(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, verdict: Verdict | None
) -> None:
    resources = yaml.safe_load_all((ROOT / "docs/examples/kubernetes/audit.yaml").read_text())
    (files,) = (resource["data"] for resource in resources if resource["kind"] == "ConfigMap")
    (tmp_path / "verdict.py").write_text(files["verdict.py"])
    run = tmp_path / "runs" / "audit-x7k2p"
    run.mkdir(parents=True)
    if verdict is not None:
        summary = {"verdict": verdict.value, "exit_code": verdict.exit_code}
        (run / "summary.json").write_text(json.dumps(summary))
    monkeypatch.setenv("OUTPUT", str(tmp_path))
    monkeypatch.setenv("RUN_ID", run.name)
    with pytest.raises(SystemExit) as ending:
        runpy.run_path(str(tmp_path / "verdict.py"))
    assert ending.value.code == (4 if verdict is None else verdict.exit_code)
