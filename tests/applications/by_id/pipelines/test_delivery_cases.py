"""Pipelines with one peculiarity each. They share their audits."""

import os
import random

import pytest

from pipeline.applications.by_id import delivery
from pipeline.applications.by_id.causes.delivery_causes import EventAtRange
from pipeline.applications.by_id.match.due import due_offsets
from pipeline.applications.by_id.report import delivery_rows, pipeline_findings
from pipeline.gold.proofs.renewal import add_extent
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding
from schemas.delivery import DeliveryObstacle
from schemas.gold import Effect
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker
from tests.support.builders import ABORT, Rec
from tests.support.spark_checkpoints import write_checkpoint

COLUMNS = {name: name for name in ("topic", "partition", "offset")}
WRONG = {"misspelt": DeliveryObstacle.NOT_COPIED} | dict.fromkeys(
    [
        "wrong_id",
        "other_topic",
        "cut",
        "filter",
        "keyless",
        "far_job",
        "far_group",
        "recreated",
        "shorter",
    ],
    DeliveryObstacle.NO_MATCH,
)
LOST_TAILS = ("tail_by_marker", "tail_by_topic")


def lose_second(records):
    return records[:1] + records[2:]


def shift(records):
    return [(topic, partition, offset + 987_654) for topic, partition, offset in records]


def lag_before_retention(relay):
    """It copies timestamps, and reads the older partition last. So the deleted output is newer than the next one."""
    broker, fed_ms = relay.broker, relay.broker.now_ms
    relay.feed()
    broker.now_ms += 3 * MAX_DELAY_MS
    for partition in reversed(relay.inputs):
        for offset in range(3):
            now_ms, broker.now_ms = broker.now_ms, fed_ms
            record = Rec(str((*partition, offset)).encode())
            broker.append(relay.outputs[offset != 1], [record], is_later=False)
            broker.now_ms, relay.positions[partition] = now_ms, offset + 1
            broker.commit(relay.name, relay.positions)
    broker.log_starts[relay.outputs[1]] = 2


class CopiedJob(Pipeline):
    """A Spark job that writes a topic. Its checkpoint is copied after the logs, without the times of its files."""

    def work(self, change=list):
        super().work(change)
        offsets = {number: offset for (_, number), offset in self.positions.items()}
        self.batches.append((self.broker.now_ms, {f"{self.name}-in": offsets}))

    def declare(self, _spark, root):
        start = {f"{self.name}-in": {0: 0, 1: 0}}
        folder = write_checkpoint(root / self.name, start, self.batches)
        for file in folder.rglob("*"):
            os.utime(file, ns=((self.broker.now_ms + 10_000) * 1_000_000,) * 2)
        entry = {"outputs": f"{self.name}-out", "outputs_per_input": 1, "by": "key"}
        return entry | {"checkpoint": folder}


def commit_start(pipeline):
    pipeline.broker.commit(pipeline.name, pipeline.positions)
    return pipeline


def reset_to_latest(pipeline):
    """A tool moves the group before it has its first member."""
    pipeline.feed()
    pipeline.work(lambda _: [])
    pipeline.broker.assign(pipeline.name, {"member": pipeline.inputs})
    return pipeline


def deliver_aborted(job):
    job.feed(outcome=ABORT)
    job.work(reads_aborted=True)
    return job


def test_a_loss_is_proven_while_newer_records_are_pending(spark, tmp_path, monkeypatch):
    monkeypatch.setattr(delivery_rows, "MAX_RANGES", 1)
    monkeypatch.setattr(pipeline_findings, "MAX_RANGES", 1)
    job = Pipeline(Broker(random.Random(0)), "private_job", "spark")
    job.run(lambda records: records[:6:2] + records[6:], count=6)
    job.broker.now_ms += MAX_DELAY_MS
    night = Night(spark, tmp_path, [job.run(lambda _: [])], redact=True)
    (name,) = night.rows
    assert "private" not in name + night.rows[name][0]["output"]
    assert night.result.exit_code == 1
    # The offsets 3 and 5 are beyond the limit, so they share a range.
    assert [record[1:] for record in night.findings[name]["lost"]["records"]] == [
        (0, at) for at in (1, 3, 4, 5)
    ]
    assert [night.count(name, what) for what in ("arrived", "lost", "pending")] == [9, 3, 6]


@pytest.mark.slow
def test_a_finding_has_the_times_of_its_records_even_after_they_have_left(spark, tmp_path):
    broker = Broker(random.Random(0))
    job = Pipeline(broker, "dated", "offsets").run()
    broker.now_ms += MAX_DELAY_MS
    times = []
    for partition in job.inputs:
        broker.readable[partition] += broker.append(partition, [Rec(b"lost")])
        times.append(broker.now_ms)
    broker.now_ms += MAX_DELAY_MS
    job.work(lambda _: [])
    job.run()
    broker.now_ms += 2 * MAX_DELAY_MS
    # The records are older than the selection, but their loss need not be.
    nights = [Night(spark, tmp_path, [job], selection={"since_ms": times[-1] + 1})]
    broker.log_starts |= {key: broker.get_end(key) for key in job.inputs}
    nights.append(Night(spark, tmp_path, [job.run()]))
    for night in nights:
        lost = night.findings["dated"]["lost"]
        assert [lost["first_timestamp_ms"], lost["last_timestamp_ms"]] == times
        assert night.result.exit_code == 1


def test_new_damage_raises_the_extent_although_retention_has_removed_more():
    def describe(*offsets):
        ranges = [AffectedRange.from_offsets("in", 0, at, at, Effect.LOST) for at in offsets]
        counts = dict.fromkeys(("record_count", "extent"), len(offsets))
        return Finding(label="lost", title="", explanation="", ranges=ranges, **counts)

    assert add_extent(describe(5), describe(1, 2, 5)) == 3
    assert add_extent(describe(5, 9), describe(1, 2, 5)) == 4


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    broker, root, pipelines = Broker(random.Random(0)), tmp_path_factory.mktemp("cases"), {}

    def add(name, kind="plain", **settings):
        return pipelines.setdefault(name, Pipeline(broker, name, kind, **settings))

    def audit():
        broker.now_ms += 2 * MAX_DELAY_MS
        for name in ("healthy", "invents"):
            pipelines[name].run(count=10)
        pipelines["repeats_pending"].run()
        with pytest.MonkeyPatch.context() as patch:
            # These logs are so short that any estimated overlap would cover them.
            patch.setattr(due_offsets, "MIN_OVERLAP", 0)
            patch.setattr(due_offsets, "_OVERLAP_FACTOR", 0)
            return Night(spark, root, list(pipelines.values()))

    cut = add("cut").run(shift)
    broker.log_starts[max(cut.outputs, key=broker.get_end)] = 1
    broker.now_ms += 2 * MAX_DELAY_MS
    cut.run(shift).run(shift)
    add("filter", outputs_per_input={"max": 1}).run(shift)
    broker.append(add("keyless", "transactional").run(shift).run(shift).inputs[0], [Rec()])
    add("far_job", "spark", outputs={"table": "far_job", **COLUMNS}).run(shift)
    add("far_group", "offsets").run(shift).run(shift)
    recreated = add("recreated", "spark", outputs={"table": "recreated", **COLUMNS})
    recreated.run(lambda records: 2 * records + shift(records))
    lag_before_retention(add("lagged"))
    add("healthy").run()
    add("by_id", "ids").run()
    add("unbounded", outputs_per_input={"min": 1}).run()
    add("latest").run(lambda _: []).run()
    add("stalls").run().feed()
    at_end = add("at_end")
    at_end.feed()
    at_end.inputs.pop()
    at_end.work()
    broker.append(("at_end-in", 1), [Rec(b"before the first assignment")])
    add("invents").run(lambda records: [*records, ("other", 0, 0)])
    add("misspelt", outputs="absent").run()
    add("wrong_id", by={"input": "key", "output": "value"}).run().run()
    rewound = add("rewound", delivery="at_least_once").run()
    table = add("repaired", "offsets").run(lambda records: lose_second(records) + records[:1])
    expires = add("expires", "spark", deletes="allowed").run()
    add("other_topic", "spark").run(lambda records: [*records[:2], ("other", 0, 99)])
    overtaken = add("overtaken").run()
    for _ in range(4):
        overtaken.feed()
    broker.log_starts |= dict.fromkeys(overtaken.inputs, 16)
    add("shorter", "spark").run().run(lambda _: [])
    add("tail_by_marker", "spark").run().run().run(lambda _: [])
    add("tail_by_topic", "spark", outputs={"table": "tail_by_topic", **COLUMNS}).run().run(
        lambda _: []
    )
    one_id = add("one_id")
    one_id.identify = lambda record: str(record[:2])
    one_id.run().run(lose_second)
    commit_start(add("loses_first")).run(lambda _: []).run()
    commit_start(add("loses_first_rows", "offsets")).run(lambda _: []).run()
    reset_to_latest(commit_start(add("reset"))).run()
    repeats_pending = add("repeats_pending").run()
    pipelines["copied"] = CopiedJob(broker, "copied", "plain").run().run()
    pipelines["copied_loses"] = CopiedJob(broker, "copied_loses", "plain").run().run(lose_second)
    for name in ("reads_aborted", "outruns_copy"):
        deliver_aborted(add(name, "spark", outputs={"table": name}, by="key").run())
    much_later_ms = broker.now_ms + 10 * MAX_DELAY_MS
    pipelines["outruns_copy"].batches.append((much_later_ms, {"outruns_copy-in": {0: 99, 1: 99}}))
    first = audit()

    repeats_pending.work(lambda _: repeats_pending.rows[-6:])
    del expires.rows[:2]
    table.rows = list(table.passed_ms)
    pipelines["stalls"].work()
    rewound.positions[rewound.inputs[0]] = 1
    broker.commit("rewound", rewound.positions)
    rewound.work()
    for name in (*WRONG, *LOST_TAILS, "overtaken", "one_id", "reads_aborted", "outruns_copy"):
        del pipelines[name]
    return first, audit()


@pytest.mark.slow
class TestTwoNights:
    def test_a_healthy_night_compares_only_what_is_new(self, nights):
        assert [night.count("healthy", "arrived") for night in nights] == [6, 26]
        assert [night.count("healthy", "pending") for night in nights] == [20, 20]
        assert [row["compared_offset"] for row in nights[1].rows["healthy"]] == [4, 4]

    @pytest.mark.parametrize(
        "name", ["healthy", "latest", "reset", "expires", "by_id", "lagged", "copied"]
    )
    def test_a_correct_pipeline_has_neither_finding_nor_doubt(self, nights, name):
        assert not any(night.findings[name] or night.list_obstacles(name) for night in nights)

    @pytest.mark.parametrize(("name", "obstacle"), WRONG.items())
    def test_a_wrong_declaration_is_a_doubt_and_no_loss(self, nights, name, obstacle):
        assert nights[0].list_obstacles(name) == {obstacle}
        assert any(doubt["group_id"].endswith(name) for doubt in nights[0].result.summary["doubts"])
        assert not nights[0].findings[name]
        assert "98765" not in nights[0].rows[name][0]["obstacle_text"]

    @pytest.mark.parametrize(
        ("name", "label"), [("repaired", "lost"), ("repaired", "repeated"), ("stalls", "stalled")]
    )
    def test_a_repair_resolves_the_finding(self, nights, name, label):
        assert [night.findings[name][label]["status"] for night in nights] == ["new", "resolved"]

    @pytest.mark.parametrize("name", LOST_TAILS)
    def test_the_newest_records_are_lost_if_the_table_shows_its_topic(self, nights, name):
        assert nights[0].findings[name]["lost"]["record_count"] == 6

    @pytest.mark.parametrize("name", ["loses_first", "loses_first_rows"])
    def test_checking_begins_at_the_first_commit(self, nights, name):
        for night in nights:
            lost = night.findings[name]["lost"]
            assert lost["certainty"] == "proven"
            assert [record[1:] for record in lost["records"]] == [
                (partition, offset) for partition in range(2) for offset in range(3)
            ]

    def test_the_duplicate_of_a_pending_record_is_found(self, nights):
        assert nights[0].count("repeats_pending", "pending") == 6
        assert nights[1].findings["repeats_pending"]["repeated"]["record_count"] == 6

    def test_the_last_batch_of_a_copied_checkpoint_is_checked(self, nights):
        assert [nights[0].count("copied", what) for what in ("arrived", "pending")] == [12, 0]
        assert nights[0].list_obstacles("copied_loses") == {DeliveryObstacle.NOT_DUE}
        assert not nights[0].findings["copied_loses"]
        assert nights[1].findings["copied_loses"]["lost"]["records"] == [("copied_loses-in", 0, 5)]

    def test_an_aborted_record_may_have_been_sent_again_after_an_old_copy(self, nights):
        assert nights[0].findings["reads_aborted"]["aborted"]["certainty"] == "proven"
        assert nights[0].list_obstacles("outruns_copy") == {DeliveryObstacle.NOT_COPIED}
        assert not nights[0].findings["outruns_copy"]

    def test_the_run_says_where_it_cannot_find_unexpected_records(self, nights):
        limit = delivery.UNEXPECTED_LIMIT.format(output="unbounded-out")
        assert limit in str(nights[0].result.summary)

    def test_a_stopped_pipeline_that_retention_has_overtaken_fails(self, nights):
        findings = [row for row in nights[0].result.findings if row.group_id == "overtaken"]
        assert {(row.label, row.severity) for row in findings} == {
            ("overtaken", "major"),
            ("stalled", "major"),
        }
        assert nights[0].findings["overtaken"]["stalled"]["certainty"] == "proven"

    def test_a_group_without_an_offset_may_have_started_at_the_end(self, nights):
        stall = nights[0].findings["at_end"]["stalled"]
        assert stall["certainty"] == "consistent_with"
        assert "starts_at_beginning" in stall["open_assumptions"]

    def test_a_loss_among_equal_ids_does_not_pass_for_a_late_start(self, nights):
        assert nights[0].list_obstacles("one_id") == {DeliveryObstacle.AMBIGUOUS}

    def test_an_unexpected_record_stays_open(self, nights):
        first, second = (night.findings["invents"]["unexpected"] for night in nights)
        assert (first["record_count"], second["status"]) == (1, "open")
        assert first["records"] == second["records"]

    def test_a_repeat_of_an_earlier_night_is_found_with_its_rewind(self, nights):
        (finding,) = nights[1].findings["rewound"].values()
        assert (finding["class"], finding["severity"]) == ("repeated", "info")
        assert finding["records"] == [("rewound-in", 0, 1), ("rewound-in", 0, 2)]
        assert EventAtRange("REWIND", "rewound-in", 0, 1).describe() in finding["explanation"]
