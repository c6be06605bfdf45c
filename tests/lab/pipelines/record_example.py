"""Records the data of `docs/examples/delta-table` anew: `python -m tests.lab.pipelines.record_example`."""

import json
import runpy
import shutil
import tempfile
import time
from functools import partial
from pathlib import Path

from pipeline.model.installation import ROOT
from pipeline.spark import session
from tests.lab import artifacts
from tests.lab.broker import Cluster
from tests.lab.clients import consume_offsets, start_producer
from tests.lab.fetching import run_fetch
from tests.lab.lab import Lab

EXAMPLE = ROOT / "docs" / "examples" / "delta-table"


def record(lab: Lab) -> None:
    lab.ask.create("orders", 1)
    producer = start_producer(lab, "shop")
    spark = session.build(options=["--jars", artifacts.fetch_spark_source()], input_bytes=0)
    load_orders = runpy.run_path(str(EXAMPLE / "job.py"))["load_orders"]
    run_job = partial(load_orders, spark, lab.cluster.bootstrap, str(EXAMPLE))

    def write(order_ids: range, *, commits: bool = True) -> None:
        producer.begin_transaction()
        for order_id in order_ids:
            producer.produce("orders", json.dumps({"order_id": order_id}))
        producer.flush()
        (producer.commit_transaction if commits else producer.abort_transaction)()
        time.sleep(0.5)  # The marker follows the response.

    run_job()
    write(range(10))
    write(range(10, 13), commits=False)
    write(range(13, 23))
    run_job()
    write(range(23, 28))
    shutil.rmtree(EXAMPLE / "checkpoint")
    run_job()
    write(range(28, 38))
    run_job()
    time.sleep(15)  # Longer than max_delay.
    write(range(38, 40))
    run_fetch(EXAMPLE / "kafka", "--bootstrap-server", lab.cluster.bootstrap)
    print("Readable offsets:", consume_offsets(lab, "orders", 0))


def main() -> None:
    for name in ("kafka", "table", "checkpoint"):
        shutil.rmtree(EXAMPLE / name, ignore_errors=True)
    settings = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    with tempfile.TemporaryDirectory() as scratch:
        lab = Lab(Cluster("4.3.1", Path(scratch), settings=settings))
        try:
            lab.start()
            record(lab)
        finally:
            lab.kill()
    for file in EXAMPLE.rglob(".*"):  # Checksums and a lock.
        file.unlink()


if __name__ == "__main__":
    main()
