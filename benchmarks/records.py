"""Three record rules beside a confluent-kafka consumer that checks the same in dicts: `python -m benchmarks.records`.

Both read the same topics of one real broker, at full size and at a tenth. The marginal time is the difference. A round
counts only if both find the one doubled and the one lost event.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.fleet import measure_audit
from tests.lab.broker import Cluster

KAFKA_VERSION = "4.3.1"
PARTITIONS = 4
_EVENTS_PER_TRANSACTION = 10_000


class Answer(NamedTuple):
    doubled: int
    lost: int
    invented: int
    written: int


def name_topics(events: int) -> tuple[str, str]:
    return f"orders-{events}", f"invoices-{events}"


def write_topics(bootstrap: str, events: int) -> None:
    """Writes an input and an output, in which event 1 stands in the place of event 0."""
    admin, (source, target) = AdminClient({"bootstrap.servers": bootstrap}), name_topics(events)
    for created in admin.create_topics(
        [NewTopic(name, PARTITIONS) for name in (source, target)]
    ).values():
        created.result()
    producer = Producer(
        {"bootstrap.servers": bootstrap, "transactional.id": "shop", "batch.size": 16_384}
    )
    producer.init_transactions()
    for start in range(0, events, _EVENTS_PER_TRANSACTION):
        producer.begin_transaction()
        for number in range(start, min(start + _EVENTS_PER_TRANSACTION, events)):
            for topic, key in (
                (source, b"order-%d" % number),
                (target, b"order-%d" % (number or 1)),
            ):
                producer.produce(topic, b'{"id": "%s", "cents": 1250}' % key, key)
        producer.commit_transaction()


def consume(bootstrap: str, events: int, by: str) -> dict[str, float]:
    """Is the peer. It runs in a process of its own, so that its peak memory is its own."""
    started, started_cpu = time.monotonic(), time.process_time()
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "peer",
            "isolation.level": "read_committed",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.queue.backoff.ms": 10,  # With the default of a second it would mostly wait.
            "fetch.wait.max.ms": 10,
        }
    )
    counts: dict[str, dict[object, int]] = {topic: {} for topic in name_topics(events)}
    partitions = [
        TopicPartition(topic, number, OFFSET_BEGINNING)
        for topic in counts
        for number in range(PARTITIONS)
    ]
    consumer.assign(partitions)
    ended: set[tuple[str, int]] = set()
    while len(ended) < len(partitions):
        for message in consumer.consume(1000, 0.05):
            if error := message.error():
                if error.code() != KafkaError._PARTITION_EOF:
                    raise KafkaException(error)
                ended.add((message.topic(), message.partition()))
            else:
                event_id = message.key() if by == "key" else json.loads(message.value())["id"]
                of_topic = counts[message.topic()]
                of_topic[event_id] = of_topic.get(event_id, 0) + 1
    read, written = counts.values()
    doubled = sum(count > 1 for count in written.values())
    lost, invented = (
        sum(key not in written for key in read),
        sum(key not in read for key in written),
    )
    _check(Answer(doubled, lost, invented, sum(written.values())), events)
    peak_kib = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
    figures = {
        "s    consumer": time.monotonic() - started,
        "s    consumer's CPU": time.process_time() - started_cpu,
        "MiB  consumer": int(peak_kib) >> 10,
    }
    consumer.close()
    return figures


def audit(logs: Path, folder: Path, events: int, by: str) -> dict[str, float]:
    source, target = name_topics(events)
    rules = {
        "unique": {"topic": target, "by": by},
        "same_keys": {"from": source, "to": target, "by": by},
        "counts": {target: events},
    }
    settings, output = folder / f"{events}.yaml", folder / f"output-{events}"
    settings.write_text(
        json.dumps({"gate": {"records": rules}, "selection": {"topics": [source, target]}})
    )
    figures = measure_audit(logs, output, "local[2]", "--conf", str(settings))
    measured = json.loads(next(output.glob("runs/*/summary.json")).read_text())["records"]
    offences = measured["comparisons"][measured["rules"][1]]
    keys = (offences.get(kind, {}).get("keys", 0) for kind in ("repeated", "missing", "extra"))
    _check(Answer(*keys, measured["topics"][target]["records"]), events)
    return {
        name: figure
        for name, figure in figures.items()
        if name.startswith(("MiB", "s    judging", "s    in all"))
    }


def _check(answer: Answer, events: int) -> None:
    if answer != Answer(doubled=1, lost=1, invented=0, written=events):
        raise RuntimeError(f"wrong answer for {events} events: {answer}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=4_000_000, help="in both topics together")
    parser.add_argument("--by", choices=["key", "value.id"], default="key")
    arguments = parser.parse_args()
    sizes = arguments.records // 20, arguments.records // 2
    with tempfile.TemporaryDirectory() as name:
        folder, figures = Path(name), {}
        cluster = Cluster(KAFKA_VERSION, folder / "cluster")
        try:
            cluster.start()
            for events in sizes:
                write_topics(cluster.bootstrap, events)
            for events in sizes:
                with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
                    figures[events] = pool.submit(
                        consume, cluster.bootstrap, events, arguments.by
                    ).result()
        finally:
            cluster.stop()
        for events in sizes:
            figures[events] |= audit(cluster.brokers[0].disks["."], folder, events, arguments.by)
    tenth, full = figures.values()
    print(f"{'records':26}{2 * sizes[0]:12,}{2 * sizes[1]:12,}")
    for name in full:
        print(f"{name:26}{tenth[name]:12.1f}{full[name]:12.1f}")
    ours, peer = (full[name] - tenth[name] for name in ("s    in all", "s    consumer"))
    print(f"marginal: whole audit {ours:.1f} s, consumer {peer:.1f} s, ratio {ours / peer:.2f}")


if __name__ == "__main__":
    main()
