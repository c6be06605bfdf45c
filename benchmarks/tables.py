"""What checking a Delta table adds to an audit, beside Spark's own `groupBy` on it: `python -m benchmarks.tables`.

The topic has transactions of ten batches, and one in eleven is aborted. In the table, one offset stands in the place of
its neighbour. A round counts only if the audit finds exactly this loss and this duplicate.

A second audit checks 20 small tables of that kind, where the fixed cost of each table decides.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

import numpy as np
import pyarrow as pa
from deltalake import write_deltalake

from benchmarks import encode, plan
from benchmarks.fleet import measure_audit
from pipeline.model.installation import ROOT
from pipeline.run.stages.delivery import STAGE
from pipeline.spark import session
from pipeline.storage.tables.run_tables import RunTables
from schemas import delivery
from tests.support import builders, log_layout
from tests.support.spark_checkpoints import write_checkpoint

TOPIC = "orders"
PARTITIONS = 4
_MASTER = "local[2]"
_RUN_ID = "benchmark"
_BATCHES_PER_TRANSACTION = 10
_FILES = 8
_SMALL_TABLES = 20
_SMALL_ROWS = 1_000


def encode_log(committed: int, batch_size: int) -> tuple[bytes, plan.Ints, int]:
    """Returns a segment with so many committed transactions, its readable offsets, and its end."""
    numbers = np.arange(committed + committed // 10)
    is_committed = numbers % 11 != 10
    size = _BATCHES_PER_TRANSACTION * batch_size
    starts = numbers * (size + 1)
    template = builders.batch(0, [builders.Rec(None, b"")] * batch_size, transactional=True)
    batches = encode.repeat_batch(template, len(numbers) * _BATCHES_PER_TRANSACTION, {})
    batches["base_offset"] = np.add.outer(starts, np.arange(0, size, batch_size)).ravel()
    batches["base_sequence"] = np.arange(len(batches)) * batch_size
    fields = {"type": (encode.MARKER_TYPE_AT, ">i2")}
    markers = encode.repeat_batch(builders.marker(), len(numbers), fields)
    markers["base_offset"] = starts + size
    markers["type"] = is_committed
    for rows in (batches, markers):
        rows["producer_id"] = plan.FIRST_PRODUCER_ID
        rows["producer_epoch"] = 0
        rows["base_timestamp"] = rows["max_timestamp"] = plan.START_MS + rows["base_offset"]
        encode.set_crcs(rows)
    parts = [rows.view(np.uint8).reshape(len(numbers), -1) for rows in (batches, markers)]
    readable = np.add.outer(starts[is_committed], np.arange(size)).ravel()
    return np.hstack(parts).tobytes(), readable, len(numbers) * (size + 1)


def write_input(folder: Path, row_count: int, batch_size: int, *, is_shuffled: bool) -> int:
    """Writes the logs, the table, the checkpoint and the settings. Returns the number of rows."""
    committed = row_count // (PARTITIONS * _BATCHES_PER_TRANSACTION * batch_size)
    segment, readable, end_offset = encode_log(committed, batch_size)
    broker = log_layout.LogDir(folder / "logs", 1, "benchmark")
    for partition in range(PARTITIONS):
        broker.sidecar(TOPIC, partition, 0, "log", segment)
        broker.log_ends[TOPIC, partition] = end_offset
    broker.finish()

    partitions = np.repeat(np.arange(PARTITIONS, dtype=np.int32), len(readable))
    offsets = np.tile(readable, PARTITIONS)
    offsets[5] = 6
    order = np.arange(len(offsets))
    if is_shuffled:
        np.random.default_rng(1).shuffle(order)
    for rows in np.array_split(order, _FILES):
        columns = {
            "topic": pa.repeat(TOPIC, len(rows)),
            "partition": partitions[rows],
            "offset": offsets[rows],
        }
        write_deltalake(folder / "table", pa.table(columns), mode="append")

    start, end = ({TOPIC: dict.fromkeys(range(PARTITIONS), offset)} for offset in (0, end_offset))
    # An empty batch an hour later makes all records due.
    batches = [(plan.START_MS + end_offset + delay_ms, end) for delay_ms in (0, 3_600_000)]
    write_checkpoint(folder / "checkpoint", start, batches)
    output = {"table": "./table", "topic": "topic", "partition": "partition", "offset": "offset"}
    job = {"checkpoint": "./checkpoint", "outputs": output, "outputs_per_input": 1}
    (folder / "without.yaml").write_text("applications: []")
    (folder / "with.yaml").write_text(json.dumps({"applications": [job]}))
    return len(offsets)


def copy_job(folder: Path, count: int) -> None:
    """Declares so many copies of the table and its checkpoint."""
    (job,) = json.loads((folder / "with.yaml").read_text())["applications"]
    jobs = []
    for number in range(count):
        table = shutil.copytree(folder / "table", folder / f"table-{number}")
        checkpoint = shutil.copytree(folder / "checkpoint", folder / f"checkpoint-{number}")
        jobs.append(
            job | {"checkpoint": str(checkpoint), "outputs": job["outputs"] | {"table": str(table)}}
        )
    (folder / "with.yaml").write_text(json.dumps({"applications": jobs}))


def measure_group_by(folder: Path) -> tuple[float, float]:
    """Returns the seconds for opening the table and for the query. The JVM has its optimising compiler."""
    spark = session.build(
        options=["--master", _MASTER],
        log=folder / "spark.log",
        input_bytes=session.FIRST_TIER_BYTES,
    )
    try:
        spark.range(9).distinct().count()  # The audit has run other queries before, too.
        started = time.monotonic()
        rows = spark.read.format("delta").load(str(folder / "table"))
        rows.first()
        opened = time.monotonic()
        (_,) = rows.groupBy("partition", "offset").count().where("count > 1").collect()
        return opened - started, time.monotonic() - opened
    finally:
        session.end(spark)


def audit(folder: Path, name: str, checkout: Path = ROOT) -> dict[str, float]:
    os.environ["PYTHONPATH"] = str(checkout)
    options = "--conf", str(folder / f"{name}.yaml"), "--run-id", _RUN_ID
    launcher = sys.executable, "-P", "-m", "jobs"
    return measure_audit(folder / "logs", folder / name, _MASTER, *options, launcher=launcher)


def check_answer(output: Path, row_count: int, table_count: int = 1) -> None:
    tables = RunTables(str(output), _RUN_ID)
    partitions, ranges = (
        [row for piece in tables.scan(table).pieces() for row in piece.to_pylist()]
        for table in (delivery.DELIVERY, delivery.DELIVERY_RANGE)
    )
    faults = sorted((row["effect"], row["first_offset"], row["last_offset"]) for row in ranges)
    arrived = sum(row["arrived_count"] or 0 for row in partitions)
    planted = sorted([("lost", 5, 5), ("repeated", 6, 6)] * table_count)
    if faults != planted or arrived != (row_count - 1) * table_count:
        raise RuntimeError(f"wrong answer: {faults[:5]} in {partitions}")


def measure_small_tables(checkouts: list[Path]) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        row_count = write_input(folder, _SMALL_ROWS, batch_size=1, is_shuffled=False)
        copy_job(folder, _SMALL_TABLES)
        for checkout in checkouts:
            figures = audit(folder, "with", checkout)
            check_answer(folder / "with", row_count, _SMALL_TABLES)
            shutil.rmtree(folder / "with")
            print(
                f"{checkout}: comparing {_SMALL_TABLES} tables of {row_count:,} rows takes "
                f"{figures[f's    {STAGE}']:.1f} s, and the whole audit {figures['s    in all']:.1f} s."
            )


def measure_large_table(arguments: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        row_count = write_input(
            folder, arguments.rows, arguments.batch_size, is_shuffled=arguments.shuffled
        )
        with_table = audit(folder, "with")
        check_answer(folder / "with", row_count)
        without = audit(folder, "without")
        opening_s, query_s = measure_group_by(folder)
    print(f"{f'{row_count:,} rows':50}{'without':>9}{'with':>9}")
    for name, figure in with_table.items():
        print(f"{name:50}{without.get(name, 0):9.1f}{figure:9.1f}")
    added_s = with_table["s    in all"] - without["s    in all"]
    print(f"Spark opens the table in {opening_s:.1f} s, and its groupBy takes {query_s:.1f} s.")
    print(
        f"The check adds {added_s:.1f} s: {added_s / (opening_s + query_s):.2f} times both, "
        f"and {added_s / query_s:.2f} times the groupBy alone."
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=20_000_000)
    parser.add_argument("--batch-size", type=int, default=100, help="records in a batch of Kafka")
    parser.add_argument("--shuffled", action="store_true", help="write the rows in random order")
    parser.add_argument(
        "--only", choices=("large", "small"), help="the one large table, or the small ones"
    )
    parser.add_argument(
        "--beside",
        type=Path,
        metavar="CHECKOUT",
        help="also check the small tables with this version",
    )
    arguments = parser.parse_args()
    if arguments.beside and not (arguments.beside / "jobs").is_dir():
        parser.error(f"{arguments.beside} is not a checkout of the audit")
    if arguments.only != "small":
        measure_large_table(arguments)
    if arguments.only != "large":
        measure_small_tables([ROOT, arguments.beside.resolve()] if arguments.beside else [ROOT])


if __name__ == "__main__":
    main()
