"""Published incidents that need a coordinator, a group or contents: the history in, the verdict out."""

from __future__ import annotations

import pytest

from pipeline.detect.content_duplicate import find_in_partition
from pipeline.replay.offsets import MarkerRecord, OffsetsReplay
from pipeline.replay.producer.repeats import Written, find_repeats
from tests.unit.replay.facts import (
    NOW,
)
from tests.unit.replay.test_offsets import COMMIT, commit, replay


def test_a_record_comes_twice_after_an_unneeded_epoch_bump() -> None:
    """Librdkafka 4953: value 77 at 15167 under epoch e and again at 15168 as sequence 0 of e + 1, one CreateTime."""
    first, again = Written(15167, 15167, 7, 3, 0, 5_000), Written(15168, 15168, 7, 4, 0, 5_000)
    (statement,) = find_in_partition(0, "my-topic-0011", 12, find_repeats(b"77", [first, again]))
    assert (statement.label, statement.severity, statement.certainty) == (
        "resent",
        "major",
        "consistent_with",
    )
    assert (statement.first_offset, statement.producer_id, statement.producer_epoch) == (
        15168,
        7,
        4,
    )
    same_epoch = again._replace(producer_epoch=3)
    assert list(find_repeats(b"77", [first, same_epoch])) == []


@pytest.mark.parametrize("regular_first", [False, True])
def test_a_regular_commit_overtakes_a_pending_one(regular_first: bool) -> None:
    """KAFKA-14505, pull request 15183: the higher record wins, not the later marker; 110 stands behind 100."""
    state = OffsetsReplay()
    offsets = (102, 101) if regular_first else (101, 102)
    pending = commit(offsets[0], 100, producer=10)
    plain = commit(offsets[1], 110)
    outcomes = []
    for record in sorted((pending, plain), key=lambda decision: decision.record_offset):
        outcomes += state.commit(record)
    outcomes += state.marker(MarkerRecord(103, 10, COMMIT, NOW, 0)) + state.end()
    outcome = {decision.record.record_offset: decision for decision in outcomes}
    assert outcome[plain.record_offset].outcome == "materialised"
    if regular_first:
        last = outcome[pending.record_offset]
        assert last.outcome == "materialised"
        assert last.previous is not None
        assert last.previous.committed_offset == 110
    else:
        assert outcome[pending.record_offset].outcome == "superseded"
    assert outcome[plain.record_offset].previous is None


def test_a_turn_between_plain_and_transactional_commits_is_seen() -> None:
    """The same case: two writers of one group and partition, one of them transactional."""
    outcomes = replay(("txn", 10, 100), ("mark", 10, COMMIT), ("plain", 0, 110))
    last = outcomes[-1]
    assert last.previous is not None
    assert (last.previous.is_transactional, last.record.is_transactional) == (True, False)
