"""Which offset commits count, wait or are superseded, and how close a commit came to the marker before it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pipeline.replay.offsets import CommitRecord, MarkerRecord, OffsetsReplay
from tests.support.builders import ABORT, COMMIT

PLAIN = CommitRecord(0, "g", "t", 0, 5, 0, 0, 0, False, -1, -1)
TOMBSTONE = PLAIN._replace(committed_offset=None)
TXN = PLAIN._replace(is_transactional=True, producer_id=7, producer_epoch=3)
OTHER_TXN = TXN._replace(producer_id=8)
COMMITS = MarkerRecord(0, 7, COMMIT, 0, 0)
ABORTS = COMMITS._replace(type=ABORT)
OTHER_COMMITS, OTHER_ABORTS = COMMITS._replace(producer_id=8), ABORTS._replace(producer_id=8)
GROUP, NO_GROUP = "the group's record", "the group's tombstone"


def replay(events, state=None):
    """Applies events at offsets 0, 1, ... and returns the outcomes in the order in which they were decided."""
    state, outcomes = state or OffsetsReplay(), []
    for offset, event in enumerate(events):
        if isinstance(event, CommitRecord):
            outcomes += state.apply_commit(event._replace(record_offset=offset))
        elif isinstance(event, MarkerRecord):
            outcomes += state.apply_marker(event._replace(offset=offset))
        else:
            outcomes += state.apply_group("g", is_tombstone=event == NO_GROUP)
    return outcomes + state.list_unsettled()


def describe(commit):
    """Names the outcome, the marker that decided it ("at") and the record that counted until then ("after")."""
    marker = "" if commit.marker_offset is None else f" at {commit.marker_offset}"
    previous = f" after {commit.previous.record_offset}" if commit.previous else ""
    return commit.outcome + marker + previous


OUTCOMES = [
    # A plain commit counts at once, even if it is lower, and a tombstone removes it.
    ([PLAIN, PLAIN._replace(committed_offset=6)], "materialised, materialised after 0"),
    ([PLAIN, PLAIN._replace(committed_offset=2)], "materialised, materialised after 0"),
    ([PLAIN, TOMBSTONE, PLAIN], "materialised, deleted after 0, materialised"),
    # A transactional commit waits for the first marker of its producer.
    ([TXN], "pending"),
    ([PLAIN, TXN], "materialised, pending after 0"),
    ([TXN, COMMITS], "materialised at 1"),
    ([TXN, ABORTS], "aborted at 1"),
    ([TXN, COMMITS._replace(type=None)], "undecided at 1"),
    ([TXN, OTHER_COMMITS], "pending"),
    ([COMMITS], ""),
    ([TXN, COMMITS, ABORTS], "materialised at 1"),
    ([TXN, COMMITS, TXN, COMMITS], "materialised at 1, materialised at 3 after 0"),
    # The most recent record wins, not the last marker (KAFKA-14505).
    ([TXN, TXN, COMMITS], "superseded, materialised at 2"),
    ([TXN, PLAIN, COMMITS], "superseded at 2 after 1, materialised"),
    ([PLAIN, TXN, COMMITS], "materialised, materialised at 2 after 0"),
    ([TXN, COMMITS, PLAIN], "materialised at 1, materialised after 0"),
    ([TXN, OTHER_TXN, OTHER_COMMITS, COMMITS], "superseded at 3 after 1, materialised at 2"),
    ([TXN, OTHER_TXN, OTHER_ABORTS, COMMITS], "materialised at 3, aborted at 2"),
    # A tombstone also removes what is pending, and it waits for no marker.
    ([TXN, OTHER_TXN, TOMBSTONE, COMMITS], "deleted, deleted, deleted"),
    ([TXN, TOMBSTONE, TXN, COMMITS], "deleted, deleted, materialised at 3"),
    (
        [PLAIN, TXN._replace(committed_offset=None), ABORTS, PLAIN],
        "materialised, deleted after 0, materialised",
    ),
    # A group that is deleted while its commit waits has no offset until it exists again (KAFKA-19163).
    ([TXN, NO_GROUP, COMMITS], "no_group at 2"),
    ([TXN, NO_GROUP, COMMITS, GROUP], "materialised at 2"),
    ([TXN, NO_GROUP, GROUP, COMMITS], "materialised at 3"),
    ([TXN, NO_GROUP, COMMITS, OTHER_TXN], "materialised at 2, pending after 0"),
    ([NO_GROUP, TXN, COMMITS], "materialised at 2"),
    ([TXN, COMMITS, NO_GROUP], "materialised at 1"),
    ([TXN, NO_GROUP, ABORTS], "aborted at 2"),
    ([TXN, NO_GROUP, COMMITS, TOMBSTONE], "materialised at 2, deleted after 0"),
]


@pytest.mark.parametrize(("events", "expected"), OUTCOMES)
def test_what_becomes_of_each_commit(events, expected):
    in_log_order = sorted(replay(events), key=lambda commit: commit.record.record_offset)
    assert ", ".join(map(describe, in_log_order)) == expected


def test_each_group_topic_and_partition_has_its_own_offset():
    keys = [{}, {"group_id": "h"}, {"topic": "u"}, {"partition": 1}]
    outcomes = replay([PLAIN._replace(**key) for key in keys] * 2)
    first_records = [commit.record for commit in outcomes[:4]]
    assert [commit.previous for commit in outcomes] == [None] * 4 + first_records


def txn_at(append_ms, requested_ms=0, **fields):
    return TXN._replace(append_ms=append_ms, commit_timestamp_ms=requested_ms, **fields)


RESENT = [TXN, COMMITS, COMMITS._replace(ms=50)]
RACES = {
    # Events, with the marker at time 0; then `race_ms` and `is_before_marker` of the last commit.
    "soon after the marker": ([COMMITS, txn_at(6)], 6, False),
    "requested before the marker": ([COMMITS, txn_at(6, -1)], 6, True),
    "long after the marker": ([COMMITS, txn_at(90_000)], 90_000, False),
    "the clock went back": ([COMMITS, txn_at(-400, -402)], -400, False),
    "another leader": ([COMMITS, txn_at(6, -1, leader_epoch=1)], None, False),
    "the commit has no time": ([COMMITS, txn_at(None)], None, False),
    "the marker has no time": ([COMMITS._replace(ms=None), txn_at(6)], None, False),
    "the second record of the first batch": ([COMMITS, txn_at(4), txn_at(4)], 4, False),
    "the second batch": ([COMMITS, txn_at(4), txn_at(9)], None, False),
    "a first transaction": ([TXN], None, False),
    "a plain commit": ([COMMITS, PLAIN], None, False),
    "the marker of another producer": ([OTHER_COMMITS, TXN], None, False),
    "requested before a resent marker only": ([*RESENT, txn_at(60, 10)], 10, False),
    "requested before both markers": ([*RESENT, txn_at(60, -1)], 10, True),
    "resent by another leader": (
        [COMMITS._replace(leader_epoch=1), COMMITS, txn_at(6, -1)],
        6,
        False,
    ),
    "the next transaction": ([COMMITS, txn_at(2), COMMITS._replace(ms=9), txn_at(12, 8)], 3, True),
}


@pytest.mark.parametrize(("events", "race_ms", "is_before_marker"), RACES.values(), ids=RACES)
def test_how_close_a_commit_came_to_the_marker_before_it(events, race_ms, is_before_marker):
    for ending in ([], [COMMITS]):
        last = replay(events + ending)[-1]
        assert (last.race_ms, last.is_before_marker) == (race_ms, is_before_marker)


VALUES = st.none() | st.integers(0, 3)
RECORDS = st.builds(
    CommitRecord._replace,
    st.sampled_from([PLAIN, TXN, OTHER_TXN]),
    partition=st.integers(0, 1),
    committed_offset=VALUES,
)
MARKERS = st.builds(COMMITS._replace, producer_id=st.integers(7, 8), type=VALUES)


@given(st.lists(RECORDS | MARKERS, max_size=30))
def test_each_record_is_decided_once_and_the_last_decision_holds(events):
    state, latest = OffsetsReplay(), {}
    outcomes = replay(events, state)
    offsets = [offset for offset, event in enumerate(events) if isinstance(event, CommitRecord)]
    assert sorted(commit.record.record_offset for commit in outcomes) == offsets
    for commit in outcomes:
        if commit.outcome == "materialised":
            latest["g", "t", commit.record.partition] = commit.record
        elif commit.record.committed_offset is None:
            latest.pop(("g", "t", commit.record.partition), None)
    assert latest == state.materialised
