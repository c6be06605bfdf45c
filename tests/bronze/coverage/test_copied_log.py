"""The bounds of a copied log, and the partitions of a topic."""

from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.answers.consumers.group_history import find_log_start
from pipeline.answers.copy_tables import CopyTables
from pipeline.applications.by_count.inferred.rewinds import find_repeated_rewinds
from pipeline.applications.by_id.read.topics.topic_partitions import TopicPartitions
from pipeline.model.keys import Partition
from pipeline.run.stages.coverage import list_replica_rows, measure_coverage
from pipeline.settings.config import Config
from schemas import silver
from tests.support import builders, harness
from tests.support.log_layout import LogDir, leader_epoch_checkpoint
from tests.support.texts import find_numbers


def measure(root):
    plan, ingested, tables = harness.decode(root)
    run = measure_coverage(
        None, plan, ingested, Config(), tables=tables.stored, select=lambda *_, **__: iter(())
    )
    return run, tables


@pytest.mark.parametrize(
    ("epoch_start", "listed", "has_checkpoints", "deleted_below", "shown_start"),
    [
        pytest.param(200, None, True, 200, 200, id="retention"),
        pytest.param(100, None, True, 100, None, id="segment not copied"),
        pytest.param(205, 205, True, 205, 205, id="DeleteRecords"),
        pytest.param(50, 50, True, 50, 50, id="tiered storage"),
        pytest.param(None, None, True, 200, 200, id="no leader epochs"),
        pytest.param(None, None, False, 0, None, id="only the segment"),
    ],
)
def test_the_audit_and_show_agree_on_the_log_start(
    tmp_path, epoch_start, listed, has_checkpoints, deleted_below, shown_start
):
    folder = LogDir(tmp_path)
    segment = folder.segment("orders", 0, [builders.batch(200, 10)], base_offset=200)
    epochs = [] if epoch_start is None else [(0, epoch_start)]
    segment.with_name("leader-epoch-checkpoint").write_bytes(leader_epoch_checkpoint(epochs))
    if listed:
        folder.log_starts["orders", 0] = listed
    if has_checkpoints:
        folder.finish()
    run, tables = measure(tmp_path)
    (log,) = run.to_facts().copied_logs.values()
    assert log.deleted_below == deleted_below
    assert log.copied_from == log.complete_from == max(200, deleted_below)
    assert log.is_final == has_checkpoints

    (values,) = list_replica_rows(run)
    row = dict(zip((column.name for column in silver.REPLICA.columns), values, strict=True))
    older_row = row | {"deleted_below_offset": None, "copied_from_offset": None}
    for replica in (row, older_row):
        copy = CopyTables(tables.stored, {}, (), [replica])
        assert copy.find_deleted_below(replica) == deleted_below
        assert copy.find_start(replica) == log.copied_from
        assert find_log_start(copy, ("orders", 0)) == shown_start


def test_a_topic_has_all_partitions_up_to_the_highest_that_is_named(tmp_path):
    folder = LogDir(tmp_path)
    folder.segment("orders", 0, [builders.batch(0, 10)])
    folder.finish(high_watermarks={("orders", 1): 0, ("orders", 2): 7})
    run, _ = measure(tmp_path)
    in_transactions = [Partition("orders", 4), Partition("deleted", 1)]
    partitions = TopicPartitions(run._replace(select=lambda _: in_transactions).to_facts())
    # Partition 1 was never written.
    assert [key.partition for key in partitions.list_partitions("orders")] == [0, 2, 3, 4]
    assert partitions.topics == {"orders"}
    assert partitions.list_topics_with_gaps() == ["orders"]


@pytest.mark.spark
@pytest.mark.slow
def test_a_rewind_is_out_of_range_after_retention_as_after_delete_records(tmp_path):
    recording = Path(__file__).parents[2] / "faults" / "retention-is-no-log-start"
    unpack_archive(recording / "logs.tar.gz", tmp_path)
    findings = find_repeated_rewinds(harness.read(tmp_path / "logs"))
    texts = {finding.topic: finding.explanation for finding in findings}
    assert texts["clicks"] == texts["views"].replace("views", "clicks")
    assert "44" in find_numbers(texts["clicks"])
