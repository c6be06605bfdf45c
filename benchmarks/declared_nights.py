"""Times a night of declared applications beside a full read: `python -m benchmarks.declared_nights FOLDER`.

The input is a simulated broker. A producer with a file of sends writes orders. One reader of them is declared with
`where`, and another with `dead_letters`. The second night has 1 % more orders. A time counts only if the audit passes.
"""

import argparse
import json
import random
import shutil
from pathlib import Path

from deltalake import DeltaTable

from benchmarks.fleet import PROCESSOR_TIME, measure_audit
from tests.applications.simulated import Broker
from tests.support.builders import Rec

_ORDERS_PER_BATCH = 100
_MS_PER_BATCH = 60_000
_HOUR_MS = 3_600_000
_ORDERS, _PAYMENTS, _INVOICES, _LETTERS = (
    (topic, 0) for topic in ("orders", "payments", "invoices", "dead-letters")
)
_READER = {"outputs_per_input": 1, "by": "value.id", "starts": "earliest"}
_APPLICATIONS = [
    {
        "producer": "checkout",
        "sent": {"file": "sends.csv", "time": "time"},
        "outputs": "orders",
        "by": {"input": "id", "output": "value.id"},
    },
    {"group": "paying", "outputs": "payments", "where": "`offset` % 100 != 0", **_READER},
    {"group": "billing", "outputs": "invoices", "dead_letters": "dead-letters", **_READER},
]


def write_orders(broker: Broker, folder: Path, count: int) -> None:
    """Both readers leave out the first order of each batch."""
    with (folder / "sends.csv").open("a") as sends:
        first = broker.get_end(_ORDERS)
        for start in range(first, first + count, _ORDERS_PER_BATCH):
            broker.now_ms += _MS_PER_BATCH
            ids = [f"order-{number}" for number in range(start, start + _ORDERS_PER_BATCH)]
            sends.writelines(f"{own},{broker.now_ms}\n" for own in ids)
            orders = [Rec(own.encode(), json.dumps({"id": own}).encode()) for own in ids]
            broker.append(_ORDERS, orders)
            broker.append(_PAYMENTS, orders[1:])
            broker.append(_INVOICES, orders[1:])
            broker.append(_LETTERS, orders[:1])
            for group in ("paying", "billing"):
                broker.commit(group, {_ORDERS: broker.get_end(_ORDERS)})
    broker.now_ms += _HOUR_MS


def audit_night(title: str, logs: Path, output: Path, run_id: str, *options: str) -> None:
    figures = measure_audit(logs, output, "local[2]", "--incremental", "--run-id", run_id, *options)
    summary = json.loads((output / "runs" / run_id / "summary.json").read_text())
    if summary["verdict"] != "passed":
        raise SystemExit(f"{title} is {summary['verdict']}")
    rows = DeltaTable(output / "silver" / "delivery").to_pyarrow_dataset().to_table().to_pylist()
    compared = sum(row["output_matched_count"] or 0 for row in rows if row["run_id"] == run_id)
    print(
        f"{title}: {figures['s    in all']:.0f} s, {figures[PROCESSOR_TIME]:.0f} s of the processors, "
        f"{compared:,} records matched",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="A new folder for the input and the output.")
    parser.add_argument("--orders", type=int, default=1_000_000, help="Of the first night.")
    options = parser.parse_args()
    folder = options.folder.absolute()
    folder.mkdir(parents=True)
    (folder / "sends.csv").write_text("id,time\n")
    (folder / "audit.yaml").write_text(json.dumps({"applications": _APPLICATIONS}))
    settings = "--conf", str(folder / "audit.yaml")
    broker = Broker(random.Random(0))
    broker.logs.setdefault(_ORDERS, [])

    write_orders(broker, folder, options.orders)
    audit_night(
        "the first night", broker.write(folder / "first"), folder / "output", "1", *settings
    )
    shutil.copytree(folder / "output", folder / "peer")
    write_orders(broker, folder, options.orders // 100)
    logs = broker.write(folder / "second")
    audit_night("the second night", logs, folder / "output", "2", *settings)
    audit_night("  peer: --read-all", logs, folder / "peer", "2", "--read-all", *settings)


if __name__ == "__main__":
    main()
