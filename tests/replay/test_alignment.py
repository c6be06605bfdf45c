"""Which marker belongs to which transaction: by epoch, by votes on the clocks, and by order."""

import random
from unittest import mock

import numpy as np
import pytest

from pipeline.replay.markers.alignment import ABORT, COMMIT, Alignment
from pipeline.replay.markers.intervals import NONE, OPEN_END, ExpectedMarkers, Markers
from pipeline.replay.markers.marker_time import TimeIndex

BASE_MS = 1_795_000_000_000
AMBIGUOUS = "ambiguous"
VERSION_2 = {"transaction_version": 2, "prepare_epoch": 3}
AFTER_FAILOVER = {"prepare_leader_epoch": 1, "complete_leader_epoch": 1}
DENSE, SPARSE = (0, 130, 310, 405), (0, 400, 1_130, 2_310)


def marker(ms, outcome=COMMIT, **fields):
    """Makes a marker with a time of the leader's clock. Fields that are not named are 0."""
    return {"ms": NONE if ms is None else BASE_MS + ms, "type": outcome} | fields


def txn(prepare_ms, complete_ms, outcome=COMMIT, **fields):
    """Makes a transaction with times of the coordinator's clock; None means not yet."""
    prepare_ms = NONE if prepare_ms is None else BASE_MS + prepare_ms
    end_ms = OPEN_END if complete_ms is None else BASE_MS + complete_ms
    times = {"prepare_offset": prepare_ms, "prepare_ms": prepare_ms, "end_ms": end_ms}
    return times | {"outcome": outcome} | fields


def make_markers(times, ahead_ms=0, **fields):
    return [marker(ms + ahead_ms, **fields) for ms in times]


def make_txns(times, duration_ms=20, **fields):
    return [txn(ms, ms + duration_ms, **fields) for ms in times]


def align(markers, txns, **flags):
    def to_arrays(kind, rows):
        return kind(*(np.array([row.get(name, 0) for row in rows], int) for name in kind._fields))

    flags = {"is_evidence": True, "may_precede": False, "ends_nothing": False} | flags
    masks = {name: np.broadcast_to(values, len(markers)) for name, values in flags.items()}
    return Alignment(to_arrays(Markers, markers), to_arrays(ExpectedMarkers, txns), 1_000, **masks)


def match(markers, txns, **flags):
    """Returns for each marker the row of its transaction, -1 or `AMBIGUOUS`."""
    alignment = align(markers, txns, **flags)
    assert (alignment.matches[alignment.is_ambiguous] == -1).all()
    return np.where(alignment.is_ambiguous, AMBIGUOUS, alignment.matches.astype(object)).tolist()


TXN = txn(0, 100)
SINGLE = {
    "inside": (marker(50), TXN, 0),
    "early by less than the skew": (marker(-999), TXN, 0),
    "late by less than the skew": (marker(1_099), TXN, 0),
    "early by more than the skew, but the only one": (marker(-1_001), TXN, 0),
    "late by more than the skew, but the only one": (marker(1_102), TXN, 0),
    "that late, and of the other outcome": (marker(1_102, ABORT), TXN, -1),
    "not complete yet": (marker(999_000), txn(0, None), 0),
    "not prepared yet": (marker(50), txn(None, None), -1),
    "the other outcome": (marker(50, ABORT), TXN, 0),
    "another producer": (marker(50, producer_id=2), TXN, -1),
    "without a time": (marker(None), TXN, -1),
    "version 2, at any time": (marker(90_000, producer_epoch=3), TXN | VERSION_2, 0),
    "version 2, the data's epoch, outside": (marker(90_000, producer_epoch=2), TXN | VERSION_2, -1),
    "version 2, without a time": (marker(None, producer_epoch=3), TXN | VERSION_2, 0),
    "version 2, not prepared": (marker(50, producer_epoch=3), txn(None, None) | VERSION_2, -1),
    "an epoch that no transaction has": (marker(50, producer_epoch=7), TXN, 0),
    "that epoch, and the other outcome": (marker(50, ABORT, producer_epoch=7), TXN, -1),
    "that epoch, and outside": (marker(150, producer_epoch=7), TXN, -1),
}


@pytest.mark.parametrize(("only_marker", "only_txn", "row"), SINGLE.values(), ids=SINGLE)
def test_one_marker_and_one_transaction(only_marker, only_txn, row):
    alignment = align([only_marker], [only_txn])
    assert alignment.matches.tolist() == alignment.first_marker.tolist() == [row]
    assert alignment.marker_count.tolist() == [row + 1]
    assert not alignment.is_ambiguous.any()


def test_nothing_to_align():
    assert align([], [TXN]).marker_count.tolist() == [0]
    assert match([marker(0)], []) == [-1]
    assert match([], []) == []


def test_a_marker_whose_transaction_may_be_cleaned_does_not_match_the_other_outcome():
    assert match([marker(-500, ABORT)], [TXN], is_evidence=False) == [-1]
    assert match([marker(-500, ABORT)], [TXN]) == [0]
    assert match([marker(50, ABORT, producer_epoch=3)], [TXN | VERSION_2], is_evidence=False) == [0]


def test_markers_whose_transactions_are_cleaned_do_not_vote():
    """The last three show that the clocks differ by 221 ms. The first three would vote for 17."""
    txns = [txn(381, 748), txn(972, 980), txn(1_169, 1_180)]
    markers = make_markers((509, 529, 610, 620, 1_194, 1_400))
    assert align(markers, txns).matches.tolist()[3:] == [-1, 2, -1]
    assert match(markers, txns, is_evidence=np.arange(6) >= 3)[3:] == [0, 1, 2]


def test_a_wrong_epoch_needs_evidence_and_exactly_one_free_transaction():
    wrong = marker(60, producer_epoch=7)
    assert match([wrong], [TXN], is_evidence=False) == [-1]
    assert match([marker(50), wrong], [TXN]) == [0, -1]
    assert match([wrong], [TXN, txn(40, 120, prepare_epoch=1)]) == [-1]


def test_three_markers_are_needed_to_estimate_a_clock():
    markers, txns = make_markers(DENSE, 710), make_txns(DENSE)
    assert match(markers, txns) == [0, 1, 2, 3]
    assert match(markers[:2], txns[:2]) == [AMBIGUOUS] * 2
    assert match(markers[:1], txns) == [AMBIGUOUS]
    assert not align(markers[:1], txns).marker_count.any()


def test_regular_transactions_fit_several_clocks_unless_their_outcomes_differ():
    assert match(make_markers((310, 410, 510)), make_txns(range(0, 1_000, 100))) == [AMBIGUOUS] * 3
    outcomes = {ms: ABORT if ms in (100, 200, 400) else COMMIT for ms in range(0, 800, 100)}
    txns = [txn(ms, ms + 20, outcome) for ms, outcome in outcomes.items()]
    assert match([marker(ms + 10, outcomes[ms]) for ms in outcomes], txns) == list(range(8))


def test_once_the_clock_is_known_the_outcome_does_not_choose():
    markers = [marker(10), marker(140, ABORT), marker(320), marker(415)]
    assert match(markers, make_txns(DENSE)) == [0, 1, 2, 3]


def test_all_producers_share_the_clock():
    times = list(enumerate((0, 130, 310, 200)))
    txns = [txn(ms, ms + 20, producer_id=producer_id) for producer_id, ms in [*times, (3, 0)]]
    markers = [marker(ms + 610, producer_id=producer_id) for producer_id, ms in times]
    assert match(markers, txns) == [0, 1, 2, 3]


@pytest.mark.parametrize("field", ["leader_epoch", "coordinator_partition", "coordinator_epoch"])
def test_another_broker_has_another_clock(field):
    later = [ms + 5_000 for ms in DENSE]
    epochs = AFTER_FAILOVER if field == "coordinator_epoch" else {}
    markers = make_markers(DENSE, 710) + make_markers(later, -690, **{field: 1})
    assert match(markers, make_txns(DENSE) + make_txns(later, **epochs)) == list(range(8))


def test_a_resend_after_failover_belongs_to_the_same_transaction():
    markers = [marker(10), marker(4_990, coordinator_epoch=1)]
    alignment = align(markers, [txn(0, 5_000, complete_leader_epoch=1)])
    assert (alignment.first_marker.tolist(), alignment.marker_count.tolist()) == ([0], [2])


def test_only_the_time_that_another_coordinator_stamped_gets_the_skew():
    later = (12_000, 12_700, 14_100)
    txns = make_txns((*SPARSE, 9_000, *later), **AFTER_FAILOVER)
    markers = make_markers((*SPARSE, 8_490, *later), 10, coordinator_epoch=1)
    assert match(markers[:5], [*txns[:4], txns[4] | {"prepare_leader_epoch": 0}]) == [0, 1, 2, 3, 4]
    markers[4]["type"] = ABORT
    assert match(markers, txns) == [0, 1, 2, 3, -1, 5, 6, 7]


def match_around_failover(markers, txns, behind_ms):
    """Adds five transactions for each coordinator, which show its clock. The second one's is behind."""
    before, after = np.arange(-5, 0) * 10_000, np.arange(1, 6) * 10_000
    return match(
        make_markers(before, 4) + markers + make_markers(after, 4, coordinator_epoch=1),
        make_txns(before, 8) + txns + make_txns(after - behind_ms, 8, **AFTER_FAILOVER),
    )


def test_after_a_failover_complete_may_be_stamped_before_prepare():
    txns = [txn(0, 260), txn(308, 234, complete_leader_epoch=1)]
    markers = [marker(4), marker(401, coordinator_epoch=1)]
    assert match_around_failover(markers, txns, 167) == list(range(12))


def test_a_later_coordinator_resends_only_what_was_not_complete():
    txns = [txn(0, 50), txn(100, 400, complete_leader_epoch=1)]
    markers = [marker(5), marker(105), marker(390, coordinator_epoch=1)]
    assert match_around_failover(markers, txns, 0) == [*range(7), *range(6, 12)]


def test_a_marker_does_not_match_what_a_later_coordinator_prepared():
    """The leader's clock was stepped by 123 ms just before the coordinator moved."""
    txns = [txn(1_743, 1_830), txn(2_500, 2_520), txn(2_701, 2_715), txn(3_078, 3_090)]
    markers = [*make_markers((1_818, 2_495, 2_695, 3_194)), marker(4_216, coordinator_epoch=1)]
    assert match(markers, [*txns, txn(3_813, 4_105) | AFTER_FAILOVER]) == [0, 1, 2, 3, 4]


def test_regular_transactions_do_not_hide_clocks_that_are_far_apart():
    """Apart from outcomes, each marker fits the next transaction. A difference of three seconds explains all."""
    outcomes = {3_000 * row: ABORT if row in (7, 15) else COMMIT for row in range(24)}
    txns = [txn(ms, ms + 20, outcome) for ms, outcome in outcomes.items()]
    assert align([marker(ms + 3_010, outcomes[ms]) for ms in outcomes], txns).is_untimed.all()
    outcomes[3_000 * 7] = COMMIT
    torn = align([marker(ms + 10, outcomes[ms]) for ms in outcomes], txns)
    assert not torn.is_untimed.any()
    assert torn.matches.tolist() == list(range(24))


@pytest.mark.parametrize(("earlier_epoch", "match"), [(0, 2), (2, -1)])
def test_an_abort_on_the_next_leader_shows_no_clock(earlier_epoch, match):
    """The last transaction lost its marker, and an operator aborted it. The new leader may not know the epoch."""
    coordinator = {"prepare_leader_epoch": earlier_epoch, "complete_leader_epoch": earlier_epoch}
    txns = [*make_txns((0, 230), 80, **coordinator), txn(75_000, 75_001, ABORT, **coordinator)]
    markers = make_markers((30, 280), coordinator_epoch=earlier_epoch)
    alignment = align([*markers, marker(300_000, ABORT, leader_epoch=2)], txns)
    assert not alignment.is_untimed.any()
    assert alignment.matches[-1] == match


@pytest.mark.parametrize(("unmarked_ms", "is_shifted"), [(50_000, True), (200_000, False)])
def test_old_markers_show_a_clock_only_if_their_order_allows_it(unmarked_ms, is_shifted):
    """The first three precede the coordinator's history. By chance, their pauses are those of later transactions."""
    times = (100_000, 107_000, 120_000)
    markers = [*make_markers(times, -99_990), *make_markers(times, 10, leader_epoch=1)]
    txns = make_txns(sorted((*times, unmarked_ms)))
    is_old = np.arange(6) < 3
    alignment = align(markers, txns, is_evidence=~is_old, may_precede=is_old)
    assert alignment.is_shifted.tolist() == [is_shifted] * 3 + [False] * 3


def test_version_2_is_matched_by_time_at_the_last_epoch():
    txns = make_txns((0, 5_000), transaction_version=2, prepare_epoch=32767)
    assert match(make_markers((10, 5_010), producer_epoch=32767), txns) == [0, 1]


def test_version_2_is_matched_by_time_if_version_0_goes_on_with_its_epoch():
    txns = [txn(0, 20, transaction_version=2), *make_txns((30, 60))]
    assert match(make_markers((10, 40, 70)), txns) == [0, 1, 2]
    assert match([marker(10)], txns) == [AMBIGUOUS]


@pytest.mark.parametrize("gap_ms", [2_500, 300, 60, 20, 12, 6])
@pytest.mark.parametrize("seed", range(4))
def test_generated_markers_match_their_own_transaction_or_none(seed, gap_ms):
    rng = random.Random(seed)
    ahead_ms, txns, markers = rng.randint(-900, 900), [], []
    for producer_id in range(4):
        prepare_ms = rng.randint(0, 2 * gap_ms)
        for _ in range(400 if gap_ms == 12 else 60):
            complete_ms = prepare_ms + rng.randint(3, 3 + gap_ms // 4)
            outcome = COMMIT if rng.random() < 0.8 else ABORT
            txns.append(txn(prepare_ms, complete_ms, outcome, producer_id=producer_id))
            ms = rng.randint(prepare_ms, complete_ms) + ahead_ms
            markers.append(marker(ms, outcome, producer_id=producer_id, txn=txns[-1]))
            prepare_ms = complete_ms + rng.randint(1, gap_ms)
    markers.sort(key=lambda fields: fields["ms"])
    rng.shuffle(txns)
    matches = align(markers, txns).matches
    assert all(row < 0 or txns[row] is fields["txn"] for fields, row in zip(markers, matches))
    assert (matches >= 0).mean() > (0.97 if gap_ms >= 60 else 0.8)


@pytest.mark.parametrize(
    ("repeat", "ends_nothing", "row"),
    [
        pytest.param(marker(300), True, 4, id="retry"),
        pytest.param(marker(300), False, -1, id="ends data"),
        pytest.param(marker(2_000), True, 4, id="late"),
        pytest.param(marker(300, ABORT), True, -1, id="other outcome"),
        pytest.param(marker(300, producer_epoch=1), True, -1, id="other epoch"),
        pytest.param(marker(300, producer_id=2), True, -1, id="other producer"),
    ],
)
def test_a_marker_that_follows_an_equal_one_is_a_retry(repeat, ends_nothing, row):
    times = (-20_000, -15_300, -9_100, -4_700, 0, 5_200, 11_800, 17_100)
    markers = make_markers(times, 10)
    markers.insert(5, repeat)
    matches = match(markers, make_txns(times), ends_nothing=(np.arange(9) == 5) & ends_nothing)
    assert matches == [0, 1, 2, 3, 4, row, 5, 6, 7]


@pytest.mark.parametrize(("outcome", "row"), [(COMMIT, 4), (ABORT, -1)])
def test_a_marker_that_no_clock_explains_may_be_the_next_in_order(outcome, row):
    """Both clocks were set, one right after the other. In between, one marker is an hour off."""
    times = (0, 9_000, 21_000, 33_500, 41_000, 52_700, 64_100, 77_000)
    markers = make_markers(times, 10)
    markers[4] = marker(41_010 + 3_600_000, outcome)
    assert match(markers, make_txns(times)) == [0, 1, 2, 3, row, 5, 6, 7]


def test_a_misfit_at_the_end_may_be_a_clock_step_if_a_transaction_lacks_its_marker():
    txns = make_txns((*SPARSE, 9_000, 10_500))
    assert match(make_markers((*SPARSE, 8_490, 10_500), 10), txns) == [0, 1, 2, 3, 4, 5]
    assert match(make_markers((*SPARSE, 2_800, 9_000, 10_500), 10), txns) == [0, 1, 2, 3, -1, 4, 5]


def test_a_commit_that_came_twice_after_a_clock_step_belongs_to_one_transaction():
    txns = [txn(476, 491, ABORT), txn(800, 813), txn(1_487, 1_499), txn(1_917, 1_930)]
    txns += [txn(2_343, 2_358), txn(3_072, 3_102)]
    markers = [marker(660, ABORT), *make_markers((991, 1_669, 2_099, 2_534, 3_415, 3_435))]
    assert match(markers, txns, ends_nothing=np.arange(7) == 6) == [0, 1, 2, 3, 4, 5, 5]


def test_a_repeat_may_be_the_only_marker_of_the_next_transaction():
    markers = make_markers((10, 410, 1_140, 2_315, 2_325))
    assert match(markers, make_txns((*SPARSE, 3_000))) == [0, 1, 2, 3, AMBIGUOUS]
    assert match(markers, make_txns(SPARSE)) == [0, 1, 2, 3, 3]


@pytest.mark.parametrize(("outcome", "row"), [(COMMIT, 4), (ABORT, 3)])
def test_order_gives_a_second_marker_to_a_free_transaction_of_its_outcome(outcome, row):
    markers = make_markers((10, 410, 1_140, 2_315, 2_325))
    txns = [*make_txns(SPARSE), txn(9_000, 9_020, outcome), txn(20_000, 20_020)]
    assert match(markers, txns) == [0, 1, 2, 3, row]
    assert align(markers, txns).is_untimed.tolist() == [False] * 4 + [row == 4]
    is_repeat = np.arange(6) == 4
    markers.append(marker(9_010, outcome))
    assert match(markers, txns, ends_nothing=is_repeat) == [0, 1, 2, 3, 3, 4]


@pytest.mark.parametrize(("ms", "is_untimed"), [(1_050, False), (1_051, True)])
def test_a_time_is_useless_if_a_later_marker_has_a_much_earlier_one(ms, is_untimed):
    assert align([marker(ms, producer_id=2), marker(50)], [TXN]).is_untimed.tolist() == [
        is_untimed,
        False,
    ]


def test_a_marker_of_the_other_outcome_may_belong_to_a_transaction_without_one():
    markers = [*make_markers((10, 410, 1_140)), marker(2_315, ABORT)]
    assert match(markers, make_txns(SPARSE)) == [0, 1, 2, 3]
    assert match(markers, [*make_txns(SPARSE), txn(2_600, 2_620, ABORT)]) == [0, 1, 2, AMBIGUOUS]


def test_markers_that_may_precede_the_coordinators_log_are_not_matched_by_order():
    """Compaction removed the transactions of the first two markers."""
    txns = [txn(290, 402), txn(1_421, 1_480), txn(1_623, 1_656), txn(1_768, 1_805)]
    markers = make_markers((-242, 0, 318, 1_456, 1_632, 1_775))
    assert match(markers, txns, is_evidence=False, may_precede=np.arange(6) < 3) == [AMBIGUOUS] * 6


def test_such_a_marker_is_not_doubted_if_it_is_alone_or_of_version_2():
    flags = {"is_evidence": False, "may_precede": [True, False]}
    assert match(make_markers((50, 9_010)), [TXN, txn(9_000, 9_020)], **flags) == [0, 1]
    assert match(make_markers((50, 52), producer_epoch=3), [TXN | VERSION_2], **flags) == [0, 0]


@pytest.mark.parametrize(
    ("other", "its_match", "is_rival"),
    [
        (marker(2_010), -1, True),
        (marker(900), -1, False),
        (marker(3_100), -1, False),
        (marker(2_010, ABORT), -1, False),
        (marker(2_010, producer_id=2), -1, False),
        (marker(2_010, producer_epoch=1), -1, False),
        (marker(2_110), 1, False),
    ],
)
def test_only_a_free_marker_that_fits_is_a_rival_of_a_late_one(other, its_match, is_rival):
    alignment = align([other, marker(42_000)], make_txns((2_000, 2_100)))
    alignment.matches[:] = its_match, 0
    assert alignment.has_rival(np.array([0])).tolist() == [is_rival]


def test_the_groups_of_a_partition_vote_in_one_pass():
    """A pass for each coordinator partition would take minutes on a cluster with thousands of partitions."""
    markers, txns = [], []
    for number in range(50):
        markers += make_markers(
            DENSE, 10 * number, producer_id=number, coordinator_partition=number
        )
        txns += make_txns(DENSE, producer_id=number)
    with mock.patch.object(
        TimeIndex, "_list_votes", autospec=True, side_effect=TimeIndex._list_votes
    ) as spy:
        assert match(markers, txns) == list(range(200))
    assert spy.call_count == 1
