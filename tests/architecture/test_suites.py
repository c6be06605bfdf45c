"""Each test runs in CI or in one part of `make test-full`, and no suite loses tests without saying so."""

import re
import subprocess

import pytest

from pipeline.model.installation import ROOT
from tests.e2e.processes import run_module
from tests.lab import artifacts
from tests.support import downloads
from tests.support.no_jvm import forbid_jvm
from tests.support.parts import PARTS, find_part, may_hold
from tests.support.shared_spark import get_spark

TESTED = ROOT / "docs/reference/tested.md"
TEST_LIST = ROOT / "tests/README.md"
MODULES = [str(file.relative_to(ROOT)) for file in ROOT.glob("tests/**/test_*.py")]


def collect(*arguments):
    process = run_module("pytest", "--collect-only", "--verbosity=-1", *arguments)
    assert process.returncode == 0, process.stdout
    return [line for line in process.stdout.splitlines() if "::" in line]


def test_each_module_has_one_part_and_each_prefix_a_module():
    prefixes = [prefix for own in PARTS.values() for prefix in own]
    assert len(prefixes) == len(set(prefixes))
    assert set(map(find_part, MODULES)) <= set(PARTS)
    for prefix in prefixes:
        path = f"tests/{prefix.partition('::')[0]}"
        assert any(module.startswith(path) for module in MODULES), prefix


def test_a_new_module_is_in_the_part_of_its_folder():
    assert find_part("tests/broker/test_new.py::test_it") == "brokers"
    assert find_part("tests/broker/test_nights.py::test_it") == "broker-nights"
    assert find_part("tests/new/test_new.py::test_it") == "others"


def test_a_module_is_collected_by_the_parts_of_its_tests():
    def list_parts(module):
        return [part for part in PARTS if may_hold(part, f"tests/{module}")]

    assert list_parts("broker/test_nights.py") == ["broker-nights"]
    assert list_parts("defects/test_live_defects.py") == [
        part for part in PARTS if part.startswith("defects")
    ]


@pytest.mark.slow
def test_ci_and_the_parts_select_each_test_once():
    modules = ("tests/fuzz/test_every_bit.py", "tests/bronze/inputs/test_read_errors.py")
    selected = collect(*modules, "-m", "not full")
    for part in map(find_part, modules):
        selected += collect(*modules, f"--part={part}")
    assert selected
    assert sorted(selected) == sorted(collect(*modules))


@pytest.mark.slow
@pytest.mark.parametrize(("occasion", "marks"), [("commit", "not full"), ("release", "full")])
def test_the_manual_says_when_its_tests_run(occasion, marks):
    lists = re.findall(rf"Each (?:{occasion}|commit and release): (.*?`)\.", TEST_LIST.read_text())
    named = set(re.findall(r"`(.*?)`", " ".join(lists)))
    assert named == {test.partition("::")[0] for test in collect(*named, "-m", marks)}


def read_rows(page):
    """Returns the cells of each table row about platforms, without the targets of links."""
    platforms = page.read_text().partition("## Are the findings correct?")[0]
    text = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", platforms)
    return [row.split(" | ") for row in re.findall(r"(?m)^\| (.*) \|$", text)]


def test_each_row_of_the_manual_has_its_tests_listed():
    for row, (subject, tests) in zip(read_rows(TESTED), read_rows(TEST_LIST), strict=True):
        assert row[0] == subject
        if tests == "None.":
            assert set(row[1:]) == {"not tested"}
        else:
            assert tests == "Tests" or tests.endswith(".py`."), subject


@pytest.mark.parametrize(("required", "outcome"), [("", pytest.skip), ("1", pytest.fail)])
def test_a_failed_download_skips_unless_it_is_required(tmp_path, monkeypatch, required, outcome):
    monkeypatch.setenv(downloads.REQUIRED, required)
    monkeypatch.setenv(artifacts.CACHE, str(tmp_path))
    monkeypatch.setattr(artifacts, "find_java", lambda: "java")
    monkeypatch.setattr(artifacts, "build_ivy_command", lambda *_: ["false"])
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match=r"4\.3\.1") as raised:
        artifacts.fetch_broker("4.3.1")
    assert raised.type is outcome.Exception


@pytest.mark.parametrize(("required", "outcome"), [("", pytest.skip), ("1", pytest.fail)])
def test_a_missing_program_skips_unless_it_is_required(tmp_path, monkeypatch, required, outcome):
    monkeypatch.setenv(downloads.REQUIRED, required)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="`npm`") as raised:
        downloads.find_program("npm")
    assert raised.type is outcome.Exception


def test_ci_requires_downloads():
    assert f"\nexport {downloads.REQUIRED}=1\n" in (ROOT / ".ci/run").read_text()


@pytest.mark.spark
def test_a_jvm_below_another_process_is_noticed():
    command = ["sh", "-c", '"$0" -version; true', artifacts.find_java()]
    with pytest.raises(pytest.fail.Exception, match="JVM"), forbid_jvm():
        subprocess.run(command, check=True)


def test_a_test_without_a_mark_gets_no_spark():
    with pytest.raises(pytest.fail.Exception, match="JVM"):
        get_spark()
