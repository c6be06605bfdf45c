"""The logs of a healthy cluster whose applications keep making new transactional ids."""

from collections import defaultdict
from uuid import UUID

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import builders
from tests.support.builders import ABORT, COMMIT
from tests.support.log_layout import LogDir, txn_index

HOUR_MS = 3_600_000


def name_streams_id(number):
    return f"shop-{UUID(int=number)}-1"


class Cluster:
    """The two internal topics and the topic `out`, with one partition each."""

    def __init__(self):
        self.logs, self.aborts = defaultdict(list), []
        self.now_ms, self.producer_id = builders.NOW_MS, 0

    def append(self, topic, build, *arguments, **fields):
        self.now_ms += 1
        log = self.logs[topic]
        log.append(build(len(log), *arguments, timestamp_ms=self.now_ms, **fields))

    def log_state(self, name, state, **fields):
        fields |= {"producer_id": self.producer_id, "last_update_ms": self.now_ms}
        value = builders.txn_value(state, timeout_ms=900_000, **fields)
        self.append(TXN_TOPIC, builders.txn_entry, name, value)

    def start(self, name):
        self.producer_id += 1
        self.log_state(name, builders.EMPTY)

    def transact(self, name, *, group=None, epoch=0, is_fenced=False, open_ms=0):
        records = {"out": 1}
        if group:
            value = builders.offset_value(len(self.logs["out"]), commit_ms=self.now_ms)
            key = builders.offset_key(group, "in", 0)
            records[OFFSETS_TOPIC] = [builders.Rec(key, value)]
        places = [(topic, 0) for topic in records]
        writer = {"producer_id": self.producer_id, "producer_epoch": epoch}
        start_ms, offset = self.now_ms, len(self.logs["out"])
        self.log_state(name, builders.ONGOING, partitions=places, start_ms=start_ms, **writer)
        for topic, batch in records.items():
            self.append(topic, builders.batch, batch, base_sequence=0, transactional=True, **writer)
        self.now_ms += open_ms
        writer["producer_epoch"] += is_fenced
        prepare = builders.PREPARE_ABORT if is_fenced else builders.PREPARE_COMMIT
        complete = builders.COMPLETE_ABORT if is_fenced else builders.COMPLETE_COMMIT
        self.log_state(name, prepare, partitions=places, start_ms=start_ms, **writer)
        for topic in records:
            self.append(topic, builders.marker, ABORT if is_fenced else COMMIT, **writer)
        self.log_state(name, complete, start_ms=start_ms, **writer)
        if is_fenced:
            self.aborts.append((self.producer_id, offset, offset + 1, offset + 2))
            self.log_state(name, builders.EMPTY, producer_epoch=epoch + 2)

    def add_ids(self, number, checkpoint_ms):
        """Adds two ids of Flink, of which one is fenced, and one each of Kafka Streams and Spring."""
        self.start(name := f"job-0-{number}")
        self.transact(name, open_ms=checkpoint_ms)
        self.start(name := f"job-1-{number}")
        for restart in range(1 if number % 5 else 3):
            self.now_ms += HOUR_MS if restart else 0
            self.transact(name, epoch=2 * restart, is_fenced=True)
        self.start(name := name_streams_id(number))
        self.transact(name, group="shop")
        self.start(name := f"tx-{number:08x}z-0")
        self.transact(name, group="billing")
        self.append(TXN_TOPIC, builders.txn_entry, name, None)
        self.start(name)


def write_logs(root, id_count, checkpoint_ms):
    """The last transaction stays open, so that the summary has to name an application."""
    directory, cluster = LogDir(root), Cluster()
    for number in range(id_count // 4):
        cluster.add_ids(number, checkpoint_ms)
    cluster.start(name := name_streams_id(id_count))
    cluster.transact(name)
    del cluster.logs[TXN_TOPIC][-2:], cluster.logs["out"][-1]
    for topic, batches in cluster.logs.items():
        directory.segment(topic, 0, batches)
    directory.sidecar("out", 0, 0, "txnindex", txn_index(cluster.aborts))
    directory.finish()
    return root
