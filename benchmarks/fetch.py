"""Measures CPU and memory of `fetch` beside `kafka-consumer-perf-test.sh` at 16 kB a batch."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import click

from tests.lab import artifacts
from tests.lab.broker import Cluster
from tests.lab.fetching import write_batches
from tests.lab.lab import Lab

PARTITIONS = 4
_PEER_JVM = ("-Xmx512M", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
"""The heap and the collector that Kafka's script chooses."""
_MEASURE = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
print(*resource.getrusage(resource.RUSAGE_CHILDREN)[:3])"""
"""A small parent, because a child's peak memory begins at that of its parent."""


class Cost(NamedTuple):
    cpu_s: float
    peak_mib: float


def _measure(*command: str) -> tuple[Cost, str]:
    printed = subprocess.check_output([sys.executable, "-c", _MEASURE, *command], text=True)
    output, _, usage = printed.strip().rpartition("\n")
    user_s, system_s, peak_kib = map(float, usage.split())
    return Cost(user_s + system_s, peak_kib / 1024), output


def _compare(lab: Lab, batches: int) -> tuple[float, Cost, Cost]:
    """Returns the GB of a new topic, our cost and the peer's."""
    topic = lab.create_topic(f"batches-{batches}", PARTITIONS)
    records = 16 * batches
    write_batches(lab, topic, batches, PARTITIONS)
    address = ("--bootstrap-server", lab.cluster.bootstrap)
    ours, answer = _measure(
        sys.executable, "-m", "jobs", "fetch", *address, "--topics", topic, "--format", "json",
        "--output", str(lab.cluster.folder / topic),
    )  # fmt: skip
    peer, table = _measure(
        artifacts.find_java(), *_PEER_JVM, "-cp", f"{lab.cluster.jars}/*",
        "org.apache.kafka.tools.ConsumerPerformance", *address, "--topic", topic,
        "--messages", str(records), "--timeout", "60000",
    )  # fmt: skip
    fetched_bytes = json.loads(answer)["fetched_bytes"]
    if fetched_bytes < 1000 * records or f", {records}," not in table:
        raise click.ClickException(f"not all records were read:\n{answer}\n{table}")
    return fetched_bytes / 1e9, ours, peer


@click.command(help=__doc__)
@click.option("--megabytes", type=click.IntRange(10), default=2000, help="A tenth is measured too.")
@click.option("--kafka-version", default="4.3.1")
def main(megabytes: int, kafka_version: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        lab = Lab(Cluster(kafka_version, Path(folder)))
        try:
            lab.start()
            rows = [_compare(lab, megabytes * 1000 // 16 // part) for part in (10, 1)]
        finally:
            lab.kill()
    print("| figure | fetch | kafka-consumer-perf-test |\n|---|---|---|")
    for size_gb, ours, peer in rows:
        print(f"| {size_gb:.2f} GB: CPU | {ours.cpu_s:.1f} s | {peer.cpu_s:.1f} s |")
        print(
            f"| {size_gb:.2f} GB: peak memory | {ours.peak_mib:.0f} MiB | {peer.peak_mib:.0f} MiB |"
        )
    (small_gb, *small), (large_gb, *large) = rows
    slopes = ((more.cpu_s - less.cpu_s) / (large_gb - small_gb) for less, more in zip(small, large))
    print("| CPU for each further GB | {:.1f} s | {:.1f} s |".format(*slopes))


if __name__ == "__main__":
    main()
