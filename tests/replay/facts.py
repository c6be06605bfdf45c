"""Ordinary facts of one partition and its coordinator. Each test case changes a few of them."""

import pytest

from pipeline.replay.coordinator_activity import CoordinatorActivity
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.expected_markers import ExpectedMarker
from tests.support import builders

NOW = 1_795_000_000_000
LATE = NOW + 200_000
"""Well beyond grace and clock skew (31 s), and beyond timeout and abort scan (120 s)."""
PATIENCE_MS = 31_000
TICK_MS = 1_000
"""A live coordinator writes this often. The time that certainly passed is shorter by one tick."""


def make_activity(until_ms, since_ms=None):
    since_ms = since_ms or until_ms - 300 * TICK_MS
    return CoordinatorActivity(until_ms, tuple(range(since_ms, until_ms + 1, TICK_MS)))


ONGOING = ExpectedMarker(
    transactional_id="id",
    has_marker=False,
    is_doubtful=False,
    status="ongoing",
    producer_epoch=0,
    state=builders.ONGOING,
    transaction_version=0,
    txn_timeout_ms=60_000,
    partition_count=2,
    leader_epoch=0,
    start_ms=NOW,
    added_ms=NOW,
)
PREPARED = ONGOING._replace(
    status="in_flight",
    state=builders.PREPARE_COMMIT,
    outcome=builders.COMMIT,
    prepare_epoch=0,
    prepare_ms=NOW + 50,
    prepare_leader_epoch=0,
)
COMPLETE = PREPARED._replace(state=builders.COMPLETE_COMMIT, complete_ms=NOW + 100)
PARTITION = PartitionCoverage(0, LATE, is_one_instant=False)
COORDINATOR = CoordinatorCoverage(LATE, NEVER, {0: make_activity(LATE)}, True, LATE)


def with_partition(**fields):
    return {"partition": PARTITION._replace(**fields)}


def with_coordinator(until_ms=LATE, **fields):
    coverage = COORDINATOR._replace(read_until_ms=until_ms, settled_until_ms=until_ms, **fields)
    return {"coordinator": coverage}


def with_activity(until_ms, coordinator_epoch=0):
    return with_coordinator(alive={coordinator_epoch: make_activity(until_ms)})


def with_tolerances(**fields):
    return {"tolerances": Tolerances(**fields)}


def with_copy_started(started_ms, until_ms=NOW):
    """The coordinator's log ends earlier, and its replica was current."""
    fields = {"read_until_ms": until_ms, "settled_until_ms": started_ms, "copied_ms": started_ms}
    return {"coordinator": COORDINATOR._replace(**fields)} | with_tolerances(
        copy_started_ms=started_ms
    )


def with_transaction(transaction, **fields):
    return {"transactions": [transaction._replace(**fields)]}


STOPPED = with_partition(read_until_ms=ALWAYS, is_one_instant=True)


def list_cases(table):
    """Turns a table of result -> name -> facts into test parameters."""
    return [
        pytest.param(facts, result, id=f"{result}: {name}")
        for result, cases in table.items()
        for name, facts in cases.items()
    ]
