"""`make test-full` runs only what a commit still needs. The parts are stand-ins here, and the clone is a real one."""

import subprocess
from types import SimpleNamespace

import pytest

from pipeline.model.installation import ROOT
from tests import conftest
from tests.support.parts import COVERED, PARTS, is_covered
from tests.support.release_gate import CI, Gate, GateError, check

ALWAYS_NEEDED = [CI, *(part for part in PARTS if part not in COVERED)]


class Clone:
    """Its first commit is the last release."""

    def __init__(self, folder):
        self.root, self.results = folder / "clone", folder / "results.jsonl"
        self.root.mkdir()
        self.git("init")
        self.release = self.commit("README.md")

    def git(self, *arguments):
        settings = ["-c", "user.name=test", "-c", "user.email=test@example.invalid"]
        return subprocess.check_output(["git", *settings, *arguments], cwd=self.root, text=True)

    def change(self, path):
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("a") as opened:
            opened.write("changed\n")

    def commit(self, path):
        self.change(path)
        self.git("add", ".")
        self.git("commit", "--no-gpg-sign", "--message", path)
        return self.git("rev-parse", "HEAD").strip()

    def check(self, *named, variables=(), failing=(), during=lambda part: None):
        """Returns the exit code, and the parts that have run."""
        ran = []

        def run(part):
            ran.append(part)
            during(part)
            return part not in failing

        return check(Gate(self.root, self.results, self.release), named, variables, run), ran


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path)


def test_a_second_call_runs_only_what_has_failed(clone, capsys):
    assert clone.check(failing=["nights"]) == (1, ALWAYS_NEEDED)
    assert "NOT READY" in capsys.readouterr().out.splitlines()[-1]
    assert clone.check() == (0, ["nights"])
    assert "NOT READY" not in capsys.readouterr().out
    assert clone.check() == (0, [])


def test_a_killed_call_is_continued(clone):
    def interrupt(part):
        if part == ALWAYS_NEEDED[2]:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        clone.check(during=interrupt)
    assert clone.check() == (0, ALWAYS_NEEDED[2:])


@pytest.mark.parametrize("path", ["pipeline/mirror/größe.py", "tests/broker/test_mirror_maker.py"])
def test_a_part_about_brokers_runs_after_each_change_of_what_it_covers(clone, path):
    for _ in range(2):
        clone.commit(path)
        assert clone.check() == (0, [*ALWAYS_NEEDED, "broker-mirrors"])
    clone.commit("pipeline/model/new.py")
    assert clone.check() == (0, ALWAYS_NEEDED)


def test_a_failure_counts_although_the_part_was_not_needed(clone):
    assert clone.check("stores", failing=["stores"]) == (1, ["stores"])
    clone.commit("README.md")
    assert clone.check() == (0, [*ALWAYS_NEEDED, "stores"])


def test_a_later_failure_replaces_a_pass(clone):
    clone.check()
    clone.check("laws", failing=["laws"])
    assert clone.check(failing=["laws"]) == (1, ["laws"])


def test_a_clone_without_the_last_release_needs_all_parts(clone):
    clone.release = "0" * 40
    code, ran = clone.check()
    assert (code, set(ran)) == (0, {CI, *PARTS})


def test_changed_files_give_no_result(clone):
    clone.change("README.md")
    with pytest.raises(GateError, match=r"README\.md"):
        clone.check()
    assert clone.check("laws") == (0, ["laws"])
    assert not clone.results.exists()


def test_a_change_during_the_call_gives_no_result(clone):
    clone.check()
    with pytest.raises(GateError, match="junk"):
        clone.check("laws", during=lambda _: clone.change("junk"))
    (clone.root / "junk").unlink()
    assert clone.check() == (0, ["laws"])


def test_a_variable_that_chooses_tests_gives_no_result(clone):
    with pytest.raises(GateError, match="PYTEST_ADDOPTS"):
        clone.check(variables=["PYTEST_ADDOPTS"])
    assert clone.check("laws", variables=["AUDIT_SEEDS"]) == (0, ["laws"])
    assert clone.check(variables=["BROKER_CACHE", "PATH"]) == (0, ALWAYS_NEEDED)


def test_a_failure_on_a_commit_that_the_clone_lacks_still_counts(clone):
    clone.check("stores", failing=["stores"])
    clone.results.write_text(clone.results.read_text().replace(clone.release, "0" * 40))
    assert clone.check() == (0, [*ALWAYS_NEEDED, "stores"])


def test_a_damaged_result_is_named(clone):
    clone.check("laws")
    clone.results.write_text(clone.results.read_text().replace("true", '"false"'))
    with pytest.raises(GateError, match="Line 2 of"):
        clone.check()


def test_a_part_covers_the_helpers_of_its_tests():
    assert is_covered("broker-mirrors", "tests/broker/conftest.py")
    assert not is_covered("stores", "tests/broker/conftest.py")
    assert not is_covered("stores", "docs/examples/eos-test/test_orders.py")


@pytest.mark.parametrize(("outcome", "has_passed"), [("passed", True), ("skipped", False)])
def test_a_part_whose_tests_were_all_skipped_does_not_pass(outcome, has_passed):
    reporter = SimpleNamespace(stats={outcome: ["a test"]})
    config = SimpleNamespace(
        getoption={"part": "nights"}.get,
        option=SimpleNamespace(collectonly=False),
        pluginmanager=SimpleNamespace(get_plugin={"terminalreporter": reporter}.get),
    )
    session = SimpleNamespace(config=config, exitstatus=pytest.ExitCode.OK)
    conftest.pytest_sessionfinish(session)
    assert (session.exitstatus == pytest.ExitCode.OK) == has_passed


def test_an_unknown_part_is_refused(clone):
    with pytest.raises(GateError, match="lawz"):
        clone.check("laws", "lawz")


def test_each_covered_path_exists():
    assert COVERED.keys() <= PARTS.keys()
    paths = {path for own in COVERED.values() for path in own}
    assert [path for path in paths if not (ROOT / path).exists()] == []
