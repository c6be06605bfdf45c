import json

import pytest

from jobs import cli
from pipeline.spark import session
from tests.support import stored_output

_RESULTS = {}


@pytest.fixture(autouse=True)
def share_validations(monkeypatch):
    """Most tests judge the same small run with one change, so equal frames are validated only once."""
    from pipeline.gate import checkpoint

    validate = checkpoint._validate

    def validate_once(source, frame, expectation):
        key = repr(frame.to_dict("list")), repr(expectation)
        if key not in _RESULTS:
            _RESULTS[key] = validate(source, frame, expectation)
        return _RESULTS[key]

    monkeypatch.setattr(checkpoint, "_validate", validate_once)


class Output:
    """A stored run and the commands on it. `text` is what the last command printed, without line breaks."""

    def __init__(self, root, capsys):
        self.root, self.capsys = root, capsys
        self.folder = root / "runs" / stored_output.RUN_ID
        self.tables, self.summary = stored_output.tables(), stored_output.summary()
        for key in ("detector_extents", "unmet_needs", "doubts"):
            del self.summary[key]  # They follow from the texts, which tests change.

    def write(self, *findings, sequence=1, **changes):
        tables, summary = self.tables | {"finding": list(findings)}, self.summary | changes
        stored_output.write(self.root, tables, summary, sequence, summary["run_id"])

    def run(self, job, *arguments, conf=None, now="2026-11-26T03:00:00Z"):
        options = [] if job == "show" else ["--now", now]
        if conf:
            (self.root / "audit.yaml").write_text(conf)
            options += ["--conf", str(self.root / "audit.yaml")]
        exit_code = cli.run([job, *arguments, "--output", str(self.root), *options])
        self.stdout, self.stderr = self.capsys.readouterr()
        self.text = " ".join(self.stdout.split())
        return exit_code

    def read(self, name):
        text = (self.folder / name).read_text(encoding="utf-8")
        return json.loads(text) if name.endswith(".json") else text

    def read_findings(self, column):
        return [json.loads(line)[column] for line in self.read("findings.jsonl").splitlines()]


@pytest.fixture
def output(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(session, "build", lambda **_: pytest.fail("Spark was started"))
    return Output(tmp_path, capsys)
