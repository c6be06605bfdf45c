"""A count, a pipeline and a record rule get the same applications, and agree on where a record can still be."""

import random
from types import SimpleNamespace

import pytest

from pipeline.bronze.coverage.doubts import read_doubts
from pipeline.silver.topic_graph import Detour, TopicGraph
from tests.applications.simulated import Broker, Producer
from tests.spark.audits import run_audit
from tests.support.builders import Rec

CORRECT = ("relayed", "looped", "plain", "waiting")
"""Who reads the failed records: a second group, the group itself, one without transactions, one without a commit."""
DESIGNS = (*CORRECT, "unread", "leaking", "mirrored")
"""Nobody reads them. Or they are relayed, but another record is dropped. Or a second output lacks them too."""
CHECKS = ("count", "pipeline", "rule")


def run_application(broker, name, design):
    """It reads 5 records 6 times, and 3 of these fail. At most 2 of them have been delivered since."""
    source, output, side = ((f"{name}-{suffix}", 0) for suffix in ("in", "out", "side"))
    producer = Producer(broker, name)
    failed = []
    for turn in range(6):
        records = [Rec(f"{turn}-{number}".encode()) for number in range(5)]
        broker.append(source, records)
        failures = [records.pop()] if turn in (2, 3, 4) else []
        failed += failures
        if design == "leaking" and turn == 3:
            records.pop()
        written = {output: records, side: records if design == "mirrored" else failures}
        producer.transact(written, name, {source: broker.get_end(source)})

    reader = name if design == "looped" else f"{name}-reader"
    position = {side: broker.readable[side][2]}
    if design in ("relayed", "looped", "leaking"):
        Producer(broker, f"{name}-retry").transact({output: failed[:2]}, reader, position)
    elif design == "plain":
        broker.append(output, failed[:2])
        broker.commit(reader, position)
    elif design == "waiting":
        broker.assign(reader, {"member": [side]})
    elif design == "mirrored":
        broker.commit(reader, position)


@pytest.fixture(scope="module")
def result(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("detours")
    broker = Broker(random.Random(0))
    declarations = []
    rules = []
    for design in DESIGNS:
        for check in CHECKS:
            name = f"{design}-{check}"
            run_application(broker, name, design)
            count = {"group": name, "outputs": f"{name}-out", "outputs_per_input": 1}
            if check == "count":
                declarations.append(count)
            elif check == "pipeline":
                declarations.append(
                    count | {"inputs": f"{name}-in", "by": "key", "max_delay": "1h"}
                )
            else:
                rules.append({"from": f"{name}-in", "to": f"{name}-out"})
    return run_audit(
        spark,
        broker.write(root / "logs", is_running=True),
        root / "output",
        copy_started_ms=broker.now_ms + 60_000,
        applications=declarations,
        gate={"records": {"same_keys": rules}},
    )


def list_losses(result, group):
    return [
        row.record_count
        for row in result.findings
        if row.group_id == group and row.severity != "info"
    ]


def get_outcome(result, design):
    name = f"records.same_keys.{design}-rule-in:{design}-rule-out"
    return next(row["outcome"] for row in result.summary["expectations"] if row["name"] == name)


@pytest.mark.slow
@pytest.mark.spark
class TestThreeChecks:
    @pytest.mark.parametrize("design", CORRECT)
    def test_none_proves_a_loss_of_a_correct_application(self, result, design):
        for check in CHECKS:
            assert list_losses(result, f"{design}-{check}") == []
        assert get_outcome(result, design) == "unknown"

    @pytest.mark.parametrize("design", ["relayed", "waiting"])
    def test_an_open_count_names_its_detour(self, result, design):
        doubts = read_doubts(result.summary)
        (doubt,) = (doubt for doubt in doubts if doubt.group_id == f"{design}-count")
        assert f"{design}-count-side" in doubt.message

    def test_a_topic_that_nobody_reads_hides_no_loss(self, result):
        assert list_losses(result, "unread-count") == [3]
        assert list_losses(result, "unread-pipeline") == [3]
        assert get_outcome(result, "unread") == "failed"

    def test_a_count_proves_what_the_detour_cannot_explain(self, result):
        (loss,) = (row for row in result.findings if row.group_id == "leaking-count")
        assert (loss.label, loss.record_count) == ("missing_output", 1)
        assert not any(part.is_exact for part in loss.ranges)
        assert list_losses(result, "mirrored-count") == [3]


def make_graph(**groups):
    """A group is given as `INPUTS > OUTPUTS`."""
    edges = [
        SimpleNamespace(copy=0, group_id=group, role=role, topic=topic)
        for group, flow in groups.items()
        for role, topics in zip(("input", "output"), flow.split(">"))
        for topic in topics.split()
    ]
    return TopicGraph(lambda query: edges if "group_topic" in query.needs else [], 0)


def test_detours_of_each_kind():
    graph = make_graph(
        app="in shuffle > out shuffle app-changelog retry-1 parked dead audit alerts",
        first="retry-1 > retry-1 retry-2",
        second="retry-2 > out",
        resender="parked > in",
        archiver="audit > archive",
        pager="alerts out >",
    )
    assert graph.find_detours("app", ["out"]) == {
        "shuffle": Detour.LOOP,
        "app-changelog": Detour.STORE,
        "retry-1": Detour.RELAY,
        "parked": Detour.RELAY,
        "alerts": Detour.UNKNOWN_READER,
    }
    assert graph.list_direct_writers(["out"]) == ["second"]
    assert graph.find_upstream("archiver") == {"audit", "in", "shuffle", "parked"}


def test_a_growing_topic_casts_doubt_only_on_linked_topics():
    graph = make_graph(app="in > middle", idle="idle.in > idle.out", monitor="in idle.in >")
    assert graph.find_linked({"in"}, [{"middle", "out"}]) == {
        "in": "in",
        "middle": "in",
        "out": "in",
    }
