"""Partition transactions and irregular steps. Each irregular history stands next to a similar regular one."""

from collections.abc import Iterable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pipeline.wire.batch import MAX_SEQUENCE, Batch
from tests.replay.rows import ABORT, COMMIT, NOW_MS, data, marker
from tests.support.counts import choose_count
from tests.support.producer_history import History, PartitionTransaction
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def list_steps(*batches: Batch, start: int = 0, is_offsets: bool = False) -> list[tuple[str, int]]:
    return History(batches, history_start_offset=start, is_offsets=is_offsets).list_steps()


def other(offset: int, sequence: int) -> Batch:
    """Makes a batch with other bytes, as a producer writes that begins at 0 again in its epoch."""
    return data(offset, sequence)._replace(crc=1)


EVENTS = {
    "the plain next one": ([data(0, 0), data(1, 1, records=3), data(4, 4)], []),
    "a gap": ([data(0, 0), data(1, 2)], [("gap", 1)]),
    "a transaction goes on counting": ([data(0, 0), marker(1), data(2, 1)], []),
    "a new epoch from 0": ([data(0, 0), marker(1, epoch=1), data(2, 0, epoch=1)], []),
    "a new epoch from 4": (
        [data(0, 0), marker(1, epoch=1), data(2, 4, epoch=1)],
        [("bump_not_zero", 2)],
    ),
    "the same again": ([data(0, 0), data(1, 1), data(2, 0)], [("exact", 2)]),
    "the same again in a higher epoch": ([data(0, 0), data(1, 0, epoch=1)], []),
    "a part again": ([data(0, 0, records=4), data(4, 2)], [("overlap", 4)]),
    "the same range in other batches": (
        [data(0, 0), data(1, 1), data(2, 2), data(3, 1, records=2)],
        [("overlap", 3)],
    ),
    "from 0 again in the same epoch (KAFKA-7190)": (
        [data(0, 0), data(1, 1), data(2, 2), other(3, 0), other(4, 1), other(5, 2), other(6, 3)],
        [("reset", 3)],
    ),
    "the same again after a start from 0": (
        [data(0, 0), data(1, 1), data(2, 2), other(3, 0), other(4, 1), other(5, 1), other(6, 2)],
        [("reset", 3), ("exact", 5)],
    ),
    "from 0 again after what was deleted": (
        [data(0, 1), data(1, 2), other(2, 0), other(3, 1), other(4, 2)],
        [("first", 0), ("reset", 2)],
    ),
    "from 0 again twice, and the second once more": (
        [data(0, 0), data(1, 1), other(2, 0), data(3, 0), data(4, 0)],
        [("reset", 2), ("reset", 3), ("exact", 4)],
    ),
    "back to where nothing was": (
        [data(0, 5), data(1, 6), data(2, 0)],
        [("first", 0), ("reset", 2)],
    ),
    "from 0 as the first": ([data(0, 0)], []),
    "after a reset the greatest sequence still counts": (
        [data(0, 5), data(1, 1), data(2, 2)],
        [("first", 0), ("reset", 1), ("reset", 2)],
    ),
    "an epoch below data": ([data(0, 0, epoch=2), data(1, 0, epoch=1)], [("epoch_regressed", 1)]),
    "an epoch below a marker alone": (
        [marker(0, ABORT, epoch=2), data(1, 0, epoch=1)],
        [("epoch_regressed", 1)],
    ),
    "a marker below data is no event": ([data(0, 0, epoch=2), marker(1, epoch=1)], []),
    "another producer": ([data(0, 0), data(1, 0, producer_id=2)], []),
    "no sequence": ([data(0, -1), data(1, -1)], []),
    "no producer": ([data(0, 7, producer_id=-1)], []),
    "an emptied batch keeps its sequence": ([data(0, 0, records=5, kept=0), data(5, 5)], []),
    "the same as an emptied batch": (
        [data(0, 0, kept=0), data(1, 1), data(2, 0)],
        [("exact", 2)],
    ),
    "0 after the greatest sequence": ([data(0, MAX_SEQUENCE), data(1, 0)], [("first", 0)]),
    "a wrap inside a batch": (
        [data(0, MAX_SEQUENCE - 1, records=4), data(4, 2), data(5, 4)],
        [("first", 0), ("gap", 5)],
    ),
    "0 once more after the wrap": (
        [data(0, MAX_SEQUENCE), data(1, 0), data(2, 0)],
        [("first", 0), ("exact", 2)],
    ),
    "a batch that wraps, once more": (
        [data(0, MAX_SEQUENCE - 1, records=4), data(4, MAX_SEQUENCE - 1, records=4), data(8, 2)],
        [("first", 0), ("exact", 4)],
    ),
    "one from before the wrap once more, after it": (
        [
            data(0, MAX_SEQUENCE - 1),
            data(1, MAX_SEQUENCE),
            data(2, 0),
            data(3, MAX_SEQUENCE),
            data(4, 1),
        ],
        [("first", 0), ("exact", 3)],
    ),
    "a part of what wraps, once more": (
        [data(0, MAX_SEQUENCE - 1, records=4), data(4, MAX_SEQUENCE), data(5, 2)],
        [("first", 0), ("overlap", 4)],
    ),
    "a loss across the wrap": (
        [data(0, MAX_SEQUENCE - 1), data(1, 3)],
        [("first", 0), ("gap", 1)],
    ),
    "from 0 again, not from the greatest sequence": (
        [data(0, MAX_SEQUENCE - 1), data(1, 0)],
        [("first", 0), ("reset", 1)],
    ),
    "a higher epoch wraps nothing": (
        [data(0, MAX_SEQUENCE - 1, records=4), data(4, MAX_SEQUENCE, epoch=1)],
        [("first", 0), ("bump_not_zero", 4)],
    ),
    "0 long before the wrap is another 0": (
        [data(0, 0), data(1, MAX_SEQUENCE), data(2, 0)],
        [("gap", 1)],
    ),
}


@shared_fixture
def steps(name: str) -> list[tuple[str, int]]:
    batches, _ = EVENTS[name]
    return list_steps(*batches)


@pytest.mark.parametrize("name", EVENTS)
def test_events(steps: list[tuple[str, int]], name: str) -> None:
    _, expected = EVENTS[name]
    assert steps == expected


def list_steps_from(starts: Iterable[int], *batches: Batch) -> list[list[tuple[str, int]]]:
    """Returns the steps for each offset at which the history may start."""
    return map_together(lambda start: list_steps(*batches, start=start), starts)


@shared_fixture
def steps_by_start() -> list[list[tuple[str, int]]]:
    return list_steps_from((0, 2, 4), data(0, 0), data(1, 5), data(2, 6), data(3, 0))


def test_history_that_was_cut_has_no_steps_and_is_not_compared_with(steps_by_start) -> None:
    assert steps_by_start == [[("gap", 1), ("exact", 3)], [("reset", 3)], []]


@shared_fixture
def steps_of_gap() -> list[list[tuple[str, int]]]:
    return list_steps_from((0, 9), data(0, 0), data(9, 5), data(10, 8))


@shared_fixture
def steps_of_bump() -> list[tuple[str, int]]:
    return list_steps(data(0, 0), data(9, 5, epoch=1), data(10, 8, epoch=2), start=9)


def test_a_hole_may_hold_what_seems_to_be_missing(steps_of_gap, steps_of_bump) -> None:
    assert steps_of_gap == [[("gap", 9), ("gap", 10)], [("gap", 10)]]
    assert steps_of_bump == [("bump_not_zero", 10)]


@shared_fixture
def steps_in_offsets_topic() -> list[tuple[str, int]]:
    return list_steps(data(0, 0, epoch=1), data(1, 0, epoch=1), data(2, 0), is_offsets=True)


def test_sequences_mean_nothing_in_the_offsets_topic(steps_in_offsets_topic) -> None:
    assert steps_in_offsets_topic == [("epoch_regressed", 2)]


@shared_fixture
def events_of_wrap() -> list[dict]:
    return History([data(0, MAX_SEQUENCE - 1, records=3), data(3, 1), marker(4), data(5, 3)]).events


def test_sequences_unwrap(events_of_wrap) -> None:
    sequences = [(row["first_sequence"], row["last_sequence"]) for row in events_of_wrap]
    assert sequences == [(2**31 - 2, 2**31), (2**31 + 3, 2**31 + 3)]


@shared_fixture
def events_of_two_epochs() -> list[dict]:
    batches = [data(0, 5, epoch=3, leader_epoch=8), marker(1, epoch=4), data(2, 9, epoch=5)]
    return History(batches).events


def test_a_step_sees_only_what_came_before(events_of_two_epochs) -> None:
    first, second = events_of_two_epochs
    names = ("previous_epoch", "previous_sequence", "previous_offset", "previous_leader_epoch")
    assert [first[name] for name in names] == [None] * 4
    assert [second[name] for name in names] == [4, 5, 0, 8]


@shared_fixture
def events_of_overlap() -> list[dict]:
    return History([data(0, 0, records=2), data(2, 2), data(3, 2), data(4, 1, records=4)]).events


def test_an_overlap_names_each_earlier_batch_once(events_of_overlap) -> None:
    assert events_of_overlap[-1]["repeated"] == [
        {"first_offset": 4, "last_offset": 4, "other_offset": 0},
        {"first_offset": 5, "last_offset": 5, "other_offset": 2},
    ]


def build_txns(*batches: Batch) -> list[PartitionTransaction]:
    return History(batches).runs


def test_a_partition_transaction_from_data_to_marker() -> None:
    actual = build_txns(
        data(10, 0, records=2, epoch=1),
        data(12, 2, records=3, kept=1, epoch=1),
        marker(15, ABORT, epoch=2, coordinator_epoch=6, time_ms=NOW_MS + 9, leader_epoch=4),
    )
    assert actual == [
        PartitionTransaction(
            producer_id=1, run_number=0, is_transactional=True, is_open=False, first_offset=10,
            last_offset=14, batch_count=2, record_count=3, size_bytes=140, min_epoch=1, max_epoch=1,
            max_epoch_before=None, first_sequence=0, first_append_ms=None, irregular_count=0,
            marker_offset=15, marker_type=ABORT, marker_epoch=2, marker_coordinator_epoch=6,
            marker_leader_epoch=4, marker_ms=NOW_MS + 9, coordinator_epoch_before=None,
            last_irregular_offset=None, first_timestamp_ms=NOW_MS, first_leader_epoch=0,
        )
    ]  # fmt: skip


def test_an_open_partition_transaction_knows_the_coordinator_epoch_of_the_last_marker() -> None:
    """An abort by hand has to name it: the broker refuses a lower one."""
    *_, txn = build_txns(marker(0, coordinator_epoch=6), marker(1, coordinator_epoch=5), data(2, 0))
    assert (txn.is_open, txn.coordinator_epoch_before) == (True, 6)


def test_a_marker_without_data_is_a_partition_transaction() -> None:
    """Legal: a partition was added and nothing produced, or a marker was sent again."""
    first, second = build_txns(marker(0, coordinator_epoch=3), marker(1, epoch=1))
    assert (first.first_offset, first.batch_count, first.marker_offset) == (None, 0, 0)
    assert (second.max_epoch_before, second.coordinator_epoch_before) == (0, 3)
    assert not first.is_transactional
    assert not second.is_open


def test_an_emptied_batch_opens_no_partition_transaction() -> None:
    (txn,) = build_txns(data(0, 7, kept=0))
    assert not txn.is_open
    assert (txn.first_offset, txn.record_count, txn.first_sequence) == (None, 0, 7)


def test_an_emptied_marker_ends_a_partition_transaction_with_an_unknown_outcome() -> None:
    first, second = build_txns(data(0, 0), marker(1, None), data(2, 1))
    assert (first.is_open, first.marker_offset, first.marker_type) == (False, 1, None)
    assert (second.is_open, second.run_number) == (True, 1)


def test_plain_data_are_never_open() -> None:
    (txn,) = build_txns(data(0, 0, transactional=False), data(1, 1, transactional=False))
    assert (txn.is_transactional, txn.is_open, txn.last_offset) == (False, False, 1)


def test_a_partition_transaction_begins_with_its_transactional_data() -> None:
    (txn,) = build_txns(data(0, 0, transactional=False), data(1, 1), data(2, 2, epoch=1))
    assert (txn.first_offset, txn.is_open, txn.min_epoch, txn.max_epoch) == (1, True, 0, 1)


def test_only_a_brokers_clock_dates_a_partition_transaction() -> None:
    (txn,) = build_txns(
        data(0, 0, time_ms=5),
        data(1, 1, time_ms=NOW_MS, log_append_time=True),
        data(2, 2, time_ms=NOW_MS - 1, log_append_time=True),
    )
    assert txn.first_append_ms == NOW_MS - 1


INT16 = st.integers(-(2**15), 2**15 - 1)
SEQUENCES = st.sampled_from([-1, 0, 1, 2, 3, MAX_SEQUENCE - 1, MAX_SEQUENCE]) | st.integers(
    -(2**31), 2**31 - 1
)


@st.composite
def draw_batches(draw: st.DrawFn) -> list[Batch]:
    """Draws anything that the decoder lets through, at ascending offsets."""
    batches: list[Batch] = []
    offset = draw(st.integers(0, 5))
    for _ in range(draw(st.integers(0, 25))):
        producer_id = draw(st.sampled_from([-1, 0, 1, 2**63 - 1]))
        epoch = draw(st.integers(-1, 3) | INT16)
        if draw(st.booleans()):
            outcome = draw(st.sampled_from([ABORT, COMMIT, None, 2, 99]))
            next_batch = marker(
                offset,
                outcome,
                producer_id=producer_id,
                epoch=epoch,
                coordinator_epoch=draw(st.sampled_from([0, 1, -1, 2**31 - 1]))
                if outcome in (ABORT, COMMIT)
                else None,
            )
        else:
            records = draw(st.integers(1, 4))
            sequence = draw(SEQUENCES)
            next_batch = data(
                offset, max(sequence, -1), producer_id=producer_id, epoch=epoch, records=records,
                transactional=draw(st.booleans()), kept=draw(st.integers(0, records)),
                log_append_time=draw(st.booleans()),
            )._replace(base_sequence=sequence)  # fmt: skip
        batches.append(next_batch)
        offset = next_batch.last_offset + 1 + draw(st.integers(0, 2))
    return batches


def test_nothing_decodable_stops_the_replay() -> None:
    histories = []

    @settings(
        max_examples=choose_count(usual=100, large=300),
        deadline=None,
        database=None,
        derandomize=True,
    )
    @given(draw_batches(), st.booleans(), st.integers(0, 40))
    def draw_history(log: list[Batch], is_offsets: bool, start: int) -> None:
        histories.append((log, is_offsets, start))

    draw_history()
    map_together(lambda history: check_replay(*history), histories)


def check_replay(log: list[Batch], is_offsets: bool, start: int) -> None:
    whole = History(log, is_offsets=is_offsets, history_start_offset=start)
    of_producers = [batch for batch in log if batch.producer_id >= 0]
    assert sum(txn.record_count for txn in whole.runs) == sum(
        batch.records_count for batch in of_producers if not batch.is_control
    )
    assert sum(txn.marker_offset is not None for txn in whole.runs) == sum(
        batch.is_control for batch in of_producers
    )
    assert sum(txn.irregular_count for txn in whole.runs) == len(whole.events)
    assert all(event["offset"] >= start for event in whole.events)
