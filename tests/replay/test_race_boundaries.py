"""The limits of the rule that an offset commit was requested before its producer's previous marker."""

from tests.detect.given_facts import for_cases
from tests.replay.test_offsets import COMMITS, replay, txn_at

MARKER = COMMITS._replace(ms=100)
UNDATED = COMMITS._replace(ms=None)


@for_cases(
    ("events", "race_ms", "is_before_marker"),
    {
        "requested 1 ms before the marker": ([MARKER, txn_at(100, 99)], 0, True),
        "requested with the marker": ([MARKER, txn_at(100, 100)], 0, False),
        "the clock went back by 1 ms": ([MARKER, txn_at(99, 99)], -1, False),
        "the request has no time": ([MARKER, txn_at(100, None)], 0, False),
        "only the resent marker has a time": ([UNDATED, MARKER, txn_at(100, 99)], 0, False),
        "later in the second batch": ([MARKER, txn_at(100), txn_at(101), txn_at(101)], None, False),
        "the longest gap that a column holds": ([COMMITS, txn_at(2**63 - 1)], 2**63 - 1, False),
        "a longer gap": ([COMMITS._replace(ms=-1), txn_at(2**63 - 1)], None, False),
    },
)
def test_the_gap_between_a_marker_and_the_next_commit(events, race_ms, is_before_marker):
    last = replay(events)[-1]
    assert (last.race_ms, last.is_before_marker) == (race_ms, is_before_marker)
