"""Times the DataFrame functions beside an audit of the same logs: `python -m benchmarks.transforms FOLDER`.

The functions run in a session with Spark's default settings and heap. Their times include `read_logs`.

* The bundled sample is read and audited in one running session, after both have run once.
* The input of `benchmarks.applications` is read at a tenth and at the whole size. Each function gets a new process, as
  the audit does, so these times include the start of Spark.
* `transactions` is timed again after the 4 GB of `payloads` of `benchmarks.ordinary` were added as a second disk.
"""

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

from pyspark.sql import DataFrame, SparkSession

import kafka_transaction_audit as kta
from benchmarks import applications, ordinary
from kafka_transaction_audit import transforms
from pipeline.bronze.inputs.metadata import META_PROPERTIES
from pipeline.model.installation import ROOT

_FUNCTIONS: dict[str, Callable[[kta.Logs], DataFrame]] = {
    "duplicates": lambda logs: transforms.duplicates(logs.batches),
    "transactions": lambda logs: transforms.transactions(logs.transaction_state),
}
_REPEATS = 3
_PAYLOAD_REPEATS = 2


def start_spark() -> SparkSession:
    """Starts a session as a user would. The settings only keep it quiet and on this machine."""
    settings = {
        "spark.ui.enabled": False,
        "spark.ui.showConsoleProgress": False,
        "spark.log.level": "ERROR",
    }
    return SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()


def compute(function: str, *logs: Path) -> int:
    """Reads the logs and computes every column of a function's result. Returns the number of its rows."""
    rows = _FUNCTIONS[function](kta.read_logs(*logs, spark=start_spark()))
    ((count, _),) = rows.selectExpr("count(*)", "max(hash(*))").collect()
    return int(count)


def time_sample() -> None:
    """Prints the median times of the audit and of the duplicates, which take turns."""
    spark = start_spark()
    sample = Path(kta.SAMPLES["shop"])
    times_s: list[tuple[float, float]] = []
    for _ in range(1 + _REPEATS):
        started = time.monotonic()
        findings = kta.audit(sample, spark=spark).findings
        audited = time.monotonic()
        if compute("duplicates", sample) != sum(findings["code"] == "duplicate_batch"):
            sys.exit("The audit and the function disagree about the duplicates of the sample.")
        times_s.append((audited - started, time.monotonic() - audited))
    audit_s, duplicates_s = map(statistics.median, zip(*times_s[1:]))
    share = duplicates_s / audit_s
    print(
        f"sample: the audit takes {audit_s:.1f} s, and duplicates {duplicates_s:.1f} s ({share:.2f} of it)",
        flush=True,
    )


def time_process(function: str, *logs: Path) -> float:
    """Returns the seconds of a new process that computes a function. These logs have transactions, and no duplicate."""
    started = time.monotonic()
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        count = process.submit(compute, function, *logs).result()
    if bool(count) != (function == "transactions"):
        sys.exit(f"{function} gives {count:,} rows for {logs[0]}.")
    return time.monotonic() - started


def write_payloads(folder: Path, logs: Path) -> Path:
    """Generates `payloads` unless the folder holds it already, as a second disk of the broker in `logs`."""
    payloads = ordinary.write_input(folder, "payloads", 1)
    name = f"broker-1/{META_PROPERTIES}"
    lines = (logs / name).read_text().splitlines(keepends=True)
    (payloads / name).write_text("".join(line for line in lines if "directory.id" not in line))
    return payloads


def time_applications(folder: Path, transactions: int, beside: Path | None) -> None:
    """Prints the times of the audit and of each function."""
    tenth, whole = (
        applications.write_input(folder, count, 25) for count in (transactions // 10, transactions)
    )
    audit_s = applications.measure(whole, folder, has_ledger=True)["s    in all"]
    if beside:
        other_s = applications.measure(whole, folder, has_ledger=True, checkout=beside)[
            "s    in all"
        ]
        print(
            f"audit: {audit_s:.1f} s, which is {audit_s / other_s:.2f} of the {other_s:.1f} s of {beside}"
        )
    for function in _FUNCTIONS:
        tenth_s, whole_s = time_process(function, tenth), time_process(function, whole)
        print(
            f"{function}: {whole_s:.1f} s, which is {whole_s / audit_s:.2f} of the audit's {audit_s:.1f} s, and "
            f"{whole_s / tenth_s:.1f} times the {tenth_s:.1f} s for a tenth of the rows",
            flush=True,
        )
    payloads = write_payloads(folder, whole)
    pairs_s = [
        (time_process("transactions", whole), time_process("transactions", whole, payloads))
        for _ in range(_PAYLOAD_REPEATS)
    ]
    alone_s, added_s = map(statistics.mean, zip(*pairs_s))
    print(
        f"transactions with 4 GB of other topics: {added_s:.1f} s, which is {added_s / alone_s:.2f} of the "
        f"{alone_s:.1f} s without them",
        flush=True,
    )


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="keeps the generated logs for the next time")
    parser.add_argument("--transactions", type=int, default=400_000, help="of the larger input")
    parser.add_argument("--only", choices=("sample", "applications"))
    parser.add_argument(
        "--beside", type=Path, help="another checkout, which audits the larger input too"
    )
    args = parser.parse_args()
    args.folder.mkdir(parents=True, exist_ok=True)
    os.environ |= {
        "PYTHONPATH": str(ROOT),
        "PYSPARK_PYTHON": sys.executable,
        "SPARK_LOCAL_IP": "127.0.0.1",
    }
    if args.only != "sample":
        time_applications(
            args.folder.absolute(), args.transactions, args.beside and args.beside.absolute()
        )
    if args.only != "applications":
        time_sample()


if __name__ == "__main__":
    main()
