"""Times scan and whole audit against kafka-dump-log: `python -m benchmarks.run CLUSTER`.

CLUSTER comes from `benchmarks.generate` (any copied log directories will do). Everything runs on
the same files in the same session; the ratios count, not the seconds. The machine should have
nothing else to do.
"""

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks import peer

REPOSITORY = Path(__file__).resolve().parent.parent
_SMALL_RECORDING = REPOSITORY / "tests/recordings/06-hanging-transaction-3.9/logs"
"""Every release is timed on this one, whichever sample it audits by default."""
_PARTS = ("peer", "all-cores", "scan", "audit", "sample", "cluster")
_PARTS_HELP = """\
peer and all-cores run kafka-dump-log on one core and on all; sample and cluster are the two audits of --beside"""


def list_segments(cluster: Path) -> list[Path]:
    """Return all segments below a folder in a stable order."""
    return sorted(cluster.glob("**/*.log"))


def scan(files: list[Path]) -> dict[str, float]:
    """Scan files in this process on one core: read, verify every CRC, decode the headers."""
    from pipeline.wire.limits import DecodeLimits
    from pipeline.wire.scan import Chunk
    from pipeline.wire.scan import scan as scan_file

    batches = 0
    started = time.monotonic()
    for file in files:
        with file.open("rb") as source:

            def read_at(position: int, length: int) -> bytes:
                source.seek(position)
                return source.read(length)

            for item in scan_file(read_at, file.stat().st_size, limits=DecodeLimits()):
                if isinstance(item, Chunk):
                    batches += len(item.arrays.position)
    seconds = time.monotonic() - started
    size = sum(file.stat().st_size for file in files)
    return {
        "seconds": seconds, "batches": batches, "batches_per_second": batches / seconds,
        "bytes_per_second": size / seconds,
        "peak_memory_mb": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
    }  # fmt: skip


def audit(cluster: Path, options: list[str], checkout: Path = REPOSITORY) -> dict[str, float]:
    """Run the whole audit of a cluster into a temporary folder, start of Spark included.

    Raises:
        RuntimeError: the audit ended with another exit code than 0 or 1.
    """
    with tempfile.TemporaryDirectory() as output:
        source = ["--input", str(cluster.absolute())]
        command = ["./spark-submit.sh", *source, "--output", output, *options]
        started = time.monotonic()
        run = subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)
        seconds = time.monotonic() - started
        if run.returncode not in (0, 1):
            raise RuntimeError(f"exit code {run.returncode}: {run.stderr[-2000:]}")
        finding_count = count_findings(Path(output))
    return {"seconds": seconds, "exit": run.returncode, "findings": finding_count}


def count_findings(output: Path) -> int:
    """Count the new and open findings of the only run below an output."""
    (path,) = output.glob("**/runs/*/summary.json")
    counts = json.loads(path.read_text())["counts"]["by_severity"]
    return sum(counts.values())


def _format_ratio(audit_s: float, peer_s: float) -> str:
    return (
        f"{audit_s:7.2f} s   peer {peer_s:7.2f} s   ours/peer {audit_s / peer_s:5.2f}   "
        f"peer/ours {peer_s / audit_s:5.2f}"
    )


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cluster", type=Path)
    parser.add_argument("--tenth", type=Path, help="the same at a tenth: gives the marginal cost")
    parser.add_argument(
        "--beside", type=Path, help="another checkout, which audits the sample and the cluster too"
    )
    parser.add_argument("--only", choices=_PARTS, action="append", help=_PARTS_HELP)
    parser.add_argument("--option", action="append", default=[], help="passed to spark-submit.sh")
    args = parser.parse_args()
    wanted = set(args.only or _PARTS)
    files = list_segments(args.cluster)
    if not files:
        parser.error(f"no segments below {args.cluster}")
    result: dict[str, object] = {"files": len(files), "bytes": sum(f.stat().st_size for f in files)}
    printed = headers = on_all_cores = 0.0
    if "peer" in wanted:
        headers = peer.print_files(files, headers_only=True)
        printed = peer.print_files(files)
        result["peer"] = {"headers_seconds": headers, "printed_seconds": printed}
        print(f"peer     headers {headers:.2f} s, with decoded coordinator records {printed:.2f} s")
    if "all-cores" in wanted:
        on_all_cores = peer.print_files(files, at_once=os.cpu_count() or 1)
        result["all_cores_seconds"] = on_all_cores
    if "scan" in wanted:
        figures = scan(files)
        result["scan"] = figures
        print(f"scan     {figures['batches_per_second'] / 1e6:.2f} M batches/s,"
              f" {figures['bytes_per_second'] / 1e6:.0f} MB/s")  # fmt: skip
        if headers:
            print("scan    ", _format_ratio(figures["seconds"], headers))
    if "audit" in wanted:
        whole = audit(args.cluster, args.option)
        result["audit"] = whole
        print(f"audit    {whole}")
        if printed:
            print("audit   ", _format_ratio(whole["seconds"], printed))
        if on_all_cores:
            print("all cores", _format_ratio(whole["seconds"], on_all_cores))
        if args.tenth:
            marginal = whole["seconds"] - audit(args.tenth, args.option)["seconds"]
            result["marginal_seconds"] = marginal
            print("marginal", _format_ratio(marginal, printed or marginal))
    for name, source in (("sample", _SMALL_RECORDING), ("cluster", args.cluster)):
        if args.beside and name in wanted:
            ours, other = (
                audit(source, args.option, checkout)["seconds"]
                for checkout in (REPOSITORY, args.beside)
            )
            result[f"{name}_seconds"] = {"ours": ours, "other": other}
            print(
                f"{name:8} {ours:7.2f} s   other checkout {other:7.2f} s   ours/other {ours / other:5.2f}"
            )
    json.dump(result, sys.stdout)
    print()


if __name__ == "__main__":
    main()
