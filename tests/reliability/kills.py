"""Starts two audits on one output and kills the one that gets it, round after round.

The other audit has to report that the output is in use, and exit with 4. In the first rounds, the winner and its JVM
get SIGKILL at one commit point after the other. In later rounds, they get it at a random time after a random number of
commits. What each kill leaves is copied. At the end, the same run is repeated on every copy and on the output itself,
and has to give the result of an undisturbed run. An earlier run in the output has to keep its files throughout.
"""

import argparse
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from pyspark.sql import SparkSession

from pipeline.model.installation import ROOT
from pipeline.spark import session
from tests.reliability.stored import (
    EARLIER,
    PHYSICAL,
    RUN,
    assert_same_run,
    list_versions,
    read_files,
)
from tests.spark.audits import run_audit
from tests.support.recordings import recording

POINTS = [
    f"{when} {table.layer}.{table.name}" for table in PHYSICAL for when in ("before", "after")
]


def start_audit(output: Path, run_id: str, point: str = "") -> subprocess.Popen[str]:
    """Starts an audit in a process group of its own. It kills that group when it reaches the commit point."""
    arguments = ["--input", str(recording("06") / "logs"), "--output", str(output)]
    return subprocess.Popen(
        [sys.executable, "-m", "tests.reliability.one_run", point, *arguments, "--run-id", run_id],
        env={**os.environ, "PYTHONPATH": str(ROOT)}, start_new_session=True,
        stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip


def run_process(output: Path, run_id: str) -> None:
    process = start_audit(output, run_id)
    stderr = process.communicate()[1]
    assert process.returncode == 1, stderr


def run_in_session(spark: SparkSession, output: Path, run_id: str) -> None:
    """Runs the audit of `run_process` without a new JVM."""
    now_ms = time.time_ns() // 1_000_000
    run_audit(spark, recording("06") / "logs", output, run_id=run_id, now_ms=now_ms)


def list_committed(before: dict[str, list[int]], output: Path) -> list[str]:
    return [name for name, numbers in list_versions(output).items() if numbers != before[name]]


def run_round(output: Path, point: str, table_count: int, delay_s: float) -> bool:
    """Kills the winner at the commit point, or else after some tables and a delay. Returns whether it still ran."""
    before = list_versions(output)
    both = [start_audit(output, RUN, point), start_audit(output, RUN, point)]
    try:
        while all(process.poll() is None for process in both):
            time.sleep(0.05)
        loser, winner = both if both[0].poll() is not None else both[::-1]
        stderr = loser.communicate()[1]
        assert loser.returncode == 4, (loser.returncode, stderr)
        assert "--wait" in stderr
        if not point:
            while winner.poll() is None and len(list_committed(before, output)) < table_count:
                time.sleep(0.02)
            try:
                winner.wait(delay_s)
            except subprocess.TimeoutExpired:
                os.killpg(winner.pid, signal.SIGKILL)
        winner.communicate()
    finally:
        for process in both:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
    when = point or f"{delay_s:.2f} s after {table_count} tables"
    print(f"{when}: exit code {winner.returncode}, committed:", *list_committed(before, output))
    return winner.returncode == -signal.SIGKILL


def assert_undisturbed(output: Path, reference: Path, earlier_files: dict[str, bytes]) -> None:
    assert read_files(output, EARLIER) == earlier_files, output
    for run_id in (EARLIER, RUN):
        assert_same_run(output, reference, run_id)
    for name, numbers in list_versions(output).items():
        assert numbers == list(range(len(numbers))), (output, name, numbers)
    print(f"the same as an undisturbed run: {output.name}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--rounds", type=int, default=len(POINTS) + 10)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--longest", type=float, default=2, help="seconds from a commit to the latest random kill"
    )
    parser.add_argument("--no-end", action="store_true", help="further rounds will follow")
    arguments = parser.parse_args()
    output, reference = arguments.folder / "killed", arguments.folder / "whole"
    if not (reference / "runs" / RUN / "summary.json").exists():
        for root, run_id in ((reference, EARLIER), (reference, RUN), (output, EARLIER)):
            run_process(root, run_id)
    earlier_files = read_files(output, EARLIER)
    for number in range(arguments.first, arguments.first + arguments.rounds):
        print(f"round {number}", end=", ", flush=True)
        rng = random.Random(arguments.seed * 1000 + number)
        point = POINTS[number] if number < len(POINTS) else ""
        table_count = rng.randint(1, len(PHYSICAL) - 1)
        if run_round(output, point, table_count, rng.uniform(0, arguments.longest)):
            shutil.copytree(output, arguments.folder / f"after-round-{number}", dirs_exist_ok=True)
        else:
            assert not point, f"nobody was killed {point}"
        assert read_files(output, EARLIER) == earlier_files
    if arguments.no_end:
        return
    with session.build(input_bytes=0, log=arguments.folder / "spark.log") as spark:
        for copy in sorted(arguments.folder.glob("after-round-*")):
            run_in_session(spark, copy, RUN)
            assert_undisturbed(copy, reference, earlier_files)
            shutil.rmtree(copy)
    run_process(output, RUN)
    assert_undisturbed(output, reference, earlier_files)


if __name__ == "__main__":
    main()
