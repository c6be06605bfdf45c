"""Each condition and key of `offset_race`, which decides mostly in SQL. All cases share each query.

KAFKA-17507 needs a marker and the next commit of the same producer in the memory of one old group coordinator. A
consumer gets the wrong offset only when it fetches it, which follows a new generation of its own group.
"""

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.detect import offset_race
from pipeline.detect.offset_race import _EXPOSED_MARKERS, _UNJUDGED, _WINDOWS
from pipeline.replay.columns import UNSET
from pipeline.replay.version_bounds import name_value_format
from tests.detect.given_facts import for_cases, give_tables, make_facts
from tests.detect.given_offsets import (
    FOLLOWER_ID,
    LOGS,
    NOW_MS,
    OFFSETS_ID,
    OTHER_COPY_ID,
    OTHER_GROUP_KEYS,
    OTHER_PARTITION_ID,
    REPLICAS,
    commit,
    generation,
)
from tests.support.shared_fixtures import shared_fixture

FIXED_EPOCH = 9
"""The leader of this epoch has written a format of Kafka 4.1."""
FIXED = Segment(1, OFFSETS_ID, "", 0, formats=[(FIXED_EPOCH, name_value_format(4), 0, NOW_MS)])


def find(commits, generations=()):
    """Returns the class of each finding, and the offsets that it cites."""
    select = give_tables(
        committed_offset=commits, group_metadata=generations, replica=REPLICAS, partition_txn=[]
    )
    findings = offset_race.find(make_facts(select, LOGS, segments=[FIXED]))
    return sorted((row.label, *(place.offset for place in row.places)) for row in findings)


@shared_fixture
def signs(commits):
    return find(commits)


QUICK = commit(10, 80, race_ms=0)
NEXT_QUICK = commit(12, 85, race_ms=0)
SLOW = commit(12, 85, race_ms=250)
BYPASS = SLOW | {"is_before_marker": True}


@for_cases(
    ("commits", "expected"),
    {
        "in the same millisecond": ([QUICK], [("window", 10)]),
        "the clock went back": ([QUICK | {"race_ms": -1}], []),
        "last in the window": ([QUICK | {"race_ms": 249}], [("window", 10)]),
        "after the window": ([SLOW], []),
        "after no marker": ([QUICK | {"race_ms": None}], []),
        "a plain commit": ([QUICK | {"is_transactional": False}], []),
        "a leader with the fix": ([QUICK | {"leader_epoch": FIXED_EPOCH}], []),
        "two windows": ([QUICK, NEXT_QUICK], [("window", 12)]),
        **{
            f"a window with another {name}": (
                [QUICK, NEXT_QUICK | {name: value}],
                [("window", 10), ("window", 12)],
            )
            for name, value in (OTHER_GROUP_KEYS | {"producer_id": 8}).items()
        },
        "a bypass": ([BYPASS], [("bypass", 12)]),
        "a bypass and a window": ([QUICK, BYPASS], [("bypass", 12), ("window", 10)]),
        "a second bypass under a leader with the fix": (
            [BYPASS, BYPASS | {"record_offset": 14, "leader_epoch": FIXED_EPOCH}],
            [("bypass", 12)],
        ),
    },
)
def test_a_commit_soon_after_a_marker(signs, expected):
    assert signs == expected


@shared_fixture
def windows():
    late = {"producer_epoch": 1, "append_ms": 9}
    commits = [
        BYPASS | {"record_offset": 2, "append_ms": 1},
        commit(4, 70, race_ms=10, append_ms=2),
        commit(6, 75, race_ms=11, append_ms=3),
        commit(8, 80, race_ms=90, append_ms=4),
        BYPASS | late,
    ]
    select = give_tables(committed_offset=commits)
    return list(select(_WINDOWS, window_ms=250, fixed_spans=[], fixed_leaders=[]))


def test_the_figures_cover_only_the_commits_in_a_window(windows):
    (row,) = windows
    assert (row.commit_count, row.within_10_count) == (3, 1)
    assert (row.shortest_ms, row.median_ms, row.longest_ms) == (10, 11, 90)
    assert (row.first_ms, row.last_ms, row.producer_epoch) == (2, 4, 0)


@shared_fixture
def rewinds(commits, generations):
    return [sign for sign in find(commits, generations) if sign[0] != "window"]


HIGHER = commit(10, 80, race_ms=0)
UNEXPOSED = HIGHER | {"race_ms": None}
LOWER = commit(
    20, 79, previous_committed_offset=80, previous_record_offset=10, previous_is_transactional=True
)
BOTH = [HIGHER, LOWER]
REBALANCE = [generation(15)]
REGRESSION = [("regression", 10, 15, 20)]


@for_cases(
    ("commits", "generations", "expected"),
    {
        "lower by one": (BOTH, REBALANCE, REGRESSION),
        "equal": ([HIGHER, LOWER | {"committed_offset": 80}], REBALANCE, []),
        "back to 0": ([HIGHER, LOWER | {"committed_offset": 0}], REBALANCE, REGRESSION),
        "back to no offset": ([HIGHER, LOWER | {"committed_offset": -1}], REBALANCE, []),
        "pending": ([HIGHER, LOWER | {"outcome": "pending"}], REBALANCE, []),
        "long after the marker": ([HIGHER | {"race_ms": 60_000}, LOWER], REBALANCE, REGRESSION),
        "the clock went back": ([HIGHER | {"race_ms": -1}, LOWER], REBALANCE, []),
        "a leader with the fix": ([HIGHER | {"leader_epoch": FIXED_EPOCH}, LOWER], REBALANCE, []),
        "a later leader": (
            [HIGHER | {"leader_epoch": 2}, LOWER],
            REBALANCE,
            [("healed", 10, 15, 20)],
        ),
        "after no marker": ([UNEXPOSED, LOWER], REBALANCE, []),
        **{
            f"only a commit with {name} {value} follows a marker": (
                [UNEXPOSED, HIGHER | {name: value}, LOWER],
                REBALANCE,
                [],
            )
            for name, value in [
                ("copy", 1),
                ("offsets_partition", 1),
                ("record_offset", 9),
                ("record_offset", 11),
            ]
        },
        "a generation before both": (BOTH, [generation(9)], []),
        "a generation just after the first": (BOTH, [generation(11)], [("regression", 10, 11, 20)]),
        "a generation just before the last": (BOTH, [generation(19)], [("regression", 10, 19, 20)]),
        "a generation after both": (BOTH, [generation(21)], []),
        "two generations": (BOTH, [generation(14), generation(15)], REGRESSION),
        "a generation of another group": (BOTH, [generation(15, group_id="stock")], []),
        "one in another partition": (BOTH, [generation(15, replica_id=OTHER_PARTITION_ID)], []),
        "one in another copy": (BOTH, [generation(15, replica_id=OTHER_COPY_ID)], []),
        "one that only a follower has": (BOTH, [generation(15, replica_id=FOLLOWER_ID)], []),
        "the record of a member": (BOTH, [generation(15, record_type=8)], []),
        "the tombstone of the group": (BOTH, [generation(15, generation_or_epoch=None)], []),
    },
)
def test_a_lower_commit_after_a_rebalance(rewinds, expected):
    assert rewinds == expected


@shared_fixture
def is_exposed(leader_epoch, spans, leaders):
    """The record has offset 10 and time 50, in partition 0 of copy 0."""
    select = give_tables()
    markers = [(0, 0, 10, leader_epoch, 50)]
    return any(select(_EXPOSED_MARKERS, markers=markers, fixed_spans=spans, fixed_leaders=leaders))


@for_cases(
    ("leader_epoch", "spans", "leaders", "expected"),
    {
        "no proof": (3, [], [], True),
        # A span has a copy, a start and an end.
        "a span of just that time": (3, [(0, 50, 51)], [], False),
        "a span after it": (3, [(0, 51, 52)], [], True),
        "a span before it": (3, [(0, 49, 50)], [], True),
        "a span of another copy": (3, [(1, 50, 51)], [], True),
        # A leader has a copy, a partition, a leader epoch and the offset of its proof.
        "a later record of its leader": (3, [], [(0, 0, 3, 11)], False),
        "a leader in another copy": (3, [], [(1, 0, 3, 11)], True),
        "the leader of another partition": (3, [], [(0, 1, 3, 11)], True),
        "the leaders before and after": (3, [], [(0, 0, 2, 9), (0, 0, 4, 11)], True),
        "the same record of an export": (None, [], [(0, 0, UNSET, 10)], False),
        "a later record of an export": (None, [], [(0, 0, UNSET, 11)], True),
    },
)
def test_what_a_proof_of_the_fix_covers(is_exposed, expected):
    assert is_exposed == expected


@shared_fixture
def unjudged_count(record):
    select = give_tables(committed_offset=[record])
    rows = select(_UNJUDGED, unknown=[(0, NOW_MS + 1)], window_ms=250)
    return sum(row.commit_count for row in rows)


@for_cases(
    ("record", "expected"),
    {
        "last in the window": (SLOW | {"race_ms": 249}, 1),
        "after the window": (SLOW, 0),
        "a bypass": (BYPASS, 1),
        "when the version is known": (BYPASS | {"append_ms": NOW_MS + 1}, 0),
        "in another copy": (BYPASS | {"copy": 1}, 0),
    },
)
def test_signs_on_brokers_of_an_unknown_version_are_counted(unjudged_count, expected):
    assert unjudged_count == expected
