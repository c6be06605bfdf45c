"""Records that an unclean election lost are counted and named; what was sent again is not lost."""

from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from tests.spark.audits import list_findings, run_audit
from tests.support import builders
from tests.support.log_layout import LogDir
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def _build_batches(*batches: tuple[int, int, int]) -> list[bytes]:
    """Builds a batch of one record for each (producer id, sequence, leader epoch), from offset 0 on."""
    return [
        builders.batch(
            offset, producer_id=producer, producer_epoch=0, base_sequence=sequence,
            partition_leader_epoch=epoch,
        )
        for offset, (producer, sequence, epoch) in enumerate(batches)
    ]  # fmt: skip


def test_what_only_the_older_replica_has_is_reported(spark: SparkSession, tmp_path: Path) -> None:
    old, new = LogDir(tmp_path / "in", 1), LogDir(tmp_path / "in", 2)
    shared = [(1, 0, 0), (1, 1, 0)]
    for topic, after in {
        "lost": [(2, 0, 1)],
        "partly": [(2, 0, 1), (1, 2, 1)],
        "resent": [(2, 0, 1), (1, 2, 1), (1, 3, 1)],
    }.items():
        old.segment(topic, 0, _build_batches(*shared, (1, 2, 0), (1, 3, 0)))
        new.segment(topic, 0, _build_batches(*shared, *after))
    old.finish(high_watermarks=old.log_ends)
    new.finish(high_watermarks=new.log_ends)
    explanations = {
        finding["topic"]: find_numbers(finding["explanation"])[5:]
        for finding in list_findings(run_audit(spark, tmp_path / "in", tmp_path / "out"))
        if finding["code"] == "replica_divergence"
    }
    # The high watermark. Then the broker that lacks records, their number, the other broker, offsets and producer.
    assert explanations == {
        "lost": ["4", "2", "2", "1", "2..3", "1"],
        "partly": ["4", "2", "1", "1", "3", "1"],
        "resent": ["4"],
    }
