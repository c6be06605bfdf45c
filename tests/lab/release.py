"""Tries a release of Kafka with correct clients and four faults. `python -m tests.lab.release FOLDER` records that.

The `README.md` of recording 54a describes each topic.
"""

import gzip
import json
import re
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.broker.conftest import FAULTS
from tests.lab.broker import Cluster
from tests.lab.clients import consume_offsets, start_producer
from tests.lab.copying import copy
from tests.lab.lab import Fault, Lab, predict_hang, wait_until
from tests.lab.program import run_tool
from tests.lab.raw import RawProducer

NEWEST = "4.4.0"
GROUP = "clean-group"
_DECODERS = {TXN_TOPIC: "--transaction-log-decoder", OFFSETS_TOPIC: "--offsets-decoder"}


def _commit_and_abort(lab: Lab, topic: str) -> list[Fault]:
    producer = start_producer(lab, f"{topic}-librdkafka")
    bumping = RawProducer(lab.raw, f"{topic}-version-2", bumps=True)
    consumer = Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": GROUP})
    for number, commits in enumerate((True, False, True, False)):
        bumping.produce(topic, 0)
        producer.begin_transaction()
        producer.produce(topic, f"value {number}", partition=0)
        assert producer.flush(30) == 0
        offsets = [TopicPartition(topic, 0, number + 1)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        (producer.commit_transaction if commits else producer.abort_transaction)(30)
        bumping.end(commits=commits)
    consumer.close()
    return []


def _repeat_batch(lab: Lab, topic: str) -> list[Fault]:
    producer = RawProducer(lab.raw, f"{topic}-id")
    producer.add(topic, 0)
    batch = producer.batch(0)
    first = producer.send(topic, 0, batch)
    lab.commit(producer)
    lab.ask.configure(producer_id_expiration_ms="600")
    wait_until(lambda: lab.ask.count_producers(topic, 0) == 0)
    lab.ask.configure(producer_id_expiration_ms="86400000")
    producer.add(topic, 0)
    again = producer.send(topic, 0, batch)
    lab.commit(producer)
    assert {first, again} <= set(consume_offsets(lab, topic, 0))
    return [Fault("duplicate_batch", "exact", topic, 0, again)]


def _write_after_fence(lab: Lab, topic: str) -> list[Fault]:
    old = RawProducer(lab.raw, f"{topic}-id")
    old.add_and_produce(topic, 0)
    lab.commit(old)
    new = RawProducer(lab.raw, old.transactional_id)
    offset = old.produce(topic, 0)
    new.add_and_produce(topic, 0)
    lab.commit(new)
    assert offset in consume_offsets(lab, topic, 0)
    return [Fault("zombie_write", "after_fence", topic, 0, offset)]


def _abort_live_transaction(lab: Lab, topic: str) -> list[Fault]:
    producer = RawProducer(lab.raw, f"{topic}-id")
    first = producer.add_and_produce(topic, 0, 1)
    lab.ask.abort(topic, 0, first)
    later = producer.produce(topic, 0, 1)
    lab.commit(producer)
    assert consume_offsets(lab, topic, 0) == [later]
    return [Fault("marker_audit", "torn", topic, 0, first + 1)]


def _leave_hanging(lab: Lab, topic: str) -> list[Fault]:
    return predict_hang(topic, 0, lab.write_orphan(topic), "orphan_producer")


def play(lab: Lab) -> None:
    """Writes one topic for each case, and notes its faults in `lab.expected`."""
    for topic, write in (
        ("repeated", _repeat_batch),
        ("clean", _commit_and_abort),
        ("zombie", _write_after_fence),
        ("torn", _abort_live_transaction),
        ("hanging", _leave_hanging),
    ):
        lab.expected[topic] = set(write(lab, lab.create_topic(topic, 1)))
    lab.settle()


def _ask_truth(lab: Lab) -> dict[str, object]:
    partitions = []
    for topic in lab.expected:
        stable_offset, high_watermark = lab.ask.fetch_ends(topic, 0)
        partitions.append(
            {"topic": topic, "partition": 0, "lso": stable_offset, "hw": high_watermark}
        )
    offsets = {
        f"{topic}-{partition}": offset
        for (topic, partition), offset in lab.ask.fetch_offsets(GROUP).items()
    }
    return {
        "kafka": lab.cluster.version,
        "brokerConfig": lab.cluster.settings,
        "serverFacts": {"partitions": partitions, "groups": [{"group": GROUP, "offsets": offsets}]},
    }


def _build_expectation(lab: Lab) -> dict[str, object]:
    columns = [name.rstrip("_") for name in Fault._fields]
    faults = sorted(set().union(*lab.expected.values()))
    return {"must": [dict(zip(columns, fault)) for fault in faults], "exit": [1]}


def _write_dumps(lab: Lab, folder: Path) -> None:
    """Stores what the release's own `kafka-dump-log` prints for each file."""
    logs = folder / "logs"
    for topic in (*_DECODERS, *lab.expected):
        files = [
            file
            for file in sorted(logs.glob(f"*/{topic}-*/*"))
            if file.suffix in (".log", ".snapshot", ".txnindex")
        ]
        arguments = [_DECODERS.get(topic, "--print-data-log"), "--files", ",".join(map(str, files))]
        dump = run_tool(lab.cluster.jars, "org.apache.kafka.tools.DumpLogSegments", arguments)
        for file, text in zip(files, re.split("(?m)^(?=Dumping )", dump)[1:], strict=True):
            target = folder / "dump" / f"{file.relative_to(logs)}.txt.gz"
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(gzip.compress(text.replace(f"{folder}/", "").encode()))


def record(folder: Path) -> None:
    folder.mkdir(parents=True)
    with tempfile.TemporaryDirectory() as scratch:
        lab = Lab(Cluster(NEWEST, Path(scratch), settings=FAULTS))
        try:
            lab.start()
            play(lab)
            for name, content in (("truth", _ask_truth(lab)), ("expect", _build_expectation(lab))):
                (folder / f"{name}.json").write_text(json.dumps(content, indent=1) + "\n")
            lab.stop()
            copy(lab.cluster, folder / "logs")
        finally:
            lab.kill()
    for index in folder.glob("logs/*/__cluster_metadata-0/*index"):
        index.unlink()  # Kafka 4.4.0 leaves these at 10 MB each, even after a clean stop.
    _write_dumps(lab, folder)


if __name__ == "__main__":
    record(Path(sys.argv[1]))
