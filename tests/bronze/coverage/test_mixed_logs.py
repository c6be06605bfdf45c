"""A folder that mixes the segments of two logs is not checked. It does not discredit the audit's own tables."""

import pytest

from pipeline.bronze.coverage.files.missing_pieces import BEGINS_INSIDE
from tests.spark.audits import run_audit
from tests.support import builders
from tests.support.log_layout import LogDir

pytestmark = pytest.mark.spark


@pytest.mark.slow
def test_overlapping_segments_of_an_internal_topic(spark, tmp_path):
    value = builders.txn_value(builders.EMPTY)
    records = [builders.txn_entry(offset, f"id-{offset}", value) for offset in range(5)]
    broker = LogDir(tmp_path / "in")
    broker.segment("__transaction_state", 0, records[:4])
    broker.segment("__transaction_state", 0, records[2:])
    broker.segment("orders", 0, [builders.batch(0)])
    broker.finish()
    result = run_audit(spark, tmp_path / "in", tmp_path / "out")
    assert result.exit_code == 3
    assert any(BEGINS_INSIDE in text for text in result.summary["could_not_judge"])
