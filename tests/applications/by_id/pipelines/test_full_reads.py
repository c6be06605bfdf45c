"""Two nights, and then `--read-all` after old records have left Kafka. The pipelines share these audits."""

import random
import re

import pytest

import kafka_transaction_audit as kta
from pipeline.report.applications.read import read_applications
from pipeline.report.applications.view import State
from pipeline.report.uncompared import name_uncompared
from pipeline.storage.tables.run_tables import RunTables
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker
from tests.support.builders import ABORT, Rec

pytestmark = pytest.mark.slow
COLUMNS = {name: name for name in ("topic", "partition", "offset")}
CONFIRMED = {
    "quiet": 12,
    "busy": 18,
    "both_cut": 18,
    "filtered": 10,
    "by_offset": 12,
    "by_id": 12,
    "padded": 12,
}
"""The records that each correct pipeline has delivered. A night has compared each of them in time."""


class PaddedTable(Pipeline):
    """The first rows of its table have blanks around the name of their topic."""

    def declare(self, spark, root):
        entry = super().declare(spark, root)
        name = "CASE offset WHEN 0 THEN concat(topic, ' ') WHEN 1 THEN concat('\\t', topic) ELSE topic END"
        query = f"SELECT {name} AS topic, partition, offset FROM {self.name}"
        return entry | {"outputs": {"query": query, **COLUMNS}}


def delete_records(broker, partitions):
    broker.log_starts |= {key: broker.get_end(key) for key in partitions}
    broker.now_ms += 2 * MAX_DELAY_MS


def move_forward(pipeline):
    """One partition has a harmless abort. Then a tool moves the stopped group past three records of the other."""
    broker, (first, second) = pipeline.broker, pipeline.inputs
    pipeline.producer.transact({}, pipeline.name, {first: 1}, outcome=ABORT)
    broker.assign(pipeline.name, {})
    pipeline.loader.transact({second: [Rec(b"skipped-%d" % number) for number in range(3)]})
    pipeline.positions[second] = broker.get_end(second)
    broker.commit(pipeline.name, {second: pipeline.positions[second]})
    broker.assign(pipeline.name, {"member": pipeline.inputs})


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("full-reads")


@pytest.fixture(scope="module")
def nights(spark, root):
    broker, pipelines = Broker(random.Random(0)), {}

    def add(name, kind="transactional", design=Pipeline, **settings):
        pipelines[name] = design(broker, name, kind, **settings).run(keep(name))
        return pipelines[name]

    def keep(name):
        return lambda records: [own for own in records if name != "filtered" or own[2] != 1]

    def audit(**settings):
        broker.now_ms += 2 * MAX_DELAY_MS
        broker.append(("clock", 0), 1)
        night = Night(spark, root, list(pipelines.values()), **settings)
        broker.now_ms += 2 * MAX_DELAY_MS
        return night

    for name in ("quiet", "busy", "both_cut", "gap", "moved"):
        add(name)
    add("filtered", where="offset != 1")
    add("by_offset", "offsets")
    add("by_id", "ids")
    add("padded", "offsets", PaddedTable)
    add("repeats", "offsets")
    broker.append(add("doubted").outputs[0], [Rec()])  # Nothing tells the id of this record.
    first = audit()

    # No night sees the output of these six records.
    delete_records(broker, pipelines["gap"].run().outputs)
    move_forward(pipelines["moved"])
    for name, pipeline in pipelines.items():
        pipeline.run(keep(name))
    pipelines["repeats"].rows += pipelines["repeats"].rows[-2:]
    second = audit()

    for name in ("quiet", "busy", "both_cut", "filtered", "gap", "doubted"):
        delete_records(broker, pipelines[name].outputs)
    for name in ("both_cut", "by_offset", "by_id"):
        broker.log_starts |= dict.fromkeys(pipelines[name].inputs, 4)
    for name in ("busy", "both_cut", "gap"):
        pipelines[name].run()
    return first, second, audit(read_all=True)


@pytest.fixture(scope="module")
def views(nights, root):
    result = nights[-1].result
    tables = RunTables(str(root / "output"), f"night-{nights[-1].copied_ms}")
    applications = read_applications(tables, result.summary, result.findings)
    return {view.group_id: view for view in applications.views}


@pytest.mark.parametrize(("name", "count"), CONFIRMED.items())
def test_what_a_night_has_confirmed_stays_confirmed(nights, views, name, count):
    (delivery,) = views[name].deliveries
    assert (delivery.latest.counts["arrived"], delivery.latest.counts["unchecked"]) == (count, 0)
    assert not any(delivery.latest.not_compared.values())
    assert (views[name].state, views[name].unchecked) == (State.NO_FINDING, [])
    assert name not in name_uncompared(nights[-1].result.summary)


def test_what_no_run_has_compared_stays_unchecked(nights, views):
    counts = [
        nights[-1].count("gap", f"input_{what}") for what in ("earlier", "unchecked", "arrived")
    ]
    assert counts == [12, 6, 6]
    (delivery,) = views["gap"].deliveries
    assert (delivery.latest.counts["arrived"], delivery.latest.counts["unchecked"]) == (18, 6)
    assert views["gap"].state is State.UNCHECKED


def test_a_night_with_a_doubt_confirms_nothing(nights, views):
    assert all(nights[number].list_obstacles("doubted") for number in (0, 1))
    assert nights[-1].count("doubted", "input_earlier") == 0
    assert views["doubted"].deliveries[0].latest.counts["unchecked"] == 12
    assert views["doubted"].state is State.UNCHECKED


def test_the_screen_has_the_numbers_of_the_metrics(nights, views, root):
    (file,) = (root / "output" / "runs" / f"night-{nights[-1].copied_ms}").glob("*.prom")
    samples = r'delivery_records\{.*group_id="(\w+)".*outcome="unchecked".*\} (\d+)'
    counts = {name: int(count) for name, count in re.findall(samples, file.read_text())}
    assert counts.keys() == views.keys()
    for name, view in views.items():
        shown = re.findall(r"(\d+) unchecked", view.describe_delivery())
        assert sum(map(int, shown)) == counts[name] == nights[-1].count(name, "input_unchecked")


def test_the_picture_has_all_rows_of_a_table(views):
    counts = {
        name: views[name].outputs[0].record_count for name in ("repeats", "by_offset", "by_id")
    }
    assert counts == {"repeats": 14, "by_offset": 12, "by_id": 12}


def test_the_picture_of_a_loss_opens_at_the_commit_that_skipped_it(spark, nights, root):
    finding_id = nights[-1].findings["moved"]["lost"]["finding_id"]
    figure = kta.open_run(root / "output", spark=spark).draw(finding_id)
    (ring,) = [
        own for own in figure.layout.annotations if own.arrowcolor and own.name == finding_id
    ]
    assert (ring.yref, ring.y) == ("y", 8)
    first, last = figure.layout.xaxis.range
    assert first < ring.x < last
