"""Commits find their transactions in their own log, and reach their input partitions in a few rows."""

import pyarrow as pa
import pyarrow.compute as pc
import pytest

from pipeline.applications.by_count.ledger import combined_commits
from pipeline.applications.by_count.ledger.commits import COMMITS, DESCRIBED, TXNS, describe_commits
from pipeline.silver.ledger_logs import LedgerLog, TopicLifetime
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from tests.replay.rows import ABORT, COMMIT
from tests.support.stored_output import write_table

LOG = LedgerLog(
    replica_id=1,
    start_offset=0,
    unbroken_offset=0,
    end_offset=100,
    cleaner_offset=0,
    lacks_records=False,
    has_unread_records=False,
    has_true_end=True,
    lifetime=TopicLifetime(),
)
STORED_TXNS = [
    {"replica_id": 1, "producer_id": 7, "first_offset": 20},
    {"replica_id": 1, "producer_id": 9, "first_offset": 5, "marker_offset": 30, "marker_type": ABORT},
    {"replica_id": 1, "producer_id": 7, "first_offset": 10, "marker_offset": 12, "marker_type": COMMIT},
    {"replica_id": 2, "producer_id": 7, "first_offset": 3},
]  # fmt: skip


@pytest.fixture(scope="module")
def describe(tmp_path_factory):
    output = tmp_path_factory.mktemp("output")
    rows = [
        row | {"is_transactional": True, "transaction_offset": row["first_offset"]}
        for row in STORED_TXNS
    ]
    write_table(output, silver.PARTITION_TXN, rows, "run")
    txns = RunTables(str(output), "run").plan(TXNS)

    def describe(*commits, **log):
        logs = {(0, OFFSETS_TOPIC, at): LOG._replace(replica_id=at, **log) for at in (1, 2, 3)}
        usual = {"copy": 0, "offsets_partition": 1, "is_transactional": True, "outcome": "pending"}
        piece = pa.Table.from_pylist([usual | commit for commit in commits], COMMITS.schema)
        return pa.Table.from_batches(describe_commits(logs, txns, [piece])).to_pylist()

    return describe


@pytest.mark.parametrize(
    ("producer_id", "offset", "begins_at", "outcome"),
    [
        (7, 9, None, "undecided"),
        (7, 10, 10, "superseded"),
        (7, 11, 10, "superseded"),
        (7, 15, None, "undecided"),
        (7, 25, 20, "undecided"),
        (8, 25, None, "undecided"),
        (9, 4, None, "undecided"),
        (9, 25, 5, "aborted"),
        (10, 25, None, "undecided"),
    ],
)
def test_a_commit_belongs_to_the_open_transaction_of_its_producer(
    describe, producer_id, offset, begins_at, outcome
):
    (commit,) = describe({"producer_id": producer_id, "record_offset": offset})
    assert (commit["transaction_offset"], commit["outcome"]) == (begins_at, outcome)


def test_each_log_has_its_own_transactions(describe):
    commits = describe(
        *({"offsets_partition": at, "producer_id": 7, "record_offset": 11} for at in (2, 3, 1))
    )
    assert [commit["transaction_offset"] for commit in commits] == [3, None, 10]


@pytest.mark.parametrize(
    ("log", "first_offset", "reason"),
    [
        ({"unbroken_offset": 40}, 5, None),
        ({"unbroken_offset": 50, "cleaner_offset": 50}, 5, None),
        ({"unbroken_offset": 51, "cleaner_offset": 51}, None, "commits_compacted"),
        ({"unbroken_offset": 50, "cleaner_offset": 50, "start_offset": 1}, None, "commits_missing"),
        ({"has_unread_records": True}, None, "commits_missing"),
    ],
)
def test_a_range_has_a_start_only_if_no_commit_can_be_missing(describe, log, first_offset, reason):
    previous = {"previous_record_offset": 40, "previous_committed_offset": 5}
    plain = {"is_transactional": False, "outcome": "materialised", "record_offset": 50}
    (commit,) = describe(plain | previous, **log)
    assert (commit["first_offset"], commit["count_reason"]) == (first_offset, reason)
    assert commit["link"] is None


def test_combined_rows_bring_every_commit_to_its_partition():
    partitions = [("orders", 0), ("orders", 1), ("stock", 0)]
    commits = [
        {"topic": topic, "partition": partition, "record_offset": offset}
        for offset, (topic, partition) in enumerate(partitions * 5000)
    ]
    described = pa.RecordBatch.from_pylist(commits, DESCRIBED)
    combined = pa.Table.from_batches(combined_commits.combine_by_partition([described]))
    assert len(combined) == 6
    for number, (topic, partition) in enumerate(partitions):
        is_own = (pc.field("topic") == topic) & (pc.field("partition") == partition)
        unpacked, counts = combined_commits.unpack([combined.filter(is_own)])
        assert unpacked.equals(described[number::3])
        assert counts == [5000]
