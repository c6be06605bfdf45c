"""Structure that a reviewer would otherwise have to watch."""

import ast
import configparser
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from pipeline.gold.registry.detectors import BY_CODE, MODULES
from pipeline.gold.registry.pages import PAGES

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("jobs", "pipeline", "schemas")
PURE = {"pyspark", "pandas", "delta", "great_expectations", "logging", "time", "datetime"}


def _modules(*packages: str) -> list[Path]:
    return [file for package in packages for file in sorted((ROOT / package).rglob("*.py"))]


def _imports(file: Path) -> set[str]:
    imported = set()
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            imported |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and node.module:
            imported.add(node.module)
    return imported


def test_imports_go_one_way() -> None:
    command = [str(Path(sys.executable).with_name("lint-imports")), "--no-cache"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("folder", ["schemas", "pipeline/wire", "pipeline/replay"])
def test_the_core_knows_no_spark_and_no_clock(folder: str) -> None:
    for file in _modules(folder):
        roots = {name.partition(".")[0] for name in _imports(file)}
        assert not roots & PURE, file


PUBLISHERS = {"pipeline/publishing/target.py"}


def test_few_modules_know_delta() -> None:
    importers = {
        str(file.relative_to(ROOT))
        for file in _modules("pipeline")
        if re.search(
            r"format\([\"']delta|\bDeltaLog\b|^(from|import) delta", file.read_text(), re.M
        )
    }
    assert importers - PUBLISHERS <= {
        f"pipeline/storage/{name}.py" for name in ("commits", "lease")
    }


def test_only_publishing_imports_delta_spark() -> None:
    """`pip install` leaves that package out, because it would replace an older PySpark."""
    files = _modules(*PACKAGES, "kafka_transaction_audit", "notebooks", "docs")
    files += [*ROOT.glob("docs/**/*.md"), *ROOT.glob("notebooks/*.ipynb")]
    imports = re.compile(r"\b(from|import) delta\b(?!\.`)")  # SQL names a table as delta.`PATH`.
    assert {
        str(file.relative_to(ROOT)) for file in files if imports.search(file.read_text())
    } == PUBLISHERS


def test_every_package_can_be_imported_from_an_archive() -> None:
    for package in PACKAGES:
        for folder in {file.parent for file in _modules(package)}:
            assert (folder / "__init__.py").exists(), folder


def test_nothing_inside_the_pipeline_is_random_or_now() -> None:
    forbidden = re.compile(r"\.now\(|uuid4|\brandom\b|time\.time\(|current_timestamp|F\.rand\b")
    # Names of files in a Delta table must be new, and a lease expires; no row depends on either.
    exempt = {f"pipeline/storage/{name}.py" for name in ("commits", "lease", "parquet", "trial")}
    exempt.add("pipeline/collect.py")  # It notes when it began to copy.
    exempt.add("pipeline/settings/sql_text.py")  # It names these functions to refuse them.
    exempt.add("pipeline/settings/secret.py")  # It generates a key if the user gives none.
    exempt.add(
        "pipeline/bronze/cluster/fetch/plan.py"
    )  # A repeated task knows its own notes by an id.
    exempt.add("pipeline/model/attempts.py")  # Tasks must not all log in again at once.
    for file in _modules("pipeline", "schemas"):
        if file.relative_to(ROOT).as_posix() not in exempt:
            assert not forbidden.search(file.read_text()), file


def test_versions_of_spark_and_delta_are_pinned_alike() -> None:
    parser = configparser.ConfigParser()
    parser.read(ROOT / "setup.cfg")
    lines = (ROOT / "constraints.txt").read_text().lower().replace("_", "-").splitlines()
    constraints = dict(line.split("==") for line in lines)
    wanted = parser["options"]["install_requires"] + parser["options.extras_require"]["dev"]
    for requirement in wanted.split():
        name, _, version = requirement.lower().partition("==")
        name = re.split(r"[<>=,\[]", name)[0].replace("_", "-")
        assert name in constraints, f"{name} is not in constraints.txt"
        assert not version or constraints[name] == version


def test_every_declared_module_of_a_detector_is_registered() -> None:
    assert {*BY_CODE, "mirror"} == PAGES.keys()


def test_no_two_tests_have_one_name() -> None:
    """Their folders are no packages, so pytest could not import the second one."""
    names = Counter(file.name for file in (ROOT / "tests").rglob("test_*.py"))
    assert [name for name, count in names.items() if count > 1] == []


@pytest.mark.slow
def test_the_gate_does_not_end_a_program_without_a_file() -> None:
    command = [sys.executable, "-c", "import pipeline.gate.checkpoint; raise SystemExit(7)"]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 7


def _find_users(pattern: str, *packages: str) -> set[str]:
    files = (file for file in _modules(*packages) if re.search(pattern, file.read_text()))
    return {file.relative_to(ROOT).as_posix() for file in files}


def test_only_coverage_reads_the_log_start_that_a_checkpoint_lists() -> None:
    """That file has no entry after retention. All other code asks `CopiedLog` or `CopyTables`."""
    users = _find_users(r"listed_start_offset|\.log_starts\b", *PACKAGES)
    only_storing = {"pipeline/bronze/ingest/plan_rows.py", "pipeline/bronze/ingest/redaction.py"}
    assert {Path(user).parts[2] for user in users - only_storing} == {"coverage"}

    readers = _find_users(r"""(\[|get\()["']log_start_offset["']""", *PACKAGES)
    of_other_tables = {"spark_jobs.py", "accepted_gaps.py"}
    names = {Path(reader).name for reader in readers}
    assert names - of_other_tables == {"replica_facts.py", "copy_tables.py"}


def test_no_rule_sets_the_certainty_of_a_finding() -> None:
    """It lists its assumptions instead, so that the reader learns why the finding is not proven."""
    folders = ("detect", "applications", "answers", "gold", "transforms")
    users = _find_users(r'\bcertainty=(?!"")', *(f"pipeline/{name}" for name in folders))
    assert users == {"pipeline/gold/certainty/decision.py"}


@pytest.mark.parametrize("code", ["duplicate_batch", "hanging_transaction", "zombie_write"])
def test_a_detector_of_the_core_loads_no_other(code: str) -> None:
    program = f"import sys, pipeline.detect.{code}; print(*sys.modules)"
    command = [sys.executable, "-c", program]
    loaded = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    detectors = {module.__name__ for module in MODULES.values()}
    assert detectors & set(loaded.split()) == {f"pipeline.detect.{code}"}


def test_certainty_is_decided_without_naming_a_detector() -> None:
    imported = {name for file in _modules("pipeline/gold/certainty") for name in _imports(file)}
    assert (
        imported & {"pipeline.detect", *(module.__name__ for module in MODULES.values())} == set()
    )


def test_the_map_names_every_package() -> None:
    text = (ROOT / "pipeline/README.md").read_text(encoding="utf-8")
    packages = {file.parent.name for file in (ROOT / "pipeline").glob("*/__init__.py")}
    assert {name for name in packages if f"[`{name}`]" not in text} == set()
