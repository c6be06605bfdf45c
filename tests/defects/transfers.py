"""The application of the scenarios about the transaction protocol: each transfer is a debit and a credit."""

import time

from pipeline.settings.config import Config
from schemas.codes import TXN_TOPIC
from tests.defects.scenario import Expected
from tests.lab.clients import consume_records
from tests.lab.lab import wait_until
from tests.lab.raw import RawProducer

DEBITS = "debits"
CREDITS = "credits"
OK = "ok"
LAST_USABLE_EPOCH = 32_766
_SETTINGS = {
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "min.insync.replicas": 1,
    "log.cleaner.backoff.ms": 500,
    "log.segment.delete.delay.ms": 100,
}


class Producer:
    """A Java producer in `Producers.java`.

    Attributes:
        records: What it has sent, with the offset or the error that it was told, and how it ended the transaction.
    """

    def __init__(self, driver, name, **settings):
        self.name = name
        self.records = []
        self._driver = driver
        pairs = [f"{key.replace('_', '.')}={value}" for key, value in settings.items()]
        self.call("create", *pairs)

    def start_call(self, *words):
        self._driver.write_line(" ".join(map(str, [self.name, *words])))

    def finish_call(self):
        return self._driver.read_line()

    def attempt(self, *words):
        """Returns the result of a call that may fail."""
        self.start_call(*words)
        return self.finish_call()

    def call(self, *words):
        result = self.attempt(*words)
        assert result == OK, (words, result)

    def send(self, topic):
        record = {"topic": topic, "value": f"{self.name}-{len(self.records)}"}
        self.call("send", topic, record["value"])
        self.records.append(record)
        return record

    def wait_for(self, record):
        result = self.attempt("await", record["value"])
        if result.isdigit():
            record["offset"] = int(result)
        else:
            record["error"] = result

    def write(self, *topics):
        for topic in topics:
            self.wait_for(self.send(topic))

    def begin(self, *topics):
        self.call("begin")
        self.write(*topics)

    def end(self, decision, meanwhile=lambda: None):
        """Calls `commit` or `abort`, and notes the result with the transaction's records."""
        self.start_call(decision)
        meanwhile()
        result = self.finish_call()
        for record in self.records:
            if "commit" not in record and "abort" not in record:
                record[decision] = result
        return result

    def transfer(self, count=1):
        for _ in range(count):
            self.begin(DEBITS, CREDITS)
            result = self.end("commit")
            assert result == OK, result


class Bank:
    """Brokers behind a proxy, and Java clients of the same release.

    The first broker is the controller and the coordinator, and has the credits. The last one has the debits.
    All brokers load the delays that the run has so far.
    """

    def __init__(self, run, *, version=None, nodes=1, settings=None):
        version = version or run.release
        self._run = run
        self._producers = []
        self.proxy = run.start_proxy()
        self.lab = run.start_lab(
            version,
            _SETTINGS | (settings or {}),
            nodes=nodes,
            controllers=1,
            proxy=self.proxy,
            delays=run.delays,
        )
        self._driver = run.start_driver("Producers", version, self.lab.cluster.bootstrap)
        self.lab.create_placed_topic(CREDITS, [1])
        self.lab.create_placed_topic(DEBITS, [nodes])
        self.lab.create_placed_topic("heartbeats", [1])
        self._bystander = Producer(self._driver, "bystander", transactional_id="bystander")
        self._bystander.call("init")
        if nodes > 1:
            self.lab.ask.reassign({(TXN_TOPIC, 0): [1]})
            self.lab.wait_for_reassignments()

    def create_producer(self, name, **settings):
        producer = Producer(self._driver, name, **settings)
        self._producers.append(producer)
        return producer

    def start_producer(self, name, **settings):
        """Returns an initialised producer whose transactional id is its name."""
        producer = self.create_producer(name, transactional_id=name, **settings)
        producer.call("init")
        return producer

    def age_id(self, transactional_id, next_epoch):
        """Uses up epochs with InitProducerId, as restarts do. The cleaner then keeps the recording small."""
        producer = RawProducer(self.lab.raw, transactional_id)
        producer.raise_epoch(next_epoch - 2)
        self.lab.ask.configure_topic(TXN_TOPIC, segment_ms="1000")
        time.sleep(2)
        producer.raise_epoch(next_epoch - 1)
        self.lab.ask.configure_topic(TXN_TOPIC, segment_ms="604800000")
        checkpoint = self.lab.cluster.brokers[0].disks["."] / "cleaner-offset-checkpoint"
        wait_until(lambda: TXN_TOPIC in checkpoint.read_text())

    def wait_out_grace(self, more_s=0):
        """Lets more time pass than an audit allows a marker by default, while another application works."""
        end = time.monotonic() + Config().marker_grace_ms / 1000 + 10 + more_s
        while time.monotonic() < end:
            self._write_heartbeat()
            time.sleep(2)

    def _write_heartbeat(self):
        self._bystander.begin("heartbeats")
        self._bystander.call("commit")

    def finish(self, **observed):
        """Consumes with read_committed, copies the stopped brokers, and returns the truth."""
        self._write_heartbeat()
        self.lab.wait_for_state(self._bystander.name, "CompleteCommit")
        records = [record for producer in self._producers for record in producer.records]
        ends = {}
        received = []
        for topic in sorted({record["topic"] for record in records}):
            ends[topic] = self.lab.ask.fetch_ends(topic, 0)._asdict()
            messages = consume_records(self.lab, topic, 0)
            received += [message.value().decode() for message in messages]
        for record in records:
            record["times_received"] = received.count(record["value"])
        self._driver.kill()
        self._run.copy_stopped(self.lab)
        return {**observed, "ends": ends, "records": records}


def list_withheld(truth):
    """Returns the places of the records that were committed, but that the consumer did not receive."""
    return [
        (record["topic"], 0, record["offset"])
        for record in truth["records"]
        if record.get("commit") == OK and not record["times_received"]
    ]


def has_withheld(truth):
    return bool(list_withheld(truth))


def expect_pinned(truth):
    """Every debit from the last stable offset on is blocked. A late write, which got no answer, is the first."""
    block = locate_block(truth, DEBITS)
    start = block["first_offset"]
    offsets = [
        record.get("offset", start) for record in truth["records"] if record["topic"] == DEBITS
    ]
    blocked = [(DEBITS, 0, offset) for offset in offsets if offset >= start]
    return Expected("lso_pinned/pinned", block, blocked)


def locate_block(truth, topic):
    """Returns the columns of a finding about the offset at which the consumer waited."""
    return {"topic": topic, "partition": 0, "first_offset": truth["ends"][topic]["read_committed"]}
