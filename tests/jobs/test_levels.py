"""Each command runs with the packages of its level alone."""

import sys
from importlib.metadata import packages_distributions, requires
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from jobs import cli, levels, set_up
from jobs.levels import Level
from pipeline.model.installation import ROOT, SAMPLES
from tests.e2e.processes import run_command
from tests.storage import released

_PROGRAM = """
import sys

class Absent:
    def find_spec(self, name, *_):
        if name in sys.argv[1].split():
            raise ModuleNotFoundError(name, name=name)

sys.meta_path.insert(0, Absent())
from jobs import set_up
from jobs.cli import run

set_up.is_partial = lambda: True
set_up.extend_and_restart = lambda level: None
"""
_USES = {
    Level.HELP: "assert run(['audit', '--help']) == run(['--version']) == 0; import pipeline.collect",
    Level.ARROW: """
assert run(['explain', 'zombie_write']) == 0
assert run(['doctor', '--input', {logs!r}, '--output', {output!r}]) == 0
""",
    Level.CLUSTER: "import jobs.blocked, jobs.fetch, pipeline.bronze.ingest.redaction, jks, requests",
    Level.TABLES: """
assert run(['show', 'h-topic-1', '--output', {output!r}]) == 0
assert run(['report', '--output', {output!r}]) == 0
""",
    Level.GATE: "assert run(['gate', '--output', {output!r}]) in (0, 1)",
}


def _list_absent_modules(level: Level) -> list[str]:
    """Returns the installed modules that pip would not install for a level."""
    lines = levels.select_requirements(level, set_up.read_requirements(is_dev=False))
    waiting, present = list(map(Requirement, lines)), set()
    while waiting:
        wanted = waiting.pop()
        name = canonicalize_name(wanted.name)
        if name not in present and (not wanted.marker or wanted.marker.evaluate({"extra": ""})):
            present.add(name)
            waiting += map(Requirement, requires(name) or ())
    return [
        module
        for module, packages in packages_distributions().items()
        if present.isdisjoint(map(canonicalize_name, packages))
    ]


def test_every_command_has_a_level() -> None:
    named = {*levels.list_commands(_USES), *levels.SPARK_COMMANDS}
    assert named == {*cli.cli.commands, "--help", "--version"}
    assert levels.find_for_command("blokced") is Level.HELP


@pytest.mark.slow
@pytest.mark.parametrize("level", _USES, ids=lambda level: level.name)
def test_commands_need_only_the_packages_of_their_level(level: Level, tmp_path: Path) -> None:
    output = released.unpack(tmp_path, released.RELEASES[-1])
    program = _PROGRAM + _USES[level].format(logs=str(SAMPLES["shop"]), output=output)
    absent = _list_absent_modules(level)
    assert "pyspark" in absent
    done = run_command(sys.executable, "-c", program, " ".join(absent), cwd=ROOT)
    assert done.returncode == 0, done.stdout + done.stderr
