"""One instance of the applications on librdkafka and aiokafka. `record.py` describes them."""

import asyncio
import sys
import threading
import traceback
from pathlib import Path

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener
from confluent_kafka import OFFSET_END, Consumer, KafkaException, Producer, TopicPartition

ADDRESS, INSTANCE = sys.argv[1:]
STOP, FREEZE = Path(f"stop-{INSTANCE}"), Path(f"freeze-{INSTANCE}")


def receive(group, records):
    """Logs partitions, offsets and values. Returns the id of a record whose processing fails, once."""
    with open(f"python-{INSTANCE}.received", "a") as log:
        log.write("".join(f"{group} received {number}:{offset}\n" for number, offset, _ in records))
    for number, offset, value in records:
        mark = Path(f"failed-{group}{number}:{offset}")
        if number == 0 and int(value) % 50 == 38 and not mark.exists():
            mark.mkdir()
            return number, offset
    return None


def run_librdkafka(group):
    topic, is_plain = f"{group}-in", group in ("alerts", "backup")
    consumer = Consumer(
        {
            "bootstrap.servers": ADDRESS,
            "group.id": group,
            "auto.offset.reset": "latest" if (group, INSTANCE) == ("alerts", "a2") else "earliest",
            "enable.auto.commit": is_plain,
            "auto.commit.interval.ms": 2000,
            "session.timeout.ms": 8000,
            "heartbeat.interval.ms": 1500,
            "partition.assignment.strategy": "cooperative-sticky"
            if group == "loading"
            else "range",
        }
    )
    records = []

    def on_assign(_, partitions):
        if (group, INSTANCE) == ("quoting", "a2"):
            consumer.assign(
                [TopicPartition(topic, row.partition, OFFSET_END) for row in partitions]
            )

    def on_revoke(_, partitions):
        revoked = {row.partition for row in partitions if not is_plain}
        records[:] = [record for record in records if record[0] not in revoked]

    def seek(offsets):
        for number, offset in offsets.items():
            consumer.seek(TopicPartition(topic, number, offset))

    if not is_plain:
        name = f"{group[::-1]}.{INSTANCE[0]}"
        producer = Producer(
            {
                "bootstrap.servers": ADDRESS,
                "transactional.id": name,
                "transaction.timeout.ms": 15000,
            }
        )
        producer.init_transactions()
    consumer.subscribe([topic], on_assign=on_assign, on_revoke=on_revoke)
    while not STOP.exists():
        records.clear()
        while len(records) < 8 and (message := consumer.poll(0.4)) is not None:
            if not message.error():
                records.append((message.partition(), message.offset(), message.value()))
        failed = receive(group, records)
        if is_plain or not records:
            continue
        firsts = {number: offset for number, offset, _ in reversed(records)}
        nexts = (
            firsts if group == "docking" else {number: offset + 1 for number, offset, _ in records}
        )
        try:
            producer.begin_transaction()
            for number, offset, _ in records[-1:] if group == "totals" else records:
                producer.produce(f"{group}-out", f"{number}:{offset}", partition=number)
            producer.flush()
            if failed and group not in ("docking", "quoting"):
                producer.abort_transaction()
                wrong = {"sealing": {0: failed[1]}, "stacking": firsts | {0: firsts[0] - 5}}
                seek(wrong.get(group, firsts))
                continue
            offsets = [TopicPartition(topic, *pair) for pair in nexts.items()]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            producer.commit_transaction()
        except KafkaException:
            traceback.print_exc()
            producer.abort_transaction()
            seek(firsts)
    consumer.close()


class FinishBatch(ConsumerRebalanceListener):
    def __init__(self):
        self.lock = asyncio.Lock()

    async def on_partitions_revoked(self, revoked):
        async with self.lock:
            return

    async def on_partitions_assigned(self, assigned):
        return


async def process(group, consumer, producer, batches):
    records = [(row.partition, row.offset, row.value) for rows in batches.values() for row in rows]
    failed = receive(group, records)
    offsets = {place: rows[-1].offset + 1 for place, rows in batches.items()}

    async def send(suffix):
        sent = [
            await producer.send(
                f"{group}-{suffix}", f"{number}:{offset}".encode(), partition=number
            )
            for number, offset, _ in records
        ]
        await asyncio.gather(*sent)

    if group == "reports":
        return await asyncio.sleep(3)
    if group == "stamping":
        await consumer.commit(offsets)
    await producer.begin_transaction()
    await send("out")
    if group == "mirroring":
        await send("side")
    while group in ("stamping", "mirroring") and FREEZE.exists():
        await asyncio.sleep(1)
    if failed and group == "charging":
        await send("out")
    elif failed and group != "stamping":
        await producer.abort_transaction()
        if group == "clearing":
            return await consumer.commit(offsets)
        if group == "mirroring":
            return await consumer.seek_to_committed()
        await producer.begin_transaction()
        await send("side" if group == "parking" else "out")
    if group != "stamping":
        await producer.send_offsets_to_transaction(offsets, group)
    return await producer.commit_transaction()


async def run_aiokafka(group):
    consumer = AIOKafkaConsumer(
        bootstrap_servers=ADDRESS,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=group == "reports",
        isolation_level="read_committed",
        session_timeout_ms=8000,
        heartbeat_interval_ms=1500,
    )
    name = None if group == "reports" else f"{group[::-1]}.{INSTANCE[0]}"
    producer = AIOKafkaProducer(
        bootstrap_servers=ADDRESS, transactional_id=name, transaction_timeout_ms=15000
    )
    listener = FinishBatch()
    consumer.subscribe([f"{group}-in"], listener=listener)
    async with producer, consumer:
        while not STOP.exists():
            if batches := await consumer.getmany(timeout_ms=1000, max_records=8):
                async with listener.lock:
                    await process(group, consumer, producer, batches)


if __name__ == "__main__":
    alone = () if INSTANCE == "b" else ("alerts", "quoting")
    for name in ("loading", "sealing", "stacking", "docking", "totals", "backup", *alone):
        threading.Thread(target=run_librdkafka, args=[name], name=name).start()
    for name in ("mirroring", "charging", "clearing", "parking", "stamping", "reports", "retrying"):
        threading.Thread(target=asyncio.run, args=[run_aiokafka(name)], name=name).start()
    for thread in set(threading.enumerate()) - {threading.current_thread()}:
        thread.join()
