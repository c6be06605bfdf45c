"""What a single audit says about producers. All cases share one simulated broker and one audit."""

import random

import pyarrow as pa
import pytest
from deltalake import write_deltalake

from pipeline.model.verdict import Verdict
from pipeline.report.record_counts import format_records
from pipeline.run.verdict.main_judgement import read_findings
from pipeline.storage.tables.run_tables import RunTables
from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender, encode
from tests.applications.simulated import Broker
from tests.support.builders import ABORT, Rec

pytestmark = pytest.mark.slow


class FrameSender(Sender):
    """Its outbox is a DataFrame with a further column."""

    spark = None

    def declare(self, root):
        rows = [(row["id"], row["time"], row["payload"]) for row in self.rows]
        frame = self.spark.createDataFrame(rows, "id string, ms bigint, payload string")
        table = frame.selectExpr("id", "timestamp_millis(ms) AS created_at", "payload")
        return super().declare(root) | {"sent": {"table": table, "time": "created_at"}}


class DeltaSender(Sender):
    """Its outbox is a Delta table, which is read by its path or by a query."""

    query = None

    def declare(self, root):
        path = root / self.name
        rows = [{"id": row["id"], "ms": row["time"]} for row in self.rows]
        write_deltalake(path, pa.Table.from_pylist(rows))
        source = {"query": self.query.format(path)} if self.query else {"table": str(path)}
        return super().declare(root) | {"sent": source | {"time": "ms"}}


class HalfWritten(Sender):
    """The last line of its file has no end."""

    def declare(self, root):
        entry = super().declare(root)
        file = root / f"{self.name}.csv"
        file.write_text(file.read_text().rstrip())
        return entry


class WithTopics(Sender):
    """Its file names the topic of each send, and that of `x` in upper case."""

    def declare(self, root):
        entry = super().declare(root)
        (root / f"{self.name}.csv").write_text(f"id,topic\na,{self.name}\nx,{self.name.upper()}\n")
        return entry | {"sent": {"file": entry["sent"]["file"], "topic": "topic"}}


def spell_differently(sender):
    sender.send("6", "7", "8")
    sender.rows[1]["id"] = "007"
    return sender


def live_correctly(broker):
    sender = Sender(broker, "correct").send("gone1", "gone2").wait().expire().send("a").wait()
    sender.transact("b", marker=ABORT, outcome="failed").transact("b")
    sender.transact("c", marker=ABORT, outcome="failed")
    sender.drop("d", outcome="unknown").send("e", outcome="unknown")
    sender.write("of another producer")
    sender.note("deleted", broker.append(sender.partition, [Rec(b"key", None)])[0])
    return sender


def live_with_faults(broker):
    sender = Sender(broker, "faulty").send("a").lose_tail("cut1", "cut2").send("b", "c")
    sender.note("retry", sender.rows[-1]["offset"])
    sender.transact("aborted", marker=ABORT).drop("dropped")
    sender.write("a", "a")
    return sender.send("refused", outcome="failed")


def live_with_gap(broker):
    sender = Sender(broker, "gap", OUTBOX)
    for sequence, event_id in enumerate("axb"):
        sender.note(event_id)
        if event_id != "x":
            header = {"producer_id": 77, "producer_epoch": 0, "base_sequence": sequence}
            broker.append(sender.partition, [encode(event_id)], **header)
    return sender


@pytest.fixture(scope="module")
def audit(spark, tmp_path_factory):
    broker, root = Broker(random.Random(1)), tmp_path_factory.mktemp("sends")
    outbox = FrameSender(broker, "outbox").send("a").drop("skipped").send("b")
    outbox.spark = spark
    queried = DeltaSender(broker, "queried").send("a").drop("x", "not meant").send("b")
    queried.query = "SELECT * FROM delta.`{}` WHERE id != 'not meant'"
    local = Sender(broker, "local", OUTBOX).send("a").drop("x").send("b")
    local.zone = None
    recreated = Sender(broker, "recreated").send("old").wait().send("recent")
    broker.recreate("recreated")
    recreated.send("a", "b")
    undecoded = Sender(broker, "undecoded", OUTBOX).send("a").drop("x").send("b")
    broker.append(undecoded.partition, [Rec(b"key", b"no JSON")])
    # Its records carry the times of their events, so the first kept one looks older than a removed send.
    dated = Sender(broker, "dated", OUTBOX)
    event_ms = broker.now_ms
    dated.wait().send("gone").expire().drop("a")
    now_ms, broker.now_ms = broker.now_ms, event_ms
    dated.write("a")
    broker.now_ms = now_ms
    told = Sender(broker, "told", ()).send("a").drop("x").send("b")
    told.settings = {"sent": {"file": str(root / "told.csv"), "before": broker.now_ms}}
    senders = [
        live_correctly(broker),
        live_with_faults(broker),
        outbox,
        queried,
        local,
        recreated,
        undecoded,
        dated,
        DeltaSender(broker, "stopped").send("a").drop("x", "y"),
        Sender(broker, "behind", OUTBOX).send("a").drop("on its way").send("b").drop("x"),
        Sender(broker, "first", OUTBOX, starts="earliest").drop("x").send("a"),
        live_with_gap(broker),
        Sender(broker, "late").send("a").lose_tail("beyond the end"),
        spell_differently(Sender(broker, "spelled")),
        spell_differently(Sender(broker, "spelled_outbox", OUTBOX)),
        HalfWritten(broker, "half").send("a").drop("whole", "ha"),
        HalfWritten(broker, "cut_to_other_id").send("12").drop("12"),
        WithTopics(broker, "cased").send("a"),
        Sender(broker, "blank").send("a").drop("").send("b"),
        told,
        Sender(broker, "undated", ()).send("a").drop("x").send("b"),
        Sender(broker, "wrong", by={"input": "id", "output": "key"}).send("a", "b"),
        Sender(broker, "empty").send("a").delete_rows("a"),
        Sender(broker, "shared").send("a", "a", "b", "b"),
        Sender(broker, "open").send("a"),
    ]
    header = {"producer_id": 99, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
    senders[-1].note("x", broker.append(("open", 0), [encode("x")], **header)[0])
    copied_ms = senders[0].wait().broker.now_ms
    senders[0].lose_tail("after the copy")
    outbox.drop("new")
    return Audit(spark, root, senders, copied_ms)


@pytest.mark.parametrize(
    ("name", "faults", "obstacle", "counts"),
    [
        (
            "correct",
            [],
            None,
            {"arrived": 2, "pending": 1, "dropped": 2, "unchecked": 3, "unacknowledged": 1},
        ),
        (
            "faulty",
            [("aborted", 1), ("lost", 1), ("lost", 1), ("lost", 1), ("lost", 2), ("repeated", 2)],
            None,
            {"arrived": 3, "missing": 5, "unacknowledged": 1},
        ),
        ("outbox", [("lost", 1)], None, {"arrived": 2, "missing": 1, "pending": 1}),
        ("queried", [("lost", 1)], None, {"arrived": 2, "missing": 1}),
        ("stopped", [("stalled", 2)], None, {"arrived": 1, "pending": 2}),
        ("behind", [("stalled", 2)], None, {"arrived": 2, "pending": 2}),
        ("first", [("lost", 1)], None, {"arrived": 1, "missing": 1}),
        ("late", [], "not_copied", {"arrived": 1, "unchecked": 1}),
        ("spelled", [("lost?", 1)], "ambiguous", {"arrived": 2, "missing": 1}),
        ("spelled_outbox", [("lost?", 1)], "ambiguous", {"arrived": 2, "missing": 1}),
        ("cut_to_other_id", [], "not_decoded", {"arrived": 1}),
        ("half", [("lost", 1)], "not_decoded", {"arrived": 1, "missing": 1, "unchecked": 1}),
        ("cased", [], "no_match", {"arrived": 1}),
        ("blank", [], "not_decoded", {"arrived": 2, "unchecked": 1}),
        ("told", [("lost", 1)], None, {"arrived": 2, "missing": 1}),
        ("local", [("lost?", 1)], "not_due", {"arrived": 2, "missing": 1}),
        ("undated", [("lost?", 1)], "not_due", {"arrived": 2, "missing": 1}),
        ("recreated", [("lost?", 2)], None, {"arrived": 2, "missing": 2}),
        ("undecoded", [], "not_decoded", {"arrived": 2, "unchecked": 1}),
        ("dated", [], None, {"arrived": 1, "unchecked": 1}),
        ("wrong", [], "no_match", {"unchecked": 2}),
        ("empty", [], "no_match", {}),
        ("shared", [], "ambiguous", {"arrived": 2}),
        ("open", [], None, {"arrived": 1, "pending": 1}),
    ],
)
def test_each_send_is_judged(audit, name, faults, obstacle, counts):
    assert (audit.list_faults(name), audit.rows[name]["obstacle"], audit.count(name)) == (
        faults,
        obstacle,
        counts,
    )


def test_a_loss_gets_the_cause_that_the_logs_show(audit):
    assert audit.list_causes("faulty") == [
        "aborted",
        "log_cut",
        "log_cut",
        "not_in_log",
        "taken_for_retry",
    ]
    assert [row["record_count"] for row in audit.rows["faulty"]["aborted_outputs"]] == [1]


def test_a_loss_without_a_cause_names_a_gap_in_the_sequences(audit):
    (finding,) = audit.findings["gap"]
    assert "77" in finding["explanation"]
    assert "offset 1" in finding["explanation"]
    assert "sequence" not in audit.findings["outbox"][0]["explanation"]


def test_a_send_without_an_id_is_named_by_its_line(audit):
    assert "line 3" in audit.rows["blank"]["obstacle_text"]


def test_the_run_fails_and_its_tables_pass_their_checks(audit):
    assert audit.run.verdict == Verdict.FAILED


@pytest.mark.parametrize(
    ("name", "ids"),
    [
        ("faulty", ["aborted", "cut1", "cut2", "dropped", "retry"]),
        ("stopped", ["x", "y"]),
        ("queried", ["x"]),
    ],
)
def test_the_missing_ids_are_read_again(audit, name, ids):
    assert audit.list_missing_ids(name) == ids


@pytest.mark.parametrize(("name", "lost"), [("outbox", "skipped"), ("first", "x")])
def test_a_loss_gives_the_whole_rows_of_a_table_or_a_file(audit, name, lost):
    (finding,) = audit.findings[name]
    (row,) = audit.run.affected_records(finding["finding_id"]).collect()
    assert (row.id, row.payload) == (lost, f"payload of {lost}")


def test_lost_sends_with_and_without_offsets_add_up(audit):
    findings = read_findings(RunTables(audit.run.output, audit.run.run_id))
    losses = [row for row in findings if row.group_id == "faulty" and row.label == "lost"]
    assert format_records(losses) == "5 lost"


def test_a_producer_is_shown_like_a_pipeline(audit):
    answer = str(audit.run.show("faulty"))
    assert "faulty.csv" in answer
    assert "9 rows" in answer
    assert "producer faulty on faulty" in answer
    row = audit.run.deliveries.set_index("group_id").loc["faulty"]
    assert (row.arrived, row.lost, row.repeated) == (3, 5, 1)
    metrics = audit.run.table("gold.metric", application="faulty", name="pipeline_lost")
    assert list(metrics["value"]) == [5]
