"""Times the audit of dump texts, and `kafka-dump-log` as it writes them.

    python -m benchmarks.dumps write CLUSTER DUMP
    python -m benchmarks.dumps audit DUMP [--checkout OTHER]

CLUSTER comes from `benchmarks.generate`. CPU time and memory are read from /proc, so this needs Linux.
"""

import argparse
import json
import os
import resource
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from benchmarks import peer
from benchmarks.run import REPOSITORY, count_findings, list_segments

_SAMPLE_S = 0.5


class ProcessUsage(NamedTuple):
    """What a process has used so far. Its role is driver, jvm or worker."""

    role: str
    cpu_s: float
    peak_mib: int


def write_dumps(cluster: Path, dump: Path) -> dict[str, object]:
    """Writes one text for each segment, one after the other."""
    started = time.monotonic()
    size = 0
    for file in list_segments(cluster):
        text = dump / f"{file.relative_to(cluster)}.txt"
        text.parent.mkdir(parents=True, exist_ok=True)
        peer.write_dump(file, text)
        size += text.stat().st_size
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return {
        "bytes": size,
        "seconds": round(time.monotonic() - started, 1),
        "cpu_seconds": round(usage.ru_utime + usage.ru_stime, 1),
    }


def audit_dump(dump: Path, checkout: Path) -> dict[str, object]:
    """Runs a whole audit. Its processes are sampled, because nobody waits for Spark's workers."""
    usages: dict[int, ProcessUsage] = {}
    with tempfile.TemporaryDirectory() as output:
        command = ["./spark-submit.sh", "--input", str(dump.absolute()), "--output", output]
        started = time.monotonic()
        with subprocess.Popen(command, cwd=checkout, start_new_session=True) as process:
            while process.poll() is None:
                usages.update(_sample_session(process.pid))
                time.sleep(_SAMPLE_S)
        by_peak = sorted(usages.values(), key=lambda usage: usage.peak_mib)
        return {
            "seconds": round(time.monotonic() - started, 1),
            "cpu_seconds": round(sum(usage.cpu_s for usage in by_peak), 1),
            "peak_mib": {usage.role: usage.peak_mib for usage in by_peak},
            "exit": process.returncode,
            "findings": count_findings(Path(output)),
        }


def _sample_session(session: int) -> Iterator[tuple[int, ProcessUsage]]:
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            if os.getsid(int(folder.name)) != session:
                continue
            name, _, figures = (folder / "stat").read_text().rpartition(")")
            peak = (folder / "status").read_text().partition("VmHWM:")[2].split()
            is_worker = os.getpgid(int(folder.name)) != session
        except FileNotFoundError, ProcessLookupError:
            continue  # It has just ended.
        if peak:
            role = "jvm" if name.endswith("java") else "worker" if is_worker else "driver"
            cpu_s = sum(map(int, figures.split()[11:13])) / os.sysconf("SC_CLK_TCK")
            yield int(folder.name), ProcessUsage(role, cpu_s, int(peak[0]) >> 10)


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    write = commands.add_parser("write")
    write.add_argument("cluster", type=Path)
    write.add_argument("dump", type=Path)
    audit = commands.add_parser("audit")
    audit.add_argument("dump", type=Path)
    audit.add_argument("--checkout", type=Path, default=REPOSITORY)
    args = parser.parse_args()
    if args.command == "write":
        print(json.dumps(write_dumps(args.cluster, args.dump)))
    else:
        print(json.dumps(audit_dump(args.dump, args.checkout)))


if __name__ == "__main__":
    main()
