"""`make notebooks` makes a notebook of each file, with a kernel to open it with."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from pipeline.installation import ROOT


@pytest.mark.slow
def test_every_notebook_is_converted(tmp_path: Path) -> None:
    make_output = subprocess.run(
        ["make", "-n", "--no-print-directory", "notebooks"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    command = make_output[make_output.index(".venv/bin/jupytext") :]
    shutil.copytree(ROOT / "notebooks", tmp_path / "notebooks")
    (tmp_path / ".venv").symlink_to(ROOT / ".venv")
    subprocess.run(["bash", "-c", command], cwd=tmp_path, check=True, capture_output=True)
    sources = sorted(path.stem for path in (tmp_path / "notebooks").glob("*.py"))
    notebooks = sorted((tmp_path / "notebooks").glob("*.ipynb"))
    assert [path.stem for path in notebooks] == sources != []
    for path in notebooks:
        notebook = json.loads(path.read_text(encoding="utf-8"))
        assert notebook["metadata"]["kernelspec"]["name"] == "python3", path.name
        kinds = {cell["cell_type"] for cell in notebook["cells"]}
        assert kinds == {"markdown", "code"}, path.name
