"""The functions name the same records as an audit, and a stored run offers the same DataFrames as its input."""

import shutil

import pytest
from pyspark.sql import functions as F

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from schemas.codes import METADATA_TOPIC
from tests.support import harness
from tests.support.recordings import all_recordings, recording
from tests.support.shared_fixtures import shared_fixture
from tests.transforms.faults import find_faults, find_hangs, find_zombies, list_audited

pytestmark = [
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:.*The DataFrame (gaps|unreadable)"),
]

IN_CI = {
    "54a/logs": {"duplicate_batch", "hanging_transaction", "zombie_write"},
    "14a/logs": set(),  # Three brokers.
    "10a/logs": {"offset_race"},  # Compacted.
    "19/dump": {"hanging_transaction", "zombie_write"},
}
"""The detectors that find something in each input."""
FRAMES = (
    "batches",
    "transaction_state",
    "offset_commits",
    "group_records",
    "gaps",
    "unreadable",
    "replicas",
)


def locate(name):
    number, form = name.split("/")
    return recording(number) / form


def collect(rows):
    return sorted(map(repr, map(tuple, rows.collect())))


@shared_fixture
def audited(name):
    return list_audited(harness.find(locate(name)))


@pytest.mark.parametrize("name", IN_CI)
def test_the_functions_find_what_the_audit_finds(spark, audited, name):
    faults = find_faults(kta.read_logs(locate(name), spark=spark))
    assert faults == audited
    assert {fault.code for fault in faults} == IN_CI[name]


def test_a_regressed_epoch_is_as_certain_as_the_hang_around_it(spark, tmp_path):
    """Two running brokers are copied. So without the other partitions, their clocks cannot be checked."""
    first = shutil.copytree(locate("37a/logs") / "broker-1", tmp_path / "broker-1")
    (first / ".kafka_cleanshutdown").unlink()
    properties = shutil.copytree(first, tmp_path / "broker-2") / "meta.properties"
    properties.write_text(properties.read_text().replace("broker.id=1", "broker.id=2"))
    logs = kta.read_logs(tmp_path, spark=spark)
    for batches, is_proven in (logs.batches, True), (logs.batches.where("partition = 1"), False):
        rows = batches, logs.transaction_state, logs.extent
        (hang,), (zombie,) = find_hangs(*rows), find_zombies(*rows)
        assert zombie.kind == "epoch_regressed"
        assert (hang.is_proven, zombie.is_proven) == (is_proven, is_proven)


@pytest.mark.full
@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_they_agree_on_every_recording(spark, folder):
    faults = find_faults(kta.read_logs(folder / "logs", spark=spark))
    assert faults == list_audited(harness.find(folder / "logs"))


@pytest.fixture(scope="module")
def run(spark, hanging_output):
    return kta.open_run(hanging_output, spark=spark)


def test_a_stored_run_has_the_dataframes_of_its_input(spark, run):
    logs = kta.read_logs(recording("06") / "logs", spark=spark)
    frames = {name: getattr(logs, name) for name in FRAMES}
    # An output must not help to guess the passwords in the metadata log.
    stored_crc = F.when(F.col("topic") == METADATA_TOPIC, 0).otherwise(F.col("crc"))
    frames["batches"] = logs.batches.withColumn("crc", stored_crc)
    for name, rows in frames.items():
        assert getattr(run.logs, name).dtypes == rows.dtypes
        assert collect(getattr(run.logs, name)) == collect(rows), name
    assert run.logs.extent.partitions == logs.extent.partitions


def test_the_replays_give_the_rows_of_the_audit(run):
    state = run.logs.transaction_state
    steps = transforms.coordinator_history(state).select(
        "coordinator_partition", "offset", "cause", "state", "violation"
    )
    stored = run.spark.sql(
        "SELECT coordinator_partition, `offset`, cause, state_name, violation FROM silver_coordinator_step"
    )
    assert collect(steps) == collect(stored) != []
    transactions = transforms.transactions(state).selectExpr(
        "transactional_id", "`offset`", "outcome", "size(partitions)"
    )
    stored = run.spark.sql(
        "SELECT transactional_id, first_step_offset, outcome_name, partition_count FROM silver_transaction"
    )
    assert collect(transactions) == collect(stored) != []


def test_the_stored_batches_can_be_selected_by_topic(run):
    rows = run.table("bronze.batch", topic="h-topic", partition=1)
    assert len(rows) == run.logs.batches.where("topic = 'h-topic' AND partition = 1").count() > 0
    assert "topic" not in run.spark.table("bronze_batch").columns
