"""Published incidents, replayed from their batches.

Each case names the issue or the publication that described it. Where a verdict of the time rested on the
CreateTime of user data or on an absence, the rules of this audit decide what can be said.
"""

import pytest

from pipeline.replay.coordinator.transaction_state import COMPLETE_ABORT, PREPARE_ABORT
from tests.replay.histories import BEGIN, INIT, replay, row
from tests.support import builders
from tests.support.builders import ABORT, COMMIT
from tests.support.producer_history import History
from tests.support.segments import read_segment

pytestmark = pytest.mark.spark


def _data(offset: int, producer: int, epoch: int, sequence: int, count: int = 1) -> bytes:
    return builders.batch(offset, count, producer_id=producer, producer_epoch=epoch,
                          base_sequence=sequence, transactional=True)  # fmt: skip


def _marker(offset: int, outcome: int, producer: int, epoch: int) -> bytes:
    return builders.marker(offset, outcome, producer_id=producer, producer_epoch=epoch)


def _replay(*parts: bytes) -> History:
    return History(read_segment(b"".join(parts)))


def _list_open(*parts: bytes) -> list[tuple[int, int]]:
    return list(_replay(*parts).open_offsets.items())


def test_a_late_batch_after_its_abort_marker_opens_a_transaction() -> None:
    """Klog's production dump of 2021, KIP-890."""
    abort, late = _marker(2250125, ABORT, 894436, 4), _data(2250126, 894436, 4, 660)
    assert _list_open(_data(2250124, 894436, 4, 659), abort, late) == [(894436, 2250126)]
    swapped = (_data(2250125, 894436, 4, 660), _marker(2250126, ABORT, 894436, 4))
    assert _list_open(_data(2250124, 894436, 4, 659), *swapped) == []


def test_aborted_data_that_one_client_saw_is_right_in_the_log() -> None:
    """Librdkafka 3020: two interleaved producers, one aborted after a restart."""
    parts = (
        _data(0, 4005, 16, 0, 6), _data(6, 4009, 10, 0), _marker(7, COMMIT, 4005, 16),
        _data(8, 4009, 10, 1, 3), _marker(11, ABORT, 4009, 11), _data(12, 4005, 18, 0, 6),
        _data(18, 4005, 18, 6, 6), _data(24, 4009, 13, 0), _marker(25, COMMIT, 4005, 18),
        _data(26, 4009, 13, 1, 3),
    )  # fmt: skip
    history = _replay(*parts)
    assert [event["kind"] for event in history.events] == []
    assert _list_open(*parts) == [(4009, 24)]
    assert history.list_aborted() == [(4009, 6, 11, 12)]


def test_a_replacement_under_another_id_fences_nobody() -> None:
    """A zombie that stays open because the new worker took another transactional.id."""
    assert _list_open(_data(0, 0, 0, 0), _data(1, 1, 0, 0), _marker(2, COMMIT, 1, 0)) == [(0, 0)]
    fenced = (_data(0, 0, 17, 0), _marker(1, ABORT, 0, 18))
    assert _list_open(*fenced, _data(2, 0, 19, 0), _marker(3, COMMIT, 0, 19)) == []


def test_a_timeout_has_to_raise_the_epoch() -> None:
    """KAFKA-6119: the fixed coordinator writes PrepareAbort with the next epoch."""
    history = replay([INIT, BEGIN, row(PREPARE_ABORT, 1, wait_ms=70_000), row(COMPLETE_ABORT, 1)])
    steps = [(step.cause, step.violation) for step in history.steps]
    assert steps[-2:] == [("timeout", None), ("complete", None)]


def test_data_and_marker_in_different_segments() -> None:
    """KAFKA-8351: with both segments committed, with the first alone open at the end of the copy."""
    data, marker = _data(0, 1, 0, 0), _marker(1, COMMIT, 1, 0)
    assert _list_open(data, marker) == []
    assert _list_open(data) == [(1, 0)]


def test_a_control_batch_without_records_is_neither_commit_nor_abort() -> None:
    """KAFKA-7467: what the cleaner leaves of a marker."""
    empty = builders.batch(1, 0, producer_id=1, producer_epoch=0, transactional=True, control=True,
                           last_offset_delta=0)  # fmt: skip
    history = _replay(_data(0, 1, 0, 0), empty)
    assert [run.marker_type for run in history.runs] == [None]
