"""Jobs that filter, remove duplicates, upsert or write several tables. They share their audits."""

import random

import pytest

from pipeline import audit
from pipeline.model.errors import ConfigError
from pipeline.report.run_text import list_partly_checked
from pipeline.settings.config import load
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import DeliveryObstacle
from schemas.gold import CURRENT
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night
from tests.applications.simulated import Broker, Producer
from tests.support.builders import ABORT, Rec
from tests.support.spark_checkpoints import write_checkpoint

pytestmark = pytest.mark.slow

OFFSETS = {"partition": "partition", "offset": "offset"}
LARGE = "int(get_json_object(string(value), '$.amount')) > 2"


def encode(word):
    """`a5` has the key a and the amount 5, and `a-` is its tombstone."""
    key, amount = word[0].encode(), word[1:].encode()
    value = None if amount == b"-" else b'{"id": "%s", "amount": "%s"}' % (key, amount)
    return Rec(key, value, headers=(("amount", amount),))


class Job:
    """Has read some records. In `rows`, `a5` is a row with the key a and the offset 5, and `|` begins another table."""

    def __init__(self, broker, name, records, rows="", *, writes=None, **settings):
        self.broker, self.name, self.rows, self.settings = broker, name, rows, settings
        self.log, self.batches, self.sources = (name, 0), [], {}
        broker.logs.setdefault((name, 1), [])
        self.read(records)
        if writes:
            broker.append((f"{name}-out", 0), list(map(encode, writes.split())))
            settings["outputs"] = f"{name}-out"

    def read(self, records="", *, partition=0, beyond_copy=0):
        for record in map(encode, records.split()):
            self.broker.append((self.name, partition), [record], record.key)
        ends = {number: self.broker.get_end((self.name, number)) for number in range(2)}
        ends[0] += beyond_copy
        self.batches.append((self.broker.now_ms + 5_000 * beyond_copy, {self.name: ends}))

    def declare(self, spark, root):
        columns = {} if "by" in self.settings else OFFSETS
        columns = columns | ({"key": "id"} if "upserts" in self.settings else {})
        outputs = []
        for number, words in enumerate(self.rows.split("|")):
            view = f"design_{self.name}_{number}"
            rows = [(word[0], 0, int(word[1:])) for word in words.split()]
            make_local_frame(
                spark, rows, "id string, partition int, offset long"
            ).createOrReplaceTempView(view)
            outputs.append(
                columns | ({"query": f"SELECT * FROM {view};"} if number else {"table": view})
            )
        checkpoint = write_checkpoint(root / self.name, {self.name: {0: 0, 1: 0}}, self.batches)
        return {"checkpoint": checkpoint, "outputs": outputs} | self.settings


def list_faults(night, name):
    """Returns the offsets of the current findings by class. A question mark follows a class that is not proven."""
    return {
        row["class"] + "?" * (row["certainty"] != "proven"): [at for *_, at in row["records"]]
        for row in night.all_findings[name]
        if row["status"] in CURRENT
    }


@pytest.fixture(scope="module")
def night(spark, tmp_path_factory):
    broker = Broker(random.Random(0))
    # a, b, d, e and i are right, and h has two partitions. So the tombstone of f may have been in the other one.
    upserts = Job(
        broker, "upserts", "a1 a2 b1 c1 c2 d1 d- e1 f1 g1 g- h1 i1 i- j1 j2 k1", "a1 b19 c3 g9 i21 j14 j15 k17",
        upserts=True,
    )  # fmt: skip
    broker.compact(upserts.log)
    Producer(broker, "loader").transact({upserts.log: [encode("k2")]}, outcome=ABORT)
    upserts.read("h-", partition=1)
    jobs = [
        upserts,
        Job(broker, "filter", "a3 b1 c4 d- e5 f1 g9", "a0 e4 | e4 g6", where=LARGE),
        Job(broker, "unique", "a1 a1 b1 b1 c1 c1 d1", "a0 c4 c5 d6", by="value.id", deduplicates=True),
        Job(
            broker, "relay", "a1 a3 a3 b1 c3 d3 d3 e1", writes="a3 d3 d3 e1", by="key", deduplicates=True,
            where="string(headers[0].value) = '3' AND year(timestamp) > 2000 AND timestampType = 0",
        ),
    ]  # fmt: skip
    broker.now_ms += MAX_DELAY_MS
    broker.now_ms += 2_000
    jobs[-1].read("f3")
    broker.append(("relay-out", 0), [encode("f3")])
    upserts.read("b2 e- i2")
    return Night(spark, tmp_path_factory.mktemp("designs"), jobs)


@pytest.mark.parametrize(
    ("name", "faults", "arrived"),
    [
        ("upserts", {"lost": [4, 10], "lost?": [8], "repeated": [15], "aborted": [17]}, 6),
        ("filter", {"lost": [2], "repeated": [4]}, 3),
        ("unique", {"lost": [2], "repeated": [4]}, 3),
        ("relay", {"lost": [4], "repeated": [2], "unexpected": [3]}, 2),
    ],
)
def test_exactly_the_faulty_records_are_reported(night, name, faults, arrived):
    assert not night.list_obstacles(name), night.rows[name]
    assert list_faults(night, name) == faults
    assert night.count(name, "arrived") == arrived


@pytest.mark.full
def test_a_declaration_that_does_not_fit_is_a_doubt(spark, tmp_path):
    broker = Broker(random.Random(0))
    orphan = Job(broker, "orphan", "a1 b1 b- c1", "a0 b1 c3", upserts=True)
    del broker.logs[orphan.log][1:3]
    broker.compact(orphan.log)
    unmatched = [
        orphan,
        Job(broker, "all_null", "a3 b3", where=LARGE.replace("amount", "amuont")),
        Job(broker, "other_filter", "a1 b3 c1", "a0 c2", where=LARGE),
        Job(broker, "other_key", "a1 b1", "x0 y1", upserts=True),
    ]
    undecoded = [
        Job(broker, "bad_cast", "a3 bconfidential", "a0", where=LARGE),
    ]
    correct = [
        Job(broker, "keeps_rows", "a1 a- b1", "a0 b2", upserts=True, tombstones="ignore"),
        Job(broker, "filtered_upserts", "a3 a1 b3 b- c1", "a0", upserts=True, where=LARGE),
        Job(broker, "nothing_matches", "a1 b1", where=LARGE),
    ]
    broker.now_ms += MAX_DELAY_MS
    night = Night(spark, tmp_path, unmatched + undecoded + correct)
    assert not night.findings
    assert {name: night.list_obstacles(name) for name in night.rows} == {
        **{job.name: {DeliveryObstacle.NO_MATCH} for job in unmatched},
        **{job.name: {DeliveryObstacle.NOT_DECODED} for job in undecoded},
        **{job.name: set() for job in correct},
    }
    assert "confidential" not in f"{night.rows} {night.result.summary}"
    partial = " ".join(list_partly_checked(night.result.summary, with_noun=True))
    assert [job.name for job in correct if job.name in partial] == ["nothing_matches"]


@pytest.mark.parametrize(
    "where", ["key = 'secret' AND (", "secret > 2", "offset + 1", "max(offset) > 1"]
)
def test_a_wrong_condition_is_refused_with_its_line_before_the_audit(spark, tmp_path, where):
    file = tmp_path / "audit.yaml"
    file.write_text(f"applications:\n- group: a\n  outputs: b\n  by: key\n  where: {where}\n")
    with pytest.raises(ConfigError, match=r"audit\.yaml\D+5\D+applications\.0\.where") as error:
        audit.run(spark, load(str(file), {"output": str(tmp_path / "output")}))
    assert "secret" not in str(error.value)
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.full
def test_a_loss_is_not_proven_while_a_record_outside_the_copy_can_explain_it(spark, tmp_path):
    broker = Broker(random.Random(0))
    running = Job(broker, "running", "a1 b1 c1 d1", "a0 d3", upserts=True)
    expired = Job(broker, "expired", "a1 b1", writes="a1 b1", by="key", deduplicates=True)
    broker.now_ms += 2 * MAX_DELAY_MS
    expired.read("c1")
    expired.read("d1 a1")
    broker.append(("expired-out", 0), [encode("c1"), encode("d1")])
    broker.log_starts |= {expired.log: 1, ("expired-out", 0): 1}
    broker.now_ms += MAX_DELAY_MS
    running.read(beyond_copy=1)
    first = Night(spark, tmp_path, [running, expired], now_ms=broker.now_ms)
    assert list_faults(first, "running") == {"lost?": [1, 2]}
    assert list_faults(first, "expired") == {"lost?": [4]}

    broker.now_ms += 10 * MAX_DELAY_MS
    running.read("b-", beyond_copy=1)
    second = Night(spark, tmp_path, [running])
    assert list_faults(second, "running") == {"lost": [2]}
