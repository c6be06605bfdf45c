"""Times `blocked` beside `kafka-transactions.sh find-hanging` over all brokers, on brokers that it starts."""

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import click

from tests.lab.blocked import select_hangs
from tests.lab.broker import Cluster
from tests.lab.lab import Lab, wait_until
from tests.lab.raw import RawProducer

HANGS = 5
_SETTINGS = {"transaction.partition.verification.enable": "false", "log.index.size.max.bytes": 4096}


def _ask_blocked(lab: Lab) -> tuple[int, bool]:
    """Returns the number of hangs, and whether every partition was examined."""
    command = [sys.executable, "-m", "jobs", "blocked", "--format", "json"]
    command += ["--bootstrap-server", lab.cluster.bootstrap]
    answer = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
    return len(select_hangs(answer["findings"])), not answer["could_not_judge"]


def _measure(count_hangs: Callable[[], int]) -> float:
    started = time.perf_counter()
    if (found := count_hangs()) != HANGS:
        raise click.ClickException(f"{found} of {HANGS} hangs were found")
    return time.perf_counter() - started


@click.command(help=__doc__)
@click.option(
    "--partitions", "sizes", type=click.IntRange(HANGS + 1), multiple=True, default=(20, 2000)
)
@click.option("--brokers", type=click.IntRange(1), default=3)
@click.option("--rounds", type=click.IntRange(1), default=3)
@click.option("--kafka-version", default="4.3.1")
def main(sizes: tuple[int, ...], brokers: int, rounds: int, kafka_version: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        lab = Lab(Cluster(kafka_version, Path(folder), nodes=brokers, settings=_SETTINGS))
        try:
            lab.start()
            lab.create_topic("hanging", created := HANGS)
            for partition in range(HANGS):
                RawProducer(lab.routed, f"late-{partition}").produce("hanging", partition)
            print("| partitions | find-hanging | blocked | ratio |\n|---|---|---|---|")
            for size in sorted(set(sizes)):
                leaders = [1 + number % brokers for number in range(created, size)]
                lab.create_placed_topic(f"idle-{size}", leaders)
                created = size
                wait_until(lambda: _ask_blocked(lab)[1])
                tools = (lambda: len(lab.ask.find_hanging()), lambda: _ask_blocked(lab)[0])
                times = [list(map(_measure, tools)) for _ in range(rounds)]
                peer_s, own_s = map(statistics.median, zip(*times, strict=True))
                print(f"| {size:,} | {peer_s:.1f} s | {own_s:.1f} s | {own_s / peer_s:.2f} |")
        finally:
            lab.kill()


if __name__ == "__main__":
    main()
