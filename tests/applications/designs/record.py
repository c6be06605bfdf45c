"""Records the applications of this folder on a real broker, and measures their damage. See README.md."""

import json
import subprocess
import sys
import tarfile
import threading
import time
from collections import defaultdict
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.lab.broker import Cluster
from tests.lab.clients import start_producer
from tests.lab.copying import copy
from tests.lab.lab import Lab, wait_until

CORRECT = {
    "picking": "Spring: writes three records for each input, and repeats a batch after a rollback.",
    "sorting": "Spring: routes to two topics, drops one record in 41, and repeats a batch after a rollback.",
    "search": "Spring: only reads, and retries a failed record.",
    "splitting": "Streams: writes one to three records for each input.",
    "enriching": "Streams: replaces its thread after an exception.",
    "latest": "Streams: reduces by key, with a record cache.",
    "loading": "librdkafka: rebalances cooperatively, and seeks back after an abort. Its input has aborts.",
    "totals": "librdkafka: writes one record for each batch.",
    "backup": "librdkafka: only reads, while retention deletes behind it.",
    "mirroring": "aiokafka: writes to two topics, and is killed in a transaction.",
    "parking": "aiokafka: after an abort, writes the whole batch to a dead-letter topic.",
    "retrying": "aiokafka: after an abort, writes the batch again from memory.",
    "reports": "aiokafka: only reads, more slowly than its input grows.",
}
FAULTY = {
    "weighing": "Spring: returns from the listener at a bad record, and so drops the rest of the batch.",
    "insuring": "Spring: writes two records for each input, and gives up on a record after two rollbacks.",
    "customs": "Spring: writes two records for each input, and reads aborted input.",
    "postage": "Spring: writes two records for each input in a local transaction, and is killed before its commit.",
    "grading": "Streams: its exception handler skips records.",
    "tracking": "Streams: retention deletes input while it is down.",
    "sealing": "librdkafka: after an abort, seeks only to the failed record.",
    "stacking": "librdkafka: after an abort, seeks back five records too far.",
    "docking": "librdkafka: commits the first offset of each batch.",
    "quoting": "librdkafka: seeks to the end after a restart.",
    "alerts": "librdkafka: only reads. Retention overtakes it while it is down, and it resets to the end.",
    "charging": "aiokafka: after an error, sends the batch again in the same transaction.",
    "clearing": "aiokafka: after an abort, commits the offsets without a transaction.",
    "stamping": "aiokafka: commits before its transaction, and is killed in between.",
}
DESIGNS = CORRECT | FAULTY
DECLARED = {"picking": 3, "enriching": 1, "retrying": 1, "weighing": 1, "grading": 1, "charging": 1}
READERS, AGGREGATES = ("search", "backup", "reports", "alerts"), ("latest", "totals")
WITH_ABORTS, OVERTAKEN = ("customs", "loading"), ("tracking", "alerts")


def list_outputs(group):
    has_side = group in ("sorting", "mirroring", "parking")
    return [] if group in READERS else [f"{group}-out", *[f"{group}-side"] * has_side]


def feed(lab, is_done, inputs):
    """Notes for each group, partition and offset whether the record was committed."""
    plain = Producer({"bootstrap.servers": lab.cluster.bootstrap})
    transactional = start_producer(lab, "upstream")

    def send(producer, group, numbers, is_committed):
        def note(error, message):
            assert error is None, error
            inputs[group][message.partition(), message.offset()] = is_committed

        for number in numbers:
            for at in (0, 1):
                producer.produce(
                    f"{group}-in", str(number), f"k{at}", partition=at, on_delivery=note
                )

    for tick in count():
        numbers, commits = range(tick * 5 // 2, (tick + 1) * 5 // 2), tick % 17 != 11
        transactional.begin_transaction()
        for group in DESIGNS:
            is_plain = group not in WITH_ABORTS
            send(plain if is_plain else transactional, group, numbers, is_plain or commits)
        plain.flush()
        transactional.flush()
        (transactional.commit_transaction if commits else transactional.abort_transaction)()
        if is_done.wait(1.5):
            return


def read_logs(folder):
    """Returns the partitions and offsets that each group has received or dropped."""
    logged = defaultdict(list)
    for file in sorted(folder.glob("*.received")):
        for group, event, place in map(str.split, file.read_text().splitlines()):
            logged[group, event].append(parse_place(place))
    return logged


def parse_place(text):
    return tuple(map(int, text.partition("/")[0].split(":")))


def run_instances(lab, folder, commands, inputs):
    def start(name):
        output = stack.enter_context((folder / f"{name}.txt").open("w"))
        processes = [
            subprocess.Popen(
                [*command, lab.cluster.bootstrap, name], cwd=folder, stdout=output, stderr=output
            )
            for command in commands
        ]
        for process in processes:
            stack.callback(process.kill)
        wait_until((folder / f"started-{name}").exists)
        return processes

    def stop(name, processes):
        (folder / f"stop-{name}").touch()
        for process in processes:
            process.wait(60)

    def retain(milliseconds):
        for group in OVERTAKEN:
            lab.ask.configure_topic(
                f"{group}-in", retention_ms=str(milliseconds), segment_ms="2000"
            )

    is_done = threading.Event()
    feeder = threading.Thread(target=feed, args=(lab, is_done, inputs))
    with ExitStack() as stack:
        stack.callback(is_done.set)
        retain(-1)
        first = start("a1")
        feeder.start()
        wait_until(lambda: all(map(lab.ask.fetch_offsets, DESIGNS)))
        time.sleep(15)
        second = start("b")
        time.sleep(20)
        (folder / "freeze-a1").touch()
        time.sleep(4)
        for process in first:
            process.kill()
        retain(6000)
        time.sleep(16)
        retain(-1)
        third = start("a2")
        time.sleep(22)
        stop("b", second)
        time.sleep(20)
        is_done.set()
        feeder.join()
        time.sleep(8)
        stop("a2", third)


def read_outputs(lab):
    """Returns the places of the committed records, by topic and value."""
    settings = {"group.id": "truth", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": lab.cluster.bootstrap, **settings})
    unread = {(topic, at) for group in DESIGNS for topic in list_outputs(group) for at in (0, 1)}
    consumer.assign([TopicPartition(*place, 0) for place in unread])
    outputs = defaultdict(lambda: defaultdict(list))
    while unread:
        message = consumer.poll(30)
        place = message.topic(), message.partition()
        if message.error():
            unread.discard(place)
        else:
            outputs[place[0]][message.value().decode()].append((*place, message.offset()))
    consumer.close()
    return outputs


def measure(group, inputs, logged, outputs, positions):
    """A record is lost if the group has committed past it without output, or for a reader without receiving it."""
    topic, received = f"{group}-in", logged[group, "received"]
    written = [
        (parse_place(value), places)
        for name in list_outputs(group)
        for value, places in outputs[name].items()
    ]
    done = set(received) if group in READERS + AGGREGATES else {place for place, _ in written}
    assert done <= set(received)
    done.update(logged[group, "dropped"])
    due = {place for place in inputs if inputs[place] and place[1] < positions[topic, place[0]]}
    again = {place for place, places in written if places[1:]}
    if group in READERS:
        again = {place for place in done if received.count(place) > 1}
    damage = {
        "lost": due - done,
        "repeated": again,
        "aborted": {place for place in done if not inputs[place]},
    }
    committed = defaultdict(list)
    for name, at, offset in sorted(
        [(topic, *place) for place in inputs if inputs[place]]
        + [place for _, places in written for place in places]
    ):
        committed[f"{name}-{at}"].append(offset)
    return {
        "committed": committed if group in FAULTY else {},
        **{
            effect: sorted((topic, *place) for place in places) for effect, places in damage.items()
        },
        "copies": sorted(place for _, places in written for place in places[1:]),
    }


def record(folder, class_path, python):
    settings = {"log.retention.check.interval.ms": 1000, "log.segment.delete.delay.ms": 100}
    lab, inputs = Lab(Cluster("4.1.0", folder / "lab", settings=settings)), defaultdict(dict)
    java = ["java", "-Xmx400m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", class_path]
    java += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "Designs"]
    try:
        lab.start()
        for group in DESIGNS:
            for topic in (f"{group}-in", *list_outputs(group)):
                lab.create_topic(topic)
        lab.ask.configure_topic("backup-in", retention_ms="60000", segment_ms="10000")
        run_instances(
            lab, folder, [java, [python, Path(__file__).with_name("instance.py")]], inputs
        )
        logged, outputs = read_logs(folder), read_outputs(lab)
        truth = {
            group: measure(group, inputs[group], logged, outputs, lab.ask.fetch_offsets(group))
            for group in DESIGNS
        }
        lab.stop()
    finally:
        lab.kill()
    lines = (f"{json.dumps(group)}: {json.dumps(damage)}" for group, damage in truth.items())
    (folder / "truth.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
    copy(lab.cluster, folder / "logs")
    with tarfile.open(folder / "logs.tar.xz", "w:xz") as archive:
        indexes = (".index", ".timeindex")
        archive.add(
            folder / "logs",
            "logs",
            filter=lambda file: None if file.name.endswith(indexes) else file,
        )
        for file in folder.glob("*.received"):
            archive.add(file, file.name)


if __name__ == "__main__":
    record(Path(sys.argv[1]).resolve(), *sys.argv[2:])
