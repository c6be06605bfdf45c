"""The comparison by id beside a confluent-kafka consumer that checks the same in dicts: `python -m benchmarks.records`.

All read the same topics of one real broker, at full size and at a hundredth. The difference is the cost of the further
records. A round counts only if it finds the one doubled and the one lost event.
"""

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
from deltalake import DeltaTable

from benchmarks.fleet import ROOT, measure_audit
from tests.lab.broker import Cluster

KAFKA_VERSION = "4.3.1"
PARTITIONS = 4
_EVENTS_PER_TRANSACTION = 10_000
_LOST_EVENT = 1_000
_GROUP = "billing"


class Answer(NamedTuple):
    doubled: int
    lost: int
    invented: int


def name_topics(events: int) -> tuple[str, str]:
    return f"orders-{events}", f"invoices-{events}"


def write_topics(bootstrap: str, events: int) -> None:
    """Writes an input and an output, in which one event stands in the place of another. Commits all input."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    (source, target) = name_topics(events)
    for created in admin.create_topics(
        [NewTopic(name, PARTITIONS) for name in (source, target)]
    ).values():
        created.result()
    for topic in (source, target):
        producer = Producer(
            {"bootstrap.servers": bootstrap, "transactional.id": topic, "batch.size": 16_384}
        )
        producer.init_transactions()
        for start in range(0, events, _EVENTS_PER_TRANSACTION):
            producer.begin_transaction()
            for number in range(start, min(start + _EVENTS_PER_TRANSACTION, events)):
                key = b"order-%d" % (number + (number == _LOST_EVENT and topic == target))
                producer.produce(topic, b'{"id": "%s", "cents": 1250}' % key, key)
            producer.commit_transaction()
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": f"{_GROUP}-{events}"})
    ends = [
        TopicPartition(
            source, number, consumer.get_watermark_offsets(TopicPartition(source, number))[1]
        )
        for number in range(PARTITIONS)
    ]
    producer.begin_transaction()
    producer.send_offsets_to_transaction(ends, consumer.consumer_group_metadata())
    producer.commit_transaction()
    consumer.close()


def open_peer(bootstrap: str) -> Consumer:
    """Returns a `read_committed` consumer that reports the end of each partition."""
    return Consumer(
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


def consume(bootstrap: str, events: int, by: str) -> dict[str, float]:
    """Is the peer. It runs in a process of its own, so that its peak memory is its own."""
    started = time.monotonic()
    started_cpu = time.process_time()
    consumer = open_peer(bootstrap)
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
    lost = sum(key not in written for key in read)
    invented = sum(key not in read for key in written)
    _check(Answer(doubled, lost, invented), events)
    peak_kib = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
    figures = {
        "s    in all": time.monotonic() - started,
        "s    CPU": time.process_time() - started_cpu,
        "MiB  consumer": int(peak_kib) >> 10,
    }
    consumer.close()
    return figures


def audit(logs: Path, events: int, by: str, setting: str, checkout: Path) -> dict[str, float]:
    source, target = name_topics(events)
    application = {
        "group": f"{_GROUP}-{events}",
        "outputs": target,
        "outputs_per_input": 1,
        "by": by,
    }
    settings = {
        "applications": {"applications": [application]},
        "same_keys": {"gate": {"records": {"same_keys": {"from": source, "to": target, "by": by}}}},
    }[setting]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "audit.yaml")
        output = Path(folder, "output")
        file.write_text(json.dumps(settings | {"selection": {"topics": [source, target]}}))
        figures = measure_audit(logs, output, "local[2]", "--conf", str(file), checkout=checkout)
        _check(_read_answer(output, setting), events)
    stages = [
        value
        for name, value in figures.items()
        if name.startswith(("s    comparing the inputs", "s    judging"))
    ]
    shown = {
        name: value for name, value in figures.items() if name.startswith(("MiB", "s    in all"))
    }
    return {"s    comparing and judging": sum(stages), **shown}


def _read_answer(output: Path, setting: str) -> Answer:
    if setting == "applications":
        rows = (
            DeltaTable(output / "silver" / "delivery").to_pyarrow_dataset().to_table().to_pandas()
        )
        return Answer(*(rows[f"{kind}_count"].sum() for kind in ("repeated", "lost", "unexpected")))
    summary = json.loads(next(output.glob("runs/*/summary.json")).read_text())
    (offences,) = summary["records"]["comparisons"].values()
    return Answer(
        *(offences.get(kind, {}).get("keys", 0) for kind in ("repeated", "missing", "extra"))
    )


def _check(answer: Answer, events: int) -> None:
    if answer != Answer(doubled=1, lost=1, invented=0):
        raise RuntimeError(f"wrong answer for {events} events: {answer}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=4_000_000, help="in both topics together")
    parser.add_argument("--by", choices=["key", "value.id"], default="value.id")
    parser.add_argument("--setting", choices=["applications", "same_keys"], default="applications")
    parser.add_argument(
        "--beside", type=Path, metavar="CHECKOUT", help="also measure same_keys of this version"
    )
    arguments = parser.parse_args()
    sizes = arguments.records // 200, arguments.records // 2
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        figures = {"consumer": []}
        cluster = Cluster(KAFKA_VERSION, folder / "cluster")
        try:
            cluster.start()
            for events in sizes:
                write_topics(cluster.bootstrap, events)
            for events in sizes:
                with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
                    consumed = pool.submit(consume, cluster.bootstrap, events, arguments.by)
                    figures["consumer"].append(consumed.result())
        finally:
            cluster.stop()
        logs = cluster.brokers[0].disks["."]
        audits = {"audit": (arguments.setting, ROOT)}
        if arguments.beside:
            audits["beside"] = "same_keys", arguments.beside.resolve()
        for label, options in audits.items():
            figures[label] = [audit(logs, events, arguments.by, *options) for events in sizes]
    print(f"{'records':40}{2 * sizes[0]:12,}{2 * sizes[1]:12,}")
    costs_us = {}
    for label, (small, full) in figures.items():
        for name in full:
            print(f"{label:10}{name:30}{small.get(name, 0):12.1f}{full[name]:12.1f}")
        costs_us[label] = (
            (full["s    in all"] - small["s    in all"]) / (2 * (sizes[1] - sizes[0])) * 1e6
        )
    for label, cost_us in costs_us.items():
        print(
            f"{label}: {cost_us:.2f} us for each further record; audit / {label} = {costs_us['audit'] / cost_us:.2f}"
        )


if __name__ == "__main__":
    main()
