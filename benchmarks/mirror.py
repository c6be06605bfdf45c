"""The command `mirror` beside two confluent-kafka consumers that compare the same: `python -m benchmarks.mirror`.

All read two real brokers, at full size and at a hundredth. The difference is the cost of the further records. A round
counts only if it finds the lost record and the repeated ones of each partition.
"""

import argparse
import json
import multiprocessing
import subprocess
import sys
import tempfile
import time
from array import array
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing, suppress
from itertools import batched, chain
from pathlib import Path

import psutil
from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.fleet import ROOT
from benchmarks.records import KAFKA_VERSION, PARTITIONS, open_peer
from tests.lab.broker import Cluster

_RECORDS_PER_TRANSACTION = 10_000
_REPEATED = 100
_SAMPLE_INTERVAL_S = 0.25


def write_topic(bootstrap: str, topic: str, records: int, *, has_faults: bool) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, PARTITIONS)])[topic].result()
    producer = Producer(
        {"bootstrap.servers": bootstrap, "transactional.id": topic, "batch.size": 16_384}
    )
    producer.init_transactions()
    count = records // PARTITIONS
    lost, restart = count // 4, count // 2
    faulty = range(lost), range(lost + 1, restart), range(restart - _REPEATED, count)
    for partition in range(PARTITIONS):
        numbers = chain(*faulty) if has_faults else range(count)
        for of_transaction in batched(numbers, _RECORDS_PER_TRANSACTION, strict=False):
            producer.begin_transaction()
            for number in of_transaction:
                key = b"order-%d" % number
                producer.produce(topic, b'{"id": "%s", "cents": 1250}' % key, key, partition)
            producer.commit_transaction()


def consume(bootstrap: str, topic: str) -> list[tuple[array, array]]:
    """Returns the offsets and hashes of each partition."""
    logs = [(array("q"), array("q")) for _ in range(PARTITIONS)]
    ended = set()
    with closing(open_peer(bootstrap)) as consumer:
        consumer.assign([TopicPartition(topic, at, OFFSET_BEGINNING) for at in range(PARTITIONS)])
        while len(ended) < PARTITIONS:
            for message in consumer.consume(1000, 0.05):
                if error := message.error():
                    if error.code() != KafkaError._PARTITION_EOF:
                        raise KafkaException(error)
                    ended.add(message.partition())
                else:
                    offsets, hashes = logs[message.partition()]
                    offsets.append(message.offset())
                    hashes.append(
                        hash((message.key(), message.value(), *(message.headers() or ())))
                    )
    return logs


def compare_with_consumers(source: str, target: str, topic: str) -> None:
    """Is the peer. Both consumers run at once, in forked processes, which share the key of Python's own hash."""
    with ProcessPoolExecutor(2, multiprocessing.get_context("fork")) as pool:
        sides = list(pool.map(consume, (source, target), (topic, topic)))
    lost = repeated = 0
    for (_, originals), (_, copies) in zip(*sides):
        expected = 0
        for copy in copies:
            if originals[expected] != copy:
                found = originals.index(copy)
                lost += max(found - expected, 0)
                repeated += max(expected - found, 0)
                expected = found
            expected += 1
    print(json.dumps({"failover": {"lost": lost, "repeated": repeated}}))


def measure(command: list[str]) -> dict[str, float]:
    """Samples the command and all that it starts. The memory leaves out mapped files, which Linux can evict."""
    started = time.monotonic()
    cpu_s: dict[int, float] = {}
    peak_bytes = 0
    with psutil.Popen(command, stdout=subprocess.PIPE, cwd=ROOT) as main:
        while main.poll() is None:
            with suppress(psutil.NoSuchProcess):
                processes = [main, *main.children(recursive=True)]
                cpu_s |= {process.pid: sum(process.cpu_times()[:2]) for process in processes}
                sizes = [process.memory_info() for process in processes]
                peak_bytes = max(peak_bytes, sum(size.rss - size.shared for size in sizes))
            time.sleep(_SAMPLE_INTERVAL_S)
        elapsed_s = time.monotonic() - started
        found = json.load(main.stdout)["failover"]
    if (found["lost"], found["repeated"]) != (PARTITIONS, PARTITIONS * _REPEATED):
        raise RuntimeError(f"wrong answer of {command}: {found}")
    return {"wall s": elapsed_s, "CPU s": sum(cpu_s.values()), "MiB": peak_bytes >> 20}


def run_round(source: str, target: str, records: int, output: Path) -> dict[str, dict[str, float]]:
    topic = f"orders-{records}"
    write_topic(source, topic, records, has_faults=False)
    write_topic(target, topic, records, has_faults=True)
    peer = [sys.executable, "-m", "benchmarks.mirror", "--peer", source, target, topic]
    own = [sys.executable, "-m", "jobs", "mirror", "--topics", topic, "--output", str(output)]
    own += ["--bootstrap-server", source, "--target-bootstrap-server", target, "--format", "json"]
    return {
        "consumers": measure(peer),
        "mirror": measure([*own, "--spark", "--master", "local[2]"]),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=10_000_000, help="on each side")
    parser.add_argument("--peer", nargs=3, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.peer:
        compare_with_consumers(*arguments.peer)
        return
    sizes = arguments.records // 100, arguments.records
    if sizes[0] < 5 * _REPEATED * PARTITIONS:
        parser.error("--records is too small for the planted faults")
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        east, west = (Cluster(KAFKA_VERSION, Path(folder, name)) for name in ("east", "west"))
        for cluster in (east, west):
            stack.callback(cluster.kill)
            cluster.start()
        small, full = (
            run_round(east.bootstrap, west.bootstrap, size, Path(folder, str(size)))
            for size in sizes
        )
    print(f"{'records':20}{sizes[0]:12,}{sizes[1]:12,}   for each further million")
    for label, figures in full.items():
        for name, value in figures.items():
            further = (value - small[label][name]) / (sizes[1] - sizes[0]) * 1e6
            print(f"{label:10}{name:10}{small[label][name]:12.1f}{value:12.1f}{further:12.2f}")


if __name__ == "__main__":
    main()
