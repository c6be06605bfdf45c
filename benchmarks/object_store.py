"""Counts and times the requests to an output in S3: `python -m benchmarks.object_store FOLDER`.

The store is SeaweedFS on this machine, behind a proxy that delays each request. The large input is that of
`benchmarks.applications`. Each audit also runs with a local output, and both must give the same findings.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

import pytest

from benchmarks import applications, encode, plan, services
from pipeline.model.installation import ROOT
from pipeline.storage import store
from tests.storage import servers
from tests.support import builders

_QUESTIONS = {"show": ("show", "invoicing"), "gate": ("gate",)}
"""These commands read the output of the sample."""
_CASES = ("sample", *_QUESTIONS, "large", "duplicate")
_BUCKET = "s3://audits"
_RUN_ID = "benchmark"


@dataclass
class Trial:
    """Runs the commands of a checkout. `requests` has the time and the kind of each request of the last one."""

    checkout: Path
    folder: Path
    delay_s: float
    has_local_runs: bool
    requests: list[tuple[float, str]] = field(default_factory=list)

    def delay_request(self, data: bytes) -> bool:
        """Takes what the proxy is about to send. It never asks to break the connection."""
        if request := re.match(rb"(GET|PUT|HEAD|POST|DELETE) (\S+) HTTP", data):
            method, path = (part.decode() for part in request.groups())
            method = "LIST" if "list-type" in path else method
            kind = next((word for word in ("delta_log", "parquet") if word in path), "other")
            self.requests.append((time.monotonic(), f"{method} {kind}"))
            time.sleep(self.delay_s)
        return False

    def run(self, case: str, output: str, *arguments: str) -> float:
        """Prints the figures of a command, and returns its seconds."""
        self.requests.clear()
        started = time.monotonic()
        done = subprocess.run(
            [self.checkout / "spark-submit.sh", *arguments, "--output", output],
            cwd=self.checkout,
            env=os.environ | {"SPARK_LOCAL_IP": servers.HOST, "PYTHONPATH": str(self.checkout)},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        elapsed_s = time.monotonic() - started
        if done.returncode not in (0, 1, 3):
            sys.exit(f"{case} ended with exit code {done.returncode}:\n{done.stderr}")
        print(
            f"{case}, {'S3' if store.is_remote(output) else 'local'}: {elapsed_s:.1f} s", flush=True
        )
        if self.requests:
            times = sorted(at for at, _ in self.requests)
            waited_s = sum(min(self.delay_s, later - earlier) for earlier, later in pairwise(times))
            kinds = Counter(kind for _, kind in self.requests).most_common(5)
            print(f"  {len(times):,} requests, with at least one waiting for {waited_s:.1f} s")
            print(" ", ", ".join(f"{count:,} {kind}" for kind, count in kinds), flush=True)
        return elapsed_s

    def audit(self, case: str, logs: Path) -> None:
        arguments = "--input", str(logs), "--run-id", _RUN_ID
        remote_s = self.run(case, f"{_BUCKET}/{case}", *arguments)
        findings = _read_findings(f"{_BUCKET}/{case}")
        if case == "duplicate" and "duplicate_batch" not in findings.values():
            sys.exit("The duplicate was not found.")
        if self.has_local_runs:
            output = str(self.folder / case)
            local_s = self.run(case, output, *arguments)
            if _read_findings(output) != findings:
                sys.exit("The two outputs have different findings.")
            print(f"  S3 takes {remote_s / local_s:.2f} times as long.", flush=True)


def _read_findings(output: str) -> dict[str, str]:
    """Returns the code of each finding by its id."""
    lines = store.read_lines(store.join(output, "runs", _RUN_ID, "findings.jsonl"))
    return {finding["finding_id"]: finding["code"] for finding in map(json.loads, lines)}


def add_duplicate(logs: Path, target: Path) -> Path:
    """Links the input into another folder, where one partition begins with the same batch twice."""
    shutil.copytree(logs, target, copy_function=os.link)
    (segment,) = target.glob(f"*/{services.format_input(0)}-0/*.log")
    record = builders.Rec(encode.KEY, bytes(plan.Size().value_bytes))
    twice = b"".join(
        builders.batch(
            offset,
            [record],
            producer_id=1,
            producer_epoch=0,
            base_sequence=0,
            timestamp_ms=plan.START_MS,
        )
        for offset in range(2)
    )
    content = segment.read_bytes()
    segment.unlink()
    segment.write_bytes(twice + content[len(twice) :])
    return target


def run_cases(trial: Trial, cases: list[str], folder: Path, transactions: int) -> None:
    if {"sample", *_QUESTIONS}.intersection(cases):
        trial.audit("sample", ROOT / "samples/shop/logs")
    for case, arguments in _QUESTIONS.items():
        if case in cases:
            trial.run(case, f"{_BUCKET}/sample", *arguments)
    if {"large", "duplicate"}.intersection(cases):
        logs = applications.write_input(folder, transactions, 25)
        if "large" in cases:
            trial.audit("large", logs)
        if "duplicate" in cases:
            trial.audit("duplicate", add_duplicate(logs, trial.folder / "logs"))


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="keeps the generated logs for the next time")
    parser.add_argument("--cases", nargs="+", choices=_CASES, default=_CASES, help="default: all")
    parser.add_argument("--only-s3", action="store_true", help="leave out the local audits")
    parser.add_argument("--checkout", type=Path, default=ROOT, help="measure another checkout")
    parser.add_argument("--transactions", type=int, default=400_000, help="of the large input")
    parser.add_argument("--delay-ms", type=float, default=30, help="of each request")
    args = parser.parse_args()
    folder = args.folder.absolute()
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        trial = Trial(
            args.checkout.absolute(), Path(scratch), args.delay_ms / 1000, not args.only_s3
        )
        with (
            servers.start_seaweedfs(trial.folder) as endpoint,
            servers.start_proxy(endpoint, trial.delay_request) as url,
            pytest.MonkeyPatch.context() as patch,
        ):
            servers.use_server(url.removeprefix("http://"), patch)
            run_cases(trial, args.cases, folder, args.transactions)


if __name__ == "__main__":
    main()
