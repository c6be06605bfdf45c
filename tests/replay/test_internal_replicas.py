"""Replicas of the internal topics are compared by the leader epochs of their records."""

import pytest

from tests.support import builders, harness
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.spark


@shared_fixture
def all_findings(root, leader_epochs, high_watermark):
    for broker_id, epochs in enumerate(([0, 1, 1], leader_epochs)):
        value = builders.txn_value(builders.EMPTY)
        batches = [
            builders.txn_entry(offset, "app", value, partition_leader_epoch=leader_epoch)
            for offset, leader_epoch in enumerate(epochs)
        ]
        log = LogDir(root, broker_id)
        log.segment("__transaction_state", 0, batches)
        log.finish(high_watermarks=dict.fromkeys(log.log_ends, high_watermark))
    return harness.find(root)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("leader_epochs", "high_watermark", "expected"),
    [
        pytest.param([0, 0], 2, [("same_offset_other_bytes", 1)], id="acknowledged"),
        pytest.param([0, 0], 1, [], id="not acknowledged"),
        pytest.param([0, 1], 2, [], id="lagging"),
    ],
)
def test_a_coordinator_record_that_a_new_leader_replaced(all_findings, expected):
    findings = [row for row in all_findings if row["code"] == "replica_divergence"]
    assert [(row["class"], row["first_offset"]) for row in findings] == expected
