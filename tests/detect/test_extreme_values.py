"""Values at the ends of their range, in batches with a valid checksum."""

import pytest

from schemas.codes import OFFSETS_TOPIC
from tests.detect.small import TOPIC, start
from tests.support import builders, harness
from tests.support.builders import COMMIT, Rec
from tests.support.log_layout import LogDir
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

MIN, MAX = -(2**63), 2**63 - 1


@shared_fixture
def audit_of_largest_id(root):
    logs = start(MAX)
    logs.transaction(0, MAX)
    return logs.audit(root), harness.read(root).tables["partition_txn"]


def test_the_largest_producer_id_is_an_id_like_any_other(audit_of_largest_id):
    alarms, transactions = audit_of_largest_id
    assert alarms == set()
    assert transactions["producer_id"].to_pylist() == [MAX]


@shared_fixture
def offsets_without_time(root):
    producer = {"producer_id": 1, "producer_epoch": 0}
    commit = [Rec(builders.offset_key("readers", "orders", 0), builders.offset_value(5))]
    batches = [
        builders.batch(0, commit, transactional=True, base_sequence=0, **producer),
        builders.marker(1, COMMIT, timestamp_ms=MIN + 1, **producer),
        builders.batch(2, commit, transactional=True, base_sequence=1, **producer),
        builders.marker(3, COMMIT, **producer),
    ]
    log = LogDir(root)
    log.segment(OFFSETS_TOPIC, 0, batches)
    log.finish()
    return harness.read(root).tables["committed_offset"]


def test_a_marker_of_no_time_is_in_no_race(offsets_without_time):
    assert offsets_without_time["race_ms"].to_pylist() == [None, None]


@shared_fixture
def audit_of_largest_offset(root, is_legacy):
    build = builders.legacy_message if is_legacy else builders.batch
    log = LogDir(root)
    log.segment(TOPIC, 0, [build(0)])
    log.finish(clean=False)
    with next(root.rglob("*.log")).open("ab") as file:
        file.write(build(MAX))
    audit = harness.read(root)
    return audit, audit.findings


@pytest.mark.parametrize("is_legacy", [False, True])
def test_an_offset_that_leaves_no_end_of_the_log_is_damage(audit_of_largest_offset):
    audit, findings = audit_of_largest_offset
    assert [replica.log_end_offset for replica in audit.replicas] == [1]
    assert "damaged_log" in {finding["code"] for finding in findings}
