"""The launcher of this checkout, set up, and its wheel."""

import subprocess
import sys
from pathlib import Path

import pytest

from jobs import set_up
from tests.e2e.processes import copy_checkout

LAUNCHER = Path(__file__).resolve().parents[2] / "spark-submit.sh"


@pytest.fixture(scope="session")
def launcher() -> Path:
    """The path of the launcher. It is set up here unless `make test` has done that."""
    if not set_up.has_reached(set_up.Level.SPARK):
        subprocess.run([str(LAUNCHER), "sql"], check=True, capture_output=True)
    return LAUNCHER


@pytest.fixture(scope="session")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, built from a copy so that nothing is left in the checkout."""
    folder = tmp_path_factory.mktemp("wheel")
    source = copy_checkout(folder / "source")
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", str(source)]
    subprocess.run(command, cwd=folder, check=True)
    return next(folder.glob("*.whl"))
