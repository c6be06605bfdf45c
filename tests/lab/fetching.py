"""Runs the job `fetch`, and writes records for it."""

import io
import json
from collections.abc import Iterable
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from jobs import cli
from tests.lab.lab import Finding, Lab

SECRET = b"planted-payload-"


def run_fetch(copy: Path, *options: str, exit_code: int = 0) -> dict[str, Any]:
    """Returns what `--format json` prints."""
    with redirect_stdout(io.StringIO()) as printed:
        code = cli.run(["fetch", "--output", str(copy), "--format", "json", *options])
    assert code == exit_code, printed.getvalue()
    return dict(json.loads(printed.getvalue()))


def write_batches(lab: Lab, topic: str, count: int, partitions: int = 1) -> None:
    """Writes about so many batches of 16 records and 16 kB."""
    settings = {"batch.num.messages": 16, "linger.ms": 1000, "enable.idempotence": True}
    producer = Producer({"bootstrap.servers": lab.cluster.bootstrap, "log_level": 0, **settings})
    value = SECRET.ljust(1000, b".")
    for number in range(count):
        for _ in range(16):
            producer.produce(topic, value, partition=number % partitions)
        if number % 2000 == 1999 or number == count - 1:
            assert producer.flush(120) == 0


def list_alarms(findings: Iterable[Finding]) -> set[tuple[Any, ...]]:
    """Returns what has to be equal in the findings above info."""
    columns = ("code", "class", "topic", "first_offset", "severity", "certainty", "finding_id")
    return {tuple(row[name] for name in columns) for row in findings if row["severity"] != "info"}
