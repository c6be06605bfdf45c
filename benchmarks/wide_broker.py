"""Times `blocked`, `fetch` and an audit by address on one broker with thousands of partitions and groups.

The peers are `kafka-transactions.sh find-hanging`, and `kafka-consumer-groups.sh --describe --all-groups`.
"""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import click
from kafka.protocol.consumer import OffsetCommitRequest
from kafka.protocol.metadata import FindCoordinatorRequest

from tests.lab.broker import Cluster
from tests.lab.lab import Lab
from tests.lab.raw import RawProducer, check, retry

HANGS = 5
TOPIC_PARTITIONS = 6
_HEAP_MB = 1536
_SETTINGS = {
    "transaction.partition.verification.enable": "false",
    "log.index.size.max.bytes": 4096,
    "offsets.topic.num.partitions": 50,
    "transaction.state.log.num.partitions": 50,
}


@contextmanager
def start_wide_broker(
    folder: Path, *, partitions: int, groups: int, kafka_version: str
) -> Iterator[Lab]:
    """Yields a broker with a committed transaction in each partition. `HANGS` partitions also have a hanging one."""
    cluster = Cluster(kafka_version, folder, settings=_SETTINGS)
    cluster.brokers[0].heap_mb = _HEAP_MB
    lab = Lab(cluster)
    try:
        lab.start()
        topics = [f"topic-{number}" for number in range(partitions // TOPIC_PARTITIONS)]
        for topic in topics:
            lab.create_topic(topic, TOPIC_PARTITIONS)
        for topic in topics:
            _write_transaction(lab, topic)
        for number in range(groups):
            retry(partial(_commit_offsets, lab, f"group-{number}", topics[number % len(topics)]))
        for topic in topics[:HANGS]:
            RawProducer(lab.raw, f"late-{topic}").produce(topic, 0)
        yield lab
    finally:
        lab.kill()


def _write_transaction(lab: Lab, topic: str) -> None:
    producer = RawProducer(lab.raw, f"writer-{topic}")
    producer.add(topic, *range(TOPIC_PARTITIONS))
    for partition in range(TOPIC_PARTITIONS):
        producer.produce(topic, partition)
    producer.end(commits=True)


def _commit_offsets(lab: Lab, group: str, topic: str) -> None:
    check(lab.raw.ask(FindCoordinatorRequest[2](group, 0)).error_code)
    request = OffsetCommitRequest[2](
        group_id=group,
        generation_id_or_member_epoch=-1,
        member_id="",
        retention_time_ms=-1,
        topics=[(topic, [(partition, 3, "") for partition in range(TOPIC_PARTITIONS)])],
    )
    for answer in lab.raw.ask(request).topics[0].partitions:
        check(answer.error_code)


def _run_job(lab: Lab, *arguments: str) -> dict[str, Any]:
    command = [sys.executable, "-m", "jobs", *arguments, "--format", "json"]
    command += ["--bootstrap-server", lab.cluster.bootstrap]
    return dict(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout))


def _count_hangs(findings: list[dict[str, Any]]) -> str:
    count = sum(finding["code"] == "hanging_transaction" for finding in findings)
    return f"{count} of {HANGS} hangs"


def _audit(lab: Lab, output: Path) -> str:
    run_id = _run_job(lab, "audit", "--output", str(output))["run_id"]
    lines = (output / "runs" / run_id / "findings.jsonl").read_text().splitlines()
    return _count_hangs(list(map(json.loads, lines)))


def _fetch(lab: Lab, copy: Path) -> str:
    return f"{_run_job(lab, 'fetch', '--output', str(copy))['fetched_bytes']:,} bytes"


def _describe_groups(lab: Lab) -> str:
    table = lab.ask.run_line(
        "kafka-consumer-groups.sh --bootstrap-server <host:port> --describe --all-groups"
    )
    return f"{sum(line.startswith('group-') for line in table.splitlines()):,} offsets"


def _print_time(name: str, work: Callable[[], str]) -> None:
    started = time.perf_counter()
    result = work()
    print(f"| {name} | {time.perf_counter() - started:.1f} s | {result} |", flush=True)


@click.command(help=__doc__)
@click.option("--partitions", type=click.IntRange(HANGS * TOPIC_PARTITIONS), default=3000)
@click.option("--groups", type=click.IntRange(1), default=2000)
@click.option("--kafka-version", default="4.3.1")
def main(partitions: int, groups: int, kafka_version: str) -> None:
    with (
        tempfile.TemporaryDirectory() as name,
        start_wide_broker(
            folder := Path(name), partitions=partitions, groups=groups, kafka_version=kafka_version
        ) as lab,
    ):
        print("| command | elapsed | result |\n|---|---|---|")
        _print_time("find-hanging", lambda: f"{len(lab.ask.find_hanging())} of {HANGS} hangs")
        _print_time("kafka-consumer-groups", lambda: _describe_groups(lab))
        _print_time("blocked", lambda: _count_hangs(_run_job(lab, "blocked")["findings"]))
        _print_time("fetch", lambda: _fetch(lab, folder / "copy"))
        _print_time("fetch, again", lambda: _fetch(lab, folder / "copy"))
        _print_time("audit", lambda: _audit(lab, folder / "output"))


if __name__ == "__main__":
    main()
