"""`make test-full`: runs what a release needs, keeps each result, and says whether this commit is ready.

A result counts for another commit too, if nothing that its part covers differs between the two. CI and the parts about
our own logic cover all files. The others cover the paths in `parts.COVERED`, and their own tests.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.support.parts import COVERED, PARTS, may_hold

CI = "ci"
LAST_RELEASE = "5f9bd969"
"""A part about brokers or platforms is not needed while all that it covers is as in this commit."""
RESULTS = "AUDIT_GATE_RESULTS"


class Result(NamedTuple):
    commit: str
    has_passed: bool
    seconds: int


class Gate:
    """The results for the commit that a clone has checked out."""

    def __init__(self, clone: Path, results: Path, last_release: str) -> None:
        self._clone = clone
        self._results = results
        self._last_release = last_release
        self.commit = self._git("rev-parse", "HEAD").strip()

    @property
    def is_unchanged(self) -> bool:
        """Whether the files are still exactly those of the commit."""
        is_same_commit = self._git("rev-parse", "HEAD").strip() == self.commit
        return is_same_commit and not self._git("status", "--porcelain")

    def store(self, part: str, *, has_passed: bool, seconds: int) -> None:
        """A kill leaves either the old result or the new one."""
        file = self._results / self.commit / f"{part}.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        unfinished = file.with_suffix(".unfinished")
        unfinished.write_text(json.dumps(Result(self.commit, has_passed, seconds)._asdict()))
        unfinished.replace(file)

    def find_result(self, part: str) -> Result | None:
        """Returns the newest result that counts for this commit."""
        files = sorted(
            self._results.glob(f"*/{part}.json"), key=lambda file: file.stat().st_mtime_ns
        )
        for file in reversed(files):
            result = Result(**json.loads(file.read_text()))
            if not self._differs(part, result.commit):
                return result
        return None

    def is_done(self, part: str) -> bool:
        if result := self.find_result(part):
            return result.has_passed
        return part in COVERED and not self._differs(part, self._last_release)

    def describe(self, part: str) -> str:
        result = self.find_result(part)
        if result is None:
            return "not needed" if self.is_done(part) else "NOT RUN"
        outcome = "passed" if result.has_passed else "FAILED"
        elsewhere = "" if result.commit == self.commit else f", on {result.commit[:8]}"
        return f"{outcome} in {result.seconds} s{elsewhere}"

    def _differs(self, part: str, commit: str) -> bool:
        """A commit that the clone lacks may differ in anything."""
        lookup = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
        if subprocess.run(lookup, cwd=self._clone, capture_output=True).returncode:
            return True
        paths = self._git("diff", "--name-only", "--no-renames", commit, self.commit).splitlines()
        return any(is_covered(part, path) for path in paths)

    def _git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self._clone, text=True)


def is_covered(part: str, path: str) -> bool:
    if part not in COVERED:
        return True
    is_own_test = Path(path).match("test_*.py") and may_hold(part, path)
    return is_own_test or path.startswith(COVERED[part])


def run_part(part: str) -> bool:
    """Returns whether it has passed."""
    if part == CI:
        return subprocess.run([".ci/run"]).returncode == 0
    workers = ["--numprocesses", "2", "--dist", "loadgroup", "--no-loadscope-reorder"]
    command = [sys.executable, "-m", "pytest", *workers, "--slowest-modules=20", "-rsfE"]
    variables = os.environ | {"AUDIT_LONG": "1", "AUDIT_REQUIRE_DOWNLOADS": "1"}
    return subprocess.run([*command, f"--part={part}"], env=variables).returncode == 0


def check(gate: Gate, named: Sequence[str], run: Callable[[str], bool] = run_part) -> int:
    """Runs the named parts, or else those that are missing or have failed. Returns the exit code."""
    all_parts = [CI, *sorted(PARTS, key=lambda part: part in COVERED)]
    if unknown := sorted(set(named) - set(all_parts)):
        print(
            f"There is no part {unknown[0]}. The parts are: {', '.join(all_parts)}", file=sys.stderr
        )
        return 2
    if not (named or gate.is_unchanged):
        print("Results belong to a commit. Commit your changes, or name PARTS.", file=sys.stderr)
        return 2
    failed = []
    for part in named or [part for part in all_parts if not gate.is_done(part)]:
        print(f"Part {part}", flush=True)
        was_unchanged, started = gate.is_unchanged, time.monotonic()
        has_passed = run(part)
        if was_unchanged and gate.is_unchanged:
            gate.store(part, has_passed=has_passed, seconds=round(time.monotonic() - started))
        if not has_passed:
            failed.append(part)
    if not gate.is_unchanged:
        print(f"Failed: {', '.join(failed) or 'none'}.")
        print("The files are not those of a commit, so no release is ready.")
        return 1 if failed or not named else 0
    for part in all_parts:
        print(f"{part:20}{gate.describe(part)}")
    open_count = sum(not gate.is_done(part) for part in all_parts)
    if open_count:
        print(f"{gate.commit[:8]} is NOT READY. Parts that have failed or not run: {open_count}.")
    else:
        print(f"{gate.commit[:8]} is ready for a release.")
    return 1 if failed or (open_count and not named) else 0


if __name__ == "__main__":
    usual = Path.home() / ".local/state/kafka-transaction-audit/release-gate"
    results = Path(os.environ.get(RESULTS) or usual)
    sys.exit(check(Gate(Path.cwd(), results, LAST_RELEASE), sys.argv[1:]))
