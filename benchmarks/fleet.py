"""Audits a generated fleet and prints time by stage and peak memory: `python -m benchmarks.fleet FOLDER`.

At scale 1 the fleet has 20 brokers, 5,000 partitions in three copies and 10^8 batches. Followers are hard links, so it
takes 4 GB of disk. A run counts only if it finds the planted faults, and no fault of another producer.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise, product
from pathlib import Path

import psutil

from benchmarks import generate, plan, plant
from benchmarks.processor_time import ProcessorTime
from pipeline.model.installation import ROOT
from tests.e2e.processes import run_standalone_cluster

PROCESSOR_TIME = "s    of the processors"
_SAMPLE_INTERVAL_S = 0.25


def write_fleet(folder: Path, scale: float, hot_share: float) -> Path:
    """Generate the fleet unless the folder holds it already, and return where it is."""
    root = folder / f"fleet-{scale:g}-hot-{hot_share:g}"
    size = plan.Size(
        transactions=round(2_222_000 * scale),
        ids=round(10_000 * scale),
        data_partitions=round(4_900 * scale),
        coordinator_partitions=max(round(50 * scale), 1),
        offsets_partitions=max(round(50 * scale), 1),
        brokers=20,
        replicas=3,
        hot_share=hot_share,
    )
    counts_file = root / "counts.json"
    if not counts_file.exists():
        if root.exists():
            shutil.rmtree(root)
        counts = generate.write_cluster(root, size, faults=len(plant.KINDS))
        counts_file.write_text(json.dumps(counts))
    print(root.name, counts_file.read_text(), flush=True)
    return root


@contextmanager
def start_master(kind: str, folder: Path) -> Iterator[str]:
    """Yield the address of a Spark master with two cores."""
    if kind == "local":
        yield "local[2]"
    else:
        with run_standalone_cluster(folder, workers=2, cores=1) as address:
            yield address


def measure_audit(
    logs: Path,
    output: Path,
    master: str,
    *options: str,
    checkout: Path = ROOT,
    launcher: Sequence[str] = (),
    spark_settings: Mapping[str, str] | None = None,
) -> dict[str, float]:
    """Run the audit as a user does, with Spark's default heaps of 1 GiB, and return its figures.

    Args:
        launcher: A command to run in place of `spark-submit.sh`.

    Raises:
        RuntimeError: The audit came to no verdict.
    """
    launcher = launcher or [str(checkout / "spark-submit.sh")]
    command = [*launcher, "--input", str(logs), "--output", str(output), *options]
    command += ["--spark", "--master", master]
    for name, value in (spark_settings or {}).items():
        command += ["--conf", f"{name}={value}"]
    started = time.monotonic()
    audit = subprocess.Popen(
        command,
        env=os.environ | {"SPARK_LOCAL_IP": "127.0.0.1"},
        stdout=subprocess.DEVNULL,
    )
    peaks: dict[str, int] = {}
    processor_time = ProcessorTime(audit.pid)
    while audit.poll() is None:
        processor_time.read_s()
        for role, size_mib in _read_peaks_mib(audit.pid):
            peaks[role] = max(peaks.get(role, 0), size_mib)
        time.sleep(_SAMPLE_INTERVAL_S)
    elapsed_s = time.monotonic() - started
    if audit.returncode not in (0, 1, 3):
        raise RuntimeError(f"the audit ended with exit code {audit.returncode}")
    timing = json.loads(next(output.glob("runs/*/summary.json")).read_text())["timing"]
    # Writing findings takes no measurable time, so its place in this order would be a matter of chance.
    stages = {name: at for name, at in timing["stages"].items() if not name.startswith("writing")}
    starts = [*sorted(stages.items(), key=lambda lap: lap[1]), ("", timing["elapsed_s"])]
    return {
        **{f"s    {stage}": end - start for (stage, start), (_, end) in pairwise(starts)},
        "s    start, report and end": elapsed_s - timing["elapsed_s"],
        "s    in all": elapsed_s,
        PROCESSOR_TIME: processor_time.read_s(),
        **{f"MiB  {role}": size_mib for role, size_mib in sorted(peaks.items())},
    }


def print_shares(own: dict[str, float], other: dict[str, float]) -> None:
    """Takes the figures of `measure_audit` for this checkout and another one, and prints how their times compare."""
    elapsed, processor = (own[name] / other[name] for name in ("s    in all", PROCESSOR_TIME))
    print(
        f"This checkout takes {elapsed:.2f} of that time, and {processor:.2f} of that processor time."
    )


def _read_peaks_mib(driver_id: int) -> Iterator[tuple[str, int]]:
    """Linux keeps the peak resident memory of each process, so none is missed between two samples."""
    roles = {
        "SparkSubmit ": "driver's JVM",
        "CoarseGrainedExecutorBackend": "executor's JVM",
        "spark.daemon": "Python worker",
    }
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error, OSError):  # it has just ended
            command = " ".join(process.cmdline())
            role = next((role for word, role in roles.items() if word in command), None)
            role = "driver's Python" if process.pid == driver_id else role
            for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
                if role and line.startswith("VmHWM"):
                    yield role, int(line.split()[1]) >> 10


def list_wrong_findings(logs: Path, output: Path) -> list[str]:
    """List the planted faults that were missed, and the alarms about other producers."""
    planted = json.loads((logs / "planted.json").read_text())
    lines = next(output.glob("runs/*/findings.jsonl")).read_text().splitlines()
    findings = [json.loads(line) for line in lines]
    key = ("code", "class", "topic", "partition", "producer_id")
    missed = [
        f"missed: {fault}"
        for fault in planted
        if not any(all(finding[name] == fault[name] for name in key) for finding in findings)
    ]
    producer_ids = {fault["producer_id"] for fault in planted}
    return missed + [
        f"false alarm: {finding['title']}"
        for finding in findings
        if finding["severity"] != "info" and finding["producer_id"] not in producer_ids
    ]


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    masters = ["local", "standalone"]
    parser.add_argument("folder", type=Path, help="keeps the generated logs for the next time")
    parser.add_argument("--scale", type=float, nargs="+", default=[0.1, 1.0])
    parser.add_argument("--master", choices=masters, nargs="+", default=masters)
    parser.add_argument("--hot-share", type=float, default=0.0, help="see benchmarks.plan.Size")
    parser.add_argument("--input", type=Path, help="measure these logs instead of a fleet")
    parser.add_argument(
        "--beside", type=Path, help="another checkout, which audits the same logs after this one"
    )
    args = parser.parse_args()
    args.folder.mkdir(parents=True, exist_ok=True)
    fleets = (write_fleet(args.folder, scale, args.hot_share) for scale in args.scale)
    for logs in [args.input] if args.input else fleets:
        for kind, checkout in product(args.master, filter(None, (ROOT, args.beside))):
            work = Path(tempfile.mkdtemp(dir=args.folder)).absolute()
            with start_master(kind, work) as master:
                figures = measure_audit(logs, work / "output", master, checkout=checkout.absolute())
            lines = [f"{value:8.0f} {name}" for name, value in figures.items()]
            print(
                kind if checkout == ROOT else f"{kind}, other checkout",
                *lines,
                sep="\n",
                flush=True,
            )
            if not args.input and (mistakes := list_wrong_findings(logs, work / "output")):
                sys.exit("\n".join([*mistakes, f"The output is kept in {work}."]))
            shutil.rmtree(work)


if __name__ == "__main__":
    main()
