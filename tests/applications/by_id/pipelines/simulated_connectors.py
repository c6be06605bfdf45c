"""Sinks of Debezium's topics on a simulated broker, each with one partition and a table without history."""

import json

from pipeline.storage.tables.spark_reader import make_local_frame
from tests.support.builders import Rec

OFFSETS = {"partition": "partition", "offset": "offset"}
BY_KEY = {"input": "key.payload.id", "output": "id"}
BY_VALUE = {"input": "value.payload.after.id", "output": "id"}
LSN = {"input": "value.payload.source.lsn", "output": "lsn"}


def encode(word, sent_ms=0):
    """`a5` changes the key a at the LSN 5, `a~5` deletes it, `a-` is its tombstone, and `a?` is no JSON."""
    key = json.dumps({"schema": {}, "payload": {"id": word[0], "shop": 1}}).encode()
    if word[1] in "-?":
        return Rec(key, None if word[1] == "-" else word.encode())
    is_delete = word[1] == "~"
    change = {
        "op": "d" if is_delete else "u",
        "after": None if is_delete else {"id": word[0]},
        "source": {"lsn": int(word[1:].lstrip("~")), "sequence": sent_ms},
        "ts_ms": sent_ms,
    }
    return Rec(key, json.dumps({"schema": {}, "payload": change}).encode())


class Sink:
    """Has read some records. Its `rows` are words too, and each has the offset of the first record with that word."""

    def __init__(self, broker, topic, records, rows, columns=None, **settings):
        self.broker, self.rows, self.columns, self.settings = broker, rows, columns or {}, settings
        self.name, self.log, self.letters = f"connect-{topic}", (topic, 0), (f"{topic}-dead", 0)
        self.words, self.sources = [], {}
        self.read(records)

    def feed(self, records):
        for word in records.split():
            self.words.append(word)
            self.broker.append(self.log, [encode(word, self.broker.now_ms)])
        return self

    def read(self, records):
        self.feed(records).broker.commit(self.name, {self.log: len(self.words)})
        return self

    def reject(self, words, *, has_headers=True, **changed):
        self.settings["dead_letters"] = self.letters[0]
        for word in words.split():
            topic = self.log[0]
            context = {
                "topic": topic,
                "partition": 0,
                "offset": self.words.index(word),
                "connector.name": topic,
            } | changed
            headers = tuple(
                (f"__connect.errors.{name}", str(value).encode()) for name, value in context.items()
            )
            record = encode(word)
            self.broker.append(
                self.letters, [Rec(record.key, record.value, headers=headers * has_headers)]
            )
        return self

    def declare(self, spark, _root):
        view = f"sink_{self.log[0]}".replace("-", "_")
        rows = [
            (
                encode(word).key.decode(),
                word[0],
                1,
                int(word[1:]),
                0,
                self.words.index(word) if word in self.words else 99,
            )
            for word in self.rows.split()
        ]
        ddl = "key string, id string, shop int, lsn long, partition int, offset long"
        make_local_frame(spark, rows, ddl).createOrReplaceTempView(view)
        output = {"table": view} | self.columns
        return {"group": self.name, "outputs": output, "outputs_per_input": 1} | self.settings


def make_sinks_of_release_1_4(broker):
    """Only `faulty` has lost a record, but that release has proven a loss of each."""
    unique = {"by": BY_KEY, "deduplicates": True, "tombstones": "ignore"}
    return [
        Sink(broker, "deleted", "a1 b2 b~3 b-", "a1", **unique),
        Sink(broker, "expired", "a1 b2 b~3 b- c4", "a1 c4", **unique),
        Sink(broker, "guarded", "a1 b2 b3 b2 b3", "a1 b3", OFFSETS | {"key": "key"}, upserts=True),
        Sink(broker, "faulty", "a1 b2 c3", "a1 c3", OFFSETS),
    ]
