"""Holds the tables in the docstrings of `txn_judgement.py` and `visit_judgement.py` against their code.

Each row has one case here, and the result to expect is read from the table.
"""

import inspect
import re

import pytest

from pipeline.replay.log_coverage import EarlierEnd, PartitionVisit, ProducerState
from pipeline.replay.markers import txn_judgement, visit_judgement
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.txn_judgement import judge_txn
from pipeline.replay.markers.visit_judgement import judge_visited, judge_with_visit
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from tests.replay.facts import LATE, NOW
from tests.replay.hang_facts import (
    AT_LAST_EPOCH,
    BUSY_COORDINATOR,
    COMMIT,
    LATE_WRITE,
    LOST_MARKER,
    ONGOING,
    PREPARED,
    RUNNING,
    SEEN_DOUBTFUL,
    SEEN_HIDDEN,
    SEEN_LISTED,
    SEEN_UNLISTED,
    SEEN_UNOWNED,
    make_marker,
)
from tests.replay.variations import change
from tests.support import builders
from tests.support.texts import read_results


def summarise(result):
    """Writes a result as the tables do."""
    return f"{result.judgement} !" if result.outcome_basis else result.judgement


LOG_RESULTS = read_results(txn_judgement)
VISIT_RESULTS = read_results(visit_judgement)
DAY_LATER = NOW + 86_400_000

CUT = {"partition.history_start_offset": 1_001}
FENCED = {"owner.producer_epoch": 6}
BUSY = {"coordinator.alive": BUSY_COORDINATOR}
ENDS_EARLY = {"coordinator.settled_until_ms": NOW}
CLEANED = {"coordinator.frontier_ms": LATE, "owner.append_ms": LATE}
ORPHAN = change(LATE_WRITE, {"owner": None})
DECIDED = change(LATE_WRITE, {"transactions": [PREPARED]})
LOG_CASES = {
    1: change(LATE_WRITE, CUT | {"partition.state": ProducerState(1_001)}),
    2: change(LATE_WRITE, CUT | {"partition.unbroken_offset": 1_001}),
    3: change(AT_LAST_EPOCH, BUSY),
    4: change(RUNNING, BUSY),
    5: AT_LAST_EPOCH,
    6: change(RUNNING, {"coordinator.copied_ms": LATE}),
    7: change(RUNNING, {"previous": make_marker("in_flight")}),
    8: change(RUNNING, {"partition.seen_ms": LATE}),
    9: RUNNING,
    10: change(DECIDED, {"transactions.0.status": "prepare_stuck"}),
    11: change(LOST_MARKER, FENCED),
    12: LOST_MARKER,
    13: change(DECIDED, {"partition.seen_ms": LATE}),
    14: DECIDED,
    15: change(ORPHAN, {"coordinator.frontier_ms": LATE, "coordinator.lacks_segment": True}),
    16: change(ORPHAN, {"coordinator.is_read": False}),
    17: change(ORPHAN, {"coordinator.frontier_ms": LATE}),
    18: change(ORPHAN, ENDS_EARLY),
    19: ORPHAN,
    20: change(LATE_WRITE, {"owner.producer_epoch": 4}),
    21: change(LATE_WRITE, ENDS_EARLY),
    22: change(LATE_WRITE, CLEANED),
    23: change(LATE_WRITE, FENCED),
    24: LATE_WRITE,
}


@pytest.mark.parametrize("row", LOG_RESULTS)
def test_a_row_about_the_logs(row):
    expected = LOG_RESULTS[row].removesuffix(" *")
    assert summarise(judge_txn(LOG_CASES[row])) == expected

    old = change(LOG_CASES[row], {"last_ms": DAY_LATER})
    has_star = LOG_RESULTS[row].endswith("*")
    assert summarise(judge_txn(old)) == ("owner_not_copied_late" if has_star else expected)


def test_the_cases_take_different_rows():
    """Only rows 7 and 20, and rows 18 and 21, have the same result with the same reason."""
    results = [judge_txn(case) for row, case in LOG_CASES.items() if row not in (20, 21)]
    assert len(set(results)) == len(results)


ACTIVE = {"transactions": [ONGOING._replace(producer_epoch=6)], "owner.state": builders.ONGOING}
DISPUTED = {"partition.state": ProducerState(1_000, disputed=frozenset([1_000]))}
CORRECTED = {
    "_keep_proven_accusations": (
        change(LATE_WRITE, {"coordinator.has_unread_records": True}),
        ("not_in_transaction !", None, None),
    ),
    "_doubt_if_start_is_cut": (change(DECIDED, CUT), ("unaccounted", None, None)),
    "_doubt_if_replicas_disagree": (
        change(LATE_WRITE, CUT | DISPUTED),
        ("unaccounted", Reason.DISPUTED, None),
    ),
    "_doubt_if_end_is_lost": (
        change(LOST_MARKER, {"partition.is_end_lost": True}),
        ("unaccounted", Reason.BROKEN_LOG, None),
    ),
    "_doubt_if_leader_is_unconfirmed": (
        change(LOST_MARKER, {"partition.may_be_former_leader": True}),
        ("unaccounted", Reason.FORMER_LEADER, None),
    ),
    "_doubt_if_clocks_are_unknown": (
        change(LATE_WRITE, {"are_clocks_bounded": False}),
        ("unaccounted", Reason.TWO_CLOCKS, None),
    ),
    "_doubt_if_time_of_copy_is_needed": (
        change(
            LATE_WRITE,
            {"coordinator.shown_until_ms": NOW, "tolerances.copy_started_ms": LATE + 600_000},
        ),
        ("unaccounted", Reason.TIME_OF_COPY, None),
    ),
    "_note_later_transaction": (
        change(LATE_WRITE, FENCED | ACTIVE),
        ("epoch_mismatch", Reason.LISTED_LATER, None),
    ),
    "_note_lost_commit": (
        change(RUNNING, {"transactions": [COMMIT, ONGOING]}),
        ("open !", Reason.LOST_COMMIT, None),
    ),
    "_note_end_of_text": (
        change(RUNNING, {"partition.is_text": True}),
        ("open", Reason.END_OF_TEXT, None),
    ),
}


@pytest.mark.parametrize("correction", txn_judgement.CORRECTIONS)
def test_a_correction(correction, monkeypatch):
    txn, expected = CORRECTED[correction.__name__]
    result = judge_txn(txn)
    assert (summarise(result), result.reason_code, result.outside) == expected

    others = [other for other in txn_judgement.CORRECTIONS if other is not correction]
    monkeypatch.setattr(txn_judgement, "CORRECTIONS", others)
    assert judge_txn(txn) != result


@pytest.mark.parametrize("row", LOG_RESULTS)
def test_no_row_gives_an_outcome_if_the_marker_may_be_in_a_lost_end(row):
    txn = change(LOG_CASES[row], {"partition.is_end_lost": True})
    assert judge_txn(txn).outcome_basis is None


VISIT_CASES = {
    1: (SEEN_HIDDEN, {"is_overdue": True}),
    2: (SEEN_HIDDEN, {}),
    3: (SEEN_DOUBTFUL, {}),
    4: (SEEN_UNOWNED, {"records": LATE_WRITE.describe_records()}),
    5: (SEEN_UNOWNED, {}),
    6: (change(SEEN_LISTED, FENCED), {}),
    7: (change(SEEN_LISTED, {"producer_epoch": 32767, "owner.producer_epoch": 32767}), {}),
    8: (SEEN_LISTED, {"is_overdue": True}),
    9: (SEEN_LISTED, {}),
    10: (change(SEEN_UNLISTED, FENCED), {}),
    11: (SEEN_UNLISTED, {}),
}


@pytest.mark.parametrize("row", VISIT_CASES)
def test_a_row_about_a_visit(row):
    seen, arguments = VISIT_CASES[row]
    assert summarise(judge_visited(seen, 0, **arguments)) == VISIT_RESULTS[row]


FETCH_CASES = {
    12: (change(LATE_WRITE, {"first_offset": 1_001}), None),
    13: (change(LATE_WRITE, {"marker": make_marker("aligned", COMMIT)}), SEEN_UNLISTED),
    14: (LOG_CASES[1], None),
    15: (LATE_WRITE, None),
    16: (LOG_CASES[4], SEEN_LISTED),
    17: (RUNNING, SEEN_LISTED),
    18: (LATE_WRITE, SEEN_LISTED),
    19: (DECIDED, SEEN_DOUBTFUL),
    20: (LATE_WRITE, SEEN_DOUBTFUL),
    21: (RUNNING, SEEN_UNLISTED),
    22: (LOST_MARKER, change(SEEN_UNLISTED, {"high_watermark": 1_002})),
    23: (change(LATE_WRITE, {"coordinator.is_read": False}), SEEN_UNLISTED),
}


@pytest.mark.parametrize("row", FETCH_CASES)
def test_a_row_about_a_visit_and_the_logs(row):
    logs, seen = FETCH_CASES[row]
    visit = PartitionVisit(1_001, (seen,) if seen else (), 0)
    txn = change(logs, {"partition.visit": visit, "last_ms": None})
    by_logs = judge_txn(txn)
    by_visit = seen and judge_visited(seen, 0, visit_judgement.describe_visited(txn, seen, 1_001))
    assert by_logs != by_visit

    result = judge_with_visit(txn, producer_id=7)
    match VISIT_RESULTS[row]:
        case "logs":
            assert result == by_logs
        case "visit":
            assert result == by_visit
        case "neither: `in_flight`":
            assert summarise(result) == "in_flight"
        case "visit, without an outcome":
            assert by_visit.outcome_basis is not None
            assert summarise(result) == by_visit.judgement
        case "logs, with the visit's outcome":
            assert by_logs.outcome_basis != by_visit.outcome_basis
            assert result == by_logs._replace(outcome_basis=by_visit.outcome_basis)
        case other:
            pytest.fail(f"the table has the unknown result {other!r}")


@pytest.mark.parametrize(
    ("module", "cases"), [(txn_judgement, LOG_CASES), (visit_judgement, VISIT_CASES | FETCH_CASES)]
)
def test_the_code_and_the_cases_have_the_rows_of_the_table_in_its_order(module, cases):
    in_code = [int(number) for number in re.findall(r"# Row (\d+)", inspect.getsource(module))]
    assert list(read_results(module)) == in_code == list(cases)


@pytest.mark.parametrize(
    ("copy_started_ms", "expected"),
    [(LATE, "not_in_transaction"), (LATE + 600_000, "unaccounted"), (None, "unaccounted")],
)
def test_records_that_were_cut_before_the_copy_hang_without_a_pair_of_clocks(
    copy_started_ms, expected
):
    """Retention has also removed the markers that would show the clocks."""
    snapshot = ProducerState(1_001, (SnapshotEntry(1, 5, 0, 1_000, 0, NOW, -1, 1_000),))
    changes = {
        "are_clocks_bounded": False,
        "partition.state": snapshot,
        "coordinator.copied_ms": LATE,
        "tolerances.copy_started_ms": copy_started_ms,
    }
    assert judge_txn(change(LATE_WRITE, CUT | changes)).judgement == expected


@pytest.mark.parametrize(
    "evidence",
    [
        {"partition.earlier": EarlierEnd(2_000, NOW + 10_000)},
        {"partition.quiet_since_ms": NOW},
        {"partition.broker_until_ms": LATE + 600_000},
        {"coordinator.shown_until_ms": LATE},
    ],
    ids=["a second copy", "a checkpoint", "the broker reaches the time", "the coordinator goes on"],
)
def test_what_settles_a_doubt_about_the_time_of_the_copy(evidence):
    txn, _ = CORRECTED["_doubt_if_time_of_copy_is_needed"]
    assert judge_txn(change(txn, evidence)).judgement == "not_in_transaction"
