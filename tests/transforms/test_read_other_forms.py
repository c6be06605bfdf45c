"""`read_logs` gives the rows of the log files for each other form of the same logs."""

import pytest

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.bronze.inputs.test_exports import exported, write_export
from tests.collect import collecting
from tests.support import harness
from tests.support.recordings import recording
from tests.support.s3_server import start_moto, upload_recording
from tests.transforms.faults import find_faults, find_hangs, list_audited

pytestmark = [pytest.mark.spark, pytest.mark.slow]

LOGS = recording("06") / "logs"


def list_transactions(logs):
    rows = transforms.transactions(logs.transaction_state)
    return sorted(
        map(repr, rows.select("transactional_id", "offset", "outcome", "cause").collect())
    )


def describe(logs):
    batches = logs.batches.select("topic", "partition", "offset", "producer_id", "base_sequence")
    hangs = find_hangs(logs.batches, logs.transaction_state, logs.extent)
    return set(batches.collect()), hangs, logs.unreadable.count()


@pytest.fixture(scope="module")
def expected(spark):
    batches, hangs, unreadable_count = describe(kta.read_logs(LOGS, spark=spark))
    assert any(hang.is_proven for hang in hangs)
    return batches, hangs, unreadable_count


def test_logs_in_an_object_store(spark, expected):
    with start_moto() as server:
        logs = kta.read_logs(upload_recording(server, "reader", "secret"), spark=spark)
        assert describe(logs) == expected


def test_a_collected_copy(spark, expected, tmp_path):
    copy = collecting.run(LOGS / "broker-1", tmp_path / "copy")
    assert describe(kta.read_logs(copy, spark=spark)) == expected


def test_an_export_of_the_internal_topics(spark, tmp_path):
    shop = recording("54a") / "logs"
    write_export(tmp_path / "export", exported(shop, TXN_TOPIC) + exported(shop, OFFSETS_TOPIC))
    files = kta.read_logs(shop, spark=spark)
    logs = kta.read_logs(tmp_path, spark=spark)
    assert list_transactions(logs) == list_transactions(files) != []
    assert logs.offset_commits.count() == files.offset_commits.count() > 0
    assert find_hangs(logs.batches, logs.transaction_state, logs.extent) == set()


def test_a_fetched_copy(spark):
    copy = kta.SAMPLES["offset-race"]
    faults = find_faults(kta.read_logs(copy, spark=spark))
    assert faults == list_audited(harness.find(copy)) != set()
