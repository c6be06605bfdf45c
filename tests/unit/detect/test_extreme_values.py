"""Values at the ends of their range, in batches with a valid checksum."""

from schemas.codes import OFFSETS_TOPIC
from tests import builders, harness
from tests.builders import COMMIT, Rec
from tests.log_layout import LogDir
from tests.unit.detect.small import start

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
