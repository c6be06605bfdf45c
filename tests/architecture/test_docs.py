"""The generated pages match the code, and the links, files and options that pages name exist."""

import ast
import json
import re
from itertools import chain
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from jobs import explain
from pipeline.answers.errors.client_errors import ERRORS
from pipeline.gold.findings import run_detector
from pipeline.gold.registry.detectors import MODULES
from pipeline.gold.registry.pages import CLASSES
from pipeline.model.finding import format_certainty
from pipeline.replay.known_defects import read_defects
from schemas import DOCUMENTED, gold
from tests.support.table_pages import read_documented_columns
from tools import detectors, generate, tables

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = [
    ROOT / "README.md",
    ROOT / "CHANGELOG.md",
    ROOT / "CONTRIBUTING.md",
    ROOT / "pipeline/README.md",
    ROOT / "tests/README.md",
    ROOT / "tests/lab/README.md",
    *sorted(DOCS.rglob("*.md")),
]
SOURCES = "\n".join(file.read_text() for file in sorted((ROOT / "pipeline").rglob("*.py")))
TEXTS = [file for file in sorted((ROOT / "pipeline").rglob("*.py")) if "wire" not in file.parts]
REGENERATE = "run: python -m tools.generate"


def _name(file: Path) -> str:
    return str(file.relative_to(ROOT))


def test_generated_pages_are_current() -> None:
    for name, text in generate.render_pages().items():
        assert (DOCS / name).read_text(encoding="utf-8") == text, f"{name} is old; {REGENERATE}"


def test_every_detector_has_a_page_and_no_page_is_left_over() -> None:
    pages = {file.stem for file in (DOCS / "detectors").glob("*.md")} - {"README"}
    assert pages == set(explain.PAGES), REGENERATE
    assert set(CLASSES) == set(explain.PAGES)


def test_every_column_is_described() -> None:
    for table in DOCUMENTED.values():
        rows = read_documented_columns(table)
        columns = table.add_code_names().columns
        assert set(rows) == {column.name for column in columns}
        if table in tables.STATE_TABLES:
            continue
        for column in columns:
            spaced_type = column.type.replace(",", ", ")
            null = "yes" if column.nullable else ""
            assert rows[column.name].startswith(f"`{spaced_type}` | {null} | {column.doc}")


def _explain(name: str, capsys: pytest.CaptureFixture[str]) -> str:
    assert explain.run(name) == 0
    return " ".join(capsys.readouterr().out.split())


def test_explain_prints_what_the_page_of_errors_leaves_out(
    capsys: pytest.CaptureFixture[str],
) -> None:
    page = (DOCS / "reference/client-errors.md").read_text(encoding="utf-8")
    names = re.findall(r"</a>(.*?)(?: \(.*\))? \|", page)
    for name, error in zip(names, ERRORS, strict=True):
        printed = _explain(name, capsys)
        for text in (error.happened, error.data, *error.steps, error.family.advice):
            assert text in printed, name


def test_explain_prints_what_the_page_of_defects_leaves_out(
    capsys: pytest.CaptureFixture[str],
) -> None:
    for defect in read_defects().values():
        printed = _explain(defect.id, capsys)
        assert all(f"`{name}`" in printed for name in defect.classes), defect.id


@pytest.mark.parametrize("code", sorted(CLASSES))
def test_classes_are_those_of_the_code(code: str) -> None:
    class_names = {finding_class.name for finding_class in CLASSES[code]}
    assert len(class_names) == len(CLASSES[code])
    for name in class_names:
        is_used = f"{name.upper()}.name" in SOURCES or SOURCES.count(f'"{name}"') > 1
        assert is_used, f"{code}/{name} is in the documentation only"
    file = Path(MODULES[code].__file__)
    nodes = ast.walk(ast.parse(file.read_text(encoding="utf-8")))
    for keyword in (node for node in nodes if isinstance(node, ast.keyword)):
        if keyword.arg == "label" and isinstance(keyword.value, ast.Constant):
            assert str(keyword.value.value) in class_names


@pytest.mark.parametrize("file", TEXTS, ids=_name)
def test_texts_count_in_words(file: Path) -> None:
    """`1 batch`, `2 batches`: a template names both words, other texts use `format_count`."""
    for number, line in enumerate(file.read_text(encoding="utf-8").splitlines(), 1):
        match = re.search(r"\w\(s\)|\{\w*(?:count|records|bytes|turns)\} [a-z]+s\b", line)
        assert match is None, f"{file.name}:{number}: {match[0]}"


def test_severities_and_certainties_are_those_of_the_schema() -> None:
    for finding_class in chain.from_iterable(CLASSES.values()):
        assert set(finding_class.severities) <= set(gold.SEVERITIES)
        assert finding_class.certainty in gold.CERTAINTIES


def test_the_recordings_name_known_classes() -> None:
    for file in (ROOT / "tests" / "recordings").glob("*/expect.json"):
        for entries in json.loads(file.read_text(encoding="utf-8"))["must"]:
            for entry in entries if isinstance(entries, list) else [entries]:
                names = entry.get("class", [])
                for name in names if isinstance(names, list) else [names]:
                    class_names = {
                        finding_class.name for finding_class in CLASSES.get(entry["code"], ())
                    }
                    assert name in class_names or entry["code"] not in CLASSES


def test_explain_joins_the_lines_of_a_list_item(capsys: pytest.CaptureFixture[str]) -> None:
    explain.run("zombie_write")
    assert not re.search(r"\S  +\S", capsys.readouterr().out)


@pytest.mark.parametrize("code", sorted(CLASSES))
def test_a_page_rates_each_class_once(code: str) -> None:
    page = detectors.render_page(code, explain.PAGES[code])
    rated = re.findall(r"^\* `(\w+)` \([\w ]+; (\w+)\): ", page, re.M)
    assert sorted(rated) == sorted(
        (entry.name, format_certainty(entry.certainty)) for entry in CLASSES[code]
    )


def test_the_overview_names_only_classes_that_can_fail_a_run() -> None:
    names = set(re.findall(r"`(\w+)`", detectors.render_overview()))
    assert {"torn", "overtaken", "skipped"} <= names
    assert not {"split", "timed_out", "moved"} & names


def test_the_classes_for_unread_input_are_explained_together() -> None:
    page = (DOCS / "reference/application-checks.md").read_text(encoding="utf-8")
    section = page.split("# Unread input\n")[1].split("\n#")[0]
    assert set(re.findall(r"^\| `(\w+/\w+)`", section, re.M)) == {
        f"{entry.code}/{entry.name}"
        for entry in chain.from_iterable(CLASSES.values())
        if entry.shows_unread_input
    }


def test_a_docstring_without_a_part_is_refused() -> None:
    text = explain.PAGES["manual_abort"]
    assert detectors.render_page("manual_abort", text).startswith("# manual_abort\n")
    with pytest.raises(ValueError, match="Normal"):
        detectors.render_page("manual_abort", text.replace("Normal:", "Usual:"))


@pytest.mark.parametrize("name", ["guides/sql.md", "reference/tables.md"])
def test_pages_about_tables_begin_with_how_to_query_them(name: str) -> None:
    first = re.search(r"^```\w*\n(.*?)^```", (DOCS / name).read_text(encoding="utf-8"), re.M | re.S)
    assert first is not None
    assert re.search(r"(spark-submit\.sh|kafka-transaction-audit) sql ", first[1])


def test_ci_jobs_do_not_judge_the_build_before() -> None:
    """A workspace may be kept: logs and output go before the broker of this build starts."""
    jobs = [file.read_text() for file in (DOCS / "examples/ci-jobs").iterdir()]
    assert len(jobs) == 3
    for job in jobs:
        before = re.split(r"docker run|kafka-server-start", job)[0]
        assert "rm -rf broker-logs audit\n" in before


@pytest.mark.parametrize("page", PAGES, ids=_name)
def test_links_lead_somewhere(page: Path) -> None:
    for target in re.findall(r"\]\(([^)#]+)", page.read_text(encoding="utf-8")):
        assert "://" in target or (page.parent / target).exists(), target


@pytest.mark.parametrize("page", PAGES, ids=_name)
def test_files_that_pages_name_exist(page: Path) -> None:
    named = (
        r"(?<![\w/.-])(?:benchmarks|conf|docs|jobs|notebooks|pipeline|schemas|tests)/[\w./*-]*\w"
    )
    for name in re.findall(named, page.read_text(encoding="utf-8")):
        assert "NAME" in name or any(ROOT.glob(name)), name


@pytest.mark.parametrize("page", PAGES, ids=_name)
def test_options_in_pages_exist(page: Path) -> None:
    from jobs.cli import cli

    options = {
        opt for job in cli.commands.values() for parameter in job.params for opt in parameter.opts
    }
    options |= {"--spark", "--help", "--version"}
    for line in re.findall(r"^.*spark-submit\.sh.*$", page.read_text(encoding="utf-8"), re.M):
        own_arguments = line.partition("spark-submit.sh")[2].partition("--spark ")[0]
        assert set(re.findall(r"(?<![\w-])--[a-z][a-z-]*", own_arguments)) <= options, line


def test_the_readme_quotes_the_tested_output_of_the_offset_race() -> None:
    (block,) = re.findall(r"```console\n.*?```", (ROOT / "README.md").read_text(), re.DOTALL)
    assert block in (DOCS / "guides/offset-race.md").read_text()


def test_the_example_detector_makes_a_finding() -> None:
    page = (DOCS / "guides/extending.md").read_text(encoding="utf-8")
    example: dict[str, Any] = {}
    exec(re.findall(r"```python\n(.*?)```", page, re.DOTALL)[0], example)
    facts = SimpleNamespace(select=lambda query, most: [example["_Wide"](0, "backfill")])

    (finding,) = run_detector(example["DETECTOR"], facts)

    assert (finding.code, finding.transactional_id) == ("wide_transaction", "backfill")
