"""The work of a comparison follows the new records, and not the number of declarations or the history."""

import json
import random

import pytest

from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.by_id.sends.simulated_producers import Audit, Sender
from tests.applications.simulated import Broker
from tests.support.builders import Rec
from tests.support.decoded_offsets import count_decoded

pytestmark = pytest.mark.slow

OLD_COUNT = 15_000


class Service(Pipeline):
    """Reads the topic of a `Sender`."""

    def __init__(self, sender):
        super().__init__(sender.broker, f"reader-of-{sender.name}", "plain")
        self.sender = sender

    def relay(self, *ids):
        self.sender.send(*ids)
        values = (json.dumps({"id": event_id}).encode() for event_id in ids)
        self.broker.append(self.outputs[0], [Rec(b"key", value) for value in values])
        source = self.sender.partition
        self.broker.commit(self.name, {source: self.broker.get_end(source)})

    def declare(self, root):
        entry = {"group": self.name, "outputs": self.outputs[0][0], "outputs_per_input": 1}
        return entry | {"by": "value.id"}


def audit_services(spark, root, count):
    """Returns the number of Spark's jobs. Retention has cut all topics, and each producer has a pending send."""
    broker = Broker(random.Random(0))
    services = [Service(Sender(broker, f"orders{number}")) for number in range(count)]
    for step in range(4):
        for service in services:
            service.relay(f"{step}a", f"{step}b")
        broker.now_ms += 3 * MAX_DELAY_MS
    for service in services:
        service.sender.drop("pending")
        broker.log_starts |= dict.fromkeys([service.sender.partition, service.outputs[0]], 2)
    root.mkdir()
    scheduler = spark.sparkContext._jsc.sc().dagScheduler()
    first_job = scheduler.numTotalJobs()
    audit = Audit(spark, root, [*(own.sender for own in services), *services])
    assert audit.run.exit_code == 0, audit.run
    for service in services:
        assert audit.count(service.sender.name) == {"arrived": 6, "pending": 1, "unchecked": 2}
    return scheduler.numTotalJobs() - first_job


def test_60_declarations_take_no_more_jobs_than_four_and_decode_each_topic_once(spark, tmp_path):
    of_few = audit_services(spark, tmp_path / "few", 2)
    with count_decoded() as decoded:
        of_many = audit_services(spark, tmp_path / "many", 30)
    assert of_many <= of_few
    assert (len(decoded), set(decoded.values())) == (60, {6})


class Filter(Pipeline):
    """Leaves out each hundredth record, and gives it a dead letter if it has a topic for those."""

    def __init__(self, broker, name, **settings):
        super().__init__(broker, name, "plain", starts="earliest", **settings)
        self.letters = (settings["dead_letters"], 0) if "dead_letters" in settings else None
        self.count = 0

    def relay(self, count, lost=()):
        numbers = range(self.count, self.count + count)
        self.count += count
        records = {number: Rec(b"%d" % number, b"%d" % number) for number in numbers}
        self.broker.append(self.inputs[0], list(records.values()))
        kept = [own for number, own in records.items() if number % 100 and number not in lost]
        self.broker.append(self.outputs[0], kept)
        if self.letters:
            self.broker.append(self.letters, [records[own] for own in numbers if not own % 100])
        self.broker.commit(self.name, {self.inputs[0]: self.count})


@pytest.fixture(scope="module")
def second_night(spark, tmp_path_factory):
    broker, root = Broker(random.Random(0)), tmp_path_factory.mktemp("filters")
    filters = {}
    for fault in ("healthy", "lost", "repeated"):
        name = f"{fault}_where"
        filters[name] = Filter(broker, name, where="int(string(value)) % 100 != 0")
        name = f"{fault}_letters"
        filters[name] = Filter(broker, name, dead_letters=f"{name}-dead")
    for own in filters.values():
        own.relay(OLD_COUNT)
    broker.now_ms += 3 * MAX_DELAY_MS
    Night(spark, root, list(filters.values()))
    for name, own in filters.items():
        own.relay(OLD_COUNT // 100, lost=[OLD_COUNT + 7] * name.startswith("lost"))
        if name.startswith("repeated"):
            broker.append(own.outputs[0], [Rec(b"7", b"7")])
    broker.now_ms += 3 * MAX_DELAY_MS
    with count_decoded() as decoded:
        return Night(spark, root, list(filters.values())), decoded


@pytest.mark.parametrize("name", ["healthy_where", "healthy_letters"])
def test_a_healthy_night_of_a_filter_decodes_a_tenth_at_most(second_night, name):
    night, decoded = second_night
    assert not night.findings[name]
    assert not night.list_obstacles(name)
    assert night.count(name, "arrived") == 14_998
    own_count = sum(count for topic, count in decoded.items() if topic.startswith(name))
    assert 0 < own_count <= 2 * OLD_COUNT / 10


@pytest.mark.parametrize("setting", ["where", "letters"])
@pytest.mark.parametrize("fault", ["lost", "repeated"])
def test_a_night_of_a_filter_finds_its_fault(second_night, fault, setting):
    (finding,) = second_night[0].all_findings[f"{fault}_{setting}"]
    assert (finding["class"], finding["record_count"]) == (fault, 1)
    assert finding["certainty"] == "proven"
