"""Each condition and key of the SQL that finds a member's first commit and the commits that the race can have hit."""

from dataclasses import replace

from pipeline.applications.by_position.race_starts import _COMPARED, _MAX_STARTS, _STARTS
from tests.detect import given_offsets
from tests.detect.given_facts import for_cases, give_tables
from tests.detect.given_offsets import (
    FOLLOWER_ID,
    KEY,
    OTHER_COPY_ID,
    OTHER_KEYS,
    REPLICAS,
    generation,
)
from tests.support.shared_fixtures import shared_fixture

GROUPS = [(0, "billing"), (0, "stock"), (1, "billing")]
FIXED_EPOCH = 9
NEWEST_START = replace(_STARTS, sql=_STARTS.sql.replace(str(_MAX_STARTS), "1"))
"""The query with a limit of one start for each group, so that a case needs few rows to pass the limit."""


def commit(record_offset, *, race_ms=None, leader_epoch=3, **changes):
    """Returns the rows of one commit in `silver.transaction_input` and `silver.committed_offset`."""
    row = {
        **KEY,
        "record_offset": record_offset,
        "marker_offset": record_offset + 1,
        "outcome": "committed",
        "first_offset": 75,
        "committed_offset": 80,
        "producer_id": 7,
        "producer_epoch": 0,
        **changes,
    }
    same = {name: row[name] for name in (*KEY, "marker_offset", "producer_id")}
    logged = given_offsets.commit(record_offset, 80, race_ms=race_ms, leader_epoch=leader_epoch)
    return row, logged | same


def find_starts(commits, generations=()):
    inputs, logged = zip(*commits, strict=True)
    select = give_tables(
        transaction_input=inputs,
        committed_offset=logged,
        group_metadata=generations,
        replica=REPLICAS,
    )
    leaders = [(0, 0, FIXED_EPOCH, 0)]
    return list(select(NEWEST_START, groups=GROUPS, fixed_spans=[], fixed_leaders=leaders))


@shared_fixture
def earlier_offsets(commits, generations):
    """Returns the commits before each start."""
    starts = find_starts(commits, generations)
    return sorted([row.record_offset for row in start.earlier] for start in starts)


def restart(**changes):
    return commit(20, producer_epoch=1, **changes)


OLD = commit(10, owner_member_id="old")
STEADY = [OLD, commit(20)]
NEIGHBOURS = {name: OTHER_KEYS[name] for name in ("copy", "group_id", "topic", "partition")}


@for_cases(
    ("commits", "generations", "expected"),
    {
        "the same producer": (STEADY, [], []),
        "a new epoch": ([OLD, restart()], [], [[10]]),
        "a new epoch of the same member": ([OLD, restart(owner_member_id="old")], [], []),
        "a new producer": ([OLD, commit(20, producer_id=8)], [], [[10]]),
        "a new member": ([OLD, commit(20, owner_member_id="new")], [], [[10]]),
        "an aborted start": ([OLD, restart(outcome="aborted")], [], []),
        "a start without a marker": ([OLD, restart(marker_offset=None)], [], []),
        "a start without a known offset": ([OLD, restart(first_offset=None)], [], []),
        "an abort between": (
            [OLD, commit(15, outcome="aborted", producer_epoch=1), restart()],
            [],
            [[15, 10]],
        ),
        "an abort without a restart": (
            [OLD, commit(15, outcome="aborted"), commit(20)],
            [],
            [[15, 10]],
        ),
        "an abort in another partition": (
            [OLD, commit(15, outcome="aborted", partition=1), commit(20)],
            [],
            [],
        ),
        "aborts have their own limit": (
            [
                OLD,
                restart(),
                commit(25, outcome="aborted", producer_epoch=1),
                commit(30, producer_epoch=1),
            ],
            [],
            [[10], [25, 20, 10]],
        ),
        "an open commit between": ([OLD, commit(15, outcome="undecided"), restart()], [], [[10]]),
        "a row that a night repeats": ([OLD, commit(10, is_carried=True), restart()], [], [[10]]),
        **{
            f"a commit with another {name}": (
                [OLD, commit(15, producer_epoch=1, **{name: value}), restart()],
                [],
                [[10]],
            )
            for name, value in NEIGHBOURS.items()
        },
        "a group that is not wanted": ([commit(10, group_id="x"), restart(group_id="x")], [], []),
        "a copy that is not wanted": ([commit(10, copy=2), restart(copy=2)], [], []),
        "one start above the limit": (
            [OLD, restart(), commit(30, producer_epoch=2)],
            [],
            [[20, 10]],
        ),
        "each copy has its own limit": (
            [OLD, restart(), commit(10, copy=1), restart(copy=1)],
            [],
            [[10], [10]],
        ),
        "each group has its own limit": (
            [
                OLD,
                restart(),
                commit(12, group_id="stock"),
                commit(22, group_id="stock", producer_id=8),
            ],
            [],
            [[10], [12]],
        ),
        "a rebalance between": (STEADY, [generation(15)], [[10]]),
        "a rebalance before": (STEADY, [generation(9)], []),
        "a rebalance before and between": (STEADY, [generation(9), generation(15)], [[10]]),
        "a rebalance after": (STEADY, [generation(22)], []),
        "an empty generation": (STEADY, [generation(15, member_count=0)], []),
        "a rebalance of another group": (STEADY, [generation(15, group_id="stock")], []),
        "a rebalance in another copy": (STEADY, [generation(15, replica_id=OTHER_COPY_ID)], []),
        "a rebalance that only a follower has": (
            STEADY,
            [generation(15, replica_id=FOLLOWER_ID)],
            [],
        ),
    },
)
def test_which_commit_is_a_start(earlier_offsets, expected):
    assert earlier_offsets == expected


@shared_fixture
def start(commits):
    (found,) = find_starts([*commits, restart()])
    return found


def of_other_group(record_offset, **changes):
    return commit(record_offset, group_id="stock", **changes)


@for_cases(
    ("commits", "is_exposed"),
    {
        "after no marker": ([OLD], False),
        "with a measured gap": ([commit(10, race_ms=0)], True),
        "under a leader with the fix": ([commit(10, race_ms=0, leader_epoch=FIXED_EPOCH)], False),
        "after a marker": ([of_other_group(8), OLD], True),
        "before the marker": ([of_other_group(8, marker_offset=11), OLD], False),
        "a marker of another producer": ([of_other_group(8, producer_id=8), OLD], False),
        "a marker of another leader": ([of_other_group(8, leader_epoch=2), OLD], False),
        "a marker in another partition": ([of_other_group(8, offsets_partition=1), OLD], False),
        "a marker in another copy": ([commit(8, copy=1), OLD], False),
        "a gap in another partition": (
            [of_other_group(10, race_ms=0, offsets_partition=1), OLD],
            False,
        ),
        "a gap in another copy": ([commit(10, race_ms=0, copy=1), OLD], False),
    },
)
def test_which_commit_follows_a_marker_in_the_same_memory(start, is_exposed):
    assert [row.is_exposed for row in start.earlier] == [is_exposed]


@for_cases(
    ("commits", "first_offset"),
    {
        "the same marker": ([OLD, commit(18, partition=1, marker_offset=21)], 18),
        "another marker": ([OLD, commit(18, partition=1)], 20),
        "another group": ([OLD, of_other_group(18, marker_offset=21)], 20),
        "another copy": ([OLD, commit(18, copy=1, marker_offset=21)], 20),
    },
)
def test_the_first_commit_of_the_transaction(start, first_offset):
    assert start.txn_record_offset == first_offset


@shared_fixture
def compared():
    """Each range has its own output, whose name says how it differs from a loss within offsets 80 to 84."""
    usual = {
        "group_id": "billing",
        "topic": "orders",
        "partition": 0,
        "first_offset": 80,
        "last_offset": 84,
        "effect": "lost",
        "is_exact": True,
    }
    changes = [
        {"output": "both ends", "first_offset": 79, "last_offset": 80},
        {"output": "both ends", "first_offset": 84, "last_offset": 85},
        {"output": "before", "first_offset": 79, "last_offset": 79},
        {"output": "after", "first_offset": 85, "last_offset": 85},
        {"output": "repeated", "effect": "repeated"},
        {"output": "not exact", "is_exact": False},
        {"output": "another group", "group_id": "stock"},
        {"output": "another topic", "topic": "refunds"},
        {"output": "another partition", "partition": 1},
    ]
    select = give_tables(delivery_range=[usual | change for change in changes])
    span = "billing", "orders", 0, 80, 84
    return sorted(select(_COMPARED, spans=[(0, *span, True), (1, *span, False)]))


def test_only_exact_ranges_with_the_same_records_and_effect_are_compared(compared):
    found = [(row.number, row.output, row.first_offset, row.last_offset) for row in compared]
    assert found == [(0, "both ends", 79, 85), (1, "repeated", 80, 84)]
