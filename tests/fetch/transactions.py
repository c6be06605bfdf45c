"""Serves a log of transactions that is written as a text, with one word for each offset.

`a` is a record of producer a, `a+` its COMMIT marker and `a-` its ABORT marker. `a0` is a batch that the cleaner has
emptied, `a!` a record outside a transaction, and `.` an offset that the cleaner has removed.
"""

from uuid import uuid4

from tests.fetch.served import Log, Served
from tests.support import builders

ORDERS = ("orders", 0)


def write_log(log, text, leader_epoch=0):
    """Replaces the batches of a log."""
    log.batches.clear()
    words = text.split()
    for offset, word in enumerate(words):
        name, kind = word[0], word[1:]
        producer = {
            "producer_id": ord(name),
            "producer_epoch": 0,
            "partition_leader_epoch": leader_epoch,
        }
        if kind in ("+", "-"):
            outcome = builders.COMMIT if kind == "+" else builders.ABORT
            log.append(builders.marker(offset, outcome, **producer))
        elif name != ".":
            data = builders.batch(
                offset,
                0 if kind == "0" else 1,
                base_sequence=words[:offset].count(name),
                transactional=kind != "!",
                last_offset_delta=0,
                **producer,
            )
            log.append(data)


def set_index(log, index, broker=1):
    """Takes the producer, the first offset and the marker's offset of each entry."""
    log.indexes[broker] = [(ord(name), first, last) for name, first, last in index]


def serve(text, index, *, is_split=False, **fields):
    """With `is_split`, each response has one batch."""
    served = Served({ORDERS: Log(topic_id=uuid4(), **fields)})
    write_log(served[ORDERS], text)
    if index is not None:
        set_index(served[ORDERS], index)
    if is_split:
        served.answer_bytes = 1
    return served
