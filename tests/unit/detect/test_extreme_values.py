"""Values at the ends of their range, in batches with a valid checksum."""

import pytest

from schemas.codes import OFFSETS_TOPIC
from tests import builders, harness
from tests.builders import COMMIT, Rec
from tests.log_layout import LogDir
from tests.unit.detect.small import TOPIC, start

MIN, MAX = -(2**63), 2**63 - 1


def test_the_largest_producer_id_is_an_id_like_any_other(tmp_path):
    logs = start(MAX)
    logs.transaction(0, MAX)
    assert logs.audit(tmp_path) == set()
    assert harness.read(tmp_path).tables["partition_txn"]["producer_id"].to_pylist() == [MAX]


def test_a_marker_of_no_time_is_in_no_race(tmp_path):
    producer = {"producer_id": 1, "producer_epoch": 0}
    commit = [Rec(builders.offset_key("readers", "orders", 0), builders.offset_value(5))]
    batches = [
        builders.batch(0, commit, transactional=True, base_sequence=0, **producer),
        builders.marker(1, COMMIT, timestamp_ms=MIN + 1, **producer),
        builders.batch(2, commit, transactional=True, base_sequence=1, **producer),
        builders.marker(3, COMMIT, **producer),
    ]
    log = LogDir(tmp_path)
    log.segment(OFFSETS_TOPIC, 0, batches)
    log.finish()
    assert harness.read(tmp_path).tables["committed_offset"]["race_ms"].to_pylist() == [None, None]


@pytest.mark.parametrize("is_legacy", [False, True])
def test_an_offset_that_leaves_no_end_of_the_log_is_damage(is_legacy, tmp_path):
    build = builders.legacy_message if is_legacy else builders.batch
    log = LogDir(tmp_path)
    log.segment(TOPIC, 0, [build(0)])
    log.finish(clean=False)
    with next(tmp_path.rglob("*.log")).open("ab") as file:
        file.write(build(MAX))
    audit = harness.read(tmp_path)
    assert [replica.log_end_offset for replica in audit.replicas] == [1]
    assert "damaged_log" in {finding["code"] for finding in audit.findings}
