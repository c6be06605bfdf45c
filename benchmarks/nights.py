"""Times incremental audits against their first night: `python -m benchmarks.nights CLUSTER FOLDER`.

CLUSTER comes from `benchmarks.generate` and holds all nights together. The benchmark lets a copy of it grow in FOLDER,
as the logs of a running broker do. Each night adds the same share of the first night's bytes.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

import numpy as np

import kafka_transaction_audit as kta
from benchmarks.run import REPOSITORY
from schemas.codes import TXN_TOPIC
from tests.support import log_layout

_LATER_MS = 2_000
"""The coordinators are copied so much later than the other logs, as the collector does it."""
_INDEX = np.dtype([("offset", ">i4"), ("position", ">i4")])
_TIME_INDEX = np.dtype([("time_ms", ">i8"), ("offset", ">i4")])
_TXN_INDEX = np.dtype(
    [("version", ">i2"), *((name, ">i8") for name in ("producer", "first", "last", "stable"))]
)


class Night(NamedTuple):
    """What one audit cost. `added_bytes` is by how much its tables and reports made the output grow."""

    seconds: float
    input_bytes: int
    added_bytes: int


def grow_copy(cluster: Path, copy: Path, share: float) -> int:
    """Appends to the copy until it holds a share of the cluster's time, and returns that time in ms."""
    logs = sorted(cluster.glob("broker-*/*/*.log"))
    times = [np.fromfile(log.with_suffix(".timeindex"), _TIME_INDEX) for log in logs]
    first_ms = min(int(index["time_ms"][0]) for index in times)
    until_ms = first_ms + int(
        share * (max(int(index["time_ms"][-1]) for index in times) - first_ms)
    )
    brokers = {
        name: log_layout.LogDir(copy, int(name.removeprefix("broker-")), "benchmark")
        for name in {log.parent.parent.name for log in logs}
    }
    for log, time_index in zip(logs, times, strict=True):
        broker = brokers[log.parent.parent.name]
        (topic, _, number) = log.parent.name.rpartition("-")
        index = np.fromfile(log.with_suffix(".index"), _INDEX)
        end = int(
            time_index["offset"][
                time_index["time_ms"].searchsorted(until_ms + _LATER_MS * (topic == TXN_TOPIC))
            ]
        )
        target = broker.partition(topic, int(number)) / log.name
        with log.open("rb") as source, target.open("ab") as grown:
            source.seek(grown.tell())
            grown.write(
                source.read(
                    int(index["position"][index["offset"].searchsorted(end)]) - grown.tell()
                )
            )
        index[index["offset"] < end].tofile(target.with_suffix(".index"))
        time_index[time_index["offset"] < end].tofile(target.with_suffix(".timeindex"))
        if log.with_suffix(".txnindex").exists():
            aborts = np.fromfile(log.with_suffix(".txnindex"), _TXN_INDEX)
            aborts[aborts["last"] < end].tofile(target.with_suffix(".txnindex"))
        shutil.copy(log.parent / "leader-epoch-checkpoint", target.parent)
        broker.log_ends[topic, int(number)] = end
    for broker in brokers.values():
        broker.finish(clean=False)
    return until_ms


def measure_bytes(folder: Path, pattern: str = "*") -> int:
    return sum(file.stat().st_size for file in folder.rglob(pattern) if file.is_file())


def audit_night(copy: Path, output: Path, number: int, *, is_timed: bool) -> Night:
    """Runs one night. A timed one runs from the command line, so the start of Spark is included.

    Raises:
        RuntimeError: The audit did not pass, or a later night read a partition in full.
    """
    bytes_before = measure_bytes(output)
    run_id = f"night-{number}"
    started = time.monotonic()
    if is_timed:
        command = [
            "./spark-submit.sh",
            "--incremental",
            "--input",
            str(copy),
            "--output",
            str(output),
        ]
        done = subprocess.run(
            [*command, "--run-id", run_id],
            cwd=REPOSITORY,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode not in (0, 1, 3):
            raise RuntimeError(f"exit code {done.returncode}: {done.stderr[-3000:]}")
    else:
        settings = {"run_id": run_id}
        kta.audit(
            copy,
            output=output,
            conf=REPOSITORY / "conf/audit.yaml",
            settings=settings,
            incremental=True,
        )
    seconds = time.monotonic() - started
    summary = json.loads((output / "runs" / run_id / "summary.json").read_text())
    if summary["verdict"] != "passed":
        raise RuntimeError(f"night {number} is {summary['verdict']}: {summary['could_not_judge']}")
    if number and (full_reads := summary["night"]["full_reads"]):
        raise RuntimeError(f"night {number} read partitions in full: {full_reads}")
    return Night(seconds, measure_bytes(copy, "*.log"), measure_bytes(output) - bytes_before)


def run_night(
    cluster: Path,
    shares: list[float],
    folder: Path,
    number: int,
    first: Night | None,
    *,
    is_timed: bool,
) -> Night:
    """Lets the copy in a folder grow, audits it, and prints the cost beside that of the first night."""
    grow_copy(cluster, folder / "copy", shares[number])
    os.sync()
    night = audit_night(folder / "copy", folder / "output", number, is_timed=is_timed)
    first = first or night
    took = f"{night.seconds:6.1f} s ({night.seconds / first.seconds:.3f})"
    print(
        f"night {number:2}  input {night.input_bytes / 1e9:.3f} GB  {took if is_timed else 'not timed':16}  "
        f"added {night.added_bytes / 1e6:7.2f} MB ({night.added_bytes / first.added_bytes:.2%})",
        flush=True,
    )
    return night


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cluster", type=Path)
    parser.add_argument("folder", type=Path, help="a missing folder for the copy and the output")
    parser.add_argument("--nights", type=int, default=30, help="how many follow the first")
    parser.add_argument("--growth", type=float, default=0.01, help="the share that each adds")
    parser.add_argument(
        "--first", type=float, default=1 / 1.32, help="the share of CLUSTER in the first night"
    )
    parser.add_argument(
        "--timed", type=int, default=5, help="nights at each end; those between share one session"
    )
    args = parser.parse_args()
    if args.folder.exists():
        parser.error(f"{args.folder} exists")
    if args.first * (1 + args.growth * args.nights) >= 1:
        parser.error("CLUSTER is too short for so many nights")
    late = args.folder.absolute() / "late"
    early = args.folder.absolute() / "early"
    shares = [args.first * (1 + args.growth * number) for number in range(args.nights + 1)]
    run = partial(run_night, args.cluster, shares)
    first = run(late, 0, None, is_timed=True)
    shutil.copytree(late, early)
    last_begin = args.nights - args.timed + 1
    # The session of the untimed nights ends with its process, so that it takes nothing from the timed ones.
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
        for number in range(1, last_begin):
            pool.submit(run, late, number, first, is_timed=False).result()
    # The first and the last nights take turns, so that a change in the machine's speed affects both alike.
    pairs = [
        (
            run(early, 1 + number, first, is_timed=True),
            run(late, last_begin + number, first, is_timed=True),
        )
        for number in range(args.timed)
    ]
    for name, some in zip(("first", "last"), zip(*pairs), strict=True):
        seconds = statistics.median(night.seconds for night in some)
        added = statistics.median(night.added_bytes for night in some)
        print(
            f"median of the {name} {args.timed}: {seconds / first.seconds:.3f} of the time, "
            f"{added / first.added_bytes:.2%} of the bytes"
        )


if __name__ == "__main__":
    main()
