"""`read_logs` gives each batch once, and leaves nothing out silently."""

import re
import shutil
from pathlib import Path

import pytest

import kafka_transaction_audit as kta
from kafka_transaction_audit.logs import _SETTINGS
from pipeline.model.installation import ROOT
from pipeline.wire.header import read_header
from schemas.codes import METADATA_TOPIC, TXN_TOPIC
from tests.support.builders import batch, txn_entry, txn_value
from tests.support.log_layout import LogDir

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def list_offsets(logs):
    return sorted(row.offset for row in logs.batches.collect())


def test_each_batch_of_an_archive_comes_once_from_the_longest_replica(spark, tmp_path):
    LogDir(tmp_path / "logs", 1).segment("orders", 0, [batch(0)])
    longest = LogDir(tmp_path / "logs", 2)
    longest.segment("orders", 0, [batch(0), batch(1)])
    longest.segment("orders", 0, [batch(1), batch(2, timestamp_ms=2**62)])
    longest.cleaner_offsets["orders", 0] = 2  # The cleaner has not yet deleted the second segment.
    longest.finish()
    archive = shutil.make_archive(tmp_path / "copy", "gztar", tmp_path / "logs")
    files = set(tmp_path.rglob("*"))
    logs = kta.read_logs(archive, spark=spark)
    rows = sorted(
        (row.offset, row.producer_id, row.timestamp is None) for row in logs.batches.collect()
    )
    assert rows == [(0, None, False), (1, None, False), (2, None, True)]
    assert sorted((row.broker_id, row.is_chosen) for row in logs.replicas.collect()) == [
        (1, False),
        (2, True),
    ]
    assert set(tmp_path.rglob("*")) == files


def test_unreadable_bytes_give_a_warning_and_a_row(spark, tmp_path):
    LogDir(tmp_path).segment("orders", 3, [batch(0), batch(1)[:-1] + b"\xff", batch(2)])
    logs = kta.read_logs(tmp_path, spark=spark)
    with pytest.warns(UserWarning, match="orders-3"):
        (row,) = logs.unreadable.collect()
    assert (row.topic, row.partition, row.reason, row.after_offset) == ("orders", 3, "crc", 0)
    assert list_offsets(logs) == [0, 2]


def test_a_folder_with_segments_of_two_logs_is_not_left_out_silently(spark, tmp_path):
    broker = LogDir(tmp_path)
    broker.segment("payments", 0, [batch(0)])
    broker.segment("orders", 0, [batch(0), batch(1)])
    broker.segment("orders", 0, [batch(1), batch(2)])
    logs = kta.read_logs(tmp_path, spark=spark)
    with pytest.warns(UserWarning, match="orders-0"):
        assert [row.reason for row in logs.unreadable.collect()] == ["mixed"]


def test_a_half_written_last_batch_gives_a_warning_but_is_no_gap(spark, tmp_path):
    LogDir(tmp_path).segment("orders", 0, [batch(0), batch(1)[:-1]])
    logs = kta.read_logs(tmp_path, spark=spark)
    with pytest.warns(UserWarning, match="orders-0"):
        assert list_offsets(logs) == [0]
    assert (logs.gaps.count(), logs.unreadable.count()) == (0, 1)


def write_three_logs(folder):
    """Returns the files of `orders` and of the coordinator. A third log is the smallest, which the call reads."""
    broker = LogDir(folder)
    broker.segment("small", 0, [batch(0)])
    orders = broker.segment("orders", 0, [batch(0), batch(1)])
    state = broker.segment(TXN_TOPIC, 0, [txn_entry(0, "a", txn_value())])
    return orders, state


@pytest.mark.filterwarnings("error::UserWarning")
def test_a_dataframe_reads_only_the_logs_of_its_topics(spark, tmp_path):
    orders, state = write_three_logs(tmp_path)
    first, second = (kta.read_logs(tmp_path, spark=spark) for _ in range(2))
    content = orders.read_bytes()
    orders.unlink()
    assert repr(first) == "Logs(partitions=3, replicas=3)"
    assert (first.transaction_state.count(), first.offset_commits.count()) == (1, 0)
    with pytest.raises(kta.UsageError, match="orders-0"):
        first.unreadable.count()
    orders.write_bytes(content)
    state.unlink()
    assert list_offsets(second) == [0, 0, 1]


@pytest.mark.filterwarnings("error::UserWarning")
def test_all_dataframes_show_the_moment_of_the_call(spark, tmp_path):
    orders, state = write_three_logs(tmp_path)
    logs = kta.read_logs(tmp_path, spark=spark)
    orders.write_bytes(orders.read_bytes() + batch(2) + batch(3)[:-1])
    state.write_bytes(state.read_bytes() + txn_entry(1, "b", txn_value()))
    LogDir(tmp_path).segment("later", 0, [batch(0)])
    assert logs.transaction_state.count() == 1
    ends = {row.topic: row.end_offset for row in logs.replicas.collect()}
    assert ends == {"small": 1, "orders": 2, TXN_TOPIC: 1}
    assert list_offsets(logs) == [0, 0, 1]
    assert logs.unreadable.count() == 0


@pytest.mark.parametrize(
    "content",
    [batch(0), batch(0) + batch(1, partition_leader_epoch=1) + batch(2, partition_leader_epoch=1)],
    ids=["cut", "cut and continued"],
)
def test_a_file_that_changes_before_its_first_use_is_refused(spark, tmp_path, content):
    orders, _ = write_three_logs(tmp_path)
    logs = kta.read_logs(tmp_path, spark=spark)
    orders.write_bytes(content)
    with pytest.raises(kta.UsageError, match="orders-0"):
        logs.batches.count()


def test_a_preallocated_segment_ends_where_it_did_at_the_call(spark, tmp_path):
    orders, _ = write_three_logs(tmp_path)
    content = orders.read_bytes()
    orders.write_bytes(content + bytes(4096))
    logs = kta.read_logs(tmp_path, spark=spark)
    orders.write_bytes((content + batch(2)).ljust(len(content) + 4096, b"\0"))
    assert list_offsets(logs) == [0, 0, 1]


def test_an_archive_that_is_replaced_is_refused(spark, tmp_path):
    orders, _ = write_three_logs(tmp_path / "logs")
    archive = shutil.make_archive(tmp_path / "copy", "gztar", tmp_path / "logs")
    logs = kta.read_logs(archive, spark=spark)
    orders.write_bytes(batch(5) + batch(6))
    shutil.make_archive(tmp_path / "copy", "gztar", tmp_path / "logs")
    with pytest.raises(kta.UsageError, match="orders-0"):
        logs.batches.count()


def test_a_batch_of_the_metadata_log_has_its_checksum(spark):
    shop = Path(kta.SAMPLES["shop"])
    rows = kta.read_logs(shop, spark=spark).batches.where(f"topic = '{METADATA_TOPIC}'")
    content = next(shop.rglob(f"{METADATA_TOPIC}-0/{0:020d}.log")).read_bytes()
    assert rows.where("`offset` = 0").first().crc == read_header(content).crc != 0


@pytest.mark.parametrize(
    ("settings", "name"),
    [
        ({"selection.producer_id": 0}, "selection.producer_id"),
        ({"selection": {"topics": "orders", "group": "billing"}}, "selection.group"),
        ({"deep": True}, "deep"),
    ],
)
def test_a_setting_without_an_effect_is_refused(spark, tmp_path, settings, name):
    write_three_logs(tmp_path)
    with pytest.raises(kta.UsageError, match=name):
        kta.read_logs(tmp_path, spark=spark, settings=settings)


def test_the_settings_file_of_an_audit_can_be_used(spark, tmp_path):
    write_three_logs(tmp_path / "logs")
    conf = tmp_path / "audit.yaml"
    conf.write_text("keep_runs: 3\nredact: true\nselection: {producer_id: 7}")
    settings = {"redact": False, "selection.topics": ["orders"]}
    with pytest.warns(UserWarning, match="selection.producer_id"):
        logs = kta.read_logs(tmp_path / "logs", spark=spark, conf=conf, settings=settings)
    assert list_offsets(logs) == [0, 1]


def test_the_docstring_names_each_setting_that_has_an_effect():
    assert [name for name in _SETTINGS if f"`{name}`" not in kta.read_logs.__doc__] == []


def test_a_file_may_grow_but_not_shrink(spark, tmp_path):
    file = LogDir(tmp_path).segment("orders", 0, [batch(0), batch(1)])
    logs = kta.read_logs(tmp_path, spark=spark)
    file.write_bytes(batch(0) + batch(1) + batch(2))
    assert list_offsets(logs) == [0, 1]
    file.write_bytes(batch(0))
    with pytest.raises(Exception, match="read_logs again"):
        logs.batches.count()


def test_an_input_without_logs_is_refused(spark, tmp_path):
    with pytest.raises(kta.UsageError, match=re.escape(str(tmp_path))):
        kta.read_logs(tmp_path, spark=spark)
    with pytest.raises(kta.UsageError, match="redact"):
        kta.read_logs(tmp_path, spark=spark, settings={"redact": True})
    broker = LogDir(tmp_path)
    broker.segment("orders", 0, [batch(0), batch(1)])
    broker.segment("orders", 0, [batch(1), batch(2)])
    with pytest.raises(kta.UsageError, match="orders-0"):
        kta.read_logs(tmp_path, spark=spark)


def test_spark_does_not_take_many_batches_for_few(spark, tmp_path):
    """It would broadcast them in a user's join."""
    LogDir(tmp_path).segment("orders", 0, map(batch, range(5_000)))
    plan = kta.read_logs(tmp_path, spark=spark).batches._jdf.queryExecution().optimizedPlan()
    assert int(str(plan.stats().sizeInBytes())) > 5_000 * 100


@pytest.mark.full
def test_the_code_of_the_guide_runs(spark, capsys):
    """tests/broker/test_kafka_source.py runs the block that needs a broker."""
    guide = (ROOT / "docs/guides/dataframes.md").read_text()
    blocks = re.findall(r"^```python\n(.*?)^```", guide, re.M | re.S)
    exec("\n".join(block for block in blocks if 'format("kafka")' not in block), {})
    assert {"exact", "hanging", "client_commit", "pause_ms"} <= set(
        re.findall(r"\w+", capsys.readouterr().out)
    )
