"""A declaration is known by its application and its output. Other changes end a finding only on evidence."""

import random
import shutil

import pytest

from pipeline.gold.registry.doubt_rules import apply_doubt_rules
from pipeline.model.finding import Finding
from schemas import gold
from tests.applications.by_id.pipelines.simulated_pipelines import Pipeline
from tests.applications.by_id.pipelines.simulated_tables import TableJob, audit_tables
from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender
from tests.applications.simulated import Broker
from tests.support.builders import Rec

pytestmark = pytest.mark.slow


class MovableJob(TableJob):
    home = "first"

    def move(self):
        self.home = "second"
        self.path = shutil.move(self.path, self.path.with_name(f"{self.name}-moved"))
        self.dated = set(self.path.glob("_delta_log/*.json"))
        return self

    def declare(self, spark, root):
        return super().declare(spark, root / self.home)


def without(*offsets):
    return lambda records: [record for record in records if record[2] not in offsets]


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("changed-declarations")
    broker = Broker(random.Random(3))
    filtered, unseen, repeated = (
        Pipeline(broker, name, "plain").run() for name in ("filtered", "unseen", "repeated")
    )
    for pipeline in (filtered, unseen):
        pipeline.run(without(5))
    repeated.run(lambda records: records * 2).settings["outputs_per_input"] = {"min": 1, "max": 1}
    moved, replaced = (MovableJob(broker, root, name, by="value.id") for name in ("moved", "new"))
    moved.run().run(lambda row: row.offset != 4)
    replaced.run()
    owners = [filtered, unseen, repeated, moved, replaced]
    for number, job in enumerate((moved, replaced), 1):
        job.checkpoint_count = number
    first = audit_tables(spark, root, owners)
    for pipeline in (filtered, unseen):
        pipeline.settings["where"] = "offset != 5"
    broker.log_starts |= dict.fromkeys(unseen.inputs, 8)
    unseen.run()
    repeated.settings["outputs_per_input"] = {"min": 1, "max": 2}
    moved.expire().move().run()
    replaced.expire().drop().run(count=1).run(count=1)
    second = audit_tables(spark, root, owners)
    return first, second, audit_tables(spark, root, [moved, replaced.run(), unseen])


def list_states(night, name):
    return [(row["class"], row["end_reason"] or row["status"]) for row in night.all_findings[name]]


@pytest.mark.parametrize(("name", "label"), [("filtered", "lost"), ("repeated", "repeated")])
def test_new_settings_end_a_finding_whose_records_they_explain(nights, name, label):
    assert list_states(nights[0], name) == [(label, "new")]
    assert list_states(nights[1], name) == [(label, "declaration_changed")]


def test_a_condition_does_not_end_the_loss_of_records_that_are_gone(nights):
    assert [list_states(night, "unseen") for night in nights[1:]] == [[("lost", "open")]] * 2


def test_a_table_and_a_checkpoint_keep_their_finding_when_they_move(nights):
    assert [list_states(night, "moved") for night in nights[1:]] == [[("lost", "open")]] * 2
    assert len({night.findings["moved"]["lost"]["finding_id"] for night in nights}) == 1
    assert [night.count("moved", "lost") for night in nights] == [2, 2, 2]
    assert [night.count("moved", "arrived") for night in nights] == [10, 16, 16]


def test_a_replaced_table_has_one_finding_that_prevents_a_pass_until_it_is_accepted(nights):
    assert [night.count("new", "arrived") for night in nights] == [6, 4, 10]
    assert [list_states(night, "new") for night in nights] == [
        [],
        [("removed", "new")],
        [("removed", "open")],
    ]
    row = nights[2].findings["new"]["removed"]
    assert (row["record_count"], row["certainty"]) == (6, "consistent_with")
    for status, doubt_count in (("open", 1), ("suppressed", 0)):
        assert (
            len(apply_doubt_rules([Finding.from_row(row | {"status": status})], [])) == doubt_count
        )


class DailySender(Sender):
    def declare(self, root):
        folder = root / str(self.broker.now_ms)
        folder.mkdir(exist_ok=True)
        return super().declare(folder)


class TwoIdSender(Sender):
    """The key is the id too, except in the record of `x`."""

    def write(self, *ids):
        records = [
            Rec(own.replace("x", "a").encode(), b'{"id": "%s"}' % own.encode()) for own in ids
        ]
        return self.broker.append(self.partition, records)


def test_only_the_records_end_a_finding_of_a_producer(spark, tmp_path):
    broker = Broker(random.Random(4))
    daily = DailySender(broker, "daily", OUTBOX).send("a").drop("x").send("b")
    daily.write("b")
    corrected = TwoIdSender(broker, "corrected", OUTBOX, by={"input": "id", "output": "key"})
    corrected.send("a", "x", "b").wait()
    first = Audit(spark, tmp_path, [daily, corrected])
    assert first.list_faults("daily") == [("lost", 1), ("repeated", 1)]
    assert first.list_faults("corrected") == [("lost", 1), ("repeated", 1)]

    daily.delete_rows("a", "x", "b").send("c").wait()
    del corrected.settings["by"]
    second = Audit(spark, tmp_path, [daily, corrected])
    assert second.list_faults("daily") == first.list_faults("daily")
    assert {row["status"] for row in second.findings["daily"]} == {"open"}
    assert {row["status"] in gold.ENDED for row in second.findings["corrected"]} == {True}
