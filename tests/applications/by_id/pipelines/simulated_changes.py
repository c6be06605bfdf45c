"""Upserting sinks of Debezium's snapshots, changes and TRUNCATE events, on a simulated broker.

A record is a word. `a5` changes the key a at the position 5, `a*5` is its snapshot, `a*` one without a position, `a~5`
deletes it, and `!5` truncates its table. `a5=x` gives the row the data x, and else each word has its own data. Keys in
capitals are of a second source table. A row is the word that wrote it, and ` / ` separates partitions.
"""

import json
import re

from pipeline.storage.tables.spark_reader import make_local_frame
from tests.support.builders import Rec

_WORD = re.compile(r"([a-zA-Z]*)([*~!]?)(\d*)(?:=(\w+))?")
_OPERATIONS = {"": "u", "*": "r", "~": "d", "!": "t"}
_VERSIONS = {"envelope": "value.source.lsn", "flat": "value.__source_ts_ms", "own": "value.at"}


def parse_word(word):
    """Returns the key, the operation, the position and the data."""
    key, sign, position, data = _WORD.fullmatch(word).groups()
    return key, _OPERATIONS[sign], int(position) if position else None, data or word


class ChangeSink:
    """Has read all records. Those of the first partition before `cut` have left Kafka."""

    def __init__(
        self, broker, topic, records, rows, *, form="envelope", cut=0, columns=None, **settings
    ):
        self.broker, self.topic, self.rows, self.form = broker, topic, rows, form
        self.name, self.columns, self.settings = f"connect-{topic}", columns or {}, settings
        self.words, self.sources = {}, {}
        self.read(records)
        broker.log_starts[topic, 0] = cut

    def read(self, records):
        for partition, words in enumerate(records.split("/")):
            log = self.topic, partition
            for word in words.split():
                self.words[partition, self.broker.get_end(log)] = word
                self.broker.append(log, [self._encode(word)])
            self.broker.commit(self.name, {log: self.broker.get_end(log)})

    def _encode(self, word):
        key, operation, position, data = parse_word(word)
        row, sent_ms = {"id": key, "data": data}, self.broker.now_ms
        forms = {
            "envelope": {
                "op": operation,
                "after": None if operation in "dt" else row,
                "source": {"lsn": position, "table": "second" if key.isupper() else "first"},
                "ts_ms": sent_ms,
            },
            "flat": row | {"__op": operation, "__source_ts_ms": position, "__ts_ms": sent_ms},
            "own": row | {"at": position},
        }
        return Rec(key.encode() or None, json.dumps(forms[self.form]).encode())

    def declare(self, spark, _root):
        first_places = {word: place for place, word in reversed(self.words.items())}
        rows = []
        for word in self.rows.split():
            key, _, position, _ = parse_word(word)
            rows.append((key, position, *first_places.get(word, (0, 99))))
        view = f"sink_{self.topic}"
        ddl = "key string, position long, partition int, offset long"
        make_local_frame(spark, rows, ddl).createOrReplaceTempView(view)
        return {
            "group": self.name,
            "outputs": {"table": view, "key": "key"} | self.columns,
            "upserts": True,
            "starts": "earliest",
            "version": {"input": _VERSIONS[self.form], "output": "position"},
        } | self.settings


def make_sinks_of_release_1_5(broker):
    """That release has passed `guarded`, and proven a loss of all others. Only `faulty` and `own` have one too."""
    return [
        ChangeSink(broker, "snapshot", "a*9 a7 b10", "a7 b10"),
        ChangeSink(broker, "guarded", "a*9 a7 b10", "a*9 b10"),
        ChangeSink(broker, "fallen", "a9 a7 b10", "a7 b10"),
        ChangeSink(broker, "expired", "a*9 a7 b10", "a7 b10"),
        ChangeSink(broker, "faulty", "a7 a9 b10", "a7 b10"),
        ChangeSink(broker, "own", "a9 a7 b10", "a7 b10", form="own"),
    ]
