"""What `show`, `report` and `gate` do with the stored run that they are given."""

import json
import shlex
from pathlib import Path

import pytest

from jobs import cli
from pipeline.model.errors import UsageError
from pipeline.model.installation import get_launcher
from pipeline.run.verdict import rejudge
from pipeline.settings.config import Config
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, finding

HANGING = finding()
PINNED = finding(code="lso_pinned", **{"class": "pinned"})


@pytest.fixture
def output(tmp_path: Path) -> str:
    rows = stored_output.tables([HANGING, PINNED])
    about = stored_output.summary(verdict="failed", exit_code=1)
    about["gate"]["failing"] = 2
    root = stored_output.write(tmp_path / "out", rows, about)
    folder = Path(root, "runs", RUN_ID)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "summary.json").write_text(json.dumps(about))
    (folder / "findings.jsonl").write_text(f"{json.dumps(HANGING)}\n{json.dumps(PINNED)}\n")
    return root


def _read_files(output: str) -> dict[Path, bytes]:
    return {file: file.read_bytes() for file in Path(output).rglob("*") if file.is_file()}


@pytest.mark.parametrize("revisit", [rejudge.report, lambda config: rejudge.gate(config, [])])
def test_a_run_with_real_names_cannot_be_redacted(output: str, revisit) -> None:
    before = _read_files(output)
    with pytest.raises(UsageError, match=RUN_ID):
        revisit(Config(output=output, redact=True))
    assert _read_files(output) == before


@pytest.mark.parametrize("options", [[], ["--run-id", RUN_ID]])
@pytest.mark.parametrize("words", [["report"], ["show", PINNED["finding_id"][:12]]])
def test_printed_commands_keep_the_named_run(output: str, words, options, capsys) -> None:
    assert cli.run([*words, "--output", output, *options]) == 0
    lines = [line.strip() for line in capsys.readouterr().out.splitlines()]
    commands = [shlex.split(line) for line in lines if line.startswith(get_launcher())]
    endings = {tuple(words[words.index(output) + 1 :]) for words in commands if output in words}
    assert endings == {tuple(options)}
