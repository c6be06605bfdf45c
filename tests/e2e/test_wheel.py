"""The installed wheel, far from the checkout."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from zipfile import ZipFile

import nbformat
import pytest

from jobs import explain
from pipeline.model.installation import CONF, NOTEBOOKS, ROOT, SAMPLE, SAMPLES
from tests.e2e.processes import (
    build_environment,
    isolate_from_network,
    make_misleading_folder,
    run_command,
)

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def command(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The command in a new environment, which borrows the dependencies from the tests' environment."""
    folder = tmp_path_factory.mktemp("environment")
    venv.create(folder, symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", str(folder / "bin" / "python")]
    subprocess.run(
        [*pip, "install", "--quiet", "--no-deps", str(wheel)], env=build_environment(), check=True
    )
    packages = next(folder.glob("lib/*/site-packages"))
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    return folder / "bin" / "kafka-transaction-audit"


def _run(folder: Path, *words: str | Path, **variables: str) -> str:
    process = run_command(*words, cwd=folder, **variables)
    printed = process.stdout + process.stderr
    assert process.returncode == 0, printed
    assert "spark-submit.sh" not in printed
    return printed


def test_the_wheel_holds_every_file_of_the_product(wheel: Path) -> None:
    folders = {
        name: ROOT / name for name in ("jobs", "kafka_transaction_audit", "pipeline", "schemas")
    }
    folders |= {"pipeline/bundled/conf": CONF, "pipeline/bundled/sample/logs": SAMPLE / "logs"}
    folders |= {f"pipeline/bundled/{name}/logs": SAMPLES[name] for name in ("aborted", "groups")}
    folders["pipeline/bundled/shop/logs"] = SAMPLES["shop"]
    folders["pipeline/bundled/shop_after_abort/logs"] = SAMPLES["shop-after-abort"]
    folders["pipeline/bundled/offset_race/logs"] = SAMPLES["offset-race"]
    folders["pipeline/bundled/notebooks"] = NOTEBOOKS
    folders["pytest_kafka_audit"] = ROOT / "kafka_transaction_audit" / "pytest_plugin"
    expected = {
        f"{name}/{file.relative_to(folder)}"
        for name, folder in folders.items()
        for file in folder.rglob("*")
        if file.is_file() and file.suffix not in (".pyc", ".ipynb")
    }
    with ZipFile(wheel) as archive:
        packed = {name for name in archive.namelist() if ".dist-info/" not in name}
    assert packed == expected | {
        "pipeline/bundled/sample/expect.json",
        "pipeline/bundled/shop/expect.json",
        "pipeline/bundled/services/logs.tar.gz",
    }


def test_the_fixture_costs_nothing_where_it_is_not_used(command: Path, tmp_path: Path) -> None:
    (tmp_path / "pipeline.py").write_text("raise SystemExit('the own module of a project')")
    (tmp_path / "test_other.py").write_text(
        "import sys\ndef test():\n"
        "    assert not {'pipeline', 'pyspark', 'pandas', 'pyarrow', 'kafka'} & sys.modules.keys()"
    )
    pytest_command = (command.with_name("python"), "-m", "pytest")
    assert "1 passed" in _run(tmp_path, *pytest_command)
    assert "kafka_audit [session scope]" in _run(tmp_path, *pytest_command, "--fixtures")


def test_help_explain_and_doctor_name_the_installed_command(command: Path, tmp_path: Path) -> None:
    assert _run(tmp_path, command, "--help").startswith("Usage: kafka-transaction-audit ")
    assert set(explain.PAGES) <= set(_run(tmp_path, command, "explain").split())
    assert f"{command.name} show" in _run(tmp_path, command, "explain", "ProducerFencedException")
    assert f": {command} set-up" in _run(tmp_path, command, "doctor")


@pytest.mark.spark
@pytest.mark.full
def test_the_sample_needs_no_java_and_no_network(command: Path, tmp_path: Path) -> None:
    folder = make_misleading_folder(tmp_path / "elsewhere")
    printed = _run(
        folder,
        *isolate_from_network(),
        command.name,
        PATH=f"{command.parent}{os.pathsep}{os.environ['PATH']}",
        JAVA_HOME=str(tmp_path / "no-java"),
    )
    assert " kafka-transaction-audit --input PATH" in printed
    assert " kafka-transaction-audit show " in printed
    page = next(folder.glob("audit-output/self-check/runs/*/report.html")).read_text()
    assert "kafka-transaction-audit explain hanging_transaction" in page
    assert "spark-submit.sh" not in page


def _run_notebooks(command: Path, tmp_path: Path, pattern: str) -> str:
    """Returns the HTML that the notebooks display. They share one kernel, and so one JVM, but no names."""
    _run(tmp_path, command, "notebooks", "copied")
    cells = []
    for path in sorted(tmp_path.glob(f"copied/{pattern}.ipynb")):
        cells += [nbformat.v4.new_code_cell("%reset -f"), *nbformat.read(path, 4).cells]
    for number, cell in enumerate(cells):
        cell.id = str(number)
    nbformat.write(nbformat.v4.new_notebook(cells=cells), tmp_path / "all.ipynb")
    _run(
        tmp_path,
        command.with_name("python"),
        "-m",
        "nbconvert",
        "--execute",
        "--inplace",
        "all.ipynb",
    )
    cells = nbformat.read(tmp_path / "all.ipynb", 4).cells
    outputs = [output for cell in cells for output in cell.get("outputs", ())]
    assert [output for output in outputs if output.output_type != "display_data"] == []
    return "".join(output.data["text/html"] for output in outputs)


@pytest.mark.spark
def test_a_kernel_runs_a_notebook(command: Path, tmp_path: Path) -> None:
    html = _run_notebooks(command, tmp_path, "hanging_transaction")
    assert "<svg" in html
    assert "kafka-transactions.sh" in html


@pytest.mark.full
@pytest.mark.spark
def test_a_kernel_runs_all_notebooks_unchanged(command: Path, tmp_path: Path) -> None:
    html = _run_notebooks(command, tmp_path, "*")
    assert html.count("<svg") == 5
    assert html.count("(UTC)</div>") == 4  # The picture of an application's topics has no times.
    for text in ("resolved", "shipping", "ABORT"):
        assert text in html
    assert "x1b" not in html
