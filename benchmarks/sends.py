"""The check of a producer beside a confluent-kafka consumer with a dict: `python -m benchmarks.sends FOLDER`.

Both compare a CSV file of acknowledgements with a topic of one real broker, at full size and at a tenth. The
difference is the cost of the further sends. A round counts only if it finds the one repeated and the one lost send.
"""

import argparse
import csv
import json
import multiprocessing
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from deltalake import DeltaTable

from benchmarks.fleet import PROCESSOR_TIME, measure_audit
from benchmarks.records import KAFKA_VERSION, PARTITIONS, open_peer
from tests.lab.broker import Cluster

_ELAPSED_TIME = "s    in all"
_LOST_SEND = 100
_SENDS_PER_FLUSH = 10_000
_COLUMNS = ("time", "partition", "offset", "outcome")


def write_sends(bootstrap: str, file: Path, send_count: int) -> None:
    """Writes the topic of the file's name, in which the next send stands in the place of `_LOST_SEND`.

    A callback for each send would take longer than all that is measured. So the offsets are counted, and then checked.
    """
    topic = file.stem
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, PARTITIONS)])[topic].result()
    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.size": 16_384}
    )
    with file.open("w") as lines:
        lines.write(",".join(("id", *_COLUMNS)) + "\n")
        for start in range(0, send_count, _SENDS_PER_FLUSH):
            now = datetime.now(UTC).isoformat(timespec="milliseconds")
            for number in range(start, min(start + _SENDS_PER_FLUSH, send_count)):
                offset, partition = divmod(number, PARTITIONS)
                key = b"order-%d" % (number + (number == _LOST_SEND))
                producer.produce(topic, b'{"id": "%s", "cents": 1250}' % key, key, partition)
                lines.write(f"order-{number},{now},{partition},{offset},acknowledged\n")
            producer.flush()
    consumer = open_peer(bootstrap)
    places = (TopicPartition(topic, number) for number in range(PARTITIONS))
    written_count = sum(consumer.get_watermark_offsets(place)[1] for place in places)
    consumer.close()
    if written_count != send_count:
        raise RuntimeError(f"{topic} has {written_count} records")


def consume(bootstrap: str, file: Path) -> dict[str, float]:
    """Is the peer. It runs in a process of its own, so that its peak memory is its own."""
    started = time.monotonic()
    started_cpu = time.process_time()
    with file.open(newline="") as lines:
        rows = csv.reader(lines)
        next(rows)
        copies = {row[0]: 0 for row in rows if row[4] == "acknowledged"}
    for values in _read_values(bootstrap, file.stem):
        for value in values:
            if (send_id := json.loads(value)["id"]) in copies:
                copies[send_id] += 1
    faults = [count for count in copies.values() if count != 1]
    _check(lost=faults.count(0), repeated=len(faults) - faults.count(0))
    peak_kib = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
    return {
        _ELAPSED_TIME: time.monotonic() - started,
        PROCESSOR_TIME: time.process_time() - started_cpu,
        "MiB  consumer": int(peak_kib) >> 10,
    }


def _read_values(bootstrap: str, topic: str) -> Iterator[list[bytes]]:
    consumer = open_peer(bootstrap)
    consumer.assign(
        [TopicPartition(topic, number, OFFSET_BEGINNING) for number in range(PARTITIONS)]
    )
    ended: set[int] = set()
    while len(ended) < PARTITIONS:
        values = []
        for message in consumer.consume(1000, 0.05):
            if not (error := message.error()):
                values.append(message.value())
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
            else:
                raise KafkaException(error)
        yield values
    consumer.close()


def audit(logs: Path, file: Path) -> dict[str, float]:
    """Leaves its settings beside the file, so that the audit can be repeated by hand."""
    producer = {
        "producer": "checkout",
        "sent": {"file": file.name, **{name: name for name in _COLUMNS}},
        "outputs": file.stem,
        "by": {"input": "id", "output": "value.id"},
    }
    settings = file.with_suffix(".yaml")
    settings.write_text(
        json.dumps({"applications": [producer], "selection": {"topics": [file.stem]}})
    )
    with tempfile.TemporaryDirectory(dir=file.parent) as folder:
        output = Path(folder, "output")
        figures = measure_audit(logs, output, "local[2]", "--conf", str(settings))
        delivery = DeltaTable(output / "silver" / "delivery")
        (row,) = delivery.to_pyarrow_dataset().to_table().to_pylist()
    _check(lost=row["lost_count"], repeated=row["repeated_count"])
    shown = ("MiB", _ELAPSED_TIME, PROCESSOR_TIME, "s    comparing the inputs")
    return {name: value for name, value in figures.items() if name.startswith(shown)}


def _check(*, lost: int, repeated: int) -> None:
    if (lost, repeated) != (1, 1):
        raise RuntimeError(f"wrong answer: {lost} lost, {repeated} repeated")


def _print_figures(label: str, size: int, figures: dict[str, float]) -> dict[str, float]:
    print(f"{label}, {size:,} sends", flush=True)
    for name, value in figures.items():
        print(f"{value:10.1f} {name}", flush=True)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a new folder for the broker and the files")
    parser.add_argument("--sends", type=int, default=20_000_000, help="at least 2,000")
    arguments = parser.parse_args()
    folder = arguments.folder.resolve()
    folder.mkdir(parents=True)
    sizes = arguments.sends // 10, arguments.sends
    files = {size: folder / f"orders-{size}.csv" for size in sizes}
    peer = []
    cluster = Cluster(KAFKA_VERSION, folder / "cluster")
    try:
        cluster.start()
        for size, file in files.items():
            write_sends(cluster.bootstrap, file, size)
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
                figures = pool.submit(consume, cluster.bootstrap, file).result()
            peer.append(_print_figures("The consumer", size, figures))
    finally:
        cluster.stop()
    logs = cluster.brokers[0].disks["."]
    own = [_print_figures("The audit", size, audit(logs, file)) for size, file in files.items()]
    for label, name in (("Elapsed time", _ELAPSED_TIME), ("Processor time", PROCESSOR_TIME)):
        own_us, peer_us = (
            (full[name] - tenth[name]) / (sizes[1] - sizes[0]) * 1e6 for tenth, full in (own, peer)
        )
        print(
            f"{label} for each further send: the audit {own_us:.2f} us, the consumer {peer_us:.2f} us, "
            f"ratio {own_us / peer_us:.2f}. Ten times the sends take the audit "
            f"{own[1][name] / own[0][name]:.1f} times as long."
        )


if __name__ == "__main__":
    main()
