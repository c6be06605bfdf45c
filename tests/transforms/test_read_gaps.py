"""`logs.gaps` has the gaps that an audit finds, and each DataFrame warns of those that affect it."""

import os
import shutil
import warnings

import pytest

import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.bronze.coverage.open_questions import list_questions
from pipeline.gold.registry.extents import list_doubts
from pipeline.transforms.gaps import GAP_KINDS
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import harness
from tests.support.builders import ONGOING, batch, txn_entry, txn_value
from tests.support.log_layout import LogDir
from tests.support.recordings import all_recordings, recording
from tests.support.shared_fixtures import shared_fixture

pytestmark = [
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:.*The DataFrame (gaps|unreadable)"),
]


def write_flawed_copy(folder):
    """Each topic is named after its flaw. The coordinator lists only one of the two absent offsets partitions."""
    broker = LogDir(folder)
    three = [batch(0), batch(1), batch(2)]
    broker.segment("whole", 0, three)
    os.truncate(broker.segment("cut", 0, three), len(batch(0)))
    broker.segment("crc", 0, [batch(0), batch(1)[:-1] + b"\xff", batch(2)])
    broker.segment("lost-segment", 0, [batch(0)])
    broker.segment("lost-segment", 0, [batch(2)])
    state = txn_value(ONGOING, partitions=[(OFFSETS_TOPIC, 0)], start_ms=1)
    broker.segment(TXN_TOPIC, 0, [txn_entry(0, "a", state)])
    for topic, partition in (("absent", 0), (OFFSETS_TOPIC, 0), (OFFSETS_TOPIC, 1)):
        shutil.rmtree(broker.segment(topic, partition, three).parent)
    broker.segment("cut-follower", 0, three)
    broker.finish()
    follower = LogDir(folder, 2)
    os.truncate(follower.segment("cut-follower", 0, three), len(batch(0)))
    follower.finish()
    return folder


def write_empty_logs(folder):
    LogDir(folder).segment("orders", 0, [])
    return folder


def write_running_copy(folder):
    """Its checkpoint was copied after its log, which is no gap."""
    broker = LogDir(folder)
    broker.segment("orders", 0, [batch(0)])
    broker.finish(clean=False, high_watermarks={("orders", 0): 2})
    return folder


def copy_without_coordinators(folder):
    ignore = shutil.ignore_patterns(f"{TXN_TOPIC}-*")
    return shutil.copytree(recording("19") / "logs", folder / "logs", ignore=ignore)


INPUTS = {
    write_flawed_copy: {"cut", "crc", "lost-segment", "absent", OFFSETS_TOPIC},
    write_empty_logs: {None},
    write_running_copy: set(),
    copy_without_coordinators: {TXN_TOPIC},
}
"""The topics that have a gap in each input."""


def list_audited_gaps(logs):
    audit = harness.read(logs)
    return {
        (doubt.kind, *partition, doubt.message)
        for doubt in [*list_doubts(audit), *list_questions(audit, [], [])]
        if doubt.kind in GAP_KINDS
        for partition in doubt.partitions or [(None, None)]
    }


@shared_fixture
def audited(root, make_input):
    logs = make_input(root)
    return logs, list_audited_gaps(logs)


@pytest.mark.parametrize("make_input", INPUTS)
def test_the_gaps_are_those_of_the_audit(spark, audited, make_input):
    logs, expected = audited
    gaps = kta.read_logs(logs, spark=spark).gaps.collect()
    assert set(map(tuple, gaps)) == expected
    assert {gap.topic for gap in gaps} == INPUTS[make_input]


@pytest.mark.full
@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_they_agree_on_every_recording(spark, folder):
    gaps = kta.read_logs(folder / "logs", spark=spark).gaps.collect()
    assert set(map(tuple, gaps)) == list_audited_gaps(folder / "logs")


def list_warnings(logs, name):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        getattr(logs, name)
    return [warning for warning in caught if warning.category is UserWarning]


@pytest.mark.parametrize(
    ("topic", "affected"),
    [
        ("orders", ["batches"]),
        (TXN_TOPIC, ["transaction_state"]),
        (OFFSETS_TOPIC, ["offset_commits"]),
    ],
)
def test_a_cut_log_is_not_complete_and_warns_once_where_it_matters(
    spark, tmp_path, topic, affected
):
    broker = LogDir(tmp_path)
    broker.segment("orders", 0, [batch(0)])
    broker.segment(TXN_TOPIC, 0, [txn_entry(0, "a", txn_value())])
    broker.segment(OFFSETS_TOPIC, 0, [])
    broker.finish(high_watermarks={(topic, 0): 13})
    logs = kta.read_logs(tmp_path, spark=spark)
    names = ("transaction_state", "offset_commits", "group_records", "batches", "gaps", "replicas")
    caught = [(name, warning) for name in names for warning in list_warnings(logs, name)]
    assert [name for name, _ in caught] == affected
    ((_, warning),) = caught
    assert f"{topic}-0" in str(warning.message)
    assert warning.filename == __file__
    assert [row.topic for row in logs.replicas.where("NOT is_complete").collect()] == [topic]


def test_a_transaction_whose_marker_was_cut_off_is_not_called_running(spark, tmp_path):
    shutil.copytree(kta.SAMPLES["shop"], tmp_path / "logs")
    whole = kta.read_logs(tmp_path / "logs", spark=spark).batches
    marker = whole.where("topic = 'payments' AND partition = 0").orderBy("offset").tail(1)[0]
    assert marker.is_control
    segment = max(tmp_path.glob("logs/*/payments-0/*.log"))
    os.truncate(segment, segment.stat().st_size - marker.size_bytes)
    logs = kta.read_logs(tmp_path / "logs", spark=spark)
    with pytest.warns(UserWarning, match="payments-0"):
        rows = transforms.open_transactions(logs.batches, logs.transaction_state, logs.extent)
    (row,) = rows.where(
        f"topic = 'payments' AND partition = 0 AND last_offset = {marker.offset - 1}"
    ).collect()
    assert row.status == "unknown"


@pytest.mark.parametrize("is_transactional", [True, False])
def test_transactional_batches_need_a_coordinator(spark, tmp_path, is_transactional):
    data = batch(
        0, producer_id=1, producer_epoch=0, base_sequence=0, transactional=is_transactional
    )
    LogDir(tmp_path).segment("orders", 0, [data])
    logs = kta.read_logs(tmp_path, spark=spark)
    assert list_warnings(logs, "batches") == []
    assert len(list_warnings(logs, "transaction_state")) == is_transactional
    assert [gap.kind for gap in logs.gaps.collect()] == [DoubtKind.NO_LOG] * is_transactional


def test_a_stored_run_has_the_gaps_of_its_input(spark, tmp_path):
    copy = write_flawed_copy(tmp_path / "logs")
    stored = kta.audit(copy, output=tmp_path / "output", spark=spark).logs
    logs = kta.read_logs(copy, spark=spark)
    assert set(stored.gaps.collect()) == set(logs.gaps.collect()) != set()
    assert set(stored.replicas.collect()) == set(logs.replicas.collect())
