"""Prints how long the logs of ordinary clusters take: `python -m benchmarks.ordinary FOLDER`.

Each shape of `benchmarks.ordinary_logs` is audited, and then printed by Kafka's `kafka-dump-log` on as many cores.
The logs are healthy, so a run counts only if nothing above info is found.
"""

import argparse
import json
import shutil
import sys
import tempfile
from pathlib import Path

from benchmarks import fleet, peer
from benchmarks.ordinary_logs import SHAPES, write_logs
from pipeline.model.installation import ROOT

_CORES = 2
_RUN_ID = "benchmark"


def write_input(folder: Path, shape: str, scale: float) -> Path:
    """Generates the input unless the folder holds it already, and returns where it is."""
    logs = folder / f"{shape}-{scale:g}"
    if not logs.exists():
        unfinished = Path(tempfile.mkdtemp(dir=folder))
        write_logs(shape, unfinished, scale)
        unfinished.rename(logs)
    return logs


def measure(logs: Path, checkout: Path, *, keeps_output: bool) -> dict[str, float]:
    """Audits the logs, and prints and returns the figures."""
    output = Path(tempfile.mkdtemp(prefix=f"output-{logs.name}-", dir=logs.parent))
    figures = fleet.measure_audit(
        logs, output, f"local[{_CORES}]", "--run-id", _RUN_ID, checkout=checkout
    )
    lines = (f"{value:8.1f} {name}" for name, value in figures.items())
    print(f"{logs.name}, audited by {checkout}", *lines, sep="\n", flush=True)
    findings = (output / "runs" / _RUN_ID / "findings.jsonl").read_text().splitlines()
    if any(json.loads(finding)["severity"] != "info" for finding in findings):
        sys.exit(f"The audit gave a false alarm. Its output is kept in {output}.")
    if keeps_output:
        print(f"The output is in {output}.")
    else:
        shutil.rmtree(output)
    return figures


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="keeps the generated logs for the next time")
    parser.add_argument("--only", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--scale", type=float, default=1, help="multiplies the size of the logs")
    parser.add_argument("--beside", type=Path, help="another checkout, which audits the logs too")
    parser.add_argument("--no-peer", action="store_true", help="leaves out kafka-dump-log")
    parser.add_argument("--keep", action="store_true", help="keeps the outputs of the audits")
    args = parser.parse_args()
    args.folder.mkdir(parents=True, exist_ok=True)
    for shape in args.only:
        logs = write_input(args.folder.absolute(), shape, args.scale)
        figures = measure(logs, ROOT, keeps_output=args.keep)
        audit_s = figures["s    in all"]
        if args.beside:
            other = measure(logs, args.beside.absolute(), keeps_output=args.keep)
            fleet.print_shares(figures, other)
        if not args.no_peer:
            peer_s = peer.print_together(list(logs.rglob("*.log")), at_once=_CORES)
            print(
                f"The audit takes {audit_s / peer_s:.2f} of the {peer_s:.1f} s of kafka-dump-log."
            )


if __name__ == "__main__":
    main()
