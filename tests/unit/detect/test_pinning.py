"""Where read_committed consumers wait, and what waits there."""

from dataclasses import replace

import pyarrow as pa
import pytest

from pipeline.detect import lso_pinned
from pipeline.settings.config import Config
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from tests import harness, stored_output
from tests.unit.detect.handmade import make_facts


def _find_pin(transaction=(), config=None, **log):
    """Returns the finding about a transaction that is open from offset 10 of a log that ends at 30."""
    replica = (
        make_facts().replicas[0]._replace(log_end_offset=30, is_one_instant=False)._replace(**log)
    )
    row = stored_output.row(silver.PARTITION_TXN, replica_id=replica.replica_id, topic="t")
    row |= {"is_open": True, "judgement": "open", "first_offset": 10} | dict(transaction)
    (finding,) = lso_pinned.find(
        replace(make_facts(config, partition_txn=[row]), replicas=[replica])
    )
    return finding


@pytest.mark.parametrize(("log_start", "lso"), [(0, 10), (10, 10), (25, 25)])
def test_delete_records_moves_the_last_stable_offset_but_not_the_finding(log_start, lso):
    finding = _find_pin(log_start_offset=log_start, cleaner_offset=4)
    assert finding.title == f"read_committed consumers of t-0 wait at offset {lso}"
    assert f"holds the last stable offset at {lso}, the log ends at 30" in finding.explanation
    assert f"cannot pass {lso}." in finding.explanation
    assert ("began at 10, the log starts at 25" in finding.explanation) == (lso == 25)
    assert finding.first_offset == 10
    title = _find_pin({"topic": OFFSETS_TOPIC}, log_start_offset=log_start).title
    assert title.endswith(f"holds the last stable offset of {OFFSETS_TOPIC}-0 at {lso}")


@pytest.mark.parametrize(
    ("read_until_ms", "copy_started_ms", "has_age"),
    [
        (100_000, None, False),
        (100_000, 3_700_000, True),
        (3_700_000, 100_000, True),
        (None, None, False),
    ],
)
def test_the_age_reaches_to_the_newest_record_or_the_start_of_the_copy(
    read_until_ms, copy_started_ms, has_age
):
    config = Config(copy_started_ms=copy_started_ms)
    text = _find_pin({"after_ms": 100_000}, config, read_until_ms=read_until_ms).explanation
    assert ("open for at least" in text) == ("open for at least 60 min." in text) == has_age


def test_tiered_storage_waits_too():
    text = _find_pin(local_log_start_offset=5).explanation
    assert "Tiered storage copies no segment that reaches offset 10:" in text
    assert "Tiered" not in _find_pin().explanation


def test_a_hanging_offset_commit_blocks_compaction():
    """The case that strimzi-debugging published: `__consumer_offsets-27`, June 2022."""
    offset = 913095344
    commit = {"topic": OFFSETS_TOPIC, "partition": 27, "first_offset": offset}
    orphan = commit | {"judgement": "orphan_producer"}
    hang = _find_pin(orphan, log_end_offset=933607637, cleaner_offset=offset)
    assert (hang.severity, hang.certainty, hang.first_offset) == ("critical", "proven", offset)
    assert f"the cleaner reached offset {offset}" in hang.explanation
    legal = _find_pin(commit, log_end_offset=933607637)
    assert legal.severity == "info"
    assert "Compaction" not in legal.explanation


@pytest.mark.parametrize(
    ("lso", "records", "size_bytes"),
    [(0, 9, 300), (3, 6, 300), (5, 4, 210), (9, 2, 50), (10, 1, 50), (11, None, None)],
)
def test_records_and_bytes_that_wait(lso, records, size_bytes):
    """Five records, two that the cleaner left of three, a marker, and two records in a later segment."""
    batches = {
        "replica_id": [1, 1, 1, 1],
        "base_offset": [0, 5, 8, 9],
        "last_offset": [4, 7, 8, 10],
        "records_count": [5, 2, 1, 2],
        "is_control": [False, False, True, False],
        "position": [0, 90, 180, 0],
        "segment_id": [0, 0, 0, 9],
    }
    facts = replace(
        make_facts(),
        list_readers=harness.Tables(batch=pa.table(batches)).divide,
        replicas=[make_facts().replicas[0]._replace(replica_id=1, topic="t")],
        segments=[
            {"replica_id": 1, "segment_id": base, "base_offset": base}
            | {"size_bytes": size, "readable_bytes": size}
            for base, size in ((0, 250), (9, 50))
        ],
    )
    waiting = lso_pinned._measure_waiting(facts, {1: lso})
    assert [by_replica.get(1) for by_replica in waiting] == [records, size_bytes]
