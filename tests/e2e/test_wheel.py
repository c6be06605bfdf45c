"""The installed wheel, far from the checkout."""

import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from zipfile import ZipFile

import nbformat
import pytest

from jobs import explain
from pipeline.model.installation import CONF, DOCS, NOTEBOOKS, ROOT, SAMPLE, SAMPLES
from pipeline.spark.session import find_delta_jars
from tests.broker.conftest import VERSIONS
from tests.e2e import oldest_spark
from tests.e2e.processes import (
    QUICK_JVM,
    SPARK_HOME,
    build_environment,
    copy_checkout,
    format_settings,
    isolate_from_network,
    make_misleading_folder,
    run_command,
    run_standalone_cluster,
)
from tests.lab.broker import Cluster
from tests.lab.lab import Lab
from tests.support.documented_imports import list_documented_imports
from tests.support.score import find_mismatches, read_expectation, read_findings
from tests.support.texts import list_messages

pytestmark = pytest.mark.slow

PACKAGE = "kafka_transaction_audit"
COMMON_NAMES = ("jobs", "pipeline", "schemas")


@pytest.fixture(scope="module")
def command(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return _install(tmp_path_factory.mktemp("environment"), wheel)


def _install(folder: Path, *arguments: str | Path) -> Path:
    """Returns the command in a new environment, which borrows the dependencies from the tests' environment."""
    venv.create(folder, symlinks=True)
    command = _install_with(folder / "bin" / "python", *arguments)
    packages = next(folder.glob("lib/*/site-packages"))
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    return command


def _install_with(python: Path, *arguments: str | Path) -> Path:
    pip = [sys.executable, "-m", "pip", "--python", str(python)]
    subprocess.run(
        [*pip, "install", "--quiet", "--no-deps", *arguments], env=build_environment(), check=True
    )
    return python.with_name("kafka-transaction-audit")


def _run(folder: Path, *words: str | Path, **variables: str) -> str:
    process = run_command(*words, cwd=folder, **variables)
    printed = process.stdout + process.stderr
    assert process.returncode == 0, printed
    assert "spark-submit.sh" not in printed
    return printed


def _run_python(command: Path, folder: Path, *lines: str, **variables: str) -> str:
    return _run(folder, command.with_name("python"), "-c", "\n".join(lines), **variables)


def _write_own_module(file: Path) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("OWNER = 'user'\n")


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A user's folder with all three names: a module, a package, and a folder without `__init__.py`."""
    for name in ("schemas.py", "pipeline/__init__.py", "jobs/nightly.py"):
        _write_own_module(tmp_path / "project" / name)
    return tmp_path / "project"


def test_the_wheel_holds_every_file_of_the_product(wheel: Path) -> None:
    folders = {name: ROOT / name for name in COMMON_NAMES}
    folders |= {"pipeline/bundled/conf": CONF, "pipeline/bundled/hanging/logs": SAMPLE / "logs"}
    folders |= {f"pipeline/bundled/{name}/logs": SAMPLES[name] for name in ("aborted", "groups")}
    folders["pipeline/bundled/shop/logs"] = SAMPLES["shop"]
    folders["pipeline/bundled/shop_after_abort/logs"] = SAMPLES["shop-after-abort"]
    folders["pipeline/bundled/offset_race/logs"] = SAMPLES["offset-race"]
    folders["pipeline/bundled/notebooks"] = NOTEBOOKS
    folders["pipeline/bundled/docs"] = DOCS
    folders = {f"{PACKAGE}/{name}": folder for name, folder in folders.items()}
    folders[PACKAGE] = ROOT / PACKAGE
    folders["pytest_kafka_audit"] = ROOT / PACKAGE / "pytest_plugin"
    expected = {
        f"{name}/{file.relative_to(folder)}"
        for name, folder in folders.items()
        for file in folder.rglob("*")
        if file.is_file() and file.suffix not in (".pyc", ".ipynb")
    }
    with ZipFile(wheel) as archive:
        packed = {name for name in archive.namelist() if ".dist-info/" not in name}
    assert packed == expected | {
        f"{PACKAGE}/pipeline/bundled/hanging/expect.json",
        f"{PACKAGE}/pipeline/bundled/shop/expect.json",
        f"{PACKAGE}/pipeline/bundled/services/logs.tar.gz",
    }


def test_the_fixture_costs_nothing_where_it_is_not_used(command: Path, tmp_path: Path) -> None:
    (tmp_path / "pipeline.py").write_text("raise SystemExit('the own module of a project')")
    (tmp_path / "test_other.py").write_text(
        "import sys\ndef test():\n"
        "    assert not {'kafka_transaction_audit', 'pyspark', 'pandas', 'pyarrow', 'kafka'} & sys.modules.keys()"
    )
    pytest_command = (command.with_name("python"), "-m", "pytest")
    assert "1 passed in" in _run(tmp_path, *pytest_command)
    assert "kafka_audit [session scope]" in _run(tmp_path, *pytest_command, "--fixtures")


def test_help_explain_and_doctor_name_the_installed_command(command: Path, tmp_path: Path) -> None:
    assert _run(tmp_path, command, "--help").startswith("Usage: kafka-transaction-audit ")
    assert set(explain.PAGES) <= set(_run(tmp_path, command, "explain").split())
    assert f"{command.name} show" in _run(tmp_path, command, "explain", "ProducerFencedException")
    assert f": {command} set-up" in _run(tmp_path, command, "doctor")


def test_a_message_names_a_page_by_the_command_that_prints_it(
    command: Path, tmp_path: Path
) -> None:
    module = f"{PACKAGE}.pipeline.model.advice"
    message = _run_python(command, tmp_path, f"import {module} as advice", "print(vars(advice))")
    (words,) = set(re.findall(rf"`{command.name} (explain docs/\S+)`", message))
    page = (ROOT / words.split()[1]).read_text(encoding="utf-8")
    title = page.splitlines()[0].removeprefix("# ")
    assert run_command(command, *words.split(), cwd=tmp_path).stdout.startswith(title)


def test_a_start_imports_only_what_it_needs(command: Path, tmp_path: Path) -> None:
    _run_python(
        command,
        tmp_path,
        "import sys",
        f"assert not {{'{PACKAGE}', 'typing'}} & sys.modules.keys()",
        f"import {PACKAGE}.jobs.cli",
        "assert not {'pyspark', 'pandas', 'pyarrow', 'jobs', 'pipeline', 'schemas'} & sys.modules.keys()",
    )


def test_an_installation_takes_no_short_name(command: Path, tmp_path: Path) -> None:
    _run_python(
        command,
        tmp_path,
        f"import {PACKAGE}.pipeline.catalog",
        "from importlib.util import find_spec",
        f"assert not any(map(find_spec, {COMMON_NAMES}))",
    )


def _check_documented_imports(command: Path, folder: Path) -> None:
    for name in COMMON_NAMES:
        (folder / name).mkdir()
        (folder / name / "ci.yaml").touch()
    (folder / "pipeline/cycle").symlink_to(".")
    _run_python(
        command,
        folder,
        *list_documented_imports(),
    )


def test_the_documented_imports_work_beside_folders_without_code(
    command: Path, tmp_path: Path
) -> None:
    _check_documented_imports(command, tmp_path)


@pytest.mark.full
def test_a_type_checker_resolves_the_documented_imports(command: Path, tmp_path: Path) -> None:
    mypy = (sys.executable, "-m", "mypy", "--python-executable", command.with_name("python"))
    _run(tmp_path, *mypy, "-c", "\n".join(list_documented_imports()))


def test_an_editable_installation_works_alike(tmp_path: Path) -> None:
    clone = copy_checkout(tmp_path / "clone")
    command = _install(tmp_path / "environment", "--editable", clone)
    _check_documented_imports(command, tmp_path)
    assert _run(tmp_path, command, "--help").startswith("Usage: kafka-transaction-audit ")
    _write_own_module(clone / "pipeline/added.py")
    _run_python(
        command,
        tmp_path,
        f"import {PACKAGE}.pipeline.added, pytest_kafka_audit",
        "from importlib.machinery import PathFinder",  # A type checker searches only the path, too.
        f"assert PathFinder.find_spec('{PACKAGE}') and not PathFinder.find_spec('notebooks')",
    )


@pytest.mark.parametrize("module", [PACKAGE, f"{PACKAGE}.jobs.main", f"{PACKAGE}.pipeline.collect"])
def test_modules_run_as_programs(command: Path, tmp_path: Path, module: str) -> None:
    assert "usage: " in _run(tmp_path, command.with_name("python"), "-m", module, "--help").lower()


def test_the_program_file_unpacks_a_wheel(wheel: Path, project: Path) -> None:
    """`--py-files` puts the wheel on the path. `sql` reads its questions from a file."""
    program = shutil.copy(ROOT / "jobs/main.py", project)
    printed = _run(project, sys.executable, program, "sql", PYTHONPATH=str(wheel))
    assert "What did the run find?" in printed


@pytest.mark.spark
def test_the_sample_is_audited_on_the_oldest_spark_beside_all_three_names(
    wheel: Path, project: Path, tmp_path: Path
) -> None:
    """One new JVM checks both. `test_spark_releases.py` compares the releases of Spark in detail."""
    command = _install_with(oldest_spark.make_python(tmp_path / "venv"), wheel)
    variables = {"PYTHONPATH": str(project), "PYTHONDONTWRITEBYTECODE": ""}
    assert f"Spark {oldest_spark.VERSION}" in _run(project, command, "doctor", **variables)
    _run(project, command, **variables)
    (summary,) = project.glob("audit-output/self-check/runs/*/summary.json")
    expected = read_expectation(SAMPLES["shop"].parent)
    assert find_mismatches(read_findings(summary.parent), expected) == []


@pytest.mark.spark
@pytest.mark.broker
@pytest.mark.full
def test_a_plain_installation_works_beside_all_three_names(
    wheel: Path, project: Path, tmp_path: Path
) -> None:
    """Without `constraints.txt`, pip chooses the newest versions that `setup.cfg` allows."""
    venv.create(tmp_path / "venv", symlinks=True)
    python = tmp_path / "venv/bin/python"
    pip = (sys.executable, "-m", "pip", "--python", python)
    settings = tmp_path / "setuptools.cfg"  # pip need not compress the JARs of PySpark again.
    settings.write_text("[bdist_wheel]\ncompression = stored\n")
    packages = (wheel, "pytest", "confluent-kafka")
    _run(tmp_path, *pip, "install", "--no-compile", *packages, DIST_EXTRA_CONFIG=str(settings))
    variables = {"PYTHONDONTWRITEBYTECODE": ""}

    shutil.copy(Path(__file__).with_name("users_project.py"), project / "test_project.py")
    tests = (python, "-m", "pytest", "--basetemp", tmp_path / "temp")
    lab = Lab(Cluster(VERSIONS[0], tmp_path / "lab"))
    try:
        lab.cluster.start()
        lab.create_topic("invoices")
        printed = _run(project, *tests, BOOTSTRAP_SERVERS=lab.cluster.bootstrap, **variables)
    finally:
        lab.kill()
    assert "3 passed" in printed

    # It exits with 0 only if the findings of the sample are the expected ones.
    _run(project, python.with_name("kafka-transaction-audit"), PYTHONPATH=str(project), **variables)


@pytest.mark.spark
@pytest.mark.full
def test_a_clone_and_a_wheel_continue_each_other(
    command: Path, project: Path, tmp_path: Path
) -> None:
    """The wheel runs on a cluster, whose executors have the user's modules but not the package."""
    output = tmp_path / "out"
    logs = ("--input", SAMPLE / "logs", "--incremental")
    worker = {"PYTHONPATH": str(project), "JDK_JAVA_OPTIONS": QUICK_JVM}
    with run_standalone_cluster(tmp_path, **worker) as master:
        settings = {"spark.pyspark.python": sys.executable, "spark.executor.memory": "512m"}
        cluster = ("--spark", "--master", master, *format_settings(settings))
        for is_wheel, words, run_id, exit_code in (
            (False, ("ingest", *logs), "first", 0),
            (True, ("replay",), "first", 0),
            (False, ("detect",), "first", 1),
            (True, logs, "second", 1),
            (False, logs, "third", 1),
        ):
            arguments = (*words, "--output", output, "--run-id", run_id)
            if is_wheel:
                done = run_command(
                    command, *arguments, *cluster, cwd=project, SPARK_LOCAL_IP="127.0.0.1"
                )
            else:
                done = run_command(sys.executable, "-m", "jobs", *arguments, cwd=ROOT)
            assert done.returncode == exit_code, done.stdout + done.stderr
    assert list(tmp_path.glob("worker-0/app-*/*/audit-code.zip"))
    for previous, run_id in (("first", "second"), ("second", "third")):
        run = output / "runs" / run_id
        assert json.loads((run / "summary.json").read_text())["night"]["continued_from"] == previous
        assert find_mismatches(read_findings(run), read_expectation(SAMPLE)) == []


@pytest.mark.spark
@pytest.mark.full
def test_the_example_job_writes_the_four_faults_on_a_cluster(command: Path, tmp_path: Path) -> None:
    job = ROOT / "docs/examples/four-faults/four_faults.py"
    assert len(job.read_text().splitlines()) <= 40
    settings = {
        "spark.pyspark.python": str(command.with_name("python")),
        "spark.executor.memory": "512m",
        "spark.databricks.delta.snapshotPartitions": "1",
    }
    with run_standalone_cluster(tmp_path, JDK_JAVA_OPTIONS=QUICK_JVM) as master:
        printed = _run(
            tmp_path, SPARK_HOME / "bin/spark-submit", "--master", master, *format_settings(settings),
            "--jars", ",".join(find_delta_jars()), shutil.copy(job, tmp_path), SAMPLES["shop"], tmp_path / "lake",
            SPARK_HOME=str(SPARK_HOME), SPARK_LOCAL_IP="127.0.0.1", SPARK_SUBMIT_OPTS=QUICK_JVM,
        )  # fmt: skip
    counts = {
        "duplicates 1",
        "zombie_writes 1",
        "hanging_transactions 1",
        "offset_races 4",
        "gaps 0",
        "unreadable 0",
    }
    assert counts <= set(printed.splitlines())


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


def _run_notebooks(command: Path, tmp_path: Path, pattern: str) -> tuple[str, int]:
    """Returns the HTML that the notebooks display, and the number of figures. They share one kernel, but no names."""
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
    stderr = [output for output in outputs if output.get("name") == "stderr"]
    assert list_messages("".join(output.text for output in stderr)) == []
    outputs = [output for output in outputs if output not in stderr]
    assert [output for output in outputs if output.output_type != "display_data"] == []
    figures = sum("application/vnd.plotly.v1+json" in output.data for output in outputs)
    return "".join(output.data.get("text/html", "") for output in outputs), figures


@pytest.mark.full
@pytest.mark.spark
def test_a_kernel_runs_a_notebook(command: Path, tmp_path: Path) -> None:
    html, figures = _run_notebooks(command, tmp_path, "hanging_transaction")
    assert figures == 2
    assert "<svg" in html
    assert "kafka-transactions.sh" in html


@pytest.mark.full
@pytest.mark.spark
def test_a_kernel_runs_all_notebooks_unchanged(command: Path, tmp_path: Path) -> None:
    html, figures = _run_notebooks(command, tmp_path, "*")
    assert figures == 8
    assert html.count("<svg") == 7
    for text in ("resolved", "invoicing", "ABORT"):
        assert text in html
    assert "x1b" not in html
