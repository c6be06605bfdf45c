"""`read_logs` gives each batch once, and leaves nothing out silently."""

import re
import shutil

import pytest

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from tests.support.builders import batch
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
    with pytest.warns(UserWarning, match="orders-3"):
        logs = kta.read_logs(tmp_path, spark=spark)
    (row,) = logs.unreadable.collect()
    assert (row.topic, row.partition, row.reason, row.after_offset) == ("orders", 3, "crc", 0)
    assert list_offsets(logs) == [0, 2]


def test_a_folder_with_segments_of_two_logs_is_not_left_out_silently(spark, tmp_path):
    broker = LogDir(tmp_path)
    broker.segment("payments", 0, [batch(0)])
    broker.segment("orders", 0, [batch(0), batch(1)])
    broker.segment("orders", 0, [batch(1), batch(2)])
    with pytest.warns(UserWarning, match="orders-0"):
        logs = kta.read_logs(tmp_path, spark=spark)
    assert [row.reason for row in logs.unreadable.collect()] == ["mixed"]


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
