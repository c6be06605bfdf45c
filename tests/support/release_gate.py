"""`make test-full`: runs what a release needs, keeps each result, and says whether this commit is ready.

A result counts for another commit too, if nothing that its part covers differs between the two (`parts.is_covered`).
"""

import fcntl
import os
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from tests.support.parts import COVERED, PARTS, is_covered

CI = "ci"
ALL_PARTS = [CI, *sorted(PARTS, key=lambda part: part in COVERED)]
LAST_RELEASE = "5f9bd969"
"""A part about brokers or platforms is not needed while all that it covers is as in this commit."""
RESULTS = "AUDIT_GATE_RESULTS"
_CHOOSING_VARIABLES = ("AUDIT_", "BROKER_", "PYTEST_", "HYPOTHESIS_")
"""Variables that begin like this can choose tests, seeds or versions."""
_HARMLESS_VARIABLES = {RESULTS, "AUDIT_REQUIRE_DOWNLOADS", "BROKER_CACHE", "BROKER_MAVEN_URL"}


class GateError(Exception):
    pass


class Result(BaseModel):
    model_config = ConfigDict(strict=True)

    part: str
    commit: str = Field(pattern="^[0-9a-f]{40,64}$")
    has_passed: bool
    seconds: int


class Gate:
    """The results for the commit that a clone has checked out. `file` has one result in each line, oldest first."""

    def __init__(self, clone: Path, file: Path, last_release: str) -> None:
        self._clone = clone
        self._file = file
        self._last_release = last_release
        self._differences: dict[str, list[str] | None] = {}
        self.commit = self._git("rev-parse", "HEAD").strip()
        self._results = self._read()

    def find_change(self) -> str | None:
        """Returns something in which the files are not those of the commit."""
        if self._git("rev-parse", "HEAD").strip() != self.commit:
            return "HEAD"
        changes = self._git("status", "--porcelain", "--untracked-files=normal").splitlines()
        return changes[0][3:] if changes else None

    def store(self, part: str, *, has_passed: bool, seconds: int = 0) -> None:
        result = Result(part=part, commit=self.commit, has_passed=has_passed, seconds=seconds)
        with self._file.open("a") as opened:
            opened.write(result.model_dump_json() + "\n")
        self._results.append(result)

    def is_done(self, part: str) -> bool:
        if result := self._find_result(part):
            return result.has_passed
        own = [result for result in self._results if result.part == part]
        if own and not own[-1].has_passed:
            return False
        return part in COVERED and not self._differs(part, self._last_release)

    def describe(self, part: str) -> str:
        result = self._find_result(part)
        if result is None:
            return "not needed" if self.is_done(part) else "NOT RUN"
        outcome = "passed in" if result.has_passed else "FAILED or stopped after"
        elsewhere = "" if result.commit == self.commit else f", on {result.commit[:8]}"
        return f"{outcome} {result.seconds} s{elsewhere}"

    def _read(self) -> list[Result]:
        results = []
        lines = self._file.read_bytes().splitlines() if self._file.exists() else []
        for number, line in enumerate(lines, 1):
            try:
                results.append(Result.model_validate_json(line))
            except ValidationError as error:
                raise GateError(
                    f"Line {number} of {self._file} is no result: {error.errors()[0]['msg']}. "
                    "Delete the file, and run all parts again."
                ) from error
        return results

    def _find_result(self, part: str) -> Result | None:
        """Returns the newest one that counts for this commit."""
        own = (result for result in reversed(self._results) if result.part == part)
        return next((result for result in own if not self._differs(part, result.commit)), None)

    def _differs(self, part: str, commit: str) -> bool:
        if commit not in self._differences:
            self._differences[commit] = self._list_differences(commit)
        paths = self._differences[commit]
        return paths is None or any(is_covered(part, path) for path in paths)

    def _list_differences(self, commit: str) -> list[str] | None:
        """Returns None if the clone lacks that commit."""
        lookup = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
        if subprocess.run(lookup, cwd=self._clone, capture_output=True).returncode:
            return None
        paths = self._git("diff", "-z", "--name-only", "--no-renames", commit, self.commit)
        return paths.split("\0")[:-1]

    def _git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self._clone, text=True)


def run_part(part: str) -> bool:
    """Returns whether it has passed. The part inherits the lock, so that no call overlaps with it after a kill."""
    workers = ["--numprocesses", "2", "--dist", "loadgroup", "--no-loadscope-reorder"]
    command = [
        sys.executable,
        "-m",
        "pytest",
        *workers,
        "--slowest-modules=20",
        "-rsfE",
        f"--part={part}",
    ]
    variables = {"AUDIT_LONG": "1", "AUDIT_REQUIRE_DOWNLOADS": "1"}
    if part == CI:
        command, variables = [".ci/run"], {}
    return subprocess.run(command, env=os.environ | variables, close_fds=False).returncode == 0


def find_choosing_variable(variables: Sequence[str]) -> str | None:
    choosing = (name for name in variables if name.startswith(_CHOOSING_VARIABLES))
    return min(set(choosing) - _HARMLESS_VARIABLES, default=None)


def check(
    gate: Gate,
    named: Sequence[str],
    variables: Sequence[str],
    run: Callable[[str], bool] = run_part,
) -> int:
    """Runs the named parts, or else those that are missing or have failed. Returns the exit code."""
    if unknown := set(named) - set(ALL_PARTS):
        raise GateError(f"There is no part {min(unknown)}. The parts are {', '.join(ALL_PARTS)}.")
    obstacle = None
    if change := gate.find_change():
        obstacle = f"{change} is not committed"
    elif variable := find_choosing_variable(variables):
        obstacle = f"{variable} is set, and may change what runs"
    if obstacle and not named:
        raise GateError(f"No result can be kept, because {obstacle}. Change that, or name PARTS.")
    if obstacle:
        failed = [part for part in named if not _run_named(part, run)]
        print(f"Failed: {', '.join(failed) or 'none'}.\nNo result was kept, because {obstacle}.")
        return 1 if failed else 0
    for part in named or [part for part in ALL_PARTS if not gate.is_done(part)]:
        _run_and_store(gate, part, run)
    _print_results(gate)
    return 0 if all(map(gate.is_done, named or ALL_PARTS)) else 1


def _run_named(part: str, run: Callable[[str], bool]) -> bool:
    print(f"Part {part}", flush=True)
    return run(part)


def _run_and_store(gate: Gate, part: str, run: Callable[[str], bool]) -> None:
    gate.store(part, has_passed=False)  # A part that is stopped takes back its earlier pass.
    started = time.monotonic()
    has_passed = _run_named(part, run)
    if change := gate.find_change():
        raise GateError(f"{change} has changed during the part {part}, so that does not count.")
    gate.store(part, has_passed=has_passed, seconds=round(time.monotonic() - started))


def _print_results(gate: Gate) -> None:
    for part in ALL_PARTS:
        print(f"{part:20}{gate.describe(part)}")
    if open_count := sum(not gate.is_done(part) for part in ALL_PARTS):
        print(f"{gate.commit[:8]} is NOT READY. Parts that have failed or not run: {open_count}.")
    else:
        print(f"{gate.commit[:8]} is ready for a release.")


def main(named: Sequence[str]) -> int:
    usual = "~/.local/state/kafka-transaction-audit/release-gate.jsonl"
    file = Path(os.environ.get(RESULTS) or usual).expanduser().resolve()
    if file.is_relative_to(Path.cwd()):
        raise GateError(f"{RESULTS} must name a file outside the clone.")
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise GateError(f"Another call, or a part of one, still uses {file}.") from error
        os.set_inheritable(lock.fileno(), True)
        return check(Gate(Path.cwd(), file, LAST_RELEASE), named, list(os.environ))


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except (GateError, OSError, subprocess.CalledProcessError) as error:
        print(
            textwrap.fill(str(error), 80, break_on_hyphens=False, break_long_words=False),
            file=sys.stderr,
        )
        sys.exit(2)
    except KeyboardInterrupt:
        print("Stopped. The next call continues with this part.", file=sys.stderr)
        sys.exit(130)
