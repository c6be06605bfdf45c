"""Prints what the audit of applications adds to an audit: `python -m benchmarks.applications FOLDER`.

The input is a broker with exactly-once services (`benchmarks.services`), at a tenth and at the whole size. The larger
one is audited a second time with an empty ledger, so that the detectors and figures which need it do not run.
Kafka's `kafka-dump-log` then prints it on as many cores, with many files in each JVM.
A run counts only if the ledger balances and nothing above info is found.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
from pathlib import Path

import pyarrow.compute as pc

from benchmarks import fleet, peer, services
from pipeline.model.installation import ROOT
from pipeline.model.query import Span
from pipeline.run.stages.applications import STAGE
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import applications

_CORES = 2
_MASTER = f"local[{_CORES}]"
_RUN_ID = "benchmark"
_WITHOUT_LEDGER = """
import sys, types
stage = sys.modules["pipeline.run.stages.applications"] = types.ModuleType("applications")
from schemas.applications import TABLES
stage.write_ledger = lambda run, begin_stage: [run.write_rows([], table) for table in TABLES]
from jobs.__main__ import start
sys.exit(start())
"""


def write_input(
    folder: Path,
    transactions: int,
    groups: int,
    offsets_partitions: int = services.OFFSETS_PARTITIONS,
) -> Path:
    """Generate the input unless the folder holds it already, and return where it is."""
    root = folder / f"services-{transactions}-groups-{groups}-offsets-{offsets_partitions}"
    counts_file = root / "counts.json"
    if not counts_file.exists():
        if root.exists():
            shutil.rmtree(root)
        counts = services.write_services(
            root, transactions, groups, offsets_partitions=offsets_partitions
        )
        counts_file.write_text(json.dumps(counts))
    print(root.name, counts_file.read_text(), flush=True)
    return root


def list_mistakes(output: Path, run_id: str) -> list[str]:
    """List the false alarms, and the groups whose ledger is not exact or does not balance."""
    lines = (output / "runs" / run_id / "findings.jsonl").read_text().splitlines()
    mistakes = [
        f"false alarm: {finding['title']}"
        for finding in map(json.loads, lines)
        if finding["severity"] != "info"
    ]
    columns = ("outcome", "first_commit_count", "is_exact", "input_records", "output_records")
    balanced = wrong = 0
    scan = RunTables(str(output), run_id).scan(applications.TRANSACTION_LEDGER, Span.RUN, columns)
    for piece in scan.pieces():
        rows = piece.filter(
            (pc.field("outcome") == "committed") & (pc.field("first_commit_count") == 0)
        )
        is_right = pc.field("is_exact") & (pc.field("input_records") == pc.field("output_records"))
        balanced += (count := len(rows.filter(is_right)))
        wrong += len(rows) - count
    if wrong or not balanced:
        mistakes.append(f"{balanced:,} transactions balance, and {wrong:,} do not")
    return mistakes


def measure(
    logs: Path, folder: Path, *, has_ledger: bool, checkout: Path = ROOT
) -> dict[str, float]:
    """Audit the logs and print the figures."""
    output = Path(tempfile.mkdtemp(dir=folder)).absolute()
    launcher = () if has_ledger else (sys.executable, "-P", "-c", _WITHOUT_LEDGER)
    figures = fleet.measure_audit(
        logs, output, _MASTER, "--run-id", _RUN_ID, checkout=checkout, launcher=launcher
    )
    ledger = [Path(stored.locate(table, str(output))) for table in applications.TABLES]
    for name, folders in (("ledger", ledger), ("output", [output])):
        sizes = (file.stat().st_size for root in folders for file in root.rglob("*.parquet"))
        figures[f"MiB  stored {name}"] = sum(sizes) / 2**20
    lines = (f"{value:8.1f} {name}" for name, value in figures.items())
    print("with the ledger" if has_ledger else "without it", *lines, sep="\n", flush=True)
    if has_ledger and (mistakes := list_mistakes(output, _RUN_ID)):
        sys.exit("\n".join([*mistakes, f"The output is kept in {output}."]))
    shutil.rmtree(output)
    return figures


def print_summary(
    tenth: dict[str, float], whole: dict[str, float], without: dict[str, float], peer_s: float
) -> None:
    """The first shares come from the stages of one audit, so they vary less than the difference of two audits."""
    stage_s = whole[f"s    {STAGE}"]
    total_s = whole["s    in all"]
    detectors_s = whole["s    detecting"] - without["s    detecting"]
    rest_s = total_s - stage_s - detectors_s
    print(
        f"The stage adds {stage_s / rest_s:.1%} and its detectors add {detectors_s / rest_s:.1%}."
    )
    print(
        f"The whole audit takes {total_s / without['s    in all'] - 1:.1%} longer than without them."
    )
    print(f"The audit takes {total_s / peer_s:.2f} of the {peer_s:.1f} s of kafka-dump-log.")
    for role in ("driver's Python", "driver's JVM"):
        sizes = tenth[f"MiB  {role}"], whole[f"MiB  {role}"], without[f"MiB  {role}"]
        print(
            f"Peak of the {role}:",
            "{} MiB at a tenth, {} MiB in all, {} MiB without.".format(*sizes),
        )


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="keeps the generated logs for the next time")
    parser.add_argument("--transactions", type=int, default=400_000, help="of the larger input")
    parser.add_argument("--groups", type=int, default=25)
    parser.add_argument(
        "--offsets-partitions",
        type=int,
        default=services.OFFSETS_PARTITIONS,
        help="of __consumer_offsets; a real cluster usually has 50",
    )
    parser.add_argument(
        "--beside", type=Path, help="another checkout, which audits the larger input too"
    )
    parser.add_argument("--only-input", action="store_true", help="write the inputs, and stop")
    args = parser.parse_args()
    args.folder.mkdir(parents=True, exist_ok=True)
    os.environ["PYTHONPATH"] = str(ROOT)
    small, large = (
        write_input(args.folder, count, args.groups, args.offsets_partitions)
        for count in (args.transactions // 10, args.transactions)
    )
    if args.only_input:
        return
    tenth = measure(small, args.folder, has_ledger=True)
    whole = measure(large, args.folder, has_ledger=True)
    if args.beside:
        print("The other checkout:")
        other = measure(large, args.folder, has_ledger=True, checkout=args.beside.absolute())
        fleet.print_shares(whole, other)
    print_summary(
        tenth=tenth,
        whole=whole,
        without=measure(large, args.folder, has_ledger=False),
        peer_s=peer.print_together(list(large.rglob("*.log")), at_once=_CORES),
    )


if __name__ == "__main__":
    main()
