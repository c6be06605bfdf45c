"""A relay from `orders` to the topic that has the name of its group.

Arguments: the broker's address, and a key of `STEPS`. If its working folder has the file `crash`, the relay kills
itself at that step of its next batch.
"""

import json
import signal
import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer

STEPS = {
    "relay-correct": ("write", "commit", "crash"),
    "relay-transactional": ("begin", "write", "crash", "commit transaction"),
    "relay-at-least-once": ("write", "crash", "commit"),
    "relay-commits-first": ("commit", "crash", "write"),
    "relay-uncommitted": ("write", "commit", "crash"),
}


def run_relay(bootstrap: str, group: str) -> None:
    steps = STEPS[group]
    isolation = "read_uncommitted" if group == "relay-uncommitted" else "read_committed"
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": group, "group.instance.id": group,
         "isolation.level": isolation, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    )  # fmt: skip
    identity = {"transactional.id": group} if "begin" in steps else {}
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, **identity})
    if identity:
        producer.init_transactions()
    consumer.subscribe(["orders"])
    while True:
        records = consumer.consume(7, 0.2)
        is_doomed = Path("crash").exists()
        for step in steps if records else ():
            match step:
                case "begin":
                    producer.begin_transaction()
                case "write":
                    for record in records:
                        origin = {"partition": record.partition(), "offset": record.offset()}
                        value = json.loads(record.value() or b"") | origin
                        producer.produce(group, json.dumps(value), record.key())
                    producer.flush()
                case "commit":
                    consumer.commit(asynchronous=False)
                case "commit transaction":
                    producer.send_offsets_to_transaction(
                        consumer.position(consumer.assignment()), consumer.consumer_group_metadata()
                    )
                    producer.commit_transaction()
                case "crash" if is_doomed:
                    Path("crash").unlink()
                    signal.raise_signal(signal.SIGKILL)


if __name__ == "__main__":
    run_relay(*sys.argv[1:])
