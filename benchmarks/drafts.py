"""Times `init` beside the audit of its draft, and the commands that follow: `python -m benchmarks.drafts FOLDER`.

The input is a simulated broker with correct services, each of which turns its orders into invoices in transactions.
A time counts only if each service is drafted, and the audit passes.
"""

import argparse
import json
import random
import subprocess
import time
from pathlib import Path

import yaml

from pipeline.model.installation import ROOT
from tests.applications.simulated import Broker, Producer
from tests.support.builders import Rec

_RECORDS_PER_TRANSACTION = 100


def write_services(folder: Path, service_count: int, order_count: int) -> None:
    broker = Broker(random.Random(0))
    for service in range(service_count):
        name = f"service-{service}"
        orders, invoices = (f"{name}-orders", 0), (f"{name}-invoices", 0)
        producer = Producer(broker, name)
        for start in range(0, order_count, _RECORDS_PER_TRANSACTION):
            numbers = range(start, start + _RECORDS_PER_TRANSACTION)
            records = [_make_order(service, number) for number in numbers]
            broker.append(orders, records)
            producer.transact({invoices: records}, name, {orders: numbers.stop})
    broker.write(folder)


def _make_order(service: int, number: int) -> Rec:
    order = {"id": f"{service}-{number}", "ticket": f"T{service}-{number}", "cents": number}
    return Rec(f"customer-{number % 50}".encode(), json.dumps(order).encode())


def time_command(title: str, *arguments: str | Path) -> str:
    """Prints the wall time of a command that succeeds, and returns its output."""
    started = time.monotonic()
    command = [ROOT / "spark-submit.sh", *arguments]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    print(f"{title}: {time.monotonic() - started:.0f} s", flush=True)
    return text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="A new folder for the input and the output.")
    parser.add_argument("--services", type=int, default=200)
    parser.add_argument("--orders", type=int, default=2_000, help="For each service.")
    options = parser.parse_args()
    logs, output, settings = (options.folder / name for name in ("logs", "output", "audit.yaml"))
    write_services(logs, options.services, options.orders)

    draft = time_command("init", "init", "--input", logs)
    if len(yaml.safe_load(draft)["applications"]) != options.services:
        raise SystemExit("init has not drafted each service")
    settings.write_text(draft)
    declared = ("--input", logs, "--conf", settings, "--output", output)
    time_command("doctor", "doctor", *declared)
    time_command("the audit of the draft", "audit", *declared)
    if not time_command(
        "trace --field", "trace", "T0-7", "--field", "ticket", *declared
    ).startswith("ARRIVED"):
        raise SystemExit("trace has not found the order")


if __name__ == "__main__":
    main()
