"""What findings, timelines, the health checklist and the verdict take from `__cluster_metadata`."""

import re
import shutil

import pytest

from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.coverage.open_questions import list_questions
from pipeline.bronze.coverage.replicas.missing_brokers import find_missing_brokers
from pipeline.bronze.inputs.plan import build_plan
from pipeline.report.figures.facts import ReportTables
from pipeline.report.topic_health import TopicHealth
from pipeline.run.stages.cluster import write_cluster_tables
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.run_tables import RunTables
from tests.planting.copied import CopiedLogs
from tests.support import builders, harness
from tests.support import metadata_records as records
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import find_numbers, has_facts, has_parts

pytestmark = [pytest.mark.spark, pytest.mark.slow]

ELECTED = re.compile(r"broker 3 \D*2026-11-28 00:18:22Z")


def find(root, code):
    return [row for row in harness.find(root) if row["code"] == code and row["severity"] != "info"]


def copy_election(root):
    return CopiedLogs(recording("23") / "logs", root / "logs")


@pytest.fixture
def logs(tmp_path):
    return copy_election(tmp_path)


@shared_fixture
def divergences(root):
    logs = copy_election(root)
    return find(logs.path, "replica_divergence")


def test_a_divergence_names_its_election(divergences):
    (finding,) = divergences
    assert finding["severity"] == "critical"
    assert ELECTED.search(finding["explanation"])
    assert "__cluster_metadata-0" in finding["evidence"][-1]["file"]


@shared_fixture
def divergences_of_equal_replicas(root, is_alone):
    logs = copy_election(root)
    shutil.rmtree(logs.folder("u-topic", 0, 1))
    shutil.copytree(logs.folder("u-topic", 0, 2), logs.folder("u-topic", 0, 1))
    return find(logs.brokers[2] if is_alone else logs.path, "replica_divergence")


@pytest.mark.parametrize("is_alone", [False, True])
def test_the_election_is_named_without_a_divergence(divergences_of_equal_replicas):
    (finding,) = divergences_of_equal_replicas
    assert (finding["class"], finding["first_offset"]) == ("unclean_election", 7)
    assert ELECTED.search(finding["title"])


@shared_fixture
def gaps_near_election(root, after_ms):
    changes = [records.change(isr=[1]), records.change(leader=2, isr=[2], is_recovering=True)]
    file = records.write_segment(root, [records.topic("orders"), records.partition(), *changes])
    log = file.parents[1] / "orders-0" / file.name
    log.parent.mkdir()
    producer = {"producer_id": 7, "producer_epoch": 0, "timestamp_ms": builders.NOW_MS + after_ms}
    log.write_bytes(b"".join(builders.batch(at, base_sequence=5 * at, **producer) for at in (0, 1)))
    return find(root, "sequence_gap")


@pytest.mark.parametrize(
    ("after_ms", "is_named"), [(1, False), (3, True), (50_000, True), (70_000, False)]
)
def test_a_loss_at_the_time_of_an_election_names_it(gaps_near_election, is_named):
    (gap,) = gaps_near_election
    assert ("broker 2 " in gap["advice"]) == is_named


@shared_fixture
def divergences_of_other_topic(root):
    logs = copy_election(root)
    file = logs.folder("u-topic", 0, 2) / "partition.metadata"
    file.write_text(f"version: 0\ntopic_id: {records.OTHER_ID}")
    return find(logs.brokers[2], "replica_divergence")


def test_an_election_of_an_earlier_topic_of_that_name_is_no_finding(divergences_of_other_topic):
    assert divergences_of_other_topic == []


@shared_fixture
def overlapping_blocks(root, next_ids):
    records.write_snapshot(root, [records.fence(1), records.producer_ids(3000, -1, -1)], 9)
    migration = records.producer_ids(3000, 1, -1)
    records.write_segment(root, [migration, *map(records.producer_ids, next_ids)], 9)
    return find(root, "producer_id_block")


@pytest.mark.parametrize(
    ("next_ids", "shared"),
    [([4000, 5000, 9000], []), ([4000, 4000], ["3000..3999"]), ([4000, 4999], ["3999..3999"]),
     ([9000, 5000], []), ([2000], ["1000..1999"])],
)  # fmt: skip
def test_overlapping_producer_id_blocks(overlapping_blocks, shared):
    assert [ids for row in overlapping_blocks for ids in find_numbers(row["title"])] == shared


def test_a_missing_broker_is_a_gap_only_if_no_other_has_its_partitions(logs):
    assert find_missing_brokers(build_plan([str(logs.path)])) == ([], [], [])
    shutil.rmtree(logs.brokers[1])
    assert find_missing_brokers(build_plan([str(logs.path)])) == ([2], [], [])
    shutil.rmtree(logs.brokers[2])
    plan = build_plan([str(logs.path)])
    brokers, partitions, (gap,) = find_missing_brokers(plan)
    assert (brokers, partitions) == ([2, 3], ["u-topic-0"])
    assert has_parts(gap.message, "2, 3 ... u-topic-0")
    facts = harness.read(logs.path)
    assert gap in list_questions(facts, [], [])
    assert gap.message in [found.what for found in find_gaps(str(logs.path))]
    assert find_missing_brokers(plan, "other-*").gaps == []


@pytest.mark.parametrize(("name", "is_gap"), [("broker-1", False), ("broker-3", True)])
def test_followers_that_are_out_of_sync_do_not_stand_in_for_a_broker(name, is_gap):
    """Only broker 3 is in the ISR of x-topic."""
    others = [str(path) for path in recording("26a").glob("logs/broker-*") if path.name != name]
    gaps = find_missing_brokers(build_plan(others)).gaps
    assert [("x-topic", 0) in gap.partitions for gap in gaps] == [True] * is_gap


def test_a_partition_of_a_copied_broker_may_be_newer_than_its_copy(tmp_path):
    records.write_segment(tmp_path, [records.topic("orders"), records.partition(0, [1, 2])])
    assert find_missing_brokers(build_plan([str(tmp_path)])) == ([2], ["orders-0"], [])
    (tmp_path / "broker-1" / "meta.properties").unlink()
    assert find_missing_brokers(build_plan([str(tmp_path)])) == ([], ["orders-0"], [])


def test_health_names_the_settings_that_the_log_has(logs, tmp_path):
    values = {"plan": build_plan([str(logs.path)]), "tables": RunTables(str(tmp_path / "out"), "r")}
    run = ActiveRun(**dict.fromkeys(ActiveRun._fields) | values)
    write_cluster_tables(run)
    health = TopicHealth(ReportTables(run.tables))
    for check, state, facts in (
        (health.check_replication, "good", [2]),
        (health.check_min_isr, "look", ["min.insync.replicas", 1]),
        (health.check_unclean_election, "look", ["unclean.leader.election.enable", "true"]),
    ):
        assert check(["u-topic"])[0] == state
        assert has_facts(check(["u-topic"])[1], *facts, "u-topic")
    assert health.check_unclean_election(["__transaction_state"])[0] == "good"
    assert health.check_unclean_election(["__transaction_state", "newer"])[0] == "unknown"
