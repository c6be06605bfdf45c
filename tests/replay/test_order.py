"""What the order of a producer's markers leaves of a fault that their times show. `write` explains the stories."""

import pytest

from pipeline.replay.log_coverage import (
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
)
from pipeline.replay.markers.labels import MissingSign
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.producers.partition_rows import judge
from tests.replay.test_late_markers import add_marker, judge_stopped, list_alignments, tell
from tests.replay.test_linear_time import KEY
from tests.replay.test_surplus_aborts import read_rows, write

UNPROVEN = MissingSign.ONLY_BY_TIME


def judge_running(txns, expected, *, noted_offset=0, history_start=0):
    until_ms = expected[-1]["complete_ms"] + 5_000
    log = CoordinatorCoverage(until_ms, NEVER, {}, True, until_ms, noted_offset=noted_offset)
    partition = PartitionCoverage(
        history_start, until_ms, False, follows_noted_ends=bool(noted_offset)
    )
    coverage = Coverage({KEY: partition}, {(0, 0): log}, {0: log}, Tolerances())
    return judge(KEY, *map(read_rows, (txns, expected)), coverage)


def get_status(judged, row):
    return judged.expected_columns["status"][row], judged.expected_columns["missing_sign"][row]


@pytest.mark.parametrize(
    ("story", "version", "copy", "sign"),
    [
        pytest.param("CCCCCCCC", 0, {}, UNPROVEN, id="the last marker may be on its way"),
        pytest.param("CCCCACCC", 0, {}, None, id="an ABORT holds its neighbours in place"),
        pytest.param("CCCCCCCC", 2, {}, None, id="epochs are order"),
        pytest.param("CCCCCCCC", 0, {"noted_offset": 99}, None, id="a fetch saw all complete"),
        pytest.param("CCCCCCCC", 0, {"noted_offset": 99, "history_start": 1}, UNPROVEN, id="and a cut start"),
        pytest.param("CACCCCCC", 0, {"noted_offset": 99, "history_start": 1}, None, id="and an early ABORT"),
    ],
)  # fmt: skip
def test_a_lost_marker_of_running_brokers(story, version, copy, sign):
    txns, expected = tell(story, version=version)
    del txns[3]
    assert get_status(judge_running(txns, expected, **copy), 3) == ("missing", sign)


@pytest.mark.parametrize(("margin", "sign"), [(10, UNPROVEN), (11, None)])
def test_two_aborts_prove_a_loss_between_them_only_far_from_two_open_ends(margin, sign):
    txns, expected = tell("C" * margin + "ACCCA" + "C" * margin)
    del txns[margin + 2]
    judged = judge_running(txns, expected, history_start=1)
    assert get_status(judged, margin + 2) == ("missing", sign)


@pytest.mark.parametrize(("story", "sign"), [("CCCCCCCC", UNPROVEN), ("CCCCACCC", None)])
def test_a_repeat_can_stand_for_a_lost_marker_only_in_its_place(story, sign):
    txns, expected = tell(story)
    del txns[2]
    assert get_status(judge_stopped(txns, expected), 2) == ("missing", None)
    add_marker(txns, 5, 5)
    assert get_status(judge_stopped(txns, expected), 2) == ("missing", sign)


def test_a_repeat_is_not_the_marker_of_an_earlier_transaction():
    """The first decision is of an earlier coordinator, so the whole skew applies to it."""
    txns, expected = tell("CCCCC")
    for row in expected[1:]:
        row |= {"prepare_leader_epoch": 2, "complete_leader_epoch": 2}
    txns = [txn | {"marker_coordinator_epoch": 2, "first_sequence": 0} for txn in txns[1:]]
    add_marker(txns, 3, 3)
    judged = judge_stopped(txns, expected, 1_200_000)
    assert list_alignments(judged)[-1] == "resent"
    assert get_status(judged, 0) == ("context", MissingSign.TWO_CLOCKS)


@pytest.mark.parametrize(("is_open", "sign"), [(True, None), (False, UNPROVEN)])
def test_open_records_count_as_order(is_open, sign):
    """Retention has cut the log, so each marker may be that of the next transaction, unless the last has none."""
    txns, expected = tell("CCCCCC")
    txns[-1] |= {"marker_offset": None, "marker_ms": None, "marker_type": None, "is_open": 1}
    judged = judge_stopped(txns[1 : 5 + is_open], expected, history_start=2)
    assert get_status(judged, 5) == ("missing", sign)


@pytest.mark.parametrize(("story", "reason"), [("CCCCCC", Reason.ONLY_BY_TIME), ("CCCCAC", None)])
def test_a_surplus_commit_may_push_the_last_marker_beyond_the_coordinators_log(story, reason):
    txns, expected = tell(story)
    add_marker(txns, 2, 2, first_offset=0)
    expected[3]["added_ms"] = (
        expected[3]["prepare_ms"] - 10
    )  # The marker precedes that transaction.
    columns = judge_running(txns, expected).txn_columns
    assert (columns["alignment"][3], columns["reason_code"][3]) == ("unexpected", reason)
    assert (columns["outside"][3] is None) == (reason is not None)


@pytest.mark.parametrize("judge_copy", [judge_stopped, judge_running])
@pytest.mark.parametrize(
    ("story", "place", "reason"),
    [
        pytest.param("a", 0, None, id="the only transaction"),
        pytest.param("CCaCC", 2, None, id="among commits"),
        pytest.param("ACACC", 2, None, id="the first ABORT ends records"),
        pytest.param("ACaCC", 2, Reason.ONLY_BY_TIME, id="the first ABORT may be a repeat"),
    ],
)
def test_an_operator_aborts_a_write_that_came_after_its_abort(story, place, reason, judge_copy):
    txns, expected = tell(story)
    add_marker(txns, place, place, first_offset=0)
    for row in expected[place + 1 :]:
        row["added_ms"] = row["prepare_ms"] - 10
    columns = judge_copy(txns, expected).txn_columns
    assert columns["alignment"][place + 1] == "manual_abort"
    assert columns["reason_code"][place + 1] == reason


@pytest.mark.parametrize(("lost", "alignment"), [(0, "manual_abort"), (2, "other_clock")])
def test_an_abort_that_may_be_a_missing_marker_is_not_called_an_operators(lost, alignment):
    txns, expected = tell("A" * 12)
    add_marker(txns, 8, 8, first_offset=0)
    del txns[3 : 3 + lost]
    assert list_alignments(judge_running(txns, expected))[9 - lost] == alignment


@pytest.mark.parametrize("step_ms", [-5_000, 5_000])
def test_order_overrules_a_step_of_whole_periods(step_ms):
    txns, expected = write("CCCCACCCCCCCACCC", lambda: 5_000)
    for txn in txns[10:]:
        txn["marker_ms"] += step_ms
    judged = judge_stopped(txns, expected)
    assert judged.matches.tolist() == list(range(16))
    assert list_alignments(judged)[10:] == ["other_clock"] * 6
    assert abs(judged.txn_columns["clock_ahead_ms"][-1] - step_ms) < 10


def test_a_wrong_clock_takes_the_proof_from_a_lost_marker():
    txns, expected = tell("CCCACCCCCCCC")
    del txns[2]
    assert get_status(judge_stopped(txns, expected), 2) == ("missing", None)
    txns[-2]["marker_ms"] += 3_600_000
    assert get_status(judge_stopped(txns, expected), 2) == ("missing", MissingSign.TWO_CLOCKS)


def test_a_marker_beside_a_surplus_one_may_use_the_whole_skew():
    """The surplus marker keeps the order from matching them one to one."""
    txns, expected = write("C" * 30, lambda: 5_000)
    txns[20]["marker_ms"] += 300
    add_marker(txns, 8, 8, first_offset=0)
    judged = judge_stopped(txns, expected)
    assert judged.matches.tolist()[10:] == list(range(9, 30))
